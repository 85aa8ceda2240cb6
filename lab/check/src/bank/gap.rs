//! Extends a partial linearization of a bank by one read. This is a step of the search in `ledger`.
//!
//! The *gap* is the set of transfers between the previous read and the new one. Their sum must be
//! the difference between the two reads. An account's *residual* is the part of its difference that
//! the transfers chosen so far do not explain. The gap is filled in three stages:
//!
//! 1. Transfers that completed before the read was invoked must be in it.
//! 2. Each transfer that is concurrent with the read is tried both outside and inside.
//! 3. Timed-out transfers must bring all residuals to zero (`timeouts`).
//!
//! For example, the balances go from a=10, b=0 to a=2, b=8, so the residuals begin as a=-8, b=+8.
//! A transfer of 5 from a to b in the gap leaves a=-3, b=+3 for the other transfers to explain.
//!
//! The *allowance* is the most timed-out transfers that stage 3 may use. `ledger` prefers gaps with
//! few of them, so it extends each prefix with the allowance 0 first, then with 1, and so on.
//!
//! Stage 2 is exponential, so a branch is cut as soon as it contradicts real time, or leaves more
//! residuals than stage 3 could remove.

use std::rc::Rc;

use super::effort::Effort;
use super::timeouts::{Pool, Query, Usage};
use crate::history::{Call, History, Key, NEVER, Operation, Reply, Time};

/// How many transfers may be concurrent with one read; beyond that the search gives up. Stage 2
/// recurses once for each, so this also bounds the stack. Only the extension by that read is given
/// up; other open reads are still tried.
const CONCURRENT_MAX: usize = 512;

/// The steps that building a prefix counts as, besides copying its open operations. They stand for
/// its allocations.
const STEPS_PER_PREFIX: usize = 16;

/// The balances that an operation returned, if it is a successful read.
pub(super) fn balances(operation: &Operation) -> Option<&[(Key, i64)]> {
    match operation.reply() {
        Some(Reply::Balances(balances)) => Some(balances),
        _ => None,
    }
}

/// A partial linearization that is empty or ends with a read.
#[derive(Clone, Default)]
pub(super) struct Prefix {
    /// How many successful operations, counted in the order of invocation, are placed or open.
    pub(super) opened: usize,
    /// The operations among those that are not placed yet, in the order of invocation.
    pub(super) open: Vec<u32>,
    /// The read with which it ends; `None` for the empty prefix.
    last_read: Option<u32>,
    /// The timed-out transfers that it has placed. Most extensions place no further one, and share
    /// this value with the shorter prefix instead of copying it.
    pub(super) usage: Rc<Usage>,
    /// The number of those transfers.
    pub(super) cost: usize,
    /// The last gap and the last read, in order, until `ledger` moves them to its *trail*, the
    /// table in which prefixes share their beginnings.
    pub(super) segment: Vec<u32>,
    /// The index in that trail of the operations before `segment`.
    pub(super) parent: Option<usize>,
}

impl Prefix {
    /// The *horizon*: the first completion of an open read, or `NEVER` if no read is open. An
    /// operation that is invoked later follows that read, so it can neither be in the next gap nor
    /// be the next read.
    pub(super) fn horizon(&self, history: &History) -> Time {
        let open = self.open.iter().map(|&position| &history.operations[position as usize]);
        let reads = open.filter(|operation| balances(operation).is_some());
        reads.map(|read| read.completed).min().unwrap_or(NEVER)
    }
}

/// A gap while it is being filled.
struct Gap<'a> {
    prefix: &'a Prefix,
    read: u32,
    /// The transfers that may precede or follow the read, in the order in which they are decided.
    concurrent: Vec<Concurrent>,
    /// By account. It is positive if the account must still receive money.
    residual: Vec<i64>,
    /// The successful transfers that are in the gap so far.
    chosen: Vec<u32>,
    /// How many timed-out transfers the gap may have.
    allowance: usize,
    /// How many sets of timed-out transfers are wanted for one choice of successful transfers.
    explanations: usize,
}

#[derive(Clone, Copy)]
struct Concurrent {
    transfer: u32,
    /// Each of its two accounts, unless a transfer that is decided later touches that account too.
    /// Once this transfer is decided, these accounts are *settled*: stage 2 no longer changes their
    /// residuals, so only timed-out transfers can remove what is left.
    settles: [Option<Key>; 2],
}

/// What the decisions about concurrent transfers so far imply.
#[derive(Clone, Copy)]
struct Bounds {
    /// The latest invocation among the read and the transfers in the gap.
    last_invocation: Time,
    /// The earliest completion among the open reads and the transfers left for later.
    first_completion: Time,
    /// How many accounts are settled with a positive residual.
    surpluses: usize,
    /// How many accounts are settled with a negative residual.
    deficits: usize,
}

impl Bounds {
    fn count_settled(&mut self, residual: i64) {
        self.surpluses += usize::from(residual > 0);
        self.deficits += usize::from(residual < 0);
    }

    /// These bounds after `decided` was put inside or outside the gap.
    fn after_deciding(mut self, decided: Concurrent, residual: &[i64]) -> Bounds {
        for account in decided.settles.into_iter().flatten() {
            self.count_settled(residual[account.0 as usize]);
        }
        self
    }
}

/// Produces the extensions of prefixes.
pub(super) struct Extender<'a, 'b> {
    history: &'a History,
    /// The timed-out transfers of the history.
    pool: Pool,
    pub(super) effort: Effort<'b>,
    /// How many extensions of the empty prefix are enough. The initial balances are unknown, so any
    /// subset of the concurrent transfers may precede the first read. There may be too many.
    first_candidates: usize,
}

impl<'a, 'b> Extender<'a, 'b> {
    pub(super) fn new(history: &'a History, effort: Effort<'b>, first_candidates: usize) -> Self {
        Extender { history, pool: Pool::of(history), effort, first_candidates }
    }

    pub(super) fn timed_out_transfers(&self) -> usize {
        self.pool.len()
    }

    fn operation(&self, position: u32) -> &'a Operation {
        &self.history.operations[position as usize]
    }

    /// Adds to `longer` the extensions of a prefix by one read, with at most `allowance` timed-out
    /// transfers. For each choice of the other transfers, it adds at most `explanations`.
    pub(super) fn extend(
        &mut self,
        prefix: &Prefix,
        allowance: usize,
        explanations: usize,
        longer: &mut Vec<Prefix>,
    ) {
        // A read that repeats the last one needs an empty gap. Placing it at once rules out no
        // order of the rest, so no other extension need be tried.
        if let Some(read) = self.read_of_current_balances(prefix) {
            // The calls with higher allowances would only add the same extension again.
            if allowance == 0 {
                longer.push(self.extended(prefix, read, &[], &[]));
            }
            return;
        }
        let horizon = prefix.horizon(self.history);
        for &read in &prefix.open {
            let operation = self.operation(read);
            // Only a read can end the gap, and only if no other open read has to precede it.
            if balances(operation).is_none() || operation.invoked > horizon {
                continue;
            }
            // Preparing a gap looks at each open operation and each account.
            self.effort.spend(prefix.open.len() + self.history.keys.len());
            let mut gap = Gap {
                prefix,
                read,
                concurrent: Vec::new(),
                residual: self.difference(prefix.last_read, read),
                chosen: Vec::new(),
                allowance,
                explanations,
            };
            self.add_open_transfers(&mut gap, horizon);
            if gap.concurrent.len() <= CONCURRENT_MAX {
                let bounds = self.plan_decisions(&mut gap, horizon);
                self.decide(&mut gap, 0, bounds, longer);
            }
        }
    }

    /// An open read that repeats the last one, and that no open operation has to precede. Unlike
    /// the horizon, `first_completion` covers the open transfers too: they must stay out of the
    /// empty gap, so none of them may have completed before the read was invoked.
    fn read_of_current_balances(&self, prefix: &Prefix) -> Option<u32> {
        let current = balances(self.operation(prefix.last_read?))?;
        let first_completion = prefix.open.iter().map(|&i| self.operation(i).completed).min()?;
        prefix.open.iter().copied().find(|&position| {
            let operation = self.operation(position);
            operation.invoked <= first_completion && balances(operation) == Some(current)
        })
    }

    /// By how much each account changed from one read to the next. Without a previous read, the
    /// result is just the balances, which the search does not have to explain.
    fn difference(&self, previous: Option<u32>, read: u32) -> Vec<i64> {
        // An account that a read leaves out has the balance 0, as in the model of the bank.
        let mut difference = vec![0; self.history.keys.len()];
        if let Some(previous) = previous {
            for (account, balance) in balances(self.operation(previous)).unwrap_or_default() {
                difference[account.0 as usize] -= balance;
            }
        }
        for (account, balance) in balances(self.operation(read)).unwrap_or_default() {
            difference[account.0 as usize] += balance;
        }
        difference
    }

    /// Stage 1: puts the transfers that precede the read into the gap, and lists the concurrent
    /// ones.
    fn add_open_transfers(&self, gap: &mut Gap<'_>, horizon: Time) {
        let read = self.operation(gap.read);
        for &transfer in &gap.prefix.open {
            let operation = self.operation(transfer);
            // A gap has only transfers. One that was invoked after the horizon follows an open
            // read, and so belongs to a later gap.
            if balances(operation).is_some() || operation.invoked > horizon {
                continue;
            }
            if operation.precedes(read) {
                self.choose(gap, transfer);
            } else {
                gap.concurrent.push(Concurrent { transfer, settles: [None; 2] });
            }
        }
    }

    /// The two accounts of a transfer. The result is never `None` for an operation in a gap,
    /// because `ledger` accepts only reads and transfers.
    fn accounts(&self, transfer: u32) -> Option<[Key; 2]> {
        let Call::Transfer(transfer) = &self.operation(transfer).call else { return None };
        Some([transfer.from, transfer.to])
    }

    /// Puts a transfer into the gap, and subtracts its effect from the residuals. It explains a
    /// loss of the sender, whose residual therefore rises, and a gain of the receiver.
    fn choose(&self, gap: &mut Gap<'_>, transfer: u32) {
        gap.chosen.push(transfer);
        if let Call::Transfer(transfer) = &self.operation(transfer).call {
            gap.residual[transfer.from.0 as usize] += transfer.amount;
            gap.residual[transfer.to.0 as usize] -= transfer.amount;
        }
    }

    fn undo_last_choice(&self, gap: &mut Gap<'_>) {
        let Some(last) = gap.chosen.pop() else { return };
        if let Call::Transfer(transfer) = &self.operation(last).call {
            gap.residual[transfer.from.0 as usize] -= transfer.amount;
            gap.residual[transfer.to.0 as usize] += transfer.amount;
        }
    }

    /// Sorts the concurrent transfers by the lower of their two accounts. All transfers of the
    /// lowest account are then decided first, so accounts are settled early, and wrong branches are
    /// cut early. Returns the bounds before the first decision.
    fn plan_decisions(&self, gap: &mut Gap<'_>, horizon: Time) -> Bounds {
        gap.concurrent
            .sort_by_key(|one| self.accounts(one.transfer).map(|[from, to]| from.min(to)));
        // An account is settled by the last transfer that touches it, which is the first one that a
        // pass from the end meets.
        let mut is_touched = vec![false; gap.residual.len()];
        for concurrent in gap.concurrent.iter_mut().rev() {
            let Some(accounts) = self.accounts(concurrent.transfer) else { continue };
            for (settles, account) in concurrent.settles.iter_mut().zip(accounts) {
                if !is_touched[account.0 as usize] {
                    is_touched[account.0 as usize] = true;
                    *settles = Some(account);
                }
            }
        }

        let last_invocation = self.operation(gap.read).invoked;
        let mut bounds =
            Bounds { last_invocation, first_completion: horizon, surpluses: 0, deficits: 0 };
        // An account that no concurrent transfer touches is settled before the first decision.
        for (&residual, is_touched) in gap.residual.iter().zip(is_touched) {
            if !is_touched {
                bounds.count_settled(residual);
            }
        }
        bounds
    }

    /// Stage 2: decides in both ways, for each concurrent transfer from the index `next` on,
    /// whether it is in the gap.
    fn decide(&mut self, gap: &mut Gap<'_>, next: usize, bounds: Bounds, longer: &mut Vec<Prefix>) {
        self.effort.spend(1);
        let is_pointless = if gap.prefix.last_read.is_none() {
            // The first read defines the balances, so any choice explains it. Only the number of
            // extensions is limited.
            longer.len() >= self.first_candidates
        } else {
            // One timed-out transfer removes at most one surplus and one deficit.
            bounds.surpluses.max(bounds.deficits) > gap.allowance
        };
        // An operation that is left for later must not have completed before one that is placed.
        let contradicts_real_time = bounds.first_completion < bounds.last_invocation;
        if is_pointless || contradicts_real_time || self.effort.is_exhausted() {
            return;
        }
        let Some(&concurrent) = gap.concurrent.get(next) else {
            self.close(gap, bounds.first_completion, longer);
            return;
        };
        let transfer = self.operation(concurrent.transfer);

        // Outside the gap, the transfer follows the read, so nothing in the gap may have been
        // invoked after the transfer completed.
        let mut outside = bounds.after_deciding(concurrent, &gap.residual);
        outside.first_completion = outside.first_completion.min(transfer.completed);
        self.decide(gap, next + 1, outside, longer);

        // Inside the gap, the transfer precedes all that is left for later, so none of those
        // operations may have completed before the transfer was invoked.
        self.choose(gap, concurrent.transfer);
        let mut inside = bounds.after_deciding(concurrent, &gap.residual);
        inside.last_invocation = inside.last_invocation.max(transfer.invoked);
        self.decide(gap, next + 1, inside, longer);
        self.undo_last_choice(gap);
    }

    /// Stage 3: completes the gap with timed-out transfers that were invoked by `invoked_by`. A
    /// transfer that was invoked later must follow an operation that is still open, or the read
    /// itself.
    fn close(&mut self, gap: &Gap<'_>, invoked_by: Time, longer: &mut Vec<Prefix>) {
        // With the allowance 0, stage 2 has cut every branch that leaves a residual. The residuals
        // of the first read need no explanation. So in both cases the gap is complete.
        if gap.allowance == 0 {
            longer.push(self.extended(gap.prefix, gap.read, &gap.chosen, &[]));
            return;
        }
        // The first read has no difference to explain, so it needs no timed-out transfer. Its
        // extensions were added with the allowance 0.
        if gap.prefix.last_read.is_none() {
            return;
        }
        let query = Query {
            usage: &gap.prefix.usage,
            invoked_by,
            allowance: gap.allowance,
            explanations: gap.explanations,
        };
        for classes in self.pool.explain(&gap.residual, query, &mut self.effort) {
            longer.push(self.extended(gap.prefix, gap.read, &gap.chosen, &classes));
        }
    }

    /// The prefix, followed by the `chosen` transfers, one timed-out transfer for each entry of
    /// `classes`, and the read.
    fn extended(
        &mut self,
        prefix: &Prefix,
        read: u32,
        chosen: &[u32],
        classes: &[usize],
    ) -> Prefix {
        self.effort.spend(STEPS_PER_PREFIX + prefix.open.len());
        let mut usage = prefix.usage.clone();
        let mut segment = chosen.to_vec();
        // `make_mut` copies the shared usage only if this gap has a timed-out transfer.
        for &class in classes {
            segment.push(self.pool.take(Rc::make_mut(&mut usage), class));
        }
        // No read lies between the transfers of a gap, so their order need only respect real time.
        // Positions are in the order of invocation, which does. The sort also allows the binary
        // search below, so the read is pushed only afterwards.
        segment.sort_unstable();
        let stays_open =
            |position: &u32| *position != read && segment.binary_search(position).is_err();
        let open = prefix.open.iter().copied().filter(stays_open).collect();
        segment.push(read);
        Prefix {
            opened: prefix.opened,
            open,
            last_read: Some(read),
            usage,
            cost: prefix.cost + classes.len(),
            segment,
            parent: prefix.parent,
        }
    }
}
