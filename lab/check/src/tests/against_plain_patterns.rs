//! On histories too long for brute force, the fast causal algorithms agree with a plain computation
//! of the bad patterns.
//!
//! Bouajjani et al. (POPL'17) show that a history with unique values violates a causal level
//! exactly if it has one of a few bad patterns. Here each order is a set of pairs, closed
//! transitively, and each pattern is a loop over all operations. Only `ReadsFrom`, the write that
//! each read saw, is shared with the checker; none of its shortcuts is. The cost is polynomial, but
//! too high for long histories.

use crate::budget::Budget;
use crate::reads_from::{ReadsFrom, Source};
use crate::referees::generate::Random;
use crate::referees::workload::{Plant, Store, Workload};
use crate::verdict::Property;
use crate::{causal, sequential};

const HISTORIES: u64 = if cfg!(debug_assertions) { 60 } else { 1_500 };

/// A relation on at most 128 operations. For each operation it has the bit set of those before it.
#[derive(Clone)]
struct Order(Vec<u128>);

impl Order {
    /// Program order, with each of the `reads` after the write that it saw. It is not yet closed.
    fn new(history: &ReadsFrom, reads: impl Iterator<Item = u32>) -> Order {
        let mut order = Order(vec![0; history.len()]);
        for op in history.ops() {
            for earlier in
                (0..op).filter(|&other| history.session_of(other) == history.session_of(op))
            {
                order.add(earlier, op);
            }
        }
        for read in reads {
            if let Source::Write(write) = history.source(read) {
                order.add(write, read);
            }
        }
        order
    }

    fn add(&mut self, first: u32, second: u32) {
        self.0[second as usize] |= 1 << first;
    }

    fn has(&self, first: u32, second: u32) -> bool {
        self.0[second as usize] & (1 << first) != 0
    }

    /// Makes the relation transitive, by Warshall's algorithm.
    fn close(&mut self) {
        for through in 0..self.0.len() {
            let past = self.0[through];
            for set in &mut self.0 {
                if *set & (1 << through) != 0 {
                    *set |= past;
                }
            }
        }
    }

    /// Whether the relation, which must be closed, has a cycle.
    fn is_cyclic(&self) -> bool {
        (0..self.0.len() as u32).any(|op| self.has(op, op))
    }
}

/// The writes of a read's key that it did not see. A compare-and-set is no rival of its own read.
fn rivals(history: &ReadsFrom, read: u32) -> impl Iterator<Item = u32> {
    history.ops().filter(move |&write| {
        history.writes(write)
            && write != read
            && history.key(write) == history.key(read)
            && history.source_write(read) != Some(write)
    })
}

/// Whether one session cannot explain all its reads by a single order of the writes. Its
/// happened-before order (POPL'17, section 5.3) starts as `order`, and gains the pairs that the
/// session's reads force. It is bad if it has a cycle, or puts a write before a read of the initial
/// value. Only the operations in the bit set `within` count.
fn happened_before_is_bad(
    history: &ReadsFrom,
    mut order: Order,
    within: u128,
    session: usize,
) -> bool {
    let is_within = |op: u32| within & (1 << op) != 0;
    loop {
        order.close();
        if history.ops().any(|op| is_within(op) && order.has(op, op)) {
            return true;
        }
        let mut has_grown = false;
        for read in
            history.ops().filter(|&op| history.session_of(op) == session && history.reads(op))
        {
            for rival in rivals(history, read) {
                if !is_within(rival) || !order.has(rival, read) {
                    continue;
                }
                // The read returned its source although it follows the rival, so the source is
                // newer.
                match history.source(read) {
                    Source::Initial => return true,
                    Source::Write(source) if !order.has(rival, source) => {
                        order.add(rival, source);
                        has_grown = true;
                    }
                    _ => {}
                }
            }
        }
        if !has_grown {
            return false;
        }
    }
}

/// Whether a write lies causally between a read and the value that it returned.
fn is_stale(history: &ReadsFrom, causal: &Order, read: u32) -> bool {
    let mut earlier = rivals(history, read).filter(|&rival| causal.has(rival, read));
    earlier.any(|rival| match history.source(read) {
        Source::Initial => true,
        Source::Write(source) => causal.has(source, rival),
        _ => false,
    })
}

/// Whether no single order of the writes suits all reads. Each read demands that its source follows
/// the rivals in its causal past.
fn conflicts_are_cyclic(history: &ReadsFrom, causal: &Order) -> bool {
    let mut order = causal.clone();
    for read in history.ops() {
        let Source::Write(source) = history.source(read) else { continue };
        for rival in rivals(history, read).filter(|&rival| causal.has(rival, read)) {
            order.add(rival, source);
        }
    }
    order.close();
    order.is_cyclic()
}

fn plainly_violates(history: &ReadsFrom, level: Property) -> bool {
    if level == Property::Pram {
        // Under PRAM a session is bound only by program order and by its own reads. What other
        // sessions read creates no order for it.
        return (0..history.sessions()).any(|session| {
            let order = Order::new(history, history.session(session));
            happened_before_is_bad(history, order, u128::MAX, session)
        });
    }
    let mut causal = Order::new(history, history.ops());
    causal.close();
    if causal.is_cyclic()
        || history.ops().any(|op| history.reads(op) && is_stale(history, &causal, op))
    {
        return true;
    }
    match level {
        Property::CausalMemory => (0..history.sessions()).any(|session| {
            // The paper defines the order for each operation, within its causal past. It only grows
            // along a session, so the last operation covers all earlier ones.
            let last = history.session(session).end - 1;
            let past = causal.0[last as usize] | 1 << last;
            happened_before_is_bad(history, causal.clone(), past, session)
        }),
        Property::CausalConvergence => conflicts_are_cyclic(history, &causal),
        _ => false,
    }
}

/// The verdicts agree at each causal level and at PRAM, and each level both holds and fails.
#[test]
fn the_fast_algorithms_find_what_the_plain_ones_find() {
    let mut violations = [0u64; 4];
    let levels =
        [Property::Causal, Property::CausalConvergence, Property::CausalMemory, Property::Pram];
    for seed in 0..HISTORIES {
        let mut random = Random::new(seed);
        let stores =
            [Store::Linearizable, Store::Sequential, Store::Convergent, Store::CausalMemory];
        let plants = [
            Plant::Nothing,
            Plant::StaleRead,
            Plant::SplitBrain,
            Plant::ReorderedSession,
            Plant::LostUpdate,
        ];
        let workload = Workload {
            processes: 2 + random.below(7),
            keys: 1 + random.below(6),
            // An `Order` holds at most 128 operations.
            operations: 20 + random.below(100),
            write_percent: 20 + random.below(60),
            store: stores[random.below(4)],
            plant: plants[random.below(5)],
            seed,
        };
        let history = workload.history();
        let reads_from = ReadsFrom::of(&history).expect("values are unique");
        for (count, level) in violations.iter_mut().zip(levels) {
            let plain = plainly_violates(&reads_from, level);
            let fast = causal::violates(&reads_from, level, &Budget::default());
            assert_eq!(fast, Ok(plain), "{}: {workload:?}", level.name());
            *count += u64::from(plain);
        }
    }
    assert!(
        violations.iter().all(|&count| count > HISTORIES / 50 && count < HISTORIES),
        "{violations:?}"
    );
}

/// A sequential store is proved to be one, by an order that the specification confirms.
/// The histories are long, so this test takes a tenth as many.
#[test]
fn long_sequential_histories_are_proved() {
    for seed in 0..HISTORIES / 10 {
        let mut random = Random::new(seed);
        let workload = Workload {
            processes: 2 + random.below(30),
            keys: 1 + random.below(20),
            write_percent: 20 + random.below(60),
            ..Workload::new([Store::Linearizable, Store::Sequential][random.below(2)], 2_000, seed)
        };
        let mut history = workload.history();
        // Sequential consistency must be proved without comparing the times of different processes.
        history.clock = crate::history::Clock::PerProcess;
        let (verdict, algorithm) = sequential::check(&history, &Budget::default());
        assert_eq!(verdict.decided(), Some(true), "{workload:?}: {verdict:?} by {algorithm}");
    }
}
