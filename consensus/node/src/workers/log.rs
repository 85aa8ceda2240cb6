//! The log worker: group commit, checkpoints, and waiting on a full disk.
//!
//! All queued records become one batch, with one write and one sync. Then the worker reports the
//! durable position, and sends the messages that had to wait for it. One batch is in flight at a
//! time.
//!
//! A *checkpoint* replaces the log's older records by a few records above a snapshot. That happens
//! either in one job, or in two: a *rotation* to a new segment when the snapshot is taken, and a
//! *truncation* of the older segments once it is saved.

use std::collections::VecDeque;

use synod_core::{Encode, Index, Lsn};
use synod_wal::{Log, LogError, OutlinedLog, Superseded};

use crate::DiskEvent;

/// Bytes of records that are collected for one sync.
const UNSYNCED_BYTES_MAX: usize = 64 << 20;
/// Jobs and messages that wait on a full disk; further messages are dropped, and protocols send
/// again what matters.
const WAITING_MESSAGES_MAX: usize = 4096;

/// Sends a message that has waited for the disk.
type DeferredSend = Box<dyn FnOnce() + Send>;

/// A job of the log worker: see [`synod_replica::Io`].
pub enum LogJob<R> {
    /// Appends records, the last of which has this number.
    Append(Vec<R>, Lsn),
    /// Replaces all records up to the `Lsn` by the given records, above the snapshot at the
    /// `Index`.
    Checkpoint(Index, Vec<R>, Lsn),
    /// Later records survive the truncation to the snapshot that is being taken.
    BeginCheckpoint,
    /// Replaces the log before [`LogJob::BeginCheckpoint`] by these records, above the snapshot at
    /// this index.
    FinishCheckpoint(Index, Vec<R>),
    /// Sends a message once everything before it is durable.
    Then(DeferredSend),
}

/// What the host does after [`LogWorker::start`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Waits for jobs.
    Idle,
    /// Calls [`LogWorker::finish`].
    Busy,
    /// Calls [`LogWorker::start`] again after a pause: the disk is full.
    NoRoom,
}

/// A durable change of the log, for metrics and oracles.
#[derive(Clone, Copy, Debug)]
pub enum LogProgress {
    /// A batch of so many records was synced.
    Batch(usize),
    /// A mark was written after the last batch. It proves that the batch was synced, so recovery
    /// does not mistake later damage for a torn write.
    Mark,
    /// A checkpoint was begun.
    Rotation,
    /// So many records, above this snapshot, have replaced those before the rotation.
    Truncation(Index, usize),
    /// So many records, above this snapshot, have replaced all others.
    Replacement(Index, usize),
}

/// The environment of the log worker.
pub trait LogHost {
    /// Passes an event to the node.
    fn report(&mut self, event: DiskEvent);
    /// Deletes old files, which can take longer than a sync should wait.
    fn remove(&mut self, files: Superseded);
    /// The applied index in the present [`AppliedNote`](super::AppliedNote).
    fn applied(&self) -> Index;
    /// See [`AppliedTracker::durable`](super::AppliedTracker::durable).
    fn durable(&mut self, upto: Lsn, sequence: u64);
    /// Reports a durable change of the log, which needs no action.
    fn progress(&mut self, progress: LogProgress);
}

/// The records that the log has been given since its last sync.
#[derive(Clone, Copy)]
struct UnsyncedBatch {
    last: Lsn,
    records: usize,
}

/// The owner of a member's log.
pub struct LogWorker<R> {
    log: OutlinedLog<R>,
    jobs: VecDeque<LogJob<R>>,
    batch: Option<UnsyncedBatch>,
    /// The messages that wait until `batch` is durable.
    promised: Vec<DeferredSend>,
    /// The snapshot index and the records of a `FinishCheckpoint` job, until there is room for
    /// them.
    postponed: Option<(Index, Vec<R>)>,
    durable: Lsn,
    is_busy: bool,
    /// Whether the node was last notified of a full disk.
    is_full: bool,
}

impl<R: Encode> LogWorker<R> {
    /// Continues an open log.
    #[must_use]
    pub fn new(log: OutlinedLog<R>) -> LogWorker<R> {
        LogWorker {
            log,
            jobs: VecDeque::new(),
            batch: None,
            promised: Vec::new(),
            postponed: None,
            durable: Lsn::ZERO,
            is_busy: false,
            is_full: false,
        }
    }

    /// The log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Queues all of `jobs`.
    pub fn queue(&mut self, jobs: &mut Vec<LogJob<R>>) {
        if self.is_full && self.jobs.len() + self.promised.len() >= WAITING_MESSAGES_MAX {
            jobs.retain(|job| !matches!(job, LogJob::Then(_)));
        }
        self.jobs.extend(jobs.drain(..));
    }

    /// The jobs that have not begun.
    #[must_use]
    pub fn queued(&self) -> &VecDeque<LogJob<R>> {
        &self.jobs
    }

    /// Whether [`LogWorker::finish`] is due.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Whether every job is done.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty() && self.batch.is_none()
    }

    /// Begins the next step. For records, it writes their batch without a sync.
    ///
    /// # Errors
    /// If the log has failed.
    pub fn start(&mut self, host: &mut impl LogHost) -> Result<Step, LogError> {
        assert!(!self.is_busy, "one step is in flight at a time");
        self.gather()?;
        if self.batch.is_some() {
            self.log.note_applied(host.applied());
            match self.log.write() {
                Err(error @ LogError::NoSpace { .. }) => {
                    self.wait_for_room(&error, host);
                    return self.make_room(host);
                }
                written => written?,
            }
        } else if self.jobs.is_empty() {
            return Ok(Step::Idle);
        } else if self.is_full {
            return self.make_room(host);
        }
        self.is_busy = true;
        Ok(Step::Busy)
    }

    /// Gives the log the records at the front of the queue, up to the next checkpoint job. A
    /// message among them waits for the batch, or is sent at once if no record precedes it.
    fn gather(&mut self) -> Result<(), LogError> {
        while self.log.pending_bytes() < UNSYNCED_BYTES_MAX {
            let job =
                self.jobs.pop_front_if(|job| matches!(job, LogJob::Append(..) | LogJob::Then(_)));
            match job {
                Some(LogJob::Append(records, upto)) => {
                    let before =
                        self.batch.unwrap_or(UnsyncedBatch { last: self.durable, records: 0 });
                    assert!(upto >= before.last, "records are appended in order");
                    for record in &records {
                        self.log.append(record)?;
                    }
                    self.batch =
                        Some(UnsyncedBatch { last: upto, records: before.records + records.len() });
                }
                Some(LogJob::Then(send)) if self.batch.is_some() => self.promised.push(send),
                Some(LogJob::Then(send)) => send(),
                _ => break,
            }
        }
        Ok(())
    }

    /// Completes the step: syncs the batch, or does one job of a checkpoint.
    ///
    /// # Errors
    /// If the log has failed.
    pub fn finish(&mut self, host: &mut impl LogHost) -> Result<(), LogError> {
        assert!(self.is_busy, "a step was started");
        self.is_busy = false;
        if let Some(UnsyncedBatch { last, records }) = self.batch.take() {
            self.log.sync_written()?;
            host.progress(LogProgress::Batch(records));
            self.confirm(last, DiskEvent::Durable(last), host);
            return Ok(());
        }
        self.log.note_applied(host.applied());
        // A whole checkpoint stays in the queue until it has succeeded: the disk may be full.
        match self.jobs.pop_front_if(|job| !matches!(job, LogJob::Checkpoint(..))) {
            None => self.replace_log(0, host),
            Some(LogJob::BeginCheckpoint) => self.rotate(host),
            Some(LogJob::FinishCheckpoint(at, records)) => {
                self.postponed = Some((at, records));
                self.truncate(host)
            }
            Some(_) => unreachable!("records and messages were gathered"),
        }
    }

    /// For an idle moment: writes the proof that the last batch was durable, and retries a
    /// postponed truncation.
    ///
    /// # Errors
    /// If the log has failed.
    pub fn mark(&mut self, host: &mut impl LogHost) -> Result<(), LogError> {
        assert!(self.is_idle(), "a mark follows the last batch");
        self.log.note_applied(host.applied());
        self.truncate(host)?;
        match self.log.mark() {
            // Nothing is lost without the additional proof.
            Err(LogError::NoSpace { .. }) => Ok(()),
            marked => marked.map(|()| host.progress(LogProgress::Mark)),
        }
    }

    /// Closes the log for a planned stop. Jobs that wait for room are dropped: nothing of them was
    /// acknowledged.
    ///
    /// # Errors
    /// If the end cannot be recorded; the next start then treats the stop as a crash.
    pub fn close(mut self, host: &impl LogHost) -> Result<(), LogError> {
        self.log.note_applied(host.applied());
        self.log.close()
    }

    /// Notifies the node of a full disk, once.
    fn wait_for_room(&mut self, error: &LogError, host: &mut impl LogHost) {
        if !self.is_full {
            self.is_full = true;
            tracing::error!(%error, "the disk is full; this member is not ready, and continues when there is room");
            host.report(DiskEvent::LogFull);
        }
    }

    /// On a full disk, runs queued checkpoints ahead of the records that wait for room, because a
    /// checkpoint deletes files.
    fn make_room(&mut self, host: &mut impl LogHost) -> Result<Step, LogError> {
        let next =
            self.jobs.iter().position(|job| !matches!(job, LogJob::Append(..) | LogJob::Then(_)));
        // The end of a checkpoint may pass records and messages, but not its own beginning.
        if let Some(position) = next
            && let LogJob::FinishCheckpoint(at, records) = &mut self.jobs[position]
        {
            self.postponed = Some((*at, std::mem::take(records)));
            self.jobs.remove(position);
        }
        self.truncate(host)?;
        if let Some(position) =
            self.jobs.iter().position(|job| matches!(job, LogJob::Checkpoint(..)))
        {
            self.replace_log(position, host)?;
        }
        if self.is_full { Ok(Step::NoRoom) } else { self.start(host) }
    }

    /// Does the [`LogJob::Checkpoint`] at this position of the queue, which covers all jobs before
    /// it.
    fn replace_log(&mut self, position: usize, host: &mut impl LogHost) -> Result<(), LogError> {
        let LogJob::Checkpoint(at, ref records, upto) = self.jobs[position] else {
            unreachable!("the caller has found a checkpoint");
        };
        match self.log.checkpoint(at, records) {
            Err(error @ LogError::NoSpace { .. }) => {
                self.wait_for_room(&error, host);
                return Ok(());
            }
            superseded => host.remove(superseded?),
        }
        host.progress(LogProgress::Replacement(at, records.len()));
        self.batch = None;
        self.postponed = None;
        for job in self.jobs.drain(..=position) {
            if let LogJob::Then(send) = job {
                self.promised.push(send);
            }
        }
        self.confirm(upto, DiskEvent::Checkpointed(at, upto), host);
        Ok(())
    }

    /// Begins a checkpoint: later records go to a new segment.
    fn rotate(&mut self, host: &mut impl LogHost) -> Result<(), LogError> {
        // A postponed checkpoint would now replace records that it does not cover.
        self.postponed = None;
        match self.log.begin_checkpoint() {
            Err(LogError::NoSpace { .. }) => {
                tracing::warn!(
                    "not enough disk space to rotate the log; continuing with the current segment"
                );
                Ok(())
            }
            begun => begun.map(|()| host.progress(LogProgress::Rotation)),
        }
    }

    /// Finishes the checkpoint in `postponed`, if there is room for it.
    fn truncate(&mut self, host: &mut impl LogHost) -> Result<(), LogError> {
        let Some((at, records)) = self.postponed.take() else { return Ok(()) };
        match self.log.finish_checkpoint(at, &records) {
            Err(LogError::NoSpace { .. }) => self.postponed = Some((at, records)),
            Err(error) => return Err(error),
            // The log cannot finish this checkpoint, for example because the rotation has failed.
            // It keeps its records until the next checkpoint.
            Ok(None) => {}
            Ok(Some(superseded)) => {
                host.remove(superseded);
                host.progress(LogProgress::Truncation(at, records.len()));
                host.report(DiskEvent::Checkpointed(at, self.durable));
            }
        }
        Ok(())
    }

    /// Every record up to `upto` is durable. The node hears it before the messages leave: otherwise
    /// their answers could overtake the report, and elect a candidate that does not know its own
    /// vote to be durable.
    fn confirm(&mut self, upto: Lsn, event: DiskEvent, host: &mut impl LogHost) {
        assert!(upto >= self.durable, "the durable position never goes back");
        assert_eq!(self.log.pending_bytes(), 0, "only written records are confirmed");
        self.durable = upto;
        if self.is_full {
            self.is_full = false;
            tracing::info!("the disk has room again; the log continues");
            host.report(DiskEvent::LogHasRoom);
        }
        if self.promised.is_empty() {
            // No message waits, so the note for a restart is ready before the node answers clients.
            host.durable(upto, self.log.next_sequence());
            host.report(event);
            return;
        }
        host.report(event);
        for send in self.promised.drain(..) {
            send();
        }
        // The note may write a file, which must not delay the messages.
        host.durable(upto, self.log.next_sequence());
    }
}
