//! Counts the operations that ran at the same time as a conflicting one. Only such operations can
//! show an anomaly of concurrency. If a run of servers has none, [`super::exercise`] makes its
//! verdict unknown.
//!
//! Two operations *conflict* if they use a common key, and at least one of them writes it. If an
//! append to key 1 takes from 1 to 5 ms, and a read of key 1 from 2 to 9 ms, both are counted.
//!
//! The method is our own. Operations are recorded in the order of their replies. A new one is
//! compared with the earlier ones, from the newest back to the first that had ended before it was
//! sent. So it costs one comparison for each reply that arrived while it was in flight, and at most
//! [`RECENT_OPERATIONS_MAX`].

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
    fn of_key(key: &Value, is_write: bool) -> Access {
        Access { key: Some(key.to_string()), is_write }
    }

    /// The accesses of a request of any workload. The fields of its body show what kind it is.
    fn all_of(request: &Request) -> Vec<Access> {
        let body = &request.body;
        // A step of a transaction is `[function, key, value]`, and only "r" does not write.
        if let Some(steps) = body["txn"].as_array() {
            return steps.iter().map(|step| Access::of_key(&step[1], step[0] != "r")).collect();
        }
        // In the workload `kafka`, a key is a log. Polls and commits name their logs in `offsets`,
        // and do not change them.
        if let Some(offsets) = body["offsets"].as_object() {
            // The key is quoted as JSON, so that it equals the `key` of a `send` to the same log.
            return offsets.keys().map(|key| Access::of_key(&json!(key), false)).collect();
        }
        // In the workload `bank`, a key is an account, and a transfer changes two.
        if request.kind == "transfer" {
            return vec![Access::of_key(&body["from"], true), Access::of_key(&body["to"], true)];
        }
        // Any other request uses one key, or all data if it names none.
        vec![Access { key: body.get("key").map(Value::to_string), is_write: request.is_update }]
    }

    fn conflicts_with(&self, other: &Access) -> bool {
        let shares_key = self.key.is_none() || other.key.is_none() || self.key == other.key;
        shares_key && (self.is_write || other.is_write)
    }
}

/// Whether any access of one operation conflicts with any access of another.
fn have_conflict(first: &[Access], second: &[Access]) -> bool {
    first.iter().any(|access| second.iter().any(|other| access.conflicts_with(other)))
}

struct Operation {
    /// The client process that has got the request.
    endpoint: usize,
    sent: Duration,
    received: Duration,
    accesses: Vec<Access>,
    /// It is in the count already. An operation counts once, however many others it overlaps.
    is_counted: bool,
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
    /// Adds a successful operation of the client process `endpoint`. Call it in the order of the
    /// replies.
    pub(super) fn record(
        &mut self,
        endpoint: usize,
        request: &Request,
        sent: Duration,
        received: Duration,
    ) {
        let accesses = Access::all_of(request);
        let mut overlaps = false;
        for earlier in self.recent.iter_mut().rev() {
            // This operation had ended before the new one began, and so had all older ones.
            if earlier.received <= sent {
                break;
            }
            // Two requests can be in flight together without running together: a client process may
            // have left the second in its input until the first was done. So two requests of one
            // process count only if the one that was sent later was answered first.
            let may_have_queued = earlier.endpoint == endpoint && earlier.sent <= sent;
            if may_have_queued || !have_conflict(&accesses, &earlier.accesses) {
                continue;
            }
            overlaps = true;
            if !earlier.is_counted {
                earlier.is_counted = true;
                self.count += 1;
            }
        }
        if overlaps {
            self.count += 1;
        }
        // Forgetting the oldest operation can only make the count too low, so it never lets a run
        // pass wrongly.
        if self.recent.len() == RECENT_OPERATIONS_MAX {
            self.recent.pop_front();
        }
        let operation = Operation { endpoint, sent, received, accesses, is_counted: overlaps };
        self.recent.push_back(operation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two operations overlap only at the same time, with a write to a common key, and not in one
    /// client's queue.
    #[test]
    fn only_conflicting_concurrent_operations_count() {
        // The first operation is an append to key 1 by process 0, from 1 to 5 ms. Each case has a
        // name; the process, the step and the start of a second operation, which ends at 9 ms; and
        // the expected count.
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
