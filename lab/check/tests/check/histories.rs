//! The example histories of the README and the docs are imported correctly and get the correct
//! verdict, with an explanation.

use synod_check::Wanted;
use synod_check::budget::Budget;
use synod_check::check;
use synod_check::explain;
use synod_check::history::History;
use synod_check::history::ModelKind::{self, *};
use synod_check::verdict::{Property, Verdict};

fn example(name: &str) -> History {
    let path = format!("{}/histories/{name}", env!("CARGO_MANIFEST_DIR"));
    crate::common::history(&std::fs::read_to_string(&path).expect(&path))
}

/// Each file, its model, and a text that the summary of its report must contain. The text
/// "linearizable" means that the history is linearizable; any other means that it is not, and must
/// also be in the first line of the explanation. The text is empty for a file without real time,
/// whose verdict is not checked.
const EXAMPLES: [(&str, ModelKind, &str); 9] = [
    ("stale-read.edn", Register, r#"process 1 read "draft" after "final" had replaced it"#),
    (
        "lost-element.edn",
        Queue,
        "process 1 found nothing after process 0 enqueued 7, and nothing had dequeued 7",
    ),
    ("sets-by-key.edn", Set, "linearizable"),
    ("versions.edn", Versioned, "process 2 read 0=3 (version 1) after 0=4 had replaced it"),
    ("long-fork.edn", TxnRegister, "not linearizable"),
    ("cart.jsonl", Register, "process ben read cart=[milk eggs] after cart=[milk] had replaced it"),
    ("stack.jsonl", Stack, r#"process 1 popped "a" before process 1 popped "b""#),
    ("history.txt", Register, "linearizable"),
    ("skew.hist", TxnRegister, ""),
];

/// Each example gets its model and its verdict, and both the summary and the explanation say why.
#[test]
fn examples_are_read_judged_and_explained() {
    for (name, model, says) in EXAMPLES {
        let history = example(name);
        assert_eq!(history.model, model, "{name}");
        let report = check(&history, Wanted::All, &Budget::default());
        let finding = report.finding(Property::Linearizable).expect("it is judged");
        if !says.is_empty() {
            let is_linearizable = says == "linearizable";
            assert_eq!(
                finding.verdict.decided(),
                Some(is_linearizable),
                "{name}: {:?}",
                finding.verdict
            );
        }
        let brief = explain::in_brief(&history, &report);
        assert!(brief.contains(says), "{name}: {brief}");
        if let Verdict::Violated(_) = finding.verdict {
            let whole = explain::explain(&history, finding, &Budget::default());
            let headline = whole.lines().next().map(str::to_lowercase);
            assert!(headline.is_some_and(|line| line.contains(&says.to_lowercase())), "{whole}");
        }
    }
}

/// The head of a report says what the history was read as, and how many operations had no answer.
#[test]
fn a_report_says_what_was_read() {
    let sets = example("sets-by-key.edn");
    assert_eq!((sets.read_as(), sets.unanswered()), ("a set, one for each key".into(), 1));
    assert_eq!(example("stale-read.edn").read_as(), "a register");
}
