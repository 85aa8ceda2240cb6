//! Histories of etcd's store that begin late or have unusual fields get no wrong verdict, and the
//! report names what was not compared.

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;
use synod_check::verdict::Property;
use synod_check::{Wanted, check};

/// One line of a history. Each operation has a process of its own.
fn operation(start: u64, end: u64, request: &str, reply: &str) -> String {
    let times = format!(r#""process":{start},"start":{start},"end":{end}"#);
    format!("{{{times},\"request\":{request},\"reply\":{reply}}}\n")
}

fn recording(lines: &[&str]) -> History {
    Reader::default().read_all(lines.concat().as_bytes(), "test").unwrap().remove(0)
}

fn decided(lines: &[&str], requirement: &str) -> Option<bool> {
    let requirement = Property::by_name(requirement).unwrap();
    check(&recording(lines), Wanted::All, &Budget::default()).decided(requirement)
}

const GRANT: &str = r#"{"lease_grant":{"id":4,"ttl":5}}"#;
const REVOKE: &str = r#"{"lease_revoke":{"id":4}}"#;
const LEASED_PUT: &str = r#"{"put":{"key":"x","value":"1","lease":4}}"#;
const REFUSED: &str = r#"{"error":"lease"}"#;
const AT_40: &str = r#"{"revision":40}"#;

/// A later grant does not show that the ID was free when the history began.
#[test]
fn a_lease_from_before_the_history_may_be_granted_again() {
    let revoke = operation(2, 6, REVOKE, AT_40);
    let grant = operation(20, 21, GRANT, AT_40);
    let holds = |lines: &[&str]| decided(lines, "linearizable");
    for end in [3, 9] {
        let refused = operation(1, end, LEASED_PUT, REFUSED);
        let other = operation(4, 5, r#"{"other":{}}"#, AT_40);
        assert_eq!(holds(&[&refused, &revoke, &other, &grant]), Some(true), "{end}");
        assert_eq!(holds(&[&refused, &revoke, &other]), Some(true), "{end}");
    }
    let refused = operation(1, 9, LEASED_PUT, REFUSED);
    let put = operation(2, 3, LEASED_PUT, r#"{"revision":41}"#);
    let revoke_keys = operation(4, 5, REVOKE, r#"{"revision":42}"#);
    let grant_later = operation(20, 21, GRANT, r#"{"revision":42}"#);
    assert_eq!(holds(&[&refused, &put, &revoke_keys, &grant_later]), Some(true));
    let refused_before = operation(0, 1, LEASED_PUT, REFUSED);
    assert_eq!(holds(&[&refused_before, &revoke, &grant]), Some(false));
}

/// Leases that follow one another leave nothing to guess, so a wrong reply after them is refuted.
#[test]
fn an_id_that_is_granted_twice_hides_no_violation() {
    let line =
        |(at, request): (u64, _)| operation(2 * at, 2 * at + 1, request, r#"{"revision":1}"#);
    let lines: String = (0..).zip([GRANT, REVOKE, GRANT, REVOKE]).map(line).collect();
    let read = operation(10, 11, r#"{"range":{"key":"x","revision":1}}"#, r#"{"error":"future"}"#);
    assert_eq!(decided(&[&lines, &read], "linearizable"), Some(false));
}

const PUT: &str = r#"{"put":{"key":"x","value":"1"}}"#;
const AT_2: &str = r#"{"revision":2}"#;

/// An unknown field of a request may make a right reply look wrong, or a wrong one right.
#[test]
fn an_unknown_field_of_a_request_withholds_the_verdict() {
    let put = operation(0, 1, PUT, AT_2);
    let compare = r#"{"txn":{"compare":[{"key":"x","end":"y","target":"mod","to":2}]}}"#;
    for (request, reply) in [
        (r#"{"range":{"key":"x","min_mod_revision":3}}"#, r#"{"revision":2,"pairs":[]}"#),
        (r#"{"put":{"key":"x","ignore_value":true}}"#, r#"{"revision":3}"#),
        (compare, r#"{"revision":2,"succeeded":false}"#),
    ] {
        let lines = [&put[..], &operation(2, 3, request, reply)];
        assert_eq!(decided(&lines, "linearizable"), None, "{request}");
        assert_eq!(decided(&lines, "sequential"), None, "{request}");
    }
    let filtered = r#"{"watch":{"key":"x","revision":2,"filters":["noput"]},
        "responses":[{"revision":2,"progress":true}]}"#;
    let lines = [&put[..], &filtered.replace('\n', "")];
    assert_eq!(decided(&lines, "bookmarkable"), None);
    assert_eq!(decided(&lines, "linearizable"), Some(true));
}

fn warnings(lines: &[&str]) -> String {
    let report = check(&recording(lines), Wanted::All, &Budget::default());
    report.warnings.into_iter().map(|warning| warning.message + "\n").collect()
}

/// A watch of the key of [`PUT`], whose event lacks `created` and `previous`.
const WATCH: &str = concat!(
    r#"{"watch":{"key":"x","previous":true},"responses":[{"time":1,"revision":2,"#,
    r#""events":[{"type":"put","key":"x","value":"1","revision":2}]}]}"#,
    "\n"
);

#[test]
fn a_field_that_is_not_compared_is_named() {
    let txn = format!(r#"{{"txn":{{"then":[{PUT}]}}}}"#);
    let failed_read = r#"{"process":0,"start":0,"end":1,"f":"read","value":null,"error":"lost"}"#;
    for (line, name) in [
        (operation(0, 1, PUT, r#"{"revision":2,"pairs":[]}"#), "pairs"),
        (operation(0, 1, r#"{"delete":{"key":"x"}}"#, r#"{"deleted":0,"count":3}"#), "count"),
        (operation(0, 1, &txn, r#"{"replies":[{"put":{"deleted":1}}]}"#), "deleted"),
        (failed_read.to_string(), "error"),
    ] {
        assert!(warnings(&[&line]).contains(&format!("{name:?} does not belong")), "{line}");
    }
    let put = operation(0, 1, PUT, AT_2);
    assert_eq!(warnings(&[&put]), "");
    assert!(warnings(&[&put, WATCH]).contains("not compared: created, previous"));
}

/// Only a revocation or the end of its time to live frees the ID of a lease.
#[test]
fn a_live_lease_is_not_granted_again() {
    let grant = |start| operation(start, start + 1, GRANT, AT_40);
    let holds = |lines: &[&str]| decided(lines, "lease-timing");
    assert_eq!(holds(&[&grant(0), &grant(4_000_000_000)]), Some(false));
    assert_eq!(holds(&[&grant(0), &grant(5_000_000_000)]), Some(true));
    assert_eq!(holds(&[&grant(0), &operation(2, 3, REVOKE, AT_40), &grant(4)]), Some(true));
    let timed_out = format!("{{\"process\":0,\"start\":0,\"request\":{REVOKE}}}\n");
    assert_eq!(holds(&[&timed_out, &grant(2), &grant(4)]), Some(true));
}

/// A pair from before the history is known at every revision since it was written.
#[test]
fn an_old_pair_is_compared_at_old_revisions() {
    let read = |start, revision: u32, value: &str, modified: u32| {
        let request = format!(r#"{{"range":{{"key":"x","revision":{revision}}}}}"#);
        let pair = format!(r#"{{"key":"x","value":"{value}","mod":{modified}}}"#);
        operation(start, start + 1, &request, &format!(r#"{{"revision":40,"pairs":[{pair}]}}"#))
    };
    let holds = |old: String| decided(&[&read(0, 0, "new", 20), &old], "linearizable");
    assert_eq!(holds(read(2, 20, "new", 20)), Some(true));
    assert_eq!(holds(read(2, 19, "old", 7)), Some(true));
    assert_eq!(holds(read(2, 20, "old", 7)), Some(false));
    assert_eq!(holds(read(2, 30, "other", 20)), Some(false));
    assert!(warnings(&[&read(0, 0, "new", 20)]).contains("counts and comparisons"));
}

#[test]
fn the_deadline_stops_the_reads_of_one_revision() {
    let read = |n: u64| operation(2 * n, 2 * n + 1, r#"{"range":{"key":"x"}}"#, AT_40);
    let history = recording(&[&(0..200).map(read).collect::<String>()]);
    let expired = Budget { deadline: Some(std::time::Duration::ZERO), ..Budget::default() };
    for (budget, expected) in [(Budget::default(), Some(true)), (expired, None)] {
        assert_eq!(crate::common::linearizability(&history, &budget).verdict.decided(), expected);
    }
}

#[test]
fn a_watch_may_be_the_first_line() {
    assert_eq!(decided(&[WATCH, &operation(0, 1, PUT, AT_2)], "reliable"), Some(true));
}

/// An event cannot precede its write, and events alone do not show that a stream is complete.
#[test]
fn events_are_compared_with_requests() {
    assert_eq!(decided(&[&operation(0, 6, PUT, AT_2), WATCH], "linearizable"), Some(true));
    assert_eq!(decided(&[&operation(5, 6, PUT, AT_2), WATCH], "linearizable"), Some(false));
    assert!(warnings(&[WATCH]).contains("no request is recorded"));
    assert_eq!((decided(&[WATCH], "ordered"), decided(&[WATCH], "reliable")), (Some(true), None));
}
