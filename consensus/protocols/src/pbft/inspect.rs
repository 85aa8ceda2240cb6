//! Read access for oracles with a global view, never for decisions.

use synod_core::{Index, Role};

use super::{Digest, Pbft, View};
use crate::ElectionTimer;

impl Pbft {
    /// Role and view.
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

    /// The last stable checkpoint, up to which everything is dropped.
    #[must_use]
    pub fn stable(&self) -> Index {
        self.stable.point.at
    }

    /// At this sequence number: the last view in which this replica accepted a proposal, and the
    /// last that prepared.
    #[must_use]
    pub fn agreed_at(&self, at: Index) -> (Option<View>, Option<(View, Digest)>) {
        let Some(slot) = self.slots.get(&at) else { return (None, None) };
        (slot.accepted().map(|(view, _)| view), slot.prepared)
    }
}
