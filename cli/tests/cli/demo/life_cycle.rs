//! The start and the end of a demo, and what it says about itself.

use std::process::Stdio;

use super::{assert_has, demo, every_protocol};
use crate::common::shell::{Shell, after};
use crate::common::{Cluster, Process, Signal, ended, installed_or_skip, skip};

/// Under every protocol each line of the greeting works, and the data survives a restart.
#[test]
fn the_suggestions_of_the_greeting_work() {
    if !installed_or_skip("etcdctl", "version") {
        return;
    }
    for flags in every_protocol() {
        let flags = format!("{flags} --data-dir \"it's here\"");
        let (mut shell, greeting) = demo(&flags);
        // The module `experiments` runs the lines before these.
        let suggestions = greeting.iter().skip_while(|line| !line.ends_with("demo check")).skip(1);
        for line in suggestions.filter_map(|line| line.strip_prefix("  ")) {
            shell.run(line);
        }
        shell.run(after(&greeting, "What it promises: "));
        shell.run("synod put kept yes --command-timeout 2m");
        shell.demo(&format!("synod demo --any-ports {flags} --lose"));
        shell.run_until_it_prints("synod get kept --consistency eventual", "yes");
    }
}

#[test]
fn lose_stops_the_last_member() {
    let (shell, _) = demo("--lose");
    shell.run_until_it_prints("synod demo status | grep m3", "stopped");
}

/// Even with a member cut off and a watch open, nothing is logged.
#[test]
fn ctrl_c_is_quiet() {
    let mut shell = Shell::new();
    shell.demo("env -u SYNOD_LOG synod demo --any-ports 2>errors");
    shell.run("synod demo cut m2");
    let _watch = Process::start(shell.command("exec synod watch seat").stderr(Stdio::null()));
    let mut process = shell.server.take().unwrap();
    process.signal(Signal::INT);
    let (status, output) = process.finish();
    assert!(
        status.success() && output.ends_with("Its data is kept for the next start.\n"),
        "{output}"
    );
    assert_eq!(shell.run("cat errors"), "");
    assert_has(&shell.fail("synod demo heal"), "no demo of this user answers");
}

/// The demo ends with the error of any member, also while the first one runs.
#[test]
fn a_member_that_fails_ends_the_demo() {
    let script = "mkdir data; touch data/m2; timeout 60 synod demo --data-dir data --any-ports";
    let (status, output) = ended(&mut Shell::new().command(script));
    assert_eq!(status.code(), Some(1), "{output}");
    assert_has(&output, "data/m2");
    assert_has(&output, "with a new cluster, delete data");
}

/// The usual ports exist once for each network namespace, so this test makes its own.
#[test]
fn plain_commands_reach_the_first_demo_and_the_second_says_so() {
    let shell = Shell::new();
    if !ended(&mut shell.command("unshare -rn ip link set lo up")).0.success() {
        return skip("this user cannot create a network namespace");
    }
    let script = "
        exec 2>&1
        ip link set lo up
        trap 'kill $first $second' EXIT
        ready() { until grep -q 'Ctrl-C stops' $1; do kill -0 $2 || exit 1; sleep 0.1; done; }
        synod demo >first & first=$!
        ready first $first
        synod demo stop m1
        synod put seat free
        synod demo --protocol PBFT >second & second=$!
        ready second $second
        synod status
        synod get seat --endpoints 127.0.0.1:2379 || true
        cat second";
    let (status, output) =
        ended(shell.command("exec unshare -rn sh -ec \"$SCRIPT\"").env("SCRIPT", script));
    assert!(status.success(), "{output}");
    assert_has(&output, "(m1 is stopped, so this command asks m2.)\nOK");
    assert_has(&output, ", raft, ");
    assert_has(&output, "m1 is stopped; `synod demo start m1` starts it again");
    assert_has(&output, "port 2379 is in use by another demo, which runs raft");
}

/// Status and `top` name the protocol and the release, but not in etcdctl's formats.
#[test]
fn the_protocol_and_the_release_are_named() {
    let (shell, greeting) = demo("--protocol Multi-Paxos");
    let release = env!("CARGO_PKG_VERSION");
    assert_has(&greeting.join("\n"), &format!("Synod {release} runs 3 members with multipaxos"));
    assert_eq!(shell.run("synod status").matches(&format!(", multipaxos, {release}\n")).count(), 3);
    assert_has(&shell.run("synod status -w json"), r#""Protocol":"multipaxos""#);
    shell.run_until_it_prints(
        "synod top --once --every 0.1",
        &format!("multipaxos, Synod {release}"),
    );
    for format in ["simple", "json", "table", "fields"] {
        let status = shell.run(&format!("synod etcdctl endpoint status -w {format}"));
        assert!(!status.contains("multipaxos"), "{status}");
    }
}

#[test]
fn common_mistakes_get_a_hint_and_the_help_begins_with_the_tour() {
    let shell = Shell::new();
    for (line, expected) in [
        ("synod set seat free", "synod put KEY VALUE"),
        ("synod --protocol pbft", "synod demo --protocol pbft"),
        ("synod put seat free --protocol=pbft", "synod demo --protocol pbft"),
        ("synod demo pbft", "synod demo --protocol pbft"),
        ("synod demo --protocol primary-backup-async", "--replication async"),
        ("synod mutants", "--features mutants"),
        ("synod cut m3", "synod demo cut m3"),
    ] {
        assert_has(&shell.fail(line), expected);
    }
    assert_eq!(
        shell.run("synod contract --protocol Multi-Paxos"),
        shell.run("synod contract --protocol multipaxos")
    );
    let help = shell.run("synod --help");
    let commands = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    assert_eq!(commands.take(3).collect::<Vec<_>>(), ["tour", "demo", "play"]);
}

/// Nobody takes the speed of the README's first build for Synod's, and a release build is silent.
#[test]
fn only_a_development_build_warns_of_itself() {
    let (shell, greeting) = demo("");
    // The benchmark fails if no put finishes in this time, which happens on a busy machine.
    let benchmark = shell.run("synod bench load put --warmup=0.1 --seconds=0.4 2>&1 || true");
    let log = Cluster::start(1, &[]).members[0].log();
    for output in [greeting.join("\n"), benchmark, log] {
        let has_warning = output.contains("not for production or measurements");
        assert_eq!(has_warning, cfg!(debug_assertions), "{output}");
    }
}
