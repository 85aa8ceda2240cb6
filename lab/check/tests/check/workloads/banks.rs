//! Banks: the names of accounts, the invariants, and transfers that time out.
//!
//! In Jepsen's bank, transfers move money between accounts, and a read returns all balances, such
//! as `{1 6, 2 0}`. The guarantee "constant-total" demands that all reads have the same total. The
//! guarantee "bank" also forbids negative balances.  `teller` simulates a correct bank whose
//! transfers may time out.

#[path = "../../../examples/teller/mod.rs"]
mod teller;

use synod_check::budget::Budget;
use synod_check::verdict::{Property, Verdict};
use synod_check::{Wanted, check};

use super::{events, holds, read, verdict, verdict_on};

const TRANSFER: &str = "0 transfer {:from 1, :to 2, :amount 6}";

/// An account that a read leaves out is empty, and `"1"` is account 1.
#[test]
fn accounts_are_matched() {
    for (before, after) in [("{1 6}", "{2 6}"), ("{\"1\" 6, \"2\" 0}", "{\"1\" 0, \"2\" 6}")] {
        let (before, after) = (format!("0 read nil -> {before}"), format!("0 read nil -> {after}"));
        assert_eq!(verdict(&[&before, TRANSFER, &after], "linearizable"), "yes", "{before}");
        assert_eq!(
            holds(&read(&events(&[&before, TRANSFER, &before])), "linearizable"),
            Some(false)
        );
    }
}

/// A negative balance violates the guarantee "bank". It violates no consistency level, because the
/// transfer did take effect atomically.
#[test]
fn overdrafts_are_reported() {
    let operations = ["0 read nil -> {1 4, 2 0}", TRANSFER, "3 read nil -> {1 -2, 2 6}"];
    assert_eq!(
        verdict(&operations, "bank"),
        "process 3 read a negative balance of -2 in account 1"
    );
    assert_eq!(
        [verdict(&operations, "constant-total"), verdict(&operations, "linearizable")],
        ["yes", "yes"]
    );
}

/// If no read is known to have the right total, the sentence blames the read whose total differs
/// from that of the others, even if that read is the first.
#[test]
fn the_odd_total_is_accused() {
    let operations =
        ["4 read nil -> {1 9}", "5 read nil -> {1 6}", TRANSFER, "5 read nil -> {2 6}"];
    let sentence = "process 4 read balances with a total of 9, but process 5 read a total of 6";
    assert_eq!(
        [verdict(&operations, "bank"), verdict(&operations, "snapshot-isolation")],
        [sentence; 2]
    );
}

/// The total of a read before all transfers counts as right, however many later reads disagree. A
/// total that the user declares overrides it.
#[test]
fn the_initial_or_declared_total_is_right() {
    let mut recording = read(&events(&[
        "4 read nil -> {1 9}",
        TRANSFER,
        "5 read nil -> {1 3}",
        "6 read nil -> {1 3}",
    ]));
    assert!(
        verdict_on(&recording, "bank").starts_with("process 5 read balances with a total of 3")
    );
    recording.total = Some(3);
    for name in ["bank", "serializable"] {
        assert_eq!(
            verdict_on(&recording, name),
            "process 4 read balances with a total of 9, but the bank has 3"
        );
    }
    let stale = verdict(&["4 read nil -> {1 9}", TRANSFER, "5 read nil -> {1 9}"], "linearizable");
    assert!(stale.starts_with("process 5 read {1: 9}"), "{stale}");
}

/// Correct banks are proved linearizable, whether timeouts are rare or the rule.
#[test]
fn timeouts_do_not_prevent_a_verdict() {
    for seed in 1..=6 {
        for (operations, clients, timeout_percent) in [(2_000, 8, 3), (500, 5, 15), (100, 1, 45)] {
            let recording = read(
                &teller::Run { operations, clients, accounts: 6, timeout_percent, seed }.edn(),
            );
            let verdicts = (holds(&recording, "bank"), holds(&recording, "linearizable"));
            assert_eq!(verdicts, (Some(true), Some(true)), "seed {seed}, {operations} operations");
        }
    }
}

/// The sentence blames a read that no choice of timed-out transfers explains. The added read has
/// the right total of four accounts with 100 each, so the guarantee "bank" holds. But it finds all
/// money in one account, which the small transfers cannot have caused.
#[test]
fn timeouts_do_not_excuse_everything() {
    let mut text =
        teller::Run { operations: 300, clients: 3, accounts: 4, timeout_percent: 10, seed: 1 }
            .edn();
    text += &events(&["999 read nil -> {0 400}"]);
    let recording = read(&text);
    let report =
        check(&recording, Wanted::All, &Budget { steps_max: 1_000_000, ..Budget::default() });
    let Verdict::Violated(evidence) = &report.findings[0].verdict else { panic!("not refuted") };
    assert!(
        evidence.reason.starts_with("process 999 read 0 in account 2, and"),
        "{}",
        evidence.reason
    );
    assert_eq!(report.decided(Property::Bank), Some(true));
}
