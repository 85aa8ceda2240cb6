//! The program without the feature `lab`: `cargo test --no-default-features --test server_only`.
#![cfg(not(feature = "lab"))]

use std::process::Command;

/// The exit status, standard output and standard error of a run.
fn run(arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_synod")).args(arguments).output().expect("synod runs");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// The help omits the laboratory, and its commands say how to get them.
#[test]
fn laboratory_commands_are_explained() {
    let (_, help, _) = run(&["--help"]);
    assert!(help.contains("\n  serve ") && !help.contains("Laboratory"), "{help}");
    for arguments in [&["simulate", "--seed=1"][..], &["-w", "json", "check", "perf"], &["help", "play"]] {
        let (status, _, error) = run(arguments);
        assert!(status == Some(2) && error.contains("the feature `lab`"), "{arguments:?}: {error}");
    }
    let (_, _, error) = run(&["lease", "check"]);
    assert!(error.contains("unrecognized subcommand 'check'"), "{error}");
}
