//! Finds a linearization of a bank whose transfers time out.
//!
//! A transfer that timed out stays open forever, so the general search grows exponentially with
//! their number. This search orders only the reads. The difference between two consecutive reads
//! must be the sum of the transfers between them: those that real time forces there, some
//! concurrent ones, and as few timed-out ones as possible ([`super::timeouts`]). It is a beam
//! search, so it can prove that an order exists, but not that none does.

use std::rc::Rc;

use super::timeouts::{Effort, Pool, Usage};
use crate::budget::Budget;
use crate::history::{Call, History, Key, NEVER, Operation, Reply, Time};

/// The search starts greedy. At each dead end it goes back, and passes that place with the next of
/// these beams.
const BEAMS: [Beam; 6] = [
    Beam { width: 1, back: 0, depth: 3, slack: 0, wanted: 1 },
    Beam { width: 4, back: 1, depth: 16, slack: 0, wanted: 1 },
    Beam { width: 12, back: 4, depth: 64, slack: 1, wanted: 4 },
    Beam { width: 48, back: 16, depth: 64, slack: 2, wanted: 16 },
    Beam { width: 192, back: 64, depth: 64, slack: 2, wanted: 64 },
    Beam { width: 768, back: 256, depth: 64, slack: 2, wanted: 256 },
];

struct Beam {
    /// How many prefixes it keeps.
    width: usize,
    /// How many checkpoints it goes back.
    back: usize,
    /// How many timed-out transfers it may place between two reads, and how many more than
    /// necessary.
    depth: usize,
    slack: usize,
    /// How many choices of timed-out transfers it tries for one difference.
    wanted: usize,
}

const READS_PER_CHECKPOINT: usize = 16;

/// The first reads keep a wide beam, because nothing shows which concurrent transfers precede the
/// very first.
const FIRST_READS: usize = 12;
const FIRST_WIDTH: usize = 1024;

/// How many transfers may be concurrent with one read; beyond that the search gives up.
const CONCURRENT_MAX: usize = 512;

/// Larger amounts and balances are left to the general search, so that no sum overflows.
const AMOUNT_MAX: u64 = 1 << 36;

/// The operations in a linearizable order, if the search finds one.
pub(super) fn linearize(history: &History, budget: &Budget<'_>) -> Option<Vec<u32>> {
    let small = |amount: i64| amount.unsigned_abs() <= AMOUNT_MAX;
    let fits = |operation: &Operation| match (&operation.call, balances(operation)) {
        (Call::Transfer(transfer), _) => small(transfer.amount),
        (Call::Read, read) => read.unwrap_or_default().iter().all(|(_, balance)| small(*balance)),
        _ => false,
    };
    if !history.operations.iter().all(fits) {
        return None;
    }
    let completed: Vec<u32> =
        (0u32..).zip(&history.operations).filter(|(_, op)| op.is_ok()).map(|(i, _)| i).collect();
    let steps_max = budget.steps_max.min(20_000_000 + 1_200 * completed.len() as u64);
    let effort = Effort::new(Budget { steps_max, ..*budget });
    let mut search =
        Search { history, completed, pool: Pool::of(history), effort, trail: Vec::new() };
    search.run()
}

fn balances(operation: &Operation) -> Option<&[(Key, i64)]> {
    match operation.reply() {
        Some(Reply::Balances(balances)) => Some(balances),
        _ => None,
    }
}

/// A partial linearization that ends with a read.
#[derive(Clone, Default)]
struct Prefix {
    /// How many completed operations are placed or open.
    opened: usize,
    /// The operations that may come next or are needed by them, in the order of invocation.
    open: Vec<u32>,
    last_read: Option<u32>,
    /// The timed-out transfers that it used, and their number.
    usage: Rc<Usage>,
    cost: usize,
    /// The operations since the read before, and the place of those before them in the trail.
    segment: Vec<u32>,
    parent: Option<usize>,
}

struct Search<'a, 'b> {
    history: &'a History,
    /// The successful operations, in the order of invocation.
    completed: Vec<u32>,
    pool: Pool,
    effort: Effort<'b>,
    /// The segment and the parent of every prefix that was in the beam.
    trail: Vec<(Box<[u32]>, Option<usize>)>,
}

/// The transfers between the end of a prefix and one more read.
struct Gap<'a> {
    prefix: &'a Prefix,
    read: u32,
    /// The transfers that may precede or follow the read, each with the accounts that no later one
    /// of them touches.
    concurrent: Vec<(u32, [Option<Key>; 2])>,
    /// For each account: the part of its change that the chosen transfers do not explain.
    residual: Vec<i64>,
    chosen: Vec<u32>,
    /// How many timed-out transfers it may use, and how many solutions with them are wanted.
    allowance: usize,
    wanted: usize,
}

/// The constraints on a partial choice of concurrent transfers.
#[derive(Clone, Copy)]
struct Bounds {
    /// Real time requires that no operation up to the read is invoked after a later operation has
    /// completed.
    last_invocation: Time,
    first_completion: Time,
    /// How many accounts are certain to be left with a positive and with a negative residual.
    unexplained: [usize; 2],
}

impl<'a> Search<'a, '_> {
    fn at(&self, i: u32) -> &'a Operation {
        &self.history.operations[i as usize]
    }

    fn run(&mut self) -> Option<Vec<u32>> {
        let reads = self.completed.iter().filter(|&&i| balances(self.at(i)).is_some()).count();
        let mut beam = vec![Prefix::default()];
        let mut checkpoints: Vec<Vec<Prefix>> = Vec::new();
        let (mut placed, mut attempt, mut dead_end) = (0, 0, 0);
        while placed < reads {
            if placed % READS_PER_CHECKPOINT == 0 {
                checkpoints.truncate(placed / READS_PER_CHECKPOINT);
                checkpoints.push(beam.clone());
                self.effort.hold(
                    beam.iter().map(|one| 128 + 4 * (one.open.len() + one.usage.len())).sum(),
                );
            }
            if placed > dead_end + READS_PER_CHECKPOINT {
                attempt = 0;
            }
            beam.iter_mut().for_each(|prefix| self.open_more(prefix));
            let width = if placed < FIRST_READS { FIRST_WIDTH } else { BEAMS[attempt].width };
            let Some(longer) = self.advance(&beam, width, &BEAMS[attempt]) else {
                attempt += 1;
                let back = BEAMS.get(attempt).filter(|_| !self.effort.is_over())?.back;
                let checkpoint = (placed / READS_PER_CHECKPOINT).saturating_sub(back);
                dead_end = dead_end.max(placed);
                (placed, beam) =
                    (checkpoint * READS_PER_CHECKPOINT, checkpoints[checkpoint].clone());
                continue;
            };
            (placed, beam) = (placed + 1, longer);
            for prefix in &mut beam {
                let segment: Box<[u32]> = std::mem::take(&mut prefix.segment).into();
                self.effort.hold(size_of_val(&*segment) + 48);
                self.trail.push((segment, prefix.parent));
                prefix.parent = Some(self.trail.len() - 1);
            }
        }
        let last = beam.swap_remove(0);
        let mut segments = vec![&self.completed[last.opened..], &last.open];
        let ancestors = std::iter::successors(last.parent, |&at| self.trail[at].1);
        segments.extend(ancestors.map(|at| &*self.trail[at].0));
        Some(segments.into_iter().rev().flatten().copied().collect())
    }

    /// The first completion of an open read: no operation that is invoked later can precede the
    /// next read.
    fn horizon(&self, prefix: &Prefix) -> Time {
        let reads = prefix.open.iter().map(|&i| self.at(i)).filter(|read| balances(read).is_some());
        reads.map(|read| read.completed).min().unwrap_or(NEVER)
    }

    fn open_more(&self, prefix: &mut Prefix) {
        let mut horizon = self.horizon(prefix);
        while let Some(&next) =
            self.completed.get(prefix.opened).filter(|&&i| self.at(i).invoked <= horizon)
        {
            prefix.open.push(next);
            prefix.opened += 1;
            if balances(self.at(next)).is_some() {
                horizon = horizon.min(self.at(next).completed);
            }
        }
    }

    /// The best prefixes that are one read longer.
    fn advance(&mut self, beam: &[Prefix], width: usize, limits: &Beam) -> Option<Vec<Prefix>> {
        let mut longer = Vec::new();
        let mut slack = limits.slack;
        let cheapest = beam[0].cost;
        for cost in cheapest..=cheapest + self.pool.len().min(limits.depth) {
            for prefix in beam.iter().filter(|prefix| prefix.cost <= cost) {
                self.extend(prefix, cost - prefix.cost, limits.wanted, &mut longer);
            }
            if self.effort.is_over() {
                return None;
            }
            if !longer.is_empty() {
                let Some(less) = slack.checked_sub(1) else { break };
                slack = less;
            }
        }
        // Of equally cheap prefixes, those that placed fewer transfers are less likely to have
        // skipped a read. Of two equal transfers, the one that completes later is better left open.
        longer.sort_by_cached_key(|prefix: &Prefix| {
            let time_left: i128 =
                prefix.open.iter().map(|&i| i128::from(self.at(i).completed)).sum();
            (prefix.cost, prefix.opened - prefix.open.len(), -time_left)
        });
        let mut kept: Vec<Prefix> = Vec::new();
        for prefix in longer {
            self.effort.spend(kept.len());
            let twins = kept
                .iter()
                .filter(|other| (other.opened, &other.open) == (prefix.opened, &prefix.open));
            // Prefixes that differ only in their timed-out transfers must not fill the beam.
            let is_new = twins
                .enumerate()
                .all(|(count, other)| count + 1 < width / 3 && other.usage != prefix.usage);
            if is_new {
                kept.push(prefix);
            }
            if kept.len() == width {
                break;
            }
        }
        (!kept.is_empty()).then_some(kept)
    }

    /// Adds the extensions of a prefix by one read that use `allowance` timed-out transfers.
    fn extend(
        &mut self,
        prefix: &Prefix,
        allowance: usize,
        wanted: usize,
        longer: &mut Vec<Prefix>,
    ) {
        let horizon = self.horizon(prefix);
        let open = || prefix.open.iter().copied();
        let first_completion = open().map(|i| self.at(i).completed).min().unwrap_or(NEVER);
        let current = prefix.last_read.and_then(|last| balances(self.at(last)));
        let repeats =
            |&i: &u32| self.at(i).invoked <= first_completion && balances(self.at(i)) == current;
        // Placing a read of the current balances rules out no order of the rest, so no other need
        // be tried.
        if let Some(read) = current.and_then(|_| open().find(repeats)) {
            if allowance == 0 {
                longer.push(self.extended(prefix, read, &[], &[]));
            }
            return;
        }
        for read in open() {
            let invoked = self.at(read).invoked;
            if balances(self.at(read)).is_none() || invoked > horizon {
                continue;
            }
            self.effort.spend(prefix.open.len() + self.history.keys.len());
            let residual = vec![0; self.history.keys.len()];
            let mut gap = Gap {
                prefix,
                read,
                concurrent: Vec::new(),
                residual,
                chosen: Vec::new(),
                allowance,
                wanted,
            };
            for (i, sign) in prefix.last_read.map(|last| (last, -1)).into_iter().chain([(read, 1)])
            {
                for (account, balance) in balances(self.at(i)).unwrap_or_default() {
                    gap.residual[account.0 as usize] += sign * balance;
                }
            }
            for i in
                open().filter(|&i| balances(self.at(i)).is_none() && self.at(i).invoked <= horizon)
            {
                if self.at(i).completed < invoked {
                    self.apply(&mut gap, i, 1);
                    gap.chosen.push(i);
                } else {
                    gap.concurrent.push((i, [None; 2]));
                }
            }
            if gap.concurrent.len() <= CONCURRENT_MAX {
                let unexplained = self.plan(&mut gap);
                let bounds =
                    Bounds { last_invocation: invoked, first_completion: horizon, unexplained };
                self.choose(&mut gap, 0, bounds, longer);
            }
        }
    }

    fn accounts(&self, i: u32) -> Option<[Key; 2]> {
        let Call::Transfer(transfer) = &self.at(i).call else { return None };
        Some([transfer.from, transfer.to])
    }

    /// Subtracts the effect of a transfer from the residual, or adds it back.
    fn apply(&self, gap: &mut Gap<'_>, i: u32, sign: i64) {
        if let Call::Transfer(transfer) = &self.at(i).call {
            gap.residual[transfer.from.0 as usize] += sign * transfer.amount;
            gap.residual[transfer.to.0 as usize] -= sign * transfer.amount;
        }
    }

    /// Orders the concurrent transfers so that the residuals of accounts become final early.
    /// Returns the number of positive and negative residuals that none of them can change.
    fn plan(&self, gap: &mut Gap<'_>) -> [usize; 2] {
        gap.concurrent.sort_by_key(|(i, _)| self.accounts(*i).map(|[from, to]| from.min(to)));
        let mut touched = vec![false; gap.residual.len()];
        for (i, settles) in gap.concurrent.iter_mut().rev() {
            let Some(accounts) = self.accounts(*i) else { continue };
            *settles = accounts
                .map(|key| (!std::mem::replace(&mut touched[key.0 as usize], true)).then_some(key));
        }
        let untouched = || gap.residual.iter().zip(&touched).filter(|(_, touched)| !**touched);
        [
            untouched().filter(|(rest, _)| **rest > 0).count(),
            untouched().filter(|(rest, _)| **rest < 0).count(),
        ]
    }

    /// Decides for each concurrent transfer from `next` on whether it precedes the read.
    fn choose(&mut self, gap: &mut Gap<'_>, next: usize, bounds: Bounds, longer: &mut Vec<Prefix>) {
        // The first read defines the balances, so any choice explains it.
        let is_first = gap.prefix.last_read.is_none();
        let is_hopeless = match is_first {
            true => longer.len() >= 8 * FIRST_WIDTH,
            false => bounds.unexplained.iter().any(|count| *count > gap.allowance),
        };
        self.effort.spend(1);
        if is_hopeless || bounds.last_invocation > bounds.first_completion || self.effort.is_over()
        {
            return;
        }
        let Some(&(i, settles)) = gap.concurrent.get(next) else {
            if gap.allowance == 0 {
                longer.push(self.extended(gap.prefix, gap.read, &gap.chosen, &[]));
            } else if !is_first {
                let (usage, until) = (&gap.prefix.usage, bounds.first_completion);
                let found = self.pool.explain(
                    &gap.residual,
                    usage,
                    until,
                    gap.allowance,
                    gap.wanted,
                    &mut self.effort,
                );
                longer.extend(
                    found.iter().map(|timed_out| {
                        self.extended(gap.prefix, gap.read, &gap.chosen, timed_out)
                    }),
                );
            }
            return;
        };
        let settled = |gap: &Gap<'_>, mut bounds: Bounds| {
            for rest in settles.into_iter().flatten().map(|key| gap.residual[key.0 as usize]) {
                bounds.unexplained[usize::from(rest < 0)] += usize::from(rest != 0);
            }
            bounds
        };
        let after = Bounds {
            first_completion: bounds.first_completion.min(self.at(i).completed),
            ..bounds
        };
        self.choose(gap, next + 1, settled(gap, after), longer);
        self.apply(gap, i, 1);
        gap.chosen.push(i);
        let before =
            Bounds { last_invocation: bounds.last_invocation.max(self.at(i).invoked), ..bounds };
        self.choose(gap, next + 1, settled(gap, before), longer);
        gap.chosen.pop();
        self.apply(gap, i, -1);
    }

    /// The prefix after the chosen transfers, the timed-out ones of these classes, and the read.
    fn extended(
        &mut self,
        prefix: &Prefix,
        read: u32,
        chosen: &[u32],
        classes: &[usize],
    ) -> Prefix {
        let (mut usage, mut segment) = (prefix.usage.clone(), chosen.to_vec());
        self.effort.spend(16 + prefix.open.len());
        segment
            .extend(classes.iter().map(|&class| self.pool.take(Rc::make_mut(&mut usage), class)));
        // Positions are in the order of invocation, which respects real time.
        segment.sort_unstable();
        let is_open = |i: &u32| *i != read && segment.binary_search(i).is_err();
        let open = prefix.open.iter().copied().filter(is_open).collect();
        segment.push(read);
        Prefix {
            open,
            last_read: Some(read),
            usage,
            cost: prefix.cost + classes.len(),
            segment,
            ..*prefix
        }
    }
}
