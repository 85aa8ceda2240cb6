//! A member, and tables of requests with their expected responses.

use serde_json::{Value, json};

use crate::common::{CallError, Client, Cluster, base64, number};

/// The gRPC codes for invalid input.
pub(crate) const INVALID: i64 = 3;
pub(crate) const NOT_FOUND: i64 = 5;
pub(crate) const EXHAUSTED: i64 = 8;
pub(crate) const PRECONDITION: i64 = 9;
pub(crate) const OUT_OF_RANGE: i64 = 11;
pub(crate) const UNAVAILABLE: i64 = 14;

/// The expected response.
pub(crate) enum Expect {
    /// This code with exactly this message.
    Refused(i64, &'static str),
    /// Exactly this response, except for the outer header.
    Answer(Value),
    /// A success whose response, except for the outer header, satisfies the predicate.
    Passes(fn(&Value) -> bool),
}

/// A request over the JSON gateway: its subject, the path below `/v3/`, the body, and the expected
/// response.
pub(crate) type Row = (&'static str, &'static str, Value, Expect);

/// A member under test.
pub(crate) struct Bench {
    pub(crate) cluster: Cluster,
    pub(crate) client: Client,
}

impl Bench {
    pub(crate) fn start(extra: &[&str]) -> Bench {
        let cluster = Cluster::start(1, extra);
        let client = cluster.members[0].client();
        Bench { cluster, client }
    }

    /// The client port.
    pub(crate) fn port(&self) -> u16 {
        self.cluster.members[0].client
    }

    /// Sends all requests, and reports those with an unexpected response.
    pub(crate) fn ask(&mut self, rows: impl IntoIterator<Item = Row>) {
        let mut wrong = Vec::new();
        for (what, path, request, expected) in rows {
            let got = self.client.call(&format!("/v3/{path}"), &request);
            if let Err(found) = judge(got, &expected) {
                let request = request.to_string();
                let shown: String = request.chars().take(200).collect();
                wrong.push(format!("{what}: {path} {shown}\n  {found}"));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    /// A call that must succeed.
    pub(crate) fn must(&mut self, path: &str, request: &Value) -> Value {
        self.client.call(&format!("/v3/{path}"), request).expect("it succeeds")
    }

    /// A put that must succeed; returns its revision.
    pub(crate) fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> i64 {
        let request = json!({ "key": base64(key), "value": base64(value) });
        number(&self.must("kv/put", &request)["header"]["revision"])
    }

    /// Checks that the member still runs, has not logged a panic, and has its data.
    pub(crate) fn is_sound(&mut self, after: &str) {
        let value = format!("after {after}");
        self.put("still here?", &value);
        // Also on a new connection: the listener could be dead while old connections work.
        let mut fresh = self.cluster.members[0].client();
        assert_eq!(
            fresh.read("still here?").expect("a read"),
            Some(base64(&value)),
            "after {after}"
        );
        let log = self.cluster.members[0].log();
        assert!(!log.contains("panicked"), "after {after}: {log}");
    }
}

/// Compares a response with the expected one; returns the difference.
fn judge(got: Result<Value, CallError>, expected: &Expect) -> Result<(), String> {
    let got = match got {
        Ok(mut answer) => {
            if let Some(answer) = answer.as_object_mut() {
                answer.remove("header");
            }
            Ok(answer)
        }
        Err(CallError::Refused(refusal)) => Err((
            refusal["code"].as_i64().unwrap_or(-1),
            refusal["message"].as_str().unwrap_or_default().to_owned(),
        )),
        Err(CallError::Lost(why)) => return Err(format!("no answer: {why}")),
    };
    let fits = match (&got, expected) {
        (Err((code, message)), Expect::Refused(expected, sentence)) => {
            code == expected && message == sentence
        }
        (Ok(answer), Expect::Answer(expected)) => answer == expected,
        (Ok(answer), Expect::Passes(check)) => check(answer),
        _ => false,
    };
    let expected = match expected {
        Expect::Refused(code, sentence) => format!("{code} {sentence}"),
        Expect::Answer(answer) => answer.to_string(),
        Expect::Passes(_) => "a success of a certain form".to_owned(),
    };
    if fits {
        Ok(())
    } else {
        Err(format!("expected {expected:.400}, got {:.400}", format!("{got:?}")))
    }
}

pub(crate) fn refused(code: i64, sentence: &'static str) -> Expect {
    Expect::Refused(code, sentence)
}

pub(crate) fn answer(answer: Value) -> Expect {
    Expect::Answer(answer)
}

/// An operation of a transaction that puts `key`.
pub(crate) fn op_put(key: &str) -> Value {
    json!({ "request_put": { "key": base64(key), "value": base64("x") } })
}

/// An operation of a transaction that reads `key`.
pub(crate) fn op_range(key: &str) -> Value {
    json!({ "request_range": { "key": base64(key) } })
}

/// An operation of a transaction that deletes `key`, or from there up to `end`.
pub(crate) fn op_delete(key: &str, end: &str) -> Value {
    json!({ "request_delete_range": { "key": base64(key), "range_end": base64(end) } })
}

/// An operation of a transaction that is a nested transaction.
pub(crate) fn op_txn(success: Vec<Value>, failure: Vec<Value>) -> Value {
    json!({ "request_txn": { "success": success, "failure": failure } })
}
