//! The interface for protocols in `synod::protocol`, as release 0.4 has it.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::marker::PhantomData;
use std::ops::{Add, Sub};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod::protocol::{
    Batch, Change, Command, CommandId, Config, Coordinator, Described, Hint, Index, Input, Lsn,
    Members, NodeId, Output, Protocol, ReadId, Recovered, Refusal, Role, SnapshotRef, Status, Time,
    Wire,
};
use synod_core::repair::{Condition, Repairable};
use synod_core::{
    Answer, ChangeError, Delivery, Grant, Order, Outbound, Pace, PairStatus, Peer, Retention,
    SnapshotPlaces, SnapshotSource, Stamp, Stamped,
};

use super::AutoTraits;

fn batch_alias(value: Batch) -> Arc<[Command]> {
    value
}

fn change_variants(value: Change) {
    match value {
        Change::AddLearner(..) | Change::AddVoter(..) | Change::Remove(..) => {}
    }
    let _: fn(NodeId) -> Change = Change::AddLearner;
    let _: fn(NodeId) -> Change = Change::AddVoter;
    let _: fn(NodeId) -> Change = Change::Remove;
}

fn change_traits(value: Change) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn command_fields(id: CommandId, payload: Bytes) -> Command {
    Command { id, payload }
}

fn command_traits(
    value: Command,
) -> impl Clone + PartialEq + Eq + Hash + Wire + Debug + AutoTraits {
    value
}

fn command_methods() {
    let _: fn(&Command) -> usize = Command::bytes;
}

fn command_id_fields(origin: NodeId, number: u64) -> CommandId {
    CommandId { origin, number }
}

fn command_id_traits(
    value: CommandId,
) -> impl Clone + Copy + PartialEq + Eq + PartialOrd + Ord + Hash + Debug + AutoTraits {
    value
}

fn config_fields<O>(id: NodeId, members: Members, seed: u64, options: O) -> Config<O> {
    Config { id, members, seed, options }
}

fn config_is_send<O>(value: Config<O>) -> impl Send
where
    O: Send,
{
    value
}

fn config_is_sync<O>(value: Config<O>) -> impl Sync
where
    O: Sync,
{
    value
}

fn config_is_unpin<O>(value: Config<O>) -> impl Unpin
where
    O: Unpin,
{
    value
}

fn config_is_unwind_safe<O>(value: Config<O>) -> impl UnwindSafe
where
    O: UnwindSafe,
{
    value
}

fn config_is_ref_unwind_safe<O>(value: Config<O>) -> impl RefUnwindSafe
where
    O: RefUnwindSafe,
{
    value
}

fn config_is_clone<O: Clone>(value: Config<O>) -> impl Clone {
    value
}

fn config_is_debug<O: Debug>(value: Config<O>) -> impl Debug {
    value
}

fn coordinator_variants(value: Coordinator) {
    match value {
        Coordinator::Leader | Coordinator::Majority | Coordinator::Anyone => {}
    }
}

fn coordinator_traits(
    value: Coordinator,
) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

struct OwnDescribed<T>(PhantomData<T>);

impl<T> Described for OwnDescribed<T>
where
    Self: Protocol,
{
    const NAME: &'static str = "";
    const ABOUT: &'static str = "";

    fn set_option(_: &mut Self::Options, _: &str, _: &str) -> bool {
        unreachable!("this code is only compiled")
    }

    fn mutants() -> Vec<(&'static str, &'static str)> {
        unreachable!("this code is only compiled")
    }
}

fn described_provided_items<T: Described>() {
    let _: Order = <T as Described>::ORDER;
    let _: Coordinator = <T as Described>::COORDINATOR;
    let _: bool = <T as Described>::CHANGES_MEMBERS;
    let _: bool = <T as Described>::RECOVERS_LAST;
    let _: fn(usize) -> usize = <T as Described>::losses_max;
    let _: fn(usize) -> usize = <T as Described>::liars_max;
    let _: fn(Index, Members) -> Option<Vec<T::Record>> = <T as Described>::founding;
    let _: fn(NodeId, &Members, &[T::Record]) -> Option<Vec<T::Record>> = <T as Described>::alone;
    let _: fn(&T::Options) -> Option<String> = <T as Described>::conflict_of;
}

fn described_bounds<T: Described>(value: T) -> impl Protocol {
    value
}

fn hint_variants(value: Hint) {
    match value {
        Hint::Alive(..)
        | Hint::Unreachable(..)
        | Hint::LeaderLost { .. }
        | Hint::Campaign { .. }
        | Hint::Paused(..)
        | Hint::Pace(..) => {}
    }
    let _: fn(NodeId) -> Hint = Hint::Alive;
    let _: fn(NodeId) -> Hint = Hint::Unreachable;
    let _: fn(NodeId, u64) -> Hint = |leader, term| Hint::LeaderLost { leader, term };
    let _: fn(u64) -> Hint = |term| Hint::Campaign { term };
    let _: fn(Duration) -> Hint = Hint::Paused;
    let _: fn(Pace) -> Hint = Hint::Pace;
}

fn hint_traits(value: Hint) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn index_fields(value: u64) -> Index {
    Index(value)
}

fn index_traits(
    value: Index,
) -> impl Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ Hash
+ Default
+ Debug
+ Display
+ Wire
+ AutoTraits {
    value
}

fn index_methods() {
    let _: Index = Index::ZERO;
    let _: fn(Index) -> Index = Index::next;
    let _: fn(Index) -> Index = Index::previous;
}

fn input_variants<M>(value: Input<M>) {
    match value {
        Input::Message { .. }
        | Input::Installed { .. }
        | Input::Propose(..)
        | Input::Read(..)
        | Input::Reconfigure(..)
        | Input::Transfer(..)
        | Input::Durable(..)
        | Input::Freezing(..)
        | Input::Snapshot(..)
        | Input::TransferFailed(..)
        | Input::Hint(..)
        | Input::Timeout => {}
    }
    let _: fn(NodeId, M) -> Input<M> = |from, message| Input::Message { from, message };
    let _: fn(NodeId, M, SnapshotRef) -> Input<M> =
        |from, message, snapshot| Input::Installed { from, message, snapshot };
    let _: fn(Batch) -> Input<M> = Input::Propose;
    let _: fn(ReadId) -> Input<M> = Input::Read;
    let _: fn(Vec<Change>) -> Input<M> = Input::Reconfigure;
    let _: fn(NodeId) -> Input<M> = Input::Transfer;
    let _: fn(Lsn) -> Input<M> = Input::Durable;
    let _: fn(Index) -> Input<M> = Input::Freezing;
    let _: fn(SnapshotRef) -> Input<M> = Input::Snapshot;
    let _: fn(NodeId) -> Input<M> = Input::TransferFailed;
    let _: fn(Hint) -> Input<M> = Input::Hint;
}

fn input_is_send<M>(value: Input<M>) -> impl Send
where
    M: Send,
{
    value
}

fn input_is_sync<M>(value: Input<M>) -> impl Sync
where
    M: Sync,
{
    value
}

fn input_is_unpin<M>(value: Input<M>) -> impl Unpin
where
    M: Unpin,
{
    value
}

fn input_is_clone<M: Clone>(value: Input<M>) -> impl Clone {
    value
}

fn input_is_debug<M: Debug>(value: Input<M>) -> impl Debug {
    value
}

fn lsn_fields(value: u64) -> Lsn {
    Lsn(value)
}

fn lsn_traits(
    value: Lsn,
) -> impl Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ Default
+ Hash
+ Debug
+ Display
+ Wire
+ AutoTraits {
    value
}

fn lsn_methods() {
    let _: Lsn = Lsn::ZERO;
    let _: fn(Lsn) -> Lsn = Lsn::next;
}

fn members_fields(
    voters: BTreeSet<NodeId>,
    outgoing: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    learners_next: BTreeSet<NodeId>,
) -> Members {
    Members { voters, outgoing, learners, learners_next }
}

fn members_traits(
    value: Members,
) -> impl Clone + Debug + Default + PartialEq + Eq + Hash + Wire + AutoTraits {
    value
}

fn members_of(voters: impl IntoIterator<Item = NodeId>) -> Members {
    Members::of(voters)
}

fn members_methods() {
    let _: fn(&Members) -> bool = Members::is_joint;
    let _: fn(&Members, NodeId) -> bool = Members::is_voter;
    let _: fn(&Members, NodeId) -> bool = Members::is_only_voter;
    let _: fn(&Members, NodeId) -> bool = Members::contains;
    let _: fn(&Members, &Members) -> usize = Members::voters_changed;
    let _: fn(&Members) -> bool = Members::is_sound;
    let _: fn(&Members, &[Change]) -> Result<Members, ChangeError> = Members::simple;
    let _: fn(&Members, &[Change]) -> Result<Members, ChangeError> = Members::enter_joint;
    let _: fn(&Members) -> Result<Members, ChangeError> = Members::leave_joint;
}

fn members_all(this: &Members) -> impl Iterator<Item = NodeId> + '_ {
    Members::all(this)
}

fn members_keeps_quorum_after(
    this: &Members,
    changes: &[Change],
    connected: impl Fn(NodeId) -> bool,
) -> bool {
    Members::keeps_quorum_after(this, changes, connected)
}

fn node_id_fields(value: u64) -> NodeId {
    NodeId(value)
}

fn node_id_traits(
    value: NodeId,
) -> impl Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ Hash
+ Default
+ Debug
+ Display
+ Wire
+ AutoTraits {
    value
}

fn output_fields<P: Protocol>(value: Output<P>) {
    let _: Vec<P::Record> = value.records;
    let _: Vec<Outbound<P::Message>> = value.messages;
    let _: Vec<Delivery> = value.deliveries;
    let _: Vec<Answer> = value.answers;
    let _: bool = value.snapshot_wanted;
    let _: Vec<String> = value.notes;
}

fn output_traits<P: Protocol>(value: Output<P>) -> impl Default + Send {
    value
}

fn output_is_sync<P: Protocol>(value: Output<P>) -> impl Sync
where
    <P as Protocol>::Record: Sync,
    <P as Protocol>::Message: Sync,
{
    value
}

fn output_is_unpin<P: Protocol>(value: Output<P>) -> impl Unpin
where
    <P as Protocol>::Record: Unpin,
    <P as Protocol>::Message: Unpin,
{
    value
}

fn output_is_clone<P: Clone + Protocol>(value: Output<P>) -> impl Clone
where
    P::Record: Clone,
    P::Message: Clone,
{
    value
}

fn output_methods<P: Protocol>() {
    let _: fn(&Output<P>) -> Lsn = Output::<P>::written;
    let _: fn(&mut Output<P>, &mut P, Time) = Output::<P>::settle;
    let _: fn(&mut Output<P>, P::Record) -> Lsn = Output::<P>::record;
    let _: fn(&mut Output<P>, NodeId, P::Message) = Output::<P>::send;
    let _: fn(&mut Output<P>, NodeId, P::Message) = Output::<P>::send_early;
    let _: fn(&mut Output<P>, NodeId, P::Message) = Output::<P>::send_low_priority;
    let _: fn(&mut Output<P>, NodeId, P::Message) = Output::<P>::send_snapshot;
    let _: fn(&mut Output<P>, Index, Batch) = Output::<P>::deliver;
    let _: fn(&mut Output<P>, Index, Members) = Output::<P>::members;
    let _: fn(&mut Output<P>, SnapshotRef) = Output::<P>::restore;
    let _: fn(&mut Output<P>, SnapshotRef) = Output::<P>::replace;
    let _: fn(&mut Output<P>, Index) = Output::<P>::rewind;
    let _: fn(&mut Output<P>, String) = Output::<P>::note;
    let _: fn(&mut Output<P>, SnapshotRef) = Output::<P>::adopt;
    let _: fn(&mut Output<P>, Index, Stamp, Stamped) = Output::<P>::deliver_stamped;
    let _: fn(&mut Output<P>, Index, SnapshotRef) = Output::<P>::merge;
    let _: fn(&mut Output<P>, Index) = Output::<P>::freeze;
    let _: fn(&mut Output<P>, ReadId, Index) = Output::<P>::serve;
    let _: fn(&mut Output<P>, ReadId, Refusal) = Output::<P>::refuse_read;
    let _: fn(&mut Output<P>, Batch, Refusal) = Output::<P>::refuse;
    let _: fn(&mut Output<P>, Batch) = Output::<P>::report_unknown;
    let _: fn(&mut Output<P>) = Output::<P>::revoke_reads;
    let _: fn(&mut Output<P>, Refusal) = Output::<P>::decline;
    let _: fn(&mut Output<P>) = Output::<P>::want_snapshot;
}

struct OwnProtocol<T, ItsMessage, ItsRecord, ItsOptions>(
    PhantomData<(T, ItsMessage, ItsRecord, ItsOptions)>,
);

impl<T, ItsMessage, ItsRecord, ItsOptions> Protocol
    for OwnProtocol<T, ItsMessage, ItsRecord, ItsOptions>
where
    Self: Sized,
    ItsMessage: Clone + Debug + Wire + Send + 'static,
    ItsRecord: Clone + Debug + Wire + Send + 'static,
    ItsOptions: Clone + Debug + Default + Send,
{
    type Message = ItsMessage;
    type Record = ItsRecord;
    type Options = ItsOptions;

    fn open(
        _: &Config<Self::Options>,
        _: Recovered<Self::Record>,
        _: Time,
        _: &mut Output<Self>,
    ) -> Self {
        unreachable!("this code is only compiled")
    }

    fn step(&mut self, _: Time, _: Input<Self::Message>, _: &mut Output<Self>) {
        unreachable!("this code is only compiled")
    }

    fn deadline(&self) -> Option<Time> {
        unreachable!("this code is only compiled")
    }

    fn checkpoint(&self, _: &mut Vec<Self::Record>) {
        unreachable!("this code is only compiled")
    }

    fn status(&self) -> Status {
        unreachable!("this code is only compiled")
    }
}

fn protocol_provided_items<T: Protocol>() {
    let _: SnapshotPlaces = <T as Protocol>::SNAPSHOTS;
    let _: bool = <T as Protocol>::HAS_ONE_ORDER;
    let _: bool = <T as Protocol>::PEERS_ARE_HONEST;
    let _: Option<Repairable<T>> = <T as Protocol>::REPAIR;
    let _: fn(&mut T, Time, Batch, &mut Output<T>) = <T as Protocol>::propose_as_leader;
    let _: fn(&mut T, Time, &mut Output<T>) = <T as Protocol>::flush;
    let _: fn(&T, &mut Vec<T::Record>) -> bool = <T as Protocol>::checkpoint_ahead;
    let _: fn(&mut T) = <T as Protocol>::checkpoint_begun;
    let _: fn(&T) -> Option<Index> = <T as Protocol>::settled;
    let _: fn(&T) -> bool = <T as Protocol>::awaits_disk;
    let _: fn(&mut T, Option<Retention>) = <T as Protocol>::retain;
    let _: fn(&mut T, Index) = <T as Protocol>::forget_log;
    let _: fn(&T) -> Members = <T as Protocol>::members_in_force;
    let _: fn(&T) -> bool = <T as Protocol>::uses_leases;
    let _: fn(&T) -> bool = <T as Protocol>::decides_alone;
    let _: fn(&T) -> Option<PairStatus> = <T as Protocol>::pair_status;
    let _: fn(&mut T, Time, Grant, &mut Output<T>) = <T as Protocol>::set_grant;
    let _: fn(&T, &[u8]) -> bool = <T as Protocol>::may_deliver_later;
    let _: fn(&T) -> bool = <T as Protocol>::may_lose_decisions;
}

fn protocol_bounds<T: Protocol>(
    value: (T, T::Message, T::Record, T::Options),
) -> (
    impl Sized,
    impl Clone + Debug + Wire + Send + 'static,
    impl Clone + Debug + Wire + Send + 'static,
    impl Clone + Debug + Default + Send,
) {
    value
}

fn read_id_fields(value: u64) -> ReadId {
    ReadId(value)
}

fn read_id_traits(
    value: ReadId,
) -> impl Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ Hash
+ Default
+ Debug
+ Display
+ Wire
+ AutoTraits {
    value
}

fn recovered_fields<R>(
    records: Vec<R>,
    snapshot: Option<SnapshotRef>,
    applied: Index,
    condition: Condition<R>,
) -> Recovered<R> {
    Recovered { records, snapshot, applied, condition }
}

fn recovered_is_send<R>(value: Recovered<R>) -> impl Send
where
    R: Send,
{
    value
}

fn recovered_is_sync<R>(value: Recovered<R>) -> impl Sync
where
    R: Sync,
{
    value
}

fn recovered_is_unpin<R>(value: Recovered<R>) -> impl Unpin
where
    R: Unpin,
{
    value
}

fn recovered_is_clone<R: Clone>(value: Recovered<R>) -> impl Clone {
    value
}

fn recovered_is_debug<R: Debug>(value: Recovered<R>) -> impl Debug {
    value
}

fn recovered_traits<R>(value: Recovered<R>) -> impl Default {
    value
}

fn refusal_variants(value: Refusal) {
    match value {
        Refusal::NoLeader
        | Refusal::NotLeader { .. }
        | Refusal::LeaderChanged
        | Refusal::Busy
        | Refusal::Stopped
        | Refusal::Unsupported(..)
        | Refusal::Invalid(..) => {}
    }
    let _: fn(Option<NodeId>) -> Refusal = |leader| Refusal::NotLeader { leader };
    let _: fn(&'static str) -> Refusal = Refusal::Unsupported;
    let _: fn(String) -> Refusal = Refusal::Invalid;
}

fn refusal_traits(value: Refusal) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn role_variants(value: Role) {
    match value {
        Role::Leader
        | Role::Follower
        | Role::Candidate
        | Role::PreCandidate
        | Role::Learner
        | Role::Proposer
        | Role::Primary
        | Role::Backup
        | Role::Miner
        | Role::Equal => {}
    }
}

fn role_traits(value: Role) -> impl Clone + Copy + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn snapshot_ref_fields(at: Index, bytes: u64, source: Arc<dyn SnapshotSource>) -> SnapshotRef {
    SnapshotRef { at, bytes, source }
}

fn snapshot_ref_traits(value: SnapshotRef) -> impl Clone + Debug + Send + Sync + Unpin {
    value
}

fn snapshot_ref_methods() {
    let _: fn(Index, Bytes) -> SnapshotRef = SnapshotRef::in_memory;
    let _: fn(&SnapshotRef, u64, usize) -> std::io::Result<Bytes> = SnapshotRef::read;
}

fn status_fields(
    role: Role,
    leader: Option<NodeId>,
    term: u64,
    decided: Index,
    last: Index,
    members: Members,
    peers: Vec<Peer>,
) -> Status {
    Status { role, leader, term, decided, last, members, peers }
}

fn status_traits(value: Status) -> impl Clone + Debug + PartialEq + Eq + AutoTraits {
    value
}

fn time_fields(value: u64) -> Time {
    Time(value)
}

fn time_traits(
    value: Time,
) -> impl Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ Default
+ Hash
+ Add<Duration, Output = Time>
+ Sub<Duration, Output = Time>
+ Debug
+ Wire
+ AutoTraits {
    value
}

fn time_methods() {
    let _: Time = Time::ZERO;
    let _: fn(Time, Time) -> Duration = Time::since;
}
