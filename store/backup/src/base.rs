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

use crate::bucket::size_in;
use crate::client::RETRY_MAX;
use crate::envelope::{Compression, Metadata};
use crate::health::Activity;
use crate::host::Entry;
use crate::names::{Kind, Object, PART_BYTES};
use crate::{Backup, Bucket, Error, Position, Progress};

/// Parts of a backup's base that are in flight.
const PARTS_MAX: usize = 3;
const RETRY: Duration = Duration::from_secs(2);

/// A base whose parts are all in the bucket.
#[derive(Clone)]
pub(crate) struct Base {
    pub(crate) object: Object,
    /// The ID of its key.
    pub(crate) key: Option<u64>,
    pub(crate) metadata: Metadata,
    /// Its own name and size, and then those of its parts.
    pub(crate) files: Vec<(String, u64)>,
}

impl Base {
    /// Reads its metadata, and checks it against a listing of the parts.
    pub(crate) async fn read(
        bucket: &Bucket,
        object: Object,
        parts: &[Entry],
    ) -> Result<Base, Error> {
        let envelope = bucket.get(&object.name()).await?;
        let mut files = vec![(object.name(), envelope.bytes)];
        for (number, name) in object.parts().enumerate() {
            let uploaded = envelope.metadata.part_bytes.get(number).copied();
            let bytes = bucket.check_size(&name, size_in(parts, &name), uploaded)?;
            files.push((name, bytes));
        }
        Ok(Base { object, key: envelope.key, metadata: envelope.metadata, files })
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.files.iter().map(|(_, bytes)| bytes).sum()
    }
}

/// Uploads a state as the base `object`, whose size is not known yet.
pub(crate) async fn upload(
    backup: &Backup,
    bucket: &Bucket,
    mut object: Object,
    mut metadata: Metadata,
    state: FrozenStore,
) -> Result<Base, Error> {
    let (size, mut files) = match upload_parts(backup, bucket, object, state).await {
        Ok(uploaded) => uploaded,
        Err(error) => {
            // Retention deletes what this cannot.
            let parts = bucket.list(&object.directory()).await.unwrap_or_default();
            let _ = bucket.delete(parts.into_iter().map(|it| it.name)).await;
            return Err(error);
        }
    };
    if let Kind::Base { bytes, .. } = &mut object.kind {
        *bytes = size;
    }
    files.sort();
    metadata.part_bytes = files.iter().map(|(_, bytes)| *bytes).collect();
    let sealed = bucket.seal(&object.name(), &metadata, &[], Compression::Usual);
    files.insert(0, put(backup, bucket, object.name(), sealed).await?);
    Ok(Base { object, key: bucket.key.as_ref().map(|key| key.id), metadata, files })
}

/// Returns the size of the state, and the names and sizes of its parts.
async fn upload_parts(
    backup: &Backup,
    bucket: &Bucket,
    base: Object,
    state: FrozenStore,
) -> Result<(u64, Vec<(String, u64)>), Error> {
    let ((sender, mut parts), (done, written)) =
        (mpsc::channel(backup.host.queue_capacity()), oneshot::channel());
    let mut writer =
        PartWriter { bucket: bucket.clone(), base, buffer: Vec::new(), bytes: 0, sender };
    backup.health.lock().base_bytes = Some(0);
    backup.host.spawn(Box::new(move || {
        let _ = done
            .send(state.write_to(&mut writer).and_then(|()| writer.send()).map(|()| writer.bytes));
    }))?;
    let uploads = stream::poll_fn(|context| parts.poll_recv(context))
        .map(|(name, part)| put(backup, bucket, name, part));
    let files = uploads.buffer_unordered(PARTS_MAX).try_collect().await?;
    let size = written.await.map_err(|_| Error::Panicked)?;
    Ok((
        size.map_err(|error| Error::Other(format!("cannot read the store for a base: {error}")))?,
        files,
    ))
}

/// Reports errors, but keeps trying: giving up would waste the parts that were uploaded.
async fn put(
    backup: &Backup,
    bucket: &Bucket,
    name: String,
    sealed: Bytes,
) -> Result<(String, u64), Error> {
    let started = backup.host.uptime();
    loop {
        let outcome = bucket.put(&name, &sealed).await;
        if let Some(bytes) = backup.record(Activity::Base, outcome.clone()) {
            let mut health = backup.health.lock();
            health.uploaded_bytes += bytes;
            *health.base_bytes.get_or_insert(0) += bytes;
        }
        if outcome.is_ok() || backup.host.uptime() - started >= RETRY_MAX {
            return Ok((name, outcome?));
        }
        backup.host.sleep(RETRY).await;
    }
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
        let sealed =
            self.bucket.seal(&name, &Metadata::default(), &self.buffer, Compression::Usual);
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
    let host = &bucket.client.host;
    let ((sender, parts), (decoded, store)) =
        (mpsc::channel(host.queue_capacity()), oneshot::channel());
    let source = Arc::new(PartReader(Mutex::new((parts, Bytes::new()))));
    let snapshot = SnapshotRef { at: base.to.index, bytes: base.base_bytes(), source };
    let (files, name) = (Files::scratch(scratch), bucket.full_name(&base.name()));
    let decode = move || {
        let mut store = Store::new();
        store.keep_values_in(files);
        store.restore(&snapshot).map_err(|why| Error::damaged(&name, why))?;
        match Position::of(&store, base.to.time).matches(&base.to) {
            true => Ok(store),
            false => Err(Error::damaged(&name, "it holds another state than its name says")),
        }
    };
    // It starts when the queue is full or has all parts, so that a host without threads can run it
    // inline.
    let mut decode = Some(move || drop(decoded.send(decode())));
    let mut start = || decode.take().map_or(Ok(()), |work| host.spawn(Box::new(work)));
    progress("reading the base", 0, base.base_bytes());
    let mut parts = stream::iter(base.parts()).map(|name| bucket.body(name)).buffered(PARTS_MAX);
    let mut done = 0;
    while let Some(part) = parts.try_next().await? {
        done += part.len() as u64;
        if sender.send(part).await.is_err() {
            break;
        }
        if sender.capacity() == 0 {
            start()?;
        }
        progress("reading the base", done, base.base_bytes());
    }
    drop(sender);
    start()?;
    store.await.map_err(|_| Error::Panicked)?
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
