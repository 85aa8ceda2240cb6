//! Eventual consistency of sets and counters: whether the final reads show all acknowledged
//! updates.
//!
//! This is the verdict of Maelstrom's broadcast, g-set, g-counter and pn-counter workloads. A read
//! is *final* if it was invoked after all updates of its key had ended, and the history marks it
//! with `:final? true`. In a history without such marks it must be its process's last operation on
//! the key. An update of unknown outcome ends at its invocation, and may take effect or not.

use crate::evidence::{evidence, who};
use crate::explain::words::quoted;
use crate::history::*;
use crate::reading::is_single_object;
use crate::verdict::{Evidence, Exhausted, Level, Limit, Report, Verdict};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

pub(crate) const ALGORITHM: &str = "final reads";

const NO_FINAL_READ: &str =
    "no read succeeded after the last update; end the test with a read on each node";

/// How many separate ranges the possible values of a counter may form before its convergence is
/// unknown.
const COUNTER_RANGES_MAX: usize = 1 << 14;

/// Checks a history of sets or counters. `marked` has the invocation times of the reads that are
/// marked as final.
pub(crate) fn check(history: &History, marked: &[Time]) -> Verdict {
    if let Some(evidence) = duplicate(history) {
        return Verdict::Violated(evidence);
    }
    for_each_key(history, NO_FINAL_READ, |object| {
        let finals = object.final_reads(marked);
        match history.model {
            ModelKind::Counter if finals.is_empty() => None,
            ModelKind::Counter => Some(object.counter(&finals)),
            _ => match object.elements() {
                Err(evidence) => Some(Verdict::Violated(evidence)),
                Ok(_) if finals.is_empty() => None,
                Ok(elements) => {
                    let lost =
                        finals.iter().find_map(|&read| object.lacks(&elements, read, "final"));
                    Some(
                        lost.or_else(|| object.differ(&elements, &finals))
                            .map_or(Verdict::holds(), Verdict::Violated),
                    )
                }
            },
        }
    })
}

/// The first read of a set that contains an element twice, as after a log was replayed twice.
fn duplicate(history: &History) -> Option<Evidence> {
    let mut last_read = vec![u32::MAX; history.values.len()];
    for (read, operation) in (0..).zip(&history.operations) {
        for member in members(operation).unwrap_or_default() {
            if std::mem::replace(&mut last_read[member.0 as usize], read) != read {
                continue;
            }
            let key = operation.key;
            let reason = format!(
                "a read{} by {} contains {} twice",
                Object { history, key, part: Vec::new() }.of_key(),
                who(history, read),
                quoted(history.value(*member))
            );
            return Some(Evidence { key: Some(key), ..evidence([read], reason) });
        }
    }
    None
}

/// An unknown verdict, if some set or counter has no final read.
pub(crate) fn without_final_read(history: &History, marked: &[Time]) -> Option<Verdict> {
    let applies = matches!(history.model, ModelKind::Set | ModelKind::Counter)
        && history.clock == Clock::Shared;
    let has_one =
        |object: &Object<'_>| (!object.final_reads(marked).is_empty()).then(Verdict::holds);
    applies
        .then(|| for_each_key(history, NO_FINAL_READ, has_one))
        .filter(|verdict| verdict.decided().is_none())
}

/// Jepsen's `set-full`: the read that was invoked last has every element that was known by then.
pub(crate) fn no_lost_adds(history: &History, report: &Report) -> Verdict {
    let is_linearizable = report.decided(Level::Linearizable) == Some(true);
    if !is_linearizable && let Some(evidence) = duplicate(history) {
        return Verdict::Violated(evidence);
    }
    for_each_key(history, "no read succeeded after an add", |object| {
        let last = object.part.iter().copied().rfind(|&i| members(object.at(i)).is_some())?;
        if is_linearizable {
            return (!members(object.at(last))?.is_empty()).then(Verdict::holds);
        }
        let elements = object.updates_and_reads();
        if let Some(evidence) = object.lacks(&elements, last, "last") {
            return Some(Verdict::Violated(evidence));
        }
        let has_added = members(object.at(last))?.iter().any(|value| elements[value].is_added);
        has_added.then(Verdict::holds)
    })
}

/// The worst verdict of all keys. `check` returns `None` for a key whose reads show nothing, which
/// is unknown.
fn for_each_key(
    history: &History,
    why_unknown: &str,
    check: impl Fn(&Object<'_>) -> Option<Verdict>,
) -> Verdict {
    let unknown = |limit, progress: String| Verdict::Unknown(Exhausted { limit, progress });
    if history.clock == Clock::PerProcess {
        return unknown(
            Limit::NoSharedClock,
            "without real time it is not known which reads are final".into(),
        );
    }
    let mut worst = Verdict::holds();
    for (key, part) in (0..).map(Key).zip(history.by_key()).filter(|(_, part)| !part.is_empty()) {
        let object = Object { history, key, part };
        match check(&object) {
            Some(Verdict::Violated(evidence)) => {
                return Verdict::Violated(Evidence { key: Some(key), ..evidence });
            }
            Some(Verdict::Holds(_)) => {}
            Some(undecided) => worst = undecided,
            None if is_single_object(history) => {
                worst = unknown(Limit::Unsupported, why_unknown.into())
            }
            None => {
                worst = unknown(
                    Limit::Unsupported,
                    format!("key {}: {why_unknown}", quoted(history.key(key))),
                )
            }
        }
    }
    worst
}

/// The operations on one set or counter.
struct Object<'a> {
    history: &'a History,
    key: Key,
    part: Vec<u32>,
}

/// What the history shows of one element of a set.
#[derive(Default)]
struct Element {
    /// The first add or read to complete that proves that the element exists.
    known_by: Option<u32>,
    /// An add of it may have taken effect.
    is_added: bool,
    failed_add: Option<u32>,
    /// A remove of it may have taken effect.
    is_removed: bool,
    /// An update of it has an unknown outcome, so it may still change.
    is_pending: bool,
}

fn members(operation: &Operation) -> Option<&[Value]> {
    match (&operation.call, operation.reply()) {
        (Call::Read, Some(Reply::Values(members))) => Some(members),
        _ => None,
    }
}

impl Object<'_> {
    fn at(&self, i: u32) -> &Operation {
        &self.history.operations[i as usize]
    }

    /// " of key 7", unless there is only one object.
    fn of_key(&self) -> String {
        match is_single_object(self.history) {
            true => String::new(),
            false => format!(" of key {}", quoted(self.history.key(self.key))),
        }
    }

    fn final_reads(&self, marked: &[Time]) -> Vec<u32> {
        let operations = self.part.iter().map(|&i| self.at(i));
        let updates = operations
            .filter(|update| update.call != Call::Read && update.outcome != Outcome::Failed);
        let quiet = updates
            .map(|update| if update.is_ok() { update.completed } else { update.invoked })
            .max();
        let last: Map<Process, u32> = self.part.iter().map(|&i| (self.at(i).process, i)).collect();
        let is_final = |&i: &u32| {
            let read = self.at(i);
            let is_last = match marked {
                [] => last[&read.process] == i,
                _ => marked.binary_search(&read.invoked).is_ok(),
            };
            let has_value = matches!(read.reply(), Some(Reply::Values(_) | Reply::Number(_)));
            read.call == Call::Read && has_value && is_last && Some(read.invoked) > quiet
        };
        self.part.iter().copied().filter(is_final).collect()
    }

    fn updates_and_reads(&self) -> Map<Value, Element> {
        let mut elements: Map<Value, Element> = Map::default();
        let prove = |element: &mut Element, i: u32| {
            if element.known_by.is_none_or(|known| self.at(i).completed < self.at(known).completed)
            {
                element.known_by = Some(i);
            }
        };
        // Reads mostly repeat elements. A table of when each was first read saves hashing them, if
        // it is worth its size.
        let read: usize =
            self.part.iter().filter_map(|&i| members(self.at(i))).map(<[_]>::len).sum();
        let mut first_read = vec![NEVER; self.history.values.len().min(read)];
        for &i in &self.part {
            let operation = self.at(i);
            for member in members(operation).unwrap_or_default() {
                match first_read.get_mut(member.0 as usize) {
                    Some(first) if *first <= operation.completed => continue,
                    Some(first) => *first = operation.completed,
                    None => {}
                }
                prove(elements.entry(*member).or_default(), i);
            }
            let (Call::Add(value) | Call::Remove(value)) = operation.call else { continue };
            let element = elements.entry(value).or_default();
            element.is_pending |= operation.is_unknown();
            match (&operation.call, &operation.outcome) {
                (Call::Add(_), Outcome::Failed) => element.failed_add = Some(i),
                (Call::Add(_), outcome) => {
                    element.is_added = true;
                    if matches!(outcome, Outcome::Ok(_)) {
                        prove(element, i);
                    }
                }
                (_, outcome) => element.is_removed |= *outcome != Outcome::Failed,
            }
        }
        elements
    }

    /// The elements of a set; fails if a read has one that was never added.
    fn elements(&self) -> Result<Map<Value, Element>, Evidence> {
        let elements = self.updates_and_reads();
        let unexpected = elements.iter().filter(|(_, element)| !element.is_added);
        let first =
            unexpected.filter_map(|(value, element)| Some((element.known_by?, *value))).min();
        let Some((read, value)) = first else { return Ok(elements) };
        let failed = elements[&value].failed_add;
        let origin = failed.map_or("no process added it".into(), |add| {
            format!("the add of it by {} failed", who(self.history, add))
        });
        let (reader, value) = (who(self.history, read), quoted(self.history.value(value)));
        let reason = format!("a read{} by {reader} contains {value}, but {origin}", self.of_key());
        Err(evidence(failed.into_iter().chain([read]), reason))
    }

    /// The first element that was known before a read, was never removed, and is missing from it.
    fn lacks(&self, elements: &Map<Value, Element>, read: u32, which: &str) -> Option<Evidence> {
        let present: Map<Value, ()> =
            members(self.at(read))?.iter().map(|member| (*member, ())).collect();
        let missing = elements
            .iter()
            .filter(|(value, element)| {
                element.is_added && !element.is_removed && !present.contains_key(*value)
            })
            .filter_map(|(value, element)| Some((element.known_by?, *value)))
            .filter(|(known_by, _)| self.at(*known_by).precedes(self.at(read)));
        let (count, (known_by, value)) = (missing.clone().count(), missing.min()?);
        let reason = format!(
            "the {which} read{} by {} lacks {}, which {} had {} before{}",
            self.of_key(),
            who(self.history, read),
            quoted(self.history.value(value)),
            who(self.history, known_by),
            if self.at(known_by).call == Call::Read { "read" } else { "added" },
            if count > 1 { format!(" ({count} elements are missing)") } else { String::new() }
        );
        Some(evidence([known_by, read], reason))
    }

    /// Two final reads that disagree on an element that was added and removed: either result is
    /// right, but not both.
    fn differ(&self, elements: &Map<Value, Element>, finals: &[u32]) -> Option<Evidence> {
        let settled = |read: u32| -> std::collections::BTreeSet<Value> {
            let members = members(self.at(read)).unwrap_or_default().iter().copied();
            members
                .filter(|value| elements[value].is_removed && !elements[value].is_pending)
                .collect()
        };
        finals.windows(2).find_map(|pair| {
            let (first, second) = (settled(pair[0]), settled(pair[1]));
            let value = first.symmetric_difference(&second).next()?;
            let (with, without) =
                if first.contains(value) { (pair[0], pair[1]) } else { (pair[1], pair[0]) };
            let reason = format!(
                "the final read{} by {} contains {}, but the one by {} lacks it",
                self.of_key(),
                who(self.history, with),
                quoted(self.history.value(*value)),
                who(self.history, without)
            );
            Some(evidence([with, without], reason))
        })
    }

    /// Whether each final read is the sum of the acknowledged increments and any subset of the
    /// unknown ones.
    fn counter(&self, finals: &[u32]) -> Verdict {
        let mut sum = match self.history.value(self.history.initial) {
            Datum::Int(initial) => i128::from(*initial),
            _ => 0,
        };
        let mut unknown = Vec::new();
        for operation in self.part.iter().map(|&i| self.at(i)) {
            match (&operation.call, &operation.outcome) {
                (Call::Increment(by), Outcome::Ok(_)) => sum += i128::from(*by),
                (Call::Increment(by), Outcome::Unknown) => unknown.push(i128::from(*by)),
                _ => {}
            }
        }
        let exact = subset_sums(&mut unknown);
        let bounds =
            (unknown.iter().map(|by| by.min(&0)).sum(), unknown.iter().map(|by| by.max(&0)).sum());
        let ranges = exact.as_deref().unwrap_or(std::slice::from_ref(&bounds));
        for &read in finals {
            let Some(&Reply::Number(value)) = self.at(read).reply() else { continue };
            if ranges.iter().any(|(low, high)| (*low..=*high).contains(&(i128::from(value) - sum)))
            {
                continue;
            }
            let others = match unknown.len() {
                0 => String::new(),
                count => {
                    format!(
                        ", and no choice among the {count} of unknown outcome explains the difference"
                    )
                }
            };
            let reason = format!(
                "the final read{} by {} returned {value}, but the acknowledged adds bring the counter to {sum}{others}",
                self.of_key(),
                who(self.history, read)
            );
            return Verdict::Violated(evidence([read], reason));
        }
        if exact.is_some() {
            return Verdict::holds();
        }
        let progress =
            format!("{} adds of unknown outcome have too many different sums", unknown.len());
        Verdict::Unknown(Exhausted { limit: Limit::Memory, progress })
    }
}

/// The sums of all subsets, as ascending inclusive ranges; `None` if there are too many ranges.
fn subset_sums(numbers: &mut [i128]) -> Option<Vec<(i128, i128)>> {
    // Small numbers first: they fill the gaps between the larger ones.
    numbers.sort_unstable_by_key(|number| number.abs());
    let mut ranges = vec![(0, 0)];
    for number in numbers {
        let shifted: Vec<_> =
            ranges.iter().map(|(low, high)| (low + *number, high + *number)).collect();
        ranges.extend(shifted);
        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        if ranges.len() > COUNTER_RANGES_MAX {
            return None;
        }
    }
    Some(ranges)
}
