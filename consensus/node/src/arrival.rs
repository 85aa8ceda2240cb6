//! What a process without data does, given what the other members report.
//!
//! Two empty disks of three look exactly like a new cluster while the third member is down. So an initial member starts
//! under its initial ID only when *every* other one has answered, and none knows that it has run. In every other case it
//! needs a leader, which [admits](crate::succession) it under a new ID.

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

/// What the process knows of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Its disk is empty, and it may create a cluster.
    MayCreate,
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
}

impl Arrival {
    /// Decides with one report for each other member.
    #[must_use]
    pub fn choose(past: Past, reports: &[PeerReport]) -> Arrival {
        let is_unanimous =
            reports.iter().all(|it| matches!(it, PeerReport::Empty | PeerReport::AwaitsFounder));
        match past {
            Past::HasRun => Arrival::Apply,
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
