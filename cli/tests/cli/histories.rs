//! `synod check`: the first line gives the answer, a store is read as a whole, and ambiguous input
//! causes a question.

use std::path::Path;
use std::process::{Command, Output};

use crate::common::SYNOD;

fn check(arguments: &[&str]) -> Output {
    Command::new(SYNOD).arg("check").args(arguments).output().expect("it runs")
}

fn example(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../lab/check/histories")
        .join(name)
        .display()
        .to_string()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The answer comes first. The report also has the reason, the size of the history, and how it was
/// read.
#[test]
fn a_report_begins_with_what_is_wrong() {
    let output = check(&["--require", "linearizable", &example("stale-read.edn")]);
    assert_eq!(output.status.code(), Some(1));
    let said = text(&output.stdout);
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!(lines[0], "stale-read.edn: not linearizable: the requirement is not met");
    assert!(
        said.contains(r#"Here, process 1 read "draft" after "final" had replaced it:"#),
        "{said}"
    );
    assert!(lines.contains(&"  3 operations of 2 processes (format: edn)"), "{said}");
    assert!(lines.contains(&"  read as: a register; override with --model"), "{said}");
    let sets = text(&check(&[&example("sets-by-key.edn")]).stdout);
    assert!(
        sets.contains("1 without a response") && sets.contains("read as: a set, one for each key"),
        "{sets}"
    );
}

/// A Jepsen store is read as its runs, each with its own name.
#[test]
fn a_store_is_read_as_a_whole() {
    let store = tempfile::tempdir().expect("a folder");
    for (run, history) in
        [("set/20240101T1", "sets-by-key.edn"), ("queue/20240102T2", "lost-element.edn")]
    {
        let folder = store.path().join(run);
        std::fs::create_dir_all(&folder).expect("a folder");
        std::fs::copy(example(history), folder.join("history.edn")).expect("a history");
        std::fs::write(folder.join("results.edn"), "{:valid? true}").expect("a file");
    }
    let output = check(&["--json", &store.path().display().to_string()]);
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "the queue is wrong: {}", text(&output.stderr));
    let names: Vec<bool> = ["\"name\":\"queue/20240102T2\"", "\"name\":\"set/20240101T1\""]
        .iter()
        .zip(said.lines())
        .map(|(name, line)| line.contains(name))
        .collect();
    assert_eq!(names, [true, true], "{said}");
    let nothing = check(&[&tempfile::tempdir().expect("a folder").path().display().to_string()]);
    assert_eq!(nothing.status.code(), Some(2));
    assert!(text(&nothing.stderr).contains("no history found"));
}

/// A pair that may be a key with a value, or a single value, causes an error; a flag resolves it.
#[test]
fn what_cannot_be_told_is_asked() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("open.edn").display().to_string();
    let read = |key: u32| format!("{{:process 0, :type :ok, :f :read, :value [{key} 1]}}\n");
    let write = |key: u32| format!("{{:process 1, :type :ok, :f :write, :value [{key} 1]}}\n");
    std::fs::write(&path, [write(1), write(2), read(2), read(1), read(2)].concat())
        .expect("a file");
    let output = check(&[&path]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--keys each"), "{}", text(&output.stderr));
    assert!(text(&check(&["--keys", "each", &path]).stdout).contains("one for each key"));
    assert!(text(&check(&["--keys", "one", &path]).stdout).contains("read as: a register;"));
}

/// The checker confirms the history of a simulated run, in the store's format and as registers.
#[test]
fn a_simulated_run_leaves_a_history() {
    let folder = tempfile::tempdir().expect("a folder");
    for (protocol, level) in [("raft", "linearizable"), ("pbft", "linearizable"), ("causal", "ccv")]
    {
        let file = folder.path().join(protocol).display().to_string();
        let mut command = Command::new(SYNOD);
        command.args([
            "simulate",
            "--protocol",
            protocol,
            "--seed",
            "3",
            "--seconds",
            "8",
            "--history",
            &file,
        ]);
        assert!(command.output().expect("it runs").status.success(), "{protocol}");
        let judged = check(&["--require", level, &file]);
        assert!(judged.status.success(), "{protocol}: {}", text(&judged.stdout));
    }
}

/// `--require` takes the guarantees of workloads, and `--map` the user's names for operations.
#[test]
fn guarantees_are_required_by_name() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("ids.jsonl").display().to_string();
    let line = |process: u32| {
        format!(r#"{{"process":{process},"f":"mint","value":"a","start":0.5,"end":1.5}}"#)
    };
    std::fs::write(&path, [line(0), line(1)].join("\n")).expect("a file");
    let require =
        |name: &str| check(&["--map", "mint=generate", "--require", name, "--explain", &path]);
    let duplicate = require("unique-ids");
    assert_eq!(duplicate.status.code(), Some(1));
    let sentence =
        "violates unique IDs.\nHere, process 0 and process 1 both generated the ID \"a\":";
    assert!(text(&duplicate.stdout).contains(sentence), "{}", text(&duplicate.stdout));
    let other = require("bank");
    assert_eq!(other.status.code(), Some(3));
    assert!(text(&other.stderr).contains("bank does not apply to a generator of unique IDs"));
    assert!(
        text(&check(&["--map", "mint=forge", &path]).stderr)
            .contains("\"forge\" is not a known operation")
    );
    let registers = check(&["--require", "serializable", &example("stale-read.edn")]);
    assert!(
        registers.status.success()
            && text(&registers.stdout).contains("initial value: nil (assumed")
    );
}
