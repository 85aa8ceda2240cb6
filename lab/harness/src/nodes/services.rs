//! The services that nodes can call: three key-value stores of different consistency, and a
//! timestamp oracle. Their names, requests and guarantees are those of Maelstrom's services.
//!
//! | service | guarantee | how |
//! |---|---|---|
//! | `lin-kv` | linearizable | one map; calls are executed one at a time |
//! | `seq-kv` | sequentially consistent | [`Sequential`] |
//! | `lww-kv` | eventually consistent, the last write wins | [`Replicated`] |
//! | `lin-tso` | increasing integers | a counter |
//!
//! The weak stores show their anomalies on purpose, so that a node that relies on more than their
//! guarantee fails. Keys and values stay JSON text, which keeps integers of any length exact.
//!
//! A faulty node may store data without end. So each call also returns how much memory it has
//! added, and the run ends with a verdict against that node when the total passes a limit.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use serde_json::json;
use synod_core::Rng;

use super::address::{Address, SERVICES};
use crate::message::{Object, canonical};

/// How many bytes the nodes of `synod test` may keep in its key-value services.
pub(super) const STORED_BYTES_MAX: usize = 256 << 20;

/// How many updates behind a caller of `seq-kv` can be. A higher number would allow staler reads,
/// but each call searches that many updates.
const STALE_UPDATES: usize = 32;

/// How many replicas `lww-kv` simulates. With more, a write would take longer to reach them all.
const LWW_REPLICAS: usize = 5;

/// The most steps of gossip that a key of `lww-kv` catches up on in one call. In a step, one
/// replica passes its value to another. It bounds the cost of the call, and after so many steps the
/// replicas almost certainly agree.
const GOSSIP_STEPS: u64 = 200;

/// A high estimate of what a stored key takes in memory besides its text. It lets a flood of tiny
/// keys reach the limit on memory too.
const OVERHEAD_BYTES: usize = 384;

/// Error codes of Maelstrom's protocol.
const NOT_SUPPORTED: u32 = 10;
const MALFORMED: u32 = 12;
const NO_SUCH_KEY: u32 = 20;
const PRECONDITION_FAILED: u32 = 22;

/// A value as JSON text; `None` if the key does not exist.
type Stored = Option<Rc<str>>;

/// The fields of a reply as JSON text, without the braces and without `in_reply_to`.
type ReplyFields = String;

/// By how many bytes a call has changed the memory that a store takes.
type Growth = isize;

enum Operation<'a> {
    Read,
    Write(&'a str),
    /// A compare-and-set. With `creates`, it also succeeds if the key does not exist.
    Cas {
        from: &'a str,
        to: &'a str,
        creates: bool,
    },
}

impl Operation<'_> {
    /// Returns the reply for a key with the value `current`, and the key's new value if the
    /// operation writes one.
    fn apply(&self, current: &Stored) -> (ReplyFields, Option<Rc<str>>) {
        match (self, current) {
            (Operation::Read, Some(value)) => {
                (format!(r#""type":"read_ok","value":{value}"#), None)
            }
            (Operation::Write(value), _) => (success("write"), Some((*value).into())),
            (Operation::Cas { to, creates: true, .. }, None) => {
                (success("cas"), Some((*to).into()))
            }
            (Operation::Cas { from, to, .. }, Some(value)) => {
                if are_equal(from, value) {
                    return (success("cas"), Some((*to).into()));
                }
                (error(PRECONDITION_FAILED, &format!("current value {value} is not {from}")), None)
            }
            (_, None) => (error(NO_SUCH_KEY, "key does not exist"), None),
        }
    }
}

fn success(request_type: &str) -> ReplyFields {
    format!(r#""type":"{request_type}_ok""#)
}

fn error(code: u32, text: &str) -> ReplyFields {
    format!(r#""type":"error","code":{code},"text":{}"#, json!(text))
}

fn are_equal(json: &str, other: &str) -> bool {
    canonical(json) == canonical(other)
}

/// The memory that a key with this value takes.
fn size(key: &str, value: &Stored) -> isize {
    match value {
        Some(value) => (key.len() + value.len() + OVERHEAD_BYTES) as isize,
        None => 0,
    }
}

/// The growth from writing `new` over `old`. It is 0 if nothing is written.
fn growth(key: &str, old: &Stored, new: &Option<Rc<str>>) -> Growth {
    if new.is_some() { size(key, new) - size(key, old) } else { 0 }
}

/// `seq-kv`: each caller moves forward through the recent states at its own pace.
///
/// Each update creates a new *version* of the store. A call sees a random version between its
/// caller's last one and the newest. If the call changes nothing there, it is answered from that
/// past. Otherwise it is executed on the newest version. So after n1 writes 1 and then 2, n2 may
/// read 1, 1, 2, but never 2, 1. Only the last [`STALE_UPDATES`] updates are remembered, so a
/// caller that is further behind skips forward.
#[derive(Default)]
struct Sequential {
    /// The values in the newest version. Older versions are reconstructed with `undo`.
    current: HashMap<String, Rc<str>>,
    /// The newest version, which is the number of all updates.
    version: usize,
    /// The latest updates, oldest first: each key with the value that its update replaced.
    undo: VecDeque<(String, Stored)>,
    /// The version that each caller has seen last.
    seen: HashMap<Address, usize>,
}

impl Sequential {
    fn call(
        &mut self,
        caller: Address,
        key: String,
        operation: &Operation<'_>,
        rng: &mut Rng,
    ) -> (ReplyFields, Growth) {
        // Draw the version that this call sees. It must not be older than the caller's last one,
        // nor than the oldest one that `undo` can reconstruct.
        let oldest = self.version - self.undo.len();
        let seen = self.seen.entry(caller).or_default();
        let earliest_allowed = oldest.max(*seen);
        *seen = rng.between(earliest_allowed as u64, self.version as u64) as usize;

        // Find the key's value in that version. `undo[i]` is the update that followed the version
        // `oldest + i`. The first later update of the key holds the value that it replaced. Without
        // such an update, the value has not changed since.
        let current = self.current.get(&key).cloned();
        let mut later_updates = self.undo.iter().skip(*seen - oldest);
        let past = match later_updates.find(|(updated, _)| *updated == key) {
            Some((_, replaced)) => replaced,
            None => &current,
        };
        // An operation that changes nothing can be ordered in the past. Any other is applied again,
        // to the newest version, because other callers may have seen the versions in between.
        let (reply, new) = operation.apply(past);
        let changes_value = match (past, &new) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(past), Some(new)) => !are_equal(past, new),
        };
        if !changes_value {
            return (reply, 0);
        }

        let (reply, new) = operation.apply(&current);
        // The old values in `undo` are not counted, because their number is bounded.
        let growth = growth(&key, &current, &new);
        if let Some(new) = new {
            self.current.insert(key.clone(), new);
            self.undo.push_back((key, current));
            self.version += 1;
            if self.undo.len() > STALE_UPDATES {
                self.undo.pop_front();
            }
        }
        // The caller has now seen the newest version, even if its compare-and-set has failed there.
        // Its later calls must not see an older one.
        *seen = self.version;
        (reply, growth)
    }
}

/// One replica's copy of a key. The derived order makes the later write win, and breaks a tie by
/// the value, so that all replicas choose the same. The default, with the timestamp 0, is a key
/// that does not exist, and loses to any write.
#[derive(Clone, Default, PartialEq, PartialOrd)]
struct Replica {
    timestamp: u64,
    value: Stored,
}

/// One key of `lww-kv`.
///
/// Each call goes to a random replica. For each call to the service, one random replica gossips to
/// another, which keeps the later of their values. So after a write of 7, reads may return nothing,
/// 7, and nothing again, until all replicas have the 7. Gossiping all keys at every call would be
/// slow, so a key catches up on the steps that it has missed when it is used.
#[derive(Default)]
struct Replicated {
    replicas: [Replica; LWW_REPLICAS],
    /// The value of the service's clock up to which this key has been gossiped.
    gossiped_until: u64,
}

fn random_replica(rng: &mut Rng) -> usize {
    rng.below(LWW_REPLICAS as u64) as usize
}

impl Replicated {
    /// `clock` is the number of calls to the service so far, including this one.
    fn call(
        &mut self,
        clock: u64,
        key: &str,
        operation: &Operation<'_>,
        rng: &mut Rng,
    ) -> (ReplyFields, Growth) {
        let size_before = self.size(key);
        self.gossip(clock, rng);
        let replica = random_replica(rng);
        let (reply, new) = operation.apply(&self.replicas[replica].value);
        if new.is_some() {
            // Adding the replica's number simulates clock skew, so that a later write can lose to
            // an earlier one: call 10 on replica 4 gets 14, and beats call 11 on replica 0.
            self.replicas[replica] = Replica { timestamp: clock + replica as u64, value: new };
        }
        (reply, self.size(key) - size_before)
    }

    /// Makes up for the steps of gossip since the key was last used, one for each call since then.
    fn gossip(&mut self, clock: u64, rng: &mut Rng) {
        let missed_steps = clock - self.gossiped_until;
        self.gossiped_until = clock;
        for _ in 0..missed_steps.min(GOSSIP_STEPS) {
            let from = random_replica(rng);
            let to = random_replica(rng);
            if self.replicas[from] > self.replicas[to] {
                self.replicas[to] = self.replicas[from].clone();
            }
        }
    }

    /// The memory that all its replicas take.
    fn size(&self, key: &str) -> isize {
        self.replicas.iter().map(|replica| size(key, &replica.value)).sum()
    }
}

/// The state of all services of a run. The keys of its maps are [`canonical`].
pub(super) struct Services {
    linearizable: HashMap<String, Rc<str>>,
    sequential: Sequential,
    lww: HashMap<String, Replicated>,
    /// How many calls `lww-kv` has executed.
    lww_clock: u64,
    /// The next answer of `lin-tso`.
    next_timestamp: u64,
    rng: Rng,
    /// An estimate of the memory that the three stores take.
    pub(super) stored_bytes: usize,
}

impl Services {
    pub(super) fn new(rng: Rng) -> Services {
        Services {
            linearizable: HashMap::new(),
            sequential: Sequential::default(),
            lww: HashMap::new(),
            lww_clock: 0,
            next_timestamp: 0,
            rng,
            stored_bytes: 0,
        }
    }

    /// Executes a request, and returns the body of the reply. `service` is a position in
    /// [`SERVICES`]. `caller` is the request's `src`, by which `seq-kv` tells its callers apart.
    pub(super) fn call(&mut self, service: usize, caller: Address, body: &str) -> String {
        let Some(request) = Object::parse(body) else {
            return format!("{{{}}}", error(MALFORMED, "the body must be an object"));
        };
        let fields = match SERVICES[service] {
            "lin-tso" => self.call_oracle(&request),
            store => self.call_store(store, caller, &request),
        };
        // A request without a `msg_id` is answered too, but its reply has no ID to refer to.
        match request.raw("msg_id") {
            Some(id) => format!(r#"{{{fields},"in_reply_to":{id}}}"#),
            None => format!("{{{fields}}}"),
        }
    }

    fn call_oracle(&mut self, request: &Object<'_>) -> ReplyFields {
        if request.text("type").as_deref() != Some("ts") {
            return error(NOT_SUPPORTED, "lin-tso supports only ts");
        }
        let timestamp = self.next_timestamp;
        self.next_timestamp += 1;
        format!(r#""type":"ts_ok","ts":{timestamp}"#)
    }

    fn call_store(&mut self, store: &str, caller: Address, request: &Object<'_>) -> ReplyFields {
        // Maelstrom's services take a missing field for null instead of refusing the request, and a
        // program that works with them must work here. So a write without `value` stores null.
        let field = |name| request.raw(name).unwrap_or("null");
        let operation = match request.text("type").as_deref() {
            Some("read") => Operation::Read,
            Some("write") => Operation::Write(field("value")),
            Some("cas") => Operation::Cas {
                from: field("from"),
                to: field("to"),
                creates: field("create_if_not_exists") == "true",
            },
            _ => {
                return error(NOT_SUPPORTED, &format!("{store} supports only read, write and cas"));
            }
        };
        let key = canonical(field("key"));
        let (reply, growth) = match store {
            "seq-kv" => self.sequential.call(caller, key, &operation, &mut self.rng),
            "lww-kv" => self.call_lww(key, &operation),
            // The only other store is `lin-kv`.
            _ => self.call_linearizable(key, &operation),
        };
        // The growth is negative if a shorter value has replaced a longer one.
        self.stored_bytes = self.stored_bytes.saturating_add_signed(growth);
        reply
    }

    fn call_lww(&mut self, key: String, operation: &Operation<'_>) -> (ReplyFields, Growth) {
        self.lww_clock += 1;
        let mut state = self.lww.remove(&key).unwrap_or_default();
        let result = state.call(self.lww_clock, &key, operation, &mut self.rng);
        // The key is put back only if some replica has a value. An empty entry adds nothing to
        // `stored_bytes`, so reads of ever new keys could otherwise exhaust the memory unnoticed.
        if state.replicas.iter().any(|replica| replica.value.is_some()) {
            self.lww.insert(key, state);
        }
        result
    }

    fn call_linearizable(
        &mut self,
        key: String,
        operation: &Operation<'_>,
    ) -> (ReplyFields, Growth) {
        let current = self.linearizable.get(&key).cloned();
        let (reply, new) = operation.apply(&current);
        let growth = growth(&key, &current, &new);
        if let Some(new) = new {
            self.linearizable.insert(key, new);
        }
        (reply, growth)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn call(services: &mut Services, service: &str, caller: usize, body: &str) -> Value {
        let service = SERVICES.iter().position(|name| *name == service).unwrap();
        serde_json::from_str(&services.call(service, Address::Node(caller), body)).unwrap()
    }

    fn write(services: &mut Services, service: &str, value: i64) {
        call(
            services,
            service,
            0,
            &json!({"type": "write", "key": "x", "value": value}).to_string(),
        );
    }

    /// Reads the key `x`, and returns 0 if the service does not know that key.
    fn read(services: &mut Services, service: &str, caller: usize) -> i64 {
        call(services, service, caller, r#"{"type":"read","key":"x"}"#)["value"]
            .as_i64()
            .unwrap_or(0)
    }

    /// lin-kv compares values by their meaning, keeps long integers, and answers with the
    /// documented error codes.
    #[test]
    fn lin_kv_and_lin_tso_answer_as_documented() {
        let services = &mut Services::new(Rng::new(1));
        for (service, request, field, expected) in [
            ("lin-kv", r#"{"type":"read","key":1}"#, "code", json!(20)),
            ("lin-kv", r#"{"type":"cas","key":1,"from":0,"to":1}"#, "code", json!(20)),
            (
                "lin-kv",
                r#"{"type":"cas","key":1,"to":{"a":1,"b":2},"create_if_not_exists":true}"#,
                "type",
                json!("cas_ok"),
            ),
            ("lin-kv", r#"{"type":"read","key":"1","msg_id":9}"#, "code", json!(20)),
            (
                "lin-kv",
                r#"{"type":"cas","key":1,"from":{"b": 2, "a": 1},"to":100000000000000000000001}"#,
                "type",
                json!("cas_ok"),
            ),
            (
                "lin-kv",
                r#"{"type":"cas","key":1,"from":100000000000000000000002,"to":3}"#,
                "code",
                json!(22),
            ),
            ("lin-kv", r#"{"type":"delete","msg_id":9}"#, "code", json!(10)),
            ("lin-tso", r#"{"type":"ts","msg_id":9}"#, "in_reply_to", json!(9)),
            ("lin-tso", r#"{"type":"ts"}"#, "ts", json!(1)),
        ] {
            assert_eq!(call(services, service, 0, request)[field], expected, "{request}");
        }
    }

    /// A reader of seq-kv sees stale values but never goes back, and a writer sees its own write.
    #[test]
    fn seq_kv_is_stale_but_monotonic() {
        let services = &mut Services::new(Rng::new(1));
        let (mut last, mut stale) = (0, 0);
        for value in 1..200 {
            write(services, "seq-kv", value);
            assert_eq!(read(services, "seq-kv", 0), value);
            let seen = read(services, "seq-kv", 1);
            assert!(seen >= last);
            (last, stale) = (seen, stale + i32::from(seen < value));
        }
        // The bound is loose on purpose: it shows only that stale reads are common.
        assert!(stale > 20, "{stale}");
    }

    /// Reads of lww-kv can go back, and converge once the writes stop.
    #[test]
    fn lww_kv_converges() {
        let services = &mut Services::new(Rng::new(1));
        write(services, "lww-kv", 7);
        let reads: Vec<i64> = (0..300).map(|_| read(services, "lww-kv", 0)).collect();
        assert!(reads.contains(&0) && reads.ends_with(&[7; 100]), "{reads:?}");
    }
}
