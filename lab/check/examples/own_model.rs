//! Shows how to check a system against a model that you write yourself. The system here is a cache.
//!
//! `cargo run --example own_model -- [PAGE.html]`
//!
//! There are three steps: write the model ([`KeyModel`]), record the calls of the real system
//! ([`record_history`]), and give both to a [`Checker`]. The cache has a bug, so the checker prints
//! a counter-example. With an argument, it also draws it as an HTML page.
//!
//! The model is *nondeterministic*: a cache may evict a value at any time, so a call can lead to
//! several states. [`PowerSet`] makes an ordinary model of it, whose state is the set of all states
//! that are still possible. After `put a=1` that set is "1 or nothing". If `get a` then returns
//! nothing, only "nothing" remains, and a later `get a` must not return 1.

#[path = "../tests/check/referees/mod.rs"]
mod referees;

use std::collections::HashMap;
use std::error::Error;

use crate::referees::generate::Random;
use synod_check::budget::Budget;
use synod_check::custom::{Checker, NondeterministicModel, Operation, PowerSet, Recorder};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Call {
    Put(char, u32),
    Get(char),
}

/// A key's value, or `None` if the key is not cached. It is also the reply to a call; a `put`
/// always replies `None`.
type Cached = Option<u32>;

/// The specification of one key. Keys are independent, so the checker can take them one at a time,
/// which is much cheaper than taking all together.
struct KeyModel;

impl NondeterministicModel for KeyModel {
    type Call = Call;
    type Reply = Cached;
    type State = Cached;

    fn initial(&self) -> Vec<Cached> {
        vec![None]
    }

    /// Returns every state that can follow the call. The value may be evicted right after any call,
    /// so `None` is always among them. No state at all means that the reply is impossible.
    fn step(&self, state: &Cached, call: &Call, reply: Option<&Cached>) -> Vec<Cached> {
        match call {
            Call::Put(_, value) => vec![Some(*value), None],
            Call::Get(_) => {
                // A call without a reply, as after a timeout, fits every state.
                let is_possible = reply.is_none_or(|reply| reply == state);
                if is_possible { vec![*state, None] } else { Vec::new() }
            }
        }
    }
}

/// The system under test.
#[derive(Default)]
struct Cache {
    values: HashMap<char, u32>,
    /// A copy of the key and value that the last `get` found, to answer a repeated `get` faster.
    last_hit: Option<(char, u32)>,
}

impl Cache {
    fn apply(&mut self, call: Call) -> Cached {
        match call {
            Call::Put(key, value) => {
                // The bug: `last_hit` keeps the key's old value.
                self.values.insert(key, value);
                None
            }
            Call::Get(key) => {
                if let Some((last_key, value)) = self.last_hit
                    && last_key == key
                {
                    return Some(value);
                }
                let found = self.values.get(&key).copied();
                self.last_hit = found.map(|value| (key, value));
                found
            }
        }
    }
}

/// Runs random calls against the cache, and records when each was invoked and completed.
fn record_history() -> Vec<Operation<Call, Cached>> {
    const CLIENTS: u32 = 3;
    const KEYS: [char; 4] = ['a', 'b', 'c', 'd'];

    let mut cache = Cache::default();
    let mut random = Random::new(1);
    let recorder = Recorder::default();
    for round in 0..100 {
        // All clients invoke their calls before any completes, so the calls are concurrent.
        let mut in_flight = Vec::new();
        for client in 0..CLIENTS {
            let key = KEYS[random.below(KEYS.len())];
            // Every `put` has its own value, so that a `get` identifies the `put` that it saw.
            let value = CLIENTS * round + client;
            let call = if random.percent(50) { Call::Put(key, value) } else { Call::Get(key) };
            let pending = recorder.invoke(client.into(), call);
            in_flight.push((pending, call));
        }
        for (pending, call) in in_flight {
            pending.complete(cache.apply(call));
        }
    }
    recorder.finish()
}

fn describe_value(value: &Cached) -> String {
    match value {
        Some(value) => value.to_string(),
        None => "nothing".to_string(),
    }
}

fn describe_operation(call: &Call, reply: Option<&Cached>) -> String {
    match (call, reply) {
        (Call::Put(key, value), _) => format!("put {key}={value}"),
        (Call::Get(key), Some(value)) => format!("got {key}={}", describe_value(value)),
        (Call::Get(key), None) => format!("got {key}=?"),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let operations = record_history();
    // The descriptions do not affect the verdict. They are the words of the explanation.
    let checker = Checker::new(&PowerSet(KeyModel))
        .partition_by(|(Call::Put(key, _) | Call::Get(key))| key.to_string())
        .describe_operation(describe_operation)
        .describe_state(|states| {
            let values: Vec<String> = states.iter().map(describe_value).collect();
            values.join(" or ")
        });
    let report = checker.check(&operations, &Budget::default())?;
    print!("{}", report.explain());
    if let Some(path) = std::env::args().nth(1) {
        std::fs::write(&path, report.page("cache"))
            .map_err(|error| format!("cannot write {path}: {error}"))?;
    }
    Ok(())
}
