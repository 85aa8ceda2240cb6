//! Chooses the requests of the store's clients.

use std::collections::BTreeMap;

use synod_core::{Order, Rng};
use synod_sim::family::{Family, Finality};
use synod_sim::swarm::WORKLOADS;
use synod_sim::world::Plan;

use super::{Answer, Ask, Ended, Record, quotas};

/// The requests that clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Vocabulary {
    /// All requests of the store.
    Store,
    /// Reads, writes and deletions, for protocols that may undo decisions.
    Registers,
    /// Requests that make sense without a total order: see [`Ask::as_causal`].
    Causal,
}

/// A mix of requests. Each has its own weights, so that rare requests are frequent in some seeds.
#[derive(Clone, Copy)]
struct Mix {
    /// The weights, out of a thousand, of get, put, delete, swap, both, compact, grant, put with a
    /// lease, renew, revoke, and look.
    weights: [u64; 11],
    /// The longest lease, in seconds.
    ttl_max: u64,
}

const TYPICAL: Mix = Mix { weights: [440, 290, 70, 80, 40, 10, 20, 20, 20, 4, 6], ttl_max: 5 };
/// Mostly reads, which show stale data at once.
const READS: Mix = Mix { weights: [740, 200, 10, 30, 10, 0, 2, 2, 2, 2, 2], ttl_max: 5 };
/// Mostly short leases, renewed at the last moment.
const LEASES: Mix = Mix { weights: [150, 60, 20, 20, 10, 10, 60, 240, 400, 20, 10], ttl_max: 2 };
/// Mostly deletions, compactions and reads of old revisions.
const HISTORIES: Mix =
    Mix { weights: [200, 200, 240, 40, 60, 80, 20, 20, 10, 10, 120], ttl_max: 5 };

const MIXES: [Mix; WORKLOADS] = [TYPICAL, TYPICAL, READS, LEASES, HISTORIES];

/// The mix whose clients also set quotas, and write under them.
const MIX_WITH_QUOTAS: usize = 1;

/// What a client remembers.
#[derive(Default)]
struct ClientState {
    /// The last key that it saw, and its value.
    last_seen: Option<(u64, u64)>,
    lease: i64,
}

pub(super) struct Workload {
    vocabulary: Vocabulary,
    has_quotas: bool,
    mix: Mix,
    keys: u64,
    values: u64,
    leases: i64,
    clients: BTreeMap<usize, ClientState>,
}

impl Workload {
    pub(super) fn new(plan: &Plan) -> Workload {
        let vocabulary = match (plan.family.order(), plan.family.finality(&plan.options)) {
            (Order::Causal, _) => Vocabulary::Causal,
            (Order::Total, Finality::Certain) => Vocabulary::Store,
            (Order::Total, _) => Vocabulary::Registers,
        };
        let (mix, keys) = (MIXES[plan.workload], plan.keys);
        let has_quotas = plan.workload == MIX_WITH_QUOTAS && vocabulary == Vocabulary::Store;
        Workload {
            vocabulary,
            has_quotas,
            mix,
            keys,
            values: 0,
            leases: 0,
            clients: BTreeMap::new(),
        }
    }

    /// A unique value. The next number is unique, too.
    fn value(&mut self) -> u64 {
        self.values += 2;
        self.values
    }

    /// A random key.
    pub(super) fn key(&self, rng: &mut Rng) -> u64 {
        rng.below(self.keys)
    }

    /// A write of a unique value.
    pub(super) fn put(&mut self, key: u64) -> Ask {
        Ask::Put { key, value: self.value(), lease: 0 }
    }

    pub(super) fn choose(&mut self, client: usize, newest: i64, rng: &mut Rng) -> Ask {
        if self.has_quotas && rng.below(40) == 0 {
            return quotas::change(rng);
        }
        let value = self.value();
        let key =
            if self.has_quotas && rng.below(3) == 0 { quotas::key(rng) } else { self.key(rng) };
        let other = (key + 1 + rng.below(self.keys.max(2) - 1)) % self.keys.max(2);
        let mut draw = rng.below(1000);
        let choice = self.mix.weights.iter().position(|weight| {
            let is_chosen = draw < *weight;
            draw = draw.wrapping_sub(*weight);
            is_chosen
        });
        let state = self.clients.entry(client).or_default();
        let ask = match choice {
            Some(0) => Ask::Get { key },
            Some(2) => Ask::Delete { key },
            Some(3) => {
                // The last value seen is a likely expected value; without one, a guess that must
                // fail.
                let (key, expected) = state.last_seen.unwrap_or((key, u64::MAX >> 1));
                Ask::Swap { key, expected, value }
            }
            Some(4) => Ask::Both { first: key, second: other, value },
            Some(5) => Ask::Compact { revision: newest - rng.below(30) as i64 },
            Some(6) => {
                self.leases += 1;
                state.lease = self.leases;
                Ask::Grant { id: self.leases, ttl: 1 + rng.below(self.mix.ttl_max) as i64 }
            }
            Some(7) if state.lease > 0 => Ask::Put { key, value, lease: state.lease },
            Some(8) if state.lease > 0 => Ask::KeepAlive { id: state.lease },
            Some(9) if state.lease > 0 => Ask::Revoke { id: state.lease },
            Some(10) => Ask::Look { key, revision: (newest - rng.below(40) as i64).max(1), value },
            _ => Ask::Put { key, value, lease: 0 },
        };
        match self.vocabulary {
            Vocabulary::Store => ask,
            Vocabulary::Registers => ask.as_register(value),
            Vocabulary::Causal => ask.as_causal(value),
        }
    }

    /// Remembers the value that a client saw.
    pub(super) fn completed(&mut self, client: usize, record: &Record) {
        let Ended::Said(said) = record.ended else { return };
        self.clients.entry(client).or_default().last_seen = match (said.answer, record.ask) {
            (Answer::Read(pair), Ask::Get { key }) => pair.map(|pair| (key, pair.value)),
            (Answer::Done, Ask::Put { key, value, .. }) => Some((key, value)),
            (Answer::Swapped(Ok(())), Ask::Swap { key, value, .. }) => Some((key, value)),
            (Answer::Swapped(Err(pair)), Ask::Swap { key, .. }) => {
                pair.map(|pair| (key, pair.value))
            }
            _ => return,
        };
    }
}
