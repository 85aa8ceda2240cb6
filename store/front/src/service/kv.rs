//! The KV service: Range, RangeStream, Put, DeleteRange, Txn and Compact.
//!
//! The store defines what these calls do. This file keeps a large one from blocking the event loop
//! or exhausting memory:
//!
//! - A *narrow* read covers few keys, whose values are in memory. It runs at once, under the
//!   store's lock.
//! - Any other read is *broad*. It runs on a background thread, from a *frozen view* that later
//!   writes do not change.
//! - A write that may return many pairs reserves memory for them before it is proposed. Once it is
//!   in the log, it is too late to refuse it.
//!
//! (tidy: long because reads, writes and transactions share their checks and reservations.)

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_api::etcdserverpb as pb;
use synod_kv::budget::{Share, UNCOUNTED};
use synod_kv::op::{Content, DeleteRange, Op, OpReply, RangeRequest, Txn, TxnOp};
use synod_kv::operands::Operands;
use synod_kv::range::{RangeCursor, StreamPace};
use synod_kv::view::View;
use synod_kv::{OpError, Store};

use super::caller::Requester;
use super::{Service, decode};
use crate::audit::AuditLine;
use crate::backend::RepairOutlook;
use crate::background::{failed, run_if_large, run_long, run_reading};
use crate::body::FULL_BATCH_BYTES;
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::{self, Framed, Payload, Pieces};
use crate::call::stream::{Inbox, Outbox};
use crate::contract::{Call, Level};
use crate::convert::{reply, request};
use crate::deletions::may_delete_many;
use crate::fairness::Flow;
use crate::status::{self, Code, Status};

/// A range over more keys than this is read from a snapshot on a background thread, without holding
/// the store's lock.
const BREADTH_MAX: usize = 512;

/// A range whose response exceeds this many bytes is broad, however few keys it has.
pub(super) const NARROW_BYTES: usize = 1 << 20;

/// Bytes that the reads of one transaction, or the previous pairs of a deletion, may return, or a
/// sixteenth of the memory limit if that is less; more is refused before any change.
const TOGETHER_BYTES_MAX: u64 = 256 << 20;

/// A message of a RangeStream gets no further pair after the budget for responses divided by this.
const CHUNK_SHARE: usize = 16;

/// A read that meets a damaged value looks for its repair after each such pause.
const REPAIR_PAUSE: Duration = Duration::from_millis(100);
/// After so many pauses, such a read fails, so that its client can ask another member.
const REPAIR_PAUSES_MAX: u32 = 40;

/// For fewer keys than this, the size of a response is not computed in advance.
const UNCOUNTED_KEYS: usize = 16;

/// Bytes of a response: clients store its length as a signed 32-bit number.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// The approximate size in bytes of the pieces in which a large response is encoded.
const PIECE_BYTES: usize = 64 * 1024;

/// Returns the contract's kind of call for a read. As in etcd, a revision of 0 or less means the
/// current one.
pub(super) fn kind_of_read(revision: i64) -> Call {
    if revision > 0 { Call::ReadAt } else { Call::Read }
}

/// The guarantees that a transaction needs, including nested ones. Decoding has limited the
/// nesting.
#[derive(Default)]
struct RequiredGuarantees {
    compares: bool,
    leases: bool,
    /// The highest revision that a range asks for, or 0 if all read the current one.
    revision: i64,
}

impl RequiredGuarantees {
    fn of(txn: &Txn) -> RequiredGuarantees {
        let mut needs = RequiredGuarantees::default();
        needs.gather(txn);
        needs
    }

    fn gather(&mut self, txn: &Txn) {
        self.compares |= !txn.compare.is_empty();
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => self.revision = self.revision.max(range.revision),
                TxnOp::Put(put) => self.leases |= put.lease != 0,
                TxnOp::Txn(inner) => self.gather(inner),
                TxnOp::DeleteRange(_) | TxnOp::Empty => {}
            }
        }
    }
}

/// Returns the read that has the same pairs as a deletion's response, if there may be several.
fn previous_pairs(delete: &DeleteRange) -> Option<RangeRequest> {
    if !delete.prev_kv || delete.range_end.is_empty() {
        return None;
    }
    Some(RangeRequest {
        key: delete.key.clone(),
        range_end: delete.range_end.clone(),
        ..RangeRequest::default()
    })
}

/// Whether an operation may return many pairs. A nested transaction is assumed to.
fn reads_several(op: &TxnOp) -> bool {
    match op {
        TxnOp::Range(range) => !range.range_end.is_empty(),
        TxnOp::DeleteRange(delete) => previous_pairs(delete).is_some(),
        TxnOp::Txn(_) => true,
        TxnOp::Put(_) | TxnOp::Empty => false,
    }
}

/// Whether a transaction may compare or return many pairs.
fn covers_ranges(txn: &Txn) -> bool {
    txn.compare.iter().any(|compare| !compare.range_end.is_empty())
        || txn.success.iter().chain(&txn.failure).any(reads_several)
}

/// The key of an operation that returns or copies the stored value of that one key.
fn single_key_read(op: &TxnOp) -> Option<&Bytes> {
    match op {
        TxnOp::Range(range) if range.range_end.is_empty() => Some(&range.key),
        TxnOp::Put(put) if put.flags.prev_kv || put.flags.ignore_value => Some(&put.key),
        TxnOp::DeleteRange(delete) if delete.prev_kv && delete.range_end.is_empty() => {
            Some(&delete.key)
        }
        _ => None,
    }
}

/// Whether a transaction may touch so many stored values that their size matters.
fn reads_many(txn: &Txn) -> bool {
    let single_keys = txn.success.iter().chain(&txn.failure).filter_map(single_key_read);
    covers_ranges(txn) || single_keys.count() >= UNCOUNTED_KEYS
}

/// Whether memory must be reserved for the response of a write before it is proposed.
pub(super) fn needs_reservation(op: &Op) -> bool {
    match op {
        Op::DeleteRange(delete) => previous_pairs(delete).is_some(),
        Op::Txn(txn) => reads_many(txn),
        _ => false,
    }
}

/// Encodes the response of a write. The revision in `header` is replaced by the write's own.
fn encode_write(header: reply::Header, reply: &OpReply) -> Result<Payload, Status> {
    let at = |revision| reply::Header { revision, ..header };
    match reply {
        OpReply::Put(put) => Ok(reply::put(&at(put.revision), put)),
        OpReply::DeleteRange(delete) => Ok(reply::delete_range(&at(delete.revision), delete)),
        OpReply::Txn(txn) => Ok(reply::txn(&at(txn.revision), txn)),
        other => Err(status::mismatched(other)),
    }
}

/// The keys that a request touches. Only one branch of a transaction will run, so the operations of
/// both are an upper bound.
#[derive(Default)]
struct Footprint {
    /// The ranges whose pairs are returned or copied.
    reads: Vec<RangeRequest>,
    /// The ranges that are compared.
    compared: Vec<RangeRequest>,
    /// The key of each put, with the bytes of its pair.
    puts: Vec<(Bytes, u64)>,
}

impl Footprint {
    fn add(&mut self, txn: &Txn) {
        let ranges = txn.compare.iter().filter(|compare| !compare.range_end.is_empty());
        self.compared.extend(ranges.map(|compare| RangeRequest {
            key: compare.key.clone(),
            range_end: compare.range_end.clone(),
            ..RangeRequest::default()
        }));
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => {
                    self.reads.push(range.clone());
                    continue;
                }
                TxnOp::DeleteRange(delete) => self.reads.extend(previous_pairs(delete)),
                TxnOp::Put(put) => {
                    self.puts.push((put.key.clone(), (put.key.len() + put.value.len()) as u64));
                }
                TxnOp::Txn(inner) => self.add(inner),
                TxnOp::Empty => {}
            }
            if let Some(key) = single_key_read(op) {
                self.reads.push(RangeRequest { key: key.clone(), ..RangeRequest::default() });
            }
        }
    }

    /// The bytes that the reads may return from the transaction's own puts, which no view has yet.
    fn bytes_read_back(&mut self) -> u64 {
        self.puts.sort_unstable();
        // `before[n]` is the size of the first `n` puts.
        let mut before = vec![0];
        for (_, bytes) in &self.puts {
            before.push(before[before.len() - 1] + bytes);
        }
        let read_back = |read: &RangeRequest| {
            let from = self.puts.partition_point(|(key, _)| *key < read.key);
            let to = self.puts.partition_point(|(key, _)| match &read.range_end[..] {
                [] => *key <= read.key,
                [0] => true,
                end => &key[..] < end,
            });
            before[to].saturating_sub(before[from])
        };
        self.reads.iter().filter(|read| read.content != Content::CountOnly).map(read_back).sum()
    }
}

/// The reserved memory for a response in one piece.
struct Reservation {
    share: Share,
    /// Whether the reads and comparisons are too large to run on the event loop.
    is_broad: bool,
}

/// A range of a frozen view whose size is known. gRPC needs the length of a message before its
/// first byte.
struct FrozenRange {
    /// The encoded fields before the pairs.
    head: Bytes,
    /// The encoded fields after the pairs.
    tail: Bytes,
    cursor: RangeCursor,
    /// The encoded length of all pairs.
    bytes: usize,
}

impl FrozenRange {
    /// Measures a range, which may visit and sort all of its keys.
    fn count(
        view: Arc<View>,
        range: &RangeRequest,
        header: &reply::Header,
    ) -> Result<FrozenRange, OpError> {
        let cursor = RangeCursor::new(view, range)?;
        let (head, tail) = reply::range_ends(header, &cursor.summary());
        Ok(FrozenRange { head, tail, bytes: cursor.remaining_bytes() as usize, cursor })
    }

    /// Returns a response that is encoded while it is sent, so that it is never in memory as a
    /// whole. `share` is kept until the response is sent or dropped.
    fn in_pieces(
        self,
        share: Share,
        is_from_disk: bool,
        is_frugal: bool,
    ) -> Result<Payload, Status> {
        let FrozenRange { head, tail, mut cursor, bytes } = self;
        let length = head.len() + tail.len() + bytes;
        if length > ANSWER_BYTES_MAX {
            return Err(status::answer_too_large());
        }
        let mut tail = Some(tail);
        let rest = std::iter::from_fn(move || {
            // This moves the share into the closure, where it lives as long as the cursor.
            let _ = &share;
            if cursor.is_done() {
                return tail.take();
            }
            let mut piece = BytesMut::with_capacity(PIECE_BYTES + PIECE_BYTES / 4);
            // After an error the pieces fall short of `length`, which fails the call.
            cursor.read(usize::MAX, PIECE_BYTES, &mut piece).ok()?;
            Some(piece.freeze())
        });
        let pieces = Box::new(std::iter::once(head).chain(rest).filter(|piece| !piece.is_empty()));
        Ok(Payload::Pieces(Pieces { length, pieces, is_from_disk, is_frugal }))
    }

    /// The memory that sending the response in pieces takes: the cursor, the batch of pieces that is
    /// being sent, and the next one unless the response is frugal.
    fn bytes_in_flight(&self, is_frugal: bool) -> usize {
        // A batch ends with the pair that fills it.
        let pair_bytes = self.bytes / self.cursor.summary().pairs.max(1);
        let batches =
            if is_frugal { PIECE_BYTES + pair_bytes } else { 2 * (FULL_BATCH_BYTES + pair_bytes) };
        self.cursor.held_bytes() + batches.min(self.bytes)
    }

    /// Encodes the response in one piece. This may wait for the disk.
    fn whole(mut self) -> Result<Payload, OpError> {
        let mut out = payload::start(self.head.len() + self.bytes + self.tail.len());
        out.extend_from_slice(&self.head);
        self.cursor.read(usize::MAX, usize::MAX, &mut out)?;
        out.extend_from_slice(&self.tail);
        Ok(Payload::Whole(Framed::finish(out)))
    }
}

impl Service {
    /// Reads a range. The steps have etcd's order: validation, read barrier, permission, read.
    pub(super) async fn range(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let range = request::range(body)?;
        let _admitted = self.reads.admit(|| who.client.flow(&range.key))?;
        self.ready_to_read(metadata, range.serializable, kind_of_read(range.revision)).await?;
        let narrow = self.read_narrow(who, &range)?;
        self.report_progress(&metadata.origin, &range);
        match narrow {
            Some(payload) => Ok(payload),
            None => Box::pin(self.read_broad(who, range)).await,
        }
    }

    /// Reads a range on the event loop. Returns `None` if it is too large, or would wait for the
    /// disk.
    pub(super) fn read_narrow(
        &self,
        who: &Requester,
        range: &RangeRequest,
    ) -> Result<Option<Payload>, Status> {
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| auth.read(caller, range))?;
        store.counts().count_range();
        let view = store.view();
        if view.breadth(range, BREADTH_MAX) > BREADTH_MAX {
            return Ok(None);
        }
        let mut reply = reply::RangeWriter::new(&self.header(view.revision()));
        let summary = view.range_within(range, self.whole_bytes_max(), reply.pairs())?;
        // A single pair of any size passes the limit. While memory is short, it must wait for room.
        let fits =
            |payload: &Payload| payload.len() <= UNCOUNTED || !self.answers_budget.is_tight();
        Ok(summary.map(|summary| reply.finish(&summary)).filter(fits))
    }

    /// Reads a range that is large or on the disk. If a value is damaged, the failed read starts a
    /// repair, and the read waits for that.
    pub(super) async fn read_broad(
        &self,
        who: &Requester,
        range: RangeRequest,
    ) -> Result<Payload, Status> {
        let is_damaged = |status: &Status| *status == Status::from(OpError::Unreadable);
        let may_be_repaired = || self.backend.repair_outlook() != RepairOutlook::NoCopy;
        for _ in 0..REPAIR_PAUSES_MAX {
            match self.read_frozen(who, range.clone()).await {
                Err(status) if is_damaged(&status) && may_be_repaired() => {
                    tokio::time::sleep(REPAIR_PAUSE).await;
                }
                result => return result,
            }
        }
        Err(OpError::Unreadable.into())
    }

    /// Counts and sorts a range on a background thread, then returns the response, in pieces if it
    /// is large.
    async fn read_frozen(&self, who: &Requester, range: RangeRequest) -> Result<Payload, Status> {
        // Few at a time: sorting needs memory and CPU. A single key needs neither.
        let turn = if range.range_end.is_empty() {
            None
        } else {
            Some(self.broad.acquire(who.client.flow(&range.key)).await)
        };
        let view = self.freeze_for(who, &range)?;
        let header = self.header(view.revision());
        let is_from_disk = view.has_values_on_disk();
        let counting = move || FrozenRange::count(view, &range, &header);
        let broad = if turn.is_some() { run_long(counting).await?? } else { counting()? };
        drop(turn);
        let is_one_pair = broad.cursor.summary().pairs == 1 && !self.answers_budget.is_tight();
        if broad.bytes <= self.whole_bytes_max() || is_one_pair {
            let _share = self.await_room(broad.bytes).await?;
            return Ok(run_reading(|| broad.whole()).await.map_err(failed)??);
        }
        // Fast responses get only a quarter of the budget, because their clients may stall.
        let is_frugal = self.answers_budget.room() < self.answers_budget.bytes_max() / 4 * 3;
        let share = self.await_room(broad.bytes_in_flight(is_frugal)).await?;
        broad.in_pieces(share, is_from_disk, is_frugal)
    }

    /// Reserves memory for the results of a request's reads, or refuses them before any change. Also
    /// determines whether they, and the compared ranges, are too large for the event loop.
    async fn reserve(&self, flow: Flow, mut footprint: Footprint) -> Result<Reservation, Status> {
        let read_back = footprint.bytes_read_back();
        let Footprint { reads, compared, .. } = footprint;
        let size_in = |view: &View, reads: &[RangeRequest]| -> u64 {
            reads.iter().map(|range| view.range_bytes(range)).sum()
        };
        let narrow_bytes = {
            let store = self.backend.store().read();
            let view = store.view();
            let keys: usize =
                reads.iter().chain(&compared).map(|range| view.breadth(range, BREADTH_MAX)).sum();
            if keys < UNCOUNTED_KEYS && read_back <= NARROW_BYTES as u64 {
                return Ok(Reservation { share: self.answers_budget.share(), is_broad: false });
            }
            if keys < BREADTH_MAX { Some(size_in(view, &reads)) } else { None }
        };
        let stored_bytes = match narrow_bytes {
            Some(bytes) => bytes,
            // With this many keys, even measuring them takes too long for the event loop.
            None => {
                let _turn = self.broad.acquire(flow).await;
                let view = self.backend.store().write().freeze_view();
                run_long(move || size_in(&view, &reads)).await?
            }
        };
        let bytes = stored_bytes + read_back;
        let bytes_max = self.options.response_bytes_max() as u64;
        if bytes > bytes_max {
            let why = format!(
                "synod: the request reads up to {bytes} bytes at once, and this member's memory \
                 limit allows {bytes_max}; split the request"
            );
            return Err(Status::new(Code::ResourceExhausted, why));
        }
        if bytes > TOGETHER_BYTES_MAX {
            return Err(status::answer_too_large());
        }
        let mut share = self.answers_budget.share();
        share.set(bytes as usize)?;
        let is_broad = narrow_bytes.is_none() || share.bytes() > NARROW_BYTES;
        Ok(Reservation { share, is_broad })
    }

    /// Checks that the user may read a range, and freezes a view of the same moment.
    fn freeze_for(&self, who: &Requester, range: &RangeRequest) -> Result<Arc<View>, Status> {
        let mut store = self.backend.store().write();
        who.check(&store, |auth, caller| auth.read(caller, range))?;
        Ok(store.freeze_view())
    }

    /// Decodes a put, and runs the checks that need no store.
    pub(super) fn check_put(&self, body: Bytes) -> Result<Op, Status> {
        self.refuse_learner()?;
        self.check_size(&body)?;
        let put = request::put(body)?;
        let call = if put.lease == 0 { Call::Write } else { Call::WriteLeased };
        self.allow(call, Level::Linearizable)?;
        Ok(Op::Put(put))
    }

    /// Decodes a deletion, and runs the checks that need no store.
    pub(super) fn check_delete(&self, body: Bytes) -> Result<Op, Status> {
        self.refuse_learner()?;
        self.check_size(&body)?;
        let delete = request::delete_range(body)?;
        self.allow(Call::Write, Level::Linearizable)?;
        Ok(Op::DeleteRange(delete))
    }

    /// Decodes a transaction, and checks it if it writes.
    pub(super) fn check_txn(&self, body: Bytes) -> Result<Txn, Status> {
        self.refuse_learner()?;
        // As in etcd, the size limit applies only to what enters the log.
        let size = self.check_size(&body);
        let txn = request::txn(body, self.options.txn_ops_max)?;
        if !txn.is_read_only() {
            size?;
            self.allow_txn(&txn)?;
        }
        Ok(txn)
    }

    /// Returns the *operands* of a write, if some must be read from disk: the stored values that it
    /// compares, or keeps with `ignore_value`.
    pub(super) fn cold_operands(&self, op: &Op) -> Option<Operands> {
        Operands::of(op).filter(|operands| operands.are_cold(self.backend.store().read().view()))
    }

    /// Proposes a checked put, deletion or transaction, and returns its response.
    pub(super) async fn write(
        &self,
        who: &Requester,
        origin: &Origin,
        op: Op,
    ) -> Result<Payload, Status> {
        // If applying the write had to wait for the disk, all later writes would wait with it. So
        // its operands are read first.
        if let Some(operands) = self.cold_operands(&op) {
            self.check_permission(who, &op).await?;
            let view = self.backend.store().write().freeze_view();
            run_reading(move || operands.warm(&view)).await.map_err(failed)??;
        }
        let mut reservation = None;
        if needs_reservation(&op) {
            self.check_permission(who, &op).await?;
            reservation = self.reserve_for_write(who, &op).await?;
        }
        let outcome = if may_delete_many(&op) {
            Box::pin(self.propose_deletion(who, origin, op)).await
        } else {
            self.propose(who, op).await
        };
        let (_, reply) = outcome.inspect_err(|error| self.audit_refusal(origin, error))?;
        let header = self.header(0);
        let bytes = reservation.as_ref().map_or(0, |reservation| reservation.share.bytes());
        run_if_large(bytes, move || encode_write(header, &reply)).await?
    }

    /// Encodes the response of a write that needed no reservation, on the event loop.
    pub(super) fn write_answer_now(&self, reply: &OpReply) -> Result<Payload, Status> {
        encode_write(self.header(0), reply)
    }

    /// Executes a transaction. As in etcd, one that only reads does not enter the log.
    pub(super) async fn txn(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let txn = self.check_txn(body)?;
        if txn.is_read_only() {
            self.read_txn(who, metadata, txn).await
        } else {
            self.write(who, &metadata.origin, Op::Txn(txn)).await
        }
    }

    /// Executes a read-only transaction on one state of the local store.
    async fn read_txn(
        &self,
        who: &Requester,
        metadata: &Metadata,
        txn: Txn,
    ) -> Result<Payload, Status> {
        let _admitted = self.reads.admit(|| who.client.txn_flow(&txn))?;
        let needs = RequiredGuarantees::of(&txn);
        if needs.compares {
            self.allow(Call::Compare, Level::Linearizable)?;
        }
        self.ready_to_read(metadata, txn.is_serializable(), kind_of_read(needs.revision)).await?;

        // The permission is checked before the expensive reservation. It may be revoked during any
        // wait, so it is checked again under the lock that reads.
        let check =
            |store: &Store| who.check(store, |auth, caller| auth.txn(caller, store.leases(), &txn));
        check(&self.backend.store().read())?;
        let counts = self.backend.store().read().counts().clone();
        let reservation = self.reserve_for_txn(who, &txn).await?;
        let is_broad = reservation.as_ref().is_some_and(|reservation| reservation.is_broad);
        if !is_broad {
            let store = self.backend.store().read();
            check(&store)?;
            let reply = store.view().read_txn_at_once(&txn)?;
            drop(store);
            if let Some(reply) = reply {
                counts.count_read_txn(&txn, &reply);
                return Ok(reply::txn(&self.header(reply.revision), &reply));
            }
        }

        // The transaction is large, or needs the disk. If it reads only single keys, it need not
        // wait behind large ranges.
        let _turn = if covers_ranges(&txn) {
            Some(self.broad.acquire(who.client.txn_flow(&txn)).await)
        } else {
            None
        };
        let view = {
            let mut store = self.backend.store().write();
            check(&store)?;
            store.freeze_view()
        };
        let header = self.header(view.revision());
        let reading = move || {
            let reply = view.read_txn(&txn).inspect(|reply| counts.count_read_txn(&txn, reply));
            reply.map(|reply| reply::txn(&header, &reply))
        };
        Ok(run_long(reading).await??)
    }

    /// Reserves memory for the pairs that a write returns.
    async fn reserve_for_write(
        &self,
        who: &Requester,
        op: &Op,
    ) -> Result<Option<Reservation>, Status> {
        match op {
            Op::Txn(txn) => self.reserve_for_txn(who, txn).await,
            Op::DeleteRange(delete) => {
                let flow = who.client.flow(&delete.key);
                let reads = Vec::from_iter(previous_pairs(delete));
                Box::pin(self.reserve(flow, Footprint { reads, ..Footprint::default() }))
                    .await
                    .map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Reserves memory for the reads of a transaction. Returns `None` if it compares and returns
    /// only a few single keys.
    async fn reserve_for_txn(
        &self,
        who: &Requester,
        txn: &Txn,
    ) -> Result<Option<Reservation>, Status> {
        if !reads_many(txn) {
            return Ok(None);
        }
        let mut footprint = Footprint::default();
        footprint.add(txn);
        Box::pin(self.reserve(who.client.txn_flow(txn), footprint)).await.map(Some)
    }

    /// Checks that the protocol gives what a writing transaction needs.
    fn allow_txn(&self, txn: &Txn) -> Result<(), Status> {
        let needs = RequiredGuarantees::of(txn);
        let level = Level::Linearizable;
        self.allow(if needs.compares { Call::Compare } else { Call::Group }, level)?;
        if needs.leases {
            self.allow(Call::WriteLeased, level)?;
        }
        // These reads go through the log and need no read barrier. With `Eventual`, only the
        // support for revisions is checked.
        if needs.revision > 0 { self.allow(Call::ReadAt, Level::Eventual) } else { Ok(()) }
    }

    /// Discards the history before a revision. As in etcd, the space is freed in the background,
    /// and only a `physical` request waits for that.
    pub(super) async fn compact(
        &self,
        who: &Requester,
        origin: &Origin,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::CompactionRequest = decode(body)?;
        self.allow(Call::Compact, Level::Linearizable)?;
        let line = AuditLine::of_compaction(request.revision).by_client(origin);
        let proposal = self.propose(who, Op::Compact { revision: request.revision });
        let (revision, _) = line.around_proposal(proposal).await?;
        if request.physical {
            self.backend.compacted(request.revision).await?;
        }
        Ok(Payload::encode(&pb::CompactionResponse {
            header: Some(self.header(revision).message()),
        }))
    }

    /// Sends a range in several messages. All are read from one frozen view, so together they equal
    /// the response of Range.
    pub(super) async fn range_stream(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let body = inbox.first().await?;
        let range = request::range(body)?;
        range.validate_stream()?;
        if !range.serializable {
            self.refuse_learner()?;
        }
        self.ready_to_read(metadata, range.serializable, kind_of_read(range.revision)).await?;
        let view = self.freeze_for(&self.identify(metadata).await?, &range)?;
        let header = self.header(view.revision());
        self.backend.store().read().counts().count_range();
        let mut cursor = run_long(move || RangeCursor::new(view, &range)).await??;
        let mut pace = StreamPace::new(self.options.request_bytes_max);
        loop {
            let pairs_max = pace.pairs();
            let bytes_max = if self.answers_budget.is_tight() {
                PIECE_BYTES
            } else {
                self.options.request_bytes_max.max(self.answers_budget.bytes_max() / CHUNK_SHARE)
            };
            let _share = self.await_room(bytes_max.min(self.options.request_bytes_max)).await?;
            let reading = run_reading(move || read_chunk(cursor, &header, pairs_max, bytes_max));
            let (chunk, rest) = reading.await.map_err(failed)??;
            pace.sent(chunk.len());
            outbox.send(chunk).await;
            let Some(rest) = rest else { return Ok(()) };
            cursor = rest;
        }
    }
}

/// Encodes the next message of a RangeStream. Also returns the cursor, unless this message is the
/// last.
fn read_chunk(
    mut cursor: RangeCursor,
    header: &reply::Header,
    pairs_max: usize,
    bytes_max: usize,
) -> Result<(Payload, Option<RangeCursor>), OpError> {
    let mut pairs = BytesMut::new();
    cursor.read(pairs_max, bytes_max, &mut pairs)?;
    if cursor.is_done() {
        return Ok((reply::range_chunk(header, pairs, Some(&cursor.summary())), None));
    }
    Ok((reply::range_chunk(header, pairs, None), Some(cursor)))
}
