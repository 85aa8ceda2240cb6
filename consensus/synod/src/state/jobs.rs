//! The queue from the protocol's thread to the applier.
//!
//! A job passes four steps. The protocol's thread *pushes* it, and *releases* it at the end of that
//! iteration of the event loop. The applier then *takes* and *finishes* it. The release is a step
//! of its own because the receivers of the replies are attached after the push.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::{Condvar, Mutex};

use super::initial::InitialState;
use super::origin::Origin;
use super::payload::Commands;
use super::position::Position;
use super::replies::Replies;
use super::snapshot::{AppliedPart, SnapshotReader};
use crate::{Cause, StateView};

/// Bytes of commands that wait for a library node's state machine; with more, it asks all nodes to
/// hold proposals back.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Bytes of commands that wait for a library node's state machine, beyond which the node ignores
/// its peers, and so falls behind them.
const LAGGING_BYTES_MAX: usize = 96 << 20;
/// Bytes of commands that wait for a library leader's state machine, beyond which it hands over at
/// once.
const LEADER_BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The commands of one committed proposal.
pub(crate) struct CommittedProposal {
    pub(crate) position: Position,
    pub(crate) commands: Commands,
    /// The channel to the waiting callers; set only on the node that has proposed the commands.
    pub(crate) replies: Option<Replies>,
}

/// A snapshot to continue from.
pub(crate) struct Restore {
    /// The last log index that the snapshot replaces.
    pub(crate) index: u64,
    pub(crate) applied: AppliedPart,
    /// The application's state, or `None` if that is only in the state machine's own files.
    pub(crate) state: Option<SnapshotReader>,
    /// The identity of the cluster's history, if it has one yet.
    pub(crate) history: Option<u64>,
}

/// Why the state is captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To replace the log.
    Snapshot,
    /// For a peer or a backup.
    Copy,
    /// For a digest that is compared with the digests of the other nodes.
    Comparison,
}

/// The state between two jobs.
pub(crate) struct Capture {
    pub(crate) applied: AppliedPart,
    /// `None` if the state machine has synced its files instead.
    pub(crate) view: Option<Box<dyn StateView>>,
}

/// Work for the applier, which does it in the order of the log.
pub(crate) enum Job {
    Apply(CommittedProposal),
    Restore(Box<Restore>),
    /// A member has published this origin. Files that belong to no cluster yet must match it.
    CheckOrigin(Origin),
    /// A state machine in memory must begin with this state.
    Initialize(InitialState),
    /// The log has another member's initial state in place of this member's import.
    RefuseImport,
    /// The cluster's history has this identity. Files that name a history must name this one.
    CheckHistory(u64),
    /// The [guards](super::guards) begin.
    EnableGuards,
    /// Captures the state, and passes it to the function on the applier's thread.
    Capture(Purpose, Box<dyn FnOnce(Result<Capture, Cause>) + Send>),
    /// The jobs so far have all commands that were committed before this node started.
    CaughtUp,
}

/// How far the applier has come.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The number of jobs that were pushed since the start.
    pub(crate) pushed: u64,
    /// The number of jobs that are finished.
    pub(crate) done: u64,
    /// The index up to which the log is applied.
    pub(crate) applied: u64,
    /// The index of the last proposal that the applier has taken.
    pub(crate) taken: u64,
    pub(crate) is_closed: bool,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The number of jobs at the front that the applier may take. The others may still get their
    /// [`Replies`].
    released: usize,
    /// The log index that is applied once all released jobs are done.
    released_index: u64,
    progress: Progress,
}

/// The job queue. Only one thread pushes, and only one takes.
#[derive(Default)]
pub(crate) struct Jobs {
    queue: Mutex<Queue>,
    work: Condvar,
    /// The memory of the waiting commands, in bytes.
    load: AtomicUsize,
    /// The bytes by which a simulated node's backlog counts as longer than it is.
    simulated_load: AtomicUsize,
    /// The number of requests that the applier's sessions have recorded, for new request IDs.
    pub(crate) recorded_requests: AtomicU64,
}

impl Jobs {
    /// Adds a job, which the applier sees after the next [`Jobs::release`].
    pub(crate) fn push(&self, job: Job) {
        let mut queue = self.queue.lock();
        // A dropped job counts too, so that a read which waits for all pushed jobs cannot succeed
        // without it.
        queue.progress.pushed += 1;
        if queue.progress.is_closed {
            return;
        }
        if let Job::Apply(committed) = &job {
            self.load.fetch_add(committed.commands.load(), Relaxed);
        }
        queue.jobs.push_back(job);
    }

    /// Adds the channel for the replies to the job that was just pushed. Call it before the next
    /// push or release.
    pub(crate) fn attach(&self, replies: Replies) {
        let mut queue = self.queue.lock();
        assert!(
            queue.released < queue.jobs.len() || queue.progress.is_closed,
            "they are not released yet"
        );
        if let Some(Job::Apply(committed)) = queue.jobs.back_mut() {
            committed.replies = Some(replies);
        }
    }

    /// Passes all jobs to the applier; they cover the log up to `index`.
    pub(crate) fn release(&self, index: u64) {
        let mut queue = self.queue.lock();
        let has_news = queue.released < queue.jobs.len();
        queue.released = queue.jobs.len();
        queue.released_index = index;
        // Entries without commands of the application need no job, but advance the applied index.
        if queue.progress.done == queue.progress.pushed {
            queue.progress.applied = index;
        }
        drop(queue);
        if has_news {
            self.work.notify_one();
        }
    }

    /// Waits for a job; false once the queue is closed.
    pub(crate) fn wait(&self) -> bool {
        let mut queue = self.queue.lock();
        self.work.wait_while(&mut queue, |queue| queue.released == 0 && !queue.progress.is_closed);
        !queue.progress.is_closed
    }

    /// Takes the next released job, without waiting.
    pub(crate) fn take(&self) -> Option<Job> {
        self.take_if(|_job| true)
    }

    /// Takes the next released job if `is_wanted` accepts it.
    pub(crate) fn take_if(&self, is_wanted: impl FnOnce(&Job) -> bool) -> Option<Job> {
        let mut queue = self.queue.lock();
        let left = queue.released.checked_sub(1)?;
        let job = queue.jobs.pop_front_if(|job| is_wanted(job))?;
        queue.released = left;
        if let Job::Apply(committed) = &job {
            self.load.fetch_sub(committed.commands.load(), Relaxed);
            queue.progress.taken = committed.position.index;
        }
        Some(job)
    }

    /// Marks `count` taken jobs as done, and advances the applied index.
    pub(crate) fn finish(&self, count: usize) {
        let mut queue = self.queue.lock();
        queue.progress.done += count as u64;
        if queue.released == 0 && !queue.progress.is_closed {
            queue.progress.applied = queue.released_index;
        } else if let Some(Job::Apply(next)) = queue.jobs.front() {
            // One log entry can hold several jobs, so only the entries before the next job are
            // complete.
            let applied = next.position.index - 1;
            queue.progress.applied = applied;
        }
    }

    /// Drops all present and future jobs.
    pub(crate) fn close(&self) {
        let mut queue = self.queue.lock();
        queue.progress.is_closed = true;
        queue.released = 0;
        let _dropped_after_the_lock = std::mem::take(&mut queue.jobs);
        drop(queue);
        self.work.notify_one();
    }

    pub(crate) fn progress(&self) -> Progress {
        self.queue.lock().progress
    }

    /// The memory of the waiting commands, in bytes.
    pub(crate) fn load(&self) -> usize {
        self.load.load(Relaxed) + self.simulated_load.load(Relaxed)
    }

    /// Lets the simulator reach the limits of the backlog with a few small commands.
    #[cfg(feature = "sim")]
    pub(crate) fn set_simulated_load(&self, bytes: usize) {
        self.simulated_load.store(bytes, Relaxed);
    }

    /// Whether the applier is so far behind that new proposals should be held back.
    pub(crate) fn is_congested(&self) -> bool {
        self.load() > BACKLOG_BYTES_MAX
    }

    /// Whether the applier is so far behind that a leader must hand over while it still can.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.load() > LEADER_BACKLOG_BYTES_MAX
    }

    /// Whether the applier is so far behind that the node must ignore its peers, to limit its
    /// memory.
    pub(crate) fn is_full(&self) -> bool {
        self.load() > LAGGING_BYTES_MAX
    }
}
