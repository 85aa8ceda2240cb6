//! The receiving side of a snapshot transfer. It takes chunks strictly in order, so that the disk
//! writes one file from front to back.

use std::time::Duration;

use synod_core::{AnyMessage, Index, NodeId, Time};

use crate::mutants::Mutant;
use crate::world::{Chunk, Piece, TransferId};

/// A transfer has stalled when nothing arrives for this many of its sender's retry intervals.
const SILENT_PATIENCES: u32 = 3;
/// Repeated chunks count as arriving for only this many: their sender may never hear an answer.
const REPEATING_PATIENCES: u32 = 6;

/// The incoming transfer; there is at most one.
#[derive(Debug)]
pub(crate) struct Incoming {
    current: Option<PartialSnapshot>,
    patience: Duration,
}

#[derive(Debug)]
struct PartialSnapshot {
    from: NodeId,
    transfer: TransferId,
    at: Index,
    total: u64,
    /// Everything before this offset was passed to the disk.
    given: u64,
    given_at: Time,
    heard_at: Time,
    message: Option<AnyMessage>,
}

/// How to handle a chunk.
pub(crate) enum ChunkAction {
    /// Write this piece.
    Stage(Piece),
    /// Report the offset to the sender: the chunk was not the next one.
    Tell { upto: u64 },
    /// Do nothing: another transfer is in progress, or the chunk is malformed.
    Ignored,
}

impl Incoming {
    pub(crate) fn new(patience: Duration) -> Self {
        Incoming { current: None, patience }
    }

    /// The position of the incoming snapshot.
    pub(crate) fn position(&self) -> Option<Index> {
        self.current.as_ref().map(|current| current.at)
    }

    /// How much of this transfer was passed to the disk, if it is the incoming one.
    pub(crate) fn given(&self, from: NodeId, transfer: TransferId) -> Option<u64> {
        self.current
            .as_ref()
            .filter(|it| (it.from, it.transfer) == (from, transfer))
            .map(|it| it.given)
    }

    /// Processes a chunk. A new transfer replaces one from the same sender, one that has stalled,
    /// and any if it `is_leader` who sends it.
    pub(crate) fn on_chunk(
        &mut self,
        now: Time,
        from: NodeId,
        chunk: Chunk,
        is_leader: impl Fn() -> bool,
    ) -> ChunkAction {
        let fits = chunk.offset.checked_add(chunk.data.len() as u64);
        let fits = fits.filter(|after| {
            *after <= chunk.total && (*after == chunk.total) == chunk.end.is_some()
        });
        let Some(after) = fits else { return ChunkAction::Ignored };
        let is_current =
            |current: &PartialSnapshot| current.from == from && current.transfer == chunk.transfer;
        let silence_max = self.patience * SILENT_PATIENCES;
        let stale = |current: &PartialSnapshot| {
            current.from == from || current.heard_at + silence_max < now || is_leader()
        };
        match &mut self.current {
            Some(current) if is_current(current) => {
                let is_stuck = current.message.is_none()
                    && now.since(current.given_at) > self.patience * REPEATING_PATIENCES;
                if !is_stuck || Mutant::DeafSenderKeepsTransfer.is_on() {
                    current.heard_at = now;
                }
            }
            Some(current) if !stale(current) => return ChunkAction::Ignored,
            _ => {
                let (transfer, at, total) = (chunk.transfer, chunk.at, chunk.total);
                self.current = Some(PartialSnapshot {
                    from,
                    transfer,
                    at,
                    total,
                    given: 0,
                    given_at: now,
                    heard_at: now,
                    message: None,
                });
            }
        }
        let Some(current) = &mut self.current else { return ChunkAction::Ignored };
        if chunk.at != current.at || chunk.total != current.total {
            return ChunkAction::Ignored;
        }
        if chunk.offset != current.given || current.message.is_some() {
            return ChunkAction::Tell { upto: current.given };
        }
        (current.given, current.given_at, current.heard_at) = (after, now, now);
        let sum = chunk.end.as_ref().map(|(sum, _)| *sum);
        current.message = chunk.end.map(|(_, message)| message);
        let (transfer, at, total, offset, data) =
            (chunk.transfer, chunk.at, chunk.total, chunk.offset, chunk.data);
        ChunkAction::Stage(Piece { from, transfer, at, total, offset, data, sum })
    }

    /// The whole snapshot is on disk: returns the message that came with it.
    pub(crate) fn finish(&mut self, from: NodeId, transfer: TransferId) -> Option<AnyMessage> {
        let current =
            self.current.take_if(|current| current.from == from && current.transfer == transfer)?;
        current.message
    }

    /// Aborts the incoming snapshot if it is at position `at`, and returns its sender and transfer
    /// ID.
    pub(crate) fn abandon_at(&mut self, at: Index) -> Option<(NodeId, TransferId)> {
        let current = self.current.take_if(|current| current.at == at)?;
        Some((current.from, current.transfer))
    }

    /// Aborts a transfer that the disk cannot take.
    pub(crate) fn abandon(&mut self, from: NodeId, transfer: TransferId) {
        self.current.take_if(|current| current.from == from && current.transfer == transfer);
    }
}
