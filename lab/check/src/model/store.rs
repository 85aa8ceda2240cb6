//! A model of etcd's store: keys with versions, ranges, transactions, leases and compaction.
//!
//! "A store's revision is a 64-bit counter, incremented on each modification of the key space", and
//! every reply carries it. A key remembers the revision that created it, the revision that last
//! wrote it, and its *version*, which counts its writes. For example, two puts of x into a new
//! store leave it at revision 3, with x created at 2, modified at 3, and at version 2.
//!
//! The model checks only what the history shows. Fields that a recorded reply lacks (a number of
//! -1, a missing body) are not checked. A *lease* is a timer to which keys can be attached: they
//! are deleted when it expires or is revoked. A lease without a recorded grant is assumed to exist,
//! until it is revoked. Contents from before the history are [`Slot::Unknown`], and become known at
//! the first read. Their leases are assumed not to expire until a read has shown them.
//! Authentication is not modelled. Neither is the sort order of a range, because the parsers of
//! histories sort the pairs of each reply by key.
//!
//! [`Store`] executes requests. If replies have revisions, the checker replays them in that order.
//! Otherwise it searches for an order, with [`StoreModel`].

pub use super::store_names::Names;
pub use super::store_slot::{Entry, Mismatch, Slot, agrees};
pub use super::store_state::{Origin, Store};

use super::Model;
use crate::etcd::{Request, TxnOp};
use crate::history::{Call, Reply};

/// The store as a model for the search, for histories without revisions.
pub struct StoreModel<'a> {
    /// The order of the history's keys.
    pub names: &'a Names,
    /// The state of the store when the history began.
    pub origin: Origin,
}

impl Model for StoreModel<'_> {
    type Call = Call;
    type Reply = Reply;
    type State = Store;

    fn initial(&self) -> Store {
        Store::new(self.names, self.origin)
    }

    fn step(&self, state: &Store, call: &Call, reply: Option<&Reply>) -> Option<Store> {
        let Call::Etcd(request) = call else { return None };
        let reply = match reply {
            Some(Reply::Etcd(reply)) => Some(&**reply),
            // A reply that is not one of etcd's has nothing to check, like a missing one.
            _ => None,
        };
        let mut after = state.clone();
        after.apply(self.names, request, reply).ok()?;
        Some(after)
    }

    fn held(state: &Store) -> usize {
        state.heap_bytes()
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Etcd(request) if changes(request) == Changes::Never)
    }
}

/// Whether a request can change the store's revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    /// The request only reads.
    Never,
    /// That depends on the store's contents, or the request changes something else in the store.
    Perhaps,
    /// The request creates a revision whenever it takes effect.
    Surely,
}

/// Classifies a request without knowing the store or the reply.
pub fn changes(request: &Request) -> Changes {
    match request {
        Request::Put(_) => Changes::Surely,
        // The model has no clock, so a keep-alive changes nothing in it.
        Request::Range(_) | Request::Other | Request::LeaseKeepAlive { .. } => Changes::Never,
        Request::Txn(txn) => {
            let mut operations = txn.then.iter().chain(&txn.otherwise);
            let only_reads = operations.all(|operation| matches!(operation, TxnOp::Range(_)));
            if only_reads { Changes::Never } else { Changes::Perhaps }
        }
        // These create a revision only if they delete a key.
        Request::Delete(_) | Request::LeaseRevoke { .. } => Changes::Perhaps,
        // These create no revision. But they affect later replies, so they must not pass as reads.
        Request::LeaseGrant { .. } | Request::Compact { .. } => Changes::Perhaps,
    }
}
