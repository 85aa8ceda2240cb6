//! The queue from the protocol's thread to the applier.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::{Condvar, Mutex};

use super::payload::Commands;
use super::replies::Replies;
use super::snapshot::{AppliedPart, SnapshotReader};
use crate::encoding::Format;
use crate::{Position, StateView};

/// Bytes of commands that wait for a library node's state machine; with more, it asks all nodes to
/// hold proposals back.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Bytes of such commands beyond which the node ignores its peers, and so falls behind them.
const LAGGING_BYTES_MAX: usize = 96 << 20;

/// Committed commands.
pub(crate) struct Committed {
    pub(crate) position: Position,
    pub(crate) commands: Commands,
    /// Set if this node has proposed them.
    pub(crate) replies: Option<Replies>,
}

/// A snapshot to continue from.
pub(crate) struct Restore {
    pub(crate) index: u64,
    pub(crate) applied: AppliedPart,
    pub(crate) state: Option<SnapshotReader>,
}

/// Why the state is captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To replace the log.
    Snapshot(Format),
    /// For a peer or a backup.
    Copy,
    Comparison,
}

/// The state between two jobs.
pub(crate) struct Capture {
    pub(crate) applied: AppliedPart,
    /// `None` if the state machine has synced its files instead.
    pub(crate) view: Option<Box<dyn StateView>>,
}

pub(crate) enum Job {
    Apply(Committed),
    Restore(Box<Restore>),
    Capture(Purpose, Box<dyn FnOnce(Result<Capture, String>) + Send>),
    /// The jobs so far have all commands that were committed before this node started.
    CaughtUp,
}

/// How far the applier has come.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    /// Jobs since the start.
    pub(crate) pushed: u64,
    pub(crate) done: u64,
    /// The index up to which the log is applied.
    pub(crate) applied: u64,
    pub(crate) is_closed: bool,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The applier may take so many of them. The others may still get their [`Replies`].
    released: usize,
    /// The index of the log that the released ones lead to.
    released_index: u64,
    progress: Progress,
}

/// Only one thread pushes, and one takes.
#[derive(Default)]
pub(crate) struct Jobs {
    queue: Mutex<Queue>,
    work: Condvar,
    load: AtomicUsize,
}

impl Jobs {
    pub(crate) fn push(&self, job: Job) {
        let mut queue = self.queue.lock();
        queue.progress.pushed += 1;
        if queue.progress.is_closed {
            return;
        }
        if let Job::Apply(committed) = &job {
            self.load.fetch_add(committed.commands.load(), Relaxed);
        }
        queue.jobs.push_back(job);
    }

    /// Names the receivers of the replies to the commands that were just pushed.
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
        (queue.released, queue.released_index) = (queue.jobs.len(), index);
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

    pub(crate) fn take_if(&self, is_wanted: impl FnOnce(&Job) -> bool) -> Option<Job> {
        let mut queue = self.queue.lock();
        let left = queue.released.checked_sub(1)?;
        let job = queue.jobs.pop_front_if(|job| is_wanted(job))?;
        queue.released = left;
        if let Job::Apply(committed) = &job {
            self.load.fetch_sub(committed.commands.load(), Relaxed);
        }
        Some(job)
    }

    /// So many of the taken jobs are done.
    pub(crate) fn finish(&self, count: usize) {
        let mut queue = self.queue.lock();
        queue.progress.done += count as u64;
        queue.progress.applied = match queue.jobs.front() {
            _ if queue.released == 0 && !queue.progress.is_closed => queue.released_index,
            Some(Job::Apply(next)) => next.position.index - 1,
            _ => queue.progress.applied,
        };
    }

    /// Drops all present and future jobs.
    pub(crate) fn close(&self) {
        let mut queue = self.queue.lock();
        (queue.progress.is_closed, queue.released) = (true, 0);
        let _dropped_after_the_lock = std::mem::take(&mut queue.jobs);
        drop(queue);
        self.work.notify_one();
    }

    pub(crate) fn progress(&self) -> Progress {
        self.queue.lock().progress
    }

    /// The memory of the waiting commands.
    pub(crate) fn load(&self) -> usize {
        self.load.load(Relaxed)
    }

    pub(crate) fn is_congested(&self) -> bool {
        self.load() > BACKLOG_BYTES_MAX
    }

    pub(crate) fn is_full(&self) -> bool {
        self.load() > LAGGING_BYTES_MAX
    }
}
