//! What a verdict of `synod test --server` rests on: concurrency, late replicas, the user's own
//! faults, and the reports.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::common::skip;
use crate::test_nodes::{Sandbox, side_by_side};
use crate::test_servers::{LOAD, SET, describe, first_run, has_namespaces};

/// Whether the verdict, a warning or the effect of a fault contains a phrase.
fn says(results: &Value, phrase: &str) -> bool {
    ["verdict", "warnings", "faults"]
        .iter()
        .any(|field| results[field].to_string().contains(phrase))
}

/// Runs seeds until one has this validity and says the phrase. On a busy machine a run may exercise
/// too little.
#[track_caller]
pub(crate) fn expect(
    sandbox: &Sandbox,
    arguments: &str,
    validity: Option<bool>,
    phrase: &str,
) -> Value {
    let is_expected =
        |results: &Value| results["valid"].as_bool() == validity && says(results, phrase);
    let results = first_run(sandbox, arguments, is_expected);
    assert!(
        is_expected(&results),
        "{arguments}: expected {validity:?} and `{phrase}`: {results:#}"
    );
    results
}

/// A loop is enough for concurrency. A run without concurrency is unknown, and says what to change.
#[test]
fn a_valid_run_has_overlapping_operations() {
    let cases = [
        ("", "", Some(true), "operations overlapped on the same keys, no faults were injected"),
        ("", "--concurrency 1", None, "raise --concurrency"),
        ("client-processes: 1", "--concurrency 8", None, "raise client-processes"),
    ];
    side_by_side(&cases, |sandbox, (setting, flags, validity, phrase)| {
        describe(sandbox, &format!("{SET}{setting}"));
        let results = expect(sandbox, &format!("{LOAD} {flags}"), *validity, phrase);
        assert_eq!(
            results["exercised"]["overlapping_operations"] == 0,
            validity.is_none(),
            "{results:#}"
        );
    });
}

/// A replica is not accused while it catches up, or because TCP would wait five more seconds after
/// a partition.
#[test]
fn a_late_replica_is_not_accused() {
    if !has_namespaces() {
        return;
    }
    let cases = [
        ("--time-limit 1 --recovery-time 0 0.3", Some(true), "a replica was late"),
        ("--time-limit 2 --recovery-time 0 --convergence-time 2 0.4", None, "still catching up"),
        (
            "--time-limit 2 --recovery-time 0 --convergence-time 1 1000",
            Some(false),
            "that some node lacks, n",
        ),
        (
            "--time-limit 7.5 --recovery-time 2 --convergence-time 0 --schedule partition@0.2+9 0",
            Some(true),
            "dropped",
        ),
    ];
    side_by_side(&cases, |sandbox, (flags, validity, phrase)| {
        describe(
            sandbox,
            &SET.replace("\"$HERE/fixtures/set_server.py\"", "\"$HERE/fixtures/stream_server.py\""),
        );
        expect(sandbox, &format!("--server set.yaml --node-count 2 {flags}"), *validity, phrase);
    });
}

const OWN_FAULTS: &str = r#"faults:
  harmless:
    run: echo run $NODE >> trace
    undo: test -e tried || { touch tried; exit 1; }; echo undo >> trace
  erase: {run: "rm elements", stop: true}
  terminate: {run: "kill $(cat /tmp/pid)"}
  broken: {run: "echo no such member; exit 4"}
  mistyped: {run: "no-such-admin promote; echo done"}
  piped: {run: "ls --mistyped | cat"}
  nested: {run: "echo $(no-such-admin)"}
  shortened: {run: "yes 'a b' | head -n 1; yes | head -n 1"}
  fatal: {run: "kill -ABRT $(cat /tmp/pid)"}
"#;

/// The user's commands run among the server's processes, are undone, and count only if they
/// succeed.
#[test]
fn the_users_faults_run_on_a_node() {
    if !has_namespaces() {
        return;
    }
    let cases = [
        ("--nemesis harmless --nemesis-interval 5", Some(true), "its command succeeded"),
        ("--schedule terminate@1+0.1", Some(true), "its command"),
        ("--schedule erase@1.5+0.1", Some(false), "no final read has the missing elements"),
        ("--schedule broken@0+0.1", None, "exited with status 4"),
        ("--schedule mistyped@0+0.1", None, "exited with status 127"),
        ("--schedule piped@0+0.1", None, "exited with status 2"),
        ("--schedule nested@0+0.1", None, "has an unknown command"),
        ("--schedule shortened@1+0.1", Some(true), "its command succeeded"),
        ("--schedule fatal@1+0.1", Some(false), "n1 crashed"),
    ];
    side_by_side(&cases, |sandbox, (flags, validity, phrase)| {
        describe(
            sandbox,
            &(SET.replace("start:", "start: echo $$ > /tmp/pid; echo started >> starts; exec")
                + OWN_FAULTS),
        );
        expect(sandbox, &format!("{LOAD} {flags}"), *validity, phrase);
        if flags.contains("harmless") {
            assert_eq!(sandbox.read("data/n1/trace"), "run n1\nundo\n");
        }
        if flags.contains("terminate") {
            assert_eq!(sandbox.read("data/n1/starts"), "started\nstarted\n");
        }
    });
}

/// A partition of a single node drops nothing, so it shows nothing about partitions.
#[test]
fn faults_without_any_effect_give_no_verdict() {
    if !has_namespaces() {
        return;
    }
    let sandbox = Sandbox::new();
    describe(&sandbox, SET);
    expect(
        &sandbox,
        &format!("{LOAD} --schedule partition@0.5+0.5"),
        None,
        "no fault had any effect",
    );
}

/// A schedule shrinks to the user's fault that it needs.
#[test]
fn the_users_faults_are_shrunk() {
    let sandbox = Sandbox::new();
    let faults = "fatal-log: poison\nfaults: {idle: {run: 'true'}, poison: {run: echo poison > log, stop: true}}";
    describe(&sandbox, &(SET.replace("start:", "start: cat log;") + faults));
    let flags = "--server set.yaml --rate 0 --concurrency 1 --time-limit 0.5 --recovery-time 0 --jobs 3 --shrink";
    let (status, text) = sandbox.text(&format!("{flags} --schedule idle@0+0.1,poison@0+0.1"));
    assert!(status == Some(1) && text.contains("to 1 fault: poison@0+0.1:random"), "{text}");
}

/// The faults that destroy data reach it, and a server that refuses damaged data is not accused.
#[test]
fn data_is_wiped_corrupted_and_denied_space() {
    let cases = [
        ("", "wipe@1.5+0.1", Some(false), "emptied its directory"),
        ("test ! -e elements &&", "corrupt@1.5+0.1", None, "after its data was damaged"),
        ("", "disk-full@0.5+1", Some(true), "failed"),
        ("echo $NODE > name;", "startup-power@0+0.1", Some(true), "startup-power"),
        ("mkdir \"$HERE/once\" &&", "startup-power@0+0.1", Some(false), "n1 crashed"),
    ];
    side_by_side(&cases, |sandbox, (guard, fault, validity, phrase)| {
        describe(sandbox, &SET.replace("start:", &format!("start: {guard}")));
        expect(sandbox, &format!("{LOAD} --schedule {fault}"), *validity, phrase);
    });
}

/// Clock skew breaks a lease on the wall clock but not one on the monotonic clock, and must reach
/// the server to count.
#[test]
fn clock_skew_is_verified() {
    let sandbox = Sandbox::new();
    if !has_libfaketime(&sandbox) {
        return skip("libfaketime is not installed");
    }
    let load =
        "--time-limit 3 --recovery-time 0.2 --schedule clock@0.5+0.5,clock@1.3+0.5,clock@2.1+0.5";
    let cases = [
        ("servers/lock.yaml", Some(false), "lacks"),
        ("servers/lock.yaml monotonic", Some(true), "the server read a clock that was off by"),
        ("set.yaml", None, "has not loaded libfaketime"),
    ];
    side_by_side(&cases, |sandbox, (server, validity, phrase)| {
        // The server's `sleep` has nothing to do with the skew, but libfaketime 0.9.10 alone would
        // make it fail.
        let start = "start: python3 -c 'import time; time.sleep(0.01)' && LD_PRELOAD=";
        describe(sandbox, &SET.replace("start:", start));
        expect(sandbox, &format!("{load} --server {server}"), *validity, phrase);
    });
}

fn has_libfaketime(sandbox: &Sandbox) -> bool {
    // The target is wrong, so that no run starts. The faults are checked first.
    !sandbox
        .text("--server servers/lock.yaml --schedule clock@0+1:nobody")
        .1
        .contains("needs libfaketime")
}

fn has_postgres() -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-c", ". ../examples/servers/postgres.sh; command -v initdb"]);
    let is_installed =
        shell.current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("it runs").status.success();
    if !is_installed {
        skip("PostgreSQL's server is not installed");
    }
    is_installed
}

/// The tutorial's findings on PostgreSQL: READ COMMITTED is weaker than SERIALIZABLE, and an
/// asynchronous commit or a failover loses writes.
#[test]
fn postgres_gets_its_verdicts() {
    if !has_namespaces() || !has_postgres() {
        return;
    }
    let cases = [
        ("postgres.yaml -w bank", Some(false), "but the bank has 80"),
        (
            "postgres.yaml -w bank -- -c default_transaction_isolation=serializable",
            Some(true),
            "overlapped",
        ),
        (
            "postgres.yaml --consistency-models read-committed --max-writes-per-key 1 --schedule power@1+0.1:ack -- -c synchronous_commit=off",
            Some(false),
            "not durable",
        ),
        ("postgres-standbys.yaml --node-count 2 --schedule failover@0.5+9", Some(false), "lacks"),
    ];
    side_by_side(&cases, |sandbox, (server, validity, phrase)| {
        let load = "--time-limit 2 --rate 100 --recovery-time 1";
        expect(sandbox, &format!("{load} --server servers/{server}"), *validity, phrase);
    });
}

/// A fatal log line fails the run and stays text in JUnit's XML. The replay command has the
/// environment, but no secret.
#[test]
fn a_fatal_line_reaches_the_junit_report_and_the_replay() {
    let sandbox = Sandbox::new();
    let start = r#"start: printf '%s\001\n' "$REMARK"; test -n "$DB_PASSWORD";"#;
    describe(&sandbox, &format!("{}fatal-log: '^PANIC \\d+'", SET.replace("start:", start)));
    let remark = r#"PANIC 7 </failure> & "]]>"#;
    let mut test = sandbox
        .command(&format!("{LOAD} --seed 5 --seeds 2 --keep-going --junit reports/junit.xml"));
    let output = test
        .env("REMARK", remark)
        .env("DB_PASSWORD", "hunter2")
        .env("UNRELATED", "1")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let script = "import sys, xml.etree.ElementTree as xml\n\
        for case in xml.parse(sys.argv[1]).iter('testcase'): print(case.get('name'), case[0].tag, case[0].get('message'))";
    let parsed = Command::new("python3")
        .args(["-c", script])
        .arg(sandbox.path("reports/junit.xml"))
        .output()
        .unwrap();
    let cases = String::from_utf8_lossy(&parsed.stdout);
    for seed in [5, 6] {
        let case = format!(
            "seed {seed} failure Invalid: n1 logged a line that matches fatal-log: {remark}"
        );
        assert!(cases.contains(&case), "{parsed:?}");
    }

    let results = sandbox.read("results.json");
    let replay =
        serde_json::from_str::<Value>(&results).unwrap()["replay"].as_str().unwrap().to_owned();
    assert!(
        replay.starts_with(&format!("DB_PASSWORD=\"$DB_PASSWORD\" REMARK='{remark}' ")),
        "{replay}"
    );
    assert!(
        !results.contains("hunter2") && !replay.contains("UNRELATED") && !replay.contains("junit"),
        "{results}"
    );
}

/// Mistakes in the new keys of the file are explained, and a test that cannot run is an error in
/// the JUnit report.
#[test]
fn mistakes_in_faults_and_patterns_are_explained() {
    let cases = [
        ("fatal-log: '('", "", "not a usable regular expression"),
        ("fatal-log: 'PANIC|'", "", "matches even an empty line"),
        ("faults: {kill: {run: 'true'}}", "", "a fault cannot be named \"kill\""),
        ("faults: {promote: {undo: 'true'}}", "", "missing field `run`"),
        ("faults: {promote: {run: 'true', target: n9}}", "", "unknown target `n9`"),
        ("faults: {promote: {run: 'true'}}", "--nemesis promot", "clock, promote, or define it"),
        ("client-processes: 0", "", "client-processes must be from 1"),
        ("ready-log: never", "--init-timeout 0.2 --junit junit.xml", "was not ready"),
    ];
    side_by_side(&cases, |sandbox, (setting, flags, cause)| {
        describe(sandbox, &format!("{SET}{setting}"));
        let (status, text) = sandbox.text(&format!("{LOAD} {flags}"));
        assert!(status == Some(2) && text.contains(cause), "{setting}: {text}");
        if flags.contains("--junit") {
            let report = fs::read_to_string(sandbox.path("junit.xml")).unwrap();
            assert!(report.contains(r#"<error type="could not run""#), "{report}");
        }
    });
}
