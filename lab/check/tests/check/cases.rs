//! Cases from reports about similar checkers: `testdata/checker`, each with its correct verdict.

use std::path::Path;

use synod_check::budget::Budget;
use synod_check::formats::{Options, read_all};
use synod_check::verdict::Level;
use synod_check::{explain, ladder};

/// What more than the verdict is asked of a case: words of its explanation.
const SAYS: [(&str, &[&str]); 5] = [
    ("stale.edn", &["read 1 after 2 had replaced it"]),
    ("failedread.edn", &["only a failed write", "(failed)"]),
    ("lostitem.edn", &["enqueued 1", "dequeued 1"]),
    ("etcd-reg-stale.edn", &["version 1", "version 2"]),
    ("mapval.jsonl", &["never written"]),
];

#[test]
fn every_case_is_judged_rightly() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/checker");
    let expected = std::fs::read_to_string(folder.join("expected.tsv")).expect("the cases");
    let mut judged = 0;
    for line in expected.lines().skip(1) {
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, _, right] = fields[..] else { panic!("three fields: {line}") };
        let bytes = std::fs::read(folder.join(name)).expect(name);
        judged += 1;
        let read = read_all(&bytes[..], name, &Options::default());
        if right.starts_with("refused") {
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
        let report = ladder::check(&history, &Budget::default());
        let holds = |level| report.finding(level).and_then(|finding| finding.verdict.decided());
        if right.starts_with("sequentially") {
            assert_eq!(
                (holds(Level::Linearizable), holds(Level::Sequential)),
                (Some(false), Some(true)),
                "{name}"
            );
        } else {
            assert_eq!(
                holds(Level::Linearizable),
                Some(!right.starts_with("not")),
                "{name}: {right}"
            );
        }
        let finding = report.finding(Level::Linearizable).expect("it is judged");
        let words = explain::explain(&history, finding);
        let says = SAYS.iter().find(|(case, _)| *case == name).map_or(&[][..], |(_, says)| says);
        assert!(says.iter().all(|says| words.contains(says)), "{name}: {words}");
    }
    assert!(judged >= 14, "{judged} cases");
}
