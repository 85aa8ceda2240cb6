//! The services that nodes can call: three key-value stores of different consistency, and a
//! timestamp oracle.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use serde_json::{Value, json};
use synod_core::Rng;

use super::address::{Address, SERVICES};
use crate::message::Object;

/// How many bytes the nodes of `synod test` may keep in its key-value services.
pub(super) const STORED_BYTES_MAX: usize = 256 << 20;

/// How many updates behind a caller of `seq-kv` can be.
const STALE_UPDATES: usize = 32;

const LWW_REPLICAS: usize = 5;

/// What a stored key takes in memory besides its text, at most.
const OVERHEAD_BYTES: usize = 384;

/// A value as JSON text; `None` if the key does not exist.
type Stored = Option<Rc<str>>;

enum Operation<'a> {
    Read,
    Write(&'a str),
    Cas { from: &'a str, to: &'a str, creates: bool },
}

impl Operation<'_> {
    /// The fields of the reply, and the new value if there is one.
    fn apply(&self, current: &Stored) -> (String, Stored) {
        let done = |kind: &str, value: &str| (format!(r#""type":"{kind}_ok""#), Some(value.into()));
        match (self, current) {
            (Operation::Read, Some(value)) => {
                (format!(r#""type":"read_ok","value":{value}"#), None)
            }
            (Operation::Write(value), _) => done("write", value),
            (Operation::Cas { to, creates: true, .. }, None) => done("cas", to),
            (Operation::Cas { from, to, .. }, Some(value))
                if canonical(from) == canonical(value) =>
            {
                done("cas", to)
            }
            (Operation::Cas { from, .. }, Some(value)) => {
                (error(22, &format!("current value {value} is not {from}")), None)
            }
            (_, None) => (error(20, "key does not exist"), None),
        }
    }
}

fn error(code: u32, text: &str) -> String {
    format!(r#""type":"error","code":{code},"text":{}"#, json!(text))
}

/// A text that is the same for equal JSON values, whatever their spacing and order of fields.
fn canonical(json: &str) -> String {
    match serde_json::from_str(json) {
        Ok(Value::Number(_)) | Err(_) => json.to_owned(),
        Ok(value) => Value::to_string(&value),
    }
}

/// `seq-kv`: each caller moves forward through the recent states at its own pace.
#[derive(Default)]
struct Sequential {
    current: HashMap<String, Rc<str>>,
    version: usize,
    /// The latest updates, each with the value that it replaced.
    undo: VecDeque<(String, Stored)>,
    seen: HashMap<Address, usize>,
}

impl Sequential {
    fn call(
        &mut self,
        caller: Address,
        key: String,
        operation: &Operation<'_>,
        rng: &mut Rng,
    ) -> (String, Growth) {
        let oldest = self.version - self.undo.len();
        let seen = self.seen.entry(caller).or_default();
        *seen = rng.between(oldest.max(*seen) as u64, self.version as u64) as usize;
        let current = self.current.get(&key).cloned();
        let later_update =
            self.undo.iter().skip(*seen - oldest).find(|(updated, _)| *updated == key);
        let past = later_update.map_or(&current, |(_, before)| before);
        // An operation that changes nothing can be ordered in the past.
        let (reply, new) = operation.apply(past);
        if new.is_none_or(|new| {
            past.as_deref().is_some_and(|past| canonical(past) == canonical(&new))
        }) {
            return (reply, 0);
        }
        let (reply, new) = operation.apply(&current);
        let growth = growth(&key, &current, &new);
        if let Some(new) = new {
            self.current.insert(key.clone(), new);
            self.undo.push_back((key, current));
            self.version += 1;
            if self.undo.len() > STALE_UPDATES {
                self.undo.pop_front();
            }
        }
        *seen = self.version;
        (reply, growth)
    }
}

/// One key of `lww-kv`: each replica's timestamp and value.
#[derive(Default)]
struct Replicated {
    replicas: [(u64, Stored); LWW_REPLICAS],
    gossiped: u64,
}

impl Replicated {
    /// One pair of replicas gossips for each request to the service. A key catches up on that when
    /// it is used.
    fn call(
        &mut self,
        clock: u64,
        key: &str,
        operation: &Operation<'_>,
        rng: &mut Rng,
    ) -> (String, Growth) {
        let mut any = || rng.below(LWW_REPLICAS as u64) as usize;
        let size = |replicas: &[(u64, Stored)]| {
            replicas.iter().map(|(_, value)| growth(key, &None, value)).sum::<Growth>()
        };
        let before = size(&self.replicas);
        for _ in 0..(clock - std::mem::replace(&mut self.gossiped, clock)).min(200) {
            let (from, to) = (any(), any());
            if self.replicas[from] > self.replicas[to] {
                self.replicas[to] = self.replicas[from].clone();
            }
        }
        let replica = any();
        let (reply, new) = operation.apply(&self.replicas[replica].1);
        if new.is_some() {
            // The replicas' clocks differ a little.
            self.replicas[replica] = (clock + replica as u64, new);
        }
        (reply, size(&self.replicas) - before)
    }
}

/// A change of the stored bytes.
type Growth = isize;

fn growth(key: &str, old: &Stored, new: &Stored) -> Growth {
    let size = |value: &Stored| {
        value.as_ref().map_or(0, |value| key.len() + value.len() + OVERHEAD_BYTES) as isize
    };
    if new.is_some() { size(new) - size(old) } else { 0 }
}

pub(super) struct Services {
    linearizable: HashMap<String, Rc<str>>,
    sequential: Sequential,
    lww: HashMap<String, Replicated>,
    lww_clock: u64,
    timestamp: u64,
    rng: Rng,
    pub(super) stored_bytes: usize,
}

impl Services {
    pub(super) fn new(rng: Rng) -> Services {
        let (linearizable, sequential, lww) = Default::default();
        Services { linearizable, sequential, lww, lww_clock: 0, timestamp: 0, rng, stored_bytes: 0 }
    }

    /// The body of a service's reply.
    pub(super) fn call(&mut self, service: usize, caller: Address, body: &str) -> String {
        let Some(request) = Object::parse(body) else {
            return format!("{{{}}}", error(12, "the body must be an object"));
        };
        let fields = self.answer(SERVICES[service], caller, &request);
        match request.raw("msg_id") {
            Some(id) => format!(r#"{{{fields},"in_reply_to":{id}}}"#),
            None => format!("{{{fields}}}"),
        }
    }

    fn answer(&mut self, service: &str, caller: Address, request: &Object<'_>) -> String {
        let field = |name| request.raw(name).unwrap_or("null");
        let operation = match (service, request.text("type").as_deref()) {
            ("lin-tso", Some("ts")) => {
                self.timestamp += 1;
                return format!(r#""type":"ts_ok","ts":{}"#, self.timestamp - 1);
            }
            ("lin-tso", _) => return error(10, "lin-tso supports only ts"),
            (_, Some("read")) => Operation::Read,
            (_, Some("write")) => Operation::Write(field("value")),
            (_, Some("cas")) => Operation::Cas {
                from: field("from"),
                to: field("to"),
                creates: field("create_if_not_exists") == "true",
            },
            _ => return error(10, &format!("{service} supports only read, write and cas")),
        };
        let key = canonical(field("key"));
        let (reply, growth) = match service {
            "seq-kv" => self.sequential.call(caller, key, &operation, &mut self.rng),
            "lww-kv" => {
                self.lww_clock += 1;
                let mut state = self.lww.remove(&key).unwrap_or_default();
                let result = state.call(self.lww_clock, &key, &operation, &mut self.rng);
                if state.replicas.iter().any(|(_, value)| value.is_some()) {
                    self.lww.insert(key, state);
                }
                result
            }
            _ => {
                let current = self.linearizable.get(&key).cloned();
                let (reply, new) = operation.apply(&current);
                let growth = growth(&key, &current, &new);
                self.linearizable.extend(new.map(|new| (key, new)));
                (reply, growth)
            }
        };
        self.stored_bytes = self.stored_bytes.saturating_add_signed(growth);
        reply
    }
}

#[cfg(test)]
mod tests {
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
