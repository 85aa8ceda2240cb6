//! A small example of each anomaly gets the right name, the strongest levels that still hold, and
//! the fewest transactions that show it.
//!
//! A transaction is a list of accesses in Jepsen's notation. `[:w :x 1]` writes 1 to the register
//! x, `[:append :x 1]` appends 1 to the list x, and `[:r :x 1]` is a read that returned 1. Every
//! key starts as nil. Names such as G2-item are those of Adya, Liskov and O'Neil (2000).

use synod_check::budget::Budget;
use synod_check::explain::{Anomaly, in_brief as brief, nearest_isolation_violation as next};
use synod_check::history::History;
use synod_check::verdict::{Property, Report, Verdict};
use synod_check::{Wanted, check, json};

use crate::common::history as read;

/// Transactions as Jepsen writes them, all called before the first is answered; `!` marks one that
/// failed, `?` one of unknown outcome.
fn together(transactions: &[&str]) -> History {
    let mut calls = String::new();
    let mut answers = String::new();
    for (process, transaction) in transactions.iter().enumerate() {
        let (kind, accesses) = match transaction.split_at(1) {
            ("!", rest) => (":fail", rest),
            ("?", rest) => (":info", rest),
            _ => (":ok", *transaction),
        };
        calls += &format!("{{:process {process}, :type :invoke, :f :txn, :value {accesses}}}\n");
        answers += &format!("{{:process {process}, :type {kind}, :f :txn, :value {accesses}}}\n");
    }
    read(&(calls + &answers))
}

/// Transactions that run one after another. Each has a process of its own, unless it starts with
/// the number of one, as in `7: `.
fn in_turn(transactions: &[&str]) -> History {
    let mut text = String::new();
    for (process, accesses) in transactions.iter().enumerate() {
        let (process, accesses) = match accesses.split_once(": ") {
            Some((named, rest)) => (named.to_string(), rest),
            None => (process.to_string(), *accesses),
        };
        for kind in ["invoke", "ok"] {
            text += &format!("{{:process {process}, :type :{kind}, :f :txn, :value {accesses}}}\n");
        }
    }
    read(&text)
}

/// Checks all levels of a history, and returns the report. `strongest` must be the levels that hold
/// and that no other holding level implies. The weakest violated level must be explained by
/// `anomaly`, with exactly `shown` transactions, which violate that level by themselves.
fn assert_anomaly(
    history: &History,
    strongest: &[Property],
    anomaly: Anomaly,
    shown: usize,
) -> Report {
    let report = check(history, Wanted::All, &Budget::default());
    let summary = brief(history, &report);
    assert_eq!(report.maximal(), strongest, "{summary}");
    let Some(Verdict::Violated(evidence)) = next(&report).map(|finding| &finding.verdict) else {
        panic!("nothing fails: {summary}");
    };
    assert_eq!(Anomaly::of(&evidence.reason), Some(anomaly), "{summary}");
    assert_eq!(evidence.operations.len(), shown, "{summary}");
    assert!(evidence.sufficient, "{summary}");
    report
}

/// The strongest levels of a history with write skew. Both are listed because neither implies the
/// other: only causal consistency respects the order within a process.
const SNAPSHOT: [Property; 2] = [Property::SnapshotIsolation, Property::Causal];

/// Write skew breaks serializability but not snapshot isolation, in the sentence and in the JSON.
#[test]
fn write_skew_is_snapshot_isolation() {
    let history = together(&["[[:w :x 1] [:r :y nil]]", "[[:w :y 1] [:r :x nil]]"]);
    let report = assert_anomaly(&history, &SNAPSHOT, Anomaly::WriteSkew, 2);
    assert_eq!(report.decided(Property::Linearizable), Some(false));
    assert_eq!(
        brief(&history, &report),
        "not linearizable; snapshot isolation and causal, not serializable: process 0 read y=nil and wrote x=1, \
         process 1 read x=nil and wrote y=1; both saw the old value and both wrote: write skew (G2-item)"
    );
    let line: serde_json::Value =
        serde_json::from_str(&json::line(&history, &report)).expect("JSON");
    assert_eq!(line["snapshot_isolation"], true);
    assert_eq!(line["serializable"], false);
    assert_eq!(line["strongest_all"], serde_json::json!(["snapshot_isolation", "cc"]));
    // Serializability is the third level of a report on transactions.
    assert_eq!(line["levels"][2]["evidence"]["anomaly"], "write skew (G2-item)");
}

/// Two readers that see two writes in opposite orders leave only causal consistency.
#[test]
fn a_long_fork_is_causal() {
    let reads = ["[[:r 1 1] [:r 2 nil]]", "[[:r 1 nil] [:r 2 1]]"];
    let history = together(&["[[:w 1 1]]", "[[:w 2 1]]", reads[0], reads[1]]);
    assert_anomaly(&history, &[Property::Causal], Anomaly::LongFork, 4);
    let reads = ["[[:r 1 [1]] [:r 2 nil]]", "[[:r 1 nil] [:r 2 [1]]]"];
    let history = together(&["[[:append 1 1]]", "[[:append 2 1]]", reads[0], reads[1]]);
    assert_anomaly(&history, &[Property::Causal], Anomaly::LongFork, 4);
}

/// Two updates of the same version leave only causal consistency.
#[test]
fn a_lost_update_is_causal() {
    let history = together(&["[[:r :x nil] [:w :x 1]]", "[[:r :x nil] [:w :x 2]]", "[[:w :z 1]]"]);
    assert_anomaly(&history, &[Property::Causal], Anomaly::LostUpdate, 2);
    // The same on a list that is not empty at first.
    let history = in_turn(&[
        "[[:append :x 1]]",
        "[[:r :x [1]] [:append :x 2]]",
        "[[:r :x [1]] [:append :x 3]]",
        "[[:r :x [1 2 3]]]",
    ]);
    assert_anomaly(&history, &[Property::Causal], Anomaly::LostUpdate, 2);
}

/// A read of one of a transaction's writes without the other leaves only read committed.
#[test]
fn half_of_a_transaction_is_a_read_skew() {
    let history = together(&["[[:w :x 1] [:w :y 1]]", "[[:r :x 1] [:r :y nil]]"]);
    assert_anomaly(&history, &[Property::ReadCommitted], Anomaly::ReadSkew, 2);
    // A transaction of unknown outcome has committed if any of its writes was read.
    let history =
        together(&["?[[:w :x 1] [:w :y 1]]", "[[:r :x 1] [:r :y nil]]", "[[:r :x 1] [:r :y 1]]"]);
    assert_anomaly(&history, &[Property::ReadCommitted], Anomaly::ReadSkew, 2);
}

/// Two different reads of one key in a transaction leave only read committed.
#[test]
fn a_read_that_changes_is_read_committed() {
    let history = together(&["[[:w :x 1]]", "[[:r :x nil] [:r :x 1]]"]);
    assert_anomaly(&history, &[Property::ReadCommitted], Anomaly::Unrepeatable, 2);
}

/// Histories that even read committed forbids. Each has its concurrent transactions, the anomaly
/// that they show, and the number of transactions that are needed to show it.
const IMPOSSIBLE: [(&[&str], Anomaly, usize); 8] = [
    // What was read was never committed.
    (&["![[:append :x 1]]", "[[:r :x [1]]]", "[[:r :y nil]]"], Anomaly::Aborted, 2),
    (&["[[:append :x 1] [:append :x 2]]", "[[:r :x [1]]]"], Anomaly::Intermediate, 2),
    (&["[[:w :x 1]]", "[[:r :x 7] [:r :y nil]]"], Anomaly::NeverWritten, 1),
    // Cycles in which each transaction reads or overwrites what the one before it wrote.
    (&["[[:append :x 1] [:r :y [1]]]", "[[:append :y 1] [:r :x [1]]]"], Anomaly::CircularFlow, 2),
    (
        &[
            "[[:append :x 1] [:append :y 1]]",
            "[[:append :x 2] [:append :y 2]]",
            "[[:r :x [1 2]] [:r :y [2 1]]]",
        ],
        Anomaly::DirtyWrite,
        3,
    ),
    // Impossible lists.
    (&["[[:append :x 1]]", "[[:r :x [1 1]]]"], Anomaly::Duplicate, 2),
    (&["[[:append :x 1] [:r :x []]]"], Anomaly::Internal, 1),
    (
        &["[[:append :x 1]]", "[[:append :x 2]]", "[[:r :x [1 2]]]", "[[:r :x [2 1]]]"],
        Anomaly::TwoOrders,
        2,
    ),
];

/// No level survives an anomaly that read committed forbids.
#[test]
fn what_cannot_be_breaks_every_level() {
    for (transactions, anomaly, shown) in IMPOSSIBLE {
        assert_anomaly(&together(transactions), &[], anomaly, shown);
    }
}

/// A read that misses a completed write violates only the levels that demand this order. If another
/// process wrote, only linearizability is violated. If the same process wrote, sequential
/// consistency is violated too. Both histories are serializable, since the write may be ordered
/// after the read.
#[test]
fn what_is_late_is_still_in_some_order() {
    for (transactions, strongest, anomaly) in [
        (
            &["[[:append :x 1]]", "[[:append :x 2]]", "[[:r :x [2]]]"][..],
            Property::Sequential,
            Anomaly::StaleRead,
        ),
        (
            &["7: [[:w :x 1] [:r :z nil]]", "7: [[:r :x nil] [:r :z nil]]"],
            Property::Serializable,
            Anomaly::Session,
        ),
    ] {
        assert_anomaly(&in_turn(transactions), &[strongest], anomaly, 2);
    }
}

/// If a value was written twice, each of its writes is tried as the source of a read.
#[test]
fn repeated_values_are_explained_in_every_way() {
    let history = in_turn(&[
        "[[:w :x 1] [:w :y 1]]",
        "[[:w :x 2] [:w :y 1]]",
        "[[:w :x 1] [:w :y 2]]",
        "[[:r :x 1] [:r :y 2]]",
    ]);
    assert_eq!(
        check(&history, Wanted::All, &Budget::default()).strongest(),
        Some(Property::Linearizable)
    );
    let history = in_turn(&[
        "[[:w :x 1] [:w :y 1]]",
        "[[:w :x 2] [:w :y 2]]",
        "[[:w :x 1] [:w :y 3]]",
        "[[:r :x 1] [:r :y 2]]",
    ]);
    let report = check(&history, Wanted::All, &Budget::default());
    assert_eq!(report.decided(Property::Serializable), Some(false));
}

/// In Jepsen's bank, transfers move money between accounts, and a read returns all balances. A read
/// of half a transfer has the wrong total, and breaks snapshot isolation. Read committed stays
/// unknown, because transfers do not record what they read.
#[test]
fn a_bank_whose_total_changes_has_no_snapshots() {
    let bank = |second: &str| {
        read(&format!(
            "{{:process 0, :type :invoke, :f :read}}\n{{:process 0, :type :ok, :f :read, :value {{0 10, 1 10}}}}\n\
             {{:process 1, :type :invoke, :f :transfer, :value {{:from 0, :to 1, :amount 5}}}}\n\
             {{:process 0, :type :invoke, :f :read}}\n{{:process 0, :type :ok, :f :read, :value {second}}}\n\
             {{:process 1, :type :ok, :f :transfer, :value {{:from 0, :to 1, :amount 5}}}}\n"
        ))
    };
    let report = check(&bank("{0 5, 1 10}"), Wanted::All, &Budget::default());
    assert_eq!(report.decided(Property::SnapshotIsolation), Some(false));
    assert_eq!(report.decided(Property::ReadCommitted), None);
    let report = check(&bank("{0 5, 1 15}"), Wanted::All, &Budget::default());
    assert_eq!(report.strongest(), Some(Property::Linearizable));
}
