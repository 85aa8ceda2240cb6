//! What a process without data does, given what the other members report.
//!
//! Two empty disks of three look exactly like a new cluster while the third member is down. So an initial member starts
//! under its initial ID only when *every* other one has answered, and none knows that it has run. In every other case it
//! needs a leader, which [admits](crate::succession) it under a new ID.
//!
//! A founder that cannot be replaced does not wait for the others, as in etcd. What it misses now, the
//! [comparison of histories](crate::history) finds when it meets them.

use synod_core::NodeId;

use crate::Greeting;
use crate::mutants::Mutant;

/// What answers at another member's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerReport {
    /// Nothing, or nothing that can vouch for this process.
    Unknown,
    /// A process that has never had data, and would create the same cluster.
    Empty,
    /// A member whose cluster expects this process as an initial member that has never run.
    AwaitsFounder,
    /// A member whose cluster expects this process, because an operator has added it.
    AwaitsAdded,
    /// A member that knows no member at this process's address.
    NotListed,
    /// A member that knows that a member has run at this process's address, or is being replaced there.
    HasRun,
}

/// What a member knows of the member at this process's address.
#[derive(Clone, Copy, Debug)]
pub struct Listing {
    /// Whether it has published its name, or has connected.
    pub has_run: bool,
    /// Whether it is an initial member.
    pub is_founder: bool,
}

impl PeerReport {
    /// The report of a member that has applied its whole log.
    #[must_use]
    pub fn of(listing: Option<Listing>) -> PeerReport {
        match listing {
            None => PeerReport::NotListed,
            Some(Listing { has_run: true, .. }) => PeerReport::HasRun,
            Some(Listing { is_founder: true, .. }) => PeerReport::AwaitsFounder,
            Some(_) => PeerReport::AwaitsAdded,
        }
    }

    /// What is left of it if the member has not: it may know more than it says.
    #[must_use]
    pub fn while_replaying(self) -> PeerReport {
        if self == PeerReport::HasRun { self } else { PeerReport::Unknown }
    }
}

/// A member that dials this process's address.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Its cluster.
    pub cluster: u64,
    /// The member that it expects here.
    pub to: NodeId,
    /// What it says of itself.
    pub greeting: Greeting,
}

/// A process that would create a cluster as its only member.
#[derive(Clone, Copy, Debug)]
pub struct LoneFounder {
    /// Its ID.
    pub id: NodeId,
    /// The ID of that cluster.
    pub cluster: u64,
    /// See [`Settings::founders_digest`](crate::Settings::founders_digest).
    pub founders_digest: u64,
    /// Its [`name_digest`](crate::name_digest).
    pub name: u64,
}

impl Caller {
    /// Whether it has met a member with this ID or this name at this address.
    pub(crate) fn has_known(&self, id: NodeId, name: u64) -> bool {
        self.greeting.credentials.is_some_and(|theirs| {
            let has_name = name != 0 && theirs.expected_name == name;
            has_name && theirs.has_history
                || (has_name || self.to == id) && theirs.expected_directory.is_some()
        })
    }

    /// What the call shows to the only founder.
    #[must_use]
    pub fn report(&self, LoneFounder { id, cluster, founders_digest, name }: LoneFounder) -> PeerReport {
        let has_run = match self.greeting.credentials {
            None => self.cluster == cluster,
            Some(theirs) if theirs.founders_digest != founders_digest => false,
            // A node that is to join may start before the founder.
            Some(theirs) if self.cluster == cluster => {
                theirs.has_history || theirs.expected_directory.is_some()
            }
            // A restore has changed the cluster's ID.
            Some(_) => self.has_known(id, name),
        };
        if has_run && !Mutant::AsksOnlyFounders.is_on() { PeerReport::HasRun } else { PeerReport::Unknown }
    }
}

/// What the process knows of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Its disk is empty, and it may create a cluster.
    MayCreate,
    /// The same, but it cannot be replaced, and does not wait for answers.
    MustCreate,
    /// Its disk is empty, and it was told that the cluster exists.
    MustJoin,
    /// Its disk has the remains of a member.
    HasRun,
}

/// How the process becomes a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It starts as an initial member of a new cluster.
    Create,
    /// It starts under the ID that the cluster has for it.
    Enter,
    /// It applies to the leader under a new ID, and waits while there is none.
    Apply,
    /// It has lost its data, and does not start.
    Refuse,
}

impl Arrival {
    /// Decides with one report for each other member.
    #[must_use]
    pub fn choose(past: Past, reports: &[PeerReport]) -> Arrival {
        let is_unanimous =
            reports.iter().all(|it| matches!(it, PeerReport::Empty | PeerReport::AwaitsFounder));
        match past {
            Past::HasRun => Arrival::Apply,
            Past::MustCreate if reports.contains(&PeerReport::HasRun) => Arrival::Refuse,
            Past::MustCreate => Arrival::Create,
            _ if reports.contains(&PeerReport::HasRun) => Arrival::Apply,
            _ if reports.contains(&PeerReport::AwaitsAdded) => Arrival::Enter,
            _ if is_unanimous && reports.contains(&PeerReport::AwaitsFounder) => Arrival::Enter,
            Past::MayCreate if is_unanimous => Arrival::Create,
            Past::MayCreate | Past::MustJoin => Arrival::Apply,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PeerReport::{AwaitsAdded, AwaitsFounder, Empty, HasRun, NotListed, Unknown};
    use super::*;

    /// One member that is silent, or knows better, keeps a process from voting under its initial ID.
    #[test]
    fn initial_ids_need_every_answer() {
        for (past, reports, expected) in [
            (Past::MayCreate, [Empty, Empty], Arrival::Create),
            (Past::MayCreate, [Empty, AwaitsFounder], Arrival::Enter),
            (Past::MayCreate, [Empty, Unknown], Arrival::Apply),
            (Past::MayCreate, [Empty, NotListed], Arrival::Apply),
            (Past::MayCreate, [AwaitsFounder, Unknown], Arrival::Apply),
            (Past::MayCreate, [AwaitsFounder, HasRun], Arrival::Apply),
            (Past::MustJoin, [Empty, Empty], Arrival::Apply),
            (Past::MustJoin, [AwaitsAdded, Unknown], Arrival::Enter),
            (Past::MustJoin, [AwaitsAdded, HasRun], Arrival::Apply),
            (Past::HasRun, [Empty, Empty], Arrival::Apply),
        ] {
            assert_eq!(Arrival::choose(past, &reports), expected, "{past:?} {reports:?}");
        }
    }
}
