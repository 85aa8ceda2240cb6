//! The txn-list-append and txn-rw-register workloads: short transactions over a few keys, from
//! which the checker infers the isolation level.
//!
//! The final reads cover all written keys.
//!
//! A transaction is a list of *steps*, each `[function, key, value]`. The reply repeats the steps,
//! and fills in the values that were read:
//!
//! ```text
//! request  [["r", 1, null],   ["append", 1, 3]]
//! reply    [["r", 1, [1, 2]], ["append", 1, 3]]
//! ```

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::workload::{Missing, Reply, Request, Workload};

/// The function of a step that reads.
const READ: &str = "r";

/// What a reply lacks if its steps differ from those of the request, for the error message.
const SAME_STEPS: Missing = "the steps of the request, in their order, in \"txn\"";

/// What a write does, which is the only difference between the two workloads.
#[derive(Clone, Copy)]
pub(super) enum WriteKind {
    /// Each key holds a list, and a write appends to it.
    Append,
    /// Each key holds one integer, and a write replaces it.
    Overwrite,
}

impl WriteKind {
    fn function(self) -> &'static str {
        match self {
            WriteKind::Append => "append",
            WriteKind::Overwrite => "w",
        }
    }
}

pub(super) struct Transactions {
    write_kind: WriteKind,
    keys: KeyPool,
    /// The most steps in a transaction.
    length_max: u64,
    /// Whether a read of a register has returned 0, which causes a warning.
    has_read_zero: bool,
    rng: Rng,
}

impl Transactions {
    pub(super) fn new(
        write_kind: WriteKind,
        keys: KeyPool,
        length_max: usize,
        rng: Rng,
    ) -> Transactions {
        Transactions { write_kind, keys, length_max: length_max as u64, has_read_zero: false, rng }
    }

    /// Checks the type of a value that was read, and gives a missing key one form in the history:
    /// the empty list for a list, and null for a register.
    fn normalize_read(&mut self, value: Value) -> Result<Value, Missing> {
        match self.write_kind {
            WriteKind::Append => match &value {
                Value::Null => Ok(json!([])),
                Value::Array(list) if list.iter().all(Value::is_i64) => Ok(value),
                _ => Err("a list of integers or null for each read"),
            },
            // Programs written for Maelstrom, the origin of these workloads, often return 0 for a
            // missing key, which Maelstrom accepts. Written values start at 1, so 0 can safely be
            // taken as null.
            WriteKind::Overwrite if value == 0 => {
                self.has_read_zero = true;
                Ok(Value::Null)
            }
            WriteKind::Overwrite if value.is_null() || value.is_i64() => Ok(value),
            WriteKind::Overwrite => Err("an integer or null for each read"),
        }
    }
}

/// A transaction that only reads these keys; `None` if there are none.
fn read_only(keys: impl Iterator<Item = u64>) -> Option<Request> {
    let steps: Vec<Value> = keys.map(|key| json!([READ, key, null])).collect();
    if steps.is_empty() {
        return None;
    }
    let request = Request::query("txn", json!({"txn": steps}));
    Some(Request { value: steps.into(), ..request })
}

impl Workload for Transactions {
    fn next(&mut self, _client: usize) -> Request {
        let length = self.rng.between(1, self.length_max);
        let mut steps = Vec::new();
        let mut is_query = false;
        let mut is_update = false;
        for _ in 0..length {
            if self.rng.chance(0.5) {
                let key = self.keys.key_to_read(&mut self.rng);
                steps.push(json!([READ, key, null]));
                is_query = true;
            } else {
                let (key, value) = self.keys.next_write(&mut self.rng);
                steps.push(json!([self.write_kind.function(), key, value]));
                is_update = true;
            }
        }
        let request = Request::update("txn", json!({"txn": steps}), steps.into());
        // A transaction counts as an update only if it writes, and as a query only if it reads.
        Request { is_update, is_query, ..request }
    }

    fn next_read(&mut self, _client: usize) -> Option<Request> {
        let length = self.rng.between(1, self.length_max);
        // A client that only reads looks for stale values, so it prefers keys that have just
        // changed.
        read_only((0..length).map(|_| self.keys.recent_key_to_read(&mut self.rng)))
    }

    /// Returns the transaction for the history: the request's own steps, with the values that were
    /// read. If the reply's steps were recorded instead, a reply that drops or changes one would
    /// look like an anomaly of isolation. Such a reply is reported as malformed.
    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        // The request is our own, so its value is always a list of steps.
        let mut steps = request.value.as_array().cloned().unwrap_or_default();
        let replied_steps: Vec<[Value; 3]> = reply.body.get("txn").ok_or(SAME_STEPS)?;
        if replied_steps.len() != steps.len() {
            return Err(SAME_STEPS);
        }
        for (step, [function, key, value]) in steps.iter_mut().zip(replied_steps) {
            if step[0] != function || step[1] != key {
                return Err(SAME_STEPS);
            }
            if function == READ {
                step[2] = self.normalize_read(value)?;
                continue;
            }
            // The step is a write. The reply need not repeat its value, because the history takes
            // that from the request. But another number contradicts the request.
            if value.is_number() && value != step[2] {
                return Err(SAME_STEPS);
            }
            // `next_read` prefers this key.
            self.keys.last_written = key.as_u64();
        }
        Ok(steps.into())
    }

    /// Reads the client's next keys, as many as a transaction may have. Returns `None` when the
    /// client has read all keys.
    fn final_read(&mut self, client: usize) -> Option<Request> {
        let keys = (0..self.length_max).map_while(|_| self.keys.next_final_key(client));
        Some(Request { is_final: true, ..read_only(keys)? })
    }

    fn repeat_final_reads(&mut self) {
        self.keys.repeat_final_reads();
    }

    fn warning(&self) -> Option<String> {
        if !self.has_read_zero {
            return None;
        }
        Some("reads returned 0, which was taken as null; return null for a missing key".to_owned())
    }
}
