//! Starts a new cluster from the snapshot of another one.
//!
//! Keys, their history and leases stay as they were. Members, alarms, the lineage and the table of
//! exactly-once requests belong to the old cluster and are dropped.
//!
//! Clients of the old cluster may have seen revisions that are newer than the snapshot. The new
//! cluster can start above them, with all earlier history compacted: watches from the old cluster
//! then end with a compaction error, instead of waiting for revisions that have another meaning
//! now.

use std::io;

use synod_core::{Index, Lineage, Machine, SnapshotRef};

use super::Store;
use crate::error::OpError;
use crate::once::Clients;
use crate::op::OpReply;
use crate::snapshot::{FrozenStore, REVISION_MAX, State, invalid};

impl FrozenStore {
    /// Returns the state of `snapshot` for a new cluster, with `at` as its applied log position.
    /// Unless `bump` is zero, the revision is raised by `bump`, and the history is compacted at the
    /// new revision.
    ///
    /// # Errors
    /// If the snapshot cannot be read or decoded, or was written without a total order; if the
    /// revision would be too high.
    pub fn founding(snapshot: &SnapshotRef, at: Index, bump: u64) -> io::Result<FrozenStore> {
        let mut store = Store::new();
        store.become_state(State::read(snapshot, None)?)?;
        store.found(at, bump)
    }
}

impl Store {
    /// Does the same as [`FrozenStore::founding`], for a store that is in memory.
    ///
    /// # Errors
    /// If the store has no total order; if the revision would be too high.
    pub fn found(mut self, at: Index, bump: u64) -> io::Result<FrozenStore> {
        if self.convergent.is_some() {
            return Err(invalid("it was written by a protocol without a total order"));
        }
        self.members_mut().clear();
        self.alarms.clear();
        self.lineage = Lineage::default();
        self.clients = Clients::default();
        self.applied = at;
        if bump > 0 {
            let raised = self.mvcc.view.revision.saturating_add_unsigned(bump);
            if raised > REVISION_MAX {
                return Err(invalid("the revision would be too high"));
            }
            self.mvcc.view.revision = raised;
            self.mvcc.compact(raised);
        }
        Ok(self.freeze())
    }

    /// Applies [`Op::SkipRevisions`](crate::op::Op::SkipRevisions). The compaction cancels every
    /// watch that resumes from an earlier revision, so its client reads the state again.
    pub(super) fn skip_revisions(&mut self, if_below: i64, to: i64) -> Result<OpReply, OpError> {
        if !(if_below..=REVISION_MAX).contains(&to) {
            return Err(OpError::Malformed);
        }
        if self.revision() < if_below {
            self.mvcc.view.revision = to;
            self.hub.history_replaced(&self.mvcc.view);
            self.compact(to)?;
        }
        Ok(OpReply::Done)
    }
}
