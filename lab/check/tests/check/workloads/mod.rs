//! The workloads of Jepsen and Maelstrom get their verdicts, each violation with its sentence, in
//! every syntax.
//!
//! This file has the helpers of the child modules, and the tests that fit none of them.

mod banks;
mod convergence;
mod inputs;
mod isolation;
mod logs;
pub(crate) mod syntaxes;

use synod_check::bracket::Bracket;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;
use synod_check::verdict::{Property, Verdict};
use synod_check::{Wanted, check, explain};

/// Consecutive operations as events in EDN, Jepsen's notation. Each operation is
/// `PROCESS FUNCTION VALUE -> RESULT`. The result is a value, `fail`, or `info` for a timeout;
/// without a result the value is repeated. A `!` after the function marks a final read.
fn events(operations: &[&str]) -> String {
    let mut text = String::new();
    for operation in operations {
        let fields: Vec<&str> = operation.splitn(3, ' ').collect();
        let [process, f, rest] = fields[..] else { panic!("{operation}") };
        let (value, result) = rest.split_once(" -> ").unwrap_or((rest, rest));
        let (kind, result) = match result {
            "fail" | "info" => (result, value),
            _ => ("ok", result),
        };
        let f = f.replace('!', ", :final? true");
        text += &format!("{{:process {process}, :type :invoke, :f :{f}, :value {value}}}\n");
        text += &format!("{{:process {process}, :type :{kind}, :f :{f}, :value {result}}}\n");
    }
    text
}

fn read(text: &str) -> History {
    Reader::default()
        .read_all(text.as_bytes(), "test")
        .unwrap_or_else(|error| panic!("{error}:\n{text}"))
        .remove(0)
}

/// The verdict on the level or guarantee `name`: "yes", "unknown", or the sentence of the
/// violation.
fn verdict_on(recording: &History, name: &str) -> String {
    let report = check(recording, Wanted::All, &Budget::default());
    let property = Property::by_name(name).expect("a level or a guarantee");
    match &report.finding(property).expect("it applies").verdict {
        Verdict::Holds(_) => "yes".into(),
        Verdict::Unknown(_) => "unknown".into(),
        Verdict::Violated(evidence) => evidence.reason.clone(),
    }
}

fn verdict(operations: &[&str], name: &str) -> String {
    verdict_on(&read(&events(operations)), name)
}

fn holds(recording: &History, name: &str) -> Option<bool> {
    check(recording, Wanted::All, &Budget::default())
        .decided(Property::by_name(name).expect("a known name"))
}

/// IDs must differ. A string differs from a number, and a request that timed out has no ID.
#[test]
fn generated_ids_are_unique() {
    let ids = [
        "0 generate nil -> 7",
        "1 generate nil -> \"7\"",
        "2 generate nil -> info",
        "3 generate nil -> info",
    ];
    assert_eq!(verdict(&ids, "unique-ids"), "yes");
    assert_eq!(verdict(&ids, "linearizable"), "yes");
    let twice = ["0 generate nil -> [\"n1\" 4]", "0 generate nil -> [\"n1\" 4]"];
    assert_eq!(verdict(&twice, "unique-ids"), "process 0 generated the ID [n1 4] twice");
    assert_eq!(verdict(&twice, "linearizable"), "process 0 generated the ID [n1 4] twice");
}

/// An echo must return its value, alone or in Maelstrom's message body. A missing reply violates
/// the guarantee "echo", but not linearizability, which allows timeouts.
#[test]
fn echoes_return_their_value() {
    let right = "0 echo \"a\" -> {:type \"echo_ok\", :echo \"a\"}";
    assert_eq!(verdict(&[right, "1 echo \"a\""], "echo"), "yes");
    let wrong = [right, "1 echo \"b\" -> {:echo \"B\"}"];
    assert_eq!(
        verdict(&wrong, "linearizable"),
        "process 1 asked for an echo of \"b\" and got \"B\""
    );
    let silent = [right, "1 echo \"b\" -> info"];
    assert_eq!(verdict(&silent, "echo"), "process 1 asked for an echo of \"b\" and got no reply");
    assert_eq!(verdict(&silent, "linearizable"), "yes");
}

/// A store that is down returns no wrong value, but must not pass. Its verdicts are unknown.
#[test]
fn nothing_holds_if_nothing_succeeded() {
    for (operation, guarantee) in [
        ("write 1", "eventual"),
        ("txn [[:w 1 1] [:w 2 1]]", "read-uncommitted"),
        ("txn [[:w 1 1]]", "serializable"),
        ("add 1", "no-lost-adds"),
        ("generate nil", "unique-ids"),
        ("send [[:send 1 1]]", "kafka"),
        ("transfer {:from 0, :to 1, :amount 1}", "bank"),
    ] {
        let dead =
            read(&events(&[&format!("0 {operation} -> info"), &format!("1 {operation} -> fail")]));
        assert_eq!(
            (holds(&dead, "linearizable"), holds(&dead, guarantee)),
            (None, None),
            "{operation}"
        );
        let summary = explain::in_brief(&dead, &check(&dead, Wanted::All, &Budget::default()));
        assert!(
            summary.contains("no operation succeeded (1 failed, 1 without an answer)"),
            "{summary}"
        );
        let refusing = read(&events(&[&format!("0 {operation} -> fail")]));
        assert_eq!(holds(&refusing, "linearizable"), None, "{operation}");
    }
}

/// A history that shows too little gets unknown verdicts: if all reads failed, or all writes, or no
/// final read succeeded, or if a transaction's reply has other accesses than its call. Four
/// failures are the fewest that the checker takes to be no accident.
#[test]
fn too_little_is_not_a_pass() {
    let (no_read, no_write) = ("1 read nil -> fail", "1 write 5 -> fail");
    for (operations, name) in [
        (&["0 write 1", no_read, no_read, no_read, no_read][..], "linearizable"),
        (&["0 read nil", no_write, no_write, no_write, no_write], "sequential"),
        (&["0 read nil -> 0", "0 add 2", "1 read! nil -> info"], "eventual"),
        (&["0 txn [[:append 1 1] [:r 2 nil]] -> [[:append 1 1] [:r 3 []]]"], "serializable"),
        (&["0 txn [[:w 1 1]] -> [[:w 1 2]]"], "read-committed"),
    ] {
        assert_eq!(holds(&read(&events(operations)), name), None, "{operations:?}");
    }
}

/// Elle has levels that the checker does not check itself. They get their verdicts from their
/// brackets.
#[test]
fn elles_levels_are_bracketed() {
    let recording = read(&events(&["0 txn [[:append 7 1]]", "0 txn [[:r 7 nil]] -> [[:r 7 []]]"]));
    let report = check(&recording, Wanted::All, &Budget::default());
    let names = ["strong-snapshot-isolation", ":Cursor_Stability", "strong-read-committed"];
    let verdicts = names.map(|name| Bracket::by_name(name).unwrap().decided(&report).0);
    assert_eq!(verdicts, [Some(false), Some(true), None]);
}

/// Strong session snapshot isolation makes each transaction see the earlier ones of its process. It
/// allows write skew. It forbids a long fork, in which each of two processes sees its own write and
/// not the other's. The levels that bracket it decide neither history, so it needs its own check.
#[test]
fn session_snapshots_are_decided() {
    let skew = [
        "0 txn [[:r 1 nil] [:append 2 1]] -> [[:r 1 []] [:append 2 1]]",
        "1 txn [[:r 2 nil] [:append 1 1]] -> [[:r 2 []] [:append 1 1]]",
    ];
    let fork = [
        "0 txn [[:append 1 1]]",
        "1 txn [[:append 2 1]]",
        "0 txn [[:r 2 nil]] -> [[:r 2 []]]",
        "1 txn [[:r 1 nil]] -> [[:r 1 []]]",
    ];
    let model = Bracket::by_name("strong-session-snapshot-isolation").unwrap();
    for (operations, holds) in [(&skew[..], true), (&fork, false)] {
        let recording = read(&events(operations));
        let report = check(&recording, Wanted::All, &Budget::default());
        assert_eq!(model.decided(&report).0, None);
        let report =
            check(&recording, Wanted::AllAnd(model.own_guarantee().unwrap()), &Budget::default());
        assert_eq!(model.decided(&report).0, Some(holds));
    }
}

/// A duplicate in any read of a set is a violation, even if it makes up for a missing element.
#[test]
fn a_set_has_no_duplicates() {
    // Sets with and without removals are checked by different algorithms, so try both.
    for other in ["1 add 3 -> fail", "1 remove 3"] {
        for wrong in ["0 read nil -> [1 1]", "0 read nil -> [1 2 1]"] {
            let right = "0 read nil -> [1 2]";
            let operations = [other, "0 add 1", "0 add 2", right, wrong, right];
            assert_eq!(holds(&read(&events(&operations)), "linearizable"), Some(false));
            for name in ["eventual", "no-lost-adds"] {
                assert_eq!(verdict(&operations, name), "a read by process 0 contains 1 twice");
            }
        }
    }
}

/// Some stores add a version to each value. A write of `:a` is then answered with a value such as
/// `{:v :a, :n 7}`, and reads return that too. Such a read counts as a read of that write, and not
/// of a value that nobody wrote. Stale and invented values are still violations.
#[test]
fn a_write_may_return_its_version() {
    let write = "0 write :a -> {:v :a, :n 7}";
    let read_a = "1 read nil -> {:v :a, :n 7}";
    let read_b = "1 read nil -> {:v :b, :n 8}";
    let cas = "0 cas [:a :b] -> [:a {:v :b, :n 8}]";
    for (operations, is_linearizable) in [
        (&[write, read_a][..], true),
        (&[write, "1 read nil -> :a"], true),
        (&["0 write 5 -> [7 5]", "1 read nil -> [7 5]"], true),
        (&["0 write [:k 5] -> [:k [5 7]]", "1 read [:k nil] -> [:k [5 7]]"], true),
        (&[write, "2 write :b -> info", read_b], true),
        (&[write, read_a, cas, read_b], true),
        (&[write, cas, read_a], false),
        (&[write, read_a, "2 write :c -> info", read_b], false),
        (&[write, "0 write :a -> {:v :a, :n 8}", read_a], false),
    ] {
        let recording = read(&events(operations));
        assert_eq!(holds(&recording, "linearizable"), Some(is_linearizable), "{operations:?}");
    }
}

/// A history gets a warning if at most a tenth of its operations succeeded.
#[test]
fn few_successes_are_reported() {
    for (failures, is_reported) in [(5, false), (40, true)] {
        let mut operations = vec!["0 write 1", "0 read nil -> 1"];
        operations.extend(vec!["1 write 2 -> fail"; failures]);
        let recording = read(&events(&operations));
        let warnings = check(&recording, Wanted::All, &Budget::default()).warnings;
        assert_eq!(format!("{warnings:?}").contains("nearly all operations failed"), is_reported);
    }
}
