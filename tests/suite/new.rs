//! `hapax new`: the generated project compiles, passes its tests and runs without edits.

use std::path::Path;
use std::process::Command;

use crate::common::{Process, block_on, clean, eventually, free_port, hapax, run};

#[test]
fn a_new_program_passes_its_tests_and_runs() {
    let folder = tempfile::tempdir().unwrap();
    let (code, output, errors) = run(hapax().args(["new", "points"]).current_dir(folder.path()));
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    let program = folder.path().join("points");
    // Reuse this build's versions, features, profile and target directory to avoid a rebuild.
    std::fs::copy("Cargo.lock", program.join("Cargo.lock")).unwrap();
    let ours = std::fs::read_to_string("Cargo.toml").unwrap();
    let tests_need = &ours[ours.find("[dev-dependencies]").unwrap()..ours.find("[[bin]]").unwrap()];
    let tests_need = tests_need.replace("\nhapax =", "\n# hapax =");
    let manifest = program.join("Cargo.toml");
    let theirs = std::fs::read_to_string(&manifest).unwrap();
    std::fs::write(&manifest, format!("{theirs}\n{tests_need}")).unwrap();
    let profile = [
        "profile.dev.debug='line-tables-only'",
        "profile.dev.package.'*'.opt-level=1",
        "profile.dev.package.sqlparser.opt-level=0",
        "profile.dev.package.hapax.opt-level=0",
    ];
    let target = Path::new(env!("CARGO_BIN_EXE_hapax")).ancestors().nth(2).unwrap();
    let cargo = |arguments: &[&str]| {
        let mut cargo = clean(Command::new(env!("CARGO")));
        cargo.args(arguments).args(["--offline", "--features", "hapax/mysql"]);
        cargo.args(profile.iter().flat_map(|part| ["--config", part]));
        cargo.current_dir(&program).env("CARGO_TARGET_DIR", target);
        let (code, output, errors) = run(&mut cargo);
        assert_eq!(code, 0, "{output}{errors}");
        assert!(!errors.contains("warning"), "{errors}");
        output
    };
    assert!(cargo(&["test"]).contains("3 passed"));
    cargo(&["build", "--all-targets"]);
    block_on(async {
        let points = |arguments: &[&str]| {
            let mut command = clean(Command::new(target.join("debug/points")));
            command.args(arguments).current_dir(&program);
            command
        };
        // The configured port may be in use.
        let file = program.join("hapax.toml");
        let port = free_port();
        let text = std::fs::read_to_string(&file).unwrap().replace("19324", &port.to_string());
        std::fs::write(&file, text).unwrap();
        let mut running = Process::start(points(&["dev"]));
        running.until_says("running; Ctrl-C stops it").await;
        running.until_says("\"event_type\":\"points.awarded\"").await;
        let event = r#"{"event_id":"evt-1","event_type":"points.awarded","payload":{"account_id":1,"points":10}}"#;
        let (code, output, errors) = run(&mut points(&["try", event]));
        assert!(
            code == 0 && output.contains("UPDATE") && output.contains("10"),
            "{output}{errors}"
        );
        assert_eq!(run(&mut points(&["send", event])).0, 0);
        eventually("it is applied", || run(&mut points(&["inspect", "evt-1"])).0 == 0).await;
        running.signal("-TERM");
        assert_eq!(running.ended().await, Some(0), "{}", running.output());
    });
}

#[test]
fn nothing_is_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("points")).unwrap();
    for (name, reason) in
        [("points", "points already exists"), ("../x", "is not a valid project name")]
    {
        let (code, _, errors) = run(hapax().args(["new", name]).current_dir(folder.path()));
        assert!(code == 2 && errors.contains(reason), "{errors}");
    }
}
