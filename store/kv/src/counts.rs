//! The operations that one replica's store has executed, counted as etcd's store counts them.
//!
//! etcd reads a key for each compare, and for each operation that needs a key's previous value, and
//! counts those reads as ranges. It counts a transaction only if it has more than one operation. The
//! compares of a transaction that writes are a transaction of their own.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_core::Audience;

use crate::op::{DeleteRange, Put, Txn, TxnOp, TxnOpReply, TxnReply};

/// The counters of a store. They are not replicated, and begin at 0 in each process.
#[derive(Debug, Default)]
pub struct OperationCounts {
    /// Reads of a key or a range.
    pub ranges: AtomicU64,
    /// Puts.
    pub puts: AtomicU64,
    /// Deletions of a key or a range, and the keys of revoked leases.
    pub deletes: AtomicU64,
    /// Transactions with more than one of the above.
    pub txns: AtomicU64,
    /// Granted leases.
    pub leases_granted: AtomicU64,
    /// Renewals of leases, which only the leader executes.
    pub leases_renewed: AtomicU64,
    /// Leases that were revoked, or have expired.
    pub leases_revoked: AtomicU64,
}

/// The operations of one of etcd's store transactions.
#[derive(Clone, Copy, Default)]
struct Operations {
    ranges: u64,
    puts: u64,
    deletes: u64,
    /// Whether the ranges of a transaction are not executed, because no client waits for them.
    skips_ranges: bool,
}

impl Operations {
    fn put(&mut self, put: &Put) {
        let flags = put.flags;
        self.ranges += u64::from(flags.prev_kv || flags.ignore_value || flags.ignore_lease);
        self.puts += 1;
    }

    fn delete(&mut self, delete: &DeleteRange) {
        self.ranges += u64::from(delete.prev_kv);
        self.deletes += 1;
    }

    /// Adds the operations of the chosen branches, and returns the number of compares.
    fn txn(&mut self, txn: &Txn, branches: &mut impl Iterator<Item = bool>) -> u64 {
        let mut compares = txn.compare.len() as u64;
        for op in txn.branch(branches.next().unwrap_or(false)) {
            match op {
                TxnOp::Range(_) => self.ranges += u64::from(!self.skips_ranges),
                TxnOp::Put(put) => self.put(put),
                TxnOp::DeleteRange(delete) => self.delete(delete),
                TxnOp::Txn(inner) => compares += self.txn(inner, branches),
                TxnOp::Empty => {}
            }
        }
        compares
    }
}

impl OperationCounts {
    /// Counts a read outside of a transaction.
    pub fn count_range(&self) {
        self.ranges.fetch_add(1, Relaxed);
    }

    /// Counts a read-only transaction, whose reply shows the chosen branches.
    pub fn count_read_txn(&self, txn: &Txn, reply: &TxnReply) {
        fn gather(reply: &TxnReply, branches: &mut Vec<bool>) {
            branches.push(reply.succeeded);
            for response in &reply.responses {
                if let TxnOpReply::Txn(inner) = response {
                    gather(inner, branches);
                }
            }
        }
        let mut branches = Vec::new();
        gather(reply, &mut branches);
        let mut operations = Operations::default();
        let compares = operations.txn(txn, &mut branches.into_iter());
        self.add(Operations { ranges: operations.ranges + compares, ..operations });
    }

    pub(crate) fn count_put(&self, put: &Put) {
        let mut operations = Operations::default();
        operations.put(put);
        self.add(operations);
    }

    pub(crate) fn count_delete(&self, delete: &DeleteRange) {
        let mut operations = Operations::default();
        operations.delete(delete);
        self.add(operations);
    }

    /// Counts a transaction from the log. `branches` has the outcome of each of its conditions.
    pub(crate) fn count_txn(
        &self,
        txn: &Txn,
        mut branches: impl Iterator<Item = bool>,
        audience: Audience,
    ) {
        let mut operations =
            Operations { skips_ranges: audience == Audience::None, ..Operations::default() };
        let compares = operations.txn(txn, &mut branches);
        self.add(Operations { ranges: compares, ..Operations::default() });
        self.add(operations);
    }

    /// Counts the revocation of a lease with this many keys.
    pub(crate) fn count_revocation(&self, keys: usize) {
        self.leases_revoked.fetch_add(1, Relaxed);
        self.add(Operations { deletes: keys as u64, ..Operations::default() });
    }

    fn add(&self, Operations { ranges, puts, deletes, .. }: Operations) {
        let txns = u64::from(ranges + puts + deletes > 1);
        for (counter, count) in [
            (&self.ranges, ranges),
            (&self.puts, puts),
            (&self.deletes, deletes),
            (&self.txns, txns),
        ] {
            if count > 0 {
                counter.fetch_add(count, Relaxed);
            }
        }
    }
}
