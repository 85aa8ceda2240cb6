//! Writes the sentence for an anomaly that needs no cycle, such as an aborted read, a value that
//! was never written, or two lists that are not prefixes of each other.
//!
//! A [`Contradiction`] names only the transactions and the key. A transaction may read and write a
//! key several times, so each sentence first finds the access that is wrong. If it finds none, a
//! general sentence is used: a specific one about the wrong access would mislead.
//!
//! A `KeyRead` has the `values` that a read returned, which for a register is just one. It also has
//! the `own_writes` that the reader had made to the key before that read.

use hashbrown::HashSet;

use super::anomaly::{Anomaly, Contradiction};
use super::phrases::{KeyRead, Phrases, values_written};
use crate::describe::{sentence, words};
use crate::history::{History, Key, Outcome, Value};

/// The sentence for a contradiction, with the name of the anomaly at the end.
pub(super) fn describe(history: &History, found: &Contradiction) -> String {
    let phrases = Phrases { history, among: found.operations.clone() };
    // A contradiction lists the transaction with the wrong read first.
    let reader = found.operations[0];
    let case = Case {
        key: found.key,
        reader,
        reader_name: phrases.name(reader),
        reads: phrases.reads(reader, found.key),
        other: found.operations.get(1).copied().unwrap_or(reader),
        phrases,
    };
    let story = match found.anomaly {
        Anomaly::Aborted => case.aborted(),
        Anomaly::Intermediate => case.intermediate(),
        Anomaly::NeverWritten => case.never_written(),
        Anomaly::Internal => case.internal(),
        Anomaly::FutureRead => case.future(),
        Anomaly::Unrepeatable => case.unrepeatable(),
        Anomaly::Duplicate => case.duplicate(),
        Anomaly::DirtyWrite => case.dirty_write(&found.operations),
        // `Anomaly::TwoOrders` is the only other anomaly that needs no cycle.
        _ => case.two_orders().or_else(|| case.misplaced_append()),
    };
    let story = story.unwrap_or_else(|| sentence::no_order(history, &found.operations));
    format!("{story}: {}", found.anomaly.name())
}

/// The parties to a contradiction, as positions in the history.
struct Case<'a> {
    phrases: Phrases<'a>,
    key: Key,
    reader: u32,
    reader_name: String,
    /// The reader's reads of the key.
    reads: Vec<KeyRead<'a>>,
    /// The writer or the second reader. It is `reader` if only one transaction is involved.
    other: u32,
}

// Each method that is named after an anomaly returns its sentence, or `None` if no access fits it.
impl Case<'_> {
    /// Finds the first value in the reader's reads for which `is_wrong` holds. Returns the phrase
    /// "process 1 read x=1", and the value. A long list is shortened to the part around that value.
    ///
    /// Only external reads count.
    fn find_read(&self, is_wrong: impl Fn(&KeyRead<'_>, Value) -> bool) -> Option<(String, Value)> {
        for read in self.reads.iter().filter(|read| read.is_external()) {
            if let Some(at) = read.values.iter().position(|&value| is_wrong(read, value)) {
                let shown = self.phrases.read_around(read, at);
                return Some((format!("{} read {shown}", self.reader_name), read.values[at]));
            }
        }
        None
    }

    /// The values that were written to the key by all transactions whose outcome `counts`.
    fn all_written(
        &self,
        counts: fn(&Outcome) -> bool,
    ) -> HashSet<Value, foldhash::fast::FixedState> {
        let history = self.phrases.history;
        let mut values = HashSet::default();
        for (position, operation) in (0u32..).zip(&history.operations) {
            if counts(&operation.outcome) {
                values.extend(values_written(history.accesses(position), self.key));
            }
        }
        values
    }

    /// "process 1 read x=1, but process 0's write of x=1 failed".
    fn aborted(&self) -> Option<String> {
        let failed = self.phrases.written(self.other, self.key);
        // A value that another transaction wrote too may rightly have been read, unless that one
        // failed as well. A transaction of unknown outcome may have committed, so it counts.
        let committed = self.all_written(|outcome| *outcome != Outcome::Failed);
        let (read, value) =
            self.find_read(|_, value| failed.contains(&value) && !committed.contains(&value))?;
        Some(format!("{read}, but {} failed", self.phrases.write_by(self.other, self.key, value)))
    }

    /// "process 1 read x=1, but process 0 wrote x=1 and then wrote x=2 in one transaction".
    fn intermediate(&self) -> Option<String> {
        let written = self.phrases.written(self.other, self.key);
        // Others may see a transaction's earlier writes of a key only together with its last one.
        // If it appended 1 and 2, a read of `[1 2]` is right, and a read of `[1]` is the wrong one.
        let last = *written.last()?;
        let (read, value) =
            self.find_read(|read, value| written.contains(&value) && !read.values.contains(&last))?;
        let writer = self.phrases.name(self.other);
        let wrote_first = self.phrases.wrote(self.other, self.key, value);
        let wrote_last = self.phrases.wrote(self.other, self.key, last);
        Some(format!("{read}, but {writer} {wrote_first} and then {wrote_last} in one transaction"))
    }

    /// "process 1 read x=1, which no transaction wrote".
    fn never_written(&self) -> Option<String> {
        let history = self.phrases.history;
        // Failed writes count too: a read of one of those is an aborted read instead.
        let written = self.all_written(|_| true);
        let (read, value) = self.find_read(|read, value| {
            // A register has its initial value without any write, but a list starts empty.
            let is_initial = !read.is_list && (value == history.initial || value == Value::NIL);
            !is_initial && !written.contains(&value)
        })?;
        // The phrase for a list shows several elements, so the sentence must name the wrong one.
        if self.reads.iter().any(|read| read.is_list) {
            let element = words::value(history, value);
            Some(format!("{read} with {element}, which no transaction appended"))
        } else {
            Some(format!("{read}, which no transaction wrote"))
        }
    }

    /// "process 1 wrote x=1 and then read x=2".
    fn internal(&self) -> Option<String> {
        // The read cannot say whether the key is a list, because an empty list may be read as nil.
        let is_list = self.phrases.appends(self.reader, self.key);
        for read in &self.reads {
            // A read before the reader's first write of the key cannot have missed one.
            let Some(last) = read.own_writes.last() else { continue };
            // A list must show all of the reader's appends, and a register only its last write.
            let expected = if is_list { &read.own_writes[..] } else { std::slice::from_ref(last) };
            if let Some(&missing) = expected.iter().find(|value| !read.values.contains(value)) {
                let wrote = self.phrases.wrote(self.reader, self.key, missing);
                let shown = self.phrases.read(read);
                return Some(format!("{} {wrote} and then read {shown}", self.reader_name));
            }
        }
        None
    }

    /// "process 1 read x=1 and only then wrote x=1".
    fn future(&self) -> Option<String> {
        let written = self.phrases.written(self.reader, self.key);
        // A list rightly shows what the reader has appended before the read.
        let (read, value) = self.find_read(|read, value| {
            written.contains(&value) && !read.own_writes.contains(&value)
        })?;
        Some(format!("{read} and only then {}", self.phrases.wrote(self.reader, self.key, value)))
    }

    /// "process 1 read x=1 and then x=2".
    fn unrepeatable(&self) -> Option<String> {
        // A register rightly changes when the reader writes it, so only external reads count.
        let reads = self.phrases.external_reads(self.reader, self.key);
        let first = reads.first()?;
        let second = reads.iter().find(|read| newest_of_others(read) != newest_of_others(first))?;
        let first = self.phrases.read(first);
        let second = self.phrases.read(second);
        Some(format!("{} read {first} and then {second}", self.reader_name))
    }

    /// "process 0 appended 1 to x once, but process 1 read x=[1 1] with 1 twice".
    fn duplicate(&self) -> Option<String> {
        let written = self.phrases.written(self.other, self.key);
        let (read, value) = self.find_read(|read, value| {
            written.contains(&value)
                && read.values.iter().filter(|&&element| element == value).count() > 1
        })?;
        let writer = self.phrases.name(self.other);
        let wrote = self.phrases.wrote(self.other, self.key, value);
        let value = words::value(self.phrases.history, value);
        Some(format!("{writer} {wrote} once, but {read} with {value} twice"))
    }

    /// "process 0 appended 1 to x and then appended 2 to x, but process 2 read x=[1 3], which puts
    /// process 1's append of 3 to x between them".
    fn dirty_write(&self, parties: &[u32]) -> Option<String> {
        let read = self.reads.iter().max_by_key(|read| read.values.len())?;
        // The reader may be either of the two writers, so every party is tried.
        parties.iter().find_map(|&writer| {
            let written = self.phrases.written(writer, self.key);
            let at = read.values.iter().rposition(|value| written.contains(value))?;
            let unread = *written.iter().skip_while(|&&value| value != read.values[at]).nth(1)?;
            let between = *read.values.get(at + 1)?;
            let is_its_writer =
                |&&party: &&u32| self.phrases.written(party, self.key).contains(&between);
            let other = *parties.iter().find(is_its_writer)?;
            let story = self.appends_and_read(writer, [read.values[at], unread], read, at);
            let append = self.phrases.write_by(other, self.key, between);
            Some(format!("{story}, which puts {append} between them"))
        })
    }

    /// "process 0 appended 1 to x and then appended 2 to x, but process 1 read x=[2 1], in which 1
    /// does not come before 2".
    fn misplaced_append(&self) -> Option<String> {
        let read = self.reads.iter().max_by_key(|read| read.values.len())?;
        let writer = self.other;
        self.phrases.written(writer, self.key).windows(2).find_map(|pair| {
            let at = read.values.iter().position(|&value| value == pair[1])?;
            if read.values[..at].contains(&pair[0]) {
                return None;
            }
            let story = self.appends_and_read(writer, [pair[0], pair[1]], read, at);
            let first = words::value(self.phrases.history, pair[0]);
            let second = words::value(self.phrases.history, pair[1]);
            Some(format!("{story}, in which {first} does not come before {second}"))
        })
    }

    /// "process 0 appended 1 to x and then appended 2 to x, but process 1 read x=[2 1]". A long
    /// list is shortened to the part around the index `at`.
    fn appends_and_read(
        &self,
        writer: u32,
        elements: [Value; 2],
        read: &KeyRead<'_>,
        at: usize,
    ) -> String {
        let name = self.phrases.name(writer);
        let [first, second] = elements.map(|value| self.phrases.wrote(writer, self.key, value));
        let shown = self.phrases.read_around(read, at);
        format!("{name} {first} and then {second}, but {} read {shown}", self.reader_name)
    }

    /// "process 1 read x=[1 2], but process 2 read x=[2 1]".
    fn two_orders(&self) -> Option<String> {
        let other_reads = self.phrases.reads(self.other, self.key);
        // Two lists conflict only if they differ at an index that both have. So a list that is a
        // prefix of the other is skipped. So is a read of nil, which stands for the empty list.
        for one in self.reads.iter().filter(|read| read.is_list) {
            for other in other_reads.iter().filter(|read| read.is_list) {
                let mut elements = one.values.iter().zip(other.values);
                let Some(at) = elements.position(|(mine, theirs)| mine != theirs) else { continue };
                let one = self.phrases.read_around(one, at);
                let other = self.phrases.read_around(other, at);
                let other_name = self.phrases.name(self.other);
                return Some(format!(
                    "{} read {one}, but {other_name} read {other}",
                    self.reader_name
                ));
            }
        }
        None
    }
}

/// The last value in a read that the reader did not write itself, or nil. Two reads of a list may
/// differ by the reader's own appends, and still be repeatable.
fn newest_of_others(read: &KeyRead<'_>) -> Value {
    let newest = read.values.iter().rfind(|value| !read.own_writes.contains(value));
    newest.copied().unwrap_or(Value::NIL)
}
