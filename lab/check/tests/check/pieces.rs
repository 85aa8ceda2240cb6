//! If only a search can refute linearizability, the explanation still finds a small violating part.

use synod_check::budget::Budget;
use synod_check::explain::{self, piece};
use synod_check::history::History;
use synod_check::linearizable;
use synod_check::verdict::{Finding, Level, Verdict};

use crate::common;

/// The operations that explain a generated log with stale reads are not linearizable by themselves.
#[test]
fn generated_logs_reduce_to_a_violating_part() {
    assert_reduced(common::jepsen::with_stale_reads());
}

/// The operations that explain one of Porcupine's logs are not linearizable by themselves.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_public_logs_reduce_to_a_violating_part() {
    assert_reduced(common::jepsen::public());
}

fn assert_reduced(logs: impl Iterator<Item = History>) {
    let budget = Budget::default();
    let mut sizes = Vec::new();
    for history in logs {
        let name = &history.name;
        let (verdict, algorithm) = linearizable::check(&history, &budget);
        let Verdict::Violated(evidence) = &verdict else { continue };
        let narrowed = piece::narrowed(&history, Level::Linearizable, evidence);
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
