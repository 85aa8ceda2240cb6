//! The replies to a group of commands, on their way to the futures that wait for them.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use synod_core::Time;

use crate::Error;

/// A result for each command, until its future takes it.
pub(crate) type Results<R> = Vec<Option<Result<R, Error>>>;

/// The state of a group's replies. It leaves `Waiting` once, and then keeps its variant.
enum Outcome {
    Waiting(Vec<Waker>),
    /// Holds [`Results`]. Their type is erased, so that the code which passes them on is compiled
    /// only once for all state machines.
    Applied(Box<dyn Any + Send>),
    Failed(Error),
    /// Each command has become a group of its own.
    Split(Vec<Arc<Mutex<Outcome>>>),
    Stopped,
}

/// The sending side. Dropping it means that the node has stopped.
pub(crate) struct Replies(Arc<Mutex<Outcome>>);

impl Replies {
    pub(crate) fn new() -> Replies {
        Replies(Arc::new(Mutex::new(Outcome::Waiting(Vec::new()))))
    }

    /// Returns the receiving side for the command with this index in the group.
    #[inline]
    pub(crate) fn ticket(&self, number: usize) -> Ticket {
        Ticket { outcome: self.0.clone(), number, waker: None }
    }

    /// Whether all tickets were dropped, so that no caller waits any more.
    pub(crate) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub(crate) fn send<R: Send + 'static>(self, results: Results<R>) {
        self.end(Outcome::Applied(Box::new(results)));
    }

    pub(crate) fn fail(self, error: Error) {
        self.end(Outcome::Failed(error));
    }

    /// Gives each of the `count` commands a sender of its own. Existing tickets stay valid.
    pub(crate) fn split(self, count: usize) -> Vec<Replies> {
        let parts: Vec<_> = (0..count).map(|_| Replies::new()).collect();
        self.end(Outcome::Split(parts.iter().map(|part| part.0.clone()).collect()));
        parts
    }

    /// Sets the outcome and wakes the callers. Only the first call has an effect.
    fn end(&self, end: Outcome) {
        let mut outcome = self.0.lock();
        let Outcome::Waiting(wakers) = &mut *outcome else { return };
        let wakers = std::mem::take(wakers);
        *outcome = end;
        drop(outcome);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.end(Outcome::Stopped);
    }
}

/// The deadlines of groups whose callers may still wait, in ascending order. Dropping this means that
/// the node has stopped, also for a group that a busy applier holds.
#[derive(Default)]
pub(crate) struct ReplyDeadlines(VecDeque<(Time, Weak<Mutex<Outcome>>)>);

impl ReplyDeadlines {
    pub(crate) fn add(&mut self, deadline: Time, replies: &Replies) {
        let place = self.0.partition_point(|(other, _)| *other <= deadline);
        self.0.insert(place, (deadline, Arc::downgrade(&replies.0)));
    }

    /// Fails the groups whose time is over, and returns the next deadline.
    pub(crate) fn expire(&mut self, now: Time) -> Option<Time> {
        while let Some((deadline, outcome)) = self.0.front() {
            if let Some(outcome) = outcome.upgrade() {
                if *deadline <= now {
                    Replies(outcome).fail(Error::TIMED_OUT);
                } else if matches!(*outcome.lock(), Outcome::Waiting(_)) {
                    return Some(*deadline);
                }
            }
            self.0.pop_front();
        }
        None
    }
}

impl Drop for ReplyDeadlines {
    fn drop(&mut self) {
        for outcome in self.0.iter().filter_map(|(_, outcome)| outcome.upgrade()) {
            Replies(outcome).end(Outcome::Stopped);
        }
    }
}

/// The receiving side of one command.
pub(crate) struct Ticket {
    outcome: Arc<Mutex<Outcome>>,
    number: usize,
    /// The index of this ticket's waker in `Outcome::Waiting`, once it was polled.
    waker: Option<usize>,
}

impl Ticket {
    /// Polls for the command's result, which is `None` if the node has stopped.
    pub(crate) fn poll<R: 'static>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<R, Error>>> {
        let outcome = match &mut *self.outcome.lock() {
            Outcome::Waiting(wakers) => {
                match self.waker {
                    Some(place) => wakers[place].clone_from(context.waker()),
                    None => {
                        self.waker = Some(wakers.len());
                        wakers.push(context.waker().clone());
                    }
                }
                return Poll::Pending;
            }
            Outcome::Applied(results) => {
                let results: &mut Results<R> =
                    results.downcast_mut().expect("a node has one type of reply");
                return Poll::Ready(results[self.number].take());
            }
            Outcome::Failed(error) => return Poll::Ready(Some(Err(error.clone()))),
            Outcome::Stopped => return Poll::Ready(None),
            Outcome::Split(parts) => parts[self.number].clone(),
        };
        // The group was split: follow the command to its new group.
        *self = Ticket { outcome, number: 0, waker: None };
        self.poll(context)
    }
}
