//! Draws a history that `store` has answered, and then may spoil it. The ranges of times and values
//! are small, so that operations often overlap, and wrong replies are often plausible.

use crate::referees::generate::Random;
use serde_json::{Value as Json, json};
use synod_check::history::ModelKind::{self, *};

use super::files::Format;
use super::store::{Ending, Op, events, list, new_etcd, outcomes, revision, without_lease};

pub(super) struct Case {
    pub(super) model: ModelKind,
    pub(super) format: Format,
    /// Sorted by their start. No two times are equal.
    pub(super) ops: Vec<Op>,
    /// A watch request, its events, and the revision of a final progress notification or null.
    pub(super) watch: Option<[Json; 3]>,
    /// Whether the history lacks the store's first writes. Such a history is not spoilt.
    pub(super) begins_late: bool,
}

struct Generator {
    random: Random,
    model: ModelKind,
    format: Format,
    /// Whether values repeat, and nil is written. Otherwise each operation has its own value.
    repeats: bool,
    /// Whether the history has only plain reads and writes.
    is_plain: bool,
    last_value: i64,
}

impl Generator {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())].clone()
    }

    fn value(&mut self) -> Json {
        self.last_value += 1;
        // Around 10, the order of texts differs from that of numbers.
        let number = if self.repeats { self.pick(&[9, 10, 11]) } else { self.last_value };
        match self.model {
            Register | KeyValue if self.repeats && !self.is_plain && self.random.percent(10) => {
                Json::Null
            }
            KeyValue => char::from(b'a' + number as u8 % 26).to_string().into(),
            PriorityQueue if number % 2 == 1 => json!(number as f64 + 0.5),
            _ => number.into(),
        }
    }

    /// A value that has probably been written.
    fn old_value(&mut self, state: &Json) -> Json {
        let current = if self.model == Versioned { &state[1] } else { state };
        if self.random.percent(60) && !current.is_array() {
            return current.clone();
        }
        let last = self.last_value;
        self.last_value -= 1 + self.random.below(3) as i64;
        let value = self.value();
        self.last_value = last;
        value
    }

    fn call(&mut self, state: &Json, key: &str) -> (&'static str, Json) {
        let functions: &[&str] = match self.model {
            Register | KeyValue | Versioned if self.is_plain => &["read", "write"],
            Register | Versioned => &["read", "read", "read", "write", "write", "cas", "delete"],
            KeyValue => &["read", "read", "read", "write", "append", "cas", "delete"],
            Set if self.is_plain => &["read", "add"],
            Set => &["read", "add", "add", "remove"],
            Counter => &["read", "increment"],
            Queue | Bag | Stack | PriorityQueue if self.is_plain => &["enqueue", "dequeue"],
            Queue | Bag | Stack | PriorityQueue => &["read", "enqueue", "enqueue", "dequeue"],
            Mutex => &["acquire", "acquire", "release"],
            Bank => &["read", "transfer"],
            ListAppend | TxnRegister => &["txn"],
            Etcd => return ("request", self.request(revision(state))),
        };
        let f = self.pick(functions);
        let argument = match f {
            "write" | "append" | "add" | "enqueue" => self.value(),
            "remove" => self.old_value(&json!([])),
            "cas" => json!([self.old_value(&state[key]), self.value()]),
            "increment" => self.pick(&[-1, 1, 2]).into(),
            "transfer" => {
                let [from, to] = self.pick(&[["p", "q"], ["q", "p"]]);
                json!({"from": from, "to": to, "amount": self.pick(&[1, 2])})
            }
            "txn" => {
                let accesses = if self.is_plain { 1 } else { self.pick(&[1, 2, 3]) };
                (0..accesses).map(|_| self.access()).collect()
            }
            _ => Json::Null,
        };
        (f, argument)
    }

    fn access(&mut self) -> Json {
        let key = self.pick(&["x", "y"]);
        let write = if self.model == ListAppend { "append" } else { "w" };
        if self.random.percent(50) {
            json!(["r", key, null])
        } else {
            json!([write, key, self.value()])
        }
    }

    fn request(&mut self, now: i64) -> Json {
        let key = self.pick(&["a", "b", "c"]);
        let near = (now + 1 - self.pick(&[0, 1, 1, 2, 2, 3])).max(1);
        match self.random.below(12) {
            _ if self.is_plain && self.random.percent(50) => json!({"range": {"key": key}}),
            _ if self.is_plain => json!({"put": {"key": key, "value": self.value()}}),
            0 | 1 => json!({"compact": {"revision": near}}),
            2 if self.repeats => {
                json!({self.pick(&["lease_grant", "lease_revoke"]): {"id": self.pick(&[1, 2])}})
            }
            3 | 4 => {
                let (target, result, to) = match self.random.below(4) {
                    _ if self.format == Format::Robustness => ("mod", "=", near.into()),
                    0 => ("value", self.pick(&["<", "=", ">", "!="]), self.pick(&[9, 10]).into()),
                    _ => (
                        self.pick(&["mod", "create", "version", "lease"]),
                        self.pick(&["<", "=", ">"]),
                        json!(near - 1),
                    ),
                };
                // etcd refuses a transaction that writes a key twice.
                let [then, otherwise] =
                    [0, 1].map(|_| [self.step("a", near), self.step("b", near)]);
                let compare = json!([{"key": key, "target": target, "result": result, "to": to}]);
                json!({"txn": {"compare": compare, "then": then, "else": otherwise[..self.random.below(3)]}})
            }
            5 if self.format != Format::Robustness => json!({"delete": {"key": key, "end": "z"}}),
            _ => self.step(key, near),
        }
    }

    fn step(&mut self, key: &str, near: i64) -> Json {
        let lease = if self.repeats { self.pick(&[0, 0, 1, 2]) } else { 0 };
        let revision = self.pick(&[0, near, near]);
        match self.random.below(7) {
            0..3 => json!({"put": {"key": key, "value": self.value(), "lease": lease}}),
            3 => json!({"delete": {"key": key}}),
            4 => json!({"range": {"key": key, "revision": revision}}),
            _ => {
                json!({"range": {"key": "a", "end": "z", "revision": revision, "limit": self.pick(&[1, 2, 9])}})
            }
        }
    }

    /// Changes one number, flag or list somewhere in a reply. A `tuple` keeps its length.
    fn spoil(&mut self, json: &mut Json, is_tuple: bool) {
        match json {
            Json::Array(items) if !items.is_empty() => {
                let at = self.random.below(items.len());
                match if is_tuple { 0 } else { self.random.below(6) } {
                    0..3 => self.spoil(&mut items[at], false),
                    3 => _ = items.remove(at),
                    4 => items.push(items[at].clone()),
                    _ => items.swap(0, at),
                }
            }
            Json::Object(fields) if !fields.is_empty() => {
                let (name, field) =
                    fields.iter_mut().nth(self.random.below(usize::MAX) % 7).unzip();
                match (name, field) {
                    (Some(name), Some(field)) => self.spoil(field, name == "replies"),
                    _ => self.spoil(json, is_tuple),
                }
            }
            // 0 and -1 would mean that a number was not recorded.
            Json::Number(_) => {
                *json = json.as_i64().map_or(json!(9), |number| {
                    json!(number + if number > 1 { self.pick(&[-1, 1]) } else { 1 })
                })
            }
            Json::Bool(flag) if self.model != Versioned && self.model != Mutex => *flag = !*flag,
            Json::String(text) if self.model == KeyValue => text.push('j'),
            _ => {}
        }
    }
}

pub(super) fn case(model: ModelKind, format: Format, seed: u64) -> Case {
    // Neighbouring seeds of `Random` give overlapping sequences.
    let mut random = Random::new(Random::new(seed).bits());
    let is_plain =
        format == Format::Textbook || random.percent(if model == Etcd { 20 } else { 45 });
    let repeats = random.percent(40);
    let mut it = Generator { random, model, format, repeats, is_plain, last_value: 4 };
    let count = 3 + it.random.below(if matches!(model, ListAppend | TxnRegister) { 3 } else { 7 });
    let keys = if format == Format::Log || model == Bank {
        &["x"][..]
    } else {
        it.pick(&[&["x"][..], &["x", "y"]])
    };
    let stale_percent = it.pick(&[0, 0, 25, 60]);
    let begins_late = model == Etcd && stale_percent == 0 && it.random.percent(20);
    let has_headers = begins_late || format == Format::Robustness || it.random.percent(90);
    let refusals_have_headers = has_headers && it.random.percent(30);

    // Each operation takes effect at a moment inside its interval. One that times out may do so
    // after later operations of its process.
    let mut clocks = vec![1; 1 + it.random.below(3)];
    let mut planned = Vec::new();
    for index in 0..count as i64 {
        let process = it.random.below(clocks.len());
        let start = clocks[process] + it.random.below(5) as i64;
        let end = start + 1 + it.random.below(7) as i64;
        clocks[process] = end + 1;
        let ending = match it.random.below(16) {
            0..3 if format.has_timeouts() => Ending::TimedOut,
            3 if format.has_failures() => Ending::Failed,
            _ => Ending::Answered,
        };
        let last = if ending == Ending::TimedOut { end + 12 } else { end };
        let moment = start + it.random.below((last - start) as usize) as i64;
        let [start, end] = [start, end].map(|time| 16 * time + index);
        planned.push((
            moment,
            Op {
                process,
                start,
                end,
                ending,
                f: "read",
                key: it.pick(keys),
                argument: Json::Null,
                reply: Json::Null,
            },
        ));
    }
    if model == Etcd {
        // This request shows whether the store is new.
        planned.insert(
            0,
            (
                0,
                Op {
                    process: 3,
                    start: 0,
                    end: 1,
                    ending: Ending::Answered,
                    ..planned[0].1.clone()
                },
            ),
        );
    }
    planned.sort_by_key(|(moment, _)| *moment);

    let mut states = vec![match model {
        Etcd => new_etcd(&[1]),
        Bank => json!({"x": {"p": 5, "q": 5}}),
        _ => json!({}),
    }];
    for index in 0..if begins_late { 20 } else { 0 } {
        let request = json!({"put": {"key": it.pick(&["a", "b", "bb"]), "value": index}});
        states = vec![
            outcomes(model, &states[0], &Op { argument: request, ..planned[0].1.clone() })
                .remove(0)
                .1,
        ];
    }
    let mut ops: Vec<Op> = Vec::new();
    for (moment, mut op) in planned {
        let mut state = states[states.len() - 1].clone();
        if model == Etcd && moment > 0 && it.random.percent(8) {
            state = without_lease(&state, &it.pick(&[1, 2]).into());
        }
        (op.f, op.argument) = if moment == 0 {
            ("request", json!({"range": {"key": "z"}}))
        } else {
            it.call(&state, op.key)
        };
        // A stale replica answers from an earlier state.
        let seen = if it.random.percent(stale_percent) { it.pick(&states) } else { state.clone() };
        let (Some((reply, _)), Some((_, after))) = (
            outcomes(model, &seen, &op).into_iter().next(),
            outcomes(model, &state, &op).into_iter().next(),
        ) else {
            continue;
        };
        op.reply = reply;
        // A faulty store answers a transaction's last access from another state than the others.
        if op.f == "txn" && it.random.percent(stale_percent) {
            let other = list(&outcomes(model, &it.pick(&states), &op)[0].0);
            op.reply[other.len() - 1] = other[other.len() - 1].clone();
        }
        let has_effect = it.random.percent(match op.ending {
            Ending::Answered => 100,
            Ending::TimedOut => 70,
            Ending::Failed => stale_percent,
        });
        states.push(if has_effect { after } else { state });
        ops.push(op);
    }

    let last = &states[states.len() - 1];
    let mut watch = None;
    if model == Etcd && format == Format::Lines && has_headers && it.random.percent(50) {
        let request = json!({"key": "a", "end": it.pick(&["b", "z"]), "revision": it.pick(&[2, 3]), "previous": true});
        let progress = if it.random.percent(50) { revision(last).into() } else { Json::Null };
        // The events of an unnamed key would name it.
        watch = (!begins_late)
            .then(|| [request.clone(), events(last, &request, revision(last)).into(), progress]);
    }
    let victim = it.random.below(ops.len().max(1));
    match (it.random.below(10), &mut watch) {
        _ if begins_late || ops.is_empty() || ops[victim].start == 0 => {}
        (0..4, Some([_, events, _])) => it.spoil(events, false),
        (4, Some([_, _, progress])) => it.spoil(progress, false),
        (5, _) if model == Etcd => {
            ops[victim].reply = json!({"error": it.pick(&["compacted", "future"])})
        }
        (0..4, _) => {
            it.spoil(&mut ops[victim].reply, matches!(model, Versioned | ListAppend | TxnRegister))
        }
        _ => {}
    }
    for op in &mut ops {
        let is_refusal = op.reply.get("error").is_some();
        if let Some(reply) = op.reply.as_object_mut()
            && !(if is_refusal { refusals_have_headers } else { has_headers })
        {
            reply.remove("revision");
        }
        format.drop_unwritable(op);
    }
    ops.sort_by_key(|op| op.start);
    Case { model, format, ops, watch, begins_late }
}

/// The accesses of a transaction, with the results of its reads if it was answered.
pub(super) fn accesses(op: &Op) -> Vec<Json> {
    let mut accesses = list(&op.argument);
    for (access, result) in accesses.iter_mut().zip(list(&op.reply)) {
        if access[0] == "r" && op.is_answered() {
            access[2] = result;
        }
    }
    accesses
}
