//! Reads that wait until this replica has applied up to their session's position.
//!
//! A client that moves to a member that lags would otherwise miss its own writes, or see an older
//! state than before.

use synod_core::{Managed as _, Time, Vector};

use super::Node;
use crate::{Application, Callers, Failure, Host};

/// Reads that wait for their session's position; further ones are refused.
const REACHING_MAX: usize = 10_000;

/// A position in the replicated history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// An index in the log that all replicas share.
    Index(u64),
    /// A vector clock, for protocols without a total order.
    Vector(Vector),
}

/// The waiting reads, in the order of their deadlines.
pub(super) struct SessionReads<W> {
    reads: Vec<SessionRead<W>>,
}

struct SessionRead<W> {
    places: Vec<Place>,
    deadline: Time,
    waiter: W,
}

impl<W> SessionReads<W> {
    pub(super) fn new() -> Self {
        SessionReads { reads: Vec::new() }
    }

    /// When the first read times out.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.reads.first().map(|read| read.deadline)
    }

    /// Fails all reads because the member stops.
    pub(super) fn stop(self, callers: &mut impl Callers<Waiter = W>) {
        for read in self.reads {
            callers.released(read.waiter, Err(Failure::Stopped));
        }
    }
}

/// Whether a state has reached all `places`. It has a `vector` if its protocol has no total order.
/// Fails, with the reason, if a place is of the other kind.
fn has_reached(
    places: &[Place],
    applied: u64,
    vector: Option<&Vector>,
) -> Result<bool, &'static str> {
    let mut has_reached_all = true;
    for place in places {
        has_reached_all &= match (place, vector) {
            (Place::Index(index), None) => *index <= applied,
            (Place::Vector(wanted), Some(here)) => here.dominates(wanted),
            (Place::Index(_), Some(_)) => return Err("it holds a position, not a vector"),
            (Place::Vector(_), None) => return Err("it holds a vector, not a position"),
        };
    }
    Ok(has_reached_all)
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Waits until this replica has applied up to all of these positions.
    pub fn reach(&mut self, now: Time, places: Vec<Place>, waiter: H::Waiter) {
        if self.session_reads.reads.len() >= REACHING_MAX {
            self.outside.host.released(waiter, Err(Failure::Busy));
            return;
        }
        let deadline = now + self.settings.request_timeout;
        self.session_reads.reads.push(SessionRead { places, deadline, waiter });
    }

    /// Answers the reads whose position is reached, or whose time is over.
    pub(super) fn settle_session_reads(&mut self, now: Time) {
        if self.session_reads.reads.is_empty() {
            return;
        }
        let applied = self.replica.applied().0;
        let vector = self.with_state(|state| state.applied_vector().cloned());
        let host = &mut self.outside.host;
        for read in std::mem::take(&mut self.session_reads.reads) {
            match has_reached(&read.places, applied, vector.as_ref()) {
                Ok(true) => host.released(read.waiter, Ok(())),
                Ok(false) if now < read.deadline => self.session_reads.reads.push(read),
                Ok(false) => host.released(read.waiter, Err(Failure::Behind)),
                Err(why) => host.released(read.waiter, Err(Failure::BadPlace(why.to_owned()))),
            }
        }
    }
}
