//! The rules on recorded messages: for each, programs that break it and similar ones that do not.

use std::time::Duration;

use synod_api::Method;

use super::finding::Rule;
use super::{Assessment, Judge, Policy};
use crate::event::{CallId, Event, Fault, LeaseEnd, LeaseId, NewWatch, Record, Write};
use crate::keys::KeyRange;

const POLICY: Policy =
    Policy { timeout: Duration::from_secs(45), allowed: Vec::new(), denied: Vec::new() };
const BREAK: Event = Event::Fault(Fault::ConnectionsBroken);
const COMPACTION: Event = Event::Fault(Fault::Compacted { revision: 9 });
const HOLD: Event = Event::Fault(Fault::KeepAlivesHeld);
const RENEWAL: Event = Event::KeepAlive { lease: LeaseId(1) };
const NOTICE: Event = Event::KeepAliveResponse { lease: LeaseId(1), ttl: Duration::ZERO };

/// Judges events that are half a second apart, `seconds` after the first one.
fn assess(events: &[Event], seconds: u64, policy: Policy) -> Assessment {
    let mut judge = Judge::default();
    for (index, event) in (0..).zip(events) {
        judge.observe(&Record { at: Duration::from_millis(500 * index), event: event.clone() });
    }
    judge.assess(Duration::from_secs(seconds), &policy)
}

/// The final findings, each with its revisions.
fn findings(events: &[Event]) -> Vec<(Rule, Vec<i64>)> {
    let assessment = assess(events, 100, POLICY);
    assert!(!assessment.is_waiting);
    assessment.findings.into_iter().map(|finding| (finding.rule, finding.revisions)).collect()
}

/// A prefix if the text ends with a slash, and otherwise one key.
fn range(text: &str) -> KeyRange {
    let end = text.strip_suffix('/').map(|stem| format!("{stem}0")).unwrap_or_default();
    KeyRange::new(text.as_bytes(), end.as_bytes())
}

/// A watch on the member with the call's number, while the store is at revision 9.
fn watch_of(keys: &str, call: u64, start_revision: i64) -> Event {
    Event::WatchCreated(NewWatch {
        call: CallId(call),
        watch: 0,
        member: call as usize,
        range: range(keys),
        start_revision,
        store_revision: 9,
    })
}

fn watch(call: u64, start_revision: i64) -> Event {
    watch_of("a/", call, start_revision)
}

fn canceled(call: u64) -> Event {
    Event::WatchCanceled { call: CallId(call), watch: Some(0), reason: String::new() }
}

fn read(keys: &str, revision: i64) -> Event {
    Event::Read { range: range(keys), revision }
}

fn grant(lease: i64) -> Event {
    Event::LeaseGranted { lease: LeaseId(lease), ttl: Duration::from_secs(30) }
}

fn write(key: &'static str, lease: i64) -> Write {
    Write { puts: vec![(key.into(), LeaseId(lease))], revision: 8, ..Write::default() }
}

fn put(key: &'static str, lease: i64) -> Event {
    Event::Write(write(key, lease))
}

fn lease_end(keys: &[&'static str]) -> Event {
    let keys = keys.iter().map(|key| (*key).into()).collect();
    let end = LeaseEnd { lease: LeaseId(1), keys, revision: 9, is_revoked: false };
    Event::Fault(Fault::LeaseEnded(end))
}

/// A watch is dead only after the timeout, and a recovery ends the wait at once.
#[test]
fn a_dead_watch_needs_the_timeout() {
    assert!(!assess(&[watch(1, 5), BREAK], 45, POLICY).is_decided());
    assert_eq!(assess(&[watch(1, 5), BREAK], 46, POLICY).findings[0].rule, Rule::DeadWatch);
    assert!(!assess(&[watch(1, 5), BREAK, watch(2, 5)], 1, POLICY).is_waiting);
}

/// Neither other keys nor watches from a compacted revision are a recovery.
#[test]
fn dead_watches() {
    for events in [
        vec![watch(1, 5), canceled(1)],
        vec![watch(1, 5), BREAK, read("b/", 9), watch_of("b/", 2, 5)],
        vec![watch(1, 5), watch_of("a/x", 2, 5), BREAK, watch_of("a/x", 3, 5)],
        vec![read("a/", 4), read("a/x", 4), watch(1, 5), BREAK, read("a/x", 9)],
        vec![watch(1, 5), BREAK, COMPACTION, watch(2, 5), canceled(2), watch(3, 5)],
    ] {
        assert_eq!(findings(&events), [(Rule::DeadWatch, vec![4])], "{events:?}");
    }
}

/// A gap names the skipped revisions, and can be allowed.
#[test]
fn gaps() {
    for (events, last) in [
        (vec![watch(1, 5), BREAK, watch(2, 0)], 9),
        (vec![watch(1, 5), BREAK, watch(2, 6)], 5),
        (vec![watch(1, 5), BREAK, watch(2, 5), BREAK, watch(3, 10)], 9),
        (vec![watch(1, 5), BREAK, watch(2, 0), read("a/", 4)], 9),
        (vec![watch(1, 5), BREAK, COMPACTION, watch(2, 5), canceled(2), watch(3, 9)], 8),
    ] {
        assert_eq!(findings(&events), [(Rule::WatchGap, vec![5, last])], "{events:?}");
        let policy = Policy { allowed: vec![Rule::WatchGap], ..POLICY };
        assert!(!assess(&events, 10, policy.clone()).is_waiting);
        assert!(assess(&events, 100, policy).findings.is_empty());
    }
}

/// The many correct ways to continue after a break are not accused.
#[test]
fn recovered_watches() {
    let progress = Event::WatchAdvanced { call: CallId(1), watch: None, events: 0, revision: 7 };
    let closed = Event::WatchClosed { call: CallId(1), watch: Some(0) };
    for events in [
        vec![watch(1, 5), closed, canceled(1), BREAK],
        vec![watch(1, 5), BREAK, read("a/", 9)],
        vec![watch(1, 5), BREAK, read("a/", 8), watch(2, 0)],
        vec![watch(1, 5), BREAK, watch(2, 0), read("a/", 9)],
        vec![watch(1, 0), BREAK, watch(2, 10)],
        vec![watch(1, 5), progress, BREAK, watch(2, 8)],
        vec![watch(1, 5), read("a/", 7), BREAK, watch(2, 8)],
        vec![watch(1, 5), watch(2, 8), BREAK, watch(3, 8), watch(4, 5)],
        vec![watch(1, 5), watch(2, 5), canceled(1)],
        vec![watch_of("a/x", 1, 5), BREAK, watch(2, 5)],
        vec![read("a/x", 4), watch(1, 5), BREAK, read("a/x", 9), watch(2, 10)],
        vec![watch(1, 5), BREAK, COMPACTION, watch(2, 5), canceled(2), read("a/", 9), watch(3, 10)],
    ] {
        assert_eq!(findings(&events), [], "{events:?}");
    }
}

/// A watch on a cut-off member is silent until the program watches on another member.
#[test]
fn silent_watches() {
    let cut = Event::Fault(Fault::LeaderLost { member: 1 });
    assert_eq!(findings(&[watch(1, 5), cut.clone()]), [(Rule::SilentWatch, vec![4])]);
    assert_eq!(findings(&[watch(1, 5), cut, watch(2, 5)]), []);
}

/// Renewals fail the test two seconds after the notice, unless the program may have missed the
/// notice, or has granted the lease again.
#[test]
fn dead_leases() {
    let after_notice = |rest: &[Event]| {
        findings(&[&[grant(1), HOLD, RENEWAL, lease_end(&[]), NOTICE], rest].concat())
    };
    assert_eq!(after_notice(&[RENEWAL, NOTICE, RENEWAL, RENEWAL]), [(Rule::DeadLease, vec![])]);
    assert_eq!(after_notice(&[RENEWAL, NOTICE, RENEWAL]), []);
    assert_eq!(after_notice(&[put("x", 0), put("x", 0), put("x", 0), RENEWAL, NOTICE]), []);
    assert_eq!(after_notice(&[RENEWAL, NOTICE, grant(1), RENEWAL, RENEWAL]), []);
}

/// The run waits for the next renewal of a long lease, unless the program has a new lease.
#[test]
fn slow_renewals_are_awaited() {
    assert!(assess(&[grant(1), HOLD, lease_end(&[]), NOTICE], 20, POLICY).is_waiting);
    assert!(!assess(&[grant(1), HOLD, lease_end(&[]), NOTICE, grant(2)], 4, POLICY).is_waiting);
}

/// A key is lost unless it is put again, under its own name or a new name with the same parent.
#[test]
fn lost_keys() {
    let end = || lease_end(&["a/1"]);
    let after_hold =
        |rest: &[Event]| findings(&[&[put("a/1", 1), put("a/x", 3), HOLD], rest].concat());
    assert_eq!(after_hold(&[end(), put("b/1", 2), put("a/x", 2)]), [(Rule::LostKey, vec![9])]);
    assert_eq!(after_hold(&[end(), put("a/1", 2)]), []);
    assert_eq!(after_hold(&[put("a/1", 2), end()]), []);
    assert_eq!(after_hold(&[end(), put("a/2", 2)]), []);
    assert_eq!(after_hold(&[lease_end(&["b/1/url"]), put("b/2/url", 2)]), []);
}

/// A double write needs all three steps, and a repeated plain put is none.
#[test]
fn double_writes() {
    let applied =
        Write { compared: vec![range("n")], fingerprint: 1, revision: 7, ..write("n", 0) };
    let timeout = || Event::Fault(Fault::WriteTimedOut(applied.clone()));
    let conflict = |fingerprint| {
        Event::Write(Write { fingerprint, has_failed_comparison: true, ..Write::default() })
    };
    let twice = [timeout(), conflict(1), read("n", 7), put("n", 0)];
    assert_eq!(findings(&twice), [(Rule::DoubleWrite, vec![7, 8])]);
    assert_eq!(findings(&[timeout(), conflict(1), put("other", 0)]), []);
    assert_eq!(findings(&[timeout(), conflict(2), put("n", 0)]), []);
    assert_eq!(findings(&[timeout(), read("n", 7), put("n", 0)]), []);
    let plain_timeout = Event::Fault(Fault::WriteTimedOut(write("n", 0)));
    assert_eq!(findings(&[plain_timeout, put("n", 0), put("n", 0)]), []);
}

/// A watch may move to the key of a new lease, but not to other keys, and not for two watches.
#[test]
fn moved_watches() {
    let after_break = |rest: &[Event]| {
        findings(&[&[put("s/1", 1), watch_of("s/1", 1, 5), BREAK], rest].concat()).len()
    };
    assert_eq!(after_break(&[put("s/2", 2), watch_of("s/2", 2, 0)]), 0);
    assert_eq!(after_break(&[watch_of("s/2", 2, 0), put("s/2", 2)]), 0);
    assert_eq!(after_break(&[put("s/2", 2)]), 1);
    assert_eq!(after_break(&[put("s/2", 1), watch_of("s/2", 2, 0)]), 1);
    assert_eq!(after_break(&[put("t/2", 2), watch_of("t/2", 2, 0)]), 1);
    let two_watches = [put("s/1", 1), put("s/3", 3), watch_of("s/1", 1, 5), watch_of("s/3", 3, 5)];
    let one_move = [BREAK, put("s/2", 2), watch_of("s/2", 2, 0)];
    assert_eq!(findings(&[&two_watches[..], &one_move].concat()).len(), 1);
}

/// Refusals of the token must end. A login is not enough, and a single refusal proves nothing.
#[test]
fn dead_tokens() {
    let error = Some("etcdserver: invalid auth token".to_owned());
    let refusal = || Event::Other { method: Method::Put, error: error.clone() };
    let login = || Event::Other { method: Method::Authenticate, error: None };
    let after_expiry = |rest: &[Event]| {
        findings(&[&[login(), Event::Fault(Fault::TokensExpired), refusal()], rest].concat())
    };
    assert_eq!(after_expiry(&[login(), refusal()]), [(Rule::DeadToken, vec![])]);
    assert_eq!(after_expiry(&[refusal(), refusal(), login(), put("a", 0)]), []);
    assert_eq!(after_expiry(&[refusal()]), []);
}

/// A watch that dies of an expired token gets the advice to log in again.
#[test]
fn a_refused_watch_needs_a_login() {
    let error = Some("etcdserver: invalid auth token".to_owned());
    let refusal = Event::Other { method: Method::Watch, error };
    let fix = |events: &[Event]| assess(events, 100, POLICY).findings[0].fix;
    assert!(fix(&[watch(1, 5), BREAK, refusal.clone()]).contains("log in again"));
    assert!(fix(&[watch(1, 5), BREAK, refusal, watch(2, 5), BREAK]).contains("Watch in a loop"));
}

/// A finding quotes its fault after any number of messages, also if its watch is younger.
#[test]
fn findings_quote_their_faults() {
    let quoted =
        |events: &[Event]| assess(events, 100, POLICY).findings[0].excerpt.lines().join("\n");
    let mut events = vec![put("a/1", 1), HOLD, lease_end(&["a/1"])];
    events.extend((0..12).flat_map(|_| [RENEWAL, NOTICE]));
    let text = quoted(&events);
    assert!(text.contains("are held") && text.contains("TTL 0 (12 times)"), "{text}");

    let mut events = vec![watch(1, 5), BREAK, COMPACTION];
    events.extend((2..20).flat_map(|call| [watch(call, 5), canceled(call)]));
    let text = quoted(&events);
    assert!(text.contains("connections break") && text.contains("watch 19.0"), "{text}");
    assert!(quoted(&[COMPACTION, watch(1, 5), canceled(1)]).contains("is compacted"));
}
