//! The timed-out transfers of a bank, and the search for a few of them that explain a change of
//! balances.
//!
//! Transfers with the same accounts and amount form a class. They are interchangeable, so the one
//! that was invoked first is always used first.

use std::collections::BTreeMap;

use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::history::{Call, History, Time};

/// Search steps for each explanation that is wanted. Proving that none exists can take far more.
const STEPS_PER_EXPLANATION: u64 = 20_000;

/// The steps and the memory that a search has used.
pub(super) struct Effort<'a> {
    budget: Budget<'a>,
    steps: u64,
    memory: usize,
    next_look: u64,
    is_over: bool,
}

impl<'a> Effort<'a> {
    pub(super) fn new(budget: Budget<'a>) -> Effort<'a> {
        Effort { budget, steps: 0, memory: 0, next_look: 0, is_over: false }
    }

    pub(super) fn spend(&mut self, steps: usize) {
        self.steps += steps as u64;
        if self.steps >= self.next_look {
            self.next_look = self.steps + STEPS_BETWEEN_LOOKS;
            self.is_over = self.budget.over(self.steps, self.memory).is_some();
        }
    }

    pub(super) fn hold(&mut self, bytes: usize) {
        self.memory += bytes;
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }
}

/// How many transfers of each class are used; empty if none is.
pub(super) type Usage = Vec<u32>;

struct Class {
    from: usize,
    to: usize,
    /// Positive.
    amount: i64,
    /// The position and the invocation time of each transfer.
    members: Vec<(u32, Time)>,
}

/// All timed-out transfers.
pub(super) struct Pool {
    classes: Vec<Class>,
    /// For each account: the classes that pay into it, and those that pay out of it.
    by_account: Vec<[Vec<usize>; 2]>,
    largest: i64,
    count: usize,
}

impl Pool {
    pub(super) fn of(history: &History) -> Pool {
        let mut members: BTreeMap<(usize, usize, i64), Vec<(u32, Time)>> = BTreeMap::new();
        for (i, operation) in
            (0u32..).zip(&history.operations).filter(|(_, operation)| operation.is_unknown())
        {
            let Call::Transfer(transfer) = &operation.call else { continue };
            let (from, to, amount) =
                (transfer.from.0 as usize, transfer.to.0 as usize, transfer.amount);
            if from != to && amount != 0 {
                let class = if amount > 0 { (from, to, amount) } else { (to, from, -amount) };
                members.entry(class).or_default().push((i, operation.invoked));
            }
        }
        let by_account = vec![Default::default(); history.keys.len()];
        let mut pool = Pool { classes: Vec::new(), by_account, largest: 0, count: 0 };
        for (class, ((from, to, amount), members)) in members.into_iter().enumerate() {
            pool.by_account[to][0].push(class);
            pool.by_account[from][1].push(class);
            pool.largest = pool.largest.max(amount);
            pool.count += members.len();
            pool.classes.push(Class { from, to, amount, members });
        }
        pool
    }

    /// The number of transfers.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Uses the next transfer of a class, and returns its position in the history.
    pub(super) fn take(&self, usage: &mut Usage, class: usize) -> u32 {
        usage.resize(self.classes.len(), 0);
        usage[class] += 1;
        self.classes[class].members[usage[class] as usize - 1].0
    }

    /// Up to `wanted` lists of at most `allowance` classes whose unused transfers, invoked by
    /// `until`, have the effect `residual`.
    pub(super) fn explain(
        &self,
        residual: &[i64],
        usage: &Usage,
        until: Time,
        allowance: usize,
        wanted: usize,
        effort: &mut Effort<'_>,
    ) -> Vec<Vec<usize>> {
        let steps_max = effort.steps + STEPS_PER_EXPLANATION * wanted as u64;
        let (residual, chosen, excluded, found) =
            (residual.to_vec(), Vec::new(), Vec::new(), Vec::new());
        let mut search = Search {
            pool: self,
            usage,
            until,
            residual,
            chosen,
            excluded,
            found,
            wanted,
            steps_max,
        };
        search.run(allowance, effort);
        search.found
    }
}

struct Search<'a> {
    pool: &'a Pool,
    usage: &'a Usage,
    until: Time,
    residual: Vec<i64>,
    chosen: Vec<usize>,
    /// Classes that an earlier branch has tried: choosing them now would only permute its lists.
    excluded: Vec<usize>,
    found: Vec<Vec<usize>>,
    wanted: usize,
    steps_max: u64,
}

impl Search<'_> {
    fn is_available(&self, class: usize) -> bool {
        let used = self.usage.get(class).map_or(0, |used| *used as usize)
            + self.chosen.iter().filter(|chosen| **chosen == class).count();
        self.pool.classes[class]
            .members
            .get(used)
            .is_some_and(|(_, invoked)| *invoked <= self.until)
            && !self.excluded.contains(&class)
    }

    fn apply(&mut self, class: usize, sign: i64) {
        let Class { from, to, amount, .. } = self.pool.classes[class];
        self.residual[from] += sign * amount;
        self.residual[to] -= sign * amount;
    }

    /// A lower bound on the number of transfers that are still needed.
    fn needed(&self) -> u64 {
        let mut needed = [0, 0];
        for rest in self.residual.iter().filter(|rest| **rest != 0) {
            needed[usize::from(*rest < 0)] +=
                rest.unsigned_abs().div_ceil(self.pool.largest.max(1) as u64);
        }
        needed[0].max(needed[1])
    }

    fn run(&mut self, allowance: usize, effort: &mut Effort<'_>) {
        effort.spend(self.residual.len());
        match self.needed() {
            0 => return self.found.push(self.chosen.clone()),
            needed if needed > allowance as u64 => return,
            _ => {}
        }
        // Some transfer must move the account with the largest residual in the right direction.
        let Some((account, rest)) =
            self.residual.iter().enumerate().max_by_key(|(_, rest)| rest.abs())
        else {
            return;
        };
        let candidates = &self.pool.by_account[account][usize::from(*rest < 0)];
        effort.spend(candidates.len());
        let growth = |class: usize| {
            let Class { from, to, amount, .. } = self.pool.classes[class];
            let (from, to) = (self.residual[from], self.residual[to]);
            ((from + amount).abs() + (to - amount).abs() - from.abs() - to.abs(), class)
        };
        let is_last = |class: usize| {
            let Class { from, to, amount, .. } = self.pool.classes[class];
            self.residual[to] == amount && self.residual[from] == -amount
        };
        let usable = candidates
            .iter()
            .copied()
            .filter(|&class| (allowance > 1 || is_last(class)) && self.is_available(class));
        let mut ranked: Vec<(i64, usize)> = usable.map(growth).collect();
        ranked.sort_unstable();
        let excluded = self.excluded.len();
        for (_, class) in ranked {
            if self.found.len() >= self.wanted || effort.steps > self.steps_max || effort.is_over()
            {
                break;
            }
            self.apply(class, 1);
            self.chosen.push(class);
            self.run(allowance - 1, effort);
            self.chosen.pop();
            self.apply(class, -1);
            self.excluded.push(class);
        }
        self.excluded.truncate(excluded);
    }
}
