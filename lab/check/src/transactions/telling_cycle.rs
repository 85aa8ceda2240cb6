//! Picks the cycle of dependencies that best explains a violation. The verdict is decided already;
//! without a cycle, the report only says that the transactions have no valid order.
//!
//! The method is our own. `relations` builds up the version order, one inference at a time. After
//! each, all paths of length 2, 3 and so on are tried. The search stops at the first cycle that the
//! level forbids, because anything at all could be inferred from that contradiction. Trying all
//! paths is exponential, so the work is limited.
//!
//! The name of a cycle must not claim too much. "Read skew", for example, says that snapshot
//! isolation is violated. If the transactions satisfy it with another version order, the cycle does
//! not *deserve* its name. It is used only if no other is found, and the sentence then says that it
//! assumes the versions in the order in which they were written.

use std::cell::OnceCell;

use super::anomaly::{Anomaly, Step, count_steps, of_cycle};
use super::explore::violates;
use super::facts::Facts;
use super::piece::Piece;
use super::relations::Relations;
use super::words;
use crate::budget::Budget;
use crate::history::{Access, AccessKind, History, Time};
use crate::verdict::{Edge, Property, Why};

/// Above so many transactions no cycle is looked for. The relations have a size quadratic in it.
const TRANSACTIONS_MAX: usize = 64;

/// How much work the search for cycles of one length may do, counted in extensions of a path. Short
/// lengths must leave work for the longer ones.
const STEPS_MAX: u32 = 200_000;

/// How much work the searches for cycles of all lengths may do together. This bounds the time that
/// an explanation adds to a verdict.
const ALL_STEPS_MAX: u32 = 4_000_000;

/// How many pairs of writes are ordered by inference before the search for a cycle is given up.
/// Each inference repeats the search, and makes the explanation harder to verify.
const INFERENCES_MAX: usize = 32;

/// What the version order starts from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Versions {
    /// The order in which they were written, unless reads contradict that.
    AsWritten,
    /// Only what the reads and the level require.
    AsRequired,
}

/// Which cycles a search accepts, among those that the level forbids.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    /// Only cycles whose name claims no more than the piece violates.
    Deserved,
    Any,
}

/// A cycle that the level forbids.
struct Cycle {
    steps: Vec<Step>,
    /// Whether the cycle does not deserve its name, so that the sentence must say that it assumes
    /// the versions in the order in which they were written.
    assumes_written_order: bool,
}

/// The sentence for the cycle with which a piece violates a level, and the cycle's edges between
/// positions in the `whole` history. `facts` say whose write each read of the piece saw. Returns
/// `None` if the piece is too large, or if no cycle can be found and described.
pub(super) fn describe(
    piece: &Piece,
    whole: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
) -> Option<(String, Vec<Edge>)> {
    if facts.len() > TRANSACTIONS_MAX {
        return None;
    }
    let committed: Vec<Time> = piece.origin.iter().map(|&i| committed_by(whole, i)).collect();
    let mut finder = Finder {
        history: &piece.history,
        facts,
        level,
        budget,
        committed: &committed,
        work_left: ALL_STEPS_MAX,
        violates_read_committed: OnceCell::new(),
        violates_snapshot_isolation: OnceCell::new(),
        violates_serializable: OnceCell::new(),
    };
    // A person expects the versions in the order in which they were written, so try that first.
    // That order can stand in the way of the inferences that lead to a cycle, so the second try
    // does without it.
    let cycle = finder.find(Versions::AsWritten).or_else(|| finder.find(Versions::AsRequired))?;

    // The steps name transactions by their numbers in `facts`, and keys by their numbers in the
    // piece. The report needs the positions and keys of the whole history.
    let mut steps = cycle.steps;
    let in_whole = |transaction: u32| piece.origin[facts.position[transaction as usize] as usize];
    for step in &mut steps {
        step.before = in_whole(step.before);
        step.after = in_whole(step.after);
        step.key = step.key.map(|key| piece.keys[key.0 as usize]);
    }
    let mut note = String::new();
    if cycle.assumes_written_order {
        note.push_str(words::AS_WRITTEN);
    }
    // If a value was written twice, the cycle assumes one of its writers. Without a note, the other
    // writer would look like a way out.
    if !facts.ambiguous.is_empty() {
        note.push_str(words::AMBIGUOUS);
    }
    let sentence = words::describe(whole, &steps, &note)?;
    let edges =
        steps.iter().map(|step| Edge { before: step.before, after: step.after, why: step.why });
    Some((sentence, edges.collect()))
}

/// The time by which the transaction at a position had certainly taken effect: its reply, or if it
/// got none, the first reply to a later transaction that read one of its writes. Without such a
/// reader the result is `NEVER`, which is the completion time of a transaction without a reply.
fn committed_by(history: &History, position: u32) -> Time {
    let operation = &history.operations[position as usize];
    let mut time = operation.completed;
    if !operation.is_unknown() {
        return time;
    }
    let own_accesses = history.accesses(position);
    // Only registers matter, because a list shows the order of its appends by itself.
    let sees_it = |access: &Access| {
        let AccessKind::Read(Some(value)) = access.kind else { return false };
        own_accesses.contains(&Access { key: access.key, kind: AccessKind::Write(value) })
    };
    for later in position + 1..history.operations.len() as u32 {
        let reader = &history.operations[later as usize];
        // Operations are sorted by invocation, so none of the rest can complete earlier.
        if reader.invoked > time {
            break;
        }
        if reader.is_ok() && history.accesses(later).iter().any(sees_it) {
            time = time.min(reader.completed);
        }
    }
    time
}

/// The state that all searches in one piece share.
struct Finder<'a> {
    history: &'a History,
    facts: &'a Facts,
    level: Property,
    budget: &'a Budget<'a>,
    /// For each operation of the piece, the result of [`committed_by`].
    committed: &'a [Time],
    /// What is left of `ALL_STEPS_MAX`. These are units of work, not the steps of a cycle.
    work_left: u32,
    // Each of these takes a whole check of the piece, so it is computed only when a name needs it.
    violates_read_committed: OnceCell<bool>,
    violates_snapshot_isolation: OnceCell<bool>,
    violates_serializable: OnceCell<bool>,
}

/// A depth-first search through all cycles of one length.
struct PathSearch<'a> {
    relations: &'a Relations<'a>,
    names: Names,
    length: usize,
    path: Vec<Step>,
    /// The work that this search may still do. At 0 it keeps the best cycle so far.
    work_left: u32,
    best: Option<Vec<Step>>,
}

impl Finder<'_> {
    /// Builds up the version order until a cycle appears.
    fn find(&mut self, versions: Versions) -> Option<Cycle> {
        let mut relations = Relations::of(self.history, self.facts, self.level);
        // The replies may form a cycle without any anti-dependency. Every write on it would be
        // older than every other, so no version order is built from that. Such a cycle is reported
        // as it is, whatever its name.
        if relations.has_cyclic_version_order() {
            return self.best(&relations, Names::Any);
        }
        if versions == Versions::AsWritten {
            relations.order_as_written(self.committed);
        }
        // Which cycles are accepted if none deserves its name.
        let mut fallback = Names::Any;
        // The first round searches before any inference, and each further round after one more.
        for _ in 0..=INFERENCES_MAX {
            relations.add_version_dependencies();
            if let Some(cycle) = self.best(&relations, fallback) {
                return Some(cycle);
            }
            // If nothing more can be inferred, another round would find nothing new.
            let rules_used = relations.infer_version_order()?;
            // A cycle with an undeserved name is reported as due to the order of writing. That may
            // be false once the rules of serializability have ordered two writes: snapshot
            // isolation does not require that order, so the name may be due to the inference. So
            // from here on only deserved names are accepted.
            if rules_used == Property::Serializable {
                fallback = Names::Deserved;
            }
        }
        None
    }

    /// A cycle that deserves its name, or else any cycle, if `fallback` allows that.
    fn best(&mut self, relations: &Relations<'_>, fallback: Names) -> Option<Cycle> {
        if let Some(steps) = self.simplest(relations, Names::Deserved) {
            return Some(Cycle { steps, assumes_written_order: false });
        }
        if fallback == Names::Deserved {
            return None;
        }
        let steps = self.simplest(relations, Names::Any)?;
        Some(Cycle { steps, assumes_written_order: true })
    }

    /// A lost update, or else the easiest of the shortest cycles that the level forbids.
    fn simplest(&mut self, relations: &Relations<'_>, names: Names) -> Option<Vec<Step>> {
        if let Some(cycle) = self.lost_update(relations, names) {
            return Some(cycle);
        }
        // No transaction depends on itself, so the shortest possible cycle has two steps.
        for length in 2..=relations.count as usize {
            let allowed = STEPS_MAX.min(self.work_left);
            let path = Vec::new();
            let mut search =
                PathSearch { relations, names, length, path, work_left: allowed, best: None };
            for start in 0..relations.count {
                self.extend(&mut search, start, start);
            }
            self.work_left -= allowed - search.work_left;
            if search.best.is_some() {
                return search.best;
            }
        }
        None
    }

    /// Two transactions that each missed the other's write of one key. The search through paths
    /// would not find this reliably, for two reasons:
    /// - It sees only one anti-dependency for each pair of transactions, perhaps on another key.
    /// - `forbids` lets snapshot isolation have two anti-dependencies in a row. A lost update has
    ///   that shape, but violates the level because its two writers of one key are concurrent.
    fn lost_update(&self, relations: &Relations<'_>, names: Names) -> Option<Vec<Step>> {
        // These levels allow two transactions to write one key without seeing each other.
        let is_allowed =
            matches!(self.level, Property::Causal | Property::ReadAtomic | Property::ReadCommitted);
        if is_allowed {
            return None;
        }
        for &step in &relations.anti_dependencies {
            let reverse = Step { before: step.after, after: step.before, ..step };
            // The list has both directions of a mutual pair, so only one of them is examined.
            let is_mutual =
                step.before < step.after && relations.anti_dependencies.contains(&reverse);
            if is_mutual && self.accepts_name(&[step, reverse], names) {
                return Some(vec![step, reverse]);
            }
        }
        None
    }

    /// Continues in every way a path from `start` that has reached `at`.
    fn extend(&self, search: &mut PathSearch<'_>, start: u32, at: u32) {
        if search.work_left == 0 {
            return;
        }
        search.work_left -= 1;
        let relations = search.relations;
        let is_last_step = search.path.len() + 1 == search.length;
        // Transactions below `start` are skipped, so each cycle is found once, from its lowest one.
        for next in start..relations.count {
            // The path returns to `start` exactly at its last step, since other lengths have their
            // own searches.
            let closes_cycle = next == start;
            if closes_cycle != is_last_step {
                continue;
            }
            // A path that visits a transaction twice would contain a shorter cycle.
            if search.path.iter().any(|step| step.after == next) {
                continue;
            }
            for &step in relations.between(at, next) {
                search.path.push(step);
                if closes_cycle {
                    self.keep_if_best(search);
                } else {
                    self.extend(search, start, next);
                }
                search.path.pop();
            }
        }
    }

    fn keep_if_best(&self, search: &mut PathSearch<'_>) {
        let cycle = &search.path;
        if !forbids(self.level, cycle) {
            return;
        }
        // The name is tested last, because that may take a whole check of the piece.
        let is_easier =
            search.best.as_ref().is_none_or(|best| difficulty(cycle) < difficulty(best));
        if is_easier && self.accepts_name(cycle, search.names) {
            search.best = Some(cycle.clone());
        }
    }

    fn accepts_name(&self, cycle: &[Step], names: Names) -> bool {
        names == Names::Any || self.deserves_name(cycle)
    }

    /// Whether the piece violates the level that the name of this cycle says it does.
    fn deserves_name(&self, cycle: &[Step]) -> bool {
        let (claimed, is_violated) = match of_cycle(cycle) {
            Anomaly::DirtyWrite | Anomaly::CircularFlow => {
                (Property::ReadCommitted, &self.violates_read_committed)
            }
            Anomaly::LostUpdate | Anomaly::ReadSkew | Anomaly::LongFork => {
                (Property::SnapshotIsolation, &self.violates_snapshot_isolation)
            }
            Anomaly::WriteSkew | Anomaly::AntiDependencies => {
                (Property::Serializable, &self.violates_serializable)
            }
            // The other names are about real time or sessions, and claim nothing about isolation.
            _ => return true,
        };
        // The piece violates `self.level`, and with it every stronger level. So a check is needed
        // only if the claimed level does not imply `self.level`.
        claimed.implies(self.level)
            || *is_violated.get_or_init(|| violates(self.history, claimed, self.budget))
    }
}

/// Whether a level forbids a cycle. Its steps of sessions or real time are ones that the level
/// requires, because the relations contain no others.
fn forbids(level: Property, cycle: &[Step]) -> bool {
    // The index wraps around, because the last step of a cycle is followed by the first.
    let is_anti_dependency = |at: usize| cycle[at % cycle.len()].why == Why::Overwrites;
    match (level, count_steps(cycle, Why::Overwrites)) {
        // Every level here forbids a cycle without an anti-dependency (Adya's G0 and G1c).
        (_, 0) => true,
        // Snapshot isolation allows a cycle with two anti-dependencies in a row (Cerone and Gotsman
        // 2016).
        (Property::SnapshotIsolation, _) => {
            !(0..cycle.len()).any(|at| is_anti_dependency(at) && is_anti_dependency(at + 1))
        }
        // A reader missed a write of a transaction that it read from.
        (Property::ReadAtomic, 1) => cycle.len() == 2 && count_steps(cycle, Why::ReadsFrom) == 1,
        // A reader missed a write in its causal past. Only reads and sessions lead into that past:
        // a transaction can overwrite a value without having seen it.
        (Property::Causal, 1) => count_steps(cycle, Why::WriteOrder) == 0,
        // These levels allow a reader to miss a write in all other cases.
        (Property::ReadCommitted | Property::ReadAtomic | Property::Causal, _) => false,
        // The other levels need one serial order of the transactions, which any cycle rules out.
        _ => true,
    }
}

/// How hard a cycle is to verify for a person: its numbers of steps of each kind, the hardest kind
/// first. Arrays compare element by element, so one harder step outweighs any number of easier
/// ones. A plain read is the easiest step, and does not count.
fn difficulty(cycle: &[Step]) -> [usize; 4] {
    [
        cycle.iter().filter(|step| step.inferred).count(),
        count_steps(cycle, Why::RealTime) + count_steps(cycle, Why::Session),
        count_steps(cycle, Why::Overwrites),
        count_steps(cycle, Why::WriteOrder),
    ]
}
