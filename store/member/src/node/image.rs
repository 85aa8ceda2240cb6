//! A snapshot of the state for a client (`etcdctl snapshot save`): written on its own thread, read
//! in pieces.
//!
//! The client gets the length first, so the state is encoded twice: once to count its bytes, once
//! to send them. Taking a view is cheap, and the same revision always has the same bytes.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::Frozen;
use synod_etcd_files::image as etcd;
use synod_front::backend::Image;
use synod_front::outcome::Failure;
use synod_kv::snapshot::FrozenStore;
use synod_net::priority;
use tokio::sync::mpsc;

type Answer<T> = tokio::sync::oneshot::Sender<Result<T, Failure>>;

/// The highest niceness: a snapshot is never urgent, and keeps a core busy until it is complete.
const IDLE: i32 = 19;
/// The approximate size of a piece. Each piece wakes two threads, which for small pieces costs more
/// than making them.
const PIECE_BYTES: usize = 256 << 10;
/// The least pause between pieces: it limits the rate to 128 MiB a second, as much as a fast
/// network takes, with little effect on concurrent puts.
const PIECE_PAUSE: Duration = Duration::from_millis(2);
/// Versions counted in one step.
const VERSIONS_AT_ONCE: usize = 10_000;
/// Pieces of a saved snapshot that are prepared ahead of the client that reads it.
const PIECES_MAX: usize = 2;

/// Sends the snapshot.
type Make = Box<dyn FnOnce(&mut Pieces) -> io::Result<()>>;

/// Sends a database file of etcd, which `etcdutl` and `synod` can restore.
pub(crate) fn stream_for_etcd(store: FrozenStore, term: u64, answer: Answer<Image>) {
    send(answer, move || {
        let mut writer = etcd::Image::of(store, term).writer();
        let bytes = loop {
            if let Some(bytes) = writer.plan(VERSIONS_AT_ONCE)? {
                break bytes;
            }
        };
        let make = move |out: &mut Pieces| {
            while let Some(piece) = writer.piece()? {
                out.send(piece)?;
            }
            io::Result::Ok(())
        };
        Ok((bytes, Box::new(make)))
    });
}

/// Sends a state in Synod's own format.
pub(crate) fn stream<F: Frozen>(state: F, answer: Answer<Image>) {
    send(answer, move || {
        let mut counter = Counter { bytes: 0 };
        state.clone().write_to(&mut counter)?;
        Ok((counter.bytes, Box::new(|out: &mut Pieces| state.write_to(out))))
    });
}

/// Starts the thread that sends a snapshot, and exits when the client has everything or
/// disconnects. `plan` returns the snapshot's length in bytes, and the function that writes it.
fn send(answer: Answer<Image>, plan: impl FnOnce() -> io::Result<(u64, Make)> + Send + 'static) {
    let work = move || {
        priority::lower(IDLE);
        let (bytes, make) = match plan() {
            Ok(planned) => planned,
            Err(error) => {
                let _ = answer.send(Err(Failure::Io(error.to_string())));
                return;
            }
        };
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        if answer.send(Ok(Image { bytes, pieces })).is_err() {
            return;
        }
        let mut writer = Pieces { sender, buffer: BytesMut::new() };
        let written = make(&mut writer).and_then(|()| io::Write::flush(&mut writer));
        if let Err(error) = written {
            // The client may have disconnected.
            let _ = writer.sender.blocking_send(Err(error));
        }
    };
    // If no thread can be started, the dropped channel tells the client.
    if let Err(error) = std::thread::Builder::new().name("image".to_owned()).spawn(work) {
        tracing::error!(%error, "cannot start a thread for a snapshot of the state");
    }
}

/// A writer that only counts its bytes.
struct Counter {
    bytes: u64,
}

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A writer that sends its bytes to the client in pieces, at a limited rate.
struct Pieces {
    sender: mpsc::Sender<io::Result<Bytes>>,
    buffer: BytesMut,
}

impl Pieces {
    fn send(&self, piece: Bytes) -> io::Result<()> {
        std::thread::sleep(PIECE_PAUSE);
        self.sender.blocking_send(Ok(piece)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl io::Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let piece = self.buffer.split().freeze();
        self.send(piece)
    }
}
