//! Decides an isolation level by its definition.
//!
//! `Orders` searches for a serial order that explains all reads. That also decides snapshot
//! isolation, if each transaction is split into its snapshot and its commit. `views` has the rest.

use synod_check::history::{Access, AccessKind, Call, History, Key, Operation, Value};
use synod_check::verdict::Property;

use super::orders::Orders;
use super::template::{Term, accesses};
use super::{Case, views};

/// How many transactions are tried with all views.
const WITH_VIEWS_MAX: usize = 6;

/// How many transactions are tried in all orders.
const TRANSACTIONS_MAX: usize = 20;

/// Whether a history satisfies a level; `None` if it has too many transactions.
pub(crate) fn holds(history: &History, level: Property) -> Option<bool> {
    let all: Vec<Operation> =
        history.operations.iter().filter(|one| one.is_ok() || one.is_unknown()).cloned().collect();
    if all.len() > TRANSACTIONS_MAX {
        return None;
    }
    let has_order = |operations: &[Operation], must_precede: &dyn Fn(usize, usize) -> bool| {
        Some(Orders { history, operations, must_precede, excuses: &[] }.exist())
    };
    match level {
        Property::Linearizable => {
            has_order(&all, &|one, other| all[one].completed < all[other].invoked)
        }
        Property::Sequential => {
            has_order(&all, &|one, other| one < other && all[one].process == all[other].process)
        }
        // These two differ only in reads by predicate, which the histories do not have.
        Property::Serializable | Property::RepeatableRead => has_order(&all, &|_, _| false),
        Property::SnapshotIsolation => {
            // The snapshot of transaction `i` has the position `2 * i`, and its commit the next
            // one. The only constraint is that each snapshot precedes its own commit.
            let halves: Vec<Operation> =
                all.iter().enumerate().flat_map(|(i, one)| halves(history, i, one)).collect();
            has_order(&halves, &|one, other| one % 2 == 0 && other == one + 1)
        }
        _ if all.len() > WITH_VIEWS_MAX => None,
        _ => Some(views::can_complete(history, level, &[], &Vec::from_iter(&all))),
    }
}

/// Splits a transaction into its snapshot, which reads and locks the keys to be written, and its
/// commit, which writes and unlocks them. The locks keep two writers of a key from overlapping, so
/// a serial order of the halves is an execution under snapshot isolation.
fn halves(history: &History, number: usize, transaction: &Operation) -> [Operation; 2] {
    // A lock is an extra register, which holds its owner or `free`. Locks and their owners are
    // numbered down from `u32::MAX`, to stay apart from the keys and values of the history.
    let free = history.initial;
    let mine = Value(u32::MAX - number as u32);
    let mut snapshot: Vec<Access> = Vec::new();
    let mut commit: Vec<Access> = Vec::new();
    for access in accesses(transaction) {
        let key = access.key;
        let written = commit.iter().any(|own| own.key == key);
        let on_lock = |kind| Access { key: Key(u32::MAX - key.0), kind };
        match &access.kind {
            // An access after the transaction's own write of the key must see that write, so it
            // goes into the commit. The lock keeps others from changing the key between the
            // snapshot and the commit.
            _ if written => commit.push(access.clone()),
            AccessKind::Read(_) | AccessKind::ReadList(_) => snapshot.push(access.clone()),
            _ => {
                snapshot.extend([
                    on_lock(AccessKind::Read(Some(free))),
                    on_lock(AccessKind::Write(mine)),
                ]);
                commit.extend([
                    on_lock(AccessKind::Read(Some(mine))),
                    on_lock(AccessKind::Write(free)),
                    access.clone(),
                ]);
            }
        }
    }
    [snapshot, commit].map(|half| Operation { call: Call::Txn(half.into()), ..transaction.clone() })
}

impl Case<'_> {
    /// Whether the cited transactions alone violate a level; `None` if that cannot be decided.
    pub(super) fn violates(&self, level: Property) -> Option<bool> {
        match holds(&self.cited_history(), level) {
            Some(holds) => Some(!holds),
            // There are too many transactions for brute force. But a single read that misses a
            // write in its causal past proves a violation of causal consistency.
            None if level == Property::Causal && self.misses_a_cause() => Some(true),
            None => None,
        }
    }

    /// Whether some cited read misses a cited write in its causal past.
    fn misses_a_cause(&self) -> bool {
        let mut reads = self.cited.iter().flat_map(|&i| self.reads(i));
        reads.any(|read| self.cited.iter().any(|&writer| self.misses_cause(read, writer)))
    }

    /// Whether a read lacks the write of `writer`, although that is in its causal past. A list must
    /// have every such element. A register may have a newer value instead, so the value that was
    /// read must be causally older than the write.
    fn misses_cause(&self, read: Term, writer: u32) -> bool {
        // A transaction of unknown outcome may take effect after the later ones of its process.
        let step = |one: u32, other: u32| {
            (self.in_session(one, other) && self.op(one).is_ok()) || self.has_read_from(other, one)
        };
        let is_older = |value: &Value| {
            let sources = self.sources(read.key, *value);
            sources.iter().all(|&source| self.has_path(source, writer, &step))
        };
        writer != read.op
            && self
                .writes(writer, read.key)
                .last()
                .is_some_and(|write| !self.observes(read, *write))
            && (self.is_list(read.key) || self.result(read).iter().all(is_older))
            && self.has_path(writer, read.op, &step)
    }
}
