//! Counts the operations that ran at the same time as a conflicting one. Only those can show an
//! anomaly of concurrency.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::{Value, json};

use crate::workloads::Request;

/// How many of the last operations `synod test` compares with a new one, to count the operations
/// that overlap.
const RECENT_OPERATIONS_MAX: usize = 1024;

/// The use of one key by an operation.
struct Access {
    /// `None` stands for all data, as in a set or in a bank's read.
    key: Option<String>,
    is_write: bool,
}

impl Access {
    fn all_of(request: &Request) -> Vec<Access> {
        let body = &request.body;
        let access = |key: &Value, is_write| Access { key: Some(key.to_string()), is_write };
        if let Some(steps) = body["txn"].as_array() {
            return steps.iter().map(|step| access(&step[1], step[0] != "r")).collect();
        }
        if let Some(offsets) = body["offsets"].as_object() {
            return offsets.keys().map(|key| access(&json!(key), false)).collect();
        }
        if request.kind == "transfer" {
            return vec![access(&body["from"], true), access(&body["to"], true)];
        }
        vec![Access { key: body.get("key").map(Value::to_string), is_write: request.is_update }]
    }

    fn conflicts_with(&self, other: &Access) -> bool {
        let shares_key = self.key.is_none() || other.key.is_none() || self.key == other.key;
        shares_key && (self.is_write || other.is_write)
    }
}

struct Operation {
    endpoint: usize,
    sent: Duration,
    received: Duration,
    accesses: Vec<Access>,
    overlaps: bool,
}

/// Counts the successful operations that ran at the same time as another one that conflicts with
/// them.
#[derive(Default)]
pub(super) struct Overlaps {
    /// The last operations, in the order of their replies.
    recent: VecDeque<Operation>,
    pub(super) count: u64,
}

impl Overlaps {
    pub(super) fn record(
        &mut self,
        endpoint: usize,
        request: &Request,
        sent: Duration,
        received: Duration,
    ) {
        let accesses = Access::all_of(request);
        let mut overlaps = false;
        for earlier in self.recent.iter_mut().rev().take_while(|earlier| earlier.received > sent) {
            // A request may only have waited in the input of its client process. It has certainly
            // run at the same time as another request of that process only if it was overtaken.
            if earlier.endpoint == endpoint && earlier.sent <= sent {
                continue;
            }
            if accesses
                .iter()
                .any(|own| earlier.accesses.iter().any(|other| own.conflicts_with(other)))
            {
                overlaps = true;
                self.count += u64::from(!earlier.overlaps);
                earlier.overlaps = true;
            }
        }
        self.count += u64::from(overlaps);
        if self.recent.len() == RECENT_OPERATIONS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(Operation { endpoint, sent, received, accesses, overlaps });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two operations overlap only at the same time, with a write to a common key, and not in one
    /// client's queue.
    #[test]
    fn only_conflicting_concurrent_operations_count() {
        let cases = [
            ("a read during an append", 1, json!(["r", 1, null]), 2, 2),
            ("another key", 1, json!(["append", 2, 1]), 2, 0),
            ("after the first reply", 1, json!(["r", 1, null]), 6, 0),
            ("queued in the same process", 0, json!(["r", 1, null]), 2, 0),
            ("overtaken in the same process", 0, json!(["r", 1, null]), 0, 2),
        ];
        let time = Duration::from_millis;
        for (name, endpoint, step, sent, expected) in cases {
            let mut overlaps = Overlaps::default();
            overlaps.record(
                0,
                &Request::new("txn", json!({"txn": [["append", 1, 1]]})),
                time(1),
                time(5),
            );
            overlaps.record(
                endpoint,
                &Request::new("txn", json!({"txn": [step]})),
                time(sent),
                time(9),
            );
            assert_eq!(overlaps.count, expected, "{name}");
        }
    }
}
