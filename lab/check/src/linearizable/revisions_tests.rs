//! Tests of [`revisions`](super::revisions) on short histories in which a reply leaves something
//! open. Most have a correct history, and a similar one that must remain a violation.
//!
//! A *read of the past* names the revision that it wants to see. *Old* keys and leases are those
//! from before the history.

use super::revisions::{self, Binds};
use crate::budget::Budget;
use crate::formats::Reader;

/// A request, and its reply. An empty reply stands for an unknown outcome.
type Exchange<'a> = (&'a str, &'a str);

const GRANT: &str = r#"{"lease_grant":{"id":7}}"#;
const REVOKE: &str = r#"{"lease_revoke":{"id":7}}"#;
const READ_A: &str = r#"{"range":{"key":"a"}}"#;
const DELETE_A: &str = r#"{"delete":{"key":"a"}}"#;
const PUT_A: &str = r#"{"put":{"key":"a","value":"1"}}"#;
const PUT_B: &str = r#"{"put":{"key":"b","value":"2"}}"#;
const PUT_LEASED_A: &str = r#"{"put":{"key":"a","value":"1","lease":7}}"#;

/// Whether operations that run one after another are consistent; `None` if the checker cannot
/// decide. It must give the same answer by real time and by the order within each process.
fn holds(exchanges: &[Exchange<'_>]) -> Option<bool> {
    let mut text = String::new();
    for (i, (request, reply)) in exchanges.iter().enumerate() {
        let (start, end) = (2 * i, 2 * i + 1);
        // A process cannot continue after an operation of unknown outcome, so each such operation
        // gets a process of its own. `end` merely serves as an unused number.
        let outcome = match *reply {
            "" => format!(r#""process":{end}"#),
            _ => format!(r#""process":0,"end":{end},"reply":{{{reply}}}"#),
        };
        text += &format!("{{\"start\":{start},\"request\":{request},{outcome}}}\n");
    }
    let by_real_time = judge(&text, Binds::RealTime);
    assert_eq!(by_real_time, judge(&text, Binds::Session), "{text}");
    by_real_time
}

fn judge(text: &str, binds: Binds) -> Option<bool> {
    let history = Reader::default().read_all(text.as_bytes(), "test").unwrap().remove(0);
    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    revisions::check(&history, &all, binds, &Budget::default()).unwrap().decided()
}

/// A read of the past sees that a lease has expired, from the revision of the expiry on.
#[test]
fn a_past_read_sees_an_expiry() {
    for (revision, expected) in [(3, true), (2, false)] {
        let read = format!(r#"{{"range":{{"key":"a","revision":{revision}}}}}"#);
        let history = [
            (GRANT, r#""revision":1"#),
            (PUT_LEASED_A, r#""revision":2"#),
            (PUT_B, r#""revision":4"#),
            (&read, r#""revision":4,"pairs":[]"#),
        ];
        assert_eq!(holds(&history), Some(expected));
    }
}

/// A read of the past may find a key that is older than the history.
#[test]
fn a_past_read_may_find_an_unknown_key() {
    let history = [
        (
            r#"{"txn":{"then":[{"put":{"key":"b","value":"2"}}]}}"#,
            r#""revision":11,"succeeded":true"#,
        ),
        (PUT_B, r#""revision":12"#),
        (
            r#"{"range":{"key":"a","revision":11}}"#,
            r#""revision":12,"pairs":[{"key":"a","value":"0"}]"#,
        ),
    ];
    assert_eq!(holds(&history), Some(true));
}

/// A read of the past without a revision in its reply may decide how a gap was filled, and may see
/// a revision that no other reply shows.
#[test]
fn a_past_read_without_a_revision_may_see_unknown_writes() {
    let overwrite = r#"{"put":{"key":"a","value":"3"}}"#;
    let read = r#"{"range":{"key":"a","revision":3}}"#;
    let found = r#""pairs":[{"key":"a","value":"3"}]"#;
    let first = (PUT_A, r#""revision":2"#);
    let last = (PUT_B, r#""revision":4"#);
    assert_eq!(holds(&[first, (PUT_B, ""), (overwrite, ""), last, (read, found)]), Some(true));
    assert_eq!(holds(&[first, (overwrite, ""), (read, found)]), Some(true));
    assert_eq!(holds(&[first, (PUT_B, ""), last, (read, found)]), Some(false));
}

/// A read of the past in a transaction is not compared with the current contents.
#[test]
fn a_transaction_may_read_the_past() {
    let history = [
        (PUT_A, r#""revision":2"#),
        (
            r#"{"txn":{"then":[{"range":{"key":"a","revision":1}}]}}"#,
            r#""revision":2,"succeeded":true,"replies":[{"range":{"pairs":[]}}]"#,
        ),
    ];
    assert_eq!(holds(&history), Some(true));
}

/// A deletion whose reply lacks the count of deleted keys may create its revision after a gap. The
/// one put of unknown outcome can fill gap 3, but not gap 4 as well.
#[test]
fn a_deletion_may_follow_a_gap() {
    let put = (PUT_A, r#""revision":2"#);
    assert_eq!(holds(&[put, (PUT_B, ""), (DELETE_A, r#""revision":4"#)]), Some(true));
    assert_eq!(holds(&[put, (PUT_B, ""), (DELETE_A, r#""revision":5"#)]), Some(false));
}

/// A deletion whose reply lacks the count may have found nothing. Here "b" is gone at revision 4,
/// so the unanswered deletion of both keys must have created that revision.
#[test]
fn a_deletion_may_come_second() {
    let history = [
        (PUT_A, r#""revision":2"#),
        (PUT_B, r#""revision":3"#),
        (r#"{"delete":{"key":"a","end":"c"}}"#, ""),
        (DELETE_A, r#""revision":4"#),
        (r#"{"range":{"key":"b"}}"#, r#""revision":4,"pairs":[]"#),
    ];
    assert_eq!(holds(&history), Some(true));
}

/// A revocation or deletion that removes nothing may follow other operations of its revision.
#[test]
fn a_request_that_removes_nothing_need_not_be_first() {
    let unchanged = r#""revision":1"#;
    assert_eq!(holds(&[(GRANT, unchanged), (REVOKE, unchanged)]), Some(true));
    assert_eq!(holds(&[(READ_A, unchanged), (DELETE_A, unchanged)]), Some(true));
}

/// A deletion cannot have created a revision that was read before the deletion began.
#[test]
fn a_deletion_is_not_seen_before_it_begins() {
    let put = (PUT_A, r#""revision":2"#);
    let read = (READ_A, r#""revision":3,"pairs":[]"#);
    let delete = (DELETE_A, r#""revision":3"#);
    assert_eq!(holds(&[put, read, delete]), Some(false));
    assert_eq!(holds(&[put, (DELETE_A, ""), read, delete]), Some(true));
}

/// A grant may take effect after a revocation of its ID that began later.
#[test]
fn a_grant_may_follow_a_concurrent_revocation() {
    let text = format!(
        r#"{{"process":0,"start":0,"end":5,"request":{GRANT},"reply":{{"revision":1}}}}
        {{"process":1,"start":1,"end":2,"request":{REVOKE},"reply":{{"revision":1}}}}
        {{"process":0,"start":6,"end":7,"request":{PUT_LEASED_A},"reply":{{"revision":2}}}}"#
    );
    assert_eq!(judge(&text, Binds::RealTime), Some(true));
}

/// A new store accepts a compaction at zero, but not after a higher one.
#[test]
fn a_compaction_at_zero_may_precede_a_concurrent_one() {
    for (start, expected) in [(0, true), (3, false)] {
        let text = format!(
            r#"{{"process":0,"start":1,"end":2,"request":{{"compact":{{"revision":1}}}},"reply":{{"revision":1}}}}
            {{"process":1,"start":{start},"end":4,"request":{{"compact":{{"revision":0}}}},"reply":{{"revision":1}}}}"#
        );
        assert_eq!(judge(&text, Binds::RealTime), Some(expected));
    }
}

/// The first reply of a history on a store that was not empty.
const LATE_START: Exchange<'_> = (PUT_B, r#""revision":11"#);

/// A deletion may find keys from before the history, but no more than can exist.
#[test]
fn a_deletion_may_find_old_keys() {
    let delete_all = r#"{"delete":{"key":"a","end":"z"}}"#;
    for (request, reply, expected) in [
        (DELETE_A, r#""revision":12,"deleted":1"#, true),
        (DELETE_A, r#""revision":11,"deleted":0"#, true),
        (DELETE_A, r#""revision":12"#, true),
        (DELETE_A, r#""revision":11"#, true),
        (delete_all, r#""revision":12,"deleted":9"#, true),
        (DELETE_A, r#""revision":12,"deleted":2"#, false),
        (DELETE_A, r#""revision":11,"deleted":1"#, false),
        (delete_all, r#""revision":11,"deleted":0"#, false),
    ] {
        assert_eq!(holds(&[LATE_START, (request, reply)]), Some(expected), "{request} {reply}");
    }
    let twice = [
        LATE_START,
        (DELETE_A, r#""revision":12,"deleted":1"#),
        (DELETE_A, r#""revision":13,"deleted":1"#),
    ];
    assert_eq!(holds(&twice), Some(false));
}

/// A request of unknown outcome may fill a gap because of old keys: it may have deleted one,
/// revoked the lease of one, or compared one successfully.
#[test]
fn old_keys_may_explain_a_gap() {
    let swap = r#"{"txn":{"compare":[{"key":"a","target":"mod","to":5}],"then":[{"put":{"key":"a","value":"1"}}]}}"#;
    for request in [DELETE_A, REVOKE, swap] {
        let history = [LATE_START, (request, ""), (PUT_B, r#""revision":13"#)];
        assert_eq!(holds(&history), Some(true), "{request}");
    }
}

/// Only a lease from before the history may take old keys with it.
#[test]
fn an_old_lease_may_have_old_keys() {
    let revoke = (REVOKE, r#""revision":12"#);
    let found = (READ_A, r#""revision":11,"pairs":[{"key":"a","value":"0"}]"#);
    let gone = (READ_A, r#""revision":12,"pairs":[]"#);
    assert_eq!(holds(&[LATE_START, found, revoke, gone]), Some(true));
    assert_eq!(holds(&[LATE_START, (GRANT, r#""revision":11"#), revoke]), Some(false));
}

/// The count of a limited read includes old keys that the history never names.
#[test]
fn a_count_may_include_old_keys() {
    let read = r#"{"range":{"key":"b","end":"c","limit":1}}"#;
    let reply = r#""revision":11,"pairs":[{"key":"b","value":"2"}],"count":5"#;
    assert_eq!(holds(&[LATE_START, (read, reply)]), Some(true));
}

/// If the checker had to guess the branch of a transaction, a later mismatch is no violation.
///
/// The transaction has no reply, and compares the old key "a", so either branch may have run. The
/// checker tries only one, and the read of "1" does not fit its guess. The other branch might
/// explain the read, so the verdict is unknown.
#[test]
fn a_guessed_branch_proves_nothing() {
    let txn = format!(
        r#"{{"txn":{{"compare":[{{"key":"a","target":"mod","to":5}}],"then":[{PUT_A}],"else":[{DELETE_A}]}}}}"#
    );
    let read = (READ_A, r#""revision":12,"pairs":[{"key":"a","value":"1"}]"#);
    assert_eq!(holds(&[LATE_START, (&txn, ""), read]), None);
}

/// A put with a revoked lease is refused with its whole transaction, and so fills no gap. A grant
/// of unknown outcome may have brought the lease back, though.
#[test]
fn a_put_with_a_revoked_lease_creates_no_revision() {
    let grant = (GRANT, r#""revision":1"#);
    let revoke = (REVOKE, r#""revision":1"#);
    let last = (PUT_B, r#""revision":3"#);
    let txn = format!(r#"{{"txn":{{"then":[{PUT_B},{PUT_LEASED_A}]}}}}"#);
    for put in [PUT_LEASED_A, &txn] {
        assert_eq!(holds(&[grant, revoke, (put, ""), last]), Some(false));
        assert_eq!(holds(&[grant, revoke, (GRANT, ""), (put, ""), last]), Some(true));
    }
    let answered = (PUT_LEASED_A, r#""revision":2"#);
    assert_eq!(holds(&[grant, revoke, answered]), Some(false));
    assert_eq!(holds(&[grant, revoke, (GRANT, ""), answered]), Some(true));
}

/// A transaction that puts "a" with lease 7 if "b" does not exist.
const PUT_UNLESS_B: &str = r#"{"txn":{"compare":[{"key":"b","target":"version","to":0}],"then":[{"put":{"key":"a","value":"1","lease":7}}]}}"#;

/// A grant of unknown outcome also serves a transaction whose reply does not name its branch.
#[test]
fn a_transaction_of_unrecorded_branch_may_need_a_grant() {
    let grant = (GRANT, r#""revision":1"#);
    let revoke = (REVOKE, r#""revision":1"#);
    let txn = (PUT_UNLESS_B, r#""revision":2"#);
    assert_eq!(holds(&[grant, revoke, (GRANT, ""), txn]), Some(true));
    assert_eq!(holds(&[grant, revoke, txn]), Some(false));
}

/// A transaction whose reply does not name its branch may have created the first revision.
#[test]
fn a_transaction_of_unrecorded_branch_may_come_first() {
    let unconditional = format!(r#"{{"txn":{{"then":[{PUT_A}]}}}}"#);
    for revision in [2, 11] {
        let reply = format!(r#""revision":{revision}"#);
        let missing = format!(r#"{reply},"pairs":[]"#);
        assert_eq!(holds(&[(&unconditional, &reply)]), Some(true));
        assert_eq!(holds(&[(PUT_UNLESS_B, &reply)]), Some(true));
        assert_eq!(holds(&[(&unconditional, &reply), (READ_A, &missing)]), Some(false));
    }
}
