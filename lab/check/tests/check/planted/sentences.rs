//! The exact sentences for small histories in which a wrong one is tempting.

use synod_check::history::History;
use synod_check::verdict::Property;

use super::explanations;
use super::verifier::{Explanation, verify};
use crate::common::jepsen;

/// A history with a line "process function value start end" for each operation. An end of `?` is a
/// timeout. The value is JSON with single quotes.
pub(crate) fn history(operations: &[&str]) -> History {
    let mut text = String::new();
    for operation in operations {
        let fields: Vec<&str> = operation.split(' ').collect();
        let [process, function, value, start, end] = fields[..] else {
            panic!("five fields: {operation}")
        };
        let end =
            if end == "?" { r#""type":"info""#.to_string() } else { format!(r#""end":{end}"#) };
        let value = value.replace('\'', "\"");
        text += &format!(
            r#"{{"process":{process},"f":"{function}","value":{value},"start":{start},{end}}}"#
        );
        text.push('\n');
    }
    crate::common::history(&text)
}

/// The explanation of a level, which the verifier accepts.
pub(crate) fn explained(history: &History, level: Property) -> Explanation {
    let explanation =
        explanations(history).into_iter().find(|one| one.level == level).expect("it is violated");
    assert!(verify(history, &explanation).is_ok(), "{explanation:?}");
    explanation
}

fn says(operations: &[&str], level: Property, sentence: &str) {
    assert_eq!(explained(&history(operations), level).sentence, sentence);
}

/// Process 1 reads 7 after 8 has replaced it. Process 2 then reads 8, which is correct.
pub(crate) const STALE: [&str; 4] =
    ["0 write 7 0 1", "0 write 8 2 3", "1 read 7 4 5", "2 read 8 6 7"];

/// A transaction that gives the keys p and q their first values.
const LOAD: &str = "0 txn [['w','p',10],['w','q',20]] 0 1";

/// After the load, two concurrent transactions read both keys, and each writes another one.
pub(crate) const WRITE_SKEW: [&str; 3] = [
    LOAD,
    "1 txn [['r','p',10],['r','q',20],['w','p',11]] 2 5",
    "2 txn [['r','p',10],['r','q',20],['w','q',21]] 3 6",
];

/// The sentence blames the stale read, although a correct read comes later.
#[test]
fn the_stale_read_is_accused_and_not_the_fresh_one_after_it() {
    says(&STALE, Property::Linearizable, "process 1 read 7 after 8 had replaced it");
}

/// A write without a reply has no end, but it has taken effect once its value is read. So the write
/// of 7 is older than the write of 8, which began after the first read of 7.
#[test]
fn a_write_that_timed_out_is_dated_by_its_first_read() {
    let operations =
        ["0 write 7 0 ?", "1 read 7 1 2", "2 write 8 3 4", "3 read 7 5 6", "1 read 8 7 8"];
    says(&operations, Property::Linearizable, "process 3 read 7 after 8 had replaced it");
}

/// If either of two writes may be the last, the read that disagrees with most others is blamed.
#[test]
fn after_concurrent_writes_the_minority_of_reads_is_accused() {
    let operations =
        ["0 write 7 0 2", "1 write 8 1 3", "2 read 7 4 5", "3 read 8 6 7", "4 read 8 8 9"];
    let sentence = "process 2 read 7 after 8 had replaced it, as process 3's read of 8 shows";
    says(&operations, Property::Linearizable, sentence);
}

/// The sentence about a set names the missing element and the process that added it.
#[test]
fn a_read_of_a_set_is_named_with_its_element() {
    let operations = ["0 add 5 0 9", "1 add 6 1 2", "2 read [6] 3 4", "3 read [5] 5 6"];
    says(
        &operations,
        Property::Linearizable,
        "process 3 read [5] without 6, which had been added before by process 1",
    );
}

/// The string "4" is quoted, so that it is not mistaken for the number 4.
#[test]
fn a_string_is_quoted() {
    let sentence = r#"process 1 read ["4"] with "4", which was never added"#;
    says(&["0 add 4 0 1", "1 read ['4'] 2 3"], Property::Linearizable, sentence);
}

/// The sentence about a stack says "pushed" and "popped", not the verbs of a queue.
#[test]
fn a_stack_names_its_pushes_and_pops() {
    let operations = ["0 push 1 0 1", "0 push 2 2 3", "1 pop 1 4 5", "2 pop 2 6 7"];
    let sentence = "process 1 popped 1 before process 2 popped 2, although process 0 pushed 1 before process 0 pushed 2";
    says(&operations, Property::Linearizable, sentence);
}

/// A correct read of a queue is not made to look wrong by removing the enqueue of its element.
#[test]
fn a_correct_read_of_a_queue_is_not_accused() {
    let queue = history(&["0 enqueue 1 0 1", "0 read 1 2 3", "0 enqueue 2 4 5", "0 dequeue 2 6 7"]);
    let mut cited = explanations(&queue).remove(0).evidence.operations;
    cited.sort_unstable();
    assert_eq!(cited, [0, 2, 3]);
}

/// A transaction that first loads all rows does not change the name of an anomaly.
#[test]
fn anomalies_keep_their_names_after_a_load() {
    let sentence = "process 1 read q=20 and wrote p=11, process 2 read p=10 and wrote q=21; \
        both saw the old value and both wrote: write skew (G2-item)";
    says(&WRITE_SKEW, Property::Serializable, sentence);
    let lost =
        [LOAD, "1 txn [['r','p',10],['w','p',11]] 2 5", "2 txn [['r','p',10],['w','p',12]] 3 6"];
    let sentence = "process 1 and process 2 both read p=10, and both replaced it: lost update";
    says(&lost, Property::SnapshotIsolation, sentence);
    let skew =
        [LOAD, "1 txn [['w','p',11],['w','q',21]] 2 5", "2 txn [['r','p',10],['r','q',21]] 3 6"];
    let sentence = "process 2 saw process 1's write of q=21 but not its write of p=11 (it read p=10): \
        read skew (G-single)";
    says(&skew, Property::ReadAtomic, sentence);
}

/// A read of the transaction's own write does not turn a write skew into a lost update.
#[test]
fn a_read_of_an_own_write_makes_no_lost_update() {
    let operations = [
        "0 txn [['r','p',null],['w','p',5]] 0 9",
        "1 txn [['w','p',6],['r','p',6],['r','q',null]] 1 9",
        "2 txn [['w','q',7],['r','p',5]] 2 9",
    ];
    let sentence = "process 1 read q=nil and wrote p=6, process 2 read p=5 and wrote q=7; \
        both saw the old value and both wrote: write skew (G2-item)";
    says(&operations, Property::Serializable, sentence);
}

/// A read from a transaction that began only later is called a future read.
#[test]
fn a_read_of_a_later_transaction_is_no_stale_read() {
    let operations =
        ["0 txn [['r','p',5],['r','q',null]] 0 1", "1 txn [['w','p',5],['r','q',null]] 2 3"];
    let sentence = "process 0 had completed before process 1 was called, but process 0 read p=5 from process 1: future read";
    says(&operations, Property::Linearizable, sentence);
}

/// Explanations are true of logs that repeat five values and have many timeouts.
#[test]
fn explanations_of_generated_logs_are_verified() {
    assert_verified(jepsen::with_stale_reads());
}

/// Explanations are true of Porcupine's logs of etcd.
#[test]
#[ignore = "public test files: .ci/oracles"]
fn oracle_explanations_of_public_logs_are_verified() {
    assert_verified(jepsen::public());
}

/// Verifies every explanation of the logs. The required number only keeps the test from passing on
/// logs that have hardly any violation.
fn assert_verified(logs: impl Iterator<Item = History>) {
    let mut verified = 0;
    for history in logs {
        for explanation in explanations(&history) {
            assert_eq!(
                verify(&history, &explanation).err(),
                None,
                "{}: {explanation:?}",
                history.name
            );
            // These logs need the search, which names no operations. A piece must be found.
            let is_linearizability = explanation.level == Property::Linearizable;
            assert!(explanation.evidence.sufficient || !is_linearizability, "{explanation:?}");
            verified += 1;
        }
    }
    assert!(verified >= 41, "{verified} explanations");
}
