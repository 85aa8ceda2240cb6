//! The snapshot worker: saves this member's snapshots, and receives those of peers.

use std::io;

use synod_core::{Frozen, Index, NodeId, SnapshotRef};
use synod_replica::{Piece, TransferId};
use synod_wal::{Incoming, LogError, Snapshots};

use crate::DiskEvent;

/// A job of the snapshot worker: see [`synod_replica::Io`].
pub enum SnapshotJob<F> {
    /// Writes the state after the delivery at this index.
    Save(Index, F),
    /// Writes a piece of a peer's snapshot.
    Stage(Piece),
}

/// The writer of a member's snapshots.
pub struct SnapshotWorker {
    snapshots: Snapshots,
    /// The snapshot that a peer is sending.
    incoming: Option<(NodeId, TransferId, Incoming)>,
}

impl SnapshotWorker {
    /// Writes to these snapshots.
    #[must_use]
    pub fn new(snapshots: Snapshots) -> SnapshotWorker {
        SnapshotWorker { snapshots, incoming: None }
    }

    /// Does a job, and returns its outcome for the node. A failed job leaves no file.
    ///
    /// # Errors
    /// If the directory could not be synced, on which the log depends, too.
    pub fn run(&mut self, job: SnapshotJob<impl Frozen>) -> Result<DiskEvent, LogError> {
        match job {
            SnapshotJob::Save(at, frozen) => match self.write(at, |out| frozen.save(at, out)) {
                Ok(snapshot) => Ok(DiskEvent::Saved(snapshot)),
                Err(error) => {
                    check_directory(&error)?;
                    tracing::error!(%error, "cannot save a snapshot; retrying");
                    Ok(DiskEvent::SaveFailed)
                }
            },
            SnapshotJob::Stage(piece) => self.stage(&piece).or_else(|error| {
                check_directory(&error)?;
                tracing::error!(peer = %piece.from, %error, "cannot receive a peer's snapshot");
                Ok(DiskEvent::StageFailed(piece.from, piece.transfer))
            }),
        }
    }

    fn write(
        &self,
        at: Index,
        fill: impl FnOnce(&mut dyn io::Write) -> io::Result<()>,
    ) -> io::Result<SnapshotRef> {
        let mut writer = self.snapshots.create(at)?;
        fill(&mut writer)?;
        let bytes = writer.written();
        let file = writer.finish()?;
        assert_eq!((file.at(), file.bytes()), (at, bytes), "the file holds what was written");
        Ok(file.to_ref())
    }

    fn stage(&mut self, piece: &Piece) -> io::Result<DiskEvent> {
        let Piece { from, transfer, at, .. } = *piece;
        if piece.offset == 0 {
            // The earlier one may have the same file name, and takes room.
            self.incoming = None;
            self.incoming = Some((from, transfer, self.snapshots.receive(at, piece.total)?));
        }
        let current = self.incoming.take_if(|(sender, id, _)| (*sender, *id) == (from, transfer));
        // An earlier piece has failed, and was reported.
        let Some((.., mut incoming)) = current else { return Ok(DiskEvent::StageFailed(from, transfer)) };
        incoming.append(piece.offset, &piece.data)?;
        let Some(sum) = piece.sum else {
            self.incoming = Some((from, transfer, incoming));
            return Ok(DiskEvent::Staged(from, transfer, piece.offset + piece.data.len() as u64));
        };
        let snapshot = incoming.finish(sum)?.to_ref();
        tracing::info!(index = at.0, bytes = piece.total, %from, "received a peer's snapshot");
        Ok(DiskEvent::Installed(from, transfer, snapshot))
    }
}

/// A failed sync is reported only once, so the log would not notice that its own file names may be lost.
fn check_directory(error: &io::Error) -> Result<(), LogError> {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error @ LogError::Io { action: synod_wal::SYNCING_DIRECTORY, .. }) => Err(error.clone()),
        _ => Ok(()),
    }
}
