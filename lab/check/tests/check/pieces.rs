//! If only a search can refute linearizability, the explanation still finds a small violating part.
//!
//! A search reports only how far it got, and not which operations conflict. `piece::narrowed`
//! therefore removes operations until a piece is left. The logs here need the search, because their
//! values repeat.

use synod_check::budget::Budget;
use synod_check::explain::{self, piece};
use synod_check::formats::{Options, read_all};
use synod_check::history::History;
use synod_check::linearizable;
use synod_check::verdict::{Finding, Level, Verdict};

use crate::common;

/// The operations that explain a generated log with stale reads are not linearizable by themselves.
#[test]
fn generated_logs_reduce_to_a_violating_part() {
    assert_reduced(common::jepsen::with_stale_reads());
}

/// The same holds for the logs of etcd that come with Porcupine, another checker: the operations
/// that explain a violation are not linearizable by themselves.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_public_logs_reduce_to_a_violating_part() {
    assert_reduced(common::jepsen::public());
}

/// Checks the explanation of each log that is not linearizable. More than 30 logs must be of that
/// kind, so that the test cannot pass by skipping them all. The sizes of the pieces are only
/// printed.
fn assert_reduced(logs: impl Iterator<Item = History>) {
    let budget = Budget::default();
    let mut sizes = Vec::new();
    for history in logs {
        let name = &history.name;
        let (verdict, algorithm) = linearizable::check(&history, &budget);
        let Verdict::Violated(evidence) = &verdict else { continue };
        let narrowed = piece::narrowed(&history, Level::Linearizable, evidence);
        // `narrowed` is `None` if the evidence is a piece already, or if no piece was found.
        let operations = &narrowed.as_ref().unwrap_or(evidence).operations;
        let alone = linearizable::check(&history.restricted(operations), &budget).0;
        assert_eq!(alone.decided(), Some(false), "{name}: {operations:?}");
        sizes.push(operations.len());
        let finding =
            Finding { level: Level::Linearizable, verdict, algorithm, elapsed: Default::default() };
        assert!(explain::explain(&history, &finding).contains("these alone show it"), "{name}");
    }
    sizes.sort_unstable();
    assert!(sizes.len() > 30, "{} bad logs", sizes.len());
    println!("sizes: {sizes:?}");
}

/// A correct read of a queue is not made to look wrong by removing the enqueue of its element.
#[test]
fn a_correct_read_of_a_queue_is_not_accused() {
    let text = r#"
{"process":0,"f":"enqueue","value":1,"start":0,"end":1}
{"process":0,"f":"read","value":1,"start":2,"end":3}
{"process":0,"f":"enqueue","value":2,"start":4,"end":5}
{"process":0,"f":"dequeue","value":2,"start":6,"end":7}
"#;
    let history = read_all(text.as_bytes(), "queue", &Options::default()).unwrap().remove(0);
    let Verdict::Violated(evidence) = linearizable::check(&history, &Budget::default()).0 else {
        panic!("2 overtook 1");
    };
    let mut piece = piece::narrowed(&history, Level::Linearizable, &evidence).expect("a piece");
    piece.operations.sort_unstable();
    assert_eq!(piece.operations, [0, 2, 3]);
}
