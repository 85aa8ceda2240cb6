//! Applies changes that another cluster has committed already, to a store that follows that cluster
//! as a copy. These changes do not go through a log.

use synod_core::Audience;

use super::Store;
use crate::error::OpError;
use crate::lease::Lease;
use crate::op::Txn;

impl Store {
    /// Applies the changes of one revision, without validating them. They may put and delete the
    /// same key: etcd's check for duplicate keys misses some cases, such as a deletion without an
    /// upper end, so a history can contain both.
    ///
    /// # Errors
    /// If a put names a lease that does not exist, or exceeds the quota of a prefix.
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
