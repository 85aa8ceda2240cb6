//! The pool of known requests that are not executed yet, in the order of their arrival (4.2,
//! 4.5.2).
//!
//! The primary takes its proposals from here. Every replica times the oldest request to check the
//! primary's progress: without its execution the view times out, so no request can be starved for
//! ever.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::NodeId;

use super::dedup::Executed;
use super::message::{Request, View};

/// Requests of one origin that are kept; beyond it they are ignored until some are executed. A
/// correct replica has fewer.
const PER_ORIGIN_MAX: usize = 256;

/// A request's ID: its origin and number.
type Name = (NodeId, u64);

#[derive(Debug)]
struct PooledRequest {
    request: Arc<Request>,
    place: u64,
    /// Whether it has a sequence number in this view.
    proposed: bool,
}

/// The requests.
///
/// Invariant: `order` contains the place of each request, and nothing else.
#[derive(Debug, Default)]
pub(super) struct Pool {
    requests: BTreeMap<Name, PooledRequest>,
    order: BTreeMap<u64, Name>,
    places: u64,
}

impl Pool {
    /// Adds a request that is to be executed; returns whether it is in the pool now.
    pub(super) fn add(&mut self, request: &Arc<Request>, executed: &Executed) -> bool {
        let name = request.name();
        if executed.holds(name) {
            return false;
        }
        if self.requests.contains_key(&name) {
            return true;
        }
        let (low, high) = ((name.0, 0), (name.0, u64::MAX));
        if self.requests.range(low..=high).count() >= PER_ORIGIN_MAX {
            return false;
        }
        self.places += 1;
        self.order.insert(self.places, name);
        let pooled =
            PooledRequest { request: request.clone(), place: self.places, proposed: false };
        self.requests.insert(name, pooled);
        true
    }

    /// Marks a request as ordered in this view.
    pub(super) fn add_proposed(&mut self, request: &Arc<Request>, executed: &Executed) {
        if self.add(request, executed)
            && let Some(pooled) = self.requests.get_mut(&request.name())
        {
            pooled.proposed = true;
        }
    }

    pub(super) fn holds(&self, name: Name) -> bool {
        self.requests.contains_key(&name)
    }

    /// The oldest requests without a sequence number, up to this size; the first may exceed it.
    pub(super) fn take(&mut self, bytes_max: usize) -> Vec<Arc<Request>> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for name in self.order.values() {
            let Some(pooled) = self.requests.get_mut(name).filter(|pooled| !pooled.proposed) else {
                continue;
            };
            let length = synod_core::batch_bytes(&pooled.request.batch);
            if !taken.is_empty() && bytes + length > bytes_max {
                break;
            }
            bytes += length;
            pooled.proposed = true;
            taken.push(pooled.request.clone());
        }
        taken
    }

    /// Removes an executed request.
    pub(super) fn remove(&mut self, name: Name) {
        if let Some(pooled) = self.requests.remove(&name) {
            self.order.remove(&pooled.place);
        }
    }

    /// Removes requests that were executed, or never will be.
    pub(super) fn forget_executed(&mut self, executed: &Executed) {
        self.requests.retain(|name, pooled| {
            let keep = !executed.holds(*name);
            if !keep {
                self.order.remove(&pooled.place);
            }
            keep
        });
    }

    /// The number of requests for one view alone.
    pub(super) fn bound(&self) -> usize {
        self.requests.values().filter(|pooled| pooled.request.only_in.is_some()).count()
    }

    /// A view begins: no request has a sequence number in it yet, and those for another view are
    /// void.
    pub(super) fn begin_view(&mut self, view: View) {
        self.requests.retain(|_, pooled| {
            let keep = pooled.request.only_in.is_none_or(|only| only == view);
            if !keep {
                self.order.remove(&pooled.place);
            }
            keep
        });
        for pooled in self.requests.values_mut() {
            pooled.proposed = false;
        }
    }

    /// The number of the oldest request in the pool, which is never reused.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.order.keys().next().copied()
    }
}
