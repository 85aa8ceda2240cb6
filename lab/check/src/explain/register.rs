//! Finds the wrong read of a register that is not linearizable, and describes it.
//!
//! A stale read also contradicts the correct reads after it, so the patterns are tried from the
//! most to the least certain: a value that no write explains; a value that a completed write had
//! replaced; a value that only other reads show to be old. In the last case, if real time does not
//! order the two writes, the side with fewer reads is accused.

use smallvec::{SmallVec, smallvec};

use super::description::Description;
use super::words;
use crate::history::{Call, History, Operation, Outcome, Reply, Value};
use crate::sort;
use crate::verdict::{Edge, Why};

/// How many other values a read is compared with, to find out whether it is stale.
const RIVALS_MAX: usize = 8;

/// The operations of one register.
struct Register<'a> {
    history: &'a History,
    part: &'a [u32],
}

/// A read, or a successful compare-and-set, with the writes that can explain it.
struct Observation {
    by: u32,
    value: Value,
    /// Of the writes that it can have seen, the last to complete.
    source: Option<u32>,
    /// How many writes it can have seen; the initial value counts as one.
    sources: usize,
    /// If there is only one: the first other operation to complete that saw it. This dates a write
    /// that timed out.
    first_seen: Option<u32>,
}

/// Another value of the register.
struct Rival {
    value: Value,
    writers: Vec<u32>,
    /// The completed operations that wrote or read it.
    shown_by: Vec<u32>,
}

/// Describes the violation that one of `suspects` shows; `part` are all operations of the register.
pub(super) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let register = Register { history, part };
    let observations = register.observations(suspects);
    let unexplained = observations.iter().find(|observation| observation.sources == 0);
    unexplained
        .map(|observation| register.unwritten(observation))
        .or_else(|| register.stale(&observations, suspects))
        .or_else(|| observations.iter().find_map(|one| register.replaced_twice(one, &observations)))
        .or_else(|| {
            observations.iter().find_map(|observation| register.impossible_source(observation))
        })
        .or_else(|| suspects.iter().find_map(|&suspect| register.wrongly_refused(suspect)))
}

/// The same, for stale reads only.
pub(super) fn stale_read(history: &History, suspects: &[u32], part: &[u32]) -> Option<Description> {
    let register = Register { history, part };
    let mut observations = register.observations(suspects);
    observations.retain(|observation| observation.sources > 0);
    register.stale(&observations, suspects)
}

/// The sentence for an operation that saw a value which no write explains.
pub(super) fn unwritten(history: &History, operation: u32) -> Option<String> {
    let key = history.operations[operation as usize].key;
    let all = 0..history.operations.len() as u32;
    let part: Vec<u32> = all.filter(|&i| history.operations[i as usize].key == key).collect();
    let register = Register { history, part: &part };
    let observation =
        register.observations(&[operation]).pop().filter(|found| found.sources == 0)?;
    Some(register.unwritten(&observation).sentence)
}

/// The sentence for two compare-and-sets that replaced a value which was there only once.
pub(super) fn both_replaced(history: &History, both: [u32; 2], value: Value) -> String {
    let value = words::assignment(history, history.operations[both[0] as usize].key, value);
    format!("{}, but {value} was not written again", words::listed(history, &both))
}

/// The value that an operation certainly saw: a read's result, or what a successful compare-and-set
/// expected.
pub(super) fn seen(operation: &Operation) -> Option<Value> {
    match (&operation.call, &operation.outcome) {
        (Call::Cas { expected, .. }, Outcome::Ok(reply)) if *reply != Reply::Flag(false) => {
            Some(*expected)
        }
        _ => operation.value_read(),
    }
}

/// The value that the register certainly held during an operation, after its effect.
fn shown(operation: &Operation) -> Option<Value> {
    operation.value_written().filter(|_| operation.is_ok()).or_else(|| operation.value_read())
}

fn edge(before: u32, after: u32, why: Why) -> Edge {
    Edge { before, after, why }
}

/// A description that cites the operations of its steps.
fn of_steps(sentence: String, steps: Vec<Edge>) -> Description {
    let operations: Vec<u32> = steps.iter().flat_map(|step| [step.before, step.after]).collect();
    Description::new(sentence, operations, steps)
}

impl Register<'_> {
    fn of(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    fn all(&self) -> impl Iterator<Item = u32> + '_ {
        self.part.iter().copied()
    }

    fn precedes(&self, one: u32, other: u32) -> bool {
        self.of(one).precedes(self.of(other))
    }

    fn writers(&self, value: Value) -> impl Iterator<Item = u32> + '_ {
        self.all().filter(move |&i| self.of(i).value_written() == Some(value))
    }

    fn assignment(&self, operation: u32, value: Value) -> String {
        words::assignment(self.history, self.of(operation).key, value)
    }

    /// A compare-and-set that found another value, although no write can have replaced the expected
    /// one.
    fn wrongly_refused(&self, cas: u32) -> Option<Description> {
        let (Call::Cas { expected, .. }, Some(Reply::Flag(false))) =
            (&self.of(cas).call, self.of(cas).reply())
        else {
            return None;
        };
        let write = self.writers(*expected).filter(|&write| self.precedes(write, cas)).last()?;
        let mut rivals = self
            .all()
            .filter(|&i| self.of(i).value_written().is_some_and(|value| value != *expected));
        rivals.all(|rival| self.precedes(rival, write) || self.precedes(cas, rival)).then(|| {
            let [refusal, cause] = [cas, write].map(|i| words::clause(self.history, i));
            Description::new(
                format!("{refusal} after {cause}, with no other write in between"),
                vec![write, cas],
                Vec::new(),
            )
        })
    }

    /// What the suspects saw, in order of completion.
    fn observations(&self, suspects: &[u32]) -> Vec<Observation> {
        let observation = |&by: &u32| {
            let value = seen(self.of(by))?;
            let (mut source, mut sources) = (None, usize::from(value == self.history.initial));
            for writer in
                self.writers(value).filter(|&writer| writer != by && !self.precedes(by, writer))
            {
                source = source.max(Some((self.of(writer).completed, writer)));
                sources += 1;
            }
            let seen_by =
                self.all().filter(|&i| sources == 1 && i != by && seen(self.of(i)) == Some(value));
            let first_seen = seen_by.min_by_key(|&i| self.of(i).completed);
            Some(Observation {
                by,
                value,
                source: source.map(|(_, writer)| writer),
                sources,
                first_seen,
            })
        };
        let mut observations: Vec<Observation> = suspects.iter().filter_map(observation).collect();
        sort::by_key(&mut observations, |observation| self.of(observation.by).completed);
        observations
    }

    /// A value that was never written, or only by an operation that failed or was called too late.
    fn unwritten(&self, &Observation { by, value, .. }: &Observation) -> Description {
        let did = words::clause(self.history, by);
        let who = |i: u32| words::who(self.history, self.of(i));
        if let Some(late) = self.writers(value).find(|&writer| writer != by) {
            let cycle = vec![edge(by, late, Why::RealTime), edge(late, by, Why::ReadsFrom)];
            return Description::new(
                format!("{did} before it was written by {}", who(late)),
                [by, late],
                cycle,
            );
        }
        let failed = self.all().filter(|&i| i != by).find_map(|i| match self.of(i).call {
            Call::Write(new) if new == value => Some((i, "write")),
            Call::Cas { new, .. } if new == value => Some((i, "compare-and-set")),
            Call::Delete if value == Value::NIL => Some((i, "deletion")),
            _ => None,
        });
        let sentence = match (failed, &self.of(by).call) {
            (Some((i, kind)), Call::Read) => {
                format!("{did}, which only a failed {kind} of {} wrote", who(i))
            }
            (None, Call::Read) => format!("{did}, which was never written"),
            _ => format!("{did}, but no other operation wrote {}", self.assignment(by, value)),
        };
        Description::new(sentence, failed.map(|(i, _)| i).into_iter().chain([by]), Vec::new())
    }

    fn stale(&self, observations: &[Observation], suspects: &[u32]) -> Option<Description> {
        observations.iter().find_map(|observation| self.overwritten(observation)).or_else(|| {
            let rivals = self.rivals(suspects);
            let pairs =
                observations.iter().flat_map(|old| rivals.iter().map(move |rival| (old, rival)));
            let accusations = pairs.filter_map(|(old, rival)| self.outdated(old, rival));
            accusations.min_by_key(|(doubt, _)| *doubt).map(|(_, description)| description)
        })
    }

    /// The steps by which `newer` comes after every write that an observation can have seen, if it
    /// does.
    fn follows_source(&self, old: &Observation, newer: u32) -> Option<SmallVec<[Edge; 2]>> {
        let Some(source) = old.source else { return Some(SmallVec::new()) };
        if self.precedes(source, newer) {
            return Some(smallvec![edge(source, newer, Why::RealTime)]);
        }
        let replaces =
            matches!(self.of(newer).call, Call::Cas { expected, .. } if expected == old.value);
        if replaces && old.sources == 1 && newer != old.by {
            return Some(smallvec![edge(source, newer, Why::ReadsFrom)]);
        }
        let seen = old.first_seen.filter(|&seen| self.precedes(seen, newer))?;
        Some(smallvec![edge(source, seen, Why::ReadsFrom), edge(seen, newer, Why::RealTime)])
    }

    /// A value that a completed write had replaced before it was seen.
    fn overwritten(&self, old: &Observation) -> Option<Description> {
        let replacing = self.all().filter(|&i| self.precedes(i, old.by)).filter_map(|i| {
            let value = self.of(i).value_written().filter(|value| *value != old.value)?;
            Some((i, value, self.follows_source(old, i)?))
        });
        let (newer, value, mut cycle) = replacing.min_by_key(|&(i, ..)| self.of(i).completed)?;
        cycle.extend([edge(newer, old.by, Why::RealTime), edge(old.by, newer, Why::Overwrites)]);
        Some(of_steps(self.replaced(old, value), cycle.into_vec()))
    }

    fn replaced(&self, old: &Observation, by: Value) -> String {
        format!(
            "{} after {} had replaced it",
            words::clause(self.history, old.by),
            self.assignment(old.by, by)
        )
    }

    /// The values that the suspects read or wrote.
    fn rivals(&self, suspects: &[u32]) -> Vec<Rival> {
        let mut rivals: Vec<Rival> = Vec::new();
        for value in
            suspects.iter().filter_map(|&i| self.of(i).value_written().or(self.of(i).value_read()))
        {
            if rivals.len() < RIVALS_MAX && rivals.iter().all(|rival| rival.value != value) {
                let shown_by = self.all().filter(|&i| shown(self.of(i)) == Some(value)).collect();
                rivals.push(Rival { value, writers: self.writers(value).collect(), shown_by });
            }
        }
        rivals
    }

    /// A value that reads of a rival show to have been replaced. The accusation comes with its
    /// doubt: how many replies it declares wrong if real time does not order the writes, and
    /// whether it needs two witnesses.
    fn outdated(&self, old: &Observation, rival: &Rival) -> Option<((usize, bool), Description)> {
        if rival.value == old.value {
            return None;
        }
        let earlier = || rival.shown_by.iter().copied().filter(|&i| self.precedes(i, old.by));
        let first = earlier().min_by_key(|&i| self.of(i).completed)?;
        let is_newer = |i: &u32| self.follows_source(old, *i).is_some();
        // `there` shows that the rival was there before the read, and `newer` that it is the newer
        // value.
        let (there, newer) = match (earlier().find(is_newer), &rival.writers[..]) {
            (Some(both), _) => (both, both),
            (None, [only]) if rival.value != self.history.initial => {
                (first, [only].into_iter().chain(&rival.shown_by).copied().find(is_newer)?)
            }
            _ => return None,
        };
        let writers = rival.writers.iter().copied().filter(|&writer| !self.precedes(there, writer));
        let writer = writers.max_by_key(|&writer| self.of(writer).completed)?;
        let doubt = match rival.writers.iter().all(is_newer) {
            true => 0,
            false => self
                .all()
                .filter(|&i| seen(self.of(i)) == Some(old.value) && self.precedes(first, i))
                .count(),
        };
        let witness = if newer == writer { there } else { newer };
        let shows = words::the(self.history, self.of(witness));
        let sentence = format!("{}, as {shows} shows", self.replaced(old, rival.value));
        let mut cycle = self.follows_source(old, newer)?;
        cycle.extend((witness != writer).then(|| edge(writer, witness, Why::ReadsFrom)));
        cycle.extend([edge(there, old.by, Why::RealTime), edge(old.by, writer, Why::Overwrites)]);
        Some(((doubt, there != newer), of_steps(sentence, cycle.into_vec())))
    }

    /// Two compare-and-sets that both replaced a value which was there only once.
    fn replaced_twice(
        &self,
        one: &Observation,
        observations: &[Observation],
    ) -> Option<Description> {
        let replaces = |found: &Observation| {
            found.value == one.value
                && self.of(found.by).value_written().is_some_and(|new| new != one.value)
        };
        let other = observations
            .iter()
            .find(|other| replaces(one) && other.by != one.by && replaces(other))?;
        if self.writers(one.value).count() + usize::from(one.value == self.history.initial) > 1 {
            return None;
        }
        let sentence = both_replaced(self.history, [one.by, other.by], one.value);
        Some(Description::new(
            sentence,
            one.source.into_iter().chain([one.by, other.by]),
            Vec::new(),
        ))
    }

    /// A value that only a compare-and-set can have written, in place of one that did not exist.
    fn impossible_source(&self, observation: &Observation) -> Option<Description> {
        let (by, source) =
            (observation.by, observation.source.filter(|_| observation.sources == 1)?);
        let Call::Cas { expected, .. } = self.of(source).call else { return None };
        if expected == self.history.initial
            || self.writers(expected).any(|writer| !self.precedes(by, writer))
        {
            return None;
        }
        let sentence = format!(
            "{}, which needs {}, but {} had not been written",
            words::clause(self.history, by),
            words::the(self.history, self.of(source)),
            self.assignment(by, expected)
        );
        Some(Description::new(sentence, [source, by], vec![edge(source, by, Why::ReadsFrom)]))
    }
}
