//! Decodes snapshots on other threads before the event loop restores them: the one that a member
//! starts from while its log is read, and a peer's while it arrives. So restoring takes the event
//! loop no time, whatever the size of the store.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{Index, SnapshotRef, SnapshotSource};
use synod_engine::{FileGuard, Intake};
use synod_kv::snapshot::State;
use synod_kv::values::Files;

/// Pieces of a peer's snapshot that wait for its decoder; with more, the transfer waits.
const PIECES_MAX: usize = 8;
/// After this time without a piece of a peer's snapshot, its decoder ends.
const SILENCE_MAX: Duration = Duration::from_secs(120);

type Decoder = JoinHandle<io::Result<State>>;

fn spawn(decode: impl FnOnce() -> io::Result<State> + Send + 'static) -> io::Result<Decoder> {
    std::thread::Builder::new().name("decode".to_owned()).spawn(decode)
}

fn join(decoder: Decoder) -> io::Result<State> {
    decoder.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The snapshot that will probably be restored next, if any; clones share it.
#[derive(Clone, Default)]
pub(crate) struct Decoding(Arc<Mutex<Option<(Index, NextState)>>>);

enum NextState {
    InProgress(Decoder),
    Ready(State),
}

impl Decoding {
    /// Starts to decode a saved snapshot.
    pub(crate) fn begin(&self, snapshot: SnapshotRef, files: Option<Arc<Files>>) {
        let at = snapshot.at;
        // If no thread can be started, it is decoded on demand.
        let decoder = spawn(move || State::read(&snapshot, files.as_ref())).ok();
        *self.0.lock() = decoder.map(|decoder| (at, NextState::InProgress(decoder)));
    }

    /// The state of this snapshot, after waiting for its decoder. `None` if another snapshot was
    /// decoded, or decoding has failed; the caller then decodes it itself.
    pub(crate) fn take(&self, snapshot: &SnapshotRef) -> Option<State> {
        let (_, next) = self.0.lock().take_if(|(at, _)| *at == snapshot.at)?;
        let state = match next {
            NextState::InProgress(decoder) => join(decoder).ok()?,
            NextState::Ready(state) => state,
        };
        state.is_of(snapshot).then_some(state)
    }

    /// Drops the decoded state if its index is at most `applied`: it will never be restored.
    pub(crate) fn forget_before(&self, applied: Index) {
        let _freed_without_the_lock = self.0.lock().take_if(|(at, _)| *at <= applied);
    }
}

/// Passes the pieces of a peer's snapshot to [`State::receive`], on a thread of its own.
pub(crate) struct PeerSnapshot {
    at: Index,
    bytes: u64,
    files: Arc<Files>,
    /// Where the decoded state goes, if the protocol restores a peer's snapshot unchanged.
    decoding: Option<Decoding>,
    running: Option<(SyncSender<Bytes>, Decoder)>,
}

impl PeerSnapshot {
    pub(crate) fn new(
        at: Index,
        bytes: u64,
        files: Arc<Files>,
        decoding: Option<Decoding>,
    ) -> PeerSnapshot {
        PeerSnapshot { at, bytes, files, decoding, running: None }
    }

    /// Ends the input, and waits for the decoder.
    fn end(&mut self) -> io::Result<State> {
        let (pieces, decoder) = self.running.take().ok_or(io::ErrorKind::UnexpectedEof)?;
        drop(pieces);
        join(decoder)
    }
}

impl Intake for PeerSnapshot {
    fn append(&mut self, data: Bytes) -> io::Result<()> {
        let (pieces, _) = match &mut self.running {
            Some(running) => running,
            // The decoder starts with the first piece, because the decoder of the previous transfer
            // has ended only now.
            none => {
                if let Some(decoding) = &self.decoding {
                    decoding.forget_before(self.at);
                }
                let (sender, pieces) = sync_channel(PIECES_MAX);
                let files = self.files.clone();
                let source = Arc::new(PieceReader(Mutex::new((pieces, Bytes::new()))));
                let snapshot = SnapshotRef { at: self.at, bytes: self.bytes, source };
                none.insert((sender, spawn(move || State::receive(&snapshot, &files))?))
            }
        };
        let sent = pieces.send(data);
        if sent.is_err() {
            // The decoder has ended early. Report its error; if it has none, the snapshot has
            // surplus bytes.
            self.end()?;
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>, out: &mut dyn io::Write) -> io::Result<FileGuard> {
        let mut state = self.end()?;
        state.save(self.at, out)?;
        if let Some(decoding) = &self.decoding {
            let _freed_without_the_lock =
                decoding.0.lock().replace((self.at, NextState::Ready(state)));
        }
        Ok(self.files.guard(self.at))
    }
}

impl Drop for PeerSnapshot {
    fn drop(&mut self) {
        // The decoder deletes the files of an incomplete state.
        let _ = self.end();
    }
}

/// The pieces of a snapshot, and the unread rest of the last one. A decoder reads from front to
/// back.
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
