//! When a restarted replica may serve clients.
//!
//! A replica must never answer from a state older than one that it had served before it stopped.
//! Its disk restores nearly all of that state, but the other members alone may know that the last
//! entries were decided. So the replica asks for one read barrier, as a linearizable read does, and
//! serves clients once everything up to the read barrier is applied. If no read barrier can be had,
//! it serves what its disk knows to be decided.

use std::time::Duration;

use synod_core::{ReadId, Refusal, Time, mutant};

use crate::mutants::Mutant;

/// The ID of the read that a starting replica makes itself. Clients' reads must not use it.
pub(crate) const BARRIER: ReadId = ReadId(0);

/// The delay before another read barrier is requested, after a temporary refusal.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(10);

/// Whether a replica may serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// No: it may have served a newer state before it stopped than it has applied by now.
    Closed,
    /// Yes: it has applied everything that was decided before it started.
    UpToDate,
    /// Yes: no member could give a read barrier, and it has applied everything that its disk knows
    /// to be decided.
    Alone,
}

/// The progress of a starting replica.
#[derive(Debug)]
pub(crate) struct Opener {
    state: Opening,
    /// When to request the next read barrier.
    ask_at: Option<Time>,
    /// No read barrier can be had: the replica opens once it has applied what its disk knows to be
    /// decided.
    is_alone: bool,
}

impl Opener {
    pub(crate) fn new() -> Opener {
        Opener { state: Opening::Closed, ask_at: Some(Time::ZERO), is_alone: false }
    }

    /// A replica that is open already.
    pub(crate) fn opened() -> Opener {
        Opener { state: Opening::UpToDate, ask_at: None, is_alone: false }
    }

    pub(crate) fn state(&self) -> Opening {
        mutant!(OpensAtOnce => return Opening::UpToDate);
        self.state
    }

    /// Whether to request the read barrier now; true once for each time that it is due.
    pub(crate) fn asks(&mut self, now: Time) -> bool {
        self.ask_at.take_if(|at| *at <= now).is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.ask_at
    }

    /// Starts over, because a repair has replaced the protocol that was asked for the read barrier.
    pub(crate) fn ask_again(&mut self) {
        if self.state == Opening::Closed {
            *self = Opener::new();
        }
    }

    /// Everything up to the read barrier is applied.
    pub(crate) fn confirmed(&mut self) {
        self.state = Opening::UpToDate;
    }

    /// Handles a refused read barrier: retries if the reason is temporary, and otherwise prepares
    /// to serve local data.
    pub(crate) fn refused(&mut self, now: Time, reason: &Refusal) {
        match reason {
            // `Invalid` means that the replica has not been added to the cluster yet.
            Refusal::Busy
            | Refusal::LeaderChanged
            | Refusal::NotLeader { .. }
            | Refusal::Invalid(_) => {
                self.ask_at = Some(now + ASK_AGAIN_AFTER);
            }
            Refusal::NoLeader | Refusal::Unsupported(_) | Refusal::Stopped => {
                self.is_alone = true;
            }
        }
    }

    /// Everything that the protocol has delivered so far is applied.
    pub(crate) fn caught_up(&mut self) {
        if self.is_alone && self.state == Opening::Closed {
            self.state = Opening::Alone;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change of leader is waited out. Without a leader the replica opens with what its disk
    /// knows, once that is applied.
    #[test]
    fn a_barrier_opens_and_so_does_the_lack_of_one() {
        let mut opener = Opener::new();
        assert!(opener.asks(Time(1)) && !opener.asks(Time(1)));
        opener.refused(Time(1), &Refusal::LeaderChanged);
        opener.caught_up();
        assert_eq!((opener.state(), opener.asks(Time(2))), (Opening::Closed, false));
        assert!(opener.asks(Time(1) + ASK_AGAIN_AFTER));
        opener.refused(Time(9), &Refusal::NoLeader);
        assert_eq!(opener.state(), Opening::Closed);
        opener.caught_up();
        assert_eq!(opener.state(), Opening::Alone);
        let mut other = Opener::new();
        other.confirmed();
        other.caught_up();
        assert_eq!(other.state(), Opening::UpToDate);
    }
}
