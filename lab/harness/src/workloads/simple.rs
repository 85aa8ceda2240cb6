//! The workloads with little state:
//!
//! - echo: every request must get its own text back.
//! - unique-ids: no ID may be returned twice.
//! - g-counter and pn-counter: clients add to one counter, and in the end every node must have the
//!   sum. A g-counter only grows, and a pn-counter also gets negative deltas.
//!
//! The checker judges those rules. This file only generates the requests and reads the replies.

use std::collections::HashSet;

use serde_json::{Value, json};
use synod_core::Rng;

use super::workload::{Missing, Reply, Request, Workload};

/// Converts a reply's field, which may be any JSON, to a string or an integer for the history.
/// Returns `None` if the reply lacks the field.
///
/// The checker only tests echoes and IDs for equality, so any other value can be stored as its JSON
/// text. Equal values should get the same text, or a duplicate ID would be missed. Different values
/// must get different texts, or two distinct IDs would count as a duplicate. The one exception is a
/// string that spells another value: `"[1]"` and `[1]` give the same result.
fn scalar(reply: &Reply<'_>, field: &str) -> Option<Value> {
    match reply.body.get::<Value>(field) {
        Some(value) if value.is_string() || value.is_i64() => Some(value),
        // Printing the parsed value normalizes spaces and the order of fields.
        Some(value) if is_exact(&value) => Some(value.to_string().into()),
        // Parsing turns an integer of more than 64 bits into a rounded float, so two long IDs could
        // become equal. Keep the node's own text. A missing field gets here too, and has no text.
        _ => reply.body.raw(field).map(Value::from),
    }
}

/// Whether a parsed value has no floating-point number, which parsing may have rounded.
fn is_exact(value: &Value) -> bool {
    match value {
        Value::Number(number) => !number.is_f64(),
        Value::Array(items) => items.iter().all(is_exact),
        Value::Object(fields) => fields.values().all(is_exact),
        _ => true,
    }
}

pub(super) struct Echo {
    pub(super) rng: Rng,
}

impl Workload for Echo {
    fn next(&mut self, _client: usize) -> Request {
        // The number makes texts differ, so that a reply with another request's text is noticed.
        let text = json!(format!("hello {}", self.rng.below(1_000_000)));
        // Echoes and IDs change no data. They count as updates, so that a fault that waits for an
        // acknowledged update can strike in these workloads too.
        Request::update("echo", json!({"echo": text}), text)
    }

    fn result(
        &mut self,
        _client: usize,
        _request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        scalar(reply, "echo").ok_or("\"echo\"")
    }
}

pub(super) struct UniqueIds;

impl Workload for UniqueIds {
    fn next(&mut self, _client: usize) -> Request {
        // It counts as an update for the same reason as an echo.
        Request::update("generate", json!({}), Value::Null)
    }

    fn result(
        &mut self,
        _client: usize,
        _request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        scalar(reply, "id").ok_or("\"id\"")
    }
}

/// The final reads of a set, a counter or a bank. One read shows all the data, so each client makes
/// exactly one. If that read fails, the caller sends it again without asking for a new one.
#[derive(Default)]
pub(super) struct FinalReads {
    clients_done: HashSet<usize>,
}

impl FinalReads {
    pub(super) fn next(&mut self, client: usize) -> Option<Request> {
        let is_first = self.clients_done.insert(client);
        if !is_first {
            return None;
        }
        Some(Request { is_final: true, ..Request::read_all() })
    }
}

pub(super) struct Counter {
    /// The amounts that an `add` chooses from.
    deltas: &'static [i64],
    finals: FinalReads,
    rng: Rng,
}

impl Counter {
    pub(super) fn new(deltas: &'static [i64], rng: Rng) -> Counter {
        Counter { deltas, finals: FinalReads::default(), rng }
    }
}

impl Workload for Counter {
    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return Request::read_all();
        }
        let delta = self.deltas[self.rng.below(self.deltas.len() as u64) as usize];
        Request::update("add", json!({"delta": delta}), json!(delta))
    }

    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // The reply to an add has no data, so the history repeats the request's delta.
        if request.is_update {
            return Ok(request.value.clone());
        }
        let sum: i64 = reply.body.get("value").ok_or("an integer \"value\"")?;
        Ok(sum.into())
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        self.finals.next(client)
    }
}
