//! The engine, its parts and its files in `synod::engine`, as release 0.4 has them.

use std::fmt::{Debug, Display};
use std::marker::PhantomData;
use std::panic::UnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use synod::engine;
use synod::engine::{
    AnyOptions, AnyRecord, Application, AppliedFile, ArrivalPort, Counters, Directory,
    DirectoryError, DirectoryState, DiskNumbers, Engine, Error, Failure, Intake, Job, KnownPeers,
    Machine, MemberChange, MemberReply, MemberRequest, NodeStatus, OpenedDirectory, Pace, Pages,
    Parts, Place, ProtocolType, Service, Settings, Signals, Stop,
};
use synod::protocol::{Config, Index, Members, NodeId, Recovered, Time, WireError};
use synod_core::Peer;
use synod_net::metrics_page::Page;
use synod_net::{Address, Histogram, Identity, PageFuture, PeerListener, PeerNumbers};
use synod_node::{Caller, LoneFounder, PeerReport, RunError, StartedRun};
use synod_wal::{Disk, Log, LogError, Recovery, Scrubber, SnapshotFile};
use tokio::sync::watch::Receiver;

use super::AutoTraits;

fn applied_file_traits(value: AppliedFile) -> impl Send + Sync + Unpin + UnwindSafe {
    value
}

fn applied_file_methods() {
    let _: fn(&Path, u64) -> std::io::Result<(AppliedFile, Index)> = AppliedFile::open;
    let _: fn(&Path, u64) -> Index = AppliedFile::read;
    let _: fn(&Path) -> u64 = AppliedFile::synced_before;
}

fn arrival_port_traits(value: ArrivalPort) -> impl Send + Sync + Unpin {
    value
}

fn arrival_port_methods() {
    let _: fn(Identity, Vec<PeerListener>, Pages, Vec<String>) -> ArrivalPort = ArrivalPort::open;
    let _: fn(&ArrivalPort) -> Vec<Caller> = ArrivalPort::callers;
}

fn arrival_port_close(this: ArrivalPort) -> impl Future<Output = ()> + Send {
    ArrivalPort::close(this)
}

fn arrival_port_listen(
    identity: Identity,
    listeners: Vec<PeerListener>,
    founder: LoneFounder,
) -> impl Future<Output = Vec<PeerReport>> + Send {
    ArrivalPort::listen(identity, listeners, founder)
}

fn disk_numbers_fields(
    log_sync: Histogram,
    snapshot_save: Histogram,
    snapshot_failures: AtomicU64,
    log_bytes: AtomicU64,
    directory_bytes: AtomicU64,
    sync_micros: AtomicU64,
) -> DiskNumbers {
    DiskNumbers {
        log_sync,
        snapshot_save,
        snapshot_failures,
        log_bytes,
        directory_bytes,
        sync_micros,
    }
}

fn disk_numbers_traits(value: DiskNumbers) -> impl Debug + Default + AutoTraits {
    value
}

fn engine_is_send<W>(value: Engine<W>) -> impl Send
where
    W: Send,
{
    value
}

fn engine_is_sync<W>(value: Engine<W>) -> impl Sync
where
    W: Send,
{
    value
}

fn engine_traits<W>(value: Engine<W>) -> impl Clone + Unpin {
    value
}

fn engine_is_default<W: Send + 'static>(value: Engine<W>) -> impl Default {
    value
}

fn engine_methods<W: Send + 'static>() {
    let _: fn() -> Engine<W> = Engine::<W>::new;
    let _: fn(&Engine<W>, Bytes, W) -> Result<(), W> = Engine::<W>::propose;
    let _: fn(&Engine<W>) = Engine::<W>::wake;
    let _: fn(&Engine<W>, NodeId, Bytes) = Engine::<W>::send;
    let _: fn(&Engine<W>) = Engine::<W>::rewrite_files;
    let _: fn(&Engine<W>) = Engine::<W>::stop;
    let _: fn(&Engine<W>) -> Time = Engine::<W>::now;
    let _: fn(&Engine<W>) -> NodeStatus = Engine::<W>::status;
    let _: fn(&Engine<W>) -> Members = Engine::<W>::members;
    let _: fn(&Engine<W>) -> Vec<NodeId> = Engine::<W>::joining;
    let _: fn(&Engine<W>, NodeId) -> Vec<Address> = Engine::<W>::addresses;
    let _: fn(&Engine<W>) -> Receiver<Option<NodeId>> = Engine::<W>::coordinator;
    let _: fn(&Engine<W>) -> Receiver<Signals> = Engine::<W>::signals;
    let _: fn(&Engine<W>) -> &Counters = Engine::<W>::counters;
    let _: fn(&Engine<W>) -> &DiskNumbers = Engine::<W>::disk_numbers;
    let _: fn(&Engine<W>, NodeId) -> bool = Engine::<W>::has_heard_from;
    let _: fn(&Engine<W>) -> Vec<(NodeId, Arc<PeerNumbers>)> = Engine::<W>::peer_numbers;
    let _: fn(&Engine<W>, NodeId, &mut Page) = Engine::<W>::write_witness_metrics;
}

fn engine_start<W: Send + 'static, S: Service<Writer = W>>(
    this: &Engine<W>,
    parts: Parts<S>,
) -> Result<impl Future<Output = Result<(), Error>> + Send + use<W, S>, Error> {
    Engine::<W>::start::<S>(this, parts)
}

fn engine_barrier<W: Send + 'static>(
    this: &Engine<W>,
) -> impl Future<Output = Result<(), Failure>> + Send {
    Engine::<W>::barrier(this)
}

fn engine_reach<W: Send + 'static>(
    this: &Engine<W>,
    places: Vec<Place>,
) -> impl Future<Output = Result<(), Failure>> + Send {
    Engine::<W>::reach(this, places)
}

fn engine_request<W: Send + 'static>(
    this: &Engine<W>,
    request: MemberRequest,
) -> impl Future<Output = Result<MemberReply, Failure>> + Send {
    Engine::<W>::request(this, request)
}

fn engine_change_members<W: Send + 'static>(
    this: &Engine<W>,
    change: MemberChange,
) -> impl Future<Output = Result<(), Failure>> + Send {
    Engine::<W>::change_members(this, change)
}

fn engine_move_leader<W: Send + 'static>(
    this: &Engine<W>,
    to: NodeId,
) -> impl Future<Output = Result<(), Failure>> + Send {
    Engine::<W>::move_leader(this, to)
}

fn engine_hand_over<W: Send + 'static>(
    this: &Engine<W>,
) -> impl Future<Output = Result<(), Failure>> + Send {
    Engine::<W>::hand_over(this)
}

fn engine_peers<W: Send + 'static>(this: &Engine<W>) -> impl Future<Output = Vec<Peer>> + Send {
    Engine::<W>::peers(this)
}

fn engine_inspect<W: Send + 'static, P: 'static, T: Send + 'static>(
    this: &Engine<W>,
    look: impl FnOnce(&P) -> T + Send + 'static,
) -> impl Future<Output = Option<T>> + Send {
    Engine::<W>::inspect::<P, T>(this, look)
}

fn engine_between_batches<W: Send + 'static>(
    this: &Engine<W>,
    work: impl FnOnce() + Send + 'static,
) {
    Engine::<W>::between_batches(this, work)
}

fn engine_take_snapshot<W: Send + 'static>(
    this: &Engine<W>,
) -> impl Future<Output = Result<u64, Failure>> + Send {
    Engine::<W>::take_snapshot(this)
}

fn engine_scrub<W: Send + 'static>(
    this: Engine<W>,
    log: Scrubber,
    bytes_per_second: u64,
    interval: Duration,
    own_files: impl Fn(Pace<'_>) + Clone + Send + 'static,
) -> impl Future<Output = ()> + Send {
    Engine::<W>::scrub(this, log, bytes_per_second, interval, own_files)
}

fn engine_describe_witness<W: Send + 'static>(
    this: &Engine<W>,
    name: impl FnOnce(NodeId) -> String,
) -> Option<String> {
    Engine::<W>::describe_witness(this, name)
}

fn engine_await_peer_before_stop<W: Send + 'static>(
    this: &Engine<W>,
    me: NodeId,
    patience: Duration,
) -> impl Future<Output = ()> + Send {
    Engine::<W>::await_peer_before_stop(this, me, patience)
}

fn pace_alias<'a>(value: Pace<'a>) -> &'a mut dyn FnMut(usize) -> bool {
    value
}

fn counters_fields(
    repairs: AtomicU64,
    history_conflicts: AtomicU64,
    rollbacks: AtomicU64,
    accepted_losses: AtomicU64,
    leader_changes: AtomicU64,
    leader_suspicions: AtomicU64,
    false_suspicions: AtomicU64,
    failure_timeout_micros: AtomicU64,
    handovers: AtomicU64,
    leases_expired: AtomicU64,
    slow_applies: AtomicU64,
    witness_reads: AtomicU64,
    witness_writes: AtomicU64,
    witness_failures: AtomicU64,
    scrub_passes: AtomicU64,
    scrub_bytes: AtomicU64,
    damage_found: AtomicU64,
    is_log_damaged: AtomicBool,
) -> Counters {
    Counters {
        repairs,
        history_conflicts,
        rollbacks,
        accepted_losses,
        leader_changes,
        leader_suspicions,
        false_suspicions,
        failure_timeout_micros,
        handovers,
        leases_expired,
        slow_applies,
        witness_reads,
        witness_writes,
        witness_failures,
        scrub_passes,
        scrub_bytes,
        damage_found,
        is_log_damaged,
    }
}

fn counters_traits(value: Counters) -> impl Debug + Default + AutoTraits {
    value
}

fn signals_fields(is_open: bool, is_published: bool, is_isolated: bool) -> Signals {
    Signals { is_open, is_published, is_isolated }
}

fn signals_traits(
    value: Signals,
) -> impl Clone + Copy + Debug + Default + PartialEq + Eq + AutoTraits {
    value
}

fn directory_fields<'a>(
    disk: Arc<dyn Disk>,
    path: &'a Path,
    identity: synod_wal::Identity,
    state: DirectoryState,
    members: usize,
) -> Directory<'a> {
    Directory { disk, path, identity, state, members }
}

fn directory_traits<'a>(value: Directory<'a>) -> impl Send + Sync + Unpin {
    value
}

fn directory_open(
    this: Directory<'_>,
    protocol: &ProtocolType,
    ahead: impl FnOnce(&SnapshotFile),
) -> Result<OpenedDirectory, DirectoryError> {
    Directory::<'_>::open(this, protocol, ahead)
}

fn directory_error_variants(value: DirectoryError) {
    match value {
        DirectoryError::LostLog
        | DirectoryError::Log(..)
        | DirectoryError::Record(..)
        | DirectoryError::Run(..)
        | DirectoryError::Io(..) => {}
    }
    let _: fn(LogError) -> DirectoryError = DirectoryError::Log;
    let _: fn(Error) -> DirectoryError = DirectoryError::Record;
    let _: fn(RunError) -> DirectoryError = DirectoryError::Run;
    let _: fn(PathBuf, std::io::Error) -> DirectoryError = DirectoryError::Io;
}

fn directory_error_traits(
    value: DirectoryError,
) -> impl Debug
+ std::error::Error
+ Display
+ From<LogError>
+ From<Error>
+ From<RunError>
+ Send
+ Sync
+ Unpin {
    value
}

fn opened_directory_fields(
    log: Log,
    applied: AppliedFile,
    found: Recovered<AnyRecord>,
    run: StartedRun,
) -> OpenedDirectory {
    OpenedDirectory { log, applied, found, run }
}

fn opened_directory_traits(value: OpenedDirectory) -> impl Send + Unpin {
    value
}

fn engine_functions() {
    let _: fn(&ProtocolType, NodeId, &Members) -> bool = engine::can_continue_alone;
    let _: fn(
        &ProtocolType,
        &Config<AnyOptions>,
        &mut Log,
        &mut Recovered<AnyRecord>,
    ) -> Result<bool, LogError> = engine::continue_alone;
    let _: fn(u64) -> u64 = engine::first_command_number;
    let _: fn(&ProtocolType, Recovery, Index) -> Result<Recovered<AnyRecord>, Error> =
        engine::recovered;
}

const _: usize = engine::PAYLOAD_BYTES_MAX;

fn job_alias(value: Job) -> Box<dyn FnOnce() -> std::io::Result<()> + Send> {
    value
}

fn pages_alias(value: Pages) -> Box<dyn Fn(&str, &str) -> Option<PageFuture> + Send + Sync> {
    value
}

struct OwnService<T, ItsMachine, ItsWriter>(PhantomData<(T, ItsMachine, ItsWriter)>);

impl<T, ItsMachine, ItsWriter> Service for OwnService<T, ItsMachine, ItsWriter>
where
    Self: Send + 'static,
    ItsMachine: Application + Send + 'static,
    ItsWriter: Send + 'static,
{
    type Machine = ItsMachine;
    type Writer = ItsWriter;

    fn written(
        &mut self,
        _: Self::Writer,
        _: usize,
        _: Result<<Self::Machine as Machine>::Reply, Failure>,
    ) {
        unreachable!("this code is only compiled")
    }

    fn is_gone(&self, _: &Self::Writer) -> bool {
        unreachable!("this code is only compiled")
    }

    fn save_peers(&mut self, _: &KnownPeers) -> Option<Job> {
        unreachable!("this code is only compiled")
    }
}

fn service_provided_items<T: Service>() {
    let _: fn(&mut T, Index, u64) -> Option<Box<dyn Intake>> = <T as Service>::intake;
    let _: fn(&mut T, NodeId, Bytes) = <T as Service>::received;
    let _: fn(&mut T, Time) = <T as Service>::before_turn;
    let _: fn(&mut T, Time) -> Option<Time> = <T as Service>::after_turn;
    let _: fn(&T) -> bool = <T as Service>::needs_the_core;
}

fn service_bounds<T: Service>(
    value: (T, T::Machine, T::Writer),
) -> (impl Send + 'static, impl Application + Send + 'static, impl Send + 'static) {
    value
}

fn parts_fields<S: Service>(
    name: String,
    identity: Identity,
    listeners: Vec<PeerListener>,
    pages: Pages,
    protocol: &'static ProtocolType,
    config: Config<AnyOptions>,
    settings: Settings,
    peers: KnownPeers,
    log: Log,
    applied: AppliedFile,
    directories: Vec<PathBuf>,
    found: Recovered<AnyRecord>,
    machine: S::Machine,
    service: S,
    slow_apply: Duration,
) -> Parts<S> {
    Parts {
        name,
        identity,
        listeners,
        pages,
        protocol,
        config,
        settings,
        // The type of this field is hidden, so a program can only take its default.
        witness_stores: Default::default(),
        peers,
        log,
        applied,
        directories,
        found,
        machine,
        service,
        slow_apply,
    }
}

fn parts_traits<S: Service>(value: Parts<S>) -> impl Send {
    value
}

fn parts_is_unpin<S: Service>(value: Parts<S>) -> impl Unpin
where
    <S as Service>::Machine: Unpin,
    S: Unpin,
{
    value
}

fn error_variants(value: Error) {
    match value {
        Error::Stop(..) | Error::Disk(..) | Error::Record { .. } | Error::Thread(..) => {}
    }
    let _: fn(Stop) -> Error = Error::Stop;
    let _: fn(String) -> Error = Error::Disk;
    let _: fn(usize, WireError) -> Error = |number, error| Error::Record { number, error };
    let _: fn(std::io::Error) -> Error = Error::Thread;
}

fn error_traits(
    value: Error,
) -> impl Debug + std::error::Error + Display + From<Stop> + Send + Sync + Unpin {
    value
}
