//! Streams a whole state into the bucket and out of it, a few parts at a time.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use synod_core::{Frozen, Machine, SnapshotRef, SnapshotSource};
use synod_kv::Store;
use synod_kv::snapshot::FrozenStore;
use synod_kv::values::Files;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::envelope::{Compression, Links};
use crate::error::flatten;
use crate::names::{Head, Kind, Object, PART_BYTES};
use crate::{Bucket, Error, Position, Progress};

/// Parts of a backup's base that are in flight.
const PARTS_MAX: usize = 3;
/// Attempts to upload a part of a backup's base, before the base is abandoned and its state released.
const ATTEMPTS_MAX: usize = 5;
const RETRY: Duration = Duration::from_secs(1);
/// Clients come first, but a base must finish under any load.
const NICENESS: i32 = 10;

/// Uploads the state at the head's tip. Returns the base and its size in the bucket.
pub(crate) async fn upload(
    bucket: Bucket,
    head: Head,
    links: Links,
    state: FrozenStore,
) -> Result<(Object, u64), Error> {
    let nonce = crate::random_id();
    let base = |bytes| Object { run: head.run, to: head.tip, kind: Kind::Base { nonce, bytes } };
    let (bytes, stored) = match upload_parts(&bucket, base(0), state).await {
        Ok(sizes) => sizes,
        Err(error) => {
            // Retention deletes what this cannot.
            let _ = bucket.delete(bucket.names(&base(0).directory()).await.unwrap_or_default()).await;
            sleep(RETRY).await;
            return Err(error);
        }
    };
    let name = base(bytes).name();
    let sealed = bucket.seal(&name, links, &[], Compression::Usual);
    Ok((base(bytes), stored + put(&bucket, name, sealed).await?))
}

/// Returns the size of the state, and that of its parts in the bucket.
async fn upload_parts(bucket: &Bucket, base: Object, state: FrozenStore) -> Result<(u64, u64), Error> {
    let ((sender, mut parts), (done, written)) = (mpsc::channel(1), oneshot::channel());
    let mut writer = PartWriter { bucket: bucket.clone(), base, buffer: Vec::new(), bytes: 0, sender };
    let work = move || {
        synod_net::priority::lower(NICENESS);
        let _ = done.send(state.write_to(&mut writer).and_then(|()| writer.send()).map(|()| writer.bytes));
    };
    let failed = |error: io::Error| Error::Other(format!("cannot read the store for a base: {error}"));
    std::thread::Builder::new().name("backup-base".to_owned()).spawn(work).map_err(failed)?;
    let uploads =
        stream::poll_fn(|context| parts.poll_recv(context)).map(|(name, part)| put(bucket, name, part));
    let sizes: Vec<u64> = uploads.buffer_unordered(PARTS_MAX).try_collect().await?;
    Ok((written.await.map_err(io::Error::other).flatten().map_err(failed)?, sizes.iter().sum()))
}

async fn put(bucket: &Bucket, name: String, sealed: Bytes) -> Result<u64, Error> {
    let mut attempts = 1;
    while let Err(error) = bucket.put(&name, sealed.clone()).await {
        if attempts == ATTEMPTS_MAX {
            return Err(error);
        }
        attempts += 1;
        sleep(RETRY).await;
    }
    Ok(sealed.len() as u64)
}

struct PartWriter {
    bucket: Bucket,
    base: Object,
    buffer: Vec<u8>,
    /// The bytes before those in `buffer`.
    bytes: u64,
    sender: mpsc::Sender<(String, Bytes)>,
}

impl PartWriter {
    fn send(&mut self) -> io::Result<()> {
        let name = self.base.part(self.bytes / PART_BYTES as u64);
        let sealed = self.bucket.seal(&name, Links::default(), &self.buffer, Compression::Usual);
        self.bytes += self.buffer.len() as u64;
        self.buffer.clear();
        self.sender.blocking_send((name, sealed)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send()?;
        }
        self.buffer.write(&bytes[..bytes.len().min(PART_BYTES - self.buffer.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a base into a store whose long values are in nameless files in `scratch`.
pub(crate) async fn download(
    bucket: &Bucket,
    base: Object,
    scratch: &Path,
    progress: Progress<'_>,
) -> Result<Store, Error> {
    bucket.body(base.name()).await?;
    let (sender, parts) = mpsc::channel(1);
    let source = Arc::new(PartReader(Mutex::new((parts, Bytes::new()))));
    let snapshot = SnapshotRef { at: base.to.index, bytes: base.base_bytes(), source };
    let (files, name) = (Files::scratch(scratch), bucket.full_name(&base.name()));
    let decoding = tokio::task::spawn_blocking(move || {
        let mut store = Store::new();
        store.keep_values_in(files);
        store.restore(&snapshot).map_err(|why| Error::damaged(&name, why))?;
        match Position::of(&store, base.to.time).matches(&base.to) {
            true => Ok(store),
            false => Err(Error::damaged(&name, "it holds another state than its name says")),
        }
    });
    let mut parts = stream::iter(base.parts()).map(|name| bucket.body(name)).buffered(PARTS_MAX);
    let mut done = 0;
    while let Some(part) = parts.try_next().await? {
        done += part.len() as u64;
        if sender.send(part).await.is_err() {
            break;
        }
        progress("reading the base", done, base.base_bytes());
    }
    drop(sender);
    flatten(decoding.await)
}

/// The parts, and the unread rest of the last one. The store's decoder reads from front to back.
struct PartReader(Mutex<(mpsc::Receiver<Bytes>, Bytes)>);

impl SnapshotSource for PartReader {
    fn read_at(&self, _: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let (parts, rest) = &mut *self.0.lock();
        while !buffer.is_empty() {
            if rest.is_empty() {
                *rest = parts.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
            }
            let copied = buffer.write(rest)?;
            rest.advance(copied);
        }
        Ok(())
    }
}
