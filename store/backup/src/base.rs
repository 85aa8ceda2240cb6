//! Streams a whole state into the bucket and out of it, a few parts at a time.
//!
//! A base is the store's snapshot, cut into parts, and one object that names it. That object is
//! uploaded last. So a leader that crashes during the upload leaves only parts, which no restore
//! mistakes for a base, and which the retention deletes.

use std::collections::VecDeque;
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
use zstd::stream::write::Encoder;

use crate::bucket::size_in;
use crate::client::RETRY_MAX;
use crate::envelope::{self, Compression, Metadata};
use crate::health::Activity;
use crate::host::Entry;
use crate::names::{Kind, Object, PART_BYTES};
use crate::{Backup, Bucket, Error, Position, Progress};

/// Parts of a backup's base that are in flight.
const PARTS_MAX: usize = 3;
/// After each so many bytes of a base, one more part may be in flight while the next is compressed.
/// So a small store needs memory for one part only, and a large store is uploaded quickly.
const BYTES_PER_PART_IN_FLIGHT: u64 = 64 << 20;
/// The pause before a failed upload is repeated.
const RETRY: Duration = Duration::from_secs(2);

/// The longest pause between failed bases that have uploaded parts in vain.
const WASTEFUL_PAUSE_MAX: Duration = Duration::from_secs(1800);
/// The longest pause between failed bases that have uploaded nothing, as during an outage of the
/// bucket.
const FREE_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The time in which no base is begun, because the last one has failed.
#[derive(Clone, Copy, Default)]
pub(crate) struct BasePause {
    /// The host's uptime at the end of the pause.
    pub(crate) until: Duration,
    duration: Duration,
}

impl BasePause {
    /// The pause after another failure, at the uptime `now`. It is twice as long as the last one.
    pub(crate) fn after_failure(self, now: Duration, wasted_bytes: u64) -> BasePause {
        let limit = if wasted_bytes > 0 { WASTEFUL_PAUSE_MAX } else { FREE_PAUSE_MAX };
        let duration = (self.duration * 2).clamp(RETRY, limit);
        BasePause { until: now + duration, duration }
    }
}

/// A base whose parts are all in the bucket.
#[derive(Clone)]
pub(crate) struct Base {
    pub(crate) object: Object,
    /// The ID of the key that the base is encrypted with; `None` if it is not encrypted.
    pub(crate) key: Option<u64>,
    pub(crate) metadata: Metadata,
    /// The base's own object, and then its parts in order.
    pub(crate) files: Vec<BaseFile>,
}

/// One of the objects that a base consists of.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BaseFile {
    pub(crate) name: String,
    /// The size in the bucket.
    pub(crate) bytes: u64,
}

impl Base {
    /// Reads a base's metadata, and checks that the listing `parts` has each part in its full size.
    pub(crate) async fn read(
        bucket: &Bucket,
        object: Object,
        parts: &[Entry],
    ) -> Result<Base, Error> {
        let envelope = bucket.get(&object.name()).await?;
        let mut files = vec![BaseFile { name: object.name(), bytes: envelope.bytes }];
        for (number, name) in object.parts().enumerate() {
            let uploaded = envelope.metadata.part_bytes.get(number).copied();
            let bytes = bucket.check_size(&name, size_in(parts, &name), uploaded)?;
            files.push(BaseFile { name, bytes });
        }
        Ok(Base { object, key: envelope.key, metadata: envelope.metadata, files })
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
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
            // If this cleanup fails as well, the retention deletes the parts later.
            let parts = bucket.list(&object.directory()).await.unwrap_or_default();
            let _ = bucket.delete(parts.into_iter().map(|part| part.name)).await;
            return Err(error);
        }
    };
    if let Kind::Base { bytes, .. } = &mut object.kind {
        *bytes = size;
    }
    // The uploads have finished in any order, and the names sort by the parts' numbers.
    files.sort();
    metadata.part_bytes = files.iter().map(|file| file.bytes).collect();
    let sealed = bucket.seal(&object.name(), &metadata, &[], Compression::Usual);
    files.insert(0, put(backup, bucket, object.name(), sealed).await?);
    Ok(Base { object, key: bucket.key.as_ref().map(|key| key.id), metadata, files })
}

/// Encodes a state on another thread, and uploads its parts as they come. Returns the size of the
/// state before compression, and the parts.
async fn upload_parts(
    backup: &Backup,
    bucket: &Bucket,
    base: Object,
    state: FrozenStore,
) -> Result<(u64, Vec<BaseFile>), Error> {
    let (sender, mut parts) = mpsc::channel(backup.host.queue_capacity());
    let (done, written) = oneshot::channel();
    let mut writer = PartWriter::new(bucket.clone(), base, sender);
    backup.health.lock().base_bytes = Some(0);
    backup.host.spawn(Box::new(move || {
        let outcome = state.write_to(&mut writer).and_then(|()| writer.send());
        let _ = done.send(outcome.map(|()| writer.bytes));
    }))?;
    let uploads = stream::poll_fn(|context| parts.poll_recv(context)).map(
        async |Part { name, sealed, uploading }| {
            let outcome = put(backup, bucket, name, sealed).await;
            drop(uploading);
            outcome
        },
    );
    let files = uploads.buffer_unordered(PARTS_MAX).try_collect().await?;
    let size = written.await.map_err(|_| Error::Panicked)?;
    let size =
        size.map_err(|error| Error::Other(format!("cannot read the store for a base: {error}")))?;
    Ok((size, files))
}

/// Uploads one file of a base. It reports errors, but keeps trying for [`RETRY_MAX`]: giving up
/// would waste the parts that were uploaded.
async fn put(
    backup: &Backup,
    bucket: &Bucket,
    name: String,
    sealed: Bytes,
) -> Result<BaseFile, Error> {
    let started = backup.host.uptime();
    loop {
        let outcome = bucket.put(&name, &sealed).await;
        if let Some(bytes) = backup.record(Activity::Part, outcome.clone()) {
            let mut health = backup.health.lock();
            health.uploaded_bytes += bytes;
            *health.base_bytes.get_or_insert(0) += bytes;
        }
        if outcome.is_ok() || backup.host.uptime() - started >= RETRY_MAX {
            return Ok(BaseFile { name, bytes: outcome? });
        }
        backup.host.sleep(RETRY).await;
    }
}

/// A compressed and encrypted part on its way to the bucket.
struct Part {
    name: String,
    sealed: Bytes,
    /// Nothing is sent: it is dropped when the upload has ended.
    uploading: oneshot::Sender<()>,
}

/// Cuts a snapshot into parts, which it compresses as their bytes come. It waits for earlier
/// uploads, so a slow bucket does not make the state pile up in memory.
struct PartWriter {
    bucket: Bucket,
    base: Object,
    /// The part in progress; `None` before its first byte.
    encoder: Option<Encoder<'static, Vec<u8>>>,
    /// The size of that part before compression.
    part_bytes: usize,
    /// The size before compression of all parts that were queued so far.
    bytes: u64,
    sender: mpsc::Sender<Part>,
    /// The ends of the uploads that may still be in flight, oldest first.
    uploads: VecDeque<oneshot::Receiver<()>>,
}

impl PartWriter {
    fn new(bucket: Bucket, base: Object, sender: mpsc::Sender<Part>) -> PartWriter {
        let uploads = VecDeque::new();
        PartWriter { bucket, base, encoder: None, part_bytes: 0, bytes: 0, sender, uploads }
    }

    /// Waits until few enough parts are in flight, and begins the next.
    fn begin_part(&mut self) -> io::Result<Encoder<'static, Vec<u8>>> {
        let for_size = PARTS_MAX.min((self.bytes / BYTES_PER_PART_IN_FLIGHT) as usize);
        // A host without threads cannot wait, and has a queue with room for all parts.
        let allowed = for_size.max(self.sender.max_capacity() - 1);
        while self.uploads.len() > allowed {
            let oldest = self.uploads.pop_front().expect("an upload is in flight");
            let _ended = oldest.blocking_recv();
        }
        Encoder::new(envelope::buffer_for(PART_BYTES), Compression::Usual as i32)
    }

    /// Encrypts and queues the part in progress.
    fn send(&mut self) -> io::Result<()> {
        let compressed = self.encoder.take().expect("a part is never empty").finish()?;
        let name = self.base.part(self.bytes / PART_BYTES as u64);
        let length = std::mem::take(&mut self.part_bytes) as u64;
        let sealed = envelope::seal_compressed(
            &self.bucket.full_name(&name),
            &Metadata::default(),
            compressed,
            length,
            self.bucket.key.as_ref(),
        );
        self.bytes += length;
        let (uploading, ended) = oneshot::channel();
        self.uploads.push_back(ended);
        let queued = self.sender.blocking_send(Part { name, sealed, uploading });
        queued.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        // A full part is sent only when more follows, so that the last part is never empty.
        if self.part_bytes == PART_BYTES {
            self.send()?;
        }
        let encoder = match self.encoder.take() {
            Some(encoder) => encoder,
            None => self.begin_part()?,
        };
        let length = bytes.len().min(PART_BYTES - self.part_bytes);
        self.encoder.insert(encoder).write_all(&bytes[..length])?;
        self.part_bytes += length;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a base into a new store, which keeps its long values in temporary files in the directory
/// `scratch`.
pub(crate) async fn download(
    bucket: &Bucket,
    base: Object,
    scratch: &Path,
    progress: Progress<'_>,
) -> Result<Store, Error> {
    // The body is empty, but opening it finds a wrong key before any part is downloaded.
    bucket.body(base.name()).await?;
    let host = &bucket.client.host;
    let (sender, parts) = mpsc::channel(host.queue_capacity());
    let (decoded, store) = oneshot::channel();
    let source = Arc::new(PartReader(Mutex::new(UnreadParts { parts, rest: Bytes::new() })));
    let snapshot = SnapshotRef { at: base.to.index, bytes: base.base_bytes(), source };
    let files = Files::scratch(scratch);
    let name = bucket.full_name(&base.name());
    let decode = move || {
        let mut store = Store::new();
        store.keep_values_in(files);
        store.restore(&snapshot).map_err(|why| Error::damaged(&name, why))?;
        if !Position::of(&store, base.to.time).matches(&base.to) {
            return Err(Error::damaged(&name, "it holds another state than its name says"));
        }
        Ok(store)
    };
    // The decoder starts only when the queue is full or has all parts. A host without threads runs
    // it inline, where it must never wait for a part.
    let mut decoder = Some(move || drop(decoded.send(decode())));
    let mut start_decoder_once = || match decoder.take() {
        Some(work) => host.spawn(Box::new(work)),
        None => Ok(()),
    };

    progress("reading the base", 0, base.base_bytes());
    let mut parts = stream::iter(base.parts()).map(|name| bucket.body(name)).buffered(PARTS_MAX);
    let mut done = 0;
    while let Some(part) = parts.try_next().await? {
        done += part.len() as u64;
        let Ok(()) = sender.send(part).await else {
            // The decoder has stopped, and its result says why.
            break;
        };
        if sender.capacity() == 0 {
            start_decoder_once()?;
        }
        progress("reading the base", done, base.base_bytes());
    }
    drop(sender);
    start_decoder_once()?;
    store.await.map_err(|_| Error::Panicked)?
}

/// Presents downloaded parts as a snapshot. It ignores offsets, because the store's decoder reads
/// from front to back.
struct PartReader(Mutex<UnreadParts>);

struct UnreadParts {
    parts: mpsc::Receiver<Bytes>,
    /// The unread end of the part that was received last.
    rest: Bytes,
}

impl SnapshotSource for PartReader {
    fn read_at(&self, _: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let UnreadParts { parts, rest } = &mut *self.0.lock();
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
