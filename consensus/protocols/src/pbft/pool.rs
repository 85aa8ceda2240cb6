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

/// The largest number of requests that are kept for one origin. Further requests are ignored until
/// some are executed. A correct replica has fewer in flight.
const PER_ORIGIN_MAX: usize = 256;

/// A request's ID: its origin and number.
type RequestId = (NodeId, u64);

#[derive(Debug)]
struct PooledRequest {
    request: Arc<Request>,
    /// The request's number in the order of arrival.
    place: u64,
    /// Whether it has a sequence number in this view.
    proposed: bool,
}

/// The known requests that wait for their execution.
///
/// Invariant: `order` contains the place of each request, and nothing else.
#[derive(Debug, Default)]
pub(super) struct Pool {
    requests: BTreeMap<RequestId, PooledRequest>,
    order: BTreeMap<u64, RequestId>,
    /// The last place that was assigned.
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
        // The limit is for each origin, so that a liar's requests cannot crowd out those of others.
        let of_origin = (request.origin, 0)..=(request.origin, u64::MAX);
        if self.requests.range(of_origin).count() >= PER_ORIGIN_MAX {
            return false;
        }
        self.places += 1;
        self.order.insert(self.places, name);
        let pooled =
            PooledRequest { request: request.clone(), place: self.places, proposed: false };
        self.requests.insert(name, pooled);
        true
    }

    /// Adds a request if it is new, and marks it as having a sequence number in this view.
    pub(super) fn add_proposed(&mut self, request: &Arc<Request>, executed: &Executed) {
        let is_pooled = self.add(request, executed);
        if is_pooled && let Some(pooled) = self.requests.get_mut(&request.name()) {
            pooled.proposed = true;
        }
    }

    pub(super) fn holds(&self, name: RequestId) -> bool {
        self.requests.contains_key(&name)
    }

    /// Returns the oldest requests without a sequence number, up to this size; the first may exceed
    /// it. They are marked as proposed but stay in the pool, because the view may fail.
    pub(super) fn take(&mut self, bytes_max: usize) -> Vec<Arc<Request>> {
        let mut taken = Vec::new();
        let mut bytes = 0;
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
    pub(super) fn remove(&mut self, name: RequestId) {
        if let Some(pooled) = self.requests.remove(&name) {
            self.order.remove(&pooled.place);
        }
    }

    /// Removes requests that were executed, or never will be.
    pub(super) fn forget_executed(&mut self, executed: &Executed) {
        self.retain(|request| !executed.holds(request.name()));
    }

    /// Keeps only the wanted requests, in both maps.
    fn retain(&mut self, is_wanted: impl Fn(&Request) -> bool) {
        self.requests.retain(|_, pooled| {
            let keep = is_wanted(&pooled.request);
            if !keep {
                self.order.remove(&pooled.place);
            }
            keep
        });
    }

    /// The number of requests that are valid in only one view.
    pub(super) fn view_bound_count(&self) -> usize {
        self.requests.values().filter(|pooled| pooled.request.only_in.is_some()).count()
    }

    /// Prepares for `view`: no request has a sequence number in it yet, and requests that are valid
    /// only in another view are dropped.
    pub(super) fn begin_view(&mut self, view: View) {
        self.retain(|request| request.only_in.is_none_or(|only| only == view));
        for pooled in self.requests.values_mut() {
            pooled.proposed = false;
        }
    }

    /// The place of the oldest request. Places are never reused, so it identifies the request.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.order.keys().next().copied()
    }
}
