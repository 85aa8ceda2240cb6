//! A model of etcd's store: keys with versions, ranges, transactions, leases and compaction.
//!
//! A key remembers the revision that created it, the revision that last wrote it, and its version.
//! For example, two puts of x into a new store leave it at revision 3, with x created at 2,
//! modified at 3, and at version 2.
//!
//! The model compares all that the history shows, and assumes nothing beyond that:
//!
//! - A field that a recorded reply lacks (a number of -1, a missing body) is not compared.
//! - A lease may have been granted before the history began. So a lease without a recorded grant is
//!   assumed to exist, until it is revoked or refused.
//! - A key from before the history is [`Slot::Unknown`] until it is read or written. The expiry of
//!   its lease is considered only after a read has shown which lease that is.
//!
//! Authentication is not modelled. The pairs of a reply must be in the order of their keys.
//!
//! [`Store`] executes requests. If replies have revisions, the checker replays them in that order.
//! Otherwise it searches for an order, with [`StoreModel`].

pub(crate) use super::store_names::Names;
pub(crate) use super::store_slot::{Entry, Mismatch, Slot, agrees};
pub(crate) use super::store_state::Cause;
pub(crate) use super::store_state::{Origin, Store};

use super::Model;
use crate::etcd::{Request, TxnOp};
use crate::history::{Call, Reply};

/// The store as a model for the search, for histories without revisions.
pub(crate) struct StoreModel<'a> {
    /// The order of the history's keys.
    pub(crate) names: &'a Names,
    /// The state of the store when the history began.
    pub(crate) origin: Origin,
}

impl Model for StoreModel<'_> {
    type Call = Call;
    type Reply = Reply;
    type State = Store;

    fn initial(&self) -> Store {
        Store::for_history(self.names, self.origin)
    }

    fn step(&self, state: &Store, call: &Call, reply: Option<&Reply>) -> Option<Store> {
        let Call::Etcd(request) = call else { return None };
        let reply = match reply {
            Some(Reply::Etcd(reply)) => Some(&**reply),
            None | Some(Reply::Done) => None,
            Some(_) => return None,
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

/// Whether a request can change the store: its revision, its leases or its compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Changes {
    /// The request only reads.
    Never,
    /// The request may create a revision, depending on the store's contents. Or it creates none,
    /// but changes a lease or compacts the store.
    Perhaps,
    /// The request creates a revision whenever it takes effect.
    Surely,
}

/// Classifies a request without knowing the store or the reply.
pub(crate) fn changes(request: &Request) -> Changes {
    match request {
        Request::Put(_) => Changes::Surely,
        // The model has no clock, so a keep-alive changes nothing in it. `Other` is a request that
        // the model does not describe.
        Request::Range(_) | Request::Other | Request::LeaseKeepAlive { .. } => Changes::Never,
        Request::Txn(txn) => {
            // Which branch runs depends on the store's contents, so both count.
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
