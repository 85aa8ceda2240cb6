//! Chooses the requests of the store's clients.

use std::collections::BTreeMap;

use synod_core::{Order, Rng};
use synod_sim::family::Finality;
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

/// The kinds of requests that a mix draws from.
#[derive(Clone, Copy)]
enum RequestKind {
    Get,
    Put,
    Delete,
    Swap,
    Both,
    Compact,
    Grant,
    PutWithLease,
    KeepAlive,
    Revoke,
    Look,
    Page,
}

/// The kinds in the order of [`Mix::weights`].
const KINDS: [RequestKind; 12] = [
    RequestKind::Get,
    RequestKind::Put,
    RequestKind::Delete,
    RequestKind::Swap,
    RequestKind::Both,
    RequestKind::Compact,
    RequestKind::Grant,
    RequestKind::PutWithLease,
    RequestKind::KeepAlive,
    RequestKind::Revoke,
    RequestKind::Look,
    RequestKind::Page,
];

/// A mix of requests. Each has its own weights, so that rare requests are frequent in some seeds.
#[derive(Clone, Copy)]
struct Mix {
    /// The weight of each of the [`KINDS`], out of a thousand.
    weights: [u64; 12],
    /// The longest lease, in seconds.
    ttl_max: u64,
}

impl Mix {
    fn draw(&self, rng: &mut Rng) -> RequestKind {
        let mut draw = rng.below(1000);
        for (kind, weight) in KINDS.into_iter().zip(self.weights) {
            if draw < weight {
                return kind;
            }
            draw -= weight;
        }
        RequestKind::Put
    }
}

const TYPICAL: Mix = Mix { weights: [440, 290, 70, 80, 40, 10, 20, 20, 20, 4, 6, 0], ttl_max: 5 };
/// Mostly reads, which show stale data at once.
const READS: Mix = Mix { weights: [740, 200, 10, 30, 10, 0, 2, 2, 2, 2, 2, 0], ttl_max: 5 };
/// Mostly short leases, renewed at the last moment.
const LEASES: Mix = Mix { weights: [150, 60, 20, 20, 10, 10, 60, 240, 400, 20, 10, 0], ttl_max: 2 };
/// Mostly deletions, compactions, and reads and lists at old revisions.
const HISTORIES: Mix =
    Mix { weights: [80, 200, 240, 40, 60, 80, 20, 20, 10, 10, 120, 120], ttl_max: 5 };

const MIXES: [Mix; WORKLOADS] = [TYPICAL, TYPICAL, READS, LEASES, HISTORIES];

/// The mix whose clients also set quotas, and write under them.
const MIX_WITH_QUOTAS: usize = 1;

/// What a client remembers.
#[derive(Default)]
struct ClientState {
    /// The last key that it saw, and its value.
    last_seen: Option<(u64, u64)>,
    /// The last lease that it has requested; 0 if there is none.
    lease: i64,
    /// The request that continues its list, if one has further pages.
    next_page: Option<Ask>,
}

/// The source of requests in one run. No value is written twice, so that the checker can tell which
/// write a read has seen.
pub(super) struct Workload {
    vocabulary: Vocabulary,
    has_quotas: bool,
    mix: Mix,
    /// The number of keys.
    keys: u64,
    /// The last value that was handed out.
    values: u64,
    /// The last lease ID that was handed out.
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
        let has_quotas = plan.workload == MIX_WITH_QUOTAS && vocabulary == Vocabulary::Store;
        Workload {
            vocabulary,
            has_quotas,
            mix: MIXES[plan.workload],
            keys: plan.keys,
            values: 0,
            leases: 0,
            clients: BTreeMap::new(),
        }
    }

    /// Returns a unique value. The next number is reserved, too, for the second write of
    /// [`Ask::Both`].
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

    /// Draws a client's next request. `newest` is the highest revision in any reply so far.
    pub(super) fn choose(&mut self, client: usize, newest: i64, rng: &mut Rng) -> Ask {
        if self.has_quotas && rng.below(40) == 0 {
            return quotas::change(rng);
        }
        let value = self.value();
        let key =
            if self.has_quotas && rng.below(3) == 0 { quotas::key(rng) } else { self.key(rng) };
        let other = (key + 1 + rng.below(self.keys.max(2) - 1)) % self.keys.max(2);
        let kind = self.mix.draw(rng);
        let state = self.clients.entry(client).or_default();
        let ask = match kind {
            RequestKind::Get => Ask::Get { key },
            RequestKind::Delete => Ask::Delete { key },
            RequestKind::Swap => {
                // The last value seen is a likely expected value; without one, a guess that must
                // fail.
                let (key, expected) = state.last_seen.unwrap_or((key, u64::MAX >> 1));
                Ask::Swap { key, expected, value }
            }
            RequestKind::Both => Ask::Both { first: key, second: other, value },
            RequestKind::Compact => Ask::Compact { revision: newest - rng.below(30) as i64 },
            RequestKind::Grant => {
                self.leases += 1;
                state.lease = self.leases;
                Ask::Grant { id: self.leases, ttl: 1 + rng.below(self.mix.ttl_max) as i64 }
            }
            RequestKind::PutWithLease if state.lease > 0 => {
                Ask::Put { key, value, lease: state.lease }
            }
            RequestKind::KeepAlive if state.lease > 0 => Ask::KeepAlive { id: state.lease },
            RequestKind::Revoke if state.lease > 0 => Ask::Revoke { id: state.lease },
            RequestKind::Look => {
                Ask::Look { key, revision: (newest - rng.below(40) as i64).max(1), value }
            }
            RequestKind::Page => state.next_page.take().unwrap_or_else(|| Ask::Page {
                after: None,
                revision: (newest - rng.below(20) as i64).max(1),
            }),
            // A plain put also replaces a request that needs a lease, if the client has none.
            _ => Ask::Put { key, value, lease: 0 },
        };
        match self.vocabulary {
            Vocabulary::Store => ask,
            Vocabulary::Registers => ask.as_register(value),
            Vocabulary::Causal => ask.as_causal(value),
        }
    }

    /// Remembers the value that a client saw, and where its list continues.
    pub(super) fn completed(&mut self, client: usize, record: &Record) {
        let Ended::Said(said) = record.ended else { return };
        let state = self.clients.entry(client).or_default();
        if let Answer::Page { first: Some((key, _)), count: 2.. } = said.answer
            && let Ask::Page { revision, .. } = record.ask
        {
            state.next_page = Some(Ask::Page { after: Some(key), revision });
        }
        state.last_seen = match (said.answer, record.ask) {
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
