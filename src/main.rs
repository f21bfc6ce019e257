//! The `hapax` binary: the library's command line with only the appliers from the configuration.

/// Messages are allocated on one thread and freed on another. With the system allocator, that
/// takes a fifth of the CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    hapax::main(hapax::Service::new())
}
