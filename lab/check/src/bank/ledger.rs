//! Finds a linearization of a bank whose transfers time out.
//!
//! A transfer that timed out may take effect at any later time, so the general search, which orders
//! all operations, grows exponentially with their number. This search, which is our own, orders
//! only the reads. The difference between two consecutive reads must be the sum of the transfers
//! between them. If the balances go from a=10, b=0 to a=2, b=8, and a completed transfer moved 5
//! from a to b, then timed-out transfers must have moved the other 3.
//!
//! A *prefix* is a partial linearization that ends with a read, and its *cost* is the number of
//! timed-out transfers in it. Cheap prefixes are the most promising, because they leave more
//! transfers for later differences. The module `gap` extends a prefix by one read and the transfers
//! before it. This module keeps only the best few extensions, the *beam*. At a *dead end*, no
//! prefix of the beam can be extended. The search then returns to a *checkpoint*, which is a saved
//! beam, and passes that place again with a wider beam.
//!
//! A prefix considers the successful operations in the order of invocation, and counts in `opened`
//! how many it has considered. Each of those is either *placed* in the prefix, or is still *open*:
//! a candidate for being placed next.
//!
//! A beam search discards prefixes, so it can prove that an order exists, but not that none does.
//! Its steps are limited to a number that is linear in the length of the history. Its constants are
//! heuristic: they trade time and memory for the chance of finding an order, and cannot make an
//! order wrong.

use super::effort::Effort;
use super::gap::{Extender, Prefix, balances};
use crate::budget::Budget;
use crate::history::{Call, History, Operation};

/// How thoroughly the search proceeds.
struct BeamLimits {
    /// How many prefixes the beam keeps.
    width: usize,
    /// When the search adopts these limits, it restarts from a checkpoint. This is how many
    /// checkpoints it goes back from the last one before the dead end.
    rewind: usize,
    /// By how much the cost may rise from one read to the next.
    depth: usize,
    /// How many higher costs are still tried after the lowest that explains a read. The cheapest
    /// explanation need not be the true one.
    slack: usize,
    /// How many sets of timed-out transfers are tried for one difference.
    explanations: usize,
}

/// The search starts greedily, which is fastest, and each dead end takes it to the next row. The
/// rows grow quickly, so that few attempts are repeated before one is wide enough.
const ATTEMPTS: [BeamLimits; 6] = [
    BeamLimits { width: 1, rewind: 0, depth: 3, slack: 0, explanations: 1 },
    BeamLimits { width: 4, rewind: 1, depth: 16, slack: 0, explanations: 1 },
    BeamLimits { width: 12, rewind: 4, depth: 64, slack: 1, explanations: 4 },
    BeamLimits { width: 48, rewind: 16, depth: 64, slack: 2, explanations: 16 },
    BeamLimits { width: 192, rewind: 64, depth: 64, slack: 2, explanations: 64 },
    BeamLimits { width: 768, rewind: 256, depth: 64, slack: 2, explanations: 256 },
];

/// More frequent checkpoints take more memory, and rarer ones repeat more work at a dead end.
const READS_PER_CHECKPOINT: usize = 16;

/// How many reads at the start of the history are placed with a wide beam. The initial balances are
/// unknown, so only later reads show which concurrent transfers precede the first read.
const FIRST_READS: usize = 12;

/// The width of the beam for those reads.
const FIRST_WIDTH: usize = 1024;

/// How many prefixes are generated for the first read, for the beam to choose from. A limit is
/// needed because every subset of the transfers that are concurrent with that read explains it.
const FIRST_CANDIDATES: usize = 8 * FIRST_WIDTH;

/// Prefixes that differ only in their timed-out transfers get at most the beam's width divided by
/// this. Otherwise they would crowd out the other orders of reads and completed transfers.
const TWIN_DIVISOR: usize = 3;

/// Larger amounts and balances are left to the general search, so that no sum overflows.
const AMOUNT_MAX: u64 = 1 << 36;

/// The search gives up after these steps, plus [`STEPS_PER_OPERATION`] for each successful
/// operation. More steps would solve harder histories, and delay the verdict on wrong ones.
const BASE_STEPS: u64 = 20_000_000;
/// The part of that limit that grows with the history.
const STEPS_PER_OPERATION: u64 = 1_200;

/// Estimates for the memory budget: the bytes of a prefix and of a segment, without their lists.
const PREFIX_BYTES: usize = 128;
const SEGMENT_BYTES: usize = 48;

/// The positions of the operations in a linearizable order, if the search finds one. `None` is no
/// verdict: the history may be unsupported, too hard, or not linearizable.
pub(super) fn linearize(history: &History, budget: &Budget<'_>) -> Option<Vec<u32>> {
    if !history.operations.iter().all(is_supported) {
        return None;
    }
    let positions = 0..history.operations.len() as u32;
    let successful: Vec<u32> =
        positions.filter(|&i| history.operations[i as usize].is_ok()).collect();
    let own_limit = BASE_STEPS + STEPS_PER_OPERATION * successful.len() as u64;
    let effort = Effort::new(Budget { steps_max: budget.steps_max.min(own_limit), ..*budget });
    let extender = Extender::new(history, effort, FIRST_CANDIDATES);
    Search { history, successful, extender, trail: Vec::new() }.run()
}

/// Whether an operation is a transfer or a read whose numbers are small enough. A read without a
/// reply has no balances, and so is always supported.
fn is_supported(operation: &Operation) -> bool {
    let is_small = |amount: i64| amount.unsigned_abs() <= AMOUNT_MAX;
    match &operation.call {
        Call::Transfer(transfer) => is_small(transfer.amount),
        Call::Read => {
            balances(operation).unwrap_or_default().iter().all(|&(_, balance)| is_small(balance))
        }
        _ => false,
    }
}

/// The operations that one extension placed: some transfers, and then a read.
struct Segment {
    operations: Box<[u32]>,
    /// The index of the previous segment in `Search::trail`, or `None` for the first segment.
    parent: Option<usize>,
}

struct Search<'a, 'b> {
    history: &'a History,
    /// The positions of the successful operations, which is the order of their invocations.
    successful: Vec<u32>,
    extender: Extender<'a, 'b>,
    /// The segments of all prefixes that were ever in the beam. Prefixes share their beginnings
    /// here, so extending one does not copy its whole order.
    trail: Vec<Segment>,
}

impl<'a> Search<'a, '_> {
    fn operation(&self, position: u32) -> &'a Operation {
        &self.history.operations[position as usize]
    }

    fn run(&mut self) -> Option<Vec<u32>> {
        let is_read = |&&position: &&u32| balances(self.operation(position)).is_some();
        let reads = self.successful.iter().filter(is_read).count();
        let mut beam = vec![Prefix::default()];
        let mut checkpoints: Vec<Vec<Prefix>> = Vec::new();
        // The number of reads in each prefix of the beam.
        let mut placed = 0;
        // The value of `placed` at the furthest dead end so far.
        let mut dead_end = 0;
        // The row of `ATTEMPTS` that is in use.
        let mut attempt = 0;
        while placed < reads {
            if placed % READS_PER_CHECKPOINT == 0 {
                // After a return to a checkpoint, the later ones belong to the abandoned attempt.
                checkpoints.truncate(placed / READS_PER_CHECKPOINT);
                checkpoints.push(beam.clone());
                self.extender.effort.add_memory(beam.iter().map(estimated_bytes).sum());
            }
            // A wide beam is slow, so become greedy again once the dead end is well behind.
            if placed > dead_end + READS_PER_CHECKPOINT {
                attempt = 0;
            }
            let limits = &ATTEMPTS[attempt];
            let width = if placed < FIRST_READS { FIRST_WIDTH } else { limits.width };
            if let Some(longer) = self.advance(&mut beam, width, limits) {
                beam = longer;
                placed += 1;
                continue;
            }

            // A dead end, unless the budget is used up. Try again with the next, wider limits.
            attempt += 1;
            if attempt == ATTEMPTS.len() || self.extender.effort.is_exhausted() {
                return None;
            }
            // A repeated attempt can fail earlier than the one before it. The beam must still stay
            // wide until it has passed the furthest dead end.
            dead_end = dead_end.max(placed);
            // The wrong decision may lie far before the read that cannot be explained, so a wider
            // attempt also goes further back, at most to the start.
            let checkpoint =
                (placed / READS_PER_CHECKPOINT).saturating_sub(ATTEMPTS[attempt].rewind);
            placed = checkpoint * READS_PER_CHECKPOINT;
            beam = checkpoints[checkpoint].clone();
        }
        // Every prefix of the beam explains all reads now, so any of them will do.
        Some(self.whole_order(&beam[0]))
    }

    /// The best `width` prefixes that are one read longer, or `None` at a dead end or when the
    /// budget is used up. Beams are sorted, with the best prefix first.
    fn advance(
        &mut self,
        beam: &mut [Prefix],
        width: usize,
        limits: &BeamLimits,
    ) -> Option<Vec<Prefix>> {
        for prefix in beam.iter_mut() {
            self.open_candidates(prefix);
        }
        let extensions = self.cheapest_extensions(beam, limits)?;
        let mut longer = self.select(extensions, width);
        if longer.is_empty() {
            return None;
        }
        for prefix in &mut longer {
            self.move_segment_to_trail(prefix);
        }
        Some(longer)
    }

    /// Opens all operations up to the prefix's horizon: they may come before its next read, or be
    /// that read.
    fn open_candidates(&self, prefix: &mut Prefix) {
        let mut horizon = prefix.horizon(self.history);
        while let Some(&next) = self.successful.get(prefix.opened) {
            let operation = self.operation(next);
            if operation.invoked > horizon {
                break;
            }
            prefix.open.push(next);
            prefix.opened += 1;
            if balances(operation).is_some() {
                horizon = horizon.min(operation.completed);
            }
        }
    }

    /// Tries ever higher total costs until some prefix can be extended, and then `slack` more.
    /// Returns `None` when the budget is used up.
    fn cheapest_extensions(&mut self, beam: &[Prefix], limits: &BeamLimits) -> Option<Vec<Prefix>> {
        let mut extensions = Vec::new();
        let mut slack = limits.slack;
        // The beam is sorted by cost.
        let lowest = beam[0].cost;
        // An extension cannot add more timed-out transfers than the history has.
        let highest = lowest + self.extender.timed_out_transfers().min(limits.depth);
        for cost in lowest..=highest {
            for prefix in beam.iter().filter(|prefix| prefix.cost <= cost) {
                // How many timed-out transfers this prefix may add without exceeding `cost`.
                let allowance = cost - prefix.cost;
                self.extender.extend(prefix, allowance, limits.explanations, &mut extensions);
            }
            if self.extender.effort.is_exhausted() {
                return None;
            }
            if !extensions.is_empty() {
                if slack == 0 {
                    break;
                }
                slack -= 1;
            }
        }
        Some(extensions)
    }

    /// The best `width` of the candidates, sorted, and without duplicates.
    fn select(&mut self, mut candidates: Vec<Prefix>, width: usize) -> Vec<Prefix> {
        // The cheapest prefixes come first. Among those, prefer the one that placed fewer
        // transfers, which is less likely to have skipped a read. Then prefer the one whose open
        // operations complete later: of two equal transfers, the later one can still explain more
        // reads.
        candidates.sort_by_cached_key(|prefix| {
            let placed = prefix.opened - prefix.open.len();
            let completions = prefix.open.iter().map(|&i| i128::from(self.operation(i).completed));
            (prefix.cost, placed, -completions.sum::<i128>())
        });
        let mut kept: Vec<Prefix> = Vec::new();
        for candidate in candidates {
            // The candidate is compared with each kept prefix, and each comparison counts as a
            // step.
            self.extender.effort.spend(kept.len());
            if adds_variety(&kept, &candidate, width) {
                kept.push(candidate);
            }
            if kept.len() == width {
                break;
            }
        }
        kept
    }

    /// Moves the operations that the last extension placed from the prefix to the shared trail.
    fn move_segment_to_trail(&mut self, prefix: &mut Prefix) {
        let operations: Box<[u32]> = std::mem::take(&mut prefix.segment).into();
        self.extender.effort.add_memory(size_of_val(&*operations) + SEGMENT_BYTES);
        self.trail.push(Segment { operations, parent: prefix.parent });
        prefix.parent = Some(self.trail.len() - 1);
    }

    /// The order of a prefix that has all reads, followed by the remaining successful transfers. No
    /// read sees those transfers, so their order need only respect real time, as the order of
    /// invocation does.
    fn whole_order(&self, prefix: &Prefix) -> Vec<u32> {
        // The trail links each segment to the previous one, so the parts are collected last first:
        // the transfers that were never opened, the open ones, and then the segments.
        let mut backwards: Vec<&[u32]> = vec![&self.successful[prefix.opened..], &prefix.open];
        let mut next = prefix.parent;
        while let Some(index) = next {
            backwards.push(&self.trail[index].operations);
            next = self.trail[index].parent;
        }
        backwards.into_iter().rev().flatten().copied().collect()
    }
}

/// Whether a candidate deserves a place beside its *twins*, the kept prefixes that placed the same
/// successful operations. It must differ from each in its timed-out transfers, and twins may take
/// only a part of the beam. A candidate without a twin is always accepted.
fn adds_variety(kept: &[Prefix], candidate: &Prefix, width: usize) -> bool {
    let mut twins = 0;
    for other in kept {
        if other.opened != candidate.opened || other.open != candidate.open {
            continue;
        }
        twins += 1;
        let has_too_many_twins = twins >= width / TWIN_DIVISOR;
        // `usage` says which timed-out transfers a prefix has placed.
        if has_too_many_twins || other.usage == candidate.usage {
            return false;
        }
    }
    true
}

fn estimated_bytes(prefix: &Prefix) -> usize {
    PREFIX_BYTES + size_of::<u32>() * (prefix.open.len() + prefix.usage.len())
}
