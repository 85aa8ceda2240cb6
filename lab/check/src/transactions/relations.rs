//! The dependencies among the few transactions of a violation, in the terms of Adya, Liskov and
//! O'Neil (2000). `telling_cycle` drives this module, and picks a cycle of them as the explanation.
//!
//! The replies say who read from whom. The other dependencies follow from the version order. A read
//! of a list shows that order, but a register holds only its last value. So the version order is
//! built up in stages, from the most to the least certain:
//!
//! 1. A write is newer than the writes that its transaction saw.
//! 2. If the caller wishes, versions are in the order in which they were written.
//! 3. One pair of writes at a time is inferred from the rules of a level, the weakest first.
//!
//! For example, T1 and T2 both read x=0 from T0 and write x. By stage 1 both writes are newer than
//! T0's, so each missed the other's: two anti-dependencies, which form a lost update.
//!
//! All pairs of transactions are compared, several times, so this suits only a few transactions.

use super::anomaly::Step;
use super::facts::{AppendOrder, Facts, INITIAL, ListRead, Read, Snapshots};
use super::matrix::Matrix;
use crate::history::{Clock, History, Key, Time};
use crate::verdict::{Property, Why};

/// The known dependencies. Transactions are named by their numbers in the [`Facts`].
pub(super) struct Relations<'a> {
    history: &'a History,
    facts: &'a Facts,
    level: Property,
    /// The number of transactions.
    pub(super) count: u32,
    /// For each ordered pair of transactions, the steps from the first to the second, at most one
    /// of each kind. The index of a pair is `before * count + after`.
    steps: Vec<Vec<Step>>,
    /// Every anti-dependency. Unlike `steps`, this has one for each key, because a lost update is
    /// recognized by two anti-dependencies on the same key.
    pub(super) anti_dependencies: Vec<Step>,
    /// The transitive order of transactions from which the version order of every key is taken: of
    /// two writers of a key, the one that is earlier here wrote the older version.
    is_older: Matrix,
    /// Each read of a register, after its reader. The read's `from` is the writer that it saw, or
    /// `INITIAL` for the initial value.
    register_reads: Vec<(u32, Read)>,
    /// Whether a pair of writes has been ordered by [`Relations::infer_version_order`].
    has_inferred: bool,
}

/// The node at which a transaction reads, in [`Relations::happens_before`].
fn start(transaction: u32) -> u32 {
    2 * transaction
}

/// The node at which a transaction writes, in [`Relations::happens_before`].
fn commit(transaction: u32) -> u32 {
    2 * transaction + 1
}

impl<'a> Relations<'a> {
    /// The dependencies that the replies state, and the order of real time or of sessions if the
    /// level requires it. A session is the sequence of one process's transactions.
    pub(super) fn of(history: &'a History, facts: &'a Facts, level: Property) -> Relations<'a> {
        let count = facts.len();
        let is_list = facts.list_keys();
        // Reads of lists are left out here. A list shows its version order, so `add_list` adds
        // their dependencies without any inference.
        let mut register_reads = Vec::new();
        for reader in 0..count as u32 {
            for &read in facts.reads.row(reader).iter().filter(|read| !is_list[read.key as usize]) {
                register_reads.push((reader, read));
            }
        }
        let mut relations = Relations {
            history,
            facts,
            level,
            count: count as u32,
            steps: vec![Vec::new(); count * count],
            anti_dependencies: Vec::new(),
            is_older: Matrix::new(count),
            register_reads,
            has_inferred: false,
        };
        for list in &facts.lists {
            relations.add_list(list);
        }
        relations.add_register_reads();
        relations.add_required_time();
        relations
    }

    /// The known reasons why one transaction precedes another.
    pub(super) fn between(&self, before: u32, after: u32) -> &[Step] {
        &self.steps[(before * self.count + after) as usize]
    }

    /// Whether some steps form a cycle without any anti-dependency.
    pub(super) fn has_cyclic_version_order(&self) -> bool {
        (0..self.count).any(|transaction| self.is_older.has(transaction, transaction))
    }

    fn add(&mut self, step: Step) {
        // A transaction that reads a key and writes it, or appends twice, does not depend on
        // itself.
        if step.before == step.after {
            return;
        }
        // Every step orders the commits of its transactions, and so their versions, except for an
        // anti-dependency: a reader may commit after the write that it missed.
        if step.why != Why::Overwrites {
            self.is_older.link(step.before, step.after);
        } else if !self.anti_dependencies.contains(&step) {
            self.anti_dependencies.push(step);
        }
        // A second step of one kind would only multiply the paths that are searched.
        let known = &mut self.steps[(step.before * self.count + step.after) as usize];
        if known.iter().all(|other| other.why != step.why) {
            known.push(step);
        }
    }

    fn writers(&self, key: u32) -> Vec<u32> {
        (0..self.count).filter(|&writer| self.facts.wrote(writer, key)).collect()
    }

    /// All ordered pairs of different transactions.
    fn pairs(&self) -> impl Iterator<Item = (u32, u32)> + use<> {
        let count = self.count;
        (0..count)
            .flat_map(move |one| (0..count).map(move |other| (one, other)))
            .filter(|(one, other)| one != other)
    }

    /// A key that both transactions wrote.
    fn common_key(&self, one: u32, other: u32) -> Option<u32> {
        self.facts.writes.row(one).iter().copied().find(|&key| self.facts.wrote(other, key))
    }

    /// Adds every dependency that a list shows, not only those between neighbours, so that a cycle
    /// can skip the transactions in between.
    fn add_list(&mut self, list: &AppendOrder) {
        let step = |before, after, why| Step::new(before, after, why, Some(Key(list.key)));
        // `list.order` has the writer of each element in the longest read. Appends that nobody read
        // follow those, in no known order among themselves, so no `WriteOrder` step starts at one.
        let mut writers = list.order.clone();
        writers.extend(self.writers(list.key).into_iter().filter(|one| !list.order.contains(one)));
        for (at, &before) in list.order.iter().enumerate() {
            for &after in &writers[at + 1..] {
                self.add(step(before, after, Why::WriteOrder));
            }
        }
        // Each read returned the first `length` elements, and missed all other appends.
        for &ListRead { reader, length } in &list.reads {
            let (seen, missed) = writers.split_at(length as usize);
            for &writer in seen {
                self.add(step(writer, reader, Why::ReadsFrom));
            }
            for &writer in missed {
                self.add(step(reader, writer, Why::Overwrites));
            }
        }
    }

    fn add_register_reads(&mut self) {
        for (reader, read) in self.register_reads.clone() {
            let key = Some(Key(read.key));
            if read.from != INITIAL {
                self.add(Step::new(read.from, reader, Why::ReadsFrom, key));
                continue;
            }
            // A read of the initial value missed every write, in any version order.
            for writer in self.writers(read.key) {
                self.add(Step::new(reader, writer, Why::Overwrites, key));
            }
        }
    }

    /// The pairs of transactions that follow each other in one process.
    fn session_pairs(&self) -> Vec<(u32, u32)> {
        let mut pairs = Vec::new();
        let mut add = |before, after| pairs.push((before, after));
        self.facts.visit_session_order(self.history, &mut add);
        pairs
    }

    /// The pairs in which the first had ended before the second was invoked. `end` gives the time
    /// at which a transaction ended.
    fn real_time_pairs(&self, end: impl Fn(u32) -> Time) -> Vec<(u32, u32)> {
        let invoked = |transaction: u32| self.facts.operation(self.history, transaction).invoked;
        self.pairs().filter(|&(before, after)| end(before) < invoked(after)).collect()
    }

    /// Adds the order of sessions or of real time, if the level requires one.
    fn add_required_time(&mut self) {
        let completed = |one: u32| self.facts.operation(self.history, one).completed;
        let (pairs, why) = match self.level {
            Property::Sequential | Property::Causal => (self.session_pairs(), Why::Session),
            Property::SnapshotIsolation if self.facts.snapshots == Snapshots::FollowSession => {
                (self.session_pairs(), Why::Session)
            }
            // A transaction ends with its reply here, so one that timed out precedes nothing. In
            // `order_as_written` it may end earlier, because that only picks a plausible version
            // order, while these steps must be required by the level.
            Property::Linearizable => (self.real_time_pairs(completed), Why::RealTime),
            _ => return,
        };
        for (before, after) in pairs {
            self.add(Step::new(before, after, why, None));
        }
    }

    /// Orders versions as they were written, wherever the reads do not contradict that. A person
    /// expects this order: a test's initial load of the rows comes before their updates.
    /// `committed_by` has, for each operation of the history, the time by which it had certainly
    /// taken effect.
    pub(super) fn order_as_written(&mut self, committed_by: &[Time]) {
        let committed = |one: u32| committed_by[self.facts.position[one as usize] as usize];
        let pairs = match self.history.clock {
            Clock::Shared => self.real_time_pairs(committed),
            // Without a shared clock, only the order within each process is known.
            Clock::PerProcess => self.session_pairs(),
        };
        for (before, after) in pairs {
            if !self.is_older.has(after, before) {
                self.is_older.link(before, after);
            }
        }
    }

    /// Adds the steps that follow from the version order as it is known so far.
    pub(super) fn add_version_dependencies(&mut self) {
        for (older, newer) in self.pairs() {
            if self.is_older.has(older, newer)
                && let Some(key) = self.common_key(older, newer)
            {
                let step = Step::new(older, newer, Why::WriteOrder, Some(Key(key)));
                // `add` keeps only the first step of a kind. So a step that is new after an
                // inference rests on that inference, and the older steps stay unmarked.
                self.add(Step { inferred: self.has_inferred, ..step });
            }
        }
        for (reader, read) in self.register_reads.clone() {
            // `add_register_reads` has added the anti-dependencies of these reads already.
            if read.from == INITIAL {
                continue;
            }
            for writer in self.writers(read.key) {
                // The reader missed every write that is newer than the one that it read. This step
                // is never marked as inferred: the mark is only for steps that order two writes.
                if self.is_older.has(read.from, writer) {
                    self.add(Step::new(reader, writer, Why::Overwrites, Some(Key(read.key))));
                }
            }
        }
    }

    /// Orders one more pair of writes, and returns the level whose rules require that order. Weaker
    /// rules come first, because they are easier to follow. Returns `None` if no rule applies.
    pub(super) fn infer_version_order(&mut self) -> Option<Property> {
        // Only rules that the judged level implies may be used. Causal consistency includes
        // sessions, so neither snapshot isolation nor serializability implies it. A level that does
        // require sessions has their steps already.
        let weakest_first: &[Property] = match self.level {
            // A read may return any committed value, so it forces no order of writes.
            Property::ReadCommitted => &[],
            Property::ReadAtomic => &[Property::ReadAtomic],
            Property::Causal => &[Property::ReadAtomic, Property::Causal],
            Property::SnapshotIsolation => &[Property::ReadAtomic, Property::SnapshotIsolation],
            // The other levels need one serial order. That includes repeatable read, which has the
            // same verdict as serializability.
            _ => &[Property::ReadAtomic, Property::SnapshotIsolation, Property::Serializable],
        };
        for &rules in weakest_first {
            let mut pairs = self.required_version_pairs(rules);
            // A pair that is known in this order adds nothing. A pair that is known in the opposite
            // order would make the version order cyclic.
            pairs.retain(|&(one, other)| self.are_unordered(one, other));
            // If both orders of a pair follow, the order of invocation is the more likely one.
            // Transactions are numbered in that order.
            let in_invocation_order = pairs.iter().find(|(older, newer)| older < newer);
            let Some(&(older, newer)) = in_invocation_order.or(pairs.first()) else { continue };
            self.is_older.link(older, newer);
            self.has_inferred = true;
            return Some(rules);
        }
        None
    }

    fn are_unordered(&self, one: u32, other: u32) -> bool {
        one != other && !self.is_older.has(one, other) && !self.is_older.has(other, one)
    }

    /// The pairs `(older, newer)` of writers of one key that the rules of a level require.
    fn required_version_pairs(&self, rules: Property) -> Vec<(u32, u32)> {
        let happens_before = self.happens_before(rules);
        let mut pairs = Vec::new();
        // A read returns the newest write that is visible to it. So if the writer's commit precedes
        // the reader's start, its write is older than the write that the read returned. Nothing can
        // be older than the initial value, so its reads give no pair. The reader's own write is
        // left out, because it comes after the read.
        for &(reader, read) in self.register_reads.iter().filter(|(_, read)| read.from != INITIAL) {
            for writer in self.writers(read.key) {
                if writer != reader && happens_before.has(commit(writer), start(reader)) {
                    pairs.push((writer, read.from));
                }
            }
        }
        // At these levels two writers of a key do not overlap. So one that started before the other
        // committed cannot have come second.
        if matches!(rules, Property::SnapshotIsolation | Property::Serializable) {
            for (one, other) in self.pairs() {
                let started_earlier = happens_before.has(start(one), commit(other));
                if started_earlier && self.common_key(one, other).is_some() {
                    pairs.push((one, other));
                }
            }
        }
        pairs
    }

    /// Which starts and commits precede which, by the known steps and the rules of a level. A write
    /// is *visible* to a read if the writer's commit precedes the reader's start.
    fn happens_before(&self, rules: Property) -> Matrix {
        let mut order = Matrix::new(2 * self.count as usize);
        for transaction in 0..self.count {
            order.link(start(transaction), commit(transaction));
            // Under serializability the start and the commit are the same instant.
            if rules == Property::Serializable {
                order.link(commit(transaction), start(transaction));
            }
        }
        // Each known step orders a node of one transaction before a node of the other. Which nodes
        // these are, and whether the step counts at all, depends on the level.
        for &Step { before, after, why, .. } in self.steps.iter().flatten() {
            match (rules, why) {
                // Under read atomic only a direct read makes a writer visible. So this uses `set`,
                // which adds one pair, and not `link`, which also adds all that follows by
                // transitivity.
                (Property::ReadAtomic, Why::ReadsFrom) => order.set(commit(before), start(after)),
                (Property::Causal, Why::ReadsFrom | Why::Session) => {
                    order.link(commit(before), start(after));
                }
                // At these levels no other step makes a write visible. For example, a transaction
                // can overwrite a value without having seen it.
                (Property::ReadAtomic | Property::Causal, _) => {}
                // The reader took its snapshot before the write that it missed was committed.
                (_, Why::Overwrites) => order.link(start(before), commit(after)),
                // Under snapshot isolation and serializability, every other step means that the
                // first transaction committed before the second took its snapshot.
                _ => order.link(commit(before), start(after)),
            }
        }
        order
    }
}
