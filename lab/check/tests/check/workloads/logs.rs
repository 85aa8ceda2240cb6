//! Kafka-style logs: each anomaly, and what is allowed.
//!
//! A poll returns each record as `[offset message]`. The guarantee "kafka" has the invariants of
//! Jepsen's workload of that name.

use super::verdict;

/// Three messages to the key "k". Offsets need not be consecutive, and these are not.
const SENDS: [&str; 3] = [
    r#"0 send [[:send "k" "a"]] -> [[:send "k" [2 "a"]]]"#,
    r#"0 send [[:send "k" "b"]] -> [[:send "k" [5 "b"]]]"#,
    r#"0 send [[:send "k" "c"]] -> [[:send "k" [6 "c"]]]"#,
];

const ASSIGN: &str = r#"1 assign ["k"]"#;

/// The verdict on the level or guarantee `name`, for `SENDS` followed by `rest`: "yes", "unknown",
/// or the sentence of the violation. An entry of `rest` is an operation, unless it starts with `[`
/// or is empty. It then lists the records that a poll by process 1 returned.
fn after_sends(rest: &[&str], name: &str) -> String {
    let expand = |entry: &&str| match entry.starts_with('[') || entry.is_empty() {
        true => format!(r#"1 poll [[:poll]] -> [[:poll {{"k" [{entry}]}}]]"#),
        false => entry.to_string(),
    };
    let rest: Vec<String> = rest.iter().map(expand).collect();
    verdict(&SENDS.into_iter().chain(rest.iter().map(String::as_str)).collect::<Vec<_>>(), name)
}

/// Polls may lag, start over after an assignment, and return messages whose send timed out. After
/// `subscribe` they may start over at any time, because a rebalance can move the consumer.
#[test]
fn correct_logs_hold() {
    for rest in [
        &[ASSIGN, r#"[2 "a"]"#, "", r#"[5 "b"] [6 "c"]"#, ""][..],
        &[ASSIGN, r#"[2 "a"]"#],
        &[ASSIGN, r#"[2 "a"]"#, "1 poll [[:poll]]"],
        &[r#"[2 "a"] [5 "b"]"#, ASSIGN, r#"[2 "a"]"#],
        &[r#"1 subscribe ["k"]"#, r#"[2 "a"] [5 "b"]"#, r#"[2 "a"]"#],
        &[
            "2 crash nil -> info",
            r#"3 send [[:send "k" 9]] -> info"#,
            r#"[2 "a"] [5 "b"] [6 "c"] [7 9]"#,
        ],
    ] {
        assert_eq!(
            [after_sends(rest, "kafka"), after_sends(rest, "linearizable")],
            ["yes", "yes"],
            "{rest:?}"
        );
    }
}

/// What follows the sends in each case, and how the sentence of its violation ends.
const ANOMALIES: [(&[&str], &str); 9] = [
    (
        &[r#"[2 "a"] [6 "c"]"#],
        r#"process 1 polled "c" at offset 6 of key "k" right after offset 2, although process 0 sent "b" at offset 5 of key "k": skipped message"#,
    ),
    (&[r#"[2 "a"]"#, r#"[6 "c"]"#], "skipped message"),
    (&[r#"[2 "a"] [5 "b"]"#, r#"[5 "b"]"#], "the offsets do not increase"),
    (&[r#"0 send [[:send "k" 1]] -> [[:send "k" [3 1]]]"#], "the offsets do not increase"),
    (
        &[r#"[5 "b"]"#],
        r#"process 0 sent "a" at offset 2 of key "k", which no poll returned, although process 1 polled "b" at offset 5 of key "k": lost write"#,
    ),
    (&[r#"[2 "b"]"#], "two messages have the same offset"),
    (&[r#"[7 "c"]"#], "duplicate message"),
    (
        &[r#"[7 "z"]"#],
        r#"process 1 polled "z" at offset 7 of key "k", but no process sent it to that key"#,
    ),
    (&[r#"2 send [[:send "k" 9]] -> fail"#, "[7 9]"], "but the send of it by process 2 failed"),
];

/// Each anomaly violates the invariants and linearizability, and is named.
#[test]
fn anomalies_are_named() {
    for (rest, ending) in ANOMALIES {
        let sentence = after_sends(rest, "kafka");
        assert!(sentence.ends_with(ending), "{rest:?}: {sentence}");
        assert_eq!(after_sends(rest, "linearizable"), sentence);
    }
}

/// Jepsen allows offsets that contradict real time; linearizability does not.
#[test]
fn offsets_against_real_time() {
    let late = [r#"2 send [[:send "k" 1]] -> [[:send "k" [3 1]]]"#];
    assert_eq!(after_sends(&late, "kafka"), "yes");
    assert_eq!(
        after_sends(&late, "linearizable"),
        r#"process 0 sent "b" at offset 5 of key "k" before process 2 began to send 1, which is at offset 3"#
    );
}

/// A test may have stopped before all messages were polled. So a message counts as undelivered only
/// if a *final* poll found nothing: the last operation of a consumer that was assigned after all
/// sends. A poll without a result shows nothing.
#[test]
fn delivery_is_a_separate_guarantee() {
    let stuck = [ASSIGN, r#"[2 "a"]"#, ""];
    assert_eq!(after_sends(&stuck, "kafka"), "yes");
    assert_eq!(
        after_sends(&stuck, "delivered"),
        r#"process 0 sent "b" at offset 5 of key "k", which no poll returned, and the final poll of process 1 found no more messages for that key"#
    );
    assert_eq!(after_sends(&[ASSIGN, r#"[2 "a"]"#, "1 poll [[:poll]]"], "delivered"), "unknown");
    assert_eq!(after_sends(&[ASSIGN, r#"[2 "a"] [5 "b"] [6 "c"]"#], "delivered"), "yes");
}
