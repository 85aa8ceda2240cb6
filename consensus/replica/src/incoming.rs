//! The receiving side of a snapshot transfer. It takes chunks strictly in order, so that the disk
//! writes one file from front to back.

use std::time::Duration;

use synod_core::{AnyMessage, Index, NodeId, Time, mutant};

use crate::mutants::Mutant;
use crate::world::{Chunk, Piece, TransferId};

/// A transfer has stalled when nothing arrives for this many of its sender's retry intervals.
const SILENT_PATIENCES: u32 = 3;
/// Repeated chunks keep a transfer alive for only this many retry intervals. A sender that hears no
/// answers would otherwise keep all other snapshots out.
const REPEATING_PATIENCES: u32 = 6;

/// The incoming transfer; there is at most one.
#[derive(Debug)]
pub(crate) struct Incoming {
    current: Option<PartialSnapshot>,
    /// The retry interval of a sender, assumed to be this replica's `TransferLimits::patience`.
    patience: Duration,
}

/// A snapshot that is being received.
#[derive(Debug)]
struct PartialSnapshot {
    from: NodeId,
    transfer: TransferId,
    at: Index,
    /// The size of the whole snapshot, in bytes.
    total: u64,
    /// Everything before this offset was passed to the disk.
    given: u64,
    /// When `given` last grew.
    given_at: Time,
    /// When a chunk last kept the transfer alive.
    heard_at: Time,
    /// The protocol's message, once the last chunk has brought it.
    message: Option<AnyMessage>,
}

impl PartialSnapshot {
    fn belongs_to(&self, from: NodeId, transfer: TransferId) -> bool {
        self.from == from && self.transfer == transfer
    }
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

    /// Whether a snapshot is incoming, and its sender was heard recently.
    pub(crate) fn is_alive(&self, now: Time) -> bool {
        let silence_max = self.patience * SILENT_PATIENCES;
        self.current.as_ref().is_some_and(|current| now <= current.heard_at + silence_max)
    }

    /// How many bytes of this transfer were passed to the disk; `None` if it is not the incoming
    /// transfer.
    pub(crate) fn given(&self, from: NodeId, transfer: TransferId) -> Option<u64> {
        let current = self.current.as_ref()?;
        current.belongs_to(from, transfer).then_some(current.given)
    }

    /// Processes a chunk. A new transfer replaces the current one if both have the same sender, if
    /// the current one has stalled, or if the new sender `is_leader`.
    pub(crate) fn on_chunk(
        &mut self,
        now: Time,
        from: NodeId,
        chunk: Chunk,
        is_leader: impl Fn() -> bool,
    ) -> ChunkAction {
        // A chunk must lie within the snapshot, and exactly the last chunk carries the checksum.
        let Some(after) = chunk.offset.checked_add(chunk.data.len() as u64) else {
            return ChunkAction::Ignored;
        };
        let is_last = after == chunk.total;
        if after > chunk.total || is_last != chunk.end.is_some() {
            return ChunkAction::Ignored;
        }

        let silence_max = self.patience * SILENT_PATIENCES;
        let may_replace = |current: &PartialSnapshot| {
            current.from == from || current.heard_at + silence_max < now || is_leader()
        };
        match &mut self.current {
            Some(current) if current.belongs_to(from, chunk.transfer) => {
                let is_stuck = current.message.is_none()
                    && now.since(current.given_at) > self.patience * REPEATING_PATIENCES;
                mutant!(DeafSenderKeepsTransfer => let is_stuck = false);
                if !is_stuck {
                    current.heard_at = now;
                }
            }
            Some(current) if !may_replace(current) => return ChunkAction::Ignored,
            _ => {
                self.current = Some(PartialSnapshot {
                    from,
                    transfer: chunk.transfer,
                    at: chunk.at,
                    total: chunk.total,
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
        current.given = after;
        current.given_at = now;
        current.heard_at = now;
        let Chunk { transfer, at, total, offset, data, end, .. } = chunk;
        let (sum, message) = end.unzip();
        current.message = message;
        ChunkAction::Stage(Piece { from, transfer, at, total, offset, data, sum })
    }

    /// Ends a transfer whose snapshot is completely on disk, and returns the protocol's message
    /// that came with it. `None` if the transfer was replaced or aborted meanwhile.
    pub(crate) fn finish(&mut self, from: NodeId, transfer: TransferId) -> Option<AnyMessage> {
        let current = self.current.take_if(|current| current.belongs_to(from, transfer))?;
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
        self.current.take_if(|current| current.belongs_to(from, transfer));
    }
}
