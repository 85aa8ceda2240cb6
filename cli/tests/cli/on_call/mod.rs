//! What an operator on call relies on: `status` has the faults that `synod status --cluster` names,
//! `counters` the metrics with etcd's names, and `commands` the search for a leak and the spellings
//! that commands accept.

mod commands;
mod counters;
mod status;

use std::process::{Command, Output};

use crate::common::{SYNOD, quiet};

/// Runs a command against these endpoints.
fn run(endpoints: &str, words: &[&str]) -> Output {
    let mut command = Command::new(SYNOD);
    quiet(&mut command)
        .arg(format!("--endpoints={endpoints}"))
        .args(words)
        .output()
        .expect("it runs")
}

/// The standard output of a command that must succeed.
#[track_caller]
fn says(endpoints: &str, words: &[&str]) -> String {
    let output = run(endpoints, &[&["--command-timeout=45s"], words].concat());
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}
