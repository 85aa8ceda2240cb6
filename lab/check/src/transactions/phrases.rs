//! Names transactions and their accesses: "process 4 (line 7)", "x=[1 2]", "process 2's append of 3
//! to x".

use crate::explain::words;
use crate::history::{AccessKind, History, Key, Value};

/// How many elements of a list are shown.
const ELEMENTS_MAX: usize = 8;

/// A read of a register or a list, with what its transaction had written to the key before.
pub(super) struct KeyRead<'a> {
    key: Key,
    /// The register's value, or the list's elements.
    pub(super) values: &'a [Value],
    pub(super) is_list: bool,
    pub(super) own: Vec<Value>,
}

/// Names the transactions of one sentence.
pub(super) struct Phrases<'a> {
    pub(super) history: &'a History,
    /// The positions of the transactions in the sentence: several of one process each need their
    /// line.
    pub(super) among: Vec<u32>,
}

impl<'a> Phrases<'a> {
    /// "process 4", or "process 4 (line 7)" where that is not enough.
    pub(super) fn name(&self, i: u32) -> String {
        let of = |i: u32| &self.history.operations[i as usize];
        let operation = of(i);
        let alone =
            self.among.iter().all(|other| *other == i || of(*other).process != operation.process);
        let process = words::who(self.history, operation);
        match operation.line {
            _ if alone => process,
            0 => format!("{process} (id {})", operation.id),
            line => format!("{process} (line {line})"),
        }
    }

    /// What a transaction wrote or appended to a key, in order.
    pub(super) fn written(&self, i: u32, key: Key) -> Vec<Value> {
        let of_key = self.history.accesses(i).iter().filter(|access| access.key == key);
        let values = of_key.filter_map(|access| match access.kind {
            AccessKind::Write(value) | AccessKind::Append(value) => Some(value),
            _ => None,
        });
        values.collect()
    }

    pub(super) fn appends(&self, i: u32, key: Key) -> bool {
        let mut accesses = self.history.accesses(i).iter();
        accesses.any(|access| access.key == key && matches!(access.kind, AccessKind::Append(_)))
    }

    /// The answered reads of a key by a transaction, in order.
    pub(super) fn reads(&self, i: u32, key: Key) -> Vec<KeyRead<'a>> {
        let (mut reads, mut own) = (Vec::new(), Vec::new());
        for access in self.history.accesses(i).iter().filter(|access| access.key == key) {
            let (values, is_list) = match &access.kind {
                AccessKind::Write(value) | AccessKind::Append(value) => {
                    own.push(*value);
                    continue;
                }
                AccessKind::Read(Some(value)) => (std::slice::from_ref(value), false),
                AccessKind::ReadList(Some(list)) => (&list[..], true),
                AccessKind::Read(None) | AccessKind::ReadList(None) => continue,
            };
            reads.push(KeyRead { key, values, is_list, own: own.clone() });
        }
        reads
    }

    /// The reads that show what other transactions wrote: a register hides that after the first own
    /// write.
    pub(super) fn external_reads(&self, i: u32, key: Key) -> Vec<KeyRead<'a>> {
        let mut reads = self.reads(i, key);
        reads.retain(|read| read.is_list || read.own.is_empty());
        reads
    }

    /// "x=1", or "x=[… 7 8]" with the end of a long list.
    pub(super) fn read(&self, read: &KeyRead<'_>) -> String {
        self.read_around(read, read.values.len())
    }

    /// The same with the part of a long list around one position.
    pub(super) fn read_around(&self, read: &KeyRead<'_>, position: usize) -> String {
        let end = (position + 2).max(ELEMENTS_MAX).min(read.values.len());
        let start = end.saturating_sub(ELEMENTS_MAX);
        let mut shown: Vec<String> = (start > 0).then(|| "…".to_string()).into_iter().collect();
        shown
            .extend(read.values[start..end].iter().map(|value| words::value(self.history, *value)));
        shown.extend((end < read.values.len()).then(|| "…".to_string()));
        let (key, shown) = (words::key(self.history, read.key), shown.join(" "));
        if read.is_list { format!("{key}=[{shown}]") } else { format!("{key}={shown}") }
    }

    /// "wrote x=1" or "appended 1 to x".
    pub(super) fn wrote(&self, i: u32, key: Key, value: Value) -> String {
        let (name, value) = (words::key(self.history, key), words::value(self.history, value));
        if self.appends(i, key) {
            format!("appended {value} to {name}")
        } else {
            format!("wrote {name}={value}")
        }
    }

    /// "write of x=1" or "append of 1 to x".
    pub(super) fn write(&self, i: u32, key: Key, value: Value) -> String {
        let (name, value) = (words::key(self.history, key), words::value(self.history, value));
        if self.appends(i, key) {
            format!("append of {value} to {name}")
        } else {
            format!("write of {name}={value}")
        }
    }

    /// "process 2's write of x=1".
    pub(super) fn write_by(&self, i: u32, key: Key, value: Value) -> String {
        format!("{}'s {}", self.name(i), self.write(i, key, value))
    }
}
