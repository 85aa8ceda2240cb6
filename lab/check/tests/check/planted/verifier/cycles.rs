//! Verifies a sentence about a cycle of transactions: each dependency that it states, and the
//! definition of its anomaly (Adya, Liskov and O'Neil 2000).
//!
//! A register does not reveal the order of its versions. One version counts as older than another
//! if reads, real time or sessions show that, or if some of the cited reads are consistent, but not
//! with the reverse order.

use synod_check::history::{Access, AccessKind, Call, Datum, History, Key, Outcome, Reply, Value};
use synod_check::transactions::Anomaly;
use synod_check::verdict::{Level, Why};

use super::template::{Term, accesses, prefixes, result, whole};
use super::{Accepted, Case, Rejected, isolation};

#[derive(Clone, Copy, Debug)]
pub(super) struct Dependency {
    from: u32,
    to: u32,
    why: Why,
    key: Option<Key>,
}

/// A template, and the dependencies that it states, in order, if they hold.
type Statement = (&'static str, fn(&Case<'_>, &[Term]) -> Option<Vec<Dependency>>);

const SENTENCES: [Statement; 8] = [
    (
        "{txn} read {read} and {wrote}, {txn} read {read} and {wrote}; both saw the old value and both wrote",
        |case, t| Some(vec![case.misses_write(t[1], t[5])?, case.misses_write(t[4], t[2])?]),
    ),
    ("{txn} and {txn} both read {read}, and both replaced it", same_version),
    ("{txn} and {txn} both read {read}, and both appended to it", same_version),
    (
        "{txn} read {read} and {txn} read {read}, and neither saw what the other wrote there",
        |case, t| Some(vec![case.misses_any(t[1], t[2].op)?, case.misses_any(t[3], t[0].op)?]),
    ),
    (
        "{txn} read {read} and {read}, {txn} read {read} and {read}: each saw one write and not the other",
        |case, t| {
            let half = |old: Term, new: Term| {
                case.cited.iter().find_map(|&writer| {
                    Some([case.misses_any(old, writer)?, case.sees_any(writer, new)?])
                })
            };
            Some([half(t[2], t[4])?, half(t[5], t[1])?].concat())
        },
    ),
    ("{txn} saw {txn}'s {write} but not its {write} (it read {read@0})", |case, t| {
        Some(vec![case.sees_write(t[2], t[0].op)?, case.misses_write(t[4], t[3])?])
    }),
    ("{txn} read {read} after {txn}'s {write} had completed", |case, t| {
        Some(vec![case.in_time(t[2].op, t[0].op)?, case.misses_write(t[1], t[3])?])
    }),
    ("{txn} read {read} after {txn}'s {write}", |case, t| {
        Some(vec![case.follows(t[2].op, t[0].op)?, case.misses_write(t[1], t[3])?])
    }),
];

const CLAUSES: [Statement; 7] = [
    ("{txn} read {read} from {txn}", |case, t| Some(vec![case.sees_any(t[2].op, t[1])?])),
    ("{txn} saw {txn}'s {write}", |case, t| Some(vec![case.sees_write(t[2], t[0].op)?])),
    ("{txn} read {read} without {txn}'s {write}", |case, t| {
        Some(vec![case.misses_write(t[1], t[3])?])
    }),
    ("{txn}'s {write} came before {txn}'s {write}", |case, t| {
        let shown =
            case.list_order(t[1], t[3]).unwrap_or_else(|| case.shown_before(t[1].op, t[3].op));
        (shown && t[1].key == t[3].key)
            .then(|| vec![dependency(t[1].op, t[3].op, Why::WriteOrder, t[1].key)])
    }),
    ("{txn}'s {write} must come before {txn}'s {write}", |case, t| {
        let holds = t[1].key == t[3].key && case.is_older(t[1].op, t[3].op);
        holds.then(|| vec![dependency(t[1].op, t[3].op, Why::WriteOrder, t[1].key)])
    }),
    ("{txn} had completed before {txn} was called", |case, t| {
        Some(vec![case.in_time(t[0].op, t[1].op)?])
    }),
    ("{txn} followed {txn} in its session", |case, t| Some(vec![case.follows(t[1].op, t[0].op)?])),
];

fn same_version(case: &Case<'_>, t: &[Term]) -> Option<Vec<Dependency>> {
    let mut reads = case.reads(t[0].op).into_iter();
    let same =
        reads.find(|read| read.key == t[2].key && case.result(*read) == case.result(t[2]))?;
    Some(vec![case.misses_any(same, t[1].op)?, case.misses_any(t[2], t[0].op)?])
}

fn dependency(from: u32, to: u32, why: Why, key: Key) -> Dependency {
    Dependency { from, to, why, key: Some(key) }
}

pub(super) fn verify(case: &Case<'_>, story: &str, anomaly: Anomaly) -> Result<Accepted, Rejected> {
    let story = story
        .strip_suffix(" (a value was written twice; its other source fails too)")
        .unwrap_or(story);
    let as_written = story.strip_suffix(" (with versions in the order in which they were written)");
    let story = as_written.unwrap_or(story);
    let mut readings = clauses(case, story);
    for (template, stated) in SENTENCES {
        readings
            .extend(whole(case, template, story).iter().filter_map(|terms| stated(case, terms)));
    }
    readings.retain(|steps| {
        (0..steps.len()).all(|at| steps[at].to == steps[(at + 1) % steps.len()].from)
    });
    if readings.is_empty() {
        return Err(Rejected::FalseSentence);
    }
    // An anomaly implies that a level is violated, unless the sentence assumes an order of
    // versions.
    let implies_level = |level| as_written.is_some() || case.violates(level) == Some(true);
    let cycle = readings
        .iter()
        .find(|cycle| meets_definition(case, cycle, anomaly, implies_level))
        .ok_or(Rejected::WrongName)?;
    Ok(Accepted { anomaly: anomaly.name(), accused: cycle.iter().map(|step| step.from).collect() })
}

/// Every way to read a text as true clauses.
fn clauses(case: &Case<'_>, text: &str) -> Vec<Vec<Dependency>> {
    let mut readings = Vec::new();
    for (template, stated) in CLAUSES {
        for (terms, rest) in prefixes(case, template, text) {
            let tails = match rest.strip_prefix(", but ").or_else(|| rest.strip_prefix(", ")) {
                Some(rest) => clauses(case, rest),
                None if rest.is_empty() => vec![Vec::new()],
                None => continue,
            };
            let Some(head) = stated(case, &terms) else { continue };
            readings.extend(tails.into_iter().map(|tail| [&head[..], &tail].concat()));
        }
    }
    readings
}

fn meets_definition(
    case: &Case<'_>,
    cycle: &[Dependency],
    anomaly: Anomaly,
    implies_level: impl Fn(Level) -> bool,
) -> bool {
    let count = |why: Why| cycle.iter().filter(|step| step.why == why).count();
    let (rw, wr, time, session) =
        (count(Why::Overwrites), count(Why::ReadsFrom), count(Why::RealTime), count(Why::Session));
    let one_key = cycle.iter().all(|step| step.key == cycle[0].key);
    let is_fork = (rw, wr, cycle.len()) == (2, 2, 4)
        && (0..4).map(|at| (cycle[at], cycle[(at + 1) % 4])).all(|(step, next)| {
            step.why != Why::Overwrites || (next.why == Why::ReadsFrom && next.key == step.key)
        });
    let ordered = matches!(case.level, Level::Linearizable | Level::Sequential | Level::Causal);
    let violates = |level: Level| time + session == 0 && implies_level(level);
    match anomaly {
        Anomaly::DirtyWrite => rw + wr == 0 && violates(Level::ReadCommitted),
        Anomaly::CircularFlow => rw == 0 && wr > 0 && violates(Level::ReadCommitted),
        Anomaly::ReadSkew => rw == 1 && violates(Level::SnapshotIsolation),
        Anomaly::LostUpdate => {
            (rw, cycle.len()) == (2, 2) && one_key && violates(Level::SnapshotIsolation)
        }
        Anomaly::LongFork => is_fork && violates(Level::SnapshotIsolation),
        Anomaly::WriteSkew => {
            (rw, cycle.len()) == (2, 2) && !one_key && violates(Level::Serializable)
        }
        Anomaly::AntiDependencies => {
            rw > 1 && cycle.len() > 2 && !is_fork && violates(Level::Serializable)
        }
        Anomaly::StaleRead => case.level == Level::Linearizable && time > 0 && rw > 0,
        Anomaly::FutureRead => case.level == Level::Linearizable && time > 0 && rw == 0 && wr > 0,
        Anomaly::TwoOrders => case.level == Level::Linearizable && time > 0 && rw + wr == 0,
        Anomaly::Session => ordered && session > 0,
        _ => false,
    }
}

impl Case<'_> {
    /// The reads of a transaction that show what others wrote.
    pub(super) fn reads(&self, op: u32) -> Vec<Term> {
        let reads =
            accesses(self.op(op)).iter().enumerate().filter(|(_, access)| result(access).is_some());
        let terms = reads.map(|(at, access)| Term { op, key: access.key, value: Value::NIL, at });
        terms.filter(|read| self.is_external(*read)).collect()
    }

    pub(super) fn writes(&self, op: u32, key: Key) -> Vec<Term> {
        self.written(op, key, usize::MAX)
            .into_iter()
            .map(|value| Term { op, key, value, at: 0 })
            .collect()
    }

    fn in_time(&self, from: u32, to: u32) -> Option<Dependency> {
        self.before(from, to).then_some(Dependency { from, to, why: Why::RealTime, key: None })
    }

    fn follows(&self, from: u32, to: u32) -> Option<Dependency> {
        self.in_session(from, to).then_some(Dependency { from, to, why: Why::Session, key: None })
    }

    pub(super) fn sees_any(&self, writer: u32, read: Term) -> Option<Dependency> {
        let sees = self.is_external(read)
            && self.writes(writer, read.key).iter().any(|write| self.has(read, *write));
        (sees && writer != read.op).then_some(dependency(writer, read.op, Why::ReadsFrom, read.key))
    }

    fn sees_write(&self, write: Term, reader: u32) -> Option<Dependency> {
        self.reads(reader)
            .into_iter()
            .filter(|read| self.has(*read, write))
            .find_map(|read| self.sees_any(write.op, read))
    }

    fn misses_any(&self, read: Term, writer: u32) -> Option<Dependency> {
        self.misses_write(read, *self.writes(writer, read.key).last()?)
    }

    /// A read that returned a version older than a write.
    fn misses_write(&self, read: Term, write: Term) -> Option<Dependency> {
        let is_older = || match self.result(read) {
            [value] if !self.is_list(read.key) && !self.is_initial(*value) => self
                .sources(read.key, *value)
                .iter()
                .any(|&source| source != write.op && self.is_older(source, write.op)),
            values => !self.is_list(read.key) || !values.contains(&write.value),
        };
        let holds =
            read.op != write.op && read.key == write.key && self.is_external(read) && is_older();
        holds.then_some(dependency(read.op, write.op, Why::Overwrites, read.key))
    }

    /// Whether a cited list has one element first, if any has either of two.
    fn list_order(&self, one: Term, other: Term) -> Option<bool> {
        let reads =
            self.cited.iter().flat_map(|&i| self.reads(i)).filter(|read| read.key == one.key);
        let mut elements =
            reads.filter(|_| self.is_list(one.key)).flat_map(|read| self.result(read));
        elements
            .find(|value| [one.value, other.value].contains(value))
            .map(|first| *first == one.value)
    }

    /// Whether a path of reads, lists, real time and sessions leads from one cited transaction to
    /// another.
    fn shown_before(&self, first: u32, last: u32) -> bool {
        let step = |one: u32, other: u32| {
            let appends_first = |access: &Access| {
                let (mine, theirs) = (self.writes(one, access.key), self.writes(other, access.key));
                mine.first()
                    .zip(theirs.last())
                    .is_some_and(|(mine, theirs)| self.list_order(*mine, *theirs) == Some(true))
            };
            let seen_before = |i: u32| {
                self.before(i, other)
                    && self.reads(i).iter().any(|read| self.sees_any(one, *read).is_some())
            };
            self.before(one, other)
                || (self.op(one).is_unknown() && self.all().any(seen_before))
                || self.in_session(one, other)
                || self.reads(other).iter().any(|read| self.sees_any(one, *read).is_some())
                || accesses(self.op(one)).iter().any(appends_first)
        };
        self.has_path(first, last, &step)
    }

    fn is_older(&self, older: u32, newer: u32) -> bool {
        let level = match self.level {
            Level::Causal => Level::Sequential,
            Level::ReadAtomic | Level::ReadCommitted => Level::Serializable,
            level => level,
        };
        self.shown_before(older, newer)
            || [level, Level::Linearizable]
                .iter()
                .any(|&level| self.reads_force(older, newer, level))
    }

    /// Whether some of the cited reads satisfy a level, but not if `newer` commits before `older`
    /// starts.
    fn reads_force(&self, older: u32, newer: u32, level: Level) -> bool {
        let mut alone = self.alone();
        let (key, value) = (
            Key(alone.keys.intern(Datum::text("probe"))),
            Value(alone.values.intern(Datum::text("probe"))),
        );
        let reads = alone.operations.iter().enumerate().flat_map(|(i, operation)| {
            accesses(operation)
                .iter()
                .enumerate()
                .filter(|(_, access)| result(access).is_some())
                .map(move |(at, _)| (i, at))
        });
        let mut reads: Vec<(usize, usize)> = reads.collect();
        let holds = |kept: &[(usize, usize)], reversed: bool| {
            let mut history: History = alone.clone();
            for (i, operation) in history.operations.iter_mut().enumerate() {
                let all = accesses(operation).iter().enumerate();
                let mut rest: Vec<Access> = all
                    .filter(|(at, access)| result(access).is_none() || kept.contains(&(i, *at)))
                    .map(|(_, access)| access.clone())
                    .collect();
                rest.extend(
                    (reversed && self.cited[i] == newer)
                        .then_some(Access { key, kind: AccessKind::Write(value) }),
                );
                rest.extend(
                    (reversed && self.cited[i] == older)
                        .then_some(Access { key, kind: AccessKind::Read(Some(value)) }),
                );
                operation.call = Call::Txn(rest.clone().into());
                operation.outcome = Outcome::Ok(Reply::Txn(rest.into()));
            }
            isolation::holds(&history, level) == Some(true)
        };
        // Each rotation of the reads gives a largest consistent set of them.
        (0..2 * reads.len()).any(|round| {
            if round == reads.len() {
                reads.reverse()
            } else {
                reads.rotate_left(1)
            }
            let mut kept = Vec::new();
            for &read in &reads {
                kept.push(read);
                if !holds(&kept, false) {
                    kept.pop();
                }
            }
            !holds(&kept, true)
        })
    }
}
