//! The experiments that the demo prints, repeated in one demo, and the ways to start again.

use std::collections::BTreeSet;

use super::{assert_has, demo, every_protocol};
use crate::common::shell::Shell;

const README: [&str; 6] = [
    "synod put seat free",
    "synod demo cut m3",
    "synod put seat sold",
    "synod get seat --member m3 --consistency eventual",
    "synod demo heal",
    "synod demo check",
];

/// The commands of the greeting's experiment.
fn experiment(greeting: &[String]) -> Vec<&str> {
    let lines = greeting.iter().skip_while(|line| !line.starts_with("  export ")).skip(1);
    lines.map_while(|line| line.strip_prefix("  ")).collect()
}

/// Runs the commands, and returns the values that they read and the verdict.
fn results(shell: &Shell, commands: &[&str]) -> Vec<String> {
    let mut results = Vec::new();
    for command in commands {
        let output = shell.run(command);
        if command.starts_with("synod get ") {
            results.push(output.lines().last().unwrap_or_default().to_owned());
        } else if *command == "synod demo check" {
            assert!(
                !output.contains("written twice") && !output.contains("Not checked"),
                "{output}"
            );
            results.push(output.lines().next().unwrap().to_owned());
        }
    }
    results
}

#[test]
fn each_protocol_has_its_own_experiment_with_the_same_result_twice() {
    const STALE: &str = "sequentially consistent, but not linearizable";
    let mut introductions = BTreeSet::new();
    let asynchronous = "--protocol primary-backup --replication async".to_owned();
    for flags in every_protocol().chain([asynchronous]) {
        let expected: &[&str] = match flags.split(' ').nth(1).unwrap() {
            "raft" => &["free", "sold", STALE],
            "paxos" => &["free", "sold", "linearizable"],
            "multipaxos" | "primary-backup" => &["sold", "linearizable"],
            "pbft" => {
                &["forged", "free", "not causally consistent, and not even eventually consistent"]
            }
            "causal" => &["free", "free", "causally consistent, but not sequentially consistent"],
            "pow" => &["alice", "bob", STALE],
            other => panic!("{other} needs an experiment"),
        };
        let (shell, greeting) = demo(&flags);
        let introduction = greeting.iter().position(|line| line.starts_with("Try")).unwrap() - 2;
        assert!(introductions.insert(greeting[introduction].clone()), "{flags}");
        for run in 1..=2 {
            assert_eq!(results(&shell, &experiment(&greeting)), expected, "{flags}, run {run}");
        }
    }
}

/// A plain demo suggests the README's experiment. It tells repeated values apart, so the verdict
/// stays as strong as it was the first time.
#[test]
fn the_readme_can_be_typed_twice() {
    let (shell, greeting) = demo("");
    assert_eq!(experiment(&greeting), README);
    assert_has(&greeting.join("\n"), "synod tour\n");
    assert_has(&greeting.join("\n"), "synod play\n");
    for _ in 0..2 {
        assert_eq!(
            results(&shell, &README),
            ["free", "sequentially consistent, but not linearizable"]
        );
    }
    assert_has(&shell.run("synod demo history"), r#""value":"free #2""#);
    // Nobody has read "sold", and its second write is no reason for a warning.
    let report = shell.run("synod demo check");
    assert!(!report.contains("warning"), "{report}");
}

/// The manual says that an eventual read would make Alice miss her own write.
#[test]
fn alice_misses_her_own_write_with_an_eventual_read() {
    let (shell, _) = demo("");
    let page = include_str!("../../../../docs/demo.md");
    let commands = page.lines().filter_map(|line| line.strip_prefix("$ "));
    for command in commands.skip(1).take_while(|command| !command.starts_with("synod get ")) {
        shell.run(command);
    }
    shell.run("synod get seat --member m3 --consistency eventual --session alice");
    shell.run("synod demo heal");
    let report = shell.run("synod demo check");
    let level = report.lines().find(|line| line.trim().starts_with("sequentially consistent  "));
    assert!(level.is_some_and(|line| line.contains("  no")), "{report}");
}

#[test]
fn the_data_of_an_earlier_run_does_not_spoil_the_causal_experiment() {
    let (mut shell, greeting) = demo("--protocol causal");
    let first = results(&shell, &experiment(&greeting));
    shell.demo("synod demo --any-ports --protocol causal");
    assert_eq!(shell.run("synod get left --consistency causal --print-value-only"), "alice\n");
    assert_eq!(results(&shell, &experiment(&greeting)), first);
}

/// Both sides have the same number of writes, so their positions are equal although their data is
/// not. Under proof of work, one side's write must be mined again.
#[test]
fn heal_waits_for_the_writes_of_both_sides() {
    for flags in ["--protocol causal", "--protocol pow --block-spacing 250ms"] {
        let (shell, _) = demo(flags);
        shell.run("synod demo cut m3");
        shell.run("synod put left alice --member m1 --command-timeout 2m");
        shell.run("synod put right bob --member m3 --command-timeout 2m");
        assert_has(&shell.run("synod demo stop m3 && synod demo heal"), "have caught up");
        for member in ["m1", "m2", "m3"] {
            let read = format!("synod get '' --prefix --consistency eventual --member {member}");
            assert_eq!(shell.run(&read), "left\nalice\nright\nbob\n", "{flags}, {member}");
        }
    }
}

/// The proxy, the witness and a session all remember the old cluster, and must work with the new.
#[test]
fn reset_starts_an_empty_cluster() {
    for (flags, member) in [("--protocol pbft", "proxy"), ("--witness", "m2")] {
        let (shell, _) = demo(flags);
        shell.run("for value in a b c; do synod put seat $value --session alice; done");
        shell.run("synod demo cut m1 && synod put seat sold");
        assert_has(&shell.run("synod demo reset"), "no data");
        assert!(!shell.run("synod demo status").contains("cut off"));
        assert_has(&shell.run("synod demo check"), "nothing to check yet");
        assert_eq!(shell.run("synod get seat --session alice --consistency sequential"), "");
        shell.run(&format!("synod put seat free --member {member}"));
        shell.run("synod demo stop m1");
        assert_eq!(shell.run("synod get seat --print-value-only"), "free\n");
    }
}

/// `--fresh` deletes neither the user's own files nor the data of a demo that is running.
#[test]
fn fresh_deletes_only_the_data_of_a_stopped_demo() {
    let (mut shell, _) = demo("--data-dir data --fresh");
    shell.run("synod put seat sold && mkdir data/keys && touch data/notes data/keys/mine");
    assert_has(&shell.fail("synod demo --any-ports --data-dir data --fresh"), "is in use");
    assert_has(&shell.fail("synod demo --fresh status"), "acts on a running one");
    shell.demo("synod demo --any-ports --data-dir data");
    assert_eq!(shell.run("synod get seat --print-value-only"), "sold\n");

    shell.demo("synod demo --any-ports --data-dir data --fresh --protocol pbft");
    assert_eq!(shell.run("synod get seat"), "");
    shell.run("ls data/notes data/keys/mine");
}
