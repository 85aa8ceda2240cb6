//! The KV service.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_api::etcdserverpb as pb;
use synod_core::Role;
use synod_kv::op::{DeleteRange, Op, OpReply, RangeRequest, Txn, TxnOp};
use synod_kv::operands::Operands;
use synod_kv::range::{RangeCursor, StreamPace};
use synod_kv::view::View;
use synod_kv::{OpError, Store};

use super::caller::Requester;
use super::{Service, decode};
use crate::background::{failed, run_if_large, run_long, run_reading};
use crate::call::budget::Share;
use crate::call::metadata::Metadata;
use crate::call::payload::{self, Framed, Payload, Pieces};
use crate::call::stream::{Inbox, Outbox};
use crate::contract::{Call, Level};
use crate::convert::{reply, request};
use crate::fairness::Flow;
use crate::status::{self, Status};

/// A range over more keys than this is read from a snapshot on a background thread, without holding
/// the store's lock.
const BREADTH_MAX: usize = 512;

/// The same for a range whose response exceeds this many bytes, once that is known.
const NARROW_BYTES: usize = 1 << 20;

/// Bytes that the reads of one transaction, or the previous pairs of a deletion, may return; more
/// is refused before any change.
const TOGETHER_BYTES_MAX: u64 = 256 << 20;

/// Up to this many keys, the size of the result is not computed in advance.
const UNCOUNTED: usize = 16;

/// Bytes of a response: clients store its length as a signed 32-bit number.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// The approximate size of the pieces in which such a range is encoded.
const PIECE: usize = 64 * 1024;

pub(super) fn read_of(revision: i64) -> Call {
    if revision > 0 { Call::ReadAt } else { Call::Read }
}

/// The guarantees that a transaction needs, including nested ones. Decoding has limited the
/// nesting.
#[derive(Default)]
struct Needs {
    compares: bool,
    leases: bool,
    /// The highest revision read.
    revision: i64,
}

impl Needs {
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

/// The range that returns the previous pairs of a deletion.
fn former(delete: &DeleteRange) -> Option<RangeRequest> {
    let several = delete.prev_kv && !delete.range_end.is_empty();
    several.then(|| RangeRequest {
        key: delete.key.clone(),
        range_end: delete.range_end.clone(),
        ..RangeRequest::default()
    })
}

/// Whether an operation may return many pairs.
fn reads_several(op: &TxnOp) -> bool {
    match op {
        TxnOp::Range(range) => !range.range_end.is_empty(),
        TxnOp::DeleteRange(delete) => former(delete).is_some(),
        TxnOp::Txn(_) => true,
        TxnOp::Put(_) | TxnOp::Empty => false,
    }
}

/// Whether a transaction may compare or return many pairs.
fn covers_ranges(txn: &Txn) -> bool {
    txn.compare.iter().any(|compare| !compare.range_end.is_empty())
        || txn.success.iter().chain(&txn.failure).any(reads_several)
}

/// Whether memory must be reserved for the response of a write before it is proposed.
pub(super) fn needs_room(op: &Op) -> bool {
    match op {
        Op::DeleteRange(delete) => former(delete).is_some(),
        Op::Txn(txn) => covers_ranges(txn),
        _ => false,
    }
}

/// The response of a write, with the revision of its reply.
fn encode_write(header: reply::Header, reply: &OpReply) -> Result<Payload, Status> {
    let at = |revision| reply::Header { revision, ..header };
    match reply {
        OpReply::Put(put) => Ok(reply::put(&at(put.revision), put)),
        OpReply::DeleteRange(delete) => Ok(reply::delete_range(&at(delete.revision), delete)),
        OpReply::Txn(txn) => Ok(reply::txn(&at(txn.revision), txn)),
        other => Err(status::mismatched(other)),
    }
}

/// Collects the ranges that a transaction reads and compares. Only one branch will run, so the
/// reads of both are an upper bound.
fn gather_reads(txn: &Txn, reads: &mut Vec<RangeRequest>, compared: &mut Vec<RangeRequest>) {
    let ranges = txn.compare.iter().filter(|compare| !compare.range_end.is_empty());
    compared.extend(ranges.map(|compare| RangeRequest {
        key: compare.key.clone(),
        range_end: compare.range_end.clone(),
        ..RangeRequest::default()
    }));
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Range(range) => reads.push(range.clone()),
            TxnOp::DeleteRange(delete) => reads.extend(former(delete)),
            TxnOp::Txn(inner) => gather_reads(inner, reads, compared),
            TxnOp::Put(_) | TxnOp::Empty => {}
        }
    }
}

/// The reserved memory for a response in one piece.
struct Reservation {
    share: Share,
    /// Whether the range is too large to read on the event loop.
    is_broad: bool,
}

/// A range that is read from a frozen view, after counting.
struct FrozenRange {
    head: Bytes,
    tail: Bytes,
    cursor: RangeCursor,
    /// Bytes of all pairs.
    bytes: usize,
}

impl FrozenRange {
    fn count(
        view: Arc<View>,
        range: &RangeRequest,
        header: &reply::Header,
    ) -> Result<FrozenRange, OpError> {
        let cursor = RangeCursor::new(view, range)?;
        let (head, tail) = reply::range_ends(header, &cursor.summary());
        Ok(FrozenRange { head, tail, bytes: cursor.remaining_bytes() as usize, cursor })
    }

    /// The response in one piece; may wait for the disk.
    fn whole(mut self) -> Result<Payload, OpError> {
        let mut out = payload::start(self.head.len() + self.bytes + self.tail.len());
        out.extend_from_slice(&self.head);
        self.cursor.read(usize::MAX, usize::MAX, &mut out)?;
        out.extend_from_slice(&self.tail);
        Ok(Payload::Whole(Framed::finish(out)))
    }
}

impl Service {
    pub(super) async fn range(
        &self,
        who: &Requester,

        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let range = request::range(body)?;
        let _admitted = self.reads.admit(|| who.client.flow(&range.key))?;
        self.ready_to_read(metadata, range.serializable, read_of(range.revision)).await?;
        match self.read_narrow(who, &range)? {
            Some(payload) => Ok(payload),
            None => Box::pin(self.read_broad(who, range)).await,
        }
    }

    /// Reads a range directly; `None` if it covers too many keys, or would wait for the disk.
    pub(super) fn read_narrow(
        &self,
        who: &Requester,
        range: &RangeRequest,
    ) -> Result<Option<Payload>, Status> {
        let store = self.backend.store().read();
        who.check(&store, |auth, caller| auth.read(caller, range))?;
        let view = store.view();
        if view.breadth(range, BREADTH_MAX) > BREADTH_MAX {
            return Ok(None);
        }
        let mut reply = reply::RangeWriter::new(&self.header(view.revision()));
        let summary = view.range_within(range, NARROW_BYTES, reply.pairs())?;
        Ok(summary.map(|summary| reply.finish(&summary)))
    }

    /// Counts and sorts a range on a background thread, then returns the response, in pieces if it
    /// is large.
    pub(super) async fn read_broad(
        &self,
        who: &Requester,
        range: RangeRequest,
    ) -> Result<Payload, Status> {
        // Few at a time: sorting needs memory and CPU. A single key needs neither.
        let turn = if range.range_end.is_empty() {
            None
        } else {
            Some(self.broad.acquire(who.client.flow(&range.key)).await)
        };
        let view = self.freeze_for(who, &range)?;
        let (header, is_from_disk) = (self.header(view.revision()), view.has_values_on_disk());
        let counting = move || FrozenRange::count(view, &range, &header);
        let broad = if turn.is_some() { run_long(counting).await?? } else { counting()? };
        drop(turn);
        if broad.bytes <= NARROW_BYTES || broad.cursor.summary().pairs == 1 {
            return Ok(run_reading(|| broad.whole()).await.map_err(failed)??);
        }
        let FrozenRange { head, tail, mut cursor, bytes } = broad;
        let mut share = self.backlog.share();
        share.set(cursor.held_bytes())?;
        let length = head.len() + tail.len() + bytes;
        if length > ANSWER_BYTES_MAX {
            return Err(status::answer_too_large());
        }
        let mut tail = Some(tail);
        let rest = std::iter::from_fn(move || {
            // The share lives as long as the memory of the cursor.
            let _ = &share;
            if cursor.is_done() {
                return tail.take();
            }
            let mut piece = BytesMut::with_capacity(PIECE + PIECE / 4);
            cursor.read(usize::MAX, PIECE, &mut piece).ok().map(|_| piece.freeze())
        });
        let pieces = Box::new(std::iter::once(head).chain(rest).filter(|piece| !piece.is_empty()));
        Ok(Payload::Pieces(Pieces { length, pieces, is_from_disk }))
    }

    /// Reserves memory for the results of these reads, or refuses them before any change. Also
    /// determines whether they, and the compared ranges, are too large for the event loop.
    async fn make_room(
        &self,
        flow: Flow,
        reads: Vec<RangeRequest>,
        compared: &[RangeRequest],
    ) -> Result<Reservation, Status> {
        let mut share = self.backlog.share();
        let (breadth, bytes) = {
            let store = self.backend.store().read();
            let view = store.view();
            let breadth = |range: &RangeRequest| view.breadth(range, BREADTH_MAX);
            let breadth = reads.iter().chain(compared).map(breadth).sum::<usize>();
            match breadth {
                ..UNCOUNTED => return Ok(Reservation { share, is_broad: false }),
                UNCOUNTED..BREADTH_MAX => {
                    (breadth, Some(reads.iter().map(|range| view.range_bytes(range)).sum::<u64>()))
                }
                _ => (breadth, None),
            }
        };
        let bytes = match bytes {
            Some(bytes) => bytes,
            None => {
                let _turn = self.broad.acquire(flow).await;
                let view = self.backend.store().write().freeze_view();
                run_long(move || reads.iter().map(|range| view.range_bytes(range)).sum()).await?
            }
        };
        if bytes > TOGETHER_BYTES_MAX {
            return Err(status::answer_too_large());
        }
        share.set(bytes as usize)?;
        Ok(Reservation { is_broad: breadth >= BREADTH_MAX || share.bytes() > NARROW_BYTES, share })
    }

    /// A view for a range that its caller may read.
    fn freeze_for(&self, who: &Requester, range: &RangeRequest) -> Result<Arc<View>, Status> {
        let mut store = self.backend.store().write();
        who.check(&store, |auth, caller| auth.read(caller, range))?;
        Ok(store.freeze_view())
    }

    pub(super) fn check_put(&self, body: Bytes) -> Result<Op, Status> {
        self.refuse_learner()?;
        self.check_size(&body)?;
        let put = request::put(body)?;
        self.allow(
            if put.lease == 0 { Call::Write } else { Call::WriteLeased },
            Level::Linearizable,
        )?;
        Ok(Op::Put(put))
    }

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
        let size = self.check_size(&body);
        let txn = request::txn(body, self.options.txn_ops_max)?;
        if !txn.is_read_only() {
            size?;
            self.allow_txn(&txn)?;
        }
        Ok(txn)
    }

    /// The stored values that a write compares or keeps, if they are cold.
    pub(super) fn cold_operands(&self, op: &Op) -> Option<Operands> {
        Operands::of(op).filter(|operands| operands.are_cold(self.backend.store().read().view()))
    }

    /// Proposes a checked put, deletion or transaction, and returns its response.
    pub(super) async fn write(&self, who: &Requester, op: Op) -> Result<Payload, Status> {
        // Once it is in the log, later writes wait for it.
        if let Some(operands) = self.cold_operands(&op) {
            self.judge(who, &op).await?;
            let view = self.backend.store().write().freeze_view();
            run_reading(move || operands.warm(&view)).await.map_err(failed)??;
        }
        let mut room = None;
        if needs_room(&op) {
            self.judge(who, &op).await?;
            room = match &op {
                Op::Txn(txn) => self.room_for(who, txn).await?,
                Op::DeleteRange(delete) => Some(
                    Box::pin(self.make_room(
                        who.client.flow(&delete.key),
                        Vec::from_iter(former(delete)),
                        &[],
                    ))
                    .await?,
                ),
                _ => None,
            };
        }
        let (_, reply) = self.propose(who, op).await?;
        let (header, bytes) = (self.header(0), room.as_ref().map_or(0, |room| room.share.bytes()));
        run_if_large(bytes, move || encode_write(header, &reply)).await?
    }

    /// The response of a write that is not large.
    pub(super) fn write_answer_now(&self, reply: &OpReply) -> Result<Payload, Status> {
        encode_write(self.header(0), reply)
    }

    pub(super) async fn txn(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let txn = self.check_txn(body)?;
        if txn.is_read_only() {
            let _admitted = self.reads.admit(|| who.client.txn_flow(&txn))?;
            let mut needs = Needs::default();
            needs.gather(&txn);
            if needs.compares {
                self.allow(Call::Compare, Level::Linearizable)?;
            }
            self.ready_to_read(metadata, txn.is_serializable(), read_of(needs.revision)).await?;
            let check = |store: &Store| {
                who.check(store, |auth, caller| auth.txn(caller, store.leases(), &txn))
            };
            check(&self.backend.store().read())?;
            let room = self.room_for(who, &txn).await?;
            if !room.as_ref().is_some_and(|room| room.is_broad) {
                let store = self.backend.store().read();
                check(&store)?;
                let reply = store.view().read_txn_at_once(&txn)?;
                drop(store);
                if let Some(reply) = reply {
                    return Ok(reply::txn(&self.header(reply.revision), &reply));
                }
            }
            let _turn = if room.is_some() {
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
            let reading = move || view.read_txn(&txn).map(|reply| reply::txn(&header, &reply));
            return Ok(run_long(reading).await??);
        }
        self.write(who, Op::Txn(txn)).await
    }

    /// Reserves memory for the reads of a transaction.
    async fn room_for(&self, who: &Requester, txn: &Txn) -> Result<Option<Reservation>, Status> {
        if !covers_ranges(txn) {
            return Ok(None);
        }
        let (mut reads, mut compared) = (Vec::new(), Vec::new());
        gather_reads(txn, &mut reads, &mut compared);
        Box::pin(self.make_room(who.client.txn_flow(txn), reads, &compared)).await.map(Some)
    }

    /// Checks that the protocol gives what a writing transaction needs.
    fn allow_txn(&self, txn: &Txn) -> Result<(), Status> {
        let mut needs = Needs::default();
        needs.gather(txn);
        let level = Level::Linearizable;
        self.allow(if needs.compares { Call::Compare } else { Call::Group }, level)?;
        if needs.leases {
            self.allow(Call::WriteLeased, level)?;
        }
        if needs.revision > 0 { self.allow(Call::ReadAt, Level::Eventual) } else { Ok(()) }
    }

    pub(super) async fn compact(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::CompactionRequest = decode(body)?;
        self.allow(Call::Compact, Level::Linearizable)?;
        let (revision, _) = self.propose(who, Op::Compact { revision: request.revision }).await?;
        if request.physical {
            self.backend.compacted(request.revision).await?;
        }
        Ok(Payload::encode(&pb::CompactionResponse {
            header: Some(self.header(revision).message()),
        }))
    }

    pub(super) async fn range_stream(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let Some(body) = inbox.next().await? else { return Err(crate::call::stream::no_request()) };
        let range = request::range(body)?;
        range.validate_stream()?;
        if self.backend.status().role == Role::Learner && !range.serializable {
            return Err(status::learner());
        }
        self.ready_to_read(metadata, range.serializable, read_of(range.revision)).await?;
        let view = self.freeze_for(&self.identify(metadata).await?, &range)?;
        let header = self.header(view.revision());
        let mut cursor = Some(run_long(move || RangeCursor::new(view, &range)).await??);
        let mut pace = StreamPace::new(self.options.request_bytes_max);
        while let Some(mut from) = cursor {
            let pairs_max = pace.pairs();
            let reading = move || {
                let mut pairs = BytesMut::new();
                from.read(pairs_max, usize::MAX, &mut pairs)?;
                let summary = from.is_done().then(|| from.summary());
                let chunk = reply::range_chunk(&header, pairs, summary.as_ref());
                Ok::<_, OpError>((chunk, summary.is_none().then_some(from)))
            };
            let chunk;
            (chunk, cursor) = run_reading(reading).await.map_err(failed)??;
            pace.sent(chunk.len());
            outbox.send(chunk).await;
        }
        Ok(())
    }
}
