//! Decides an isolation level for the cited transactions, by its definition.
//!
//! The referee enumerates everything for a handful. For more, the orders of transactions, or of
//! their snapshots and commits, are tried once for each state.

use synod_check::history::{Access, AccessKind, Call, History, Key, Operation, Value};
use synod_check::verdict::Level;

use super::orders::Orders;
use super::template::{Term, accesses};
use super::{Case, referee};

/// How many transactions the referee is given.
const REFEREE_MAX: usize = 6;

/// How many transactions are tried in all orders.
const TRANSACTIONS_MAX: usize = 20;

/// Whether a history satisfies a level; `None` if it has too many transactions.
pub(super) fn holds(history: &History, level: Level) -> Option<bool> {
    if history.operations.len() <= REFEREE_MAX {
        return Some(referee::holds(history, level));
    }
    let all: Vec<Operation> =
        history.operations.iter().filter(|one| one.is_ok() || one.is_unknown()).cloned().collect();
    if all.len() > TRANSACTIONS_MAX {
        return None;
    }
    let exist = |operations: &[Operation], must_precede: &dyn Fn(usize, usize) -> bool| {
        Some(Orders { history, operations, must_precede, excuses: &[] }.exist())
    };
    match level {
        Level::Linearizable => exist(&all, &|one, other| all[one].completed < all[other].invoked),
        Level::Sequential => {
            exist(&all, &|one, other| one < other && all[one].process == all[other].process)
        }
        Level::Serializable | Level::RepeatableRead => exist(&all, &|_, _| false),
        Level::SnapshotIsolation => {
            let halves: Vec<Operation> =
                all.iter().enumerate().flat_map(|(i, one)| halves(history, i, one)).collect();
            exist(&halves, &|one, other| one % 2 == 0 && other == one + 1)
        }
        _ => None,
    }
}

/// A transaction as its snapshot, which reads and locks the keys to be written, and its commit.
fn halves(history: &History, number: usize, transaction: &Operation) -> [Operation; 2] {
    let (free, mine) = (history.initial, Value(u32::MAX - number as u32));
    let (mut snapshot, mut commit): (Vec<Access>, Vec<Access>) = (Vec::new(), Vec::new());
    for access in accesses(transaction) {
        let key = access.key;
        let written = commit.iter().any(|own| own.key == key);
        let on_lock = |kind| Access { key: Key(u32::MAX - key.0), kind };
        match &access.kind {
            // Under the lock, the key is at the commit as it was in the snapshot.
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
    pub(super) fn violates(&self, level: Level) -> Option<bool> {
        let proved = || (level == Level::Causal && self.misses_a_cause()).then_some(true);
        holds(&self.alone(), level).map(|holds| !holds).or_else(proved)
    }

    /// Whether a read lacks a write in its causal past, and returned nothing that can be newer.
    fn misses_a_cause(&self) -> bool {
        let step = |one: u32, other: u32| {
            (self.in_session(one, other) && self.op(one).is_ok())
                || self.reads(other).iter().any(|read| self.sees_any(one, *read).is_some())
        };
        let misses = |read: Term, writer: u32| {
            let older = |value: &Value| {
                self.sources(read.key, *value)
                    .iter()
                    .all(|&source| self.has_path(source, writer, &step))
            };
            writer != read.op
                && self.writes(writer, read.key).last().is_some_and(|write| !self.has(read, *write))
                && (self.is_list(read.key) || self.result(read).iter().all(older))
                && self.has_path(writer, read.op, &step)
        };
        self.cited
            .iter()
            .flat_map(|&i| self.reads(i))
            .any(|read| self.cited.iter().any(|&writer| misses(read, writer)))
    }
}
