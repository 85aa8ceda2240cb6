//! Applies writes, alone and in transactions.
//!
//! As in etcd, a transaction is decided completely before its first write. All compares, nested
//! ones too, read the state before it; then every operation on the chosen path is checked against
//! that same state; only then the operations run, in order, and cannot fail any more. Both
//! decisions depend on replicated state alone, so every replica decides alike, with or without a
//! client that waits. Replicas without one skip the transaction's reads.
//!
//! Long values that are compared or kept were read ahead (`operands`); those of replies are read
//! later (`unread`).

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::Audience;
use synod_values::Reader;

use crate::arena::{RecordRef, Rev};
use crate::compare::all_hold;
use crate::copier::Copier;
use crate::error::OpError;
use crate::interval::Interval;
use crate::interval::NO_END;
use crate::lease::Leases;
use crate::mvcc::{Change, Mvcc};
use crate::op::{
    CompareTarget, DeleteRange, DeleteReply, Put, PutReply, RangeRequest, Txn, TxnOp, TxnOpReply,
    TxnReply, Unread,
};
use crate::prefetched::PrefetchedValues;
use crate::quota::check::Writes;
use crate::record::{KeyValue, KvList, put_varint};
use crate::view::View;
use crate::weight::Weight;

/// The number of keys above which a transaction's read is deferred, if that is enabled.
const READ_AT_ONCE: usize = 512;

/// After a write has deleted `keys_max` keys at once, it still executes deletions of up to
/// `keys_max` divided by this number at once.
const SMALL_DELETION_DIVISOR: usize = 16;

/// The room below the quota that a put needs in addition to its key and value, as in etcd.
const PUT_COST_BYTES: u64 = 256;

/// Computes [`Put::cost`] for a put that is not decoded.
pub(crate) fn put_cost(key: &[u8], value: &[u8]) -> u64 {
    PUT_COST_BYTES + key.len() as u64 + value.len() as u64
}

/// The bytes of room below the quota that the puts of the chosen branches need. Unlike `Put::cost`,
/// it counts the values that `ignore_value` keeps.
pub(crate) fn cost_of(writes: &Writes<'_>) -> u64 {
    writes
        .puts
        .iter()
        .map(|(key, value_bytes)| PUT_COST_BYTES + (key.len() + value_bytes) as u64)
        .sum()
}

impl Put {
    /// The bytes of room below the quota that this put needs.
    #[must_use]
    pub fn cost(&self) -> u64 {
        put_cost(&self.key, &self.value)
    }

    /// Whether the put keeps the value or the lease of its key, so that the key must exist.
    fn must_exist(&self) -> bool {
        self.flags.ignore_value || self.flags.ignore_lease
    }
}

impl Txn {
    /// The bytes of room below the quota that the larger branch needs. The quota is checked before
    /// the compares choose a branch.
    #[must_use]
    pub fn cost(&self) -> u64 {
        let cost = |ops: &[TxnOp]| {
            let each = ops.iter().map(|op| match op {
                TxnOp::Put(put) => put.cost(),
                TxnOp::Txn(txn) => txn.cost(),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => 0,
            });
            each.sum::<u64>()
        };
        cost(&self.success).max(cost(&self.failure))
    }
}

/// The chosen branch of a transaction and of each nested one, in execution order: true for
/// `success`. Every walk over the transaction takes one element when it enters a level.
#[derive(Debug, Default)]
pub(crate) struct Path(pub(crate) Vec<bool>);

/// Decides the branches of a transaction.
pub(crate) fn decide(view: &View, values: &PrefetchedValues, txn: &Txn) -> Result<Path, OpError> {
    fn walk(
        view: &View,
        values: &PrefetchedValues,
        txn: &Txn,
        path: &mut Path,
    ) -> Result<(), OpError> {
        let holds = all_hold(view, values, &txn.compare)?;
        path.0.push(holds);
        for op in txn.branch(holds) {
            if let TxnOp::Txn(inner) = op {
                walk(view, values, inner, path)?;
            }
        }
        Ok(())
    }
    let mut path = Path::default();
    walk(view, values, txn, &mut path)?;
    Ok(path)
}

/// The values that the puts on a checked path keep (`ignore_value`), in execution order.
pub(crate) fn kept_values(
    view: &View,
    values: &PrefetchedValues,
    txn: &Txn,
    path: &Path,
) -> Result<Vec<Bytes>, OpError> {
    fn walk(
        view: &View,
        values: &PrefetchedValues,
        txn: &Txn,
        branches: &mut impl Iterator<Item = bool>,
        kept: &mut Vec<Bytes>,
    ) -> Result<(), OpError> {
        for op in txn.branch(branches.next().unwrap_or(false)) {
            match op {
                TxnOp::Put(put) => kept.extend(kept_value(view, values, put)?),
                TxnOp::Txn(inner) => walk(view, values, inner, branches, kept)?,
                _ => {}
            }
        }
        Ok(())
    }
    let mut kept = Vec::new();
    walk(view, values, txn, &mut path.0.iter().copied(), &mut kept)?;
    Ok(kept)
}

/// The puts and deletions on a checked path, whose [`kept_values`] are `kept`.
pub(crate) fn writes<'a>(txn: &'a Txn, path: &Path, kept: &[Bytes]) -> Writes<'a> {
    fn walk<'a>(
        txn: &'a Txn,
        branches: &mut impl Iterator<Item = bool>,
        kept: &mut impl Iterator<Item = usize>,
        writes: &mut Writes<'a>,
    ) {
        for op in txn.branch(branches.next().unwrap_or(false)) {
            match op {
                TxnOp::Put(put) if put.flags.ignore_value => {
                    writes.puts.push((&put.key, kept.next().expect("it was read with the check")))
                }
                TxnOp::Put(put) => writes.puts.push((&put.key, put.value.len())),
                TxnOp::DeleteRange(delete) => writes.deletes.push(delete),
                TxnOp::Txn(inner) => walk(inner, branches, kept, writes),
                TxnOp::Range(_) | TxnOp::Empty => {}
            }
        }
    }
    let mut writes = Writes::default();
    walk(txn, &mut path.0.iter().copied(), &mut kept.iter().map(Bytes::len), &mut writes);
    writes
}

/// Reads the current value for a checked put with `ignore_value`. Returns `None` for other puts.
pub(crate) fn kept_value(
    view: &View,
    values: &PrefetchedValues,
    put: &Put,
) -> Result<Option<Bytes>, OpError> {
    if !put.flags.ignore_value {
        return Ok(None);
    }
    let Some(current) = view.live(&put.key) else { return Ok(Some(Bytes::new())) };
    values.value(view, &current).map(Some)
}

impl Txn {
    pub(crate) fn branch(&self, holds: bool) -> &[TxnOp] {
        if holds { &self.success } else { &self.failure }
    }
}

/// Checks a put outside a transaction. If both its lease and its key are missing, the error names
/// the lease; [`check`] names the key.
pub(crate) fn check_put(view: &View, leases: &Leases, put: &Put) -> Result<(), OpError> {
    if put.lease != 0 && leases.get(put.lease).is_none() {
        return Err(OpError::LeaseNotFound);
    }
    if put.must_exist() && view.live(&put.key).is_none() {
        return Err(OpError::KeyNotFound);
    }
    Ok(())
}

/// Checks every operation on a transaction's path against the state before it.
pub(crate) fn check(view: &View, leases: &Leases, txn: &Txn, path: &Path) -> Result<(), OpError> {
    fn walk<'a>(
        view: &View,
        leases: &Leases,
        txn: &'a Txn,
        branches: &mut impl Iterator<Item = bool>,
        deleted: &mut Vec<&'a DeleteRange>,
    ) -> Result<(), OpError> {
        for op in txn.branch(branches.next().unwrap_or(false)) {
            match op {
                TxnOp::Range(range) => drop(view.resolve(range.revision)?),
                TxnOp::DeleteRange(delete) => deleted.push(delete),
                TxnOp::Txn(inner) => walk(view, leases, inner, branches, deleted)?,
                // etcd has this error for an operation without content.
                TxnOp::Empty => return Err(OpError::KeyNotFound),
                TxnOp::Put(put) => {
                    if put.must_exist() && view.live(&put.key).is_none() {
                        return Err(OpError::KeyNotFound);
                    }
                    if put.lease != 0 && leases.get(put.lease).is_none() {
                        return Err(OpError::LeaseNotFound);
                    }
                    // As in etcd, validation lets a deletion without an upper end precede a put of
                    // a key in its range. Such a put has no value or lease to keep.
                    if put.must_exist() && deleted.iter().any(|delete| delete.covers(&put.key)) {
                        return Err(OpError::KeyNotFound);
                    }
                }
            }
        }
        Ok(())
    }
    walk(view, leases, txn, &mut path.0.iter().copied(), &mut Vec::new())
}

impl DeleteRange {
    /// Whether `key` is in the range that this request deletes.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        match &self.range_end[..] {
            [] => self.key == key,
            NO_END => self.key <= key,
            end => self.key <= key && key < end,
        }
    }
}

/// Encodes deleted versions for a DeleteRangeResponse.
fn previous_pairs(
    view: &View,
    versions: impl Iterator<Item = RecordRef>,
    mut copier: Copier,
) -> KvList {
    let mut out = BytesMut::new();
    let mut count = 0;
    for record in versions.map(|at| view.arena.record(at)) {
        out.put_u8(KvList::DELETE_PREV_KVS);
        put_varint(&mut out, record.pair_len() as u64);
        copier.put(&view.arena, &record, &mut out);
        count += 1;
    }
    KvList::new(out, count, copier.finish())
}

/// A write in progress. All its changes get the same main revision, and sub revisions from 0 in the
/// order of execution. The caller raises the store's revision afterwards.
pub(crate) struct Writer<'a> {
    mvcc: &'a mut Mvcc,
    leases: &'a mut Leases,
    changes: &'a mut Vec<Change>,
    /// The number of changes whose tombstones are deferred; they are not in `changes`.
    deferred: usize,
    /// The number of keys above which a deletion is deferred.
    keys_max: usize,
    audience: Audience,
    /// Whether reads of many keys are deferred.
    puts_off: bool,
    /// The state for deferred reads, and the number of changes before it.
    frozen: Option<(usize, Arc<View>)>,
    /// The values for the remaining puts with `ignore_value`. They were read in advance, because
    /// reading can fail and a write must not.
    kept: std::vec::IntoIter<Bytes>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        mvcc: &'a mut Mvcc,
        leases: &'a mut Leases,
        changes: &'a mut Vec<Change>,
        keys_max: usize,
        audience: Audience,
    ) -> Writer<'a> {
        assert!(changes.is_empty(), "one write at a time");
        Writer {
            mvcc,
            leases,
            changes,
            deferred: 0,
            keys_max,
            audience,
            puts_off: false,
            frozen: None,
            kept: Default::default(),
        }
    }

    /// Supplies the result of [`kept_values`] for this write.
    pub(crate) fn keeping(&mut self, kept: Vec<Bytes>) -> &mut Writer<'a> {
        self.kept = kept.into_iter();
        self
    }

    /// Defers reads of many keys, if `puts_off`.
    pub(crate) fn putting_off(self, puts_off: bool) -> Writer<'a> {
        Writer { puts_off, ..self }
    }

    /// The revision of this write.
    pub(crate) fn next_revision(&self) -> i64 {
        self.mvcc.view.revision + 1
    }

    /// The existing keys in a request's interval.
    pub(crate) fn live_keys(&self, delete: &DeleteRange) -> impl Iterator<Item = &[u8]> {
        let view = &self.mvcc.view;
        view.live_span(&delete.key, &delete.range_end).map(|at| view.arena.record(at).key())
    }

    /// Reads a range, including this write's changes so far. A slow read is left to the receiver of
    /// the reply, so that it does not delay later commands.
    pub(crate) fn range(&mut self, range: &RangeRequest) -> TxnOpReply {
        let now = self.visible_revision();
        let revision = if range.revision > 0 { range.revision } else { now };
        if !self.defers_read(range)
            && let Ok(reply) = self.mvcc.view.range_reply(range, revision, now, false)
        {
            return TxnOpReply::Range(reply);
        }
        // A failed read is deferred too: an error of this replica's disk must not stop the write
        // halfway.
        TxnOpReply::Unread(Unread { view: self.freeze(), request: range.clone(), revision, now })
    }

    /// Whether a read is too slow for the thread that applies commands: it sorts by values that may
    /// be on disk, or it covers many keys and `puts_off` is set.
    fn defers_read(&self, range: &RangeRequest) -> bool {
        let view = &self.mvcc.view;
        if view.sorts_from_disk(range) {
            return true;
        }
        self.puts_off && view.breadth(range, READ_AT_ONCE) > READ_AT_ONCE
    }

    /// The store's revision as the operations of this write see it.
    pub(crate) fn visible_revision(&self) -> i64 {
        self.mvcc.view.revision + i64::from(self.count() > 0)
    }

    /// The number of changes so far.
    pub(crate) fn count(&self) -> usize {
        self.changes.len() + self.deferred
    }

    /// The main and sub revision of the next change.
    fn next_change(&self) -> Rev {
        let sub = u32::try_from(self.count())
            .expect("fewer changes than four thousand million in one write");
        Rev { main: self.mvcc.view.revision + 1, sub }
    }

    /// Whether to encode previous pairs: the request asks for them, and a client waits at this
    /// replica.
    fn returns_previous(&self, prev_kv: bool) -> bool {
        prev_kv && self.audience == Audience::Client
    }

    /// Sets a key; the put was checked before.
    pub(crate) fn put(&mut self, put: &Put) -> PutReply {
        let mut kept = None;
        if put.flags.ignore_value {
            kept = Some(self.kept.next().expect("it was read with the check"));
        }
        let value = kept.as_ref().unwrap_or(&put.value);
        let mut pair = KeyValue { key: &put.key, value, lease: put.lease, ..KeyValue::default() };
        if put.flags.ignore_lease
            && let Some(before) = self.mvcc.view.live(&put.key)
        {
            pair.lease = before.lease();
        }
        let before = self.set(pair);

        let mut reply = PutReply { revision: self.next_revision(), ..PutReply::default() };
        if self.returns_previous(put.flags.prev_kv)
            && let Some(before) = before
        {
            let arena = &self.mvcc.view.arena;
            let mut copier = Copier::default();
            let mut encoded = BytesMut::new();
            copier.put(arena, &arena.record(before), &mut encoded);
            reply.prev_kv = Some(encoded.freeze());
            reply.holes = copier.finish();
        }
        reply
    }

    /// Gives a key the value and the lease of `pair`; returns its previous version, if it existed.
    pub(crate) fn set(&mut self, pair: KeyValue<'_>) -> Option<RecordRef> {
        let (change, hidden) = self.mvcc.put(self.next_change(), pair);
        // Without leases there is nothing to attach to, and no record has to be read.
        if !self.leases.is_empty() {
            let arena = &self.mvcc.view.arena;
            // A deferred deletion does not detach a key that was put again. Revoking the old lease
            // would then delete the new version.
            if let Some(hidden) = hidden {
                self.leases.detach(&arena.record(hidden));
            }
            match change.before {
                Some(before) => {
                    self.leases.replace(&arena.record(before), &arena.record(change.at))
                }
                None => self.leases.attach(&arena.record(change.at)),
            }
        }
        self.changes.push(change);
        change.before
    }

    /// Deletes the keys of an interval, in sorted order as etcd does.
    pub(crate) fn delete_range(&mut self, delete: &DeleteRange) -> DeleteReply {
        let first = self.changes.len();
        if delete.range_end.is_empty() {
            self.delete(&delete.key);
            return self.delete_reply(first, delete.prev_kv);
        }
        let weight = self.mvcc.view.weigh(&delete.key, &delete.range_end);
        if self.defers_deletion(weight) {
            return self.defer_range(delete, weight);
        }
        let versions: Vec<RecordRef> =
            self.mvcc.view.live_span(&delete.key, &delete.range_end).collect();
        let mut key = Vec::new();
        for at in versions {
            key.clear();
            key.extend_from_slice(self.mvcc.view.arena.record(at).key());
            self.delete(&key);
        }
        self.delete_reply(first, delete.prev_kv)
    }

    /// Whether a deletion is too large to execute at once. The deletions of a transaction share one
    /// budget, or many medium ones would stall the event loop as a large one does.
    fn defers_deletion(&self, weight: Weight) -> bool {
        let keys_left = self.keys_max.saturating_sub(self.changes.len());
        let keys_max = keys_left.max(self.keys_max / SMALL_DELETION_DIVISOR);
        self.mvcc.view.defers(weight, keys_max)
    }

    /// Deletes the keys of an interval, which have `weight`, without writing their tombstones.
    fn defer_range(&mut self, delete: &DeleteRange, weight: Weight) -> DeleteReply {
        let mut prev_kvs = KvList::default();
        if self.returns_previous(delete.prev_kv) {
            let view = self.freeze();
            let delete = delete.clone();
            prev_kvs = KvList::deferred(weight.keys, move || {
                let copier = Copier::waiting(Reader::default());
                previous_pairs(&view, view.live_span(&delete.key, &delete.range_end), copier)
            });
        }
        let keys = Interval::of(&delete.key, &delete.range_end);
        self.leases.begin_detaching(keys.clone());
        self.defer(keys, 0, weight);
        DeleteReply { revision: self.visible_revision(), deleted: weight.keys as i64, prev_kvs }
    }

    /// Adds a deferred deletion to this write, and reserves the sub revisions of its tombstones.
    /// Only keys with `lease` are deleted, or all keys if that is 0. `weight` is their number and
    /// size.
    pub(crate) fn defer(&mut self, keys: Interval, lease: i64, weight: Weight) {
        self.mvcc.defer(self.next_change(), keys, lease, weight);
        self.deferred += weight.keys;
    }

    /// Deletes those of these keys that exist.
    pub(crate) fn delete_keys(&mut self, keys: &[Bytes], prev_kv: bool) -> DeleteReply {
        let first = self.changes.len();
        for key in keys {
            self.delete(key);
        }
        self.delete_reply(first, prev_kv)
    }

    /// The reply for the deletions since change number `first`.
    fn delete_reply(&self, first: usize, prev_kv: bool) -> DeleteReply {
        let gone = &self.changes[first..];
        let mut prev_kvs = KvList::default();
        if self.returns_previous(prev_kv) {
            let before = gone
                .iter()
                .map(|change| change.before.expect("a deletion has something before it"));
            prev_kvs = previous_pairs(&self.mvcc.view, before, Copier::default());
        }
        DeleteReply { revision: self.visible_revision(), deleted: gone.len() as i64, prev_kvs }
    }

    /// Deletes one key, if it exists.
    pub(crate) fn delete(&mut self, key: &[u8]) {
        let rev = self.next_change();
        let Some(change) = self.mvcc.delete(rev, key) else { return };
        let before = change.before.expect("a deletion has something before it");
        self.leases.detach(&self.mvcc.view.arena.record(before));
        self.changes.push(change);
    }

    /// Runs a transaction whose path was decided and checked.
    pub(crate) fn txn(&mut self, txn: &Txn, path: &Path) -> TxnReply {
        let mut reply = self.txn_level(txn, &mut path.0.iter().copied());
        reply.revision = self.visible_revision();
        reply
    }

    /// Copies the state in the middle of this write. Reads without a change between them share one
    /// copy.
    fn freeze(&mut self) -> Arc<View> {
        let changes = self.count();
        match &self.frozen {
            Some((then, view)) if *then == changes => view.clone(),
            _ => {
                let view = Arc::new(self.mvcc.view.clone());
                self.frozen = Some((changes, view.clone()));
                view
            }
        }
    }

    /// Runs the chosen branch of one transaction. The reply's revision stays 0, because etcd leaves
    /// the header of a nested transaction empty.
    fn txn_level(&mut self, txn: &Txn, branches: &mut impl Iterator<Item = bool>) -> TxnReply {
        let succeeded = branches.next().unwrap_or(false);
        let ops = txn.branch(succeeded);
        let has_client = self.audience == Audience::Client;
        let mut responses = Vec::with_capacity(if has_client { ops.len() } else { 0 });
        for op in ops {
            let response = match op {
                TxnOp::Put(put) => TxnOpReply::Put(self.put(put)),
                TxnOp::DeleteRange(delete) => TxnOpReply::DeleteRange(self.delete_range(delete)),
                TxnOp::Txn(inner) => TxnOpReply::Txn(self.txn_level(inner, branches)),
                TxnOp::Range(range) if has_client => self.range(range),
                TxnOp::Range(_) | TxnOp::Empty => continue,
            };
            if has_client {
                responses.push(response);
            }
        }
        TxnReply { revision: 0, succeeded, responses }
    }
}

impl View {
    /// Runs a read-only transaction; may wait for the disk.
    ///
    /// # Errors
    /// If a revision or a value cannot be read; [`OpError::Malformed`] if the chosen branch has
    /// anything but ranges.
    pub fn read_txn(&self, txn: &Txn) -> Result<TxnReply, OpError> {
        self.read_branch(txn, true)
    }

    /// As [`View::read_txn`]; `None` if it might have to wait for the disk.
    ///
    /// # Errors
    /// As [`View::read_txn`].
    pub fn read_txn_at_once(&self, txn: &Txn) -> Result<Option<TxnReply>, OpError> {
        let compares_values =
            txn.compare.iter().any(|compare| matches!(compare.target, CompareTarget::Value(_)));
        let sorts = |op: &TxnOp| matches!(op, TxnOp::Range(range) if self.sorts_from_disk(range));
        let compares_from_disk = compares_values && self.has_values_on_disk();
        if compares_from_disk || txn.success.iter().chain(&txn.failure).any(sorts) {
            return Ok(None);
        }
        let reply = self.read_branch(txn, false)?;
        if reply.is_unread() { Ok(None) } else { Ok(Some(reply)) }
    }

    /// Evaluates the compares, and runs the ranges of the chosen branch. Unless it `waits` for the
    /// disk, the reply may lack values.
    fn read_branch(&self, txn: &Txn, waits: bool) -> Result<TxnReply, OpError> {
        let holds = all_hold(self, PrefetchedValues::NONE, &txn.compare)?;
        let mut responses = Vec::new();
        for op in txn.branch(holds) {
            let TxnOp::Range(range) = op else { return Err(OpError::Malformed) };
            let revision = self.resolve(range.revision)?;
            let reply = self.range_reply(range, revision, self.revision, waits)?;
            responses.push(TxnOpReply::Range(reply));
        }
        Ok(TxnReply { revision: self.revision, succeeded: holds, responses })
    }
}
