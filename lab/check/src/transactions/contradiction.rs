//! Describes replies of transactions that contradict each other without a cycle: an aborted read, a
//! value that was never written, two lists that are not prefixes of each other.
//!
//! A transaction may read and write a key several times, so each sentence first finds the access
//! that is wrong.

use super::anomaly::{Anomaly, Contradiction};
use super::phrases::{KeyRead, Phrases};
use crate::explain::{sentence, words};
use crate::history::{AccessKind, History, Key, Outcome, Value};

/// The sentence for a contradiction, with the name of the anomaly at the end.
pub(super) fn describe(history: &History, found: &Contradiction) -> String {
    let phrases = Phrases { history, among: found.operations.clone() };
    let reader = found.operations[0];
    let other = found.operations.get(1).copied().unwrap_or(reader);
    let reads = phrases.reads(reader, found.key);
    let case = Case { name: phrases.name(reader), phrases, key: found.key, reader, other, reads };
    let story = match found.anomaly {
        Anomaly::Aborted => case.aborted(),
        Anomaly::Intermediate => case.intermediate(),
        Anomaly::NeverWritten => case.never_written(),
        Anomaly::Internal => case.internal(),
        Anomaly::FutureRead => case.future(),
        Anomaly::Unrepeatable => case.unrepeatable(),
        Anomaly::Duplicate => case.duplicate(),
        _ => case.two_orders(),
    };
    let story = story.unwrap_or_else(|| sentence::no_order(history, &found.operations));
    format!("{story}: {}", found.anomaly.name())
}

/// A reader, its reads of one key, and the other transaction in the contradiction, if there is one.
struct Case<'a> {
    phrases: Phrases<'a>,
    key: Key,
    reader: u32,
    name: String,
    reads: Vec<KeyRead<'a>>,
    other: u32,
}

impl Case<'_> {
    /// The first value of other transactions that is `wrong`, with "process 1 read x=1".
    fn find(&self, wrong: impl Fn(&KeyRead<'_>, Value) -> bool) -> Option<(String, Value)> {
        self.reads.iter().filter(|read| read.is_list || read.own.is_empty()).find_map(|read| {
            let at = read.values.iter().position(|value| wrong(read, *value))?;
            Some((
                format!("{} read {}", self.name, self.phrases.read_around(read, at)),
                read.values[at],
            ))
        })
    }

    fn aborted(&self) -> Option<String> {
        let written = self.phrases.written(self.other, self.key);
        let committed = self.values_written(|outcome| *outcome != Outcome::Failed);
        let (read, value) =
            self.find(|_, value| written.contains(&value) && !committed.contains(&value))?;
        Some(format!("{read}, but {} failed", self.phrases.write_by(self.other, self.key, value)))
    }

    fn intermediate(&self) -> Option<String> {
        let written = self.phrases.written(self.other, self.key);
        let last = *written.last()?;
        let (read, value) =
            self.find(|read, value| written.contains(&value) && !read.values.contains(&last))?;
        let wrote = |value| self.phrases.wrote(self.other, self.key, value);
        let writer = self.phrases.name(self.other);
        Some(format!(
            "{read}, but {writer} {} and then {} in one transaction",
            wrote(value),
            wrote(last)
        ))
    }

    /// The values that transactions with certain outcomes wrote to the key.
    fn values_written(
        &self,
        counts: fn(&Outcome) -> bool,
    ) -> hashbrown::HashSet<Value, foldhash::fast::FixedState> {
        let history = self.phrases.history;
        let all = (0..history.operations.len() as u32)
            .filter(|&i| counts(&history.operations[i as usize].outcome));
        let of_key = all.flat_map(|i| history.accesses(i)).filter(|access| access.key == self.key);
        let values = of_key.filter_map(|access| match access.kind {
            AccessKind::Write(value) | AccessKind::Append(value) => Some(value),
            _ => None,
        });
        values.collect()
    }

    fn never_written(&self) -> Option<String> {
        let history = self.phrases.history;
        let written = self.values_written(|_| true);
        let (read, value) = self.find(|read, value| {
            !written.contains(&value)
                && (read.is_list || (value != history.initial && value != Value::NIL))
        })?;
        Some(match self.reads.iter().any(|read| read.is_list) {
            true => format!(
                "{read} with {}, which no transaction appended",
                words::value(history, value)
            ),
            false => format!("{read}, which no transaction wrote"),
        })
    }

    fn internal(&self) -> Option<String> {
        let is_list = self.phrases.appends(self.reader, self.key);
        self.reads.iter().find_map(|read| {
            let expected =
                if is_list { &read.own[..] } else { std::slice::from_ref(read.own.last()?) };
            let lacking = expected.iter().find(|value| !read.values.contains(value))?;
            let wrote = self.phrases.wrote(self.reader, self.key, *lacking);
            Some(format!("{} {wrote} and then read {}", self.name, self.phrases.read(read)))
        })
    }

    fn future(&self) -> Option<String> {
        let written = self.phrases.written(self.reader, self.key);
        let (read, value) =
            self.find(|read, value| written.contains(&value) && !read.own.contains(&value))?;
        Some(format!("{read} and only then {}", self.phrases.wrote(self.reader, self.key, value)))
    }

    fn unrepeatable(&self) -> Option<String> {
        let reads = self.phrases.external_reads(self.reader, self.key);
        let of_others = |read: &KeyRead<'_>| {
            read.values
                .iter()
                .rfind(|value| !read.own.contains(value))
                .copied()
                .unwrap_or(Value::NIL)
        };
        let first = reads.first()?;
        let second = reads.iter().find(|read| of_others(read) != of_others(first))?;
        Some(format!(
            "{} read {} and then {}",
            self.name,
            self.phrases.read(first),
            self.phrases.read(second)
        ))
    }

    fn duplicate(&self) -> Option<String> {
        let written = self.phrases.written(self.other, self.key);
        let (read, value) = self.find(|read, value| {
            written.contains(&value)
                && read.values.iter().filter(|other| **other == value).count() > 1
        })?;
        let (writer, wrote) =
            (self.phrases.name(self.other), self.phrases.wrote(self.other, self.key, value));
        let value = words::value(self.phrases.history, value);
        Some(format!("{writer} {wrote} once, but {read} with {value} twice"))
    }

    fn two_orders(&self) -> Option<String> {
        let others = self.phrases.reads(self.other, self.key);
        let pairs = self.reads.iter().flat_map(|one| others.iter().map(move |other| (one, other)));
        pairs.filter(|(one, other)| one.is_list && other.is_list).find_map(|(one, other)| {
            let at =
                one.values.iter().zip(other.values).position(|(mine, theirs)| mine != theirs)?;
            let (one, other) =
                (self.phrases.read_around(one, at), self.phrases.read_around(other, at));
            Some(format!(
                "{} read {one}, but {} read {other}",
                self.name,
                self.phrases.name(self.other)
            ))
        })
    }
}
