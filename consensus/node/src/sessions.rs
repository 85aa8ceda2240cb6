//! Reads that wait until this replica has applied up to their session's position.

use synod_core::{Managed as _, Time, Vector};

use crate::{Application, Failure, Host, Node};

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

/// A waiting read.
pub(crate) struct SessionRead<W> {
    places: Vec<Place>,
    deadline: Time,
    pub(crate) waiter: W,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Waits until this replica has applied up to all of these positions.
    pub fn reach(&mut self, now: Time, places: Vec<Place>, waiter: H::Waiter) {
        if self.reaching.len() >= REACHING_MAX {
            return self.outside.host.released(waiter, Err(Failure::Busy));
        }
        self.reaching.push(SessionRead {
            places,
            deadline: now + self.settings.request_timeout,
            waiter,
        });
    }

    /// Answers the reads whose position is reached.
    pub(crate) fn settle_reaching(&mut self, now: Time) {
        if self.reaching.is_empty() {
            return;
        }
        let (applied, vector) =
            (self.replica.applied().0, self.with_state(|state| state.applied_vector().cloned()));
        let is_reached = |place: &Place| match (place, &vector) {
            (Place::Index(index), None) => Ok(*index <= applied),
            (Place::Vector(wanted), Some(here)) => Ok(here.dominates(wanted)),
            (Place::Index(_), Some(_)) => Err("it holds a position, not a vector"),
            (Place::Vector(_), None) => Err("it holds a vector, not a position"),
        };
        for one in std::mem::take(&mut self.reaching) {
            let outcome = match one
                .places
                .iter()
                .try_fold(true, |all, place| Ok(is_reached(place)? && all))
            {
                Err::<_, &str>(why) => Err(Failure::BadPlace(why.to_owned())),
                Ok(true) => Ok(()),
                Ok(false) if one.deadline <= now => Err(Failure::Behind),
                Ok(false) => {
                    self.reaching.push(one);
                    continue;
                }
            };
            self.outside.host.released(one.waiter, outcome);
        }
    }

    /// When the first waiting read times out.
    pub(crate) fn reaching_deadline(&self) -> Option<Time> {
        self.reaching.first().map(|one| one.deadline)
    }
}
