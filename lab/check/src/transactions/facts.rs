//! What the replies of a history prove, at any isolation level: which transactions took effect,
//! whose write each read saw, and the order of appends. `extract` derives these facts, and the
//! checks of all levels work on them.
//!
//! A transaction has two numbers. Besides its position, its *transaction number* counts only the
//! transactions that took effect, in the same order, so that it can index the nodes of a graph.
//! Numbers here are transaction numbers, unless they are called positions. The writer `from` of a
//! read is `INITIAL` for the initial value, and for a list the writer of its last element.

use hashbrown::HashMap;

use super::anomaly::Contradiction;
use super::rows::Rows;
use crate::history::{History, Operation, Value};
use crate::verdict::Property;

/// Stands for the writer of a key's initial value, both as a transaction number and as a position.
pub(super) const INITIAL: u32 = u32::MAX;

/// Up to this many keys are scanned; a binary search pays only for more. It affects only speed.
const SCANNED_KEYS: usize = 8;

/// A read of another transaction's write, or of the initial value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) key: u32,
    /// The writer of the value, or [`INITIAL`]. For a list, it is the writer of the last element
    /// that the reader did not append itself.
    pub(super) from: u32,
}

/// A read of a list, which returned a prefix of its [`AppendOrder`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListRead {
    pub(super) reader: u32,
    /// The number of elements, without the reader's own appends at the end.
    pub(super) length: u32,
}

/// The order of appends to one list, as its longest read shows it.
#[derive(Debug)]
pub(super) struct AppendOrder {
    pub(super) key: u32,
    /// The transaction that appended each element.
    pub(super) order: Vec<u32>,
    pub(super) reads: Vec<ListRead>,
    /// The transaction that read the longest list. Evidence that relies on `order` must include it.
    pub(super) longest_reader: u32,
}

/// Identifies a read of a register by what it returned. It uses a position, because transaction
/// numbers change with the writer that is assumed: a transaction of unknown outcome has a number
/// only if one of its writes was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ReadId {
    /// The reader's position.
    pub(super) reader: u32,
    pub(super) key: u32,
    pub(super) value: Value,
}

/// A read of a value that several transactions wrote, or that one wrote and that is also the
/// initial value.
#[derive(Clone, Copy, Debug)]
pub(super) struct AmbiguousRead {
    pub(super) read: ReadId,
    /// The row of [`Facts::ambiguous_writers`] that has the writers of the value.
    pub(super) writers: u32,
}

/// An ambiguous read whose writer is left to the search.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenRead {
    pub(super) key: u32,
    /// The row of [`Facts::open_writers`] that has the writers of the value.
    pub(super) writers: u32,
}

/// What the facts say about the writer of an ambiguous read.
#[derive(Clone, Copy)]
pub(super) enum Ambiguity<'a> {
    /// It is the chosen writer if there is one, and otherwise the likeliest.
    Assume(&'a ChosenWriters),
    /// Nothing. The read is in [`Facts::open_reads`] instead of [`Facts::reads`].
    LeaveOpen,
}

/// For some ambiguous reads, the position of the writer that they are assumed to have seen.
pub(super) type ChosenWriters = HashMap<ReadId, u32, foldhash::fast::FixedState>;

/// Whether snapshot isolation is judged with the order within each process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Snapshots {
    /// A snapshot may be of any age.
    AnyAge,
    /// A snapshot contains all earlier transactions of its process, and all that they have seen.
    FollowSession,
}

/// The facts of one history.
#[derive(Debug)]
pub(super) struct Facts {
    /// The position of each transaction.
    pub(super) position: Vec<u32>,
    /// For each transaction, whether its outcome is unknown. Such a transaction is here because one
    /// of its writes was read, and it may have taken effect after later ones of its process.
    pub(super) is_unknown: Vec<bool>,
    /// For each transaction, whether it is here only because an open read may have seen it. Its
    /// outcome is unknown, so nothing must follow it. If it did not take effect, it can come last.
    pub(super) is_optional: Vec<bool>,
    /// The reads of each transaction, without those of its own writes.
    pub(super) reads: Rows<Read>,
    /// The keys that each transaction wrote or appended to, ascending for the search in `wrote`.
    pub(super) writes: Rows<u32>,
    /// The lists that were read. Nothing shows the order of appends to any other list.
    pub(super) lists: Vec<AppendOrder>,
    /// The number of keys in the history.
    pub(super) keys: usize,
    /// The first *non-repeatable read*: a transaction read one key twice and saw two different
    /// writes. Any other wrong read prevents the facts from being derived. This one is kept,
    /// because read committed allows it and must still be judged. It names positions.
    pub(super) unrepeatable: Option<Contradiction>,
    /// The ambiguous reads, in the order of their readers.
    pub(super) ambiguous: Vec<AmbiguousRead>,
    /// For each value of an ambiguous read, the ascending positions of its writers. These may
    /// include [`INITIAL`], and the reader itself, which cannot have seen its own later write.
    pub(super) ambiguous_writers: Rows<u32>,
    /// The ambiguous reads of each transaction, if they were left open.
    pub(super) open_reads: Rows<OpenRead>,
    /// The same as `ambiguous_writers` with transaction numbers, if the reads were left open.
    pub(super) open_writers: Rows<u32>,
    /// The caller's option for snapshot isolation. It is kept here because every step needs it.
    pub(super) snapshots: Snapshots,
}

impl Facts {
    /// The number of transactions that took effect.
    pub(super) fn len(&self) -> usize {
        self.position.len()
    }

    pub(super) fn operation<'a>(&self, history: &'a History, transaction: u32) -> &'a Operation {
        &history.operations[self.position[transaction as usize] as usize]
    }

    /// For each key, whether it is a list that was read.
    pub(super) fn list_keys(&self) -> Vec<bool> {
        let mut is_list = vec![false; self.keys];
        for list in &self.lists {
            is_list[list.key as usize] = true;
        }
        is_list
    }

    /// Whether no read is of a register. Lists show the order of their appends, so a search for an
    /// order of the transactions then has little to decide.
    pub(super) fn reads_only_lists(&self) -> bool {
        let is_list = self.list_keys();
        let mut reads = (0..self.len() as u32).flat_map(|reader| self.reads.row(reader));
        self.ambiguous.is_empty() && reads.all(|read| is_list[read.key as usize])
    }

    /// The ambiguous reads of the transaction at a position.
    pub(super) fn ambiguous_reads_of(&self, position: u32) -> &[AmbiguousRead] {
        let rest =
            &self.ambiguous[self.ambiguous.partition_point(|it| it.read.reader < position)..];
        &rest[..rest.partition_point(|it| it.read.reader == position)]
    }

    pub(super) fn wrote(&self, transaction: u32, key: u32) -> bool {
        let keys = self.writes.row(transaction);
        if keys.len() <= SCANNED_KEYS {
            keys.contains(&key)
        } else {
            keys.binary_search(&key).is_ok()
        }
    }

    /// A non-repeatable read, if there is one and `level` forbids it. Only read committed allows
    /// such a read.
    pub(super) fn unrepeatable_read_at(&self, level: Property) -> Option<&Contradiction> {
        if level == Property::ReadCommitted { None } else { self.unrepeatable.as_ref() }
    }

    /// The writers of each key, ascending.
    pub(super) fn writers_by_key(&self) -> Rows<u32> {
        let writes_of = |writer: u32| self.writes.row(writer).iter().map(move |&key| (key, writer));
        Rows::new(self.keys, (0..self.len() as u32).flat_map(writes_of))
    }

    /// Calls `visit(predecessor, transaction)` for program order. The predecessor is the latest
    /// earlier transaction of that process whose outcome is known. If a process ran A, B and C, and
    /// B timed out, the pairs are (A, B) and (A, C).
    pub(super) fn visit_session_order(&self, history: &History, visit: &mut dyn FnMut(u32, u32)) {
        self.visit_session_order_among(history, |_| true, visit);
    }

    /// The same, as if only the transactions existed for which `counts` is true.
    pub(super) fn visit_session_order_among(
        &self,
        history: &History,
        counts: impl Fn(u32) -> bool,
        visit: &mut dyn FnMut(u32, u32),
    ) {
        let mut last_of_process = vec![None; history.processes.len()];
        for transaction in (0..self.len() as u32).filter(|&one| counts(one)) {
            let process = self.operation(history, transaction).process;
            let last = &mut last_of_process[process.0 as usize];
            if let Some(predecessor) = *last {
                visit(predecessor, transaction);
            }
            // The process did not wait for a transaction of unknown outcome, so its next
            // transaction may rightly miss that one's writes.
            if !self.is_unknown[transaction as usize] {
                *last = Some(transaction);
            }
        }
    }
}
