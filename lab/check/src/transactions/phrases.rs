//! The phrases from which sentences about transactions are built: "process 4 (line 7)", "x=[1 2]",
//! "process 2's append of 3 to x".

use crate::describe::words;
use crate::history::{Access, AccessKind, History, Key, Value};

/// How many elements of a list are shown. A list can have thousands, and a sentence must stay
/// readable.
const ELEMENTS_MAX: usize = 8;

/// An answered read of a register or a list.
pub(super) struct KeyRead<'a> {
    key: Key,
    /// The register's one value, or the list's elements.
    pub(super) values: &'a [Value],
    /// Whether the reply has the form of a list. It is false for an empty list that was read as
    /// nil.
    pub(super) is_list: bool,
    /// What the reader itself had written or appended to the key before this read.
    pub(super) own_writes: Vec<Value>,
}

impl KeyRead<'_> {
    /// Whether the read shows what other transactions wrote. The reader's own write replaces the
    /// value of a register, but its own append leaves the other elements of a list visible.
    pub(super) fn is_external(&self) -> bool {
        self.is_list || self.own_writes.is_empty()
    }
}

/// The values that some accesses write or append to a key, in order.
pub(super) fn values_written(accesses: &[Access], key: Key) -> impl Iterator<Item = Value> {
    accesses.iter().filter_map(move |access| match access.kind {
        AccessKind::Write(value) | AccessKind::Append(value) if access.key == key => Some(value),
        _ => None,
    })
}

/// Looks up and names the transactions of one sentence.
pub(super) struct Phrases<'a> {
    pub(super) history: &'a History,
    /// All transactions that the sentence mentions, which their names must tell apart.
    pub(super) among: Vec<u32>,
}

impl<'a> Phrases<'a> {
    /// "process 4", or "process 4 (line 7)" if the sentence has another transaction of that
    /// process.
    pub(super) fn name(&self, transaction: u32) -> String {
        let operations = &self.history.operations;
        let operation = &operations[transaction as usize];
        let process = words::who(self.history, operation);
        let shares_process = |&other: &u32| {
            other != transaction && operations[other as usize].process == operation.process
        };
        if !self.among.iter().any(shares_process) {
            return process;
        }
        match operation.line {
            // Lines count from 1. A 0 means that the input has no lines, so the ID is shown.
            0 => format!("{process} (id {})", operation.id),
            line => format!("{process} (line {line})"),
        }
    }

    /// What a transaction wrote or appended to a key, in order.
    pub(super) fn written(&self, transaction: u32, key: Key) -> Vec<Value> {
        values_written(self.history.accesses(transaction), key).collect()
    }

    /// Whether a transaction appends to a key, which is then a list.
    pub(super) fn appends(&self, transaction: u32, key: Key) -> bool {
        let mut accesses = self.history.accesses(transaction).iter();
        accesses.any(|access| access.key == key && matches!(access.kind, AccessKind::Append(_)))
    }

    /// The answered reads of a key by a transaction, in order.
    pub(super) fn reads(&self, transaction: u32, key: Key) -> Vec<KeyRead<'a>> {
        let mut reads = Vec::new();
        let mut own_writes = Vec::new();
        for access in self.history.accesses(transaction).iter().filter(|access| access.key == key) {
            let (values, is_list) = match &access.kind {
                AccessKind::Write(value) | AccessKind::Append(value) => {
                    own_writes.push(*value);
                    continue;
                }
                AccessKind::Read(Some(value)) => (std::slice::from_ref(value), false),
                AccessKind::ReadList(Some(list)) => (&list[..], true),
                // `None` means that no result was recorded. A read of nil is `Some`.
                AccessKind::Read(None) | AccessKind::ReadList(None) => continue,
            };
            reads.push(KeyRead { key, values, is_list, own_writes: own_writes.clone() });
        }
        reads
    }

    /// The reads of a key by a transaction that show what other transactions wrote.
    pub(super) fn external_reads(&self, transaction: u32, key: Key) -> Vec<KeyRead<'a>> {
        let mut reads = self.reads(transaction, key);
        reads.retain(KeyRead::is_external);
        reads
    }

    /// "x=1", or "x=[… 7 8]" with the end of a long list. The end has the newest elements, which
    /// show how much the reader saw.
    pub(super) fn read(&self, read: &KeyRead<'_>) -> String {
        self.read_around(read, read.values.len())
    }

    /// Like [`Phrases::read`], but the shown part of a long list includes the element at `index`
    /// and the one after it. This is for sentences about one element, such as the first in which
    /// two lists differ. An `index` beyond the end shows the end.
    pub(super) fn read_around(&self, read: &KeyRead<'_>, index: usize) -> String {
        // The shown part is `start..end`, so it includes `index + 1` if `end` is `index + 2`. Near
        // the start of a list, `end` is raised so that `ELEMENTS_MAX` elements are still shown.
        let end = (index + 2).max(ELEMENTS_MAX).min(read.values.len());
        let start = end.saturating_sub(ELEMENTS_MAX);
        let mut shown = Vec::new();
        if start > 0 {
            shown.push("…".to_string());
        }
        for &value in &read.values[start..end] {
            shown.push(words::value(self.history, value));
        }
        if end < read.values.len() {
            shown.push("…".to_string());
        }
        let key = words::key(self.history, read.key);
        let shown = shown.join(" ");
        if read.is_list { format!("{key}=[{shown}]") } else { format!("{key}={shown}") }
    }

    /// "wrote x=1" or "appended 1 to x".
    pub(super) fn wrote(&self, transaction: u32, key: Key, value: Value) -> String {
        let name = words::key(self.history, key);
        let value = words::value(self.history, value);
        if self.appends(transaction, key) {
            format!("appended {value} to {name}")
        } else {
            format!("wrote {name}={value}")
        }
    }

    /// "write of x=1" or "append of 1 to x".
    pub(super) fn write(&self, transaction: u32, key: Key, value: Value) -> String {
        let name = words::key(self.history, key);
        let value = words::value(self.history, value);
        if self.appends(transaction, key) {
            format!("append of {value} to {name}")
        } else {
            format!("write of {name}={value}")
        }
    }

    /// "process 2's write of x=1".
    pub(super) fn write_by(&self, transaction: u32, key: Key, value: Value) -> String {
        format!("{}'s {}", self.name(transaction), self.write(transaction, key, value))
    }
}
