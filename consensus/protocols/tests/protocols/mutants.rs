//! Raft, Multi-Paxos and Paxos with one rule removed at a time: some golden trace must have other
//! effects.
//!
//! `cargo test -p synod-protocols --features mutants mutants:: -- --nocapture` prints which. A
//! mutant that needs several unlikely events is left to the simulator: `synod simulate mutants`
//! searches for all of them.

#![allow(clippy::disallowed_methods, reason = "a test may read files")]

use std::path::Path;

use synod_core::{Described, ProtocolType};
use synod_protocols::multipaxos::MultiPaxos;
use synod_protocols::paxos::Paxos;
use synod_protocols::raft::Raft;
use synod_sim::script::{Order, replay};

/// The name and the text of each golden trace of a protocol.
fn traces(protocol: &str) -> Vec<(String, String)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(protocol);
    let mut traces = Vec::new();
    for entry in std::fs::read_dir(directory).expect("the directory exists").flatten() {
        let text = std::fs::read_to_string(entry.path()).expect("a trace can be read");
        traces.push((entry.file_name().to_string_lossy().into_owned(), text));
    }
    traces.sort();
    traces
}

/// Whether a trace has other effects when a rule is left out.
fn differs<P: Described + 'static>(mutant: &str, trace: &str) -> bool {
    let mut script = String::new();
    for line in trace.lines() {
        script += line;
        if line.starts_with("cluster ") {
            script += &format!(" mutant={mutant}");
        }
        script.push('\n');
    }
    // An error means that agreement was violated, and a panic that an assertion failed.
    let outcome =
        std::panic::catch_unwind(|| replay(&script, ProtocolType::of::<P>(), Order::Total));
    !matches!(outcome, Ok(Ok(text)) if text == script)
}

fn assert_traces_find_mutants<P: Described + 'static>(left_to_the_simulator: &[&str]) {
    let traces = traces(P::NAME);
    let mutants: Vec<&str> = P::mutants().into_iter().map(|(name, _)| name).collect();
    for name in left_to_the_simulator {
        assert!(mutants.contains(name), "{name} is none of {mutants:?}");
    }
    let mut missed = Vec::new();
    let mut unaffected = 0;
    for mutant in mutants {
        let differing = traces.iter().filter(|(_, trace)| differs::<P>(mutant, trace));
        let found_by: Vec<&str> = differing.map(|(name, _)| name.as_str()).collect();
        println!("{mutant:26} {}", found_by.join(" "));
        unaffected += traces.len() - found_by.len();
        if found_by.is_empty() && !left_to_the_simulator.contains(&mutant) {
            missed.push(mutant);
        }
    }
    assert!(unaffected > 0, "every trace differs: is the option `mutant` refused?");
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// Traces find the mutants of Raft that random runs find late or never.
#[test]
fn raft() {
    assert_traces_find_mutants::<Raft>(&[
        "members-when-committed",
        "vote-before-disk",
        "ack-before-disk",
        "counts-itself-early",
        "forgets-its-disk",
        "read-too-early",
        "lease-by-old-clock",
        "silent-to-old-terms",
        "vote-ignores-log",
        "leaves-joint-early",
        "delivery-skips",
        "counts-old-writes",
        "hint-ends-lease",
        "forward-twice",
        "longer-log-waits",
        "sends-snapshot-without-members",
        "keeps-slow-timeout",
        "gives-way-forever",
        "repeats-hopeless-election",
        "deposes-distant-winner",
    ]);
}

/// Traces find all but six mutants of Multi-Paxos.
#[test]
fn multipaxos() {
    assert_traces_find_mutants::<MultiPaxos>(&[
        "promise-before-disk",
        "counts-old-members",
        "snapshot-forgets-members",
        "promises-despite-lease",
        "retention-fills-memory",
        "delivery-skips",
    ]);
}

/// Traces find all but five mutants of Paxos.
#[test]
fn paxos() {
    assert_traces_find_mutants::<Paxos>(&[
        "learns-older",
        "read-ignores-accepted",
        "configuration-at-once",
        "snapshot-forgets-pending",
        "takeovers-never-back-off",
    ]);
}
