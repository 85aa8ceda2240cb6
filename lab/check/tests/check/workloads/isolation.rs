//! Read uncommitted, and the isolation levels of transactions with one access.
//!
//! Read uncommitted allows a *dirty read*, which returns a value that was not committed or not
//! final. It forbids a *dirty write* (Adya's G0): transactions whose writes take effect in
//! different orders on different keys.

use synod_check::budget::Budget;
use synod_check::{Wanted, check, json};

use super::{events, holds, read, verdict};

/// Dirty reads violate read committed, but not read uncommitted.
#[test]
fn dirty_reads_are_read_uncommitted() {
    for operations in [
        &["0 txn [[:w 1 1] [:w 2 1]] -> fail", "1 txn [[:r 1 1] [:w 1 2]]"][..],
        // Nothing wrote 0, but many stores return it for a missing key. So read uncommitted does
        // not count it as an invented value.
        &["0 txn [[:r 1 0] [:w 1 2]]"],
        &["0 txn [[:w 1 1] [:w 1 2]]", "1 txn [[:r 1 1] [:w 1 3]]"],
        &["0 txn [[:w 1 1] [:r 2 1]]", "1 txn [[:w 2 1] [:r 1 1]]"],
        &[
            "0 txn [[:append 1 1]] -> fail",
            "1 txn [[:append 1 2] [:r 1 [1 2]]]",
            "2 txn [[:r 1 [2]]]",
        ],
    ] {
        let recording = read(&events(operations));
        let verdicts = (holds(&recording, "read-committed"), holds(&recording, "read-uncommitted"));
        assert_eq!(verdicts, (Some(false), Some(true)), "{operations:?}");
    }
}

/// Cycles of writes and invented values break read uncommitted.
#[test]
fn dirty_writes_are_not() {
    let violation = |operations: &[&str]| verdict(operations, "read-uncommitted");
    assert_eq!(
        violation(&[
            "0 txn [[:append 7 1] [:append 8 1]]",
            "1 txn [[:append 7 2] [:append 8 2]]",
            "2 txn [[:r 7 [1 2]] [:r 8 [2 1]]]"
        ]),
        "in key 7, a read by process 2 puts process 0's write of 1 before process 1's write of 2; \
         in key 8, a read by process 2 puts process 1's write of 2 before process 0's write of 1: dirty write (G0)"
    );
    let registers = ["0 txn [[:w 7 1] [:r 8 2] [:w 8 1]]", "1 txn [[:w 8 2] [:r 7 1] [:w 7 2]]"];
    assert!(violation(&registers).ends_with("dirty write (G0)"));
    assert!(
        violation(&["0 txn [[:append 7 1]]", "1 txn [[:r 7 [1 1]]]"])
            .ends_with("duplicate element")
    );
    assert_eq!(
        violation(&["0 txn [[:w 7 1] [:w 8 1]]", "1 txn [[:r 7 \"1\"]]"]),
        "process 1 read \"1\" in key 7, but no transaction wrote that value to that key"
    );
}

/// A history whose transactions have one access each is read as one of registers, and still gets
/// verdicts on the isolation levels. A stale read is serializable. A read of a failed write
/// satisfies only read uncommitted.
#[test]
fn transactions_of_one_access_get_isolation_levels() {
    let stale = read(&events(&["0 txn [[:w 1 5]]", "0 txn [[:r 1 nil]]"]));
    assert_eq!(
        (holds(&stale, "sequential"), holds(&stale, "serializable")),
        (Some(false), Some(true))
    );
    let aborted = read(&events(&["0 txn [[:w 1 5]] -> fail", "1 txn [[:r 1 5]]"]));
    let verdicts = ["snapshot-isolation", "read-committed", "read-uncommitted"]
        .map(|name| holds(&aborted, name));
    assert_eq!(verdicts, [Some(false), Some(false), Some(true)]);
}

/// An report is a report with further levels, and its JSON must stay readable for programs that
/// expect a report's. So no field changes, and the further levels are appended to `levels`.
#[test]
fn json_is_only_extended() {
    for (operations, added) in [
        (["0 txn [[:w 1 5]]", "0 txn [[:r 1 nil]]"], "serializable"),
        (["0 txn [[:w 1 5] [:w 2 5]] -> fail", "1 txn [[:r 1 5]]"], "read_uncommitted"),
    ] {
        let recording = read(&events(&operations));
        let report = check(&recording, Wanted::All, &Budget::default());
        let line: serde_json::Value =
            serde_json::from_str(&json::line(&recording, &report)).expect("JSON");
        let first_added = &line["levels"][report.findings.len()]["level"];
        assert_eq!((&line[added], first_added), (&true.into(), &added.into()));
    }
}
