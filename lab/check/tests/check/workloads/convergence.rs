//! Sets and counters converge if their final reads show all acknowledged updates.

use super::verdict;

/// Two adds, which Maelstrom calls broadcasts, and a read that misses the first one.
const STALE: [&str; 3] = ["0 broadcast \"x\"", "1 broadcast 2", "1 read nil -> [2]"];

/// The verdict on the level or guarantee `name`, for `STALE` followed by `rest`: "yes", "unknown",
/// or the sentence of the violation.
fn after_stale_read(rest: &[&str], name: &str) -> String {
    verdict(&[&STALE, rest].concat(), name)
}

/// Early reads may be stale; a final one may not, whichever process has it.
#[test]
fn final_reads_of_a_set_have_every_element() {
    let complete = "1 read nil -> [2 \"x\"]";
    assert_eq!(after_stale_read(&["0 read nil -> [\"x\" 2]", complete], "eventual"), "yes");
    let first_lacks = ["0 read nil -> [2]", complete];
    assert_eq!(
        after_stale_read(&first_lacks, "eventual"),
        "the final read by process 0 lacks \"x\", which process 0 had added before"
    );
    // "no-lost-adds" is Jepsen's check of sets, which looks only at the last read of the history.
    assert_eq!(after_stale_read(&first_lacks, "no-lost-adds"), "yes");
    assert_eq!(
        after_stale_read(&["0 read nil -> []"], "no-lost-adds"),
        "the last read by process 0 lacks \"x\", which process 0 had added before (2 elements are missing)"
    );
}

/// Marks say which reads are final. Without them, a process whose last read failed has no final
/// read. If an update follows all reads, none is final, and the verdict is unknown.
#[test]
fn only_final_reads_count() {
    assert_eq!(after_stale_read(&["0 read! nil -> [\"x\" 2]"], "eventual"), "yes");
    assert_eq!(
        after_stale_read(&["0 read nil -> [\"x\" 2]", "1 read nil -> fail"], "eventual"),
        "yes"
    );
    assert_eq!(after_stale_read(&["0 broadcast 3"], "eventual"), "unknown");
}

/// An add that timed out is optional until a read has shown it. One that failed must not appear.
#[test]
fn adds_without_an_acknowledgement() {
    let finals = |outcome: &str, first: &str, second: &str| {
        let (add, first, second) = (
            format!("2 add 9 -> {outcome}"),
            format!("0 read nil -> {first}"),
            format!("1 read nil -> {second}"),
        );
        after_stale_read(&[&add, &first, &second], "eventual")
    };
    let (without, with) = ("[\"x\" 2]", "[\"x\" 2 9]");
    assert_eq!(finals("info", without, with), "yes");
    assert_eq!(
        finals("info", with, without),
        "the final read by process 1 lacks 9, which process 0 had read before"
    );
    assert_eq!(
        finals("fail", with, with),
        "a read by process 0 contains 9, but the add of it by process 2 failed"
    );
}

/// An element that was removed may be present or not, but not both. The replica that took the
/// remove may not have seen the add yet, and then many sets keep the element.
#[test]
fn final_reads_agree_on_removed_elements() {
    let operations = ["0 add 1", "1 remove 1", "0 read nil -> #{1}", "1 read nil -> #{}"];
    assert_eq!(
        verdict(&operations, "eventual"),
        "the final read by process 0 contains 1, but the one by process 1 lacks it"
    );
    assert_eq!(verdict(&operations[..3], "eventual"), "yes");
}

/// A final read of a counter is the acknowledged sum plus any subset of the adds that timed out.
#[test]
fn counters_end_at_a_possible_sum() {
    let ends_at = |value: i64| {
        let last = format!("3 read nil -> {value}");
        let adds = [
            "0 add 10",
            "3 read nil -> 0",
            "1 add 4 -> info",
            "2 add -1 -> info",
            "0 add 50 -> fail",
        ];
        verdict(&[&adds[..], &[&last]].concat(), "eventual")
    };
    let accepted: Vec<i64> = (0..70).filter(|value| ends_at(*value) == "yes").collect();
    assert_eq!(accepted, [9, 10, 13, 14]);
    assert_eq!(
        ends_at(12),
        "the final read by process 3 returned 12, but the acknowledged adds bring the counter to 10, and no choice \
         among the 2 of unknown outcome explains the difference"
    );
}
