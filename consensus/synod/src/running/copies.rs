//! Copies of a state machine's files on their way to a peer.
//!
//! A transfer announces its length in its first chunk. So a view that knows its size is *streamed*
//! through a few MiB of memory, and any other view is first *spooled* to a temporary file.

#![expect(clippy::disallowed_methods, reason = "background threads write and read these files")]

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use synod_core::{Index, SnapshotRef, SnapshotSource};

use super::long_file::{create_private, free_in_steps, write_long};
use super::shared::Shared;
use super::volume::Reserve;
use crate::state::views::StateCopy;
use synod_engine::entropy;

/// The bytes that a view's thread passes to the transfer at once.
const BLOCK_BYTES: usize = 256 << 10;
/// The bytes that a stream keeps after they were read, for chunks that must be sent again. It is
/// more than a transfer has in flight.
const KEPT_BYTES: u64 = 4 << 20;

/// Makes `copy` readable as the snapshot at `at`. It blocks while the copy is spooled.
pub(super) fn offer(shared: &Shared, at: Index, copy: StateCopy) -> io::Result<SnapshotRef> {
    let reserve = shared.volume.reserve();
    if let Some(bytes) = copy.size() {
        let (stream, write) = Stream::of(copy, bytes, reserve);
        shared.runtime().spawn_blocking(write);
        return Ok(SnapshotRef { at, bytes, source: Arc::new(stream) });
    }
    // The file is unlinked at once. If a crash comes first, the log deletes it at the next start,
    // because of the name's prefix and suffix.
    let path = shared.config.data_dir.join(format!("snapshot-for-peer-{:x}.tmp", entropy()));
    let spool = Spool { file: create_private(&path)?, reserve };
    fs::remove_file(path)?;
    write_long(&spool.file, &shared.state.jobs, &spool.reserve, |out| copy.write_to(out))?;
    Ok(SnapshotRef { at, bytes: spool.file.metadata()?.len(), source: Arc::new(spool) })
}

/// An unlinked file that holds a snapshot while it is sent to a peer.
struct Spool {
    file: File,
    reserve: Reserve,
}

impl SnapshotSource for Spool {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.reserve.check_keep()?;
        self.file.read_exact_at(buffer, offset)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Freeing a large file at once would stall the disk, so a thread shrinks it in steps. If
        // that fails, closing the file still frees its space.
        if let Ok(file) = self.file.try_clone() {
            let _ = std::thread::Builder::new().spawn(move || free_in_steps(&file));
        }
    }
}

/// What a view's thread passes to its stream.
enum StreamEvent {
    Block(Vec<u8>),
    End(io::Result<()>),
}

/// A snapshot that is read while its view writes it. Dropping it fails the view's next write.
struct Stream {
    bytes: u64,
    reserve: Reserve,
    window: Mutex<StreamWindow>,
}

/// The part of a stream that is in memory.
struct StreamWindow {
    events: Receiver<StreamEvent>,
    /// The offset of `kept` in the snapshot.
    start: u64,
    kept: BytesMut,
    is_complete: bool,
}

impl Stream {
    /// Returns the stream, and the job that fills it on another thread.
    fn of(copy: StateCopy, bytes: u64, reserve: Reserve) -> (Stream, impl FnOnce() + Send) {
        let (sender, events) = sync_channel(2);
        let write = move || {
            let mut out = BufWriter::with_capacity(BLOCK_BYTES, BlockSender(&sender));
            let outcome = copy.write_to(&mut out).and_then(|()| out.flush());
            drop(out);
            // The transfer may have ended.
            let _ = sender.send(StreamEvent::End(outcome));
        };
        let window = StreamWindow { events, start: 0, kept: BytesMut::new(), is_complete: false };
        (Stream { bytes, reserve, window: Mutex::new(window) }, write)
    }
}

impl StreamWindow {
    fn end(&self) -> u64 {
        self.start + self.kept.len() as u64
    }

    /// Waits for the view's next block, or for its end.
    fn receive(&mut self) -> io::Result<()> {
        match self.events.recv().map_err(|_| io::Error::other("the view has ended early"))? {
            StreamEvent::Block(block) => self.kept.extend_from_slice(&block),
            StreamEvent::End(outcome) => {
                outcome?;
                self.is_complete = true;
            }
        }
        Ok(())
    }
}

impl SnapshotSource for Stream {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.reserve.check_keep()?;
        let mut window = self.window.lock();
        if offset < window.start {
            return Err(io::Error::other("the peer has lost the beginning of the copy"));
        }
        let end = offset + buffer.len() as u64;
        // The peer installs the copy after its last byte, so that byte waits for the view's result.
        while window.end() < end || (end == self.bytes && !window.is_complete) {
            window.receive()?;
            if window.end() > self.bytes {
                return Err(io::Error::other("the view writes more bytes than its `size`"));
            }
        }
        let skipped = offset - window.start;
        buffer.copy_from_slice(&window.kept[skipped as usize..][..buffer.len()]);
        let surplus = skipped.saturating_sub(KEPT_BYTES);
        window.kept.advance(surplus as usize);
        window.start += surplus;
        Ok(())
    }
}

/// The writer of a streamed view. It blocks while the transfer is behind.
struct BlockSender<'a>(&'a SyncSender<StreamEvent>);

impl Write for BlockSender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let block = &bytes[..bytes.len().min(BLOCK_BYTES)];
        let sent = self.0.send(StreamEvent::Block(block.to_vec()));
        sent.map_err(|_| io::Error::other("the transfer has ended"))?;
        Ok(block.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stream repeats recent bytes, forgets old bytes, and ends its view when it is dropped.
    #[test]
    fn a_stream_keeps_only_a_window() {
        let content = b"seven b".repeat(2 << 20);
        let copy = StateCopy { head: Vec::new(), view: Box::new(content.clone()) };
        let (stream, write) = Stream::of(copy, content.len() as u64, Reserve::default());
        let writer = std::thread::spawn(write);
        let mut buffer = vec![0; 1_000_000];
        for offset in [0, 1, 2, 0, 3, 4, 5, 6, 4, 7].map(|step| step * 1_000_000) {
            stream.read_at(offset as u64, &mut buffer).unwrap();
            assert!(content[offset..].starts_with(&buffer), "at {offset}");
        }
        assert_eq!(stream.read_at(0, &mut buffer).unwrap_err().kind(), io::ErrorKind::Other);
        drop(stream);
        writer.join().unwrap();
    }
}
