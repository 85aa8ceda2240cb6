//! Changes that another cluster has committed already, for a copy that follows it. They are never
//! in a log.

use synod_core::Audience;

use super::Store;
use crate::error::OpError;
use crate::lease::Lease;
use crate::op::Txn;

impl Store {
    /// Applies the changes of one revision. Unlike a request, they may put and delete the same key:
    /// the check of requests misses a range that is open at its end, so a history can contain both.
    ///
    /// # Errors
    /// For a lease that does not exist.
    pub fn import_revision(&mut self, changes: &Txn) -> Result<(), OpError> {
        self.txn(changes, Audience::None).map(drop)
    }

    /// Changes the time to live of a lease, and keeps its keys.
    pub fn import_lease_ttl(&mut self, id: i64, ttl: i64) {
        if let Some(lease) = self.leases.revoke(id) {
            self.leases.insert(id, Lease { ttl, remaining: 0, ..lease });
        }
    }
}
