//! The workloads of Jepsen and Maelstrom get their verdicts, each violation with its sentence, in
//! every syntax.

mod banks;
mod convergence;
mod inputs;
mod isolation;
mod logs;
mod syntaxes;

use synod_check::assessment::{Assessment, Recording, Requirement};
use synod_check::bracket::Bracket;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::Verdict;

/// Consecutive operations as EDN events. Each is `PROCESS F VALUE -> RESULT`, where the result is a
/// value, `fail` or `info`; without a result the value is repeated. A `!` after the function marks
/// a final read.
fn events(operations: &[&str]) -> String {
    let pair = |operation: &&str| {
        let [process, f, rest] = operation.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{operation}")
        };
        let (value, result) = rest.split_once(" -> ").unwrap_or((rest, rest));
        let (kind, result) =
            if ["fail", "info"].contains(&result) { (result, value) } else { ("ok", result) };
        let f = f.replace('!', ", :final? true");
        format!(
            "{{:process {process}, :type :invoke, :f :{f}, :value {value}}}\n\
             {{:process {process}, :type :{kind}, :f :{f}, :value {result}}}\n"
        )
    };
    operations.iter().map(pair).collect()
}

fn read(text: &str) -> Recording {
    Reader::default()
        .read_all(text.as_bytes(), "test")
        .unwrap_or_else(|error| panic!("{error}:\n{text}"))
        .remove(0)
}

/// "yes", "unknown", or the sentence of the violation.
fn verdict_on(recording: &Recording, name: &str) -> String {
    let assessment = Assessment::of(recording, &Budget::default());
    let verdict = match Requirement::by_name(name).expect("a level or a guarantee") {
        Requirement::Level(level) => &assessment.finding(level).expect("it is judged").verdict,
        Requirement::Guarantee(guarantee) => {
            &assessment.guarantee(guarantee).expect("it applies").verdict
        }
    };
    match verdict {
        Verdict::Holds(_) => "yes".into(),
        Verdict::Unknown(_) => "unknown".into(),
        Verdict::Violated(evidence) => evidence.reason.clone(),
    }
}

fn verdict(operations: &[&str], name: &str) -> String {
    verdict_on(&read(&events(operations)), name)
}

fn holds(recording: &Recording, name: &str) -> Option<bool> {
    Assessment::of(recording, &Budget::default())
        .decided(Requirement::by_name(name).expect("a known name"))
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

/// An echo must return its value, alone or in Maelstrom's message body.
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

/// A store that is down must not pass.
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
        let summary = Assessment::of(&dead, &Budget::default()).summary();
        assert!(
            summary.contains("no operation succeeded (1 failed, 1 without an answer)"),
            "{summary}"
        );
        let refusing = read(&events(&[&format!("0 {operation} -> fail")]));
        assert_eq!(holds(&refusing, "linearizable"), None, "{operation}");
    }
}

/// A history without reads, writes or final reads, or whose replies are not those of its calls,
/// meets no requirement.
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

/// A level of Elle's is decided by those around it.
#[test]
fn elles_levels_are_bracketed() {
    let recording = read(&events(&["0 txn [[:append 7 1]]", "0 txn [[:r 7 nil]] -> [[:r 7 []]]"]));
    let assessment = Assessment::of(&recording, &Budget::default());
    let names = ["strong-snapshot-isolation", ":Cursor_Stability", "strong-read-committed"];
    let verdicts = names.map(|name| Bracket::by_name(name).unwrap().decided(&assessment).0);
    assert_eq!(verdicts, [Some(false), Some(true), None]);
}
