//! What is known before anybody is asked: the data directory, and the operator's request.

use std::time::Duration;

use synod_core::NodeId;

use crate::LoneFounder;

/// What the data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// No trace of a member.
    Empty,
    /// Files of a member, but no usable identity file, and no copy of that file.
    NoIdentity {
        /// Whether the identity file is damaged, and not merely missing.
        is_damaged: bool,
        /// The IDs in the header of the log, if there is a log.
        owner: Option<synod_wal::Identity>,
    },
    /// A member that must not run again: its log is gone, or its peers have excluded it.
    Lost,
    /// A member whose state machine has lost its files, which only a peer can replace.
    LostState,
    /// A member that can run.
    Member {
        /// Whether its cluster was founded from a backup.
        is_restored: bool,
        /// Whether its last start had a request to force a new cluster.
        was_forced: bool,
    },
}

/// What the state machine holds, while the data directory has no member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateFiles {
    /// Nothing but what a new state machine has.
    New,
    /// Data that belongs to no cluster.
    OwnData,
    /// The state of a member.
    Replicated,
}

/// How a process without data is to become a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Under the ID in its configuration, usually as a founder.
    Found,
    /// As the founder for which the other founders wait. If their cluster is not the configured
    /// cluster, it joins instead.
    FoundFirst,
    /// As a founder, once the first founder runs the configured cluster. Otherwise it joins.
    FoundLater,
    /// As the founder that creates the cluster, on an explicit request for this one start.
    Create,
    /// As a founder, once a running member has confirmed that it has never run.
    AwaitCreator,
    /// Under the ID that an operator has added for its address.
    Join,
    /// As `Join`, or else under a new ID that the leader admits. Its configuration may list only
    /// some of the members.
    Apply,
}

/// Whether the operator asks the member to continue as a cluster of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// No.
    No,
    /// Yes, and a directory without a member is an error.
    Member,
    /// Yes, if the directory has a member. Scripts for etcd set the flag at the first start too.
    IfMember,
}

/// Whether a new cluster is to begin with the state of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    /// No.
    No,
    /// Every founder has the same file.
    File,
    /// The backup may still grow, so the founders must agree on one of its states.
    Continuous {
        /// A digest of the settings that select the state.
        digest: u64,
        /// Whether this founder chooses the state for all.
        chooses: bool,
    },
}

/// What the machine remembers of an earlier member in this data directory, with the same token.
/// The record lies outside the directory, so it outlives the volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MachineRecord {
    /// Whether the volume that held the directory is not mounted now.
    pub is_volume_absent: bool,
    /// Whether that member had peers that the configuration does not list.
    pub has_unlisted_peers: bool,
    /// Whether that member's configuration had the same request to restore.
    pub had_same_restore: bool,
}

/// This member's data, in a directory that is easily confused with the configured one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NearbyMember {
    /// Whether that directory was created from a backup.
    pub is_restored: bool,
}

/// What the operator asks for, and what the machine shows outside the data directory.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The member and the cluster: those of the directory, or else of the configuration.
    pub identity: LoneFounder,
    /// The ID with which the process would apply. It must be new at each start, so that it has
    /// never voted or acknowledged anything.
    pub applicant: NodeId,
    /// How a process without data becomes a member.
    pub entry: Entry,
    /// Whether the member is to continue alone.
    pub force: Force,
    /// Whether a new cluster begins with a backup.
    pub restore: Restore,
    /// Whether a member that has lost its data takes its old place under a new ID.
    pub replaces_itself: bool,
    /// Whether the process waits while the cluster wants no member at its address.
    pub awaits_scaling: bool,
    /// Whether the cluster has a continuous backup, which outlives the loss of all disks.
    pub has_backup: bool,
    /// The machine's record, if it has one for this directory and this token.
    pub record: Option<MachineRecord>,
    /// The member's data in another directory, if the host has found any.
    pub nearby: Option<NearbyMember>,
    /// Whether the protocol lets a member continue alone.
    pub can_continue_alone: bool,
    /// Whether the protocol keeps no votes or promises, so that a lost disk is harmless.
    pub may_lose_disk: bool,
    /// How long an applicant waits for a leader; `None` for as long as it takes.
    pub patience: Option<Duration>,
}

impl Request {
    /// A request without any option.
    #[must_use]
    pub fn new(identity: LoneFounder, applicant: NodeId, entry: Entry) -> Request {
        Request {
            identity,
            applicant,
            entry,
            force: Force::No,
            restore: Restore::No,
            replaces_itself: false,
            awaits_scaling: false,
            has_backup: false,
            record: None,
            nearby: None,
            can_continue_alone: true,
            may_lose_disk: false,
            patience: None,
        }
    }
}
