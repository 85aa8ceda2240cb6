//! What `synod check` tells a person: the answer first, then the levels, then the reason, all
//! within 100 columns.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::SYNOD;

const MISSED_WRITES: &str = "P1: w(a,7) r(b,0); P2: w(b,8) r(a,0)";

/// The exit status, and standard output followed by standard error.
fn check(arguments: &[&str]) -> (i32, String) {
    let output = Command::new(SYNOD).arg("check").args(arguments).output().expect("it runs");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("it exits"), said)
}

fn first_line(arguments: &[&str]) -> String {
    check(arguments).1.lines().next().unwrap_or_default().to_owned()
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../lab/check/histories")
}

#[test]
fn the_first_line_names_the_level_and_the_next_one() {
    for (file, answer) in [
        ("textbook/linearizable.txt", "linearizable"),
        ("textbook/sequential.txt", "sequentially consistent"),
        (
            "textbook/sequential-not-linearizable.txt",
            "sequentially consistent, but not linearizable",
        ),
        ("textbook/causal.txt", "causally consistent, but not sequentially consistent"),
        ("textbook/eventual.txt", "eventually consistent, but not causally consistent"),
        ("textbook/pram-not-causal.txt", "not causally consistent"),
        ("skew.hist", "snapshot isolation and causal, but not serializable"),
        ("lost-element.edn", "not linearizable"),
    ] {
        let path = examples().join(file);
        let name = path.file_name().expect("a name").to_string_lossy();
        assert_eq!(first_line(&[&path.to_string_lossy()]), format!("{name}: {answer}"));
    }
}

#[test]
fn a_history_without_times_gets_no_word_about_time() {
    for flags in [&[][..], &["--explain"], &["--require", "linearizable"]] {
        let (_, said) = check(&[flags, &[MISSED_WRITES]].concat());
        assert!(!said.contains("time") && said.contains("(1) process P1 wrote a=7"), "{said}");
    }
}

#[test]
fn other_levels_and_algorithms_need_the_flag() {
    let (_, plain) = check(&[MISSED_WRITES]);
    let (_, detailed) = check(&["--details", MISSED_WRITES]);
    for word in ["PRAM", "monotonic reads", "CCv", " ms ", "implied by"] {
        assert!(!plain.contains(word) && detailed.contains(word), "{word}:\n{detailed}");
    }
}

#[test]
fn a_requirement_is_answered_first() {
    for (level, status, answer) in [
        ("causal", 0, "causally consistent: the requirement is met"),
        ("sequential", 1, "not sequentially consistent: the requirement is not met"),
        ("monotonic-reads", 0, "satisfies monotonic reads: the requirement is met"),
        ("bank", 3, "unknown whether it satisfies bank invariants, which is required"),
    ] {
        let (code, said) = check(&["--require", level, MISSED_WRITES]);
        assert_eq!((code, said.lines().next()), (status, Some(answer)), "{said}");
    }
}

#[test]
fn every_line_fits_a_terminal() {
    let entries = std::fs::read_dir(examples()).expect("the examples");
    let paths: Vec<String> =
        entries.map(|entry| entry.expect("an entry").path().display().to_string()).collect();
    let mut arguments = vec!["--details", "--explain"];
    arguments.extend(paths.iter().map(String::as_str));
    let (status, said) = check(&arguments);
    assert_eq!(status, 1, "some examples violate every level: {said}");
    assert!(said.matches("All levels:").count() > paths.len(), "{said}");
    assert!(said.lines().all(|line| line.chars().count() <= 100), "{said}");
}

#[test]
fn an_argument_is_a_history_or_a_file() {
    // Each process alone is consistent, so the two arguments must be one history.
    assert_eq!(
        first_line(&["P1: Wx1 Ry0", "P2: Wy1 Rx0"]),
        "causally consistent, but not sequentially consistent"
    );
    for name in
        ["histroy", "run 2 (a,b).edn", "store/2031-01-01T10:00:00/history", "notes: 3", "P1"]
    {
        let (status, said) = check(&[name]);
        assert!(status == 2 && said.starts_with(&format!("{name}: No such file")), "{said}");
        assert_eq!(said.contains("To type a history"), name.contains(' '), "{said}");
    }
    let (status, said) = check(&["P1: w(x,1) raed(x,0)"]);
    assert!(
        status == 2 && said.contains("column 12") && said.contains("found \"raed(x,0)\""),
        "{said}"
    );
}

/// Another command gets the same text, with its own notes and its own knowledge of convergence.
#[test]
fn a_recorded_history_is_answered_for_another_command() {
    let history = r#"{"synod":"history","version":1,"model":"register","initial":null}
        {"process":"b","f":"read","key":"k","value":"old","start":40,"end":41,"note":"from m2"}
        {"process":"a","f":"write","key":"other","value":"v","start":0,"end":1}
        {"process":"a","f":"write","key":"k","value":"old","start":10,"end":11}
        {"process":"a","f":"delete","key":"k","start":20,"end":21}"#;
    let synod_check_cli::Answer { text: answer, cited_lines, blamed_line } =
        synod_check_cli::answer(history, false).expect("a history");
    assert!(blamed_line.is_some_and(|line| cited_lines.contains(&line)), "{answer}");
    assert!(answer.starts_with("sequentially consistent, but not linearizable\n"), "{answer}");
    assert!(answer.contains("(time 40 to 41; from m2) <-- this read"), "{answer}");
    assert!(
        answer.contains("unknown  not all members are known to hold the same values yet"),
        "{answer}"
    );
    assert!(synod_check_cli::answer("no history", true).is_err());
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_status() {
    for (history, status) in [("P1: w(a,7) r(a,7)", 0), (MISSED_WRITES, 1)] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let arguments = ["check", "--require", "sequential", history];
        let output = Command::new(SYNOD).args(arguments).stdout(writer).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{said}");
        assert!(!said.contains("pipe"), "{said}");
    }
}

/// Without `--require`, the status is 0 only if some level was confirmed.
#[test]
fn the_status_says_whether_any_level_holds() {
    let unanswered = r#"{"process":0,"f":"write","value":1,"start":0}"#;
    for (history, status) in [
        (MISSED_WRITES, 0),
        ("P1: w(x,1)[0,10]; P2: r(x,7)[20,30]", 1),
        ("{:process 0 :type :invoke :f :dequeue} {:process 0 :type :ok :f :dequeue :value 7}", 1),
        (unanswered, 3),
    ] {
        let (found, said) = check(&[history]);
        assert_eq!(found, status, "{said}");
    }
}

#[test]
fn skipped_entries_are_counted() {
    let history = "{:type :info :stage 1} {:process :nemesis :type :info :f :kill} \
        {:process 0 :type :invoke :f :write :value 1} {:process 0 :type :ok :f :write :value 1}";
    let (_, said) = check(&[history]);
    assert!(said.contains("skipped: 1 event of the nemesis, 1 note\n"), "{said}");
}
