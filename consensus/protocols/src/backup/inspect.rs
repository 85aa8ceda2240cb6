//! Read access for tests and simulations, which check invariants across all replicas.

use synod_core::{Index, Role};

use super::{Ballot, Entry, Part, PrimaryBackup, View};
use crate::ElectionTimer;
use crate::flow::Requests as _;

impl PrimaryBackup {
    /// The replica's role and view number. A learner is reported as a backup.
    #[must_use]
    pub fn role_and_term(&self) -> (Role, u64) {
        let role = match &self.part {
            Part::Primary(_) => Role::Primary,
            Part::Backup => Role::Backup,
        };
        (role, self.view.number.0)
    }

    /// The election timer; `None` for a leader, and for a replica that may not campaign.
    #[must_use]
    pub fn election_timer(&self) -> Option<ElectionTimer> {
        let longest = self.options.election_timeout + self.options.election_jitter;
        Some(ElectionTimer { due: self.election_deadline()?, longest })
    }

    /// The newest view that this replica knows.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The entries in memory, by ascending position.
    pub fn entries(&self) -> impl Iterator<Item = (Index, &Entry)> {
        self.log.after(self.log.base().index)
    }

    /// The promised and the accepted ballot for the next view.
    #[must_use]
    pub fn register(&self) -> (Ballot, Option<Ballot>) {
        (self.register.promised, self.register.accepted.as_ref().map(|(ballot, _)| *ballot))
    }
}
