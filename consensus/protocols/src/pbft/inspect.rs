//! Read access for tests and simulations, which check invariants across all replicas.

use synod_core::{Index, Role};

use super::{Digest, Pbft, View};
use crate::ElectionTimer;

impl Pbft {
    /// The replica's role and view. During a view change every replica is reported as a backup.
    #[must_use]
    pub fn role_and_term(&self) -> (Role, View) {
        let role = if self.is_primary() { Role::Primary } else { Role::Backup };
        (role, self.view)
    }

    /// The timer of the view change. It runs only while the replica waits for a request or for a
    /// new view.
    #[must_use]
    pub fn election_timer(&self) -> Option<ElectionTimer> {
        Some(ElectionTimer { due: self.view_due? + self.slack, longest: self.patience })
    }

    /// The sequence number of the last stable checkpoint. The votes up to there have been dropped.
    #[must_use]
    pub fn stable(&self) -> Index {
        self.stable.point.at
    }

    /// The last view in which this replica accepted a proposal at `at`, and the view and digest of
    /// the last proposal that prepared there.
    #[must_use]
    pub fn agreed_at(&self, at: Index) -> (Option<View>, Option<(View, Digest)>) {
        let Some(slot) = self.slots.get(&at) else { return (None, None) };
        (slot.accepted().map(|(view, _)| view), slot.prepared)
    }
}
