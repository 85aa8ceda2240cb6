//! The txn-list-append and txn-rw-register workloads: short transactions of reads, and of appends
//! or writes.

use serde_json::{Value, json};
use synod_core::Rng;

use super::keys::KeyPool;
use super::workload::{Missing, Reply, Request, Workload};

pub(super) struct Transactions {
    /// `append` or `w`.
    write: &'static str,
    keys: KeyPool,
    length_max: u64,
    has_read_zero: bool,
    rng: Rng,
}

impl Transactions {
    pub(super) fn new(
        write: &'static str,
        keys: KeyPool,
        length_max: usize,
        rng: Rng,
    ) -> Transactions {
        Transactions { write, keys, length_max: length_max as u64, has_read_zero: false, rng }
    }

    fn value_read(&mut self, value: Value) -> Result<Value, Missing> {
        match (self.write, &value) {
            ("append", Value::Null) => Ok(json!([])),
            ("append", Value::Array(list)) if list.iter().all(Value::is_i64) => Ok(value),
            ("append", _) => Err("a list of integers or null for each read"),
            // No write has this value. Maelstrom accepts it for a missing key, and many programs
            // rely on that.
            _ if value == 0 => {
                self.has_read_zero = true;
                Ok(Value::Null)
            }
            _ if value.is_null() || value.is_i64() => Ok(value),
            _ => Err("an integer or null for each read"),
        }
    }
}

/// A transaction that reads these keys; `None` if there are none.
fn read(keys: impl Iterator<Item = u64>) -> Option<Request> {
    let steps: Vec<Value> = keys.map(|key| json!(["r", key, null])).collect();
    if steps.is_empty() {
        return None;
    }
    let request = Request::query("txn", json!({"txn": steps}));
    Some(Request { value: steps.into(), ..request })
}

impl Workload for Transactions {
    fn next(&mut self, _client: usize) -> Request {
        let (mut steps, mut is_update) = (Vec::new(), false);
        for _ in 0..self.rng.between(1, self.length_max) {
            if self.rng.chance(0.5) {
                steps.push(json!(["r", self.keys.read(&mut self.rng), null]));
            } else {
                let (key, value) = self.keys.write(&mut self.rng);
                steps.push(json!([self.write, key, value]));
                is_update = true;
            }
        }
        let is_query = steps.iter().any(|step| step[0] == "r");
        Request {
            is_update,
            is_query,
            ..Request::update("txn", json!({"txn": steps}), steps.into())
        }
    }

    fn next_read(&mut self, _client: usize) -> Option<Request> {
        let length = self.rng.between(1, self.length_max);
        read((0..length).map(|_| self.keys.read_recent(&mut self.rng)))
    }

    fn result(
        &mut self,
        _client: usize,
        request: &Request,
        reply: &Reply<'_>,
    ) -> Result<Value, Missing> {
        const STEPS: Missing = "the steps of the request, in their order, in \"txn\"";
        let mut steps = request.value.as_array().cloned().unwrap_or_default();
        let answered = reply
            .body
            .get::<Vec<[Value; 3]>>("txn")
            .filter(|it| it.len() == steps.len())
            .ok_or(STEPS)?;
        for (step, [function, key, value]) in steps.iter_mut().zip(answered) {
            let writes_other_value = function != "r" && value.is_number() && value != step[2];
            if step[0] != function || step[1] != key || writes_other_value {
                return Err(STEPS);
            }
            if function == "r" {
                step[2] = self.value_read(value)?;
            } else {
                self.keys.last_written = key.as_u64();
            }
        }
        Ok(steps.into())
    }

    fn final_read(&mut self, client: usize) -> Option<Request> {
        let request = read((0..self.length_max).map_while(|_| self.keys.final_read(client)))?;
        Some(Request { is_final: true, ..request })
    }

    fn repeat_final_reads(&mut self) {
        self.keys.repeat_final_reads();
    }

    fn warning(&self) -> Option<String> {
        self.has_read_zero.then(|| {
            "reads returned 0, which was taken as null; return null for a missing key".to_owned()
        })
    }
}
