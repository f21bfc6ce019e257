//! The CMQ client, the emulator and the official SDK.

mod credentials;
mod emulator;
mod response_entries;
mod sdk;
