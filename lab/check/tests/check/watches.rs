//! Violations of each of the nine watch guarantees, and of lease timing, are found, and correct
//! streams pass.
//!
//! The guarantees have short names, such as "ordered"; each test shows what its guarantee forbids.

use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::{Finding, Property};
use synod_check::{Wanted, check};

use crate::common::history;

fn findings(text: &str) -> Vec<Finding> {
    check(&history(text), Wanted::Only(&Property::WATCHES), &Budget::default()).watch
}

/// The names of the guarantees that a history violates.
fn broken(text: &str) -> Vec<&'static str> {
    let findings = findings(text);
    let violated = findings.iter().filter(|finding| finding.verdict.decided() == Some(false));
    let name = |property: Property| {
        if property == Property::LeaseTiming { "lease-timing" } else { property.name() }
    };
    violated.map(|finding| name(finding.property)).collect()
}

/// Three puts and a deletion, whose replies give their revisions. A new store is at revision 1, so
/// the first change has revision 2.
const OPERATIONS: &str = r#"
{"process":0,"start":0,"end":1,"request":{"put":{"key":"a","value":"1"}},"reply":{"revision":2}}
{"process":0,"start":2,"end":3,"request":{"put":{"key":"b","value":"2"}},"reply":{"revision":3}}
{"process":0,"start":4,"end":5,"request":{"put":{"key":"a","value":"3"}},"reply":{"revision":4}}
{"process":0,"start":6,"end":7,"request":{"delete":{"key":"a"}},"reply":{"revision":5,"deleted":1}}
"#;

/// The event of a put. `more` has further JSON fields, each after a comma.
fn put(key: &str, value: u32, revision: u32, more: &str) -> String {
    format!(r#"{{"type":"put","key":"{key}","value":"{value}","revision":{revision}{more}}}"#)
}

fn delete(key: &str, revision: u32, more: &str) -> String {
    format!(r#"{{"type":"delete","key":"{key}","revision":{revision}{more}}}"#)
}

/// A watch of all keys with these responses. `request` has further JSON fields of the request, each
/// after a comma.
fn stream(request: &str, responses: &[Vec<String>]) -> String {
    let responses: Vec<String> = responses.iter().map(|events| response(events)).collect();
    format!(
        "{{\"watch\":{{\"key\":\"a\",\"end\":\"z\"{request}}},\"responses\":[{}]}}\n",
        responses.join(",")
    )
}

/// A response with these events, or a progress notification if the first is `progress REVISION`.
fn response(events: &[String]) -> String {
    match events.first().and_then(|first| first.strip_prefix("progress ")) {
        Some(revision) => format!(r#"{{"progress":true,"revision":{revision},"events":[]}}"#),
        None => format!(r#"{{"events":[{}]}}"#, events.join(",")),
    }
}

/// The events of [`OPERATIONS`].
fn all_events() -> Vec<String> {
    vec![
        put("a", 1, 2, r#","created":true"#),
        put("b", 2, 3, ""),
        put("a", 3, 4, r#","created":false"#),
        delete("a", 5, ""),
    ]
}

/// A stream with every change once and in order violates nothing.
#[test]
fn a_faithful_stream_breaks_nothing() {
    let each: Vec<Vec<String>> = all_events().into_iter().map(|event| vec![event]).collect();
    let text = OPERATIONS.to_string()
        + &stream(r#","revision":2"#, &each)
        + &stream("", &[all_events(), vec!["progress 5".into()]]);
    assert_eq!(broken(&text), Vec::<&str>::new());
    assert_eq!(findings(&text).len(), 9);
}

/// One revision in two responses breaks "atomic".
#[test]
fn atomic() {
    let text = r#"{"process":0,"start":0,"end":1,"request":{"txn":{"then":[{"put":{"key":"a","value":"1"}},{"put":{"key":"b","value":"2"}}]}},"reply":{"revision":2,"succeeded":true,"replies":[{"put":{}},{"put":{}}]}}
"#;
    let together = [vec![put("a", 1, 2, ""), put("b", 2, 2, "")]];
    assert_eq!(broken(&(text.to_string() + &stream("", &together))), Vec::<&str>::new());
    let split = [vec![put("a", 1, 2, "")], vec![put("b", 2, 2, "")]];
    assert_eq!(broken(&(text.to_string() + &stream("", &split))), ["atomic"]);
}

/// Each faulty stream violates exactly one guarantee.
#[test]
fn each_guarantee_is_broken_alone() {
    let first = || put("a", 1, 2, "");
    let second = || put("b", 2, 3, "");
    let third = || put("a", 3, 4, "");
    let progress = |revision: u32| vec![format!("progress {revision}")];
    // Each case has the fields of the request, the responses, and the guarantee that they break.
    let cases: [(&str, Vec<Vec<String>>, &str); 7] = [
        // An older revision after a newer one.
        ("", vec![vec![second()], vec![first()]], "ordered"),
        ("", vec![vec![first(), first()]], "unique"),
        // A change that a reply names is left out, or reported with another value.
        ("", vec![vec![first(), third()]], "reliable"),
        ("", vec![vec![put("a", 9, 2, "")]], "reliable"),
        // Resumed at a revision, it begins later.
        (r#","revision":3"#, vec![vec![third()]], "resumable"),
        // An event at or below a notified progress, and progress ahead of an event that is due.
        ("", vec![vec![first()], progress(3), vec![second()]], "bookmarkable"),
        (r#","revision":2"#, vec![progress(4)], "bookmarkable"),
    ];
    for (request, responses, guarantee) in cases {
        assert_eq!(broken(&(OPERATIONS.to_string() + &stream(request, &responses))), [guarantee]);
    }
}

/// An event of a key that the watch did not ask for breaks "filter".
#[test]
fn filter() {
    let text = OPERATIONS.to_string()
        + r#"{"watch":{"key":"b"},"responses":[{"events":[{"type":"put","key":"a","value":"1","revision":2}]}]}"#;
    assert_eq!(broken(&text), ["filter"]);
}

/// If a watch asks for previous values, each event must have the value that it replaced. Another
/// value breaks "previous", and so does a missing one.
#[test]
fn previous() {
    let with = |previous: &str| {
        let event = put("a", 3, 4, &format!(r#","previous":{previous}"#));
        broken(&(OPERATIONS.to_string() + &stream(r#","previous":true"#, &[vec![event]])))
    };
    assert_eq!(with(r#"{"value":"1","mod":2}"#), Vec::<&str>::new());
    assert_eq!(with(r#"{"value":"2","mod":2}"#), ["previous"]);
    assert_eq!(with("null"), ["previous"]);
}

/// The flag `created` of a put must be true exactly if the key did not exist before. A wrong flag,
/// in either direction, breaks "created".
#[test]
fn created() {
    let event = put("a", 3, 4, r#","created":true"#);
    assert_eq!(broken(&(OPERATIONS.to_string() + &stream("", &[vec![event]]))), ["created"]);
    let more = OPERATIONS.to_string()
        + r#"{"process":0,"start":8,"end":9,"request":{"put":{"key":"a","value":"4"}},"reply":{"revision":6}}
"#;
    let event = put("a", 4, 6, r#","created":false"#);
    assert_eq!(broken(&(more + &stream("", &[vec![event]]))), ["created"]);
}

/// An event is not refuted if a gap may explain it. Here the revisions 6 and 7 are gaps, so nothing
/// is known about the key just before revision 8.
#[test]
fn gaps_explain() {
    let event = put("a", 6, 8, r#","created":true,"previous":{"value":"5","mod":6}"#);
    let more = OPERATIONS.replace(r#""deleted":1"#, r#""deleted":0"#);
    assert_eq!(
        broken(&(more + &stream(r#","previous":true"#, &[vec![event]]))),
        Vec::<&str>::new()
    );
}

/// A lease must last for its time to live after its last renewal, and cannot be renewed once it was
/// revoked. Either fault breaks "lease-timing".
#[test]
fn lease_timing() {
    let gone_at = |time: u64| {
        format!(
            r#"{{"process":0,"start":0,"end":1,"request":{{"lease_grant":{{"id":7,"ttl":2}}}},"reply":{{"revision":1}}}}
{{"process":0,"start":2,"end":3,"request":{{"put":{{"key":"a","value":"1","lease":7}}}},"reply":{{"revision":2}}}}
{{"process":0,"start":1000000000,"end":1000000001,"request":{{"keep_alive":{{"id":7}}}},"reply":{{"revision":2}}}}
{{"watch":{{"key":"a"}},"responses":[{{"time":{time},"events":[{{"type":"delete","key":"a","revision":3}}]}}]}}
"#
        )
    };
    // Times are nanoseconds. The lease of 2 s was renewed at second 1, so it lasts until second 3.
    assert_eq!(broken(&gone_at(3_000_000_000)), Vec::<&str>::new());
    assert_eq!(broken(&gone_at(2_500_000_000)), ["lease-timing"]);
    let renewed = r#"
{"process":0,"start":0,"end":1,"request":{"lease_grant":{"id":7,"ttl":2}},"reply":{"revision":1}}
{"process":0,"start":2,"end":3,"request":{"lease_revoke":{"id":7}},"reply":{"revision":1}}
{"process":0,"start":4,"end":5,"request":{"keep_alive":{"id":7}},"reply":{"revision":1}}
"#;
    assert_eq!(broken(renewed), ["lease-timing"]);
    let missed = renewed.replace(
        r#""lease_revoke":{"id":7}},"reply":{"revision":1"#,
        r#""lease_revoke":{"id":7}},"reply":{"error":"lease""#,
    );
    assert_eq!(broken(&missed), ["lease-timing"]);
    // The grant timed out, and took effect after a revocation that did not find the lease.
    let overtaken = r#"
{"process":0,"start":0,"request":{"lease_grant":{"id":7,"ttl":2}}}
{"process":1,"start":2,"end":3,"request":{"lease_revoke":{"id":7}},"reply":{"error":"lease"}}
{"process":1,"start":4,"end":5,"request":{"keep_alive":{"id":7}},"reply":{"revision":1}}
"#;
    assert_eq!(broken(overtaken), Vec::<&str>::new());
}

/// No reply reports that a lease has expired, so the checker must find out which lease expired at
/// which revision. The events of a watch show that. Without them, 19 leases could have expired in
/// far more orders than the small budget of steps allows to try.
#[test]
fn events_identify_expired_leases() {
    let mut text = String::new();
    let mut answered = |time: u32, request: String, reply: String| {
        text += &format!(
            r#"{{"process":0,"start":{time}0,"end":{time}1,"request":{request},"reply":{reply}}}"#
        );
        text.push('\n');
    };
    let at = |revision: u32| format!(r#"{{"revision":{revision}}}"#);
    for id in 1..=20 {
        answered(2 * id, format!(r#"{{"lease_grant":{{"id":{id},"ttl":2}}}}"#), at(id));
        answered(
            2 * id + 1,
            format!(r#"{{"put":{{"key":"k{id}","value":"1","lease":{id}}}}}"#),
            at(id + 1),
        );
    }
    // The puts end at revision 21. All leases but the first expire, at the revisions 22 to 40, so
    // the first one's key is still there to be deleted at revision 41.
    answered(50, r#"{"delete":{"key":"k1"}}"#.into(), r#"{"revision":41,"deleted":1}"#.into());
    let events = (2..=20).map(|id| delete(&format!("k{id}"), 20 + id, "")).collect();
    text += &stream(r#","revision":22"#, &[events]);
    let budget = Budget { steps_max: 10_000, ..Budget::default() };
    let Finding { verdict, algorithm, .. } =
        crate::common::linearizability(&history(&text), &budget);
    assert_eq!(verdict.decided(), Some(true), "{algorithm}: {verdict:?}");
}

/// An event whose previous value was not recorded does not break "previous".
#[test]
fn an_unrecorded_previous_value_is_not_checked() {
    let watch = stream(r#","previous":true"#, &[vec![put("a", 3, 4, "")]]);
    assert_eq!(broken(&(OPERATIONS.to_string() + &watch)), Vec::<&str>::new());
}

/// A revision that only a watch of another key reports may have changed more keys. That excuse ends
/// if a reply or a watch of all keys shows the whole revision.
#[test]
fn a_partly_known_revision_explains() {
    let put_b = r#"{"process":0,"start":0,"end":1,"request":{"put":{"key":"b","value":"1"}},"reply":{"revision":4}}"#;
    let answered = r#"{"process":0,"start":2,"end":3,"request":{"put":{"key":"a","value":"2"}},"reply":{"revision":5}}"#;
    let at_5 = [put("a", 2, 5, "")];
    let watch_a = format!(r#"{{"watch":{{"key":"a"}},"responses":[{}]}}"#, response(&at_5));
    let watch_all = stream("", &[at_5.to_vec()]);
    for (claim, guarantee) in [
        (r#","previous":{"value":"2","mod":5}"#, "previous"),
        (r#","previous":{"value":"2"}"#, "previous"),
        (r#","previous":null"#, "previous"),
        (r#","created":true"#, "created"),
    ] {
        let later = stream(r#","previous":true"#, &[vec![put("b", 3, 6, claim)]]);
        let with = |report: &str| broken(&format!("{put_b}\n{report}\n{later}"));
        // No request has made the changes at 5 and 6.
        assert_eq!(with(&watch_a), ["reliable"], "{claim}");
        assert_eq!(with(answered), ["reliable", guarantee], "{claim}");
        assert_eq!(with(&watch_all), ["reliable", guarantee], "{claim}");
    }
}

/// A stream is compared with the store's log, also where no reply names the changed keys.
#[test]
fn a_stream_is_a_slice_of_the_log() {
    let sweep = r#"{"process":0,"start":8,"end":9,"request":{"delete":{"key":"a","end":"z"}},"reply":{"revision":6,"deleted":1}}"#;
    let with = |responses: &[Vec<String>]| {
        broken(&format!("{OPERATIONS}{sweep}\n{}", stream(r#","revision":6"#, responses)))
    };
    assert_eq!(with(&[vec![delete("b", 6, "")]]), Vec::<&str>::new());
    assert_eq!(with(&[vec![delete("b", 6, ""), delete("c", 6, "")]]), ["reliable"]);
    assert_eq!(with(&[vec![delete("b", 6, "")], vec![put("c", 1, 7, "")]]), ["reliable"]);
    assert_eq!(with(&[vec!["progress 6".into()]]), ["bookmarkable"]);
    assert_eq!(with(&[vec![delete("b", 6, "")], vec!["progress 5".into()]]), ["bookmarkable"]);
    let cancelled = r#"{"watch":{"key":"a","revision":3},"responses":[{"error":"compacted"}]}"#;
    assert_eq!(broken(&format!("{OPERATIONS}{cancelled}")), ["resumable"]);
}

/// etcd accepts this transaction, and reports both changes of `b`.
#[test]
fn two_changes_by_one_transaction_are_no_violation() {
    let txn = r#"{"process":0,"start":8,"end":9,"request":{"txn":{"then":[{"delete":{"key":"a","end":"\u0000"}},{"put":{"key":"b","value":"4"}}]}},"reply":{"revision":6}}"#;
    let watch = stream(r#","revision":6"#, &[vec![delete("b", 6, ""), put("b", 4, 6, "")]]);
    assert_eq!(broken(&format!("{OPERATIONS}{txn}\n{watch}")), Vec::<&str>::new());
}

/// A misspelt field is refused. If it counted as missing, a watch of a range would look like a
/// watch of one key, for example, and its correct events would be violations.
#[test]
fn misspelt_fields_of_watches_and_leases_are_refused() {
    let request = |request: &str| format!(r#"{{"process":0,"start":0,"request":{request}}}"#);
    let response = |body: &str| format!(r#"{{"watch":{{"key":"a"}},"responses":[{body}]}}"#);
    let event = |more: &str| response(&format!(r#"{{"events":[{}]}}"#, delete("a", 2, more)));
    let txn = r#"{"txn":{}},"end":1,"reply":{"replies":[{"range":{"pair":[]}}]}"#;
    for (line, meant) in [
        (request(r#"{"lease_grant":{"id":7,"TTL":2}}"#), "ttl"),
        (request(r#"{"lease_revoke":{"ID":7}}"#), "id"),
        (request(r#"{"keep_alive":{"ID":7}}"#), "id"),
        (request(r#"{"compact":{"revison":2}}"#), "revision"),
        (request(txn), "pairs"),
        (r#"{"watch":{"key":"a"},"response":[]}"#.to_string(), "responses"),
        (r#"{"watch":{"key":"a","edn":"z"}}"#.to_string(), "end"),
        (response(r#"{"event":[]}"#), "events"),
        (event(r#","previus":null"#), "previous"),
        (event(r#","previous":{"vaule":"1"}"#), "value"),
    ] {
        let text = format!("{OPERATIONS}{line}");
        let error = Reader::default().read_all(text.as_bytes(), "test").expect_err(&line);
        assert!(error.expected.contains(&format!("may mean \"{meant}\"")), "{error}");
    }
    let unrelated = event(r#","node":"n1","version":1"#);
    assert_eq!(history(&format!("{OPERATIONS}{unrelated}")).watches.len(), 1);
}
