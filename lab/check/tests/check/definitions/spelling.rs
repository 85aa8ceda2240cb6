//! The ways in which recorders write the same history: their names for clients and keys, their
//! numbers, and what they write between the operations. None of them may change a verdict.

use serde_json::{Value as Json, json};
use synod_check::history::{ModelKind, is_local};

use super::generate::Case;
use crate::referees::generate::Random;

pub(super) struct Spelling {
    clients: Vec<Json>,
    keys: [Json; 2],
    /// Whether events have `[key value]` instead of a field for the key.
    pub(super) has_keys_in_values: bool,
    /// Whether a compare-and-set with such a key is `[key expected new]`.
    pub(super) has_flat_cas: bool,
    /// What follows the digits of a whole number in a completion in EDN.
    pub(super) number_suffix: &'static str,
    /// Whether notes and events of the nemesis stand between the operations.
    pub(super) has_notes: bool,
}

impl Spelling {
    /// The same operations always get the same spelling.
    pub(super) fn of(case: &Case) -> Spelling {
        let seed = case
            .ops
            .iter()
            .fold(0u64, |seed, op| seed.wrapping_mul(31).wrapping_add(op.end as u64));
        let mut random = Random::new(seed);
        let clients = (0..=case.ops.iter().map(|op| op.process).max().unwrap_or(0))
            .map(|process| name(&mut random, process))
            .collect();
        let keys = [name(&mut random, 0), name(&mut random, 1)];
        // Only the call of a read shows that a pair has a key.
        let may_have_keys_in_values = is_local(case.model)
            && case.model != ModelKind::Versioned
            && case.ops.iter().any(|op| op.f == "read");
        Spelling {
            clients,
            keys,
            has_keys_in_values: may_have_keys_in_values && random.percent(50),
            has_flat_cas: random.percent(50),
            number_suffix: ["", "N", "M", ".0", ".00E0"][random.below(5)],
            has_notes: random.percent(50),
        }
    }

    pub(super) fn client(&self, process: usize) -> &Json {
        &self.clients[process]
    }

    pub(super) fn key(&self, key: &str) -> &Json {
        &self.keys[usize::from(key == "y")]
    }
}

/// A random name. Names with different numbers differ.
fn name(random: &mut Random, number: usize) -> Json {
    let digits = (random.below(1 << 30) << 4 | number) as u64;
    match random.below(6) {
        0 => number.into(),
        1 => (u64::MAX - digits).into(),
        2 => (-1 - digits as i64).into(),
        3 => format!("c-{digits:x}").into(),
        4 => json!(["users", digits]),
        _ => json!({"host": "n1", "thread": digits}),
    }
}
