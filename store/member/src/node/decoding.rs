//! Decodes snapshots on other threads before the event loop restores them: the one that a member starts from while its
//! log is read, and a peer's while it arrives. So restoring takes the event loop no time, whatever the size of the store.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod::engine::Job;
use synod_core::{Index, SnapshotRef, SnapshotSource};
use synod_kv::snapshot::State;
use synod_kv::values::Files;
use synod_replica::Piece;

/// Pieces of a peer's snapshot that wait for its decoder; with more, the transfer waits.
const PIECES_MAX: usize = 8;
/// After this time without a piece of a peer's snapshot, its decoder ends.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The snapshot that is being decoded, if any; clones share it.
#[derive(Clone, Default)]
pub(crate) struct Decoding(Arc<Mutex<Option<Decoder>>>);

struct Decoder {
    at: Index,
    thread: JoinHandle<io::Result<State>>,
    /// Where the next piece goes, until the last one has come.
    pieces: Option<SyncSender<Bytes>>,
}

impl Decoding {
    /// Starts to decode a saved snapshot that will probably be restored soon.
    pub(crate) fn begin(&self, snapshot: SnapshotRef, files: Option<Arc<Files>>) {
        self.start(snapshot, files, None);
    }

    fn start(&self, snapshot: SnapshotRef, files: Option<Arc<Files>>, pieces: Option<SyncSender<Bytes>>) {
        let (at, thread) = (snapshot.at, std::thread::Builder::new().name("decode".to_owned()));
        // If no thread can be started, it is decoded on demand.
        let thread = thread.spawn(move || State::read(&snapshot, files.as_ref())).ok();
        *self.0.lock() = thread.map(|thread| Decoder { at, thread, pieces });
    }

    /// The job that passes a piece of a peer's snapshot to the decoder; the first piece starts one.
    pub(crate) fn feed(&self, piece: &Piece, files: Option<&Arc<Files>>) -> Option<Job> {
        if piece.offset == 0 {
            let (sender, pieces) = sync_channel(PIECES_MAX);
            let source = Arc::new(PieceReader(Mutex::new((pieces, Bytes::new()))));
            self.start(
                SnapshotRef { at: piece.at, bytes: piece.total, source },
                files.cloned(),
                Some(sender),
            );
        }
        let mut decoder = self.0.lock();
        let pieces = &mut decoder.as_mut()?.pieces;
        let (sender, data) =
            (if piece.sum.is_some() { pieces.take() } else { pieces.clone() }?, piece.data.clone());
        Some(Box::new(move || {
            // A decoder that has failed needs no more; the saved file is decoded then, and gives the error.
            let _ = sender.send(data);
            Ok(())
        }))
    }

    /// The state of this snapshot, if it is the one that was decoded.
    pub(crate) fn take(&self, snapshot: &SnapshotRef) -> Option<State> {
        let decoder =
            self.0.lock().take_if(|decoder| decoder.at == snapshot.at && decoder.pieces.is_none())?;
        let state = decoder.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        state.ok().filter(|state| state.is_of(snapshot))
    }

    /// Drops a state that the member has passed without it.
    pub(crate) fn forget_before(&self, applied: Index) {
        let _freed_without_the_lock = self.0.lock().take_if(|decoder| decoder.at <= applied);
    }
}

/// The pieces of a snapshot, and the unread rest of the last one. A decoder reads from front to back.
struct PieceReader(Mutex<(Receiver<Bytes>, Bytes)>);

impl SnapshotSource for PieceReader {
    fn read_at(&self, _: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let (pieces, rest) = &mut *self.0.lock();
        while !buffer.is_empty() {
            if rest.is_empty() {
                *rest = pieces.recv_timeout(SILENCE_MAX).map_err(io::Error::other)?;
            }
            let (now, later) = buffer.split_at_mut(rest.len().min(buffer.len()));
            now.copy_from_slice(&rest.split_to(now.len()));
            buffer = later;
        }
        Ok(())
    }
}
