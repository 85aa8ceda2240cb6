//! The dependencies among a few transactions, and the cycle that violates a level.
//!
//! The replies say which transaction saw which (wr), and for lists whose append is older (ww).
//! Which write a read missed (rw) depends on the order of versions, which registers do not reveal.
//! That order is built from the most to the least certain: what was read; real time, so that a load
//! of the rows comes before their updates; then one inference at a time, by the rules of the
//! weakest level first. The search stops at the first cycle, because anything follows from a
//! contradiction.
//!
//! A cycle is preferred if the transactions violate the level that its anomaly implies: there is no
//! lost update among transactions that satisfy snapshot isolation. Any other cycle needs real time,
//! and its sentence says so.

use std::cell::OnceCell;

use super::anomaly::{Anomaly, Step, of_cycle};
use super::explore::breaks;
use super::facts::{Facts, INITIAL, Read, Snapshots};
use super::piece::Piece;
use super::precedence::sessions;
use super::words;
use crate::history::{Access, AccessKind, Clock, History, Key, Time, Value};
use crate::verdict::{Edge, Level, Why};

/// Above so many transactions no cycle is looked for.
const TRANSACTIONS_MAX: usize = 64;

/// How many steps the search for cycles of one length may take.
const STEPS_MAX: u32 = 200_000;

/// How many steps the searches for cycles of all lengths may take together.
const ALL_STEPS_MAX: u32 = 4_000_000;

/// How many pairs of writes are ordered by inference before the search for a cycle is given up.
const INFERENCES_MAX: usize = 32;

/// The levels whose violation the name of a cycle can imply.
const IMPLIED: [Level; 3] = [Level::ReadCommitted, Level::SnapshotIsolation, Level::Serializable];

/// One attempt to find a cycle.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    /// Versions are in the order in which they were written, unless reads contradict that.
    AsWritten,
    /// Only what the level requires orders the versions.
    AsRequired,
}

/// A relation between numbered things.
#[derive(Clone)]
struct Matrix {
    size: usize,
    cells: Vec<bool>,
}

impl Matrix {
    fn new(size: usize) -> Matrix {
        Matrix { size, cells: vec![false; size * size] }
    }

    fn has(&self, from: u32, to: u32) -> bool {
        self.cells[from as usize * self.size + to as usize]
    }

    fn set(&mut self, from: u32, to: u32) {
        self.cells[from as usize * self.size + to as usize] = true;
    }

    /// Adds a pair to a transitive relation, with all that follows.
    fn link(&mut self, from: u32, to: u32) {
        if self.has(from, to) {
            return;
        }
        let all = 0..self.size as u32;
        let earlier: Vec<u32> = all.clone().filter(|&i| i == from || self.has(i, from)).collect();
        let later: Vec<u32> = all.filter(|&i| i == to || self.has(to, i)).collect();
        earlier.iter().for_each(|&one| later.iter().for_each(|&other| self.set(one, other)));
    }
}

/// All known dependencies between the transactions.
struct Relations<'a> {
    history: &'a History,
    facts: &'a Facts,
    level: Level,
    attempt: Attempt,
    committed: &'a [Time],
    /// Whether a cycle is accepted although the transactions satisfy the level that its anomaly
    /// implies.
    any_name: bool,
    /// Whether an order was inferred that only serializability requires: that may cause such a
    /// cycle, not time.
    serial: bool,
    count: u32,
    /// For each pair the reasons, at most one of each kind.
    known: Vec<Vec<Step>>,
    /// Every anti-dependency, with its key.
    missed: Vec<Step>,
    /// The order of versions, transitive.
    older: Matrix,
    register_reads: Vec<(u32, Read)>,
    /// Whether the transactions violate each of [`IMPLIED`].
    violates: &'a [OnceCell<bool>; 3],
}

/// A cycle that a level forbids.
struct Cycle {
    steps: Vec<Step>,
    /// Whether another order of versions, against real time or sessions, avoids its anomaly.
    needs_time: bool,
}

/// The sentence for the cycle with which a piece violates a level, and its steps as positions in
/// the `whole` history.
pub(super) fn describe(
    piece: &Piece,
    whole: &History,
    facts: &Facts,
    level: Level,
) -> Option<(String, Vec<Edge>)> {
    let committed: Vec<Time> = piece.origin.iter().map(|&i| committed_by(whole, i)).collect();
    let Cycle { mut steps, needs_time } = cycle(&piece.history, facts, level, &committed)?;
    let origin = |transaction: u32| piece.origin[facts.position[transaction as usize] as usize];
    for step in &mut steps {
        (step.before, step.after) = (origin(step.before), origin(step.after));
        step.key = step.key.map(|key| piece.keys[key.0 as usize]);
    }
    let notes = [(needs_time, words::AS_WRITTEN), (!facts.choices.is_empty(), words::AMBIGUOUS)];
    let note: String =
        notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)).collect();
    let edges =
        steps.iter().map(|step| Edge { before: step.before, after: step.after, why: step.why });
    Some((words::describe(whole, &steps, &note)?, edges.collect()))
}

/// When a transaction had certainly taken effect: at its reply, or after a timeout when it had been
/// read.
fn committed_by(history: &History, i: u32) -> Time {
    let mut by = history.operations[i as usize].completed;
    if !history.operations[i as usize].is_unknown() {
        return by;
    }
    let is_own = |key: Key, value: &Value| {
        history.accesses(i).contains(&Access { key, kind: AccessKind::Write(*value) })
    };
    let reads_own = |access: &Access| match &access.kind {
        AccessKind::Read(value) => value.iter().any(|value| is_own(access.key, value)),
        // A list shows the order of its appends by itself.
        _ => false,
    };
    for (later, operation) in history.operations.iter().enumerate().skip(i as usize + 1) {
        if operation.invoked > by {
            break;
        }
        if operation.is_ok() && history.accesses(later as u32).iter().any(reads_own) {
            by = by.min(operation.completed);
        }
    }
    by
}

/// The shortest cycle that the level forbids. `committed`: by when each operation had certainly
/// taken effect.
fn cycle(history: &History, facts: &Facts, level: Level, committed: &[Time]) -> Option<Cycle> {
    let count = facts.len();
    if count > TRANSACTIONS_MAX {
        return None;
    }
    let is_list = |key: u32| facts.lists.iter().any(|list| list.key == key);
    let reads = (0..count as u32)
        .flat_map(|reader| facts.reads.row(reader).iter().map(move |read| (reader, *read)));
    let register_reads: Vec<(u32, Read)> = reads.filter(|(_, read)| !is_list(read.key)).collect();
    let violates = Default::default();
    let mut steps_left = ALL_STEPS_MAX;
    [Attempt::AsWritten, Attempt::AsRequired].into_iter().find_map(|attempt| {
        let relations = Relations {
            history,
            facts,
            level,
            attempt,
            committed,
            any_name: false,
            serial: false,
            count: count as u32,
            known: vec![Vec::new(); count * count],
            missed: Vec::new(),
            older: Matrix::new(count),
            register_reads: register_reads.clone(),
            violates: &violates,
        };
        relations.find(&mut steps_left)
    })
}

impl Relations<'_> {
    fn find(mut self, steps_left: &mut u32) -> Option<Cycle> {
        self.add_replies();
        self.add_time();
        if (0..self.count).any(|transaction| self.older.has(transaction, transaction)) {
            return self.best(steps_left);
        }
        if self.attempt == Attempt::AsWritten {
            self.order_as_written();
        }
        for inferences in 0..=INFERENCES_MAX {
            self.add_versions(inferences);
            if let Some(cycle) = self.best(steps_left) {
                return Some(cycle);
            }
            let (rules, (older, newer)) = self.infer()?;
            self.serial |= rules == Level::Serializable;
            self.older.link(older, newer);
        }
        None
    }

    /// A cycle that deserves its name, or else one that needs the order in which the versions were
    /// written.
    fn best(&mut self, steps_left: &mut u32) -> Option<Cycle> {
        let choices: &[bool] = if self.serial { &[false] } else { &[false, true] };
        choices.iter().find_map(|&needs_time| {
            self.any_name = needs_time;
            let steps = self.lost_update().or_else(|| self.shortest(steps_left))?;
            Some(Cycle { steps, needs_time })
        })
    }

    fn add(&mut self, step: Step) {
        if step.before == step.after {
            return;
        }
        if step.why != Why::Overwrites {
            self.older.link(step.before, step.after);
        } else if !self.missed.contains(&step) {
            self.missed.push(step);
        }
        let known = &mut self.known[(step.before * self.count + step.after) as usize];
        if known.iter().all(|other| other.why != step.why) {
            known.push(step);
        }
    }

    fn between(&self, before: u32, after: u32) -> &[Step] {
        &self.known[(before * self.count + after) as usize]
    }

    fn writers(&self, key: u32) -> Vec<u32> {
        (0..self.count).filter(|writer| self.facts.wrote(*writer, key)).collect()
    }

    fn pairs(&self) -> impl Iterator<Item = (u32, u32)> + use<> {
        let count = self.count;
        (0..count)
            .flat_map(move |one| (0..count).map(move |other| (one, other)))
            .filter(|(one, other)| one != other)
    }

    fn common_key(&self, one: u32, other: u32) -> Option<u32> {
        self.facts.writes.row(one).iter().copied().find(|&key| self.facts.wrote(other, key))
    }

    /// What the replies say by themselves.
    fn add_replies(&mut self) {
        for list in &self.facts.lists {
            let on = |before, after, why| Step::new(before, after, why, Some(Key(list.key)));
            let mut order = list.order.clone();
            order.extend(
                self.writers(list.key).into_iter().filter(|writer| !list.order.contains(writer)),
            );
            for (at, &before) in list.order.iter().enumerate() {
                order[at + 1..]
                    .iter()
                    .for_each(|&after| self.add(on(before, after, Why::WriteOrder)));
            }
            for &(reader, length) in &list.reads {
                let (seen, unseen) = order.split_at(length as usize);
                seen.iter().for_each(|&writer| self.add(on(writer, reader, Why::ReadsFrom)));
                unseen.iter().for_each(|&writer| self.add(on(reader, writer, Why::Overwrites)));
            }
        }
        for (reader, read) in self.register_reads.clone() {
            let key = Some(Key(read.key));
            if read.from == INITIAL {
                for writer in self.writers(read.key) {
                    self.add(Step::new(reader, writer, Why::Overwrites, key));
                }
            } else {
                self.add(Step::new(read.from, reader, Why::ReadsFrom, key));
            }
        }
    }

    fn session_pairs(&self) -> Vec<(u32, u32)> {
        let mut pairs = Vec::new();
        sessions(self.history, self.facts, &mut |before, after| pairs.push((before, after)));
        pairs
    }

    /// The pairs of which the first had ended, at a time given by its position, before the second
    /// was called.
    fn real_time_pairs(&self, end: impl Fn(usize) -> Time) -> Vec<(u32, u32)> {
        let at = |transaction: u32| self.facts.position[transaction as usize] as usize;
        self.pairs()
            .filter(|&(before, after)| end(at(before)) < self.history.operations[at(after)].invoked)
            .collect()
    }

    /// Sessions or real time, where the level requires them.
    fn add_time(&mut self) {
        let (pairs, why) = match self.level {
            Level::Sequential | Level::Causal => (self.session_pairs(), Why::Session),
            Level::SnapshotIsolation if self.facts.snapshots == Snapshots::FollowSession => {
                (self.session_pairs(), Why::Session)
            }
            Level::Linearizable => {
                (self.real_time_pairs(|i| self.history.operations[i].completed), Why::RealTime)
            }
            _ => return,
        };
        pairs.into_iter().for_each(|(before, after)| self.add(Step::new(before, after, why, None)));
    }

    fn order_as_written(&mut self) {
        let pairs = match self.history.clock {
            Clock::Shared => self.real_time_pairs(|i| self.committed[i]),
            Clock::PerProcess => self.session_pairs(),
        };
        for (before, after) in pairs {
            if !self.older.has(after, before) {
                self.older.link(before, after);
            }
        }
    }

    /// Adds the dependencies that the order of versions gives, after so many inferences.
    fn add_versions(&mut self, inferences: usize) {
        for (older, newer) in self.pairs() {
            if self.older.has(older, newer)
                && let Some(key) = self.common_key(older, newer)
            {
                let step = Step::new(older, newer, Why::WriteOrder, Some(Key(key)));
                self.add(Step { inferred: inferences > 0, ..step });
            }
        }
        for (reader, read) in
            self.register_reads.clone().into_iter().filter(|(_, read)| read.from != INITIAL)
        {
            for writer in self.writers(read.key) {
                if self.older.has(read.from, writer) {
                    self.add(Step::new(reader, writer, Why::Overwrites, Some(Key(read.key))));
                }
            }
        }
    }

    /// What precedes what under the rules of a level. Transaction `t` starts at `2 * t` and commits
    /// at `2 * t + 1`.
    fn reach(&self, rules: Level) -> Matrix {
        let mut reach = Matrix::new(2 * self.count as usize);
        for transaction in 0..self.count {
            reach.link(2 * transaction, 2 * transaction + 1);
            if rules == Level::Serializable {
                reach.link(2 * transaction + 1, 2 * transaction);
            }
        }
        for step in self.known.iter().flatten() {
            let (start, commit) = (2 * step.before, 2 * step.before + 1);
            match (rules, step.why) {
                (Level::ReadAtomic, Why::ReadsFrom) => reach.set(commit, 2 * step.after),
                (Level::Causal, Why::ReadsFrom | Why::Session) => {
                    reach.link(commit, 2 * step.after)
                }
                (Level::ReadAtomic | Level::Causal, _) => {}
                (_, Why::Overwrites) => reach.link(start, 2 * step.after + 1),
                _ => reach.link(commit, 2 * step.after),
            }
        }
        reach
    }

    /// Two writes of one key that have no order yet, in the order that the rules of some level
    /// require.
    fn infer(&self) -> Option<(Level, (u32, u32))> {
        let rules: &[Level] = match self.level {
            Level::ReadCommitted => &[],
            Level::ReadAtomic => &[Level::ReadAtomic],
            Level::Causal => &[Level::ReadAtomic, Level::Causal],
            Level::SnapshotIsolation => &[Level::ReadAtomic, Level::SnapshotIsolation],
            _ => &[Level::ReadAtomic, Level::SnapshotIsolation, Level::Serializable],
        };
        rules.iter().find_map(|&rules| {
            let reach = self.reach(rules);
            let mut pairs: Vec<(u32, u32)> = Vec::new();
            // A write that was visible to a read is older than the one that the read returned.
            for &(reader, read) in
                self.register_reads.iter().filter(|(_, read)| read.from != INITIAL)
            {
                let visible =
                    |&writer: &u32| writer != reader && reach.has(2 * writer + 1, 2 * reader);
                pairs.extend(
                    self.writers(read.key)
                        .into_iter()
                        .filter(visible)
                        .map(|older| (older, read.from)),
                );
            }
            // A writer that started before another writer of the key committed cannot have come
            // after it.
            if matches!(rules, Level::SnapshotIsolation | Level::Serializable) {
                pairs.extend(self.pairs().filter(|&(one, other)| {
                    reach.has(2 * one, 2 * other + 1) && self.common_key(one, other).is_some()
                }));
            }
            let open = |&(one, other): &(u32, u32)| {
                one != other && !self.older.has(one, other) && !self.older.has(other, one)
            };
            // If both orders follow, the order of the calls is the more likely one.
            Some((
                rules,
                pairs.into_iter().filter(open).min_by_key(|(older, newer)| older > newer)?,
            ))
        })
    }

    /// Two transactions that each missed the other's write of one key.
    fn lost_update(&self) -> Option<Vec<Step>> {
        if matches!(self.level, Level::Causal | Level::ReadAtomic | Level::ReadCommitted) {
            return None;
        }
        let back = |step: &Step| Step { before: step.after, after: step.before, ..*step };
        let both = self
            .missed
            .iter()
            .filter(|step| step.before < step.after && self.missed.contains(&back(step)));
        both.map(|step| vec![*step, back(step)]).find(|cycle| self.deserves_name(cycle))
    }

    /// The shortest cycle that the level forbids; of several, the one that needs the least to be
    /// understood.
    fn shortest(&self, steps_left: &mut u32) -> Option<Vec<Step>> {
        (2..=self.count as usize).find_map(|length| {
            let allowed = STEPS_MAX.min(*steps_left);
            let mut search = Search { length, path: Vec::new(), steps_left: allowed, best: None };
            (0..self.count).for_each(|start| self.extend(&mut search, start, start));
            *steps_left -= allowed - search.steps_left;
            search.best
        })
    }

    /// Continues a path from `start` that has reached `at`, with each transaction once.
    fn extend(&self, search: &mut Search, start: u32, at: u32) {
        let Some(left) = search.steps_left.checked_sub(1) else { return };
        search.steps_left = left;
        let last = search.path.len() + 1 == search.length;
        for after in start..self.count {
            if last != (after == start) || search.path.iter().any(|step| step.after == after) {
                continue;
            }
            for &step in self.between(at, after) {
                search.path.push(step);
                if !last {
                    self.extend(search, start, after);
                } else if self.forbids(&search.path)
                    && search.best.as_ref().is_none_or(|best| effort(&search.path) < effort(best))
                    && self.deserves_name(&search.path)
                {
                    search.best = Some(search.path.clone());
                }
                search.path.pop();
            }
        }
    }

    fn forbids(&self, cycle: &[Step]) -> bool {
        let count = |why: Why| cycle.iter().filter(|step| step.why == why).count();
        let missed = |at: usize| cycle[at % cycle.len()].why == Why::Overwrites;
        match (self.level, count(Why::Overwrites)) {
            (_, 0) => true,
            (Level::SnapshotIsolation, _) => {
                !(0..cycle.len()).any(|at| missed(at) && missed(at + 1))
            }
            (Level::ReadAtomic, 1) => cycle.len() == 2 && count(Why::ReadsFrom) == 1,
            (Level::Causal, 1) => count(Why::WriteOrder) == 0,
            (Level::ReadCommitted | Level::ReadAtomic | Level::Causal, _) => false,
            _ => true,
        }
    }

    /// Whether the transactions violate the weakest level that forbids the anomaly of this cycle.
    fn deserves_name(&self, cycle: &[Step]) -> bool {
        let at = match of_cycle(cycle) {
            Anomaly::DirtyWrite | Anomaly::CircularFlow => 0,
            Anomaly::LostUpdate | Anomaly::ReadSkew | Anomaly::LongFork => 1,
            Anomaly::WriteSkew | Anomaly::AntiDependencies => 2,
            _ => return true,
        };
        self.any_name
            || IMPLIED[at].implies(self.level)
            || *self.violates[at].get_or_init(|| breaks(self.history, IMPLIED[at]))
    }
}

/// The state of a search for cycles of one length.
struct Search {
    length: usize,
    path: Vec<Step>,
    steps_left: u32,
    best: Option<Vec<Step>>,
}

/// How much a cycle asks of its reader: inferences, then time, then anti-dependencies, then orders
/// of writes.
fn effort(cycle: &[Step]) -> [usize; 4] {
    let count = |wanted: fn(&Step) -> bool| cycle.iter().filter(|step| wanted(step)).count();
    [
        count(|step| step.inferred),
        count(|step| matches!(step.why, Why::RealTime | Why::Session)),
        count(|step| step.why == Why::Overwrites),
        count(|step| step.why == Why::WriteOrder),
    ]
}
