//! The lin-kv workload: reads, writes and compare-and-sets of independent registers.

use std::collections::HashMap;

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::workload::{Missing, Reply, Request, Workload};

pub(super) struct Register {
    keys: KeyPool,
    /// The value that each key had when it was last seen, so that most compare-and-sets can
    /// succeed.
    last_seen: HashMap<u64, i64>,
    rng: Rng,
}

impl Register {
    pub(super) fn new(keys: KeyPool, rng: Rng) -> Register {
        Register { keys, last_seen: HashMap::new(), rng }
    }
}

fn read(key: u64) -> Request {
    Request { key: Some(key), ..Request::query("read", json!({"key": key})) }
}

impl Workload for Register {
    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return read(self.keys.read(&mut self.rng));
        }
        let (key, value) = self.keys.write(&mut self.rng);
        let (is_write, is_guess, guess) =
            (self.rng.chance(0.5), self.rng.chance(0.3), self.rng.below(value) as i64);
        let request = if is_write {
            Request::update("write", json!({"key": key, "value": value}), json!(value))
        } else {
            let from = self.last_seen.get(&key).copied().filter(|_| !is_guess).unwrap_or(guess);
            Request::update(
                "cas",
                json!({"key": key, "from": from, "to": value}),
                json!([from, value]),
            )
        };
        Request { key: Some(key), ..request }
    }

    fn next_read(&mut self, _client: usize) -> Option<Request> {
        Some(read(self.keys.read_recent(&mut self.rng)))
    }

    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        let (seen, result) = match request.kind {
            "read" => {
                let value: Option<i64> = reply.body.get("value").ok_or("an integer \"value\"")?;
                (value, json!(value))
            }
            "cas" => (request.value[1].as_i64(), request.value.clone()),
            _ => (request.value.as_i64(), request.value.clone()),
        };
        if request.is_update {
            self.keys.last_written = request.key;
        }
        self.last_seen.extend(request.key.zip(seen));
        Ok(result)
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        Some(Request { is_final: true, ..read(self.keys.final_read(client)?) })
    }

    fn repeat_final_reads(&mut self) {
        self.keys.repeat_final_reads();
    }
}
