//! Verifies a sentence about a cycle of transactions: each dependency that it states, and the
//! definition of its anomaly (Adya, Liskov and O'Neil 2000).
//!
//! A sentence may state any dependency, real time, or the order of a session.
//!
//! A sentence is either one of a few fixed forms, or a chain of clauses with one dependency each.
//! Every dependency must hold in the history, and each must end where the next begins. The kinds of
//! the dependencies then decide which name the cycle may have.
//!
//! A register does not reveal the order of its versions. One version counts as older than another
//! if reads, real time or sessions show that. It also counts as older if the cited reads force that
//! order: some subset of them is consistent, and becomes inconsistent with the reverse order.

use synod_check::explain::Anomaly;
use synod_check::history::{Access, AccessKind, Call, Datum, History, Key, Outcome, Reply, Value};
use synod_check::verdict::{Property, Why};

use super::template::{Term, accesses, holes, prefixes, result, whole};
use super::{Accepted, Case, Rejected, isolation};

/// A reason why the transaction `from` must come before the transaction `to`. Real time and
/// sessions have no key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dependency {
    from: u32,
    to: u32,
    why: Why,
    key: Option<Key>,
}

/// A sentence or a clause, and its meaning.
struct Statement {
    template: &'static str,
    /// The dependencies that the text states, in the order of the cycle; `None` if one is false.
    dependencies: fn(&Case<'_>, &[Term]) -> Option<Vec<Dependency>>,
}

/// The sentences that state a whole cycle.
const SENTENCES: [Statement; 8] = [
    Statement {
        template: "{txn} read {read} and {wrote}, {txn} read {read} and {wrote}; \
            both saw the old value and both wrote",
        dependencies: |case, terms| {
            let [_, read, write, _, other_read, other_write] = holes(terms);
            Some(vec![case.misses_write(read, other_write)?, case.misses_write(other_read, write)?])
        },
    },
    Statement {
        template: "{txn} and {txn} both read {read}, and both replaced it",
        dependencies: same_version,
    },
    Statement {
        template: "{txn} and {txn} both read {read}, and both appended to it",
        dependencies: same_version,
    },
    Statement {
        template: "{txn} read {read} and {txn} read {read}, and neither saw what the other wrote there",
        dependencies: |case, terms| {
            let [one, read, other, other_read] = holes(terms);
            Some(vec![case.misses_any(read, other.op)?, case.misses_any(other_read, one.op)?])
        },
    },
    Statement {
        template: "{txn} read {read} and {read}, {txn} read {read} and {read}: \
            each saw one write and not the other",
        dependencies: long_fork,
    },
    Statement {
        // `{read@0}` is a read of the transaction named first.
        template: "{txn} saw {txn}'s {write} but not its {write} (it read {read@0})",
        dependencies: |case, terms| {
            let [reader, _, seen, missed, read] = holes(terms);
            Some(vec![case.sees_write(seen, reader.op)?, case.misses_write(read, missed)?])
        },
    },
    Statement {
        template: "{txn} read {read} after {txn}'s {write} had completed",
        dependencies: |case, terms| {
            let [reader, read, writer, write] = holes(terms);
            Some(vec![case.by_real_time(writer.op, reader.op)?, case.misses_write(read, write)?])
        },
    },
    Statement {
        template: "{txn} read {read} after {txn}'s {write}",
        dependencies: |case, terms| {
            let [reader, read, writer, write] = holes(terms);
            Some(vec![case.by_session(writer.op, reader.op)?, case.misses_write(read, write)?])
        },
    },
];

/// The clauses that state one dependency each.
const CLAUSES: [Statement; 7] = [
    Statement {
        template: "{txn} read {read} from {txn}",
        dependencies: |case, terms| {
            let [_, read, writer] = holes(terms);
            Some(vec![case.sees_any(writer.op, read)?])
        },
    },
    Statement {
        template: "{txn} saw {txn}'s {write}",
        dependencies: |case, terms| {
            let [reader, _, write] = holes(terms);
            Some(vec![case.sees_write(write, reader.op)?])
        },
    },
    Statement {
        template: "{txn} read {read} without {txn}'s {write}",
        dependencies: |case, terms| {
            let [_, read, _, write] = holes(terms);
            Some(vec![case.misses_write(read, write)?])
        },
    },
    Statement {
        template: "{txn}'s {write} came before {txn}'s {write}",
        dependencies: |case, terms| {
            let [_, first, _, second] = holes(terms);
            // "Came before" needs a direct proof, unlike "must come before" below.
            let is_shown = case
                .list_order(first, second)
                .unwrap_or_else(|| case.shown_before(first.op, second.op));
            if !is_shown || first.key != second.key {
                return None;
            }
            Some(vec![dependency(first.op, second.op, Why::WriteOrder, first.key)])
        },
    },
    Statement {
        template: "{txn}'s {write} must come before {txn}'s {write}",
        dependencies: |case, terms| {
            let [_, first, _, second] = holes(terms);
            if first.key != second.key || !case.is_older(first.op, second.op) {
                return None;
            }
            Some(vec![dependency(first.op, second.op, Why::WriteOrder, first.key)])
        },
    },
    Statement {
        template: "{txn} had completed before {txn} was called",
        dependencies: |case, terms| {
            let [earlier, later] = holes(terms);
            Some(vec![case.by_real_time(earlier.op, later.op)?])
        },
    },
    Statement {
        template: "{txn} followed {txn} in its session",
        dependencies: |case, terms| {
            let [later, earlier] = holes(terms);
            Some(vec![case.by_session(earlier.op, later.op)?])
        },
    },
];

/// Two transactions read the same version of a key, and each misses the other's write of it.
fn same_version(case: &Case<'_>, terms: &[Term]) -> Option<Vec<Dependency>> {
    let [one, other, other_read] = holes(terms);
    let is_same =
        |read: &Term| read.key == other_read.key && case.result(*read) == case.result(other_read);
    let read = case.reads(one.op).into_iter().find(is_same)?;
    Some(vec![case.misses_any(read, other.op)?, case.misses_any(other_read, one.op)?])
}

/// Each of two readers misses a write that the other sees. The sentence does not name the writers,
/// so they are looked for among the cited transactions.
fn long_fork(case: &Case<'_>, terms: &[Term]) -> Option<Vec<Dependency>> {
    let [_, one_new, one_old, _, other_new, other_old] = holes(terms);
    let through_writer = |old: Term, new: Term| {
        case.cited
            .iter()
            .find_map(|&writer| Some([case.misses_any(old, writer)?, case.sees_any(writer, new)?]))
    };
    Some([through_writer(one_old, other_new)?, through_writer(other_old, one_new)?].concat())
}

fn dependency(from: u32, to: u32, why: Why, key: Key) -> Dependency {
    Dependency { from, to, why, key: Some(key) }
}

/// Accepts a story that states a true cycle, if that cycle is the named anomaly. It may fit the
/// cited transactions in several ways, and one true reading suffices.
pub(super) fn verify(case: &Case<'_>, story: &str, anomaly: Anomaly) -> Result<Accepted, Rejected> {
    // The first note says that another choice of a read's source gives a cycle too. It needs no
    // check here, because the caller has tried all choices by brute force.
    let story = story
        .strip_suffix(" (a value was written twice; its other source fails too)")
        .unwrap_or(story);
    let as_written = story.strip_suffix(" (with versions in the order in which they were written)");
    let story = as_written.unwrap_or(story);
    let mut readings = clauses(case, story);
    for sentence in SENTENCES {
        for terms in whole(case, sentence.template, story) {
            readings.extend((sentence.dependencies)(case, &terms));
        }
    }
    readings.retain(|steps| is_cycle(steps));
    if readings.is_empty() {
        return Err(Rejected::FalseSentence);
    }
    // A true anomaly violates the level that forbids it, so brute force must confirm that. A
    // sentence with the second note assumes one order of versions, and another order may give
    // another anomaly. That confirmation is then not required.
    let named_cycle = |if_too_large: bool| {
        let implies_level =
            |level| as_written.is_some() || case.violates(level).unwrap_or(if_too_large);
        readings.iter().find(|cycle| meets_definition(case, cycle, anomaly, implies_level))
    };
    // A cycle that is too long for brute force is neither accepted nor called wrong.
    let cycle = named_cycle(false).ok_or_else(|| match named_cycle(true) {
        Some(_) => Rejected::Unsupported,
        None => Rejected::WrongName,
    })?;
    Ok(Accepted { anomaly: anomaly.name(), accused: cycle.iter().map(|step| step.from).collect() })
}

fn is_cycle(steps: &[Dependency]) -> bool {
    (0..steps.len()).all(|at| steps[at].to == steps[(at + 1) % steps.len()].from)
}

/// Every way to read a text as true clauses.
fn clauses(case: &Case<'_>, text: &str) -> Vec<Vec<Dependency>> {
    let mut readings = Vec::new();
    for clause in CLAUSES {
        for (terms, rest) in prefixes(case, clause.template, text) {
            let tails = match rest.strip_prefix(", but ").or_else(|| rest.strip_prefix(", ")) {
                Some(rest) => clauses(case, rest),
                None if rest.is_empty() => vec![Vec::new()],
                None => continue,
            };
            let Some(head) = (clause.dependencies)(case, &terms) else { continue };
            readings.extend(tails.into_iter().map(|tail| [&head[..], &tail].concat()));
        }
    }
    readings
}

/// Whether a cycle may be called by the name of `anomaly`. `implies_level` says whether the cited
/// transactions violate a level that forbids the anomaly.
fn meets_definition(
    case: &Case<'_>,
    cycle: &[Dependency],
    anomaly: Anomaly,
    implies_level: impl Fn(Property) -> bool,
) -> bool {
    let count = |why: Why| cycle.iter().filter(|step| step.why == why).count();
    // As in the paper, `rw` counts anti-dependencies and `wr` counts read dependencies.
    let rw = count(Why::Overwrites);
    let wr = count(Why::ReadsFrom);
    let time = count(Why::RealTime);
    let session = count(Why::Session);
    let one_key = cycle.iter().all(|step| step.key == cycle[0].key);
    // In a long fork, the write that one reader misses is the write that the other reader sees.
    let is_fork = (rw, wr, cycle.len()) == (2, 2, 4)
        && (0..4).map(|at| (cycle[at], cycle[(at + 1) % 4])).all(|(step, next)| {
            step.why != Why::Overwrites || (next.why == Why::ReadsFrom && next.key == step.key)
        });
    // Only these levels demand that the order respects sessions.
    let keeps_sessions =
        matches!(case.level, Property::Linearizable | Property::Sequential | Property::Causal);
    // The isolation anomalies are cycles of data dependencies alone.
    let violates = |level: Property| time + session == 0 && implies_level(level);
    match anomaly {
        Anomaly::DirtyWrite => rw + wr == 0 && violates(Property::ReadCommitted),
        Anomaly::CircularFlow => rw == 0 && wr > 0 && violates(Property::ReadCommitted),
        Anomaly::ReadSkew => rw == 1 && violates(Property::SnapshotIsolation),
        Anomaly::LostUpdate => {
            (rw, cycle.len()) == (2, 2) && one_key && violates(Property::SnapshotIsolation)
        }
        Anomaly::LongFork => is_fork && violates(Property::SnapshotIsolation),
        Anomaly::WriteSkew => {
            (rw, cycle.len()) == (2, 2) && !one_key && violates(Property::Serializable)
        }
        Anomaly::AntiDependencies => {
            rw > 1 && cycle.len() > 2 && !is_fork && violates(Property::Serializable)
        }
        // Only linearizability demands that the order respects real time.
        Anomaly::StaleRead => case.level == Property::Linearizable && time > 0 && rw > 0,
        Anomaly::FutureRead => {
            case.level == Property::Linearizable && time > 0 && rw == 0 && wr > 0
        }
        Anomaly::TwoOrders => case.level == Property::Linearizable && time > 0 && rw + wr == 0,
        Anomaly::Session => keeps_sessions && session > 0,
        _ => false,
    }
}

impl Case<'_> {
    /// The reads of a transaction that show what others wrote: all reads of lists, and the reads of
    /// a register before the transaction's own write of it.
    pub(super) fn reads(&self, op: u32) -> Vec<Term> {
        let mut reads = Vec::new();
        for (at, access) in accesses(self.op(op)).iter().enumerate() {
            let read = Term { op, key: access.key, value: Value::NIL, at };
            if result(access).is_some() && self.is_external(read) {
                reads.push(read);
            }
        }
        reads
    }

    pub(super) fn has_read_from(&self, reader: u32, writer: u32) -> bool {
        self.reads(reader).iter().any(|read| self.sees_any(writer, *read).is_some())
    }

    /// The writes of a key by a transaction, in order. Their positions `at` are not filled in.
    pub(super) fn writes(&self, op: u32, key: Key) -> Vec<Term> {
        self.written(op, key, usize::MAX)
            .into_iter()
            .map(|value| Term { op, key, value, at: 0 })
            .collect()
    }

    fn by_real_time(&self, from: u32, to: u32) -> Option<Dependency> {
        self.before(from, to).then_some(Dependency { from, to, why: Why::RealTime, key: None })
    }

    fn by_session(&self, from: u32, to: u32) -> Option<Dependency> {
        self.in_session(from, to).then_some(Dependency { from, to, why: Why::Session, key: None })
    }

    /// The read dependency, if a read returned any write of `writer`.
    fn sees_any(&self, writer: u32, read: Term) -> Option<Dependency> {
        let sees = self.is_external(read)
            && self.writes(writer, read.key).iter().any(|write| self.observes(read, *write));
        (sees && writer != read.op).then_some(dependency(writer, read.op, Why::ReadsFrom, read.key))
    }

    /// The read dependency, if any read of `reader` returned this write.
    fn sees_write(&self, write: Term, reader: u32) -> Option<Dependency> {
        self.reads(reader)
            .into_iter()
            .filter(|read| self.observes(*read, write))
            .find_map(|read| self.sees_any(write.op, read))
    }

    /// The anti-dependency, if a read misses the last write of its key by `writer`.
    fn misses_any(&self, read: Term, writer: u32) -> Option<Dependency> {
        self.misses_write(read, *self.writes(writer, read.key).last()?)
    }

    /// The anti-dependency, if a read returned a version older than a write.
    fn misses_write(&self, read: Term, write: Term) -> Option<Dependency> {
        if read.op == write.op || read.key != write.key || !self.is_external(read) {
            return None;
        }
        let is_older = match self.result(read) {
            list if self.is_list(read.key) => !list.contains(&write.value),
            [value] if !self.is_initial(*value) => {
                let sources = self.sources(read.key, *value);
                sources.iter().any(|&source| source != write.op && self.is_older(source, write.op))
            }
            // The initial version is older than every write.
            _ => true,
        };
        is_older.then_some(dependency(read.op, write.op, Why::Overwrites, read.key))
    }

    /// Whether the append `one` precedes `other` in the first cited list that has either element.
    /// If that list has only one of the two, the other was appended later, because lists only grow.
    /// `None` if no list has either, or if the key is a register.
    fn list_order(&self, one: Term, other: Term) -> Option<bool> {
        if !self.is_list(one.key) {
            return None;
        }
        let reads =
            self.cited.iter().flat_map(|&i| self.reads(i)).filter(|read| read.key == one.key);
        let mut elements = reads.flat_map(|read| self.result(read));
        let first = elements.find(|value| [one.value, other.value].contains(value))?;
        Some(*first == one.value)
    }

    /// Whether a path of reads, lists, real time and sessions leads from one cited transaction to
    /// another.
    fn shown_before(&self, first: u32, last: u32) -> bool {
        self.has_path(first, last, &|one, other| self.directly_precedes(one, other))
    }

    /// One step of such a path.
    fn directly_precedes(&self, one: u32, other: u32) -> bool {
        // A transaction that timed out has no end, but it had committed once its write was read.
        let dates_one = |reader: u32| self.before(reader, other) && self.has_read_from(reader, one);
        self.before(one, other)
            || (self.op(one).is_unknown() && self.all().any(dates_one))
            || self.in_session(one, other)
            || self.has_read_from(other, one)
            || accesses(self.op(one))
                .iter()
                .any(|access| self.appends_first(one, other, access.key))
    }

    /// Whether a cited list shows an append of `one` to a key before one of `other`.
    fn appends_first(&self, one: u32, other: u32, key: Key) -> bool {
        match (self.writes(one, key).first(), self.writes(other, key).last()) {
            (Some(mine), Some(theirs)) => self.list_order(*mine, *theirs) == Some(true),
            _ => false,
        }
    }

    /// Whether the versions of `older` precede those of `newer`, as the opening comment defines it.
    fn is_older(&self, older: u32, newer: u32) -> bool {
        // `isolation::holds` decides these three weak levels only for a handful of transactions,
        // and they demand no single order of execution. The nearest level that does stands in for
        // each. Linearizability is tried as well, so the order is accepted if either level forces
        // it.
        let level = match self.level {
            Property::Causal => Property::Sequential,
            Property::ReadAtomic | Property::ReadCommitted => Property::Serializable,
            level => level,
        };
        self.shown_before(older, newer)
            || [level, Property::Linearizable]
                .iter()
                .any(|&level| self.reads_force(older, newer, level))
    }

    /// Whether some of the cited reads satisfy a level, but not if `newer` commits before `older`
    /// starts.
    fn reads_force(&self, older: u32, newer: u32, level: Property) -> bool {
        let mut cited = self.cited_history();
        // A new key that `newer` writes and `older` reads forces the reverse order.
        let key = Key(cited.keys.intern(Datum::text("probe")));
        let value = Value(cited.values.intern(Datum::text("probe")));
        let reversal = [
            (newer, Access { key, kind: AccessKind::Write(value) }),
            (older, Access { key, kind: AccessKind::Read(Some(value)) }),
        ];
        let holds = |kept: &[ReadPosition], added: &[(u32, Access)]| {
            isolation::holds(&self.edited(&cited, kept, added), level) == Some(true)
        };
        // All cited reads together violate the level, so only a subset of them can force an order.
        // There are too many subsets to try. Instead, go through the reads and keep each one that
        // leaves the kept ones consistent. The result depends on the order, so repeat that for each
        // rotation of the reads, forwards and backwards. A subset that is missed can only make the
        // verifier reject a true sentence.
        let mut reads = read_positions(&cited);
        for round in 0..2 * reads.len() {
            if round == reads.len() {
                reads.reverse();
            } else {
                reads.rotate_left(1);
            }
            let mut kept = Vec::new();
            for &read in &reads {
                kept.push(read);
                if !holds(&kept, &[]) {
                    kept.pop();
                }
            }
            if !holds(&kept, &reversal) {
                return true;
            }
        }
        false
    }

    /// A copy of the `cited` history in which all transactions commit, only the `kept` reads
    /// remain, and each of the `added` accesses is appended to its transaction.
    fn edited(&self, cited: &History, kept: &[ReadPosition], added: &[(u32, Access)]) -> History {
        let mut history = cited.clone();
        for (i, operation) in history.operations.iter_mut().enumerate() {
            let mut remaining = Vec::new();
            for (at, access) in accesses(operation).iter().enumerate() {
                if result(access).is_none() || kept.contains(&(i, at)) {
                    remaining.push(access.clone());
                }
            }
            for (transaction, access) in added {
                if *transaction == self.cited[i] {
                    remaining.push(access.clone());
                }
            }
            operation.call = Call::Txn(remaining.clone().into());
            operation.outcome = Outcome::Ok(Reply::Txn(remaining.into()));
        }
        history
    }
}

/// The position of a transaction among the cited ones, and of a read in that transaction.
type ReadPosition = (usize, usize);

/// The reads that have a result.
fn read_positions(history: &History) -> Vec<ReadPosition> {
    let mut reads = Vec::new();
    for (i, operation) in history.operations.iter().enumerate() {
        for (at, access) in accesses(operation).iter().enumerate() {
            if result(access).is_some() {
                reads.push((i, at));
            }
        }
    }
    reads
}
