//! The searches and their bounds.
//!
//! Each further step in a budget multiplies the number of states by 5 to 40. So no search allows
//! every kind of step. Each allows the few kinds that one part of a protocol must cope with, and
//! none prescribes their order.

use synod_core::Described;
use synod_protocols::raft::Raft;
use synod_search::{Bounds, Budget, Deliveries};

/// A set of schedules that both protocols must pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    Replication,
    Elections,
    OverlappingElections,
    LateVotes,
    LateEntries,
    LongLog,
    Reordering,
    Disks,
    SlowDisk,
    Reads,
    FollowerReads,
    TwoFollowerReads,
    MixedReads,
    ReadOfFive,
    ReadInChange,
    Leases,
    LeasesAndCrash,
    EarlyElection,
    Transfer,
    SingleChanges,
    DoubleChange,
    ReplacedChange,
    Growth,
    FiveVoters,
}

impl Search {
    pub(crate) const ALL: [Search; 24] = [
        Search::Replication,
        Search::Elections,
        Search::OverlappingElections,
        Search::LateVotes,
        Search::LateEntries,
        Search::LongLog,
        Search::Reordering,
        Search::Disks,
        Search::SlowDisk,
        Search::Reads,
        Search::FollowerReads,
        Search::TwoFollowerReads,
        Search::MixedReads,
        Search::ReadOfFive,
        Search::ReadInChange,
        Search::Leases,
        Search::LeasesAndCrash,
        Search::EarlyElection,
        Search::Transfer,
        Search::SingleChanges,
        Search::DoubleChange,
        Search::ReplacedChange,
        Search::Growth,
        Search::FiveVoters,
    ];

    /// What the search is about, for the table of results.
    pub(crate) fn subject(self) -> &'static str {
        match self {
            Search::Replication => "logs that are copied in part",
            Search::Elections => "repeated elections",
            Search::OverlappingElections => "elections that overlap",
            Search::LateVotes => "late votes",
            Search::LateEntries => "late entries",
            Search::LongLog => "many writes in flight",
            Search::Reordering => "late messages and a new leader",
            Search::Disks => "a crash before a sync",
            Search::SlowDisk => "entries replaced before a sync",
            Search::Reads => "reads at a leader",
            Search::FollowerReads => "reads at a follower",
            Search::TwoFollowerReads => "two reads at followers",
            Search::MixedReads => "reads at a leader and a follower",
            Search::ReadOfFive => "a read at one of five voters",
            Search::ReadInChange => "a read during a change of two voters",
            Search::Leases => "leases",
            Search::LeasesAndCrash => "leases and a crash",
            Search::EarlyElection => "leases and the failure detector",
            Search::Transfer => "leases and a transfer of leadership",
            Search::SingleChanges => "changes of one voter",
            Search::DoubleChange => "a change of two voters",
            Search::ReplacedChange => "a change that a later leader replaces",
            Search::Growth => "a cluster that grows from one voter",
            Search::FiveVoters => "five voters",
        }
    }

    pub(crate) fn bounds<P: Described>(self) -> Bounds {
        let is_raft = P::NAME == Raft::NAME;
        let none = Budget::default();
        let plain = Bounds {
            voters: 3,
            has_spare: false,
            options: "",
            deliveries: Deliveries::Bulk,
            budget: none,
        };
        let leased = Bounds { options: "lease_reads=on", ..plain };
        // A heartbeat gives the leader its lease. A write and a read then show whether the lease
        // was kept.
        let lease_in_use = Budget { elections: 1, heartbeats: 1, writes: 1, reads: 1, ..none };
        // A second leader commits a write, which a read through the first leader could miss.
        let read_after_failover = Budget { elections: 2, writes: 1, follower_reads: 1, ..none };
        // With one entry in each message, a follower can have a part of its leader's log, as in
        // figure 8.
        let one_entry = if is_raft { "append_bytes_max=1" } else { "accept_bytes_max=1" };
        // Raft's pre-vote stops most hopeless candidates early, and so would hide a mistake in the
        // real vote.
        let no_pre_vote = if is_raft { "pre_vote=off" } else { "" };

        match self {
            Search::Replication => Bounds {
                options: one_entry,
                deliveries: Deliveries::Single,
                budget: Budget { elections: 3, writes: 1, ..none },
                ..plain
            },
            Search::Elections => Bounds {
                options: no_pre_vote,
                budget: Budget { elections: 3, writes: 2, ..none },
                ..plain
            },
            Search::OverlappingElections => Bounds {
                options: no_pre_vote,
                budget: Budget { timeouts: 3, writes: 1, losses: 1, ..none },
                ..plain
            },
            Search::LateVotes => Bounds {
                options: no_pre_vote,
                budget: Budget { timeouts: 4, delays: 1, ..none },
                ..plain
            },
            Search::LateEntries => Bounds {
                deliveries: Deliveries::Single,
                budget: Budget { elections: 1, writes: 2, delays: 1, ..none },
                ..plain
            },
            Search::LongLog => Bounds {
                deliveries: Deliveries::Single,
                budget: Budget { elections: 1, writes: 4, ..none },
                ..plain
            },
            Search::Reordering => {
                Bounds { budget: Budget { elections: 2, writes: 2, delays: 1, ..none }, ..plain }
            }
            Search::Disks => Bounds {
                budget: Budget { elections: 2, writes: 2, stalls: 1, crashes: 1, ..none },
                ..plain
            },
            Search::SlowDisk => Bounds {
                budget: Budget { elections: 2, writes: 2, stalls: 1, heartbeats: 1, ..none },
                ..plain
            },
            Search::Reads => Bounds {
                deliveries: Deliveries::Single,
                budget: Budget { elections: 2, writes: 1, reads: 1, ..none },
                ..plain
            },
            Search::FollowerReads => {
                Bounds { budget: Budget { delays: 1, ..read_after_failover }, ..plain }
            }
            Search::TwoFollowerReads => Bounds {
                deliveries: Deliveries::Single,
                budget: Budget { elections: 1, writes: 1, follower_reads: 2, ..none },
                ..plain
            },
            Search::MixedReads => Bounds {
                deliveries: Deliveries::Sides(&[1]),
                budget: Budget { reads: 1, delays: 1, ..read_after_failover },
                ..plain
            },
            Search::ReadOfFive => Bounds {
                voters: 5,
                deliveries: Deliveries::Sides(&[1, 2]),
                budget: read_after_failover,
                ..plain
            },
            Search::ReadInChange => Bounds {
                has_spare: true,
                deliveries: Deliveries::Sides(&[1, 4]),
                budget: Budget { double_changes: 1, ..read_after_failover },
                ..plain
            },
            Search::Leases => {
                Bounds { budget: Budget { elections: 2, lapses: 1, ..lease_in_use }, ..leased }
            }
            Search::LeasesAndCrash => {
                Bounds { budget: Budget { elections: 2, crashes: 1, ..lease_in_use }, ..leased }
            }
            Search::EarlyElection => {
                Bounds { budget: Budget { early_elections: 1, ..lease_in_use }, ..leased }
            }
            Search::Transfer => {
                Bounds { budget: Budget { transfers: 1, delays: 1, ..lease_in_use }, ..leased }
            }
            Search::SingleChanges => {
                Bounds { voters: 4, budget: Budget { elections: 2, changes: 2, ..none }, ..plain }
            }
            Search::DoubleChange => Bounds {
                has_spare: true,
                budget: Budget { elections: 2, writes: 1, double_changes: 1, ..none },
                ..plain
            },
            Search::ReplacedChange => Bounds {
                budget: Budget { elections: 3, writes: 1, double_changes: 1, ..none },
                ..plain
            },
            Search::Growth => Bounds {
                voters: 1,
                has_spare: true,
                deliveries: Deliveries::Single,
                budget: Budget { elections: 3, writes: 1, changes: 2, crashes: 1, ..none },
                ..plain
            },
            Search::FiveVoters => Bounds {
                voters: 5,
                budget: Budget { elections: 1, writes: 2, follower_reads: 1, ..none },
                ..plain
            },
        }
    }
}
