//! The lin-kv workload: reads, writes and compare-and-sets (`cas`) of independent registers, which
//! by default must be linearizable.
//!
//! Half of the requests are reads, a quarter writes and a quarter compare-and-sets. `keys` gives
//! each write of a register a new value, counted from 1. The final reads cover all written
//! registers.

use std::collections::HashMap;

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::workload::{Missing, Reply, Request, Workload};

/// The chance that a compare-and-set expects a *guess* instead of the last value seen. A guess is a
/// random number below the new value: an older value of the register, or 0, which it never has.
/// Such a request should usually fail, which tests that the node compares at all.
const GUESS_CHANCE: f64 = 0.3;

pub(super) struct Register {
    keys: KeyPool,
    /// The value that each key had when any client last saw it, so that most compare-and-sets can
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

fn write(key: u64, value: u64) -> Request {
    let body = json!({"key": key, "value": value});
    Request { key: Some(key), ..Request::update("write", body, json!(value)) }
}

fn compare_and_set(key: u64, from: i64, to: u64) -> Request {
    let body = json!({"key": key, "from": from, "to": to});
    Request { key: Some(key), ..Request::update("cas", body, json!([from, to])) }
}

impl Workload for Register {
    fn next(&mut self, _client: usize) -> Request {
        if self.rng.chance(0.5) {
            return read(self.keys.key_to_read(&mut self.rng));
        }
        let (key, value) = self.keys.next_write(&mut self.rng);
        // Whether a guess is needed depends on the replies so far. All three numbers are drawn in
        // any case, so that the replies do not shift the later random choices of a seed.
        let is_plain_write = self.rng.chance(0.5);
        let is_guess = self.rng.chance(GUESS_CHANCE);
        let guess = self.rng.below(value) as i64;
        if is_plain_write {
            return write(key, value);
        }
        // If no client has seen a value of this key yet, a guess is all that is left.
        let expected = match self.last_seen.get(&key) {
            Some(&seen) if !is_guess => seen,
            _ => guess,
        };
        compare_and_set(key, expected, value)
    }

    fn next_read(&mut self, _client: usize) -> Option<Request> {
        // A client that only reads looks for stale values, so it prefers a key that has just
        // changed.
        Some(read(self.keys.recent_key_to_read(&mut self.rng)))
    }

    /// The operation's result for the history: the value that was read, or an update's argument.
    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // The register's value after the operation. A read returns null if it was never written.
        // The reply to an update has no data, so the value comes from the request: that of a
        // compare-and-set is `[from, to]`, and that of a write is the number itself.
        let current: Option<i64> = match request.kind {
            "read" => reply.body.get("value").ok_or("an integer \"value\"")?,
            "cas" => request.value[1].as_i64(),
            _ => request.value.as_i64(),
        };
        if let (Some(key), Some(current)) = (request.key, current) {
            self.last_seen.insert(key, current);
        }
        if !request.is_update {
            return Ok(json!(current));
        }
        // `next_read` prefers this key. Only successful replies get here, so a compare-and-set has
        // written too.
        self.keys.last_written = request.key;
        Ok(request.value.clone())
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        let key = self.keys.next_final_key(client)?;
        Some(Request { is_final: true, ..read(key) })
    }

    fn repeat_final_reads(&mut self) {
        self.keys.repeat_final_reads();
    }
}
