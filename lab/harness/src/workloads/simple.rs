//! The workloads with little state: echo, unique-ids, g-counter and pn-counter.

use std::collections::HashSet;

use serde_json::{Value, json};
use synod_core::Rng;

use super::workload::{Missing, Reply, Request, Workload};

/// A reply's field as a value for the history: a string or an integer as it is, anything else as
/// its JSON text.
fn scalar(reply: &Reply<'_>, field: &str) -> Option<Value> {
    fn is_exact(value: &Value) -> bool {
        match value {
            Value::Number(number) => !number.is_f64(),
            Value::Array(items) => items.iter().all(is_exact),
            Value::Object(fields) => fields.values().all(is_exact),
            _ => true,
        }
    }
    Some(match reply.body.get::<Value>(field) {
        Some(value) if value.is_string() || value.is_i64() => value,
        Some(value) if is_exact(&value) => value.to_string().into(),
        // Parsing would round an integer of more than 64 bits.
        _ => reply.body.raw(field)?.into(),
    })
}

pub(super) struct Echo(pub(super) Rng);

impl Workload for Echo {
    fn next(&mut self, _client: usize) -> Request {
        let text = json!(format!("hello {}", self.0.below(1_000_000)));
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

/// The one final read of each client, for sets and counters.
#[derive(Default)]
pub(super) struct FinalReads(HashSet<usize>);

impl FinalReads {
    pub(super) fn next(&mut self, client: usize) -> Option<Request> {
        self.0
            .insert(client)
            .then(|| Request { is_final: true, ..Request::query("read", json!({})) })
    }
}

pub(super) struct Counter {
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
            return Request::query("read", json!({}));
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
        match request.kind {
            "read" => reply.body.get::<i64>("value").map(Value::from).ok_or("an integer \"value\""),
            _ => Ok(request.value.clone()),
        }
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        self.finals.next(client)
    }
}
