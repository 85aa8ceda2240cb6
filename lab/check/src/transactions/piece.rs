//! Reduces a violating history to a few transactions that still violate the level.
//!
//! A piece is a subset of the transactions, as a history of its own. Removing a writer must not
//! create a violation, so its values are *erased* from the reads that remain: a read of a register
//! becomes unanswered, and a list loses the element. Without the writer of x=1, for example, a read
//! of x=1 would otherwise look like a read of a value that nobody wrote. A value with several
//! writers is erased as soon as one of them is removed, because the read may have seen that one.
//!
//! An order for the whole history, without the removed transactions, is then an order for the
//! piece. So a piece that violates a level proves that the whole history does.
//!
//! The reduction ([`minimize`]) takes at worst a quadratic number of trials, so the work is
//! limited.

use hashbrown::{HashMap, HashSet};

use super::facts::{Facts, INITIAL};
use crate::history::{
    Access, AccessKind, Call, History, Key, Operation, Outcome, Reply, Table, Value,
};
use crate::reduce::minimize;

/// How many accesses all trials together may look at. After that the piece stays as large as it is,
/// which makes the evidence longer but not wrong.
const WORK_MAX: usize = 2_000_000;

/// Each transaction in a trial counts as this many additional accesses, for its fixed costs.
const WORK_PER_TRANSACTION: usize = 4;

/// How many rounds `Piece::of` spends on adding the other writers of values that a piece reads.
/// Each round scans the whole history, and the writers that it adds bring reads of their own. After
/// the last round, reads whose writers are still missing are erased, so the piece may fail to show
/// the violation.
const ROUNDS_MAX: usize = 4;

/// The most writers of repeated values that a piece takes in at once. A value may have been written
/// thousands of times, and so many transactions would explain nothing to a person.
const OTHER_WRITERS_MAX: usize = 256;

/// A piece of this size is not reduced a second time. The longest of the common anomalies has four
/// transactions: the long fork, in which two readers see two writes in different orders.
const SMALL_ENOUGH: usize = 4;

/// The end of the history at which a reduction begins to remove transactions.
#[derive(Clone, Copy)]
enum End {
    First,
    Last,
}

/// How often each value was written to each key.
type WriteCounts = HashMap<(Key, Value), u32, foldhash::fast::FixedState>;

/// Some transactions of a history, whose reads show only values that these transactions wrote.
#[derive(Clone)]
pub(super) struct Piece {
    pub(super) history: History,
    /// For each operation of the piece, its position in the whole history.
    pub(super) origin: Vec<u32>,
    /// For each key of the piece, its number in the whole history.
    pub(super) keys: Vec<Key>,
}

impl Piece {
    /// The transactions at the ascending positions `keep`, and the other possible writers of their
    /// ambiguous reads. Without those writers the reads would be erased, and the violation too.
    pub(super) fn of(history: &History, keep: &[u32]) -> Piece {
        let mut keep = keep.to_vec();
        for _ in 0..ROUNDS_MAX {
            let (piece, other_writers) = Piece::exactly(history, &keep);
            if other_writers.is_empty() || other_writers.len() > OTHER_WRITERS_MAX {
                return piece;
            }
            keep.extend(other_writers);
            keep.sort_unstable();
            keep.dedup();
        }
        Piece::exactly(history, &keep).0
    }

    /// The piece of just these transactions, and the positions of the other possible writers of its
    /// ambiguous reads.
    fn exactly(history: &History, keep: &[u32]) -> (Piece, Vec<u32>) {
        let mut part = history.restricted(keep);
        // Only a reply has the results of the reads, but the function `accesses` below looks at the
        // call. So the reply is copied into the call. Values are later erased only from the reply.
        for operation in &mut part.operations {
            if let Outcome::Ok(Reply::Txn(accesses)) = &operation.outcome {
                operation.call = Call::Txn(accesses.clone());
            }
        }

        // Find all writes, in the whole history, of the values that the piece read. A failed write
        // cannot be the source of a read, so removing it must not erase the value.
        let mut counts = values_read(&part.operations);
        let mut written_inside: HashSet<(Key, Value), foldhash::fast::FixedState> =
            HashSet::default();
        let mut written_outside: Vec<(u32, Key, Value)> = Vec::new();
        for (position, operation) in (0u32..).zip(&history.operations) {
            if operation.outcome == Outcome::Failed {
                continue;
            }
            for (key, value) in writes(history.accesses(position)) {
                let Some(count) = counts.get_mut(&(key, value)) else { continue };
                *count += 1;
                match keep.binary_search(&position) {
                    Ok(_) => _ = written_inside.insert((key, value)),
                    Err(_) => written_outside.push((position, key, value)),
                }
            }
        }
        // An outside writer is needed only if the piece also has a source of the value: one of its
        // own writes, or the initial value, for which nil stands too. The read may then be part of
        // the violation, and must not be erased. A value that was written only outside is erased.
        let mut other_writers = Vec::new();
        for (position, key, value) in written_outside {
            let is_initial = value == history.initial || value == Value::NIL;
            if is_initial || written_inside.contains(&(key, value)) {
                other_writers.push(position);
            }
        }

        erase_orphaned_values(&mut part.operations, &counts);
        let keys = renumber_keys(&mut part);
        (Piece { history: part, origin: keep.to_vec(), keys }, other_writers)
    }

    /// This piece without its operations `from..to`.
    fn without(&self, from: usize, to: usize) -> Piece {
        let operations = &self.history.operations;
        // Copy everything but the operations.
        let mut history = self.history.restricted(&[]);
        history.operations = [&operations[..from], &operations[to..]].concat();
        erase_orphaned_values(&mut history.operations, &count_writes(operations));
        let origin = [&self.origin[..from], &self.origin[to..]].concat();
        Piece { history, origin, keys: self.keys.clone() }
    }

    /// Removes transactions for as long as the rest `violates` the level. Those that remain keep
    /// all their accesses, on which the name of the anomaly depends.
    pub(super) fn smallest(self, violates: &mut dyn FnMut(&History) -> bool) -> Piece {
        let forward = self.clone().reduce(End::First, violates);
        if forward.origin.len() <= SMALL_ENOUGH {
            return forward;
        }
        // An early removal can destroy a short proof and leave a long one, so try the other end
        // too.
        let backward = self.reduce(End::Last, violates);
        if backward.origin.len() < forward.origin.len() { backward } else { forward }
    }

    /// Tries to remove chunks of consecutive transactions, beginning at `end`.
    fn reduce(mut self, end: End, violates: &mut dyn FnMut(&History) -> bool) -> Piece {
        let mut work = 0;
        let mut remaining = self.origin.clone();
        minimize(&mut remaining, |remaining, chunk| {
            // Once the work is used up, every chunk is kept, and no trial is even prepared.
            if work > WORK_MAX {
                return false;
            }
            let smaller = match end {
                End::First => self.without(chunk.start, chunk.end),
                End::Last => {
                    self.without(remaining.len() - chunk.end, remaining.len() - chunk.start)
                }
            };
            work += smaller.trial_cost();
            let is_violating = work <= WORK_MAX && violates(&smaller.history);
            if is_violating {
                remaining.clone_from(&smaller.origin);
                self = smaller;
            }
            is_violating
        });
        self
    }

    /// What judging this piece counts against [`WORK_MAX`].
    fn trial_cost(&self) -> usize {
        let cost = |operation: &Operation| WORK_PER_TRANSACTION + accesses(operation).len();
        self.history.operations.iter().map(cost).sum()
    }
}

/// The accesses of an operation of a piece, before any value was erased from its reply.
fn accesses(operation: &Operation) -> &[Access] {
    match &operation.call {
        Call::Txn(accesses) => accesses,
        _ => &[],
    }
}

/// The key and the value of each write or append.
fn writes(accesses: &[Access]) -> impl Iterator<Item = (Key, Value)> {
    accesses.iter().filter_map(|access| match access.kind {
        AccessKind::Write(value) | AccessKind::Append(value) => Some((access.key, value)),
        AccessKind::Read(_) | AccessKind::ReadList(_) => None,
    })
}

/// Every value and list element that the operations read, each with the count 0. The caller then
/// counts the writes of just these values.
fn values_read(operations: &[Operation]) -> WriteCounts {
    let mut counts = WriteCounts::default();
    for access in operations.iter().flat_map(accesses) {
        let values: &[Value] = match &access.kind {
            AccessKind::Read(Some(value)) => std::slice::from_ref(value),
            AccessKind::ReadList(Some(list)) => list,
            _ => continue,
        };
        for &value in values {
            counts.insert((access.key, value), 0);
        }
    }
    counts
}

/// How often the operations write each value. Unlike the whole history, a piece has no failed
/// transactions to skip: it is built from those that may have taken effect.
fn count_writes(operations: &[Operation]) -> WriteCounts {
    let mut counts = WriteCounts::default();
    for operation in operations {
        for write in writes(accesses(operation)) {
            *counts.entry(write).or_default() += 1;
        }
    }
    counts
}

/// Erases from all replies the values that have lost a writer. `before` counts the writes of each
/// value before transactions were removed, and `operations` are the transactions that remain.
fn erase_orphaned_values(operations: &mut [Operation], before: &WriteCounts) {
    let remaining = count_writes(operations);
    let mut orphaned: HashSet<(Key, Value), foldhash::fast::FixedState> = HashSet::default();
    for (write, &count) in before {
        if remaining.get(write).copied().unwrap_or(0) < count {
            orphaned.insert(*write);
        }
    }
    if orphaned.is_empty() {
        return;
    }
    for operation in operations {
        let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome else { continue };
        for Access { key, kind } in accesses.iter_mut() {
            let is_orphaned = |value: &Value| orphaned.contains(&(*key, *value));
            match kind {
                AccessKind::Read(read) if read.as_ref().is_some_and(is_orphaned) => *read = None,
                AccessKind::ReadList(Some(list)) if list.iter().any(is_orphaned) => {
                    *list = list.iter().copied().filter(|value| !is_orphaned(value)).collect();
                }
                _ => {}
            }
        }
    }
}

/// Numbers the keys that a piece uses from 0, and returns their numbers in the whole history. Each
/// trial allocates tables by key, which must not be as large as those of the whole.
fn renumber_keys(piece: &mut History) -> Vec<Key> {
    let whole_names = std::mem::take(&mut piece.keys);
    let mut names = Table::default();
    let mut keys_in_whole = Vec::new();
    let mut renumber = |accesses: &mut [Access]| {
        for access in accesses {
            let number = names.intern(whole_names.get(access.key.0).clone());
            let is_new = number as usize == keys_in_whole.len();
            if is_new {
                keys_in_whole.push(access.key);
            }
            access.key = Key(number);
        }
    };
    for operation in &mut piece.operations {
        // A transaction's own key means nothing, but must not point beyond the smaller table.
        operation.key = Key(0);
        if let Call::Txn(accesses) = &mut operation.call {
            renumber(accesses);
        }
        if let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome {
            renumber(accesses);
        }
    }
    piece.keys = names;
    keys_in_whole
}

type TransactionSet = HashSet<u32, foldhash::fast::FixedState>;

/// The ascending positions of the transactions in a contradiction, and of the others that a piece
/// needs to show the same contradiction.
///
/// `transactions` are transaction numbers. `facts` uses numbers, except for its ambiguous reads.
pub(super) fn with_sources(facts: &Facts, transactions: Vec<u32>) -> Vec<u32> {
    let mut needed: TransactionSet = transactions.iter().copied().collect();
    let mut positions: Vec<u32> = Vec::new();
    // A read is erased unless all its possible writers are in the piece: the one that `facts`
    // assumes, and the others if the read is ambiguous. `INITIAL` stands for the initial value,
    // which needs no writer. The writers' own reads may be erased, so their sources are not added.
    for &transaction in &transactions {
        let reads = facts.reads.row(transaction).iter();
        needed.extend(reads.map(|read| read.from).filter(|&from| from != INITIAL));
        for ambiguous in facts.ambiguous_reads_of(facts.position[transaction as usize]) {
            let writers = facts.ambiguous_writers.row(ambiguous.writers);
            if positions.len() + writers.len() <= OTHER_WRITERS_MAX {
                positions.extend(writers.iter().filter(|&&one| one != INITIAL));
            }
        }
    }
    // The order of appends is known only from a read of the list, and the longest read shows all
    // that is known. `order` has the writer of each element of that read. It is empty for a list
    // that was always read as empty, which shows no order.
    for list in facts.lists.iter().filter(|list| !list.order.is_empty()) {
        if transactions.iter().any(|&writer| facts.wrote(writer, list.key)) {
            needed.insert(list.longest_reader);
        }
    }
    add_readers_of_unknown(facts, &mut needed);

    positions.extend(needed.iter().map(|&transaction| facts.position[transaction as usize]));
    positions.sort_unstable();
    positions.dedup();
    positions
}

/// Adds the readers of the needed transactions of unknown outcome. Such a transaction is known to
/// have taken effect only if one of its writes was read, so a piece without a reader ignores it.
fn add_readers_of_unknown(facts: &Facts, needed: &mut TransactionSet) {
    let unknown: TransactionSet =
        needed.iter().copied().filter(|&one| facts.is_unknown[one as usize]).collect();
    if unknown.is_empty() {
        return;
    }
    for reader in 0..facts.len() as u32 {
        if facts.reads.row(reader).iter().any(|read| unknown.contains(&read.from)) {
            needed.insert(reader);
        }
    }
    // A read names only the writer of the last element of a list. For the other writers, the
    // longest read is the proof.
    for list in &facts.lists {
        if list.order.iter().any(|writer| unknown.contains(writer)) {
            needed.insert(list.longest_reader);
        }
    }
}
