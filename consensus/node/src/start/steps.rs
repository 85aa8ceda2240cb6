//! The results of a decision: the next step, or the reason for a refusal. A `usize` in them is the
//! position of a peer in the [evidence](super::Evidence).

use synod_core::NodeId;

/// What the host does next. After `Wait`, `Apply` and `CheckBackup`, and after a `Restore` whose
/// state is not chosen yet, it asks for another step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Keep asking the peers, and listening.
    Wait(Obstacle),
    /// Ask this leader to admit the process under its new ID.
    Apply(usize),
    /// Look for an earlier backup of the configured cluster, and ask the peers meanwhile.
    CheckBackup,
    /// Rebuild the identity file from this member's description, or else from the configuration.
    /// Then begin a new start.
    RebuildIdentity(Option<usize>),
    /// The cluster exists. Begin a new start that joins it, without the restore.
    SkipRestore,
    /// Fill the directory from the backup, and run as a founder.
    Restore(RestoredState),
    /// Run the member in the directory.
    Resume,
    /// Run the member in the directory as a cluster of one.
    Force,
    /// Run under the identity in the configuration.
    Create,
    /// Run as a member of an existing cluster. Set the files of an earlier member aside first.
    Enter {
        /// The member that describes the cluster.
        peer: usize,
        /// This member's ID.
        id: NodeId,
    },
}

/// Which state of a backup a founder restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoredState {
    /// The state that a peer has published, or else the state that the configuration selects.
    OwnChoice,
    /// The state that another founder is about to publish.
    AwaitedChoice,
    /// The state that the running founders have published.
    EarlierChoice,
}

/// Why a process cannot start yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Members that the configuration does not list may still dial the process.
    Listening,
    /// Peers are silent. The text completes "waiting for peers before".
    SilentPeers(&'static str),
    /// The witness has yet to show that the other member of the pair has stopped.
    Holder,
    /// The founder for which the others wait does not run.
    FirstFounderMissing,
    /// Not all founders have agreed to create the cluster.
    FoundersMissing,
    /// No member with data answers.
    NoMemberAnswers,
    /// Members answer, but none is the leader.
    NoLeader,
    /// The cluster was not scaled to this address yet.
    NotWanted,
    /// The leader is working on the application.
    InProgress,
    /// The leader cannot admit the process now, for this reason.
    Declined(String),
}

/// Why a process does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The member with this ID has run, and has lost its votes with its data.
    DataLost(NodeId),
    /// The only founder has no data, and the caller at this position expects it.
    Expected(usize),
    /// The founder has no data, and its cluster has removed it.
    Removed,
    /// The founder would create a cluster beside this peer's restored or grown cluster.
    SecondCluster {
        /// The member of that cluster.
        peer: usize,
        /// Whether that cluster has a member at this process's address.
        is_listed: bool,
    },
    /// The founder would create a cluster that lacks what the backup of that cluster has.
    EarlierBackup,
    /// The founder would create a cluster below the mount point of its absent volume.
    VolumeAbsent,
    /// The founder would create a cluster without the members that it had before.
    UnlistedPeers,
    /// The founder would create a cluster beside its own data.
    DataNearby,
    /// The identity file is damaged, and cannot be rebuilt.
    IdentityDamaged,
    /// The state machine's files are missing, and no peer runs that could replace them.
    StateLost,
    /// The directory is empty, but the state machine's files hold a member's state.
    FilesWithoutDirectory,
    /// The state machine's files hold data that the cluster does not know.
    ForeignFiles,
    /// The request to create a cluster has met a directory that was used before.
    CreateOverData,
    /// Of this founder and this running peer, only one begins with a backup.
    OtherBeginning(usize),
    /// A restore would overwrite a member.
    RestoreOverData,
    /// A forced start has no member to continue from.
    ForceWithoutData,
    /// The protocol does not let a member continue alone.
    ForceUnsupported,
    /// This peer runs, and would continue without the forced member.
    ForceBesidePeer(usize),
    /// The other member of the pair still writes to the witness, so it serves.
    ForceBesideHolder,
    /// The process must join, but knows no other member.
    NobodyToAsk,
    /// This peer is a member of etcd.
    Etcd(usize),
    /// The configuration rules this peer's cluster out.
    Incompatible(usize),
    /// A member has run at a URL that resolves like this process's URL, but this peer's cluster has
    /// no configured URL. It may be an unrelated cluster, whose member has had this IP address.
    MaybeStranger(usize),
    /// The cluster has no member at this address, and admits none there.
    NotAdded,
    /// The address belongs to the founder with this ID, for which not all founders have vouched.
    FounderAddress(NodeId),
    /// The cluster has another token.
    WrongToken,
    /// The time is over. A later start may succeed.
    TimedOut(Obstacle),
}

/// The result of a decision.
pub type Decision = Result<Step, Refusal>;

pub(super) fn wait_before(step: &'static str) -> Decision {
    Ok(Step::Wait(Obstacle::SilentPeers(step)))
}
