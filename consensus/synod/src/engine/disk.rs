//! The member's disk threads: one owns the log, one writes snapshots.
//!
//! The log's thread takes everything queued, encodes it, and makes it durable with one write and one sync (group
//! commit). Then it reports the durable position to the node, and sends the messages that had to wait for that. One
//! sync is in flight at a time, and records that arrive meanwhile form the next batch. Snapshots have their own thread,
//! so that a sync never waits for one.
//!
//! A failed write or sync is final (see [`synod_wal::LogError::is_fatal`]): the thread reports it and ends, and nothing
//! is acknowledged any more. A snapshot without enough disk space is reported, and retried when the next one is due.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod_core::{Frozen, Index, Lsn, NodeId, Wire};
use synod_net::{Histogram, priority};
use synod_node::DiskEvent;
use synod_replica::{Piece, TransferId};
use synod_wal::{Incoming, LogError, OutlinedLog, Snapshots, Superseded};

use super::applied::AppliedFile;
use super::inbox::{Event, Inbox};
use super::queue::{Queue, Woken};

/// Bytes of records that are collected for one sync.
const UNSYNCED_BYTES_MAX: usize = 64 << 20;
/// After this idle time, the log writes the proof that its last batch was durable.
const IDLE: Duration = Duration::from_millis(300);

/// The niceness of the snapshot thread. Clients should not wait for a snapshot, but the log grows until it is saved;
/// this niceness leaves the thread a quarter of a contended core.
const SAVER_NICENESS: i32 = 5;

/// Sends a message that has waited for the disk.
type DeferredSend = Box<dyn FnOnce() + Send>;

/// A job for the log's thread.
enum LogJob<R> {
    Append {
        records: Vec<R>,
        upto: Lsn,
    },
    Checkpoint {
        at: Index,
        records: Vec<R>,
        upto: Lsn,
    },
    BeginCheckpoint,
    FinishCheckpoint {
        at: Index,
        records: Vec<R>,
    },
    /// Runs once everything before it is durable.
    Then(DeferredSend),
}

/// A job for the snapshot thread.
enum SnapshotJob<F> {
    Save {
        at: Index,
        frozen: F,
    },
    Stage(Piece),
    /// Deletes old files, which can take longer than a sync should wait.
    Remove(Superseded),
    /// Any other write that the event loop must not wait for.
    Run(Box<dyn FnOnce() + Send>),
}

/// The handle of both threads. Dropping it stops them without waiting.
pub(crate) struct DiskThreads<R, F> {
    log: Arc<Queue<LogJob<R>>>,
    /// Jobs to be passed to the log's thread by the next [`DiskThreads::begin`].
    gathered: Vec<LogJob<R>>,
    applied: Arc<AppliedFile>,
    snapshots: Arc<Queue<SnapshotJob<F>>>,
    threads: Vec<JoinHandle<()>>,
}

impl<R: Wire + Send + 'static, F: Frozen> DiskThreads<R, F> {
    /// Starts the threads of the member `name` for the files in `dirs`: those of the state and of the log.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub(crate) fn start<W: Send + 'static>(
        name: &str,
        dirs: Vec<PathBuf>,
        log: OutlinedLog<R>,
        applied: AppliedFile,
        inbox: Arc<Inbox<W>>,
        numbers: Arc<DiskNumbers>,
    ) -> std::io::Result<Self> {
        let applied = Arc::new(applied);
        let (log_queue, snapshot_queue) = (Arc::new(Queue::default()), Arc::new(Queue::default()));
        let snapshots = log.snapshots();
        let mut log_keeper = LogKeeper {
            log,
            applied: applied.clone(),
            dirs: dirs.into_iter().collect(),
            queue: log_queue.clone(),
            snapshots: snapshot_queue.clone(),
            inbox: inbox.clone(),
            numbers: numbers.clone(),
            durable: Lsn::ZERO,
            last_syncs: Default::default(),
        };
        log_keeper.measure();
        let panicked = inbox.clone();
        let mut saver = Saver { snapshots, queue: snapshot_queue.clone(), inbox, numbers, incoming: None };
        let thread = |role: &str| std::thread::Builder::new().name(format!("{role}-{name}"));
        let threads = vec![
            thread("log").spawn(guarded(panicked.clone(), move || log_keeper.run()))?,
            thread("snap").spawn(guarded(panicked, move || {
                priority::lower(SAVER_NICENESS);
                saver.run();
            }))?,
        ];
        Ok(DiskThreads { log: log_queue, gathered: Vec::new(), applied, snapshots: snapshot_queue, threads })
    }

    /// Appends records with the next [`DiskThreads::begin`]; `Durable(upto)` follows.
    pub(crate) fn append(&mut self, records: Vec<R>, upto: Lsn) {
        self.gathered.push(LogJob::Append { records, upto });
    }

    /// Records for a restart that the state machine has applied up to `at`, by records up to `written`.
    pub(crate) fn applied(&self, at: Index, written: Lsn) {
        self.applied.applied(at, written);
    }

    /// Runs `what` on the log's thread once everything appended so far is durable.
    pub(crate) fn then(&mut self, what: impl FnOnce() + Send + 'static) {
        self.gathered.push(LogJob::Then(Box::new(what)));
    }

    /// Truncates the log to the saved snapshot at `at`, with the next [`DiskThreads::begin`]; `Checkpointed(at, upto)`
    /// follows.
    pub(crate) fn checkpoint(&mut self, at: Index, records: Vec<R>, upto: Lsn) {
        self.gathered.push(LogJob::Checkpoint { at, records, upto });
    }

    /// Records appended from now on survive the truncation to the snapshot that is being taken.
    pub(crate) fn begin_checkpoint(&mut self) {
        self.gathered.push(LogJob::BeginCheckpoint);
    }

    /// Truncates the log to the saved snapshot at `at`; `records` replace everything before
    /// [`DiskThreads::begin_checkpoint`]. `Checkpointed(at, ..)` follows, if there is enough disk space.
    pub(crate) fn finish_checkpoint(&mut self, at: Index, records: Vec<R>) {
        self.gathered.push(LogJob::FinishCheckpoint { at, records });
    }

    /// Passes the collected jobs to the log's thread, with a single wake-up.
    pub(crate) fn begin(&mut self) {
        self.log.append(&mut self.gathered);
    }

    /// Writes a snapshot; `Saved` or `SaveFailed` follows.
    pub(crate) fn save(&self, at: Index, frozen: F) {
        self.snapshots.push(SnapshotJob::Save { at, frozen });
    }

    /// Writes a chunk of a peer's snapshot; `Staged`, `Installed` or `StageFailed` follows.
    pub(crate) fn stage(&self, piece: Piece) {
        self.snapshots.push(SnapshotJob::Stage(piece));
    }

    /// Runs `work` on the snapshot thread, in order.
    pub(crate) fn in_background(&self, work: impl FnOnce() + Send + 'static) {
        self.snapshots.push(SnapshotJob::Run(Box::new(work)));
    }

    /// Completes all jobs, then stops both threads.
    pub(crate) fn finish(mut self) {
        self.begin();
        self.log.close();
        self.snapshots.close();
        for thread in self.threads.drain(..) {
            // The panic hook has reported a panic already.
            let _ = thread.join();
        }
    }
}

impl<R, F> Drop for DiskThreads<R, F> {
    fn drop(&mut self) {
        self.log.close();
        self.snapshots.close();
    }
}

/// Runs a thread's work; a panic stops the member instead of blocking it forever.
pub(super) fn guarded<W>(inbox: Arc<Inbox<W>>, work: impl FnOnce()) -> impl FnOnce() {
    move || {
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).is_err() {
            let _ = inbox.push(Event::DiskFailed("its thread panicked".to_owned()));
        }
    }
}

/// Disk metrics.
#[derive(Debug)]
pub struct DiskNumbers {
    /// The duration of a write with its sync.
    pub log_sync: Histogram,
    /// The duration of saving a snapshot.
    pub snapshot_save: Histogram,
    /// Bytes written to the log.
    pub log_bytes: AtomicU64,
    /// Bytes of all files in the data directory, measured when the log is idle or truncated.
    pub directory_bytes: AtomicU64,
    /// The shortest of the last syncs, in microseconds: one slow sync does not make a slow disk.
    pub sync_micros: AtomicU64,
}

impl Default for DiskNumbers {
    fn default() -> Self {
        DiskNumbers {
            log_sync: Histogram::of_disk(),
            snapshot_save: Histogram::of_disk(),
            log_bytes: AtomicU64::new(0),
            directory_bytes: AtomicU64::new(0),
            sync_micros: AtomicU64::new(0),
        }
    }
}

/// The log's thread.
struct LogKeeper<R, F, W> {
    log: OutlinedLog<R>,
    applied: Arc<AppliedFile>,
    dirs: BTreeSet<PathBuf>,
    queue: Arc<Queue<LogJob<R>>>,
    snapshots: Arc<Queue<SnapshotJob<F>>>,
    inbox: Arc<Inbox<W>>,
    numbers: Arc<DiskNumbers>,
    /// The last durable record.
    durable: Lsn,
    last_syncs: [Duration; 3],
}

impl<R: Wire, F, W> LogKeeper<R, F, W> {
    fn run(&mut self) {
        let mut jobs = Vec::new();
        let mut marked = true;
        loop {
            let patience = (!marked).then_some(IDLE);
            let result = match self.queue.take(&mut jobs, patience) {
                Woken::Work => {
                    marked = false;
                    self.work(&mut jobs)
                }
                Woken::Idle => {
                    marked = true;
                    self.measure();
                    self.log.note_applied(self.applied.noted());
                    match self.log.mark() {
                        // The additional proof does not fit on the disk; nothing is lost without it.
                        Err(LogError::NoSpace { .. }) => Ok(()),
                        other => other,
                    }
                }
                Woken::Closed => {
                    self.log.note_applied(self.applied.noted());
                    if let Err(error) = self.log.close() {
                        tracing::error!(%error, "the log could not be closed cleanly");
                    }
                    self.applied.sync();
                    return;
                }
            };
            if let Err(error) = result {
                tracing::error!(%error, "the log has failed: no further writes will be acknowledged");
                let _ = self.inbox.push(Event::DiskFailed(error.to_string()));
                return;
            }
        }
    }

    fn work(&mut self, jobs: &mut Vec<LogJob<R>>) -> Result<(), LogError> {
        let mut reached = None;
        let mut promised = Vec::new();
        for job in jobs.drain(..) {
            match job {
                LogJob::BeginCheckpoint => match self.log.begin_checkpoint() {
                    Err(LogError::NoSpace { .. }) => {
                        tracing::warn!(
                            "not enough disk space to rotate the log; continuing with the current segment"
                        )
                    }
                    other => other?,
                },
                LogJob::FinishCheckpoint { at, records } => match self.log.finish_checkpoint(at, &records) {
                    Err(error @ LogError::NoSpace { .. }) => {
                        tracing::warn!(%error, "log rotation is postponed")
                    }
                    other => {
                        if let Some(superseded) = other? {
                            self.snapshots.push(SnapshotJob::Remove(superseded));
                            self.measure();
                            self.report(DiskEvent::Checkpointed(at, self.durable));
                        }
                    }
                },
                LogJob::Then(what) => promised.push(what),
                LogJob::Append { records, upto } => {
                    for record in &records {
                        self.log.append(record)?;
                    }
                    reached = Some(upto);
                    if self.log.pending_bytes() >= UNSYNCED_BYTES_MAX {
                        self.sync()?;
                        self.reached(upto, std::mem::take(&mut promised));
                        reached = None;
                    }
                }
                LogJob::Checkpoint { at, records, upto } => {
                    // It replaces everything appended before it, and makes its own records durable.
                    let superseded = self.log.checkpoint(at, &records)?;
                    self.snapshots.push(SnapshotJob::Remove(superseded));
                    self.measure();
                    self.note_durable(upto);
                    self.report(DiskEvent::Checkpointed(at, upto));
                    reached = None;
                }
            }
        }
        match reached {
            Some(upto) => {
                self.sync()?;
                self.reached(upto, promised);
            }
            None => promised.into_iter().for_each(|send| send()),
        }
        Ok(())
    }

    /// Every record up to `upto` is durable. The node hears it before the messages leave: otherwise their answers could
    /// overtake the report, and elect a candidate that does not know its own vote to be durable.
    fn reached(&mut self, upto: Lsn, promised: Vec<DeferredSend>) {
        if promised.is_empty() {
            // No message waits, so the note for a restart is ready before the node answers clients.
            self.note_durable(upto);
            return self.inbox.durable(upto);
        }
        self.inbox.durable(upto);
        promised.into_iter().for_each(|send| send());
        // Last, as it may write a file.
        self.note_durable(upto);
    }

    fn note_durable(&mut self, upto: Lsn) {
        self.durable = upto;
        self.applied.durable(upto, self.log.next_sequence());
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.numbers.log_bytes.fetch_add(self.log.pending_bytes() as u64, Ordering::Relaxed);
        self.log.note_applied(self.applied.noted());
        let started = Instant::now();
        self.log.sync()?;
        let (took, [_, second, third]) = (started.elapsed(), self.last_syncs);
        self.numbers.log_sync.observe(took);
        self.last_syncs = [second, third, took];
        self.numbers.sync_micros.store(took.min(second).min(third).as_micros() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Measures the size of the files. It is informative only, so unreadable files count as empty.
    fn measure(&self) {
        let entries = self.dirs.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let bytes =
            entries.filter_map(|entry| entry.metadata().ok()).filter(|it| it.is_file()).map(|it| it.len());
        self.numbers.directory_bytes.store(bytes.sum(), Ordering::Relaxed);
    }

    fn report(&self, notice: DiskEvent) {
        // The node may have ended.
        let _ = self.inbox.push(Event::Disk(notice));
    }
}

/// The snapshot thread.
struct Saver<F, W> {
    snapshots: Snapshots,
    queue: Arc<Queue<SnapshotJob<F>>>,
    inbox: Arc<Inbox<W>>,
    numbers: Arc<DiskNumbers>,
    /// The snapshot that a peer is sending.
    incoming: Option<(NodeId, TransferId, Incoming)>,
}

impl<F: Frozen, W> Saver<F, W> {
    fn run(&mut self) {
        let mut jobs = Vec::new();
        while let Woken::Work = self.queue.take(&mut jobs, None) {
            for job in jobs.drain(..) {
                let notice = match job {
                    SnapshotJob::Save { at, frozen } => self.save(at, frozen).unwrap_or_else(|error| {
                        tracing::error!(%error, "cannot save a snapshot; retrying");
                        DiskEvent::SaveFailed
                    }),
                    SnapshotJob::Stage(piece) => {
                        let (from, transfer) = (piece.from, piece.transfer);
                        self.stage(piece).unwrap_or_else(|error| {
                            tracing::error!(peer = %from, %error, "cannot receive a peer's snapshot");
                            self.incoming = None;
                            DiskEvent::StageFailed(from, transfer)
                        })
                    }
                    SnapshotJob::Run(work) => {
                        work();
                        continue;
                    }
                    SnapshotJob::Remove(superseded) => {
                        if let Err(error) = superseded.remove() {
                            tracing::warn!(%error, "cannot delete old files; they remain until the next start");
                        }
                        continue;
                    }
                };
                let _ = self.inbox.push(Event::Disk(notice));
            }
        }
    }

    fn save(&self, at: Index, frozen: F) -> std::io::Result<DiskEvent> {
        let started = Instant::now();
        let mut writer = self.snapshots.create(at)?;
        frozen.save(at, &mut writer)?;
        let file = writer.finish()?;
        self.numbers.snapshot_save.observe(started.elapsed());
        tracing::info!(
            index = at.0,
            bytes = file.bytes(),
            took_ms = started.elapsed().as_millis() as u64,
            "saved snapshot"
        );
        Ok(DiskEvent::Saved(file.to_ref()))
    }

    fn stage(&mut self, piece: Piece) -> Result<DiskEvent, LogError> {
        let (from, transfer) = (piece.from, piece.transfer);
        if piece.offset == 0 {
            self.incoming = None;
            self.incoming = Some((from, transfer, self.snapshots.receive(piece.at, piece.total)?));
        }
        let current = self.incoming.take_if(|(who, which, _)| *who == from && *which == transfer);
        let Some((_, _, mut incoming)) = current else {
            let what = "a chunk arrived without the start of its snapshot".to_owned();
            return Err(LogError::NotAsSent { at: piece.at, what });
        };
        incoming.append(piece.offset, &piece.data)?;
        match piece.sum {
            Some(sum) => {
                let file = incoming.finish(sum)?;
                tracing::info!(index = piece.at.0, bytes = file.bytes(), %from, "received a peer's snapshot");
                Ok(DiskEvent::Installed(from, transfer, file.to_ref()))
            }
            None => {
                let upto = incoming.received();
                self.incoming = Some((from, transfer, incoming));
                Ok(DiskEvent::Staged(from, transfer, upto))
            }
        }
    }
}

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;
