//! Finds a few timed-out transfers of a bank that explain a change of balances. This is a step of
//! the search in `ledger`.
//!
//! A transfer that timed out may have taken effect at any time after its invocation, or never. If
//! the completed transfers do not account for the difference between two reads, timed-out ones must
//! account for the rest. Such a set of timed-out transfers is an *explanation*.
//!
//! A residual (see `gap`) is positive if the account must still receive money. The residuals a=-5,
//! b=+2, c=+3, for example, are explained by a transfer of 5 from a to b and one of 3 from b to c.
//!
//! Transfers with the same accounts and amount form a *class*. They are interchangeable, so the
//! search chooses classes. Within a class, transfers are used in the order of their invocation,
//! because an earlier one can take effect wherever a later one can. So a count for each class
//! suffices to say which transfers are used up.
//!
//! This is a subset-sum problem, which is solved by a depth-first search with a limit on its steps.
//! It takes the account with the largest residual, and tries each class that moves that account in
//! the right direction.

use std::collections::BTreeMap;

use super::effort::Effort;
use crate::history::{Call, History, Time, Transfer};

/// The search steps for each explanation that is wanted. Proving that none exists can take far
/// more, and is not worth it: `ledger` has other partial orders of the history to try.
const STEPS_PER_EXPLANATION: u64 = 20_000;

/// For each class, how many of its transfers are used. It stays empty until the first transfer is
/// used, so a missing entry means 0.
pub(super) type Usage = Vec<u32>;

/// What the transfers of a class do. The amount is positive, and the accounts differ. `ledger`
/// handles only small amounts and balances, so no arithmetic in this file overflows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Effect {
    from: usize,
    to: usize,
    amount: i64,
}

impl Effect {
    /// Returns `None` for a transfer that changes nothing, and so explains nothing.
    fn of(transfer: &Transfer) -> Option<Effect> {
        let from = transfer.from.0 as usize;
        let to = transfer.to.0 as usize;
        if from == to || transfer.amount == 0 {
            None
        } else if transfer.amount > 0 {
            Some(Effect { from, to, amount: transfer.amount })
        } else {
            // A negative amount flows in the other direction.
            Some(Effect { from: to, to: from, amount: -transfer.amount })
        }
    }
}

struct Class {
    effect: Effect,
    /// In the order of invocation.
    members: Vec<Member>,
}

/// A timed-out transfer.
struct Member {
    /// Its position in the history.
    position: u32,
    invoked: Time,
}

/// The indexes of the classes that touch one account.
#[derive(Clone, Default)]
struct AccountClasses {
    incoming: Vec<usize>,
    outgoing: Vec<usize>,
}

/// All timed-out transfers that change some balance.
pub(super) struct Pool {
    classes: Vec<Class>,
    by_account: Vec<AccountClasses>,
    largest_amount: i64,
    transfers: usize,
}

/// Which transfers an explanation may use, and how many explanations are wanted.
pub(super) struct Query<'a> {
    /// The transfers that are used up already.
    pub(super) usage: &'a Usage,
    /// A transfer that was invoked after this time cannot have taken effect yet.
    pub(super) invoked_by: Time,
    /// The most transfers in one explanation.
    pub(super) allowance: usize,
    /// The search stops when it has so many explanations.
    pub(super) explanations: usize,
}

impl Pool {
    pub(super) fn of(history: &History) -> Pool {
        let mut by_effect: BTreeMap<Effect, Vec<Member>> = BTreeMap::new();
        for (position, operation) in (0u32..).zip(&history.operations) {
            if operation.is_unknown()
                && let Call::Transfer(transfer) = &operation.call
                && let Some(effect) = Effect::of(transfer)
            {
                let member = Member { position, invoked: operation.invoked };
                by_effect.entry(effect).or_default().push(member);
            }
        }
        let by_account = vec![AccountClasses::default(); history.keys.len()];
        let mut pool = Pool { classes: Vec::new(), by_account, largest_amount: 0, transfers: 0 };
        for (class, (effect, members)) in by_effect.into_iter().enumerate() {
            pool.by_account[effect.to].incoming.push(class);
            pool.by_account[effect.from].outgoing.push(class);
            pool.largest_amount = pool.largest_amount.max(effect.amount);
            pool.transfers += members.len();
            pool.classes.push(Class { effect, members });
        }
        pool
    }

    /// The number of transfers.
    pub(super) fn len(&self) -> usize {
        self.transfers
    }

    /// Uses the next transfer of a class, and returns its position in the history.
    pub(super) fn take(&self, usage: &mut Usage, class: usize) -> u32 {
        // The usage is empty until its first transfer is taken.
        usage.resize(self.classes.len(), 0);
        let member = &self.classes[class].members[usage[class] as usize];
        usage[class] += 1;
        member.position
    }

    /// Lists of classes whose transfers together change each account by its `residual`. A list
    /// names a class once for each transfer of it. The search may miss some, or all.
    pub(super) fn explain(
        &self,
        residual: &[i64],
        query: Query<'_>,
        effort: &mut Effort<'_>,
    ) -> Vec<Vec<usize>> {
        let mut search = Search {
            pool: self,
            last_step: effort.steps() + STEPS_PER_EXPLANATION * query.explanations as u64,
            query,
            residual: residual.to_vec(),
            chosen: Vec::new(),
            excluded: Vec::new(),
            found: Vec::new(),
        };
        search.run(effort);
        search.found
    }
}

struct Search<'a> {
    pool: &'a Pool,
    query: Query<'a>,
    /// The step count of the whole effort after which this search gives up.
    last_step: u64,
    /// By account, after the `chosen` transfers.
    residual: Vec<i64>,
    /// The classes of the transfers on the current branch.
    chosen: Vec<usize>,
    /// The classes that an earlier branch has tried. The order within an explanation does not
    /// matter: once the branch of A has covered "A, B", the branch of B need not try "B, A".
    excluded: Vec<usize>,
    found: Vec<Vec<usize>>,
}

impl Search<'_> {
    /// Finds the explanations that begin with the `chosen` classes.
    fn run(&mut self, effort: &mut Effort<'_>) {
        effort.spend(self.residual.len());
        let needed = self.fewest_transfers_needed();
        // No transfer is needed exactly if all residuals are 0, so `chosen` explains the change.
        if needed == 0 {
            self.found.push(self.chosen.clone());
            return;
        }
        // This also ends the recursion, so `chosen` never grows beyond the allowance.
        if needed > self.allowance_left() as u64 {
            return;
        }
        let excluded_before = self.excluded.len();
        for (_, class) in self.ranked_candidates(effort) {
            let has_enough = self.found.len() >= self.query.explanations;
            if has_enough || effort.steps() > self.last_step || effort.is_exhausted() {
                break;
            }
            let Effect { from, to, amount } = self.pool.classes[class].effect;
            // The transfer explains a loss of `from` and a gain of `to`, so it is subtracted from
            // the residuals: a transfer of 5 turns from=-5 and to=+5 into 0 and 0.
            self.residual[from] += amount;
            self.residual[to] -= amount;
            self.chosen.push(class);
            self.run(effort);
            self.chosen.pop();
            self.residual[from] -= amount;
            self.residual[to] += amount;
            self.excluded.push(class);
        }
        // The exclusions hold only for lists that begin with the current `chosen`.
        self.excluded.truncate(excluded_before);
    }

    fn allowance_left(&self) -> usize {
        self.query.allowance - self.chosen.len()
    }

    /// A lower bound on the number of transfers that can clear all residuals. Each transfer pays
    /// into one account and out of one account, and moves at most the largest amount.
    fn fewest_transfers_needed(&self) -> u64 {
        // The largest amount of an empty pool is 0, which must not be the divisor.
        let largest_amount = self.pool.largest_amount.max(1) as u64;
        let mut incoming = 0;
        let mut outgoing = 0;
        for &residual in self.residual.iter().filter(|&&residual| residual != 0) {
            let transfers = residual.unsigned_abs().div_ceil(largest_amount);
            if residual > 0 {
                incoming += transfers;
            } else {
                outgoing += transfers;
            }
        }
        // One transfer can serve a receiver and a payer at once, so the counts are not added.
        incoming.max(outgoing)
    }

    /// The classes to try next, each as a pair of its [`Search::growth`] and its index, the most
    /// promising first.
    fn ranked_candidates(&self, effort: &mut Effort<'_>) -> Vec<(i64, usize)> {
        // If an account has a residual, every explanation has a transfer that moves it in the right
        // direction. So trying the classes of only one such account loses no explanation.
        let largest = self.residual.iter().enumerate().max_by_key(|(_, residual)| residual.abs());
        // Only a bank without accounts has no largest residual.
        let Some((account, &residual)) = largest else { return Vec::new() };
        let classes = &self.pool.by_account[account];
        let candidates = if residual < 0 { &classes.outgoing } else { &classes.incoming };
        effort.spend(candidates.len());

        // If the allowance permits only one more transfer, that transfer must clear both of its
        // accounts. This is cheaper to test here than in the recursive call.
        let is_last = self.allowance_left() <= 1;
        let mut ranked = Vec::new();
        for &class in candidates {
            let effect = self.pool.classes[class].effect;
            if is_last && !self.clears_both_accounts(effect) {
                continue;
            }
            if self.is_available(class) {
                ranked.push((self.growth(effect), class));
            }
        }
        ranked.sort_unstable();
        ranked
    }

    fn clears_both_accounts(&self, Effect { from, to, amount }: Effect) -> bool {
        self.residual[to] == amount && self.residual[from] == -amount
    }

    /// By how much a transfer would raise the sum of the absolute residuals. Negative is good.
    fn growth(&self, Effect { from, to, amount }: Effect) -> i64 {
        let before = self.residual[from].abs() + self.residual[to].abs();
        let after = (self.residual[from] + amount).abs() + (self.residual[to] - amount).abs();
        after - before
    }

    /// Whether the class may be chosen, and has an unused transfer that was invoked in time.
    fn is_available(&self, class: usize) -> bool {
        let used_before = self.query.usage.get(class).map_or(0, |&used| used as usize);
        let used_here = self.chosen.iter().filter(|&&chosen| chosen == class).count();
        // The members are in the order of invocation. If the next one was invoked too late, so were
        // all the rest.
        let Some(next) = self.pool.classes[class].members.get(used_before + used_here) else {
            return false;
        };
        next.invoked <= self.query.invoked_by && !self.excluded.contains(&class)
    }
}
