//! Checks a cache against a model of its own, and writes the page:
//! `cargo run --example own_model -- [PAGE.html]`
//!
//! The model is nondeterministic, because a cache may evict a value at any time, and it is
//! partitioned by key. The cache has a bug: a `put` that replaces a value does not update the copy
//! that `get` keeps.

use std::collections::HashMap;
use std::error::Error;

use synod_check::budget::Budget;
use synod_check::custom::{Checker, NondeterministicModel, PowerSet, Recorder};
use synod_check::generate::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Call {
    Put(char, u32),
    Get(char),
}

/// The specification of one key.
struct Entry;

impl NondeterministicModel for Entry {
    type Call = Call;
    type Reply = Option<u32>;
    type State = Option<u32>;

    fn initial(&self) -> Vec<Option<u32>> {
        vec![None]
    }

    fn step(
        &self,
        state: &Option<u32>,
        call: &Call,
        reply: Option<&Option<u32>>,
    ) -> Vec<Option<u32>> {
        match call {
            Call::Put(_, value) => vec![Some(*value), None],
            Call::Get(_) if reply.is_none_or(|reply| reply == state) => vec![*state, None],
            Call::Get(_) => Vec::new(),
        }
    }
}

/// The system under test.
#[derive(Default)]
struct Cache {
    values: HashMap<char, u32>,
    last_hit: Option<(char, u32)>,
}

impl Cache {
    fn apply(&mut self, call: Call) -> Option<u32> {
        match (call, self.last_hit) {
            (Call::Put(key, value), _) => {
                self.values.insert(key, value);
                None
            }
            (Call::Get(key), Some((last, value))) if key == last => Some(value),
            (Call::Get(key), _) => {
                self.last_hit = self.values.get(&key).map(|value| (key, *value));
                self.values.get(&key).copied()
            }
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let (mut cache, mut random, recorder) = (Cache::default(), Random::new(1), Recorder::default());
    for round in 0..100 {
        // Three clients have a call in flight at the same time.
        let calls = [0, 1, 2].map(|client| {
            let key = ['a', 'b', 'c', 'd'][random.below(4)];
            let call = if random.percent(50) {
                Call::Put(key, 3 * round + client)
            } else {
                Call::Get(key)
            };
            (recorder.invoke(client.into(), call), call)
        });
        for (pending, call) in calls {
            pending.complete(cache.apply(call));
        }
    }
    let operations = recorder.finish();

    let value =
        |value: &Option<u32>| value.map_or("nothing".to_string(), |value| value.to_string());
    let checker = Checker::new(&PowerSet(Entry))
        .partition_by(|(Call::Put(key, _) | Call::Get(key))| key.to_string())
        .describe_operation(|call, reply| match call {
            Call::Put(key, new) => format!("put {key}={new}"),
            Call::Get(key) => format!("got {key}={}", reply.map_or("?".to_string(), value)),
        })
        .describe_state(|states| states.iter().map(value).collect::<Vec<String>>().join(" or "));
    let report = checker.check(&operations, &Budget::default())?;
    print!("{}", report.explain());
    if let Some(path) = std::env::args().nth(1) {
        std::fs::write(&path, report.page("cache"))
            .map_err(|error| format!("cannot write {path}: {error}"))?;
    }
    Ok(())
}
