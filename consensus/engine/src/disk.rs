//! The member's disk threads, one for each of the [workers](synod_node::workers), with their queues
//! and metrics.
//!
//! The threads report each result to the event loop as a `DiskEvent`, such as `Durable` or `Saved`.
//! After a worker's fatal error, its thread reports the error and exits, and nothing is
//! acknowledged any more.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod_core::{Encode, Frozen, Index, Lsn, SnapshotRef};
use synod_net::{Histogram, priority, threads};
use synod_node::DiskEvent;
use synod_node::workers::{
    Intake, LogHost, LogJob, LogProgress, LogWorker, SnapshotJob, SnapshotWorker, Step,
};
use synod_replica::Piece;
use synod_wal::{Disk, LogError, OutlinedLog, Superseded};

use super::applied::{AppliedFile, AppliedProgress};
use super::inbox::{Event, Inbox};
use super::lent_snapshot;
use super::queue::{Queue, WaitOutcome};

/// The pause between two attempts to write to a full disk.
const ROOM_RETRY: Duration = Duration::from_millis(100);
/// After this idle time, the log writes the proof that its last batch was durable.
const IDLE: Duration = Duration::from_millis(300);
/// The shortest pause between two probes of an idle disk whose last syncs were slow.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a node that has failed waits for its disk threads; then it reports its failure without
/// them, and its data directory stays locked until they exit.
const JOIN_AFTER_FAILURE_MAX: Duration = Duration::from_secs(30);

/// The niceness of the snapshot thread. Clients should not wait for a snapshot, but the log grows
/// until it is saved; this niceness leaves the thread a quarter of a contended core.
const SAVER_NICENESS: i32 = 5;

/// A job for the snapshot thread.
enum BackgroundJob<F> {
    Snapshot(SnapshotJob<F>),
    /// Any other write that the event loop must not wait for.
    Run(Box<dyn FnOnce() + Send>),
}

/// The handle of the log's thread and the snapshot thread, for records `R` and frozen states `F`.
/// Dropping it stops the threads.
pub(crate) struct DiskThreads<R, F> {
    log: Arc<Queue<LogJob<R>>>,
    /// Jobs to be passed to the log's thread by the next [`DiskThreads::begin`].
    gathered: Vec<LogJob<R>>,
    applied: Arc<AppliedProgress>,
    snapshots: Arc<Queue<BackgroundJob<F>>>,
    threads: Vec<JoinHandle<()>>,
}

impl<R: Encode + Send + 'static, F: Frozen> DiskThreads<R, F> {
    /// Starts the threads of the member `name`. `dirs` are the directories whose size is reported
    /// in the metrics. An idle disk is probed until a sync takes at most `fast_sync_max`.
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
        fast_sync_max: Duration,
    ) -> std::io::Result<Self> {
        let progress = applied.progress();
        let log_queue = Arc::new(Queue::default());
        let snapshot_queue = Arc::new(Queue::default());
        let worker = SnapshotWorker::new(log.snapshots());
        let mut log_keeper = LogKeeper {
            applied,
            dirs: dirs.into_iter().collect(),
            snapshots: snapshot_queue.clone(),
            inbox: inbox.clone(),
            numbers: numbers.clone(),
            started: Instant::now(),
            last_syncs: Default::default(),
            fast_sync_max,
        };
        log_keeper.measure();
        let panicked = inbox.clone();
        let jobs = log_queue.clone();
        let mut saver = Saver { worker, queue: snapshot_queue.clone(), inbox, numbers };
        let thread = |role: &str| std::thread::Builder::new().name(format!("{role}-{name}"));
        let threads = vec![
            thread("log").spawn(guarded(panicked.clone(), move || {
                log_keeper.run(LogWorker::new(log), &jobs)
            }))?,
            thread("snap").spawn(guarded(panicked, move || {
                priority::lower(SAVER_NICENESS);
                saver.run();
            }))?,
        ];
        Ok(DiskThreads {
            log: log_queue,
            gathered: Vec::new(),
            applied: progress,
            snapshots: snapshot_queue,
            threads,
        })
    }

    /// Appends records with the next [`DiskThreads::begin`]; `Durable(upto)` follows.
    pub(crate) fn append(&mut self, records: Vec<R>, upto: Lsn) {
        self.gathered.push(LogJob::Append(records, upto));
    }

    /// Records for a restart that the state machine has applied up to `at`, once the log's records
    /// up to `written` are durable. Returns whether they are durable already: the index is then
    /// saved with the log's next job, or by [`DiskThreads::save_applied`].
    pub(crate) fn applied(&self, at: Index, written: Lsn) -> bool {
        self.applied.applied(at, written)
    }

    /// Wakes the log's thread to save the applied index.
    pub(crate) fn save_applied(&self) {
        self.log.nudge();
    }

    /// Runs `what` on the log's thread once everything appended so far is durable.
    pub(crate) fn then(&mut self, what: impl FnOnce() + Send + 'static) {
        self.gathered.push(LogJob::Then(Box::new(what)));
    }

    /// Truncates the log to the saved snapshot at `at`, with the next [`DiskThreads::begin`];
    /// `Checkpointed(at, upto)` follows.
    pub(crate) fn checkpoint(&mut self, at: Index, records: Vec<R>, upto: Lsn) {
        self.gathered.push(LogJob::Checkpoint(at, records, upto));
    }

    /// Records appended from now on survive the truncation to the snapshot that is being taken.
    pub(crate) fn begin_checkpoint(&mut self) {
        self.gathered.push(LogJob::BeginCheckpoint);
    }

    /// Truncates the log to the saved snapshot at `at`; `records` replace everything before
    /// [`DiskThreads::begin_checkpoint`]. `Checkpointed(at, ..)` follows, if there is enough disk
    /// space.
    pub(crate) fn finish_checkpoint(&mut self, at: Index, records: Vec<R>) {
        self.gathered.push(LogJob::FinishCheckpoint(at, records));
    }

    /// Passes the collected jobs to the log's thread, with a single wake-up. Returns whether there
    /// were any.
    pub(crate) fn begin(&mut self) -> bool {
        let has_jobs = !self.gathered.is_empty();
        self.log.append(&mut self.gathered);
        has_jobs
    }

    /// Writes a snapshot; `Saved` or `SaveFailed` follows.
    pub(crate) fn save(&self, at: Index, frozen: F) {
        self.snapshots.push(BackgroundJob::Snapshot(SnapshotJob::Save(at, frozen)));
    }

    /// Writes a chunk of a peer's snapshot; `Staged`, `Installed` or `StageFailed` follows.
    pub(crate) fn stage(&self, piece: Piece) {
        self.snapshots.push(BackgroundJob::Snapshot(SnapshotJob::Stage(piece)));
    }

    /// As [`DiskThreads::stage`], for the first chunk of a snapshot that goes to `intake`.
    pub(crate) fn convert(&self, piece: Piece, intake: Box<dyn Intake>) {
        self.snapshots.push(BackgroundJob::Snapshot(SnapshotJob::Convert(piece, intake)));
    }

    /// Deletes a peer's snapshot that was not needed.
    pub(crate) fn discard(&self, at: Index) {
        self.snapshots.push(BackgroundJob::Snapshot(SnapshotJob::Discard(at)));
    }

    /// Prepares the snapshot that the node starts from for the event loop.
    pub(crate) fn lend(&self, snapshot: SnapshotRef) -> SnapshotRef {
        lend(snapshot, &self.snapshots)
    }

    /// Runs `work` on the snapshot thread, in order.
    pub(crate) fn in_background(&self, work: impl FnOnce() + Send + 'static) {
        self.snapshots.push(BackgroundJob::Run(Box::new(work)));
    }

    /// Completes all jobs for which there is disk space, then stops both threads. A long snapshot
    /// can take any time, so the caller that has requested the stop sets the deadline.
    pub(crate) fn finish(mut self) {
        self.begin();
        self.close();
        for thread in self.threads.drain(..) {
            // The panic hook has reported a panic already.
            let _ = thread.join();
        }
    }

    /// As [`DiskThreads::finish`], but with a time limit: nobody has requested this stop, and a
    /// disk that hangs must not hide the failure.
    pub(crate) fn finish_after_failure(mut self) {
        self.begin();
        drop(self);
    }
}

impl<R, F> DiskThreads<R, F> {
    fn close(&self) {
        self.log.close();
        self.snapshots.close();
    }
}

impl<R, F> Drop for DiskThreads<R, F> {
    /// Waits for both threads, because they keep the data directory locked. Also after a failed
    /// start, the caller may open the directory again at once.
    fn drop(&mut self) {
        self.close();
        // A slow disk must not delay the stop that follows a panic.
        if std::thread::panicking() {
            return;
        }
        let deadline = Instant::now() + JOIN_AFTER_FAILURE_MAX;
        for thread in self.threads.drain(..) {
            if !threads::join_by(thread, deadline) {
                tracing::error!("a disk thread has not stopped in time; check the disk");
            }
        }
    }
}

/// Prepares a snapshot for the event loop: its file will be closed by the thread of `queue`.
fn lend<F: Frozen>(snapshot: SnapshotRef, queue: &Arc<Queue<BackgroundJob<F>>>) -> SnapshotRef {
    let queue = Arc::downgrade(queue);
    lent_snapshot::lend(snapshot, move |file| {
        // Without the queue the node has stopped, so the file is closed here.
        if let Some(queue) = queue.upgrade() {
            queue.push(BackgroundJob::Run(Box::new(|| drop(file))));
        }
    })
}

/// Runs a thread's work; a panic stops the member instead of blocking it forever.
pub(super) fn guarded<W>(inbox: Arc<Inbox<W>>, work: impl FnOnce()) -> impl FnOnce() {
    // Mutants are set for each thread, so the new thread must activate its creator's mutant.
    #[cfg(feature = "mutants")]
    let work = {
        let mutant = synod_wal::mutants::Mutant::ALL.iter().copied().find(|mutant| mutant.is_on());
        move || {
            synod_wal::mutants::Mutant::activate(mutant);
            work();
        }
    };
    move || {
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).is_err() {
            let _ = inbox.push(Event::DiskFailed("its thread panicked".into()));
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
    /// Snapshots that could not be saved.
    pub snapshot_failures: AtomicU64,
    /// Bytes written to the log.
    pub log_bytes: AtomicU64,
    /// Bytes of all files in the data directory, measured when the log is idle or truncated.
    pub directory_bytes: AtomicU64,
    /// The shortest of the last three syncs, in microseconds: one slow sync does not make a slow
    /// disk.
    pub sync_micros: AtomicU64,
}

impl Default for DiskNumbers {
    fn default() -> Self {
        DiskNumbers {
            log_sync: Histogram::of_disk(),
            snapshot_save: Histogram::of_disk(),
            snapshot_failures: AtomicU64::new(0),
            log_bytes: AtomicU64::new(0),
            directory_bytes: AtomicU64::new(0),
            sync_micros: AtomicU64::new(0),
        }
    }
}

/// The log's thread.
struct LogKeeper<F, W> {
    applied: AppliedFile,
    dirs: BTreeSet<PathBuf>,
    snapshots: Arc<Queue<BackgroundJob<F>>>,
    inbox: Arc<Inbox<W>>,
    numbers: Arc<DiskNumbers>,
    /// When the current step began.
    started: Instant,
    /// The durations of the last three batches or probes with their syncs, oldest first.
    last_syncs: [Duration; 3],
    fast_sync_max: Duration,
}

impl<F, W> LogKeeper<F, W> {
    fn run<R: Encode>(&mut self, mut worker: LogWorker<R>, queue: &Queue<LogJob<R>>) {
        if let Err(error) = self.drive(&mut worker, queue) {
            report_failure(&self.inbox, &error);
            return;
        }
        if let Err(error) = worker.close(self) {
            tracing::error!(%error, "the log could not be closed cleanly");
        }
        self.applied.sync();
    }

    /// Runs the log's jobs, until the queue is closed or the log fails.
    fn drive<R: Encode>(
        &mut self,
        worker: &mut LogWorker<R>,
        queue: &Queue<LogJob<R>>,
    ) -> Result<(), LogError> {
        let mut jobs = Vec::new();
        let mut timeout = None;
        let mut is_marked = false;
        loop {
            self.applied.save();
            match queue.take(&mut jobs, timeout) {
                WaitOutcome::Closed => return Ok(()),
                WaitOutcome::Nudged => continue,
                WaitOutcome::Idle if worker.is_idle() => {
                    if is_marked {
                        self.probe(&*worker.log().disk());
                    } else {
                        // No later batch proves that the last one was durable, so a mark does. One
                        // mark is enough until the next write.
                        self.measure();
                        worker.mark(self)?;
                        is_marked = true;
                    }
                    timeout = self.next_probe();
                    continue;
                }
                WaitOutcome::Work | WaitOutcome::Idle => worker.queue(&mut jobs),
            }
            is_marked = false;
            let mut has_room = true;
            while !worker.is_idle() {
                self.started = Instant::now();
                match worker.start(self)? {
                    Step::Idle => {}
                    Step::Busy => {
                        self.numbers
                            .log_bytes
                            .store(worker.log().statistics().bytes, Ordering::Relaxed);
                        worker.finish(self)?;
                    }
                    // A full disk must not block a shutdown. The unwritten records were never
                    // reported as durable.
                    Step::NoRoom if queue.is_closed() => return Ok(()),
                    Step::NoRoom => {
                        std::thread::sleep(ROOM_RETRY);
                        has_room = false;
                        break;
                    }
                }
            }
            timeout = if has_room {
                // A mark takes a sync, for which the next write may have to wait. So a slow disk
                // must be idle for longer.
                let last_sync = self.last_syncs[2];
                Some(IDLE.max(last_sync * 10))
            } else {
                // Only collect new jobs, and retry the write.
                Some(Duration::ZERO)
            };
        }
    }

    /// The shortest of the last syncs.
    fn sync_time(&self) -> Duration {
        self.last_syncs.into_iter().min().unwrap_or_default()
    }

    fn note_sync(&mut self, took: Duration) {
        let [_, second, third] = self.last_syncs;
        self.last_syncs = [second, third, took];
        self.numbers.sync_micros.store(self.sync_time().as_micros() as u64, Ordering::Relaxed);
    }

    /// The pause before an idle disk is probed; `None` if it is fast. Without probes, a slow moment
    /// would keep this member from leading until the next write.
    fn next_probe(&self) -> Option<Duration> {
        let sync_time = self.sync_time();
        // As after a mark, the next write may have to wait for the probe.
        (sync_time > self.fast_sync_max).then(|| PROBE_INTERVAL_MIN.max(sync_time * 10))
    }

    fn probe(&mut self, disk: &dyn Disk) {
        let started = Instant::now();
        // A failure says nothing about the speed. If it lasts, the log's next write reports it.
        if disk.probe().is_ok() {
            self.note_sync(started.elapsed());
        }
    }

    /// Measures the size of the files. It is informative only, so unreadable files count as empty.
    #[expect(clippy::disallowed_methods, reason = "only the start and the log's thread call it")]
    fn measure(&self) {
        let entries = self.dirs.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let bytes = entries
            .filter_map(|entry| entry.metadata().ok())
            .filter(|metadata| metadata.is_file())
            .map(|metadata| metadata.len());
        self.numbers.directory_bytes.store(bytes.sum(), Ordering::Relaxed);
    }
}

impl<F, W> LogHost for LogKeeper<F, W> {
    fn report(&mut self, event: DiskEvent) {
        match event {
            DiskEvent::Durable(upto) => self.inbox.durable(upto),
            // The node may have ended.
            event => _ = self.inbox.push(Event::Disk(event)),
        }
    }

    fn remove(&mut self, files: Superseded) {
        self.snapshots.push(BackgroundJob::Run(Box::new(|| {
            if let Err(error) = files.remove() {
                tracing::warn!(%error, "cannot delete old files; they remain until the next start");
            }
        })));
        self.measure();
    }

    fn applied(&self) -> Index {
        self.applied.noted()
    }

    fn durable(&mut self, upto: Lsn, sequence: u64) {
        self.applied.durable(upto, sequence);
    }

    fn progress(&mut self, progress: LogProgress) {
        let LogProgress::Batch(_) = progress else { return };
        let took = self.started.elapsed();
        self.numbers.log_sync.observe(took);
        self.note_sync(took);
    }
}

/// Logs a disk error, and has the event loop stop with it.
fn report_failure<W>(inbox: &Inbox<W>, error: &LogError) {
    tracing::error!(%error, "the log has failed: no further writes will be acknowledged");
    let _ = inbox.push(Event::DiskFailed(error.clone().into()));
}

/// The snapshot thread.
struct Saver<F, W> {
    worker: SnapshotWorker,
    queue: Arc<Queue<BackgroundJob<F>>>,
    inbox: Arc<Inbox<W>>,
    numbers: Arc<DiskNumbers>,
}

impl<F: Frozen, W> Saver<F, W> {
    fn run(&mut self) {
        let mut jobs = Vec::new();
        while let WaitOutcome::Work = self.queue.take(&mut jobs, None) {
            for job in jobs.drain(..) {
                let started = Instant::now();
                match job {
                    BackgroundJob::Run(work) => work(),
                    BackgroundJob::Snapshot(job) => match self.worker.run(job) {
                        Ok(None) => {}
                        Ok(Some(event)) => self.report(event, started.elapsed()),
                        Err(error) => {
                            report_failure(&self.inbox, &error);
                            return;
                        }
                    },
                }
            }
        }
    }

    /// Updates the metrics for a finished job, and passes its result to the event loop.
    fn report(&self, event: DiskEvent, took: Duration) {
        if let DiskEvent::Saved(snapshot) = &event {
            self.numbers.snapshot_save.observe(took);
            let took_ms = took.as_millis() as u64;
            tracing::info!(
                index = snapshot.at.0,
                bytes = snapshot.bytes,
                took_ms,
                "saved snapshot"
            );
        } else if matches!(event, DiskEvent::SaveFailed) {
            self.numbers.snapshot_failures.fetch_add(1, Ordering::Relaxed);
        }
        let event = match event {
            DiskEvent::Saved(snapshot) => DiskEvent::Saved(lend(snapshot, &self.queue)),
            DiskEvent::Installed(from, transfer, snapshot) => {
                DiskEvent::Installed(from, transfer, lend(snapshot, &self.queue))
            }
            other => other,
        };
        let _ = self.inbox.push(Event::Disk(event));
    }
}

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;
