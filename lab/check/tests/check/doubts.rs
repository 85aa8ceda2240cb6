//! Nothing in a history is dropped or guessed in silence: it is compared, skipped by a rule and
//! counted, or it makes the verdict unknown.

use synod_check::budget::Budget;
use synod_check::history::Skipped;
use synod_check::verdict::{Evidence, Property, Verdict};
use synod_check::{Wanted, check};

use crate::common::{history, read};

/// The verdict on a property, which must not depend on what else is wanted.
fn decided(text: &str, property: Property) -> Option<bool> {
    let (history, budget) = (history(text), Budget::default());
    let alone = check(&history, Wanted::Only(&[property]), &budget).decided(property);
    assert_eq!(check(&history, Wanted::All, &budget).decided(property), alone, "{text}");
    alone
}

fn linearizable(text: &str) -> Option<bool> {
    decided(text, Property::Linearizable)
}

fn evidence(text: &str, property: Property) -> Evidence {
    let report = check(&history(text), Wanted::All, &Budget::default());
    match &report.finding(property).expect("it applies").verdict {
        Verdict::Violated(evidence) => evidence.clone(),
        other => panic!("{other:?}"),
    }
}

/// The events of operations that run one after another, each with its function, argument and
/// result.
fn in_turn(operations: &[(&str, &str, &str)]) -> String {
    let event = |process, kind, f, value| {
        format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n")
    };
    let events = operations.iter().enumerate().map(|(process, &(f, argument, result))| {
        event(process, "invoke", f, argument) + &event(process, "ok", f, result)
    });
    events.collect()
}

#[test]
fn any_value_names_a_client() {
    let stale = in_turn(&[("write", "1", "1"), ("write", "2", "2"), ("read", "nil", "1")]);
    for client in ["13000000000000000007", "-5", "[:n1 2]", "{:host 1}", "nil", "true", "1.5"] {
        let text = stale.replace(":process 2", &format!(":process {client}"));
        assert_eq!(linearizable(&text), Some(false), "{client}");
    }
    for client in ["13000000000000000007", "-5", ":alice", "c-1", "[1 2]"] {
        for prefix in ["", "INFO  jepsen.util - "] {
            let text = format!(
                "0 :invoke :write 1\n0 :ok :write 1\n{prefix}{client} :invoke :read nil\n{prefix}{client} :ok :read nil\n"
            );
            assert_eq!(linearizable(&text), Some(false), "{text}");
        }
    }
}

#[test]
fn a_result_is_compared_or_withholds_the_verdict() {
    let lock = |value| [("acquire", value, value), ("release", value, value)];
    for (operations, expected) in [
        (&[("incr", "nil", "1"), ("incr", "nil", "2")][..], Some(true)),
        (&[("incr", "nil", "1"), ("incr", "nil", "1")], Some(false)),
        (&[("incr", "5", "5"), ("incr", "5", "5"), ("read", "nil", "10")], Some(true)),
        (
            &[
                ("offer", "1", "true"),
                ("offer", "2", "false"),
                ("poll", "nil", "1"),
                ("poll", "nil", "nil"),
            ],
            Some(true),
        ),
        (&[("offer", "2", "false"), ("poll", "nil", "2")], Some(false)),
        (&[("add", "1", "true"), ("add", "1", "true")], Some(false)),
        (&[("write", "1", "\"OK\""), ("cas", "[1 2]", "false")], Some(false)),
        (
            &[("write", "[:x 1]", "true"), ("cas", "[:x 1 2]", "true"), ("read", "[:x nil]", "2")],
            Some(true),
        ),
        (&[lock("3"), lock("3")].concat(), Some(true)),
        (
            &[("acquire", "nil", "3"), ("release", "nil", "nil"), ("acquire", "nil", "3")],
            Some(false),
        ),
        (&[("write", "1", "1"), ("write", "2", "7"), ("read", "nil", "2")], None),
        (&[("enqueue", "1", "5"), ("dequeue", "nil", "1")], None),
        (&[("write", "[:x 1]", "[:y 1]"), ("read", "[:x nil]", "[:x 1]")], None),
    ] {
        assert_eq!(linearizable(&in_turn(operations)), expected, "{operations:?}");
    }
}

#[test]
fn a_reply_that_cannot_be_placed_withholds_the_verdict() {
    let write = in_turn(&[("write", "1", "1")]);
    for rest in [
        "{:process 1 :type :ok :f :read :value 7}",
        "{:process 1 :type :invoke :f :write :value 1} {:process 1 :type :ok :f :read :value 7}",
        "{:process 1 :type :invoke :f :read} {:process 1 :type :ok :f :read :output 1}",
    ] {
        assert_eq!(linearizable(&format!("{write}{rest}")), None, "{rest}");
    }
}

#[test]
fn what_is_skipped_is_counted() {
    let skipped = r#"{:type :info :stage :load :keys 3}
        {:process :nemesis :type :info :f :kill :value [##NaN #"\d+" #'a/b]}
        {:type :info :f :start :value {:odd} :process :nemesis}
        {:process 0 :type :invoke :f :crash}
        "#;
    let text = format!("{skipped}{}", in_turn(&[("write", "1", "1"), ("read", "nil", "1N")]));
    assert_eq!(history(&text).skipped, Skipped { nemesis: 2, notes: 1, ignored: 1 });
    assert_eq!(linearizable(&text), Some(true));
}

#[test]
fn a_refusal_names_what_it_found() {
    for (text, found) in [
        (r#"[{"client":1,"input":{"type":"Get"},"call":1,"output":{},"return":2}]"#, "\"input\""),
        ("{:process 0 :type :invoke :f :cas :value [1 2 3 4]}", "[1 2 3 4]"),
        ("{:process 0 :type :done :f :read}", ":done"),
        ("0 :invoke :read nil\r0 :ok :read 1\r", "carriage returns"),
    ] {
        let error = read(text).expect_err(text);
        assert!(error.expected.contains(found), "{error}");
    }
}

const SECOND: u64 = 1_000_000_000;

fn request(start: u64, request: &str, reply: &str) -> String {
    let end = start + 5;
    format!(
        r#"{{"process":{start},"start":{start},"end":{end},"request":{request},"reply":{reply}}}"#
    ) + "\n"
}

#[test]
fn a_reply_shows_that_a_lease_has_ended_early() {
    let leased = request(10, r#"{"lease_grant":{"id":7,"ttl":60}}"#, r#"{"revision":1}"#)
        + &request(20, r#"{"put":{"key":"lock","value":"a","lease":7}}"#, r#"{"revision":2}"#);
    let take = r#"{"txn":{"compare":[{"key":"lock","target":"create","to":0}],"then":[{"put":{"key":"lock","value":"b"}}]}}"#;
    for (asked, reply) in [
        (r#"{"range":{"key":"lock"}}"#, r#"{"revision":3,"pairs":[]}"#),
        (r#"{"range":{"key":"a","end":"z"}}"#, r#"{"revision":3,"count":0}"#),
        (r#"{"delete":{"key":"lock"}}"#, r#"{"revision":3,"deleted":0}"#),
        (take, r#"{"revision":4,"succeeded":true}"#),
    ] {
        let at = |second| leased.clone() + &request(second * SECOND, asked, reply);
        assert_eq!(decided(&at(1), Property::LeaseTiming), Some(false), "{asked}");
        assert_eq!(decided(&at(61), Property::LeaseTiming), Some(true), "{asked}");
        for cause in [r#"{"delete":{"key":"lock"}}"#, r#"{"lease_revoke":{"id":7}}"#] {
            let unanswered =
                |start| format!(r#"{{"process":0,"start":{start},"request":{cause}}}"#);
            assert_eq!(
                decided(&(at(1) + &unanswered(30)), Property::LeaseTiming),
                Some(true),
                "{cause}"
            );
            let too_late = at(1) + &unanswered(2 * SECOND);
            assert_eq!(decided(&too_late, Property::LeaseTiming), Some(false), "{cause}");
        }
    }
    let without_revision =
        leased + &request(SECOND, r#"{"range":{"key":"lock"}}"#, r#"{"pairs":[]}"#);
    assert_eq!(decided(&without_revision, Property::LeaseTiming), None);
}

#[test]
fn a_read_must_see_an_event_that_has_arrived() {
    let read_at = |start| {
        request(start, r#"{"range":{"key":"a"}}"#, r#"{"revision":1,"pairs":[]}"#)
            + r#"{"process":0,"start":1,"end":100,"request":{"put":{"key":"a","value":"1"}},"reply":{"revision":2}}
            {"watch":{"key":"a","revision":2},"responses":[{"time":30,"events":[{"type":"put","key":"a","value":"1","revision":2}]}]}"#
    };
    assert_eq!(linearizable(&read_at(30)), Some(true));
    assert_eq!(linearizable(&read_at(31)), Some(false));
}

#[test]
fn reads_without_results_confirm_nothing() {
    let put = request(10, r#"{"put":{"key":"a","value":"1"}}"#, r#"{"revision":2}"#);
    for reply in [r#"{"revision":2,"data":[]}"#, r#"{"revision":2,"count":1}"#] {
        assert_eq!(
            linearizable(&(put.clone() + &request(20, r#"{"range":{"key":"a"}}"#, reply))),
            None
        );
    }
}

#[test]
fn a_wrong_revision_is_named() {
    let pair = r#"{"revision":3,"pairs":[{"key":"a","value":"1","mod":3}]}"#;
    let text = request(10, r#"{"put":{"key":"a","value":"1"}}"#, r#"{"revision":2}"#)
        + &request(20, r#"{"put":{"key":"b","value":"2"}}"#, r#"{"revision":3}"#)
        + &request(30, r#"{"range":{"key":"a"}}"#, pair);
    for level in [Property::Causal, Property::Eventual] {
        let Evidence { reason, operations, .. } = evidence(&text, level);
        assert!(
            reason.ends_with("with revision 3, but that value was written with revision 2"),
            "{reason}"
        );
        assert_eq!(operations, [0, 2]);
    }
}

/// The cited operations show the violation by themselves: without its appends, any text is wrong.
#[test]
fn the_appends_of_a_wrong_text_are_cited() {
    let (a, b) = (("append", "\"a\"", "\"a\""), ("append", "\"b\"", "\"b\""));
    for text in ["\"ba\"", "\"aba\"", "\"a\""] {
        let found = evidence(&in_turn(&[a, b, ("get", "nil", text)]), Property::Linearizable);
        assert_eq!((&found.operations[..], found.sufficient), (&[0, 1, 2][..], true), "{text}");
    }
}

#[test]
fn a_line_that_lacks_its_end_key_or_type_is_not_guessed() {
    let write = r#"{"process":0,"f":"write","key":"k","value":1,"start":0,"end":1}"#;
    for (fields, expected) in [
        (r#""f":"read","key":"k","value":1,"end":3"#, Some(true)),
        (r#""f":"read","key":"k","value":null"#, Some(true)),
        (r#""f":"read","key":"k","value":7,"type":"info""#, Some(true)),
        (r#""f":"write","key":"k","value":2,"end":3,"ok":true"#, Some(true)),
        (r#""f":"read","key":"k","value":7"#, None),
        (r#""f":"read","key":"k","value":7,"duration":1"#, None),
        (r#""f":"cas","key":"k","value":[7,8],"result":true"#, None),
        (r#""f":"read","value":null,"end":3"#, None),
        (r#""f":"write","key":"k","value":2,"end":3,"ok":false"#, None),
    ] {
        let text = format!("{write}\n{{\"process\":1,\"start\":2,{fields}}}\n");
        assert_eq!(linearizable(&text), expected, "{fields}");
    }
}
