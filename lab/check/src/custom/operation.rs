//! Operations with a user's own calls and replies, and a recorder that collects them from several
//! threads.
//!
//! Times only order the operations: one that completed before another was invoked must take effect
//! first. So any unit will do, and the recorder just counts events.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::history::{NEVER, Time};

/// One call of one process. Leave out calls that certainly had no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation<C, R> {
    /// The client that called.
    pub process: u64,
    /// The request, as the model's `step` receives it.
    pub call: C,
    /// When it was called. All times of a history must come from one monotonic clock.
    pub invoked: Time,
    /// The reply and its time; `None` if the outcome is unknown.
    pub answer: Option<(R, Time)>,
}

impl<C, R> Operation<C, R> {
    /// An operation that took effect between two times.
    pub fn answered(process: u64, call: C, reply: R, invoked: Time, completed: Time) -> Self {
        Operation { process, call, invoked, answer: Some((reply, completed)) }
    }

    /// An operation that timed out: it may take effect at any time after its call, or never.
    pub fn unanswered(process: u64, call: C, invoked: Time) -> Self {
        Operation { process, call, invoked, answer: None }
    }

    /// The reply, if there was one.
    pub fn reply(&self) -> Option<&R> {
        self.answer.as_ref().map(|(reply, _)| reply)
    }

    /// When the reply came, if there was one.
    pub fn completed(&self) -> Option<Time> {
        self.answer.as_ref().map(|(_, completed)| *completed)
    }
}

/// An operation that completes before it is invoked, or at [`NEVER`]. That is the greatest time,
/// and is reserved for operations without a reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "operation {index} is invoked at {invoked} and completes at {completed}; a completion must be at or after its \
     invocation and below {NEVER}: take all times from one monotonic clock"
)]
#[non_exhaustive]
pub struct InvalidOperation {
    /// Its index among the operations given.
    pub index: usize,
    /// When it was called.
    pub invoked: Time,
    /// When it was answered.
    pub completed: Time,
}

/// Rejects answered operations whose times the check cannot use. One that completes before it is
/// invoked has no moment at which to take effect. One that completes at [`NEVER`] would be mistaken
/// for an operation without a reply, which need not take effect at all.
pub(super) fn validate<C, R>(operations: &[Operation<C, R>]) -> Result<(), InvalidOperation> {
    for (index, operation) in operations.iter().enumerate() {
        let invoked = operation.invoked;
        let Some(completed) = operation.completed() else { continue };
        if !(invoked..NEVER).contains(&completed) {
            return Err(InvalidOperation { index, invoked, completed });
        }
    }
    Ok(())
}

/// Collects calls and replies in the order in which they happen, so that no clock is needed.
/// Threads share it by reference.
///
/// ```
/// use synod_check::custom::Recorder;
///
/// let recorder = Recorder::default();
/// let first = recorder.invoke(0, "increment");
/// let _timed_out = recorder.invoke(1, "increment");
/// first.complete(1);
/// let operations = recorder.finish();
/// assert_eq!((operations[0].reply(), operations[1].reply()), (Some(&1), None));
/// ```
pub struct Recorder<C, R> {
    log: Mutex<Log<C, R>>,
}

struct Log<C, R> {
    /// The number of events so far, which serves as the clock.
    events: Time,
    /// The operations by invocation. A failed call leaves `None`, so that the indexes of the
    /// [`Pending`] calls stay valid.
    operations: Vec<Option<Operation<C, R>>>,
}

/// A call in flight. If it is dropped, its outcome is unknown.
pub struct Pending<'a, C, R> {
    recorder: &'a Recorder<C, R>,
    index: usize,
}

impl<C, R> Default for Recorder<C, R> {
    fn default() -> Self {
        Recorder { log: Mutex::new(Log { events: 0, operations: Vec::new() }) }
    }
}

impl<C, R> Recorder<C, R> {
    /// Records a call. Do this before the request is sent: otherwise the call may take effect
    /// before its recorded time, and a correct system would be reported as wrong.
    pub fn invoke(&self, process: u64, call: C) -> Pending<'_, C, R> {
        let mut log = self.next_event();
        // The call is unanswered until `complete`, so dropping the `Pending` needs no code.
        let operation = Operation::unanswered(process, call, log.events);
        log.operations.push(Some(operation));
        Pending { recorder: self, index: log.operations.len() - 1 }
    }

    /// The recorded operations by invocation, without those that failed.
    pub fn finish(self) -> Vec<Operation<C, R>> {
        // Keep the history even if a client panicked while it held the lock.
        let log = self.log.into_inner().unwrap_or_else(PoisonError::into_inner);
        log.operations.into_iter().flatten().collect()
    }

    /// Locks the log, and advances its clock. A panic of one client must not lose the history, so a
    /// poisoned lock is used as it is.
    fn next_event(&self) -> MutexGuard<'_, Log<C, R>> {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        log.events += 1;
        log
    }
}

impl<C, R> Pending<'_, C, R> {
    /// Records the reply. Do this after it has arrived: otherwise the call may take effect after
    /// its recorded completion.
    pub fn complete(self, reply: R) {
        let mut log = self.recorder.next_event();
        let now = log.events;
        // The entry is still there, because only `fail` removes it, and that consumes the
        // `Pending`.
        if let Some(operation) = &mut log.operations[self.index] {
            operation.answer = Some((reply, now));
        }
    }

    /// Records that the call certainly had no effect, which removes it from the history. After a
    /// timeout, drop the `Pending` instead.
    pub fn fail(self) {
        let mut log = self.recorder.next_event();
        log.operations[self.index] = None;
    }
}
