//! The snapshot worker: saves this member's snapshots, and receives those of peers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{Frozen, Index, NodeId, SnapshotRef, SnapshotSource};
use synod_replica::{Piece, TransferId};
use synod_wal::{Incoming, LogError, Snapshots};

use crate::DiskEvent;

/// A job of the snapshot worker: see [`synod_replica::Io`].
pub enum SnapshotJob<F> {
    /// Writes the state after the delivery at this index.
    Save(Index, F),
    /// Writes a piece of a peer's snapshot.
    Stage(Piece),
    /// As [`SnapshotJob::Stage`], for the first piece of a snapshot that goes to the state
    /// machine's own files.
    Convert(Piece, Box<dyn Intake>),
    /// Deletes a peer's snapshot that was not needed.
    Discard(Index),
}

/// A token for the state machine's files that a snapshot refers to. The state machine keeps these
/// files while a clone of the token exists, even if the snapshot's own file was deleted.
pub type FileGuard = Arc<()>;

/// Turns a peer's snapshot into this member's own form while it arrives, so that the disk never
/// holds both. Dropping it frees what it has written.
pub trait Intake: Send {
    /// Takes the next bytes.
    ///
    /// # Errors
    /// If they are invalid, or cannot be stored.
    fn append(&mut self, data: Bytes) -> io::Result<()>;

    /// Writes the member's own snapshot, after the last bytes.
    ///
    /// # Errors
    /// As [`Intake::append`], and those of `out`.
    fn finish(self: Box<Self>, out: &mut dyn io::Write) -> io::Result<FileGuard>;
}

/// Where the pieces of a peer's snapshot go.
enum Destination {
    File(Incoming),
    /// The state machine's own files, with the length and the checksum of the pieces so far.
    Machine {
        intake: Box<dyn Intake>,
        length: u64,
        sum: u32,
    },
}

/// The snapshot that a peer is sending.
struct Reception {
    from: NodeId,
    transfer: TransferId,
    destination: Destination,
}

/// The bytes of a snapshot, together with the guard of the files that it names.
struct GuardedSource {
    source: Arc<dyn SnapshotSource>,
    _files: FileGuard,
}

impl SnapshotSource for GuardedSource {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.source.read_at(offset, buffer)
    }
}

/// The writer of a member's snapshots.
pub struct SnapshotWorker {
    snapshots: Snapshots,
    incoming: Option<Reception>,
}

impl SnapshotWorker {
    /// Creates a worker that writes to this directory of snapshots.
    #[must_use]
    pub fn new(snapshots: Snapshots) -> SnapshotWorker {
        SnapshotWorker { snapshots, incoming: None }
    }

    /// Does a job, and returns its outcome for the node; `None` for `Discard`, which has no
    /// outcome. A failed job leaves no file.
    ///
    /// # Errors
    /// If the directory could not be synced, on which the log depends, too.
    pub fn run(&mut self, job: SnapshotJob<impl Frozen>) -> Result<Option<DiskEvent>, LogError> {
        let outcome = match job {
            SnapshotJob::Discard(at) => {
                // If this fails, the next checkpoint deletes the file.
                let _ = self.snapshots.remove(at);
                return Ok(None);
            }
            SnapshotJob::Save(at, frozen) => match self.write(at, |out| frozen.save(at, out)) {
                Ok((snapshot, ())) => Ok(DiskEvent::Saved(snapshot)),
                Err(error) => {
                    check_directory(&error)?;
                    tracing::error!(%error, "cannot save a snapshot; retrying");
                    Ok(DiskEvent::SaveFailed)
                }
            },
            SnapshotJob::Stage(piece) => self.receive(&piece, None),
            SnapshotJob::Convert(piece, intake) => self.receive(&piece, Some(intake)),
        };
        outcome.map(Some)
    }

    /// Creates a snapshot file with the bytes that `fill` writes, and returns its result too.
    fn write<T>(
        &self,
        at: Index,
        fill: impl FnOnce(&mut dyn io::Write) -> io::Result<T>,
    ) -> io::Result<(SnapshotRef, T)> {
        let mut writer = self.snapshots.create(at)?;
        let filled = fill(&mut writer)?;
        let bytes = writer.written();
        let file = writer.finish()?;
        assert_eq!((file.at(), file.bytes()), (at, bytes), "the file holds what was written");
        Ok((file.to_ref(), filled))
    }

    /// Stores a piece. An error fails only its transfer, unless the directory could not be synced.
    fn receive(
        &mut self,
        piece: &Piece,
        intake: Option<Box<dyn Intake>>,
    ) -> Result<DiskEvent, LogError> {
        assert!(intake.is_none() || piece.offset == 0, "an intake begins with the first piece");
        self.stage(piece, intake).or_else(|error| {
            check_directory(&error)?;
            tracing::error!(peer = %piece.from, %error, "cannot receive a peer's snapshot");
            Ok(DiskEvent::StageFailed(piece.from, piece.transfer))
        })
    }

    /// Appends a piece to its snapshot, and completes the snapshot after the last piece.
    fn stage(&mut self, piece: &Piece, intake: Option<Box<dyn Intake>>) -> io::Result<DiskEvent> {
        let Piece { from, transfer, at, .. } = *piece;
        if piece.offset == 0 {
            // An earlier partial snapshot may have the same file name, and takes room.
            self.incoming = None;
            let destination = match intake {
                Some(intake) => Destination::Machine { intake, length: 0, sum: 0 },
                None => Destination::File(self.snapshots.receive(at, piece.total)?),
            };
            self.incoming = Some(Reception { from, transfer, destination });
        }
        // The reception is taken out, so that an error below drops it with all that it has written.
        let current = self.incoming.take_if(|open| open.from == from && open.transfer == transfer);
        let Some(mut reception) = current else {
            // An earlier piece has failed, or another transfer has begun.
            return Ok(DiskEvent::StageFailed(from, transfer));
        };
        let upto = piece.offset + piece.data.len() as u64;
        match &mut reception.destination {
            Destination::File(file) => file.append(piece.offset, &piece.data)?,
            Destination::Machine { intake, length, sum } => {
                assert_eq!(piece.offset, *length, "pieces come in order, without gaps");
                *length = upto;
                *sum = crc32c::crc32c_append(*sum, &piece.data);
                intake.append(piece.data.clone())?;
            }
        }
        // Only the last piece has a checksum.
        let Some(sent) = piece.sum else {
            self.incoming = Some(reception);
            return Ok(DiskEvent::Staged(from, transfer, upto));
        };
        let snapshot = self.complete(at, reception.destination, sent)?;
        tracing::info!(index = at.0, bytes = piece.total, %from, "received a peer's snapshot");
        Ok(DiskEvent::Installed(from, transfer, snapshot))
    }

    /// Compares a received snapshot with the checksum that was `sent`, and makes it durable.
    fn complete(&self, at: Index, destination: Destination, sent: u32) -> io::Result<SnapshotRef> {
        match destination {
            Destination::File(file) => Ok(file.finish(sent)?.to_ref()),
            Destination::Machine { sum, .. } if sum != sent => {
                let what = format!("its checksum is {sum:08x}, {sent:08x} was sent");
                Err(LogError::NotAsSent { at, what }.into())
            }
            Destination::Machine { intake, .. } => {
                let (own, _files) = self.write(at, |out| intake.finish(out))?;
                let source = Arc::new(GuardedSource { source: own.source, _files });
                Ok(SnapshotRef { source, ..own })
            }
        }
    }
}

/// Fails if `error` is a failed sync of the directory. The system reports that only once, so the
/// log would not notice that its own file names may be lost.
fn check_directory(error: &io::Error) -> Result<(), LogError> {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error @ LogError::Io { action: synod_wal::SYNCING_DIRECTORY, .. }) => {
            Err(error.clone())
        }
        _ => Ok(()),
    }
}
