//! A node's settings, status, requests and failures in `synod::engine`, as release 0.4 has them.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::io::Write;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod::engine::{
    Application, Detection, DirectoryState, Edit, Exclusion, Failure, FileGuard, Guard, Intake,
    KnownPeers, Machine, Managed, MemberChange, MemberReply, MemberRequest, NodeStatus, Place,
    Settings, Stop,
};
use synod::protocol::{Change, NodeId, Refusal, Role, Wire};
use synod_core::{Level, MemberAttributes, Vector};
use synod_node::{Applicant, Cause, Decline, StartedRun, WitnessStatus};
use synod_replica::{Halt, Limits};

use super::AutoTraits;

fn file_guard_alias(value: FileGuard) -> Arc<()> {
    value
}

struct OwnIntake<T>(PhantomData<T>);

impl<T> Intake for OwnIntake<T>
where
    Self: Send,
{
    fn append(&mut self, _: Bytes) -> std::io::Result<()> {
        unreachable!("this code is only compiled")
    }

    fn finish(self: Box<Self>, _: &mut dyn Write) -> std::io::Result<FileGuard> {
        unreachable!("this code is only compiled")
    }
}

fn intake_bounds<T: Intake>(value: T) -> impl Send {
    value
}

fn intake_is_dyn_compatible(_: &dyn Intake) {}

struct OwnApplication<T, ItsState>(PhantomData<(T, ItsState)>);

impl<T, ItsState> Application for OwnApplication<T, ItsState>
where
    Self: Machine,
    ItsState: Managed,
{
    type State = ItsState;

    fn with_state<R>(&mut self, _: impl FnOnce(&mut Self::State) -> R) -> R {
        unreachable!("this code is only compiled")
    }
}

fn application_bounds<T: Application>(value: (T, T::State)) -> (impl Machine, impl Managed) {
    value
}

fn detection_variants(value: Detection) {
    match value {
        Detection::Off | Detection::Fixed | Detection::Adaptive => {}
    }
}

fn detection_traits(value: Detection) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn directory_state_variants(value: DirectoryState) {
    match value {
        DirectoryState::New
        | DirectoryState::Restored
        | DirectoryState::Used
        | DirectoryState::Forced => {}
    }
}

fn directory_state_traits(
    value: DirectoryState,
) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn edit_variants(value: Edit) {
    match value {
        Edit::Add { .. }
        | Edit::Promote(..)
        | Edit::Demote(..)
        | Edit::Remove(..)
        | Edit::Update { .. } => {}
    }
    let _: fn(NodeId, Vec<String>, bool) -> Edit =
        |id, peer_urls, is_learner| Edit::Add { id, peer_urls, is_learner };
    let _: fn(NodeId) -> Edit = Edit::Promote;
    let _: fn(NodeId) -> Edit = Edit::Demote;
    let _: fn(NodeId) -> Edit = Edit::Remove;
    let _: fn(NodeId, Vec<String>) -> Edit = |id, peer_urls| Edit::Update { id, peer_urls };
}

fn edit_traits(value: Edit) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn edit_methods() {
    let _: fn(&Edit) -> NodeId = Edit::member;
    let _: fn(&Edit) -> Option<Change> = Edit::change;
}

fn exclusion_variants(value: Exclusion) {
    match value {
        Exclusion::OtherHistory(..)
        | Exclusion::LostData(..)
        | Exclusion::RolledBack(..)
        | Exclusion::Removed(..)
        | Exclusion::Superseded(..)
        | Exclusion::OldClusterServes(..) => {}
    }
    let _: fn(NodeId) -> Exclusion = Exclusion::OtherHistory;
    let _: fn(NodeId) -> Exclusion = Exclusion::LostData;
    let _: fn(NodeId) -> Exclusion = Exclusion::RolledBack;
    let _: fn(NodeId) -> Exclusion = Exclusion::Removed;
    let _: fn(NodeId) -> Exclusion = Exclusion::Superseded;
    let _: fn(NodeId) -> Exclusion = Exclusion::OldClusterServes;
}

fn exclusion_traits(
    value: Exclusion,
) -> impl Clone + Copy + Debug + PartialEq + Eq + std::error::Error + Display + Wire + AutoTraits {
    value
}

fn failure_variants(value: Failure) {
    match value {
        Failure::NoLeader
        | Failure::NotLeader
        | Failure::Isolated
        | Failure::LeaderChanged
        | Failure::Busy
        | Failure::Stopped
        | Failure::TimedOut(..)
        | Failure::BadTransferee
        | Failure::TransferTimedOut
        | Failure::NotEnoughStarted
        | Failure::Unhealthy
        | Failure::LearnerNotReady
        | Failure::NoLearner
        | Failure::NoMember
        | Failure::UrlTaken
        | Failure::TooManyLearners
        | Failure::TooManyMembers
        | Failure::OlderMember(..)
        | Failure::TooLarge
        | Failure::NoSpace
        | Failure::Unsupported(..)
        | Failure::Behind
        | Failure::BadPlace(..)
        | Failure::NoAgreement(..)
        | Failure::Io(..) => {}
    }
    let _: fn(Cause) -> Failure = Failure::TimedOut;
    let _: fn(NodeId) -> Failure = Failure::OlderMember;
    let _: fn(&'static str) -> Failure = Failure::Unsupported;
    let _: fn(String) -> Failure = Failure::BadPlace;
    let _: fn(String) -> Failure = Failure::NoAgreement;
    let _: fn(String) -> Failure = Failure::Io;
}

fn failure_traits(
    value: Failure,
) -> impl Clone + Debug + PartialEq + Eq + From<Refusal> + From<Decline> + AutoTraits {
    value
}

fn guard_variants(value: Guard) {
    match value {
        Guard::Quorum | Guard::None => {}
    }
}

fn guard_traits(value: Guard) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn known_peers_fields(
    addresses: BTreeMap<NodeId, Vec<String>>,
    levels: BTreeMap<NodeId, Level>,
) -> KnownPeers {
    KnownPeers { addresses, levels }
}

fn known_peers_traits(
    value: KnownPeers,
) -> impl Clone + Debug + Default + PartialEq + Eq + AutoTraits {
    value
}

fn member_change_fields(
    edit: Edit,
    guard: Guard,
    learners_max: usize,
    is_repeat: bool,
) -> MemberChange {
    MemberChange { edit, guard, learners_max, is_repeat }
}

fn member_change_traits(value: MemberChange) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn member_reply_variants(value: MemberReply) {
    match value {
        MemberReply::NoLease
        | MemberReply::Lives { .. }
        | MemberReply::NotLeader
        | MemberReply::Changed
        | MemberReply::Declined(..) => {}
    }
    let _: fn(Duration, i64) -> MemberReply =
        |remaining, granted| MemberReply::Lives { remaining, granted };
    let _: fn(Decline) -> MemberReply = MemberReply::Declined;
}

fn member_reply_traits(
    value: MemberReply,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Wire + AutoTraits {
    value
}

fn member_request_variants(value: MemberRequest) {
    match value {
        MemberRequest::Renew(..)
        | MemberRequest::TimeLeft(..)
        | MemberRequest::Change(..)
        | MemberRequest::Reconfigure(..)
        | MemberRequest::Join(..)
        | MemberRequest::Scale(..) => {}
    }
    let _: fn(i64) -> MemberRequest = MemberRequest::Renew;
    let _: fn(i64) -> MemberRequest = MemberRequest::TimeLeft;
    let _: fn(MemberChange) -> MemberRequest = MemberRequest::Change;
    let _: fn(Change, Guard) -> MemberRequest = MemberRequest::Reconfigure;
    let _: fn(Applicant) -> MemberRequest = MemberRequest::Join;
    let _: fn(Vec<String>) -> MemberRequest = MemberRequest::Scale;
}

fn member_request_traits(
    value: MemberRequest,
) -> impl Clone + Debug + PartialEq + Eq + Wire + AutoTraits {
    value
}

fn node_status_fields(
    role: Role,
    leader: Option<NodeId>,
    coordinator: Option<NodeId>,
    term: u64,
    decided: u64,
    applied: u64,
    snapshot: u64,
    is_disk_stalled: bool,
    is_disk_full: bool,
    is_isolated: bool,
    lacks_leader: bool,
    is_repairing: bool,
    witness: WitnessStatus,
) -> NodeStatus {
    NodeStatus {
        role,
        leader,
        coordinator,
        term,
        decided,
        applied,
        snapshot,
        is_disk_stalled,
        is_disk_full,
        is_isolated,
        lacks_leader,
        is_repairing,
        witness,
    }
}

fn node_status_traits(
    value: NodeStatus,
) -> impl Clone + Copy + Debug + PartialEq + Eq + Default + AutoTraits {
    value
}

fn place_variants(value: Place) {
    match value {
        Place::Index(..) | Place::Vector(..) => {}
    }
    let _: fn(u64) -> Place = Place::Index;
    let _: fn(Vector) -> Place = Place::Vector;
}

fn place_traits(value: Place) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn settings_fields(
    heartbeat: Duration,
    election_timeout: Duration,
    detection: Detection,
    leader_priority: u64,
    promotes_learners: bool,
    is_read_replica: bool,
    scales: bool,
    replaces_itself: bool,
    witness: Option<String>,
    run: Option<StartedRun>,
    founders_digest: u64,
    token: String,
    listen_at_start: Duration,
    compare_interval: Duration,
    request_timeout: Duration,
    waits_for_leader: bool,
    status_interval: Duration,
    steady_after: Duration,
    background_budget: usize,
    level: Level,
    attributes: Option<MemberAttributes>,
    moved: BTreeMap<NodeId, Vec<String>>,
    first_number: u64,
    limits: Limits,
) -> Settings {
    Settings {
        heartbeat,
        election_timeout,
        detection,
        leader_priority,
        promotes_learners,
        is_read_replica,
        scales,
        replaces_itself,
        witness,
        run,
        founders_digest,
        token,
        listen_at_start,
        compare_interval,
        request_timeout,
        waits_for_leader,
        status_interval,
        steady_after,
        background_budget,
        level,
        attributes,
        moved,
        first_number,
        limits,
    }
}

fn settings_traits(value: Settings) -> impl Clone + Debug + AutoTraits {
    value
}

fn settings_methods() {
    let _: fn(Duration, Duration) -> Settings = Settings::timed;
}

fn stop_variants(value: Stop) {
    match value {
        Stop::Removed
        | Stop::Halted(..)
        | Stop::Excluded(..)
        | Stop::Duplicate(..)
        | Stop::Reverted
        | Stop::RepairBlocked(..) => {}
    }
    let _: fn(Halt) -> Stop = Stop::Halted;
    let _: fn(Exclusion) -> Stop = Stop::Excluded;
    let _: fn(NodeId) -> Stop = Stop::Duplicate;
    let _: fn(String) -> Stop = Stop::RepairBlocked;
}

fn stop_traits(
    value: Stop,
) -> impl Debug + std::error::Error + Display + From<Halt> + From<Exclusion> + Send + Sync + Unpin {
    value
}
