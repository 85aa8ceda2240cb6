//! Applies writes, alone and in transactions.
//!
//! A transaction is decided completely before its first write. All compares, nested ones too, read
//! the state before it; then every operation on the chosen path is checked against that same state;
//! only then the operations run, in order, and cannot fail any more. Both decisions depend on
//! replicated state alone, so every replica decides alike, with or without a client that waits.
//! Replicas without one skip the transaction's reads.
//!
//! Long values that are compared or kept were read ahead (`operands`); those of replies are read
//! later (`unread`).

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::Audience;
use synod_values::Reader;

use crate::arena::{At, Record, Rev};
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
use crate::prefetched::Prefetched;
use crate::quota::check::Writes;
use crate::record::{KeyValue, KvList, put_varint};
use crate::view::View;
use crate::weight::Weight;

/// The number of keys above which a transaction's read is deferred, if that is enabled.
const READ_AT_ONCE: usize = 512;

/// Once a write has deleted all that it may at once, only deletions of this fraction of that are
/// still immediate.
const SMALL_DELETION_DIVISOR: usize = 16;

/// What a put adds to the store's size, for the quota, without its key and value.
const PUT_COST_BYTES: u64 = 256;

/// As [`Put::cost`].
pub(crate) fn put_cost(key: &[u8], value: &[u8]) -> u64 {
    PUT_COST_BYTES + key.len() as u64 + value.len() as u64
}

/// The most that the puts of a decided write can add to the store's size, for the quota.
pub(crate) fn cost_of(writes: &Writes<'_>) -> u64 {
    writes
        .puts
        .iter()
        .map(|(key, value_bytes)| PUT_COST_BYTES + (key.len() + value_bytes) as u64)
        .sum()
}

impl Put {
    /// The most that this can add to the store's size, for the quota.
    #[must_use]
    pub fn cost(&self) -> u64 {
        put_cost(&self.key, &self.value)
    }

    fn must_exist(&self) -> bool {
        self.flags.ignore_value || self.flags.ignore_lease
    }
}

impl Txn {
    /// The most that the larger branch can add to the store's size, for the quota.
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

/// The chosen branch of a transaction and of each nested one, in execution order.
#[derive(Debug, Default)]
pub(crate) struct Path(Vec<bool>);

/// Decides the branches of a transaction.
pub(crate) fn decide(view: &View, values: &Prefetched, txn: &Txn) -> Result<Path, OpError> {
    fn walk(view: &View, values: &Prefetched, txn: &Txn, path: &mut Path) -> Result<(), OpError> {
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
    values: &Prefetched,
    txn: &Txn,
    path: &Path,
) -> Result<Vec<Bytes>, OpError> {
    fn walk(
        view: &View,
        values: &Prefetched,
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

/// The value that a checked put keeps, if it does.
pub(crate) fn kept_value(
    view: &View,
    values: &Prefetched,
    put: &Put,
) -> Result<Option<Bytes>, OpError> {
    let value = |before: Record<'_>| values.value(view, &before);
    put.flags.ignore_value.then(|| view.live(&put.key).map_or(Ok(Bytes::new()), value)).transpose()
}

impl Txn {
    fn branch(&self, holds: bool) -> &[TxnOp] {
        if holds { &self.success } else { &self.failure }
    }
}

/// Checks a single put: first the lease, then the key.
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
    /// A deletion without an upper end may be combined with a put of a key that it deletes; such a
    /// put finds no previous pair.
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
                TxnOp::Empty => return Err(OpError::KeyNotFound),
                TxnOp::Put(put) => {
                    if put.must_exist() && view.live(&put.key).is_none() {
                        return Err(OpError::KeyNotFound);
                    }
                    if put.lease != 0 && leases.get(put.lease).is_none() {
                        return Err(OpError::LeaseNotFound);
                    }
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
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        match &self.range_end[..] {
            [] => self.key == key,
            NO_END => self.key <= key,
            end => self.key <= key && key < end,
        }
    }
}

/// Encodes deleted versions for a DeleteRangeResponse.
fn previous_pairs(view: &View, versions: impl Iterator<Item = At>, mut copier: Copier) -> KvList {
    let (mut out, mut count) = (BytesMut::new(), 0);
    for record in versions.map(|at| view.arena.record(at)) {
        out.put_u8(KvList::DELETE_PREV_KVS);
        put_varint(&mut out, record.pair_len() as u64);
        copier.put(&view.arena, &record, &mut out);
        count += 1;
    }
    KvList::new(out, count, copier.finish())
}

/// A write in progress: all its changes get the same main revision.
pub(crate) struct Writer<'a> {
    mvcc: &'a mut Mvcc,
    leases: &'a mut Leases,
    changes: &'a mut Vec<Change>,
    /// The number of changes whose tombstones are deferred; they are not in `changes`.
    deferred: usize,
    /// Keys that a deletion removes at once.
    keys_max: usize,
    audience: Audience,
    /// Whether reads of many keys are deferred.
    puts_off: bool,
    /// The state for deferred reads, and the number of changes before it.
    frozen: Option<(usize, Arc<View>)>,
    /// The values that the remaining puts keep.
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
        let kept = Default::default();
        Writer {
            mvcc,
            leases,
            changes,
            deferred: 0,
            keys_max,
            audience,
            puts_off: false,
            frozen: None,
            kept,
        }
    }

    /// Takes the values that the puts of this write keep.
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

    /// Reads a range in the middle of this write, or defers that.
    pub(crate) fn range(&mut self, range: &RangeRequest) -> TxnOpReply {
        let (view, now) = (&self.mvcc.view, self.now());
        let revision = if range.revision > 0 { range.revision } else { now };
        let is_long = view.sorts_from_disk(range)
            || self.puts_off && view.breadth(range, READ_AT_ONCE) > READ_AT_ONCE;
        match (!is_long).then(|| view.range_reply(range, revision, now, false)) {
            Some(Ok(reply)) => TxnOpReply::Range(reply),
            _ => TxnOpReply::Unread(Unread {
                view: self.freeze(),
                request: range.clone(),
                revision,
                now,
            }),
        }
    }

    /// The store's revision as the operations of this write see it.
    pub(crate) fn now(&self) -> i64 {
        self.mvcc.view.revision + i64::from(self.count() > 0)
    }

    /// The number of changes so far.
    pub(crate) fn count(&self) -> usize {
        self.changes.len() + self.deferred
    }

    fn next(&self) -> Rev {
        let sub = u32::try_from(self.count())
            .expect("fewer changes than four thousand million in one write");
        Rev { main: self.mvcc.view.revision + 1, sub }
    }

    fn wants(&self, prev_kv: bool) -> bool {
        prev_kv && self.audience == Audience::Client
    }

    /// Sets a key; the put was checked before.
    pub(crate) fn put(&mut self, put: &Put) -> PutReply {
        let kept =
            put.flags.ignore_value.then(|| self.kept.next().expect("it was read with the check"));
        let value = kept.as_ref().unwrap_or(&put.value);
        let mut pair = KeyValue { key: &put.key, value, lease: put.lease, ..KeyValue::default() };
        if put.flags.ignore_lease
            && let Some(before) = self.mvcc.view.live(&put.key)
        {
            pair.lease = before.lease();
        }
        let before = self.set(pair).filter(|_| self.wants(put.flags.prev_kv));
        let (arena, mut copier) = (&self.mvcc.view.arena, Copier::default());
        let prev_kv = before.map(|at| {
            let mut pair = BytesMut::new();
            copier.put(arena, &arena.record(at), &mut pair);
            pair.freeze()
        });
        PutReply { revision: self.next_revision(), prev_kv, holes: copier.finish() }
    }

    /// Gives a key the value and the lease of `pair`; returns its previous version, if it existed.
    pub(crate) fn set(&mut self, pair: KeyValue<'_>) -> Option<At> {
        let (change, hidden) = self.mvcc.put(self.next(), pair);
        // Without leases there is nothing to attach to, and no record has to be read.
        if !self.leases.is_empty() {
            let arena = &self.mvcc.view.arena;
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

    /// Deletes the keys of an interval.
    pub(crate) fn delete_range(&mut self, delete: &DeleteRange) -> DeleteReply {
        let first = self.changes.len();
        if delete.range_end.is_empty() {
            self.delete(&delete.key);
        } else if let Some(reply) = self.defer_range(delete) {
            return reply;
        } else {
            let doomed: Vec<At> =
                self.mvcc.view.live_span(&delete.key, &delete.range_end).collect();
            let mut key = Vec::new();
            for at in doomed {
                key.clear();
                key.extend_from_slice(self.mvcc.view.arena.record(at).key());
                self.delete(&key);
            }
        }
        self.deleted(first, delete.prev_kv)
    }

    /// Deletes the keys of an interval without writing their tombstones; `None`, with nothing
    /// changed, if they are few.
    fn defer_range(&mut self, delete: &DeleteRange) -> Option<DeleteReply> {
        let weight = self.mvcc.view.weigh(&delete.key, &delete.range_end);
        let keys_max = self
            .keys_max
            .saturating_sub(self.changes.len())
            .max(self.keys_max / SMALL_DELETION_DIVISOR);
        if !self.mvcc.view.defers(weight, keys_max) {
            return None;
        }
        let mut prev_kvs = KvList::default();
        if self.wants(delete.prev_kv) {
            let (view, delete) = (self.freeze(), delete.clone());
            prev_kvs = KvList::deferred(weight.keys, move || {
                let copier = Copier::waiting(Reader::default());
                previous_pairs(&view, view.live_span(&delete.key, &delete.range_end), copier)
            });
        }
        let keys = Interval::of(&delete.key, &delete.range_end);
        self.leases.begin_detaching(keys.clone());
        self.defer(keys, 0, weight);
        Some(DeleteReply { revision: self.now(), deleted: weight.keys as i64, prev_kvs })
    }

    /// As [`Mvcc::defer`].
    pub(crate) fn defer(&mut self, keys: Interval, lease: i64, weight: Weight) {
        self.mvcc.defer(self.next(), keys, lease, weight);
        self.deferred += weight.keys;
    }

    /// Deletes those of these keys that exist.
    pub(crate) fn delete_keys(&mut self, keys: &[Bytes], prev_kv: bool) -> DeleteReply {
        let first = self.changes.len();
        keys.iter().for_each(|key| self.delete(key));
        self.deleted(first, prev_kv)
    }

    /// The reply for the deletions since change number `first`.
    fn deleted(&self, first: usize, prev_kv: bool) -> DeleteReply {
        let gone = &self.changes[first..];
        let mut prev_kvs = KvList::default();
        if self.wants(prev_kv) {
            let before = gone
                .iter()
                .map(|change| change.before.expect("a deletion has something before it"));
            prev_kvs = previous_pairs(&self.mvcc.view, before, Copier::default());
        }
        DeleteReply { revision: self.now(), deleted: gone.len() as i64, prev_kvs }
    }

    /// Deletes one key, if it exists.
    pub(crate) fn delete(&mut self, key: &[u8]) {
        let rev = self.next();
        let Some(change) = self.mvcc.delete(rev, key) else { return };
        let before = change.before.expect("a deletion has something before it");
        self.leases.detach(&self.mvcc.view.arena.record(before));
        self.changes.push(change);
    }

    /// Runs a transaction whose path was decided and checked.
    pub(crate) fn txn(&mut self, txn: &Txn, path: &Path) -> TxnReply {
        let mut reply = self.txn_level(txn, &mut path.0.iter().copied());
        reply.revision = self.now();
        reply
    }

    /// The state in the middle of this write.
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

    fn txn_level(&mut self, txn: &Txn, branches: &mut impl Iterator<Item = bool>) -> TxnReply {
        let succeeded = branches.next().unwrap_or(false);
        let ops = txn.branch(succeeded);
        let listened = self.audience == Audience::Client;
        let mut responses = Vec::with_capacity(if listened { ops.len() } else { 0 });
        for op in ops {
            let response = match op {
                TxnOp::Put(put) => TxnOpReply::Put(self.put(put)),
                TxnOp::DeleteRange(delete) => TxnOpReply::DeleteRange(self.delete_range(delete)),
                TxnOp::Txn(inner) => TxnOpReply::Txn(self.txn_level(inner, branches)),
                TxnOp::Range(range) if listened => self.range(range),
                TxnOp::Range(_) | TxnOp::Empty => continue,
            };
            if listened {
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
    /// If a revision or a value cannot be read; [`OpError::Malformed`] if it could write.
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
        if compares_values && self.has_values_on_disk()
            || txn.success.iter().chain(&txn.failure).any(sorts)
        {
            return Ok(None);
        }
        Ok(Some(self.read_branch(txn, false)?).filter(|reply| !reply.is_unread()))
    }

    fn read_branch(&self, txn: &Txn, waits: bool) -> Result<TxnReply, OpError> {
        let holds = all_hold(self, Prefetched::NONE, &txn.compare)?;
        let mut responses = Vec::new();
        for op in txn.branch(holds) {
            let TxnOp::Range(range) = op else { return Err(OpError::Malformed) };
            let revision = self.resolve(range.revision)?;
            responses.push(TxnOpReply::Range(self.range_reply(
                range,
                revision,
                self.revision,
                waits,
            )?));
        }
        Ok(TxnReply { revision: self.revision, succeeded: holds, responses })
    }
}
