//! A job queue for one thread; a push wakes the thread only if it sleeps.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A queue with any number of producers and one consumer.
pub(super) struct Queue<T> {
    state: Mutex<State<T>>,
    work: Condvar,
}

struct State<T> {
    jobs: Vec<T>,
    asleep: bool,
    /// Whether the consumer is to wake up even without a job.
    nudged: bool,
    closed: bool,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let state = State { jobs: Vec::new(), asleep: false, nudged: false, closed: false };
        Queue { state: Mutex::new(state), work: Condvar::new() }
    }
}

/// The result of a wait.
pub(super) enum WaitOutcome {
    /// There are jobs.
    Work,
    /// There is no job, but [`Queue::nudge`] was called.
    Nudged,
    /// The wait timed out.
    Idle,
    /// The queue is closed.
    Closed,
}

impl<T> Queue<T> {
    pub(super) fn push(&self, job: T) {
        self.append(&mut vec![job]);
    }

    /// Moves all of `jobs` into the queue.
    pub(super) fn append(&self, jobs: &mut Vec<T>) {
        if jobs.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        state.jobs.append(jobs);
        let asleep = state.asleep;
        // The woken thread needs the lock.
        drop(state);
        if asleep {
            self.work.notify_one();
        }
    }

    /// Ends the consumer's present or next wait.
    pub(super) fn nudge(&self) {
        let mut state = self.state.lock();
        state.nudged = true;
        let asleep = state.asleep;
        drop(state);
        if asleep {
            self.work.notify_one();
        }
    }

    /// Whether no more jobs will come.
    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.work.notify_one();
    }

    /// Waits for jobs, and moves all of them into the empty `jobs`. A closed queue still delivers
    /// the jobs that it holds.
    pub(super) fn take(&self, jobs: &mut Vec<T>, timeout: Option<Duration>) -> WaitOutcome {
        let mut state = self.state.lock();
        while state.jobs.is_empty() {
            if state.closed {
                return WaitOutcome::Closed;
            }
            if std::mem::take(&mut state.nudged) {
                return WaitOutcome::Nudged;
            }
            state.asleep = true;
            let idle = match timeout {
                Some(timeout) => self.work.wait_for(&mut state, timeout).timed_out(),
                None => {
                    self.work.wait(&mut state);
                    false
                }
            };
            state.asleep = false;
            if idle && state.jobs.is_empty() && !state.closed {
                return WaitOutcome::Idle;
            }
        }
        state.nudged = false;
        std::mem::swap(&mut state.jobs, jobs);
        WaitOutcome::Work
    }
}
