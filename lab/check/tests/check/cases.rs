//! The checker avoids the mistakes that users have reported of similar checkers.
//!
//! `tests/data/checker` has a history for each such report. Its table `expected.tsv` has a heading,
//! and then a row for each file: the name, a description, and the correct verdict in words.

use std::path::Path;

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::Property;
use synod_check::{Wanted, check, explain};

/// The phrases that the explanations of some cases must contain.
const SAYS: [(&str, &[&str]); 5] = [
    ("stale.edn", &["read 1 after 2 had replaced it"]),
    ("failedread.edn", &["only a failed write", "(failed)"]),
    ("lostitem.edn", &["enqueued 1", "dequeued 1"]),
    ("etcd-reg-stale.edn", &["version 1", "version 2"]),
    ("mapval.jsonl", &["never written"]),
];

/// Each case gets the verdict that `expected.tsv` gives it, or is refused if the table says so.
#[test]
fn every_case_is_judged_rightly() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/checker");
    let table = std::fs::read_to_string(directory.join("expected.tsv")).expect("the cases");
    let mut judged = 0;
    for line in table.lines().skip(1) {
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, _, verdict] = fields[..] else { panic!("three fields: {line}") };
        let bytes = std::fs::read(directory.join(name)).expect(name);
        judged += 1;
        let read = Reader::default().read_all(&bytes[..], name);
        // Only one case is refused. Its second line has a field "stop" instead of "end", and the
        // error must name that line, that field, and the fields that exist.
        if verdict.starts_with("refused") {
            let error = read.expect_err(name).to_string();
            assert!(
                error.contains("line 2")
                    && error.contains("\"stop\"")
                    && error.contains("end, type"),
                "{error}"
            );
            continue;
        }
        let history = read.expect(name).remove(0);
        let report = check(&history, Wanted::All, &Budget::default());
        let holds = |level| report.finding(level).and_then(|finding| finding.verdict.decided());
        if verdict.starts_with("sequentially") {
            assert_eq!(
                (holds(Property::Linearizable), holds(Property::Sequential)),
                (Some(false), Some(true)),
                "{name}"
            );
        } else {
            assert_eq!(
                holds(Property::Linearizable),
                Some(!verdict.starts_with("not")),
                "{name}: {verdict}"
            );
        }
        let finding = report.finding(Property::Linearizable).expect("it is judged");
        let words = explain::explain(&history, finding, &Budget::default());
        if let Some((_, phrases)) = SAYS.iter().find(|(case, _)| *case == name) {
            assert!(phrases.iter().all(|phrase| words.contains(phrase)), "{name}: {words}");
        }
    }
    // The table has at least 14 rows; a truncated one must not pass.
    assert!(judged >= 14, "{judged} cases");
}
