//! The state machine that the protocol sees. It keeps the members and the history, and turns the
//! rest into [jobs](super::jobs).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{Ordering::Relaxed, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::repair::LogNeed;
use synod_core::{
    Audience, Command, Index, Level, Lineage, Machine, Managed, MemberAttributes, NodeCommand,
    NodeId, ReadJob, SnapshotRef, Time, Tuning, Wire, mutant,
};
use synod_node::{Application, FoundingStep, MachineBacklog, MachineProgress};

use super::founding::{Founding, UnknownBody};
use super::initial::InitialState;
use super::jobs::{Capture, CommittedProposal, Job, Purpose, Restore};
use super::mutants::Mutant;
use super::origin::{Origin, StartKind};
use super::payload::{Commands, Header};
use super::pending::{PendingSnapshot, wait_for};
use super::position::Position;
use super::shared::SharedState;
use super::snapshot::{ClusterPart, SnapshotHead};
use super::version::Version;
use super::views::{StateCopy, without_panic};
use crate::disk_machine::Storage;
use crate::encoding::Format;
use crate::{BoxError, Cause, Error, Refusal};

/// The pause after a snapshot that the application could not take.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(60);

/// What differs between a real node and a simulated one.
pub(crate) trait StateHost: Send + Sync {
    /// Has the applier examine the state machine's files, before the node opens.
    fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError>;

    /// Has the applier continue from a snapshot: at once while the node starts, and later as a job.
    fn restore(&self, restore: Restore) -> io::Result<()>;

    /// Makes `copy` readable as a temporary snapshot for a peer. Dropping the returned reference
    /// frees all that it holds.
    fn offer(&self, at: Index, copy: StateCopy) -> io::Result<SnapshotRef>;

    /// Sends the node `_asker` a digest of the state after the jobs so far, for its comparison
    /// `_number`. A simulated node does not answer.
    fn compare(&self, _asker: NodeId, _number: u64) {}
}

/// What the protocol's thread has done with a proposal.
pub(crate) enum Receipt {
    /// The proposal is now the last job in the queue. The applier will produce its replies.
    Queued,
    /// The proposal has no commands of the application, and is complete.
    Done,
    /// The proposal is committed, but no node applies it.
    Refused(Error),
    /// A later release of Synod wrote it, so the node must stop.
    Unknown,
}

/// The part of the replicated state that the protocol's thread keeps.
///
/// It is ahead of the application's state by the jobs in the queue. So a snapshot copies this part
/// at once, and gets the application's part from a job at the end of the queue.
pub(crate) struct Replicated {
    shared: Arc<SharedState>,
    host: Arc<dyn StateHost>,
    members: Arc<BTreeMap<u64, MemberAttributes>>,
    /// The identity and running digest of the history, by which peers detect that their logs have
    /// diverged.
    lineage: Lineage,
    /// Whether this run has read the postcard format since the last named command.
    has_postcard: bool,
    /// The index of the last switch from postcard to the named format, or zero. Peers get a
    /// snapshot in place of the log up to here.
    named_from: Index,
    /// Whether the log has shown a member that is not a founder.
    has_added_member: bool,
    /// Whether a snapshot exists or was requested.
    has_first_snapshot: bool,
    /// `None` for a state in files, and once the log has founded a state in memory.
    founding: Option<Founding>,
    /// Whether the log is all that a new member needs: it holds the initial state, or the state
    /// machine takes no snapshots. A snapshot is avoided then, because it calls `restore`.
    is_log_enough: bool,
    /// The application's feature level in use.
    level: u64,
    /// The position of the last proposal.
    last: Position,
    storage: Storage,
    /// Whether an early snapshot is wanted: to replace one that duplicates the state machine's
    /// files, to have a first snapshot, or to replace data in the postcard format.
    wants_snapshot: bool,
    /// The number of jobs that are done once the applier has restored the last snapshot.
    restoring: u64,
    /// When the current pause of snapshots began.
    paused_at: Option<Time>,
}

impl Replicated {
    pub(crate) fn new(
        shared: Arc<SharedState>,
        host: Arc<dyn StateHost>,
        storage: Storage,
        founding: Founding,
    ) -> Replicated {
        let founding = (storage == Storage::Memory).then_some(founding);
        shared.awaits_founding.store(founding.is_some(), SeqCst);
        Replicated {
            shared,
            host,
            members: Arc::default(),
            lineage: Lineage::default(),
            has_postcard: false,
            named_from: Index::ZERO,
            has_added_member: false,
            has_first_snapshot: false,
            is_log_enough: founding.as_ref().is_some_and(|founding| !founding.has_own_value()),
            founding,
            level: 0,
            last: Position::default(),
            storage,
            wants_snapshot: false,
            restoring: 0,
            paused_at: None,
        }
    }

    /// The position of the last proposal.
    #[cfg(feature = "sim")]
    pub(crate) fn position(&self) -> Position {
        self.last
    }

    /// Stands for an operator who gives up on a creator that the simulator has taken away.
    #[cfg(feature = "sim")]
    pub(crate) fn forget_creator(&mut self) {
        if let Some(founding) = &mut self.founding {
            founding.creator = super::founding::Creator::Leader;
        }
    }

    /// Examines the state machine's files before the node opens, and returns the origin to publish.
    pub(crate) fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        self.host.examine_files(start)
    }

    /// Stores a member's attributes, and follows the rules for [origins](super::origin) and
    /// [initial states](super::initial).
    fn publish(
        &mut self,
        id: u64,
        member: MemberAttributes,
        body: &Bytes,
    ) -> Result<(), UnknownBody> {
        if !member.has_started() {
            // The address of a new member is committed before the configuration that adds it.
            self.has_added_member = true;
            if self.storage == Storage::Memory && self.lacks_initial_state() {
                self.want_first_snapshot();
            }
        } else if let Some(founding) = &self.founding {
            let initial = founding.read_body(NodeId(id), body)?;
            self.settle_import(|me| me.0 == id);
            self.found(initial);
        }
        if let Some(origin) = Origin::published_by(&member) {
            self.shared.jobs.push(Job::CheckOrigin(origin));
            // Without a snapshot, a restart could not tell new files from the right files.
            self.want_first_snapshot();
        }
        self.change_members(|all| _ = all.insert(id, member));
        Ok(())
    }

    /// Whether the log lacks the initial state, and will not get it, so that only a snapshot can
    /// keep that state and pass it to a new member.
    fn lacks_initial_state(&self) -> bool {
        self.founding.is_none() && !self.is_log_enough
    }

    fn want_first_snapshot(&mut self) {
        self.wants_snapshot |= !self.has_first_snapshot;
        self.has_first_snapshot = true;
    }

    /// Stops a member whose import has not become the initial state. `has_founded` says whether the
    /// member with this ID has founded the state.
    fn settle_import(&self, has_founded: impl FnOnce(NodeId) -> bool) {
        match self.founding.as_ref().filter(|founding| founding.has_import) {
            Some(founding) if has_founded(founding.me()) => {
                self.shared.is_import_stored.store(true, Relaxed);
            }
            Some(_) => self.shared.jobs.push(Job::RefuseImport),
            None => {}
        }
    }

    /// The first mark is the identity of the cluster's history.
    fn add_mark(&mut self, at: Index, number: u64) {
        if self.storage == Storage::Files && self.lineage.saved().is_none() {
            self.shared.jobs.push(Job::CheckHistory(number));
        }
        // The 0 means that the mark has no digest of the state.
        self.lineage.add_mark(at, number, 0);
    }

    /// Founds a state in memory with the body of the first publication.
    fn found(&mut self, initial: Option<InitialState>) {
        self.is_log_enough |= matches!(initial, Some(InitialState::Copy(_)));
        if let Some(initial) = initial {
            self.shared.jobs.push(Job::Initialize(initial));
        }
        self.end_founding();
        if self.lacks_initial_state() {
            self.want_first_snapshot();
        }
    }

    /// From now on no publication changes the state.
    fn end_founding(&mut self) {
        self.founding = None;
        self.shared.awaits_founding.store(false, SeqCst);
    }

    /// Whether the applier has yet to finish the last restore.
    fn is_restoring(&self) -> bool {
        self.shared.jobs.progress().done < self.restoring
    }

    fn is_named(&self) -> bool {
        self.shared.is_named.load(Relaxed)
    }

    /// Records the format of a committed proposal.
    ///
    /// The postcard format has no field names, so a program with changed types would misread it. A
    /// snapshot therefore replaces such data as soon as all nodes know the named format.
    fn use_format(&mut self, format: Format) {
        // An old log may have a command before any publication, which must not undo it.
        self.end_founding();
        if format == Format::Postcard {
            self.has_postcard = true;
            return;
        }
        self.shared.is_named.store(true, Relaxed);
        if self.has_postcard {
            self.has_postcard = false;
            self.named_from = Index(self.last.index);
            self.wants_snapshot = true;
        }
    }

    /// Returns a member that prevents raising the feature level to `needed`, because it would have
    /// to stop at such a command. The member table is replicated, so all nodes decide alike.
    fn member_below_level(&self, needed: u64) -> Option<u64> {
        if needed <= self.level {
            return None;
        }
        mutant!(IgnoresFeatureLevels => return None);
        self.members
            .iter()
            .find(|(_, member)| Version::of(member).is_some_and(|version| version.level < needed))
            .map(|(id, _)| *id)
    }

    /// Passes committed commands to the applier, unless a member lacks their feature level.
    fn queue(&mut self, commands: Commands) -> Receipt {
        self.use_format(commands.format);
        let needed = commands.level;
        if let Some(id) = self.member_below_level(needed) {
            let refusal = Refusal::FeatureLevel { level: needed, member: id };
            return Receipt::Refused(Error::Refused(refusal));
        }
        // An empty group only switches the cluster to the named format.
        if commands.count == 0 {
            return Receipt::Done;
        }
        self.level = self.level.max(needed);
        self.shared.jobs.push(Job::Apply(CommittedProposal {
            position: self.last,
            commands,
            replies: None,
        }));
        Receipt::Queued
    }

    /// Changes the member table, and updates the copy that other threads read.
    fn change_members(&mut self, change: impl FnOnce(&mut BTreeMap<u64, MemberAttributes>)) {
        change(Arc::make_mut(&mut self.members));
        self.shared.members.lock().clone_from(&self.members);
    }

    /// Asks the applier for its state after all jobs so far.
    fn capture(&self, purpose: Purpose) -> Receiver<Result<Capture, Cause>> {
        let (sender, captured) = sync_channel(1);
        self.shared
            .jobs
            .push(Job::Capture(purpose, Box::new(move |capture| drop(sender.send(capture)))));
        captured
    }
}

impl Machine for Replicated {
    type Reply = Receipt;
    type Frozen = PendingSnapshot;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn apply(&mut self, at: Index, logged: &Command, _: Audience) -> Receipt {
        let Some((header, body)) = Header::split(&logged.payload) else { return Receipt::Unknown };
        // One log entry can hold several proposals, which `part` counts.
        let part = if at.0 == self.last.index { self.last.part + 1 } else { 0 };
        // The digest lets the applier detect files that have another command at this position.
        let digest = logged.id.number ^ logged.id.origin.0.reverse_bits();
        self.last = Position { index: at.0, part, digest };
        match header {
            Header::Mark(number) => self.add_mark(at, number),
            _ => self.lineage.add_command(at, logged),
        }
        match header {
            Header::Publish(id, member) => {
                if self.publish(id, member.into(), &body).is_err() {
                    return Receipt::Unknown;
                }
            }
            Header::Noop => {
                if let Some(founding) = &mut self.founding {
                    founding.add_part(&body);
                }
            }
            Header::Forget(id) => self.change_members(|all| _ = all.remove(&id)),
            Header::EnableGuards => {
                self.use_format(Format::Named);
                self.shared.has_guards.store(true, Relaxed);
                self.shared.jobs.push(Job::EnableGuards);
            }
            Header::Compare(number) => {
                self.use_format(Format::Named);
                self.host.compare(logged.id.origin, number);
            }
            _ => {
                return Commands::new(&header, body)
                    .map_or(Receipt::Done, |commands| self.queue(commands));
            }
        }
        Receipt::Done
    }

    fn is_unknown(receipt: &Receipt) -> bool {
        matches!(receipt, Receipt::Unknown)
    }

    fn is_saturated(&self) -> bool {
        self.shared.jobs.is_full()
    }

    fn freeze(&self) -> PendingSnapshot {
        let cluster = ClusterPart {
            lineage: self.lineage.saved().map(|lineage| lineage.to_bytes().to_vec()),
            members: self.members.iter().map(|(id, member)| (*id, member.clone().into())).collect(),
            is_named: self.is_named(),
            parts: self.founding.as_ref().map(Founding::saved_parts).unwrap_or_default(),
        };
        let captured = self.capture(Purpose::Snapshot);
        PendingSnapshot {
            cluster,
            captured: Arc::new(Mutex::new(captured)),
            shared: self.shared.clone(),
        }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let (SnapshotHead { cluster, applied, has_state }, state) = SnapshotHead::read(source)?;
        let lineage = cluster.lineage.map(|bytes| Wire::decode_all(bytes.into())).transpose();
        let lineage = lineage.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let lineage = Lineage::from(lineage);
        let level = applied.level;
        let has_guards = applied.sessions.has_guards;
        let members: BTreeMap<u64, MemberAttributes> =
            cluster.members.into_iter().map(|(id, member)| (id, member.into())).collect();
        self.has_first_snapshot = applied.position != Position::default();
        let is_founded = cluster.is_named || members.values().any(MemberAttributes::has_started);
        self.host.restore(Restore {
            index: source.at.0,
            applied,
            state: has_state.then_some(state),
            history: lineage.head().map(|head| head.identity),
        })?;
        if is_founded {
            self.settle_import(|me| members.get(&me.0).is_some_and(MemberAttributes::has_started));
            self.end_founding();
        }
        if let Some(founding) = &mut self.founding {
            for part in cluster.parts {
                founding.add_part(&part.into());
            }
        }
        self.lineage = lineage;
        self.shared.has_guards.store(has_guards, Relaxed);
        self.level = level;
        self.shared.is_named.store(cluster.is_named, Relaxed);
        self.has_postcard = !cluster.is_named;
        self.change_members(|all| *all = members);
        self.last = Position::default();
        self.wants_snapshot = has_state && self.storage == Storage::Files;
        self.restoring = self.shared.jobs.progress().pushed;
        Ok(())
    }

    /// Prepares a snapshot for a peer.
    ///
    /// A state machine with files does not keep its state in the snapshot, and may have applied
    /// further commands since. The peer gets the current state, and is then ahead of its log.
    fn for_peer_job(&self, snapshot: &SnapshotRef) -> ReadJob<io::Result<SnapshotRef>> {
        let snapshot = snapshot.clone();
        if self.storage == Storage::Memory {
            return Box::new(|| Ok(snapshot));
        }
        let captured = self.capture(Purpose::Copy);
        let host = self.host.clone();
        Box::new(move || {
            let mut head = SnapshotHead::read(&snapshot)?.0;
            let Capture { applied, view } = wait_for(&captured)?;
            let view = view.expect("a copy has a view");
            assert!(
                applied.position.order() >= head.applied.position.order(),
                "files never go back"
            );
            head.applied.position = applied.position;
            head.has_state = true;
            let copy = StateCopy { head: head.to_bytes(), view };
            without_panic(|| Ok(host.offer(snapshot.at, copy)?)).map_err(io::Error::other)
        })
    }
}

impl Tuning for Replicated {
    fn expect(&mut self, _: &[Command]) {}

    fn wants_snapshot(&mut self) -> bool {
        std::mem::take(&mut self.wants_snapshot)
    }

    fn obsolete_log(&self) -> Index {
        // The founders' state may have held data, which a new member can get only from a copy. If
        // there is a snapshot anyway, it also spares that member the replay.
        let has_snapshot = self.shared.has_written_snapshot.load(Relaxed);
        let needs_copy = self.has_added_member && (self.lacks_initial_state() || has_snapshot);
        mutant!(NewMemberReplaysLog => let needs_copy = false);
        if needs_copy { self.named_from.max(Index(1)) } else { self.named_from }
    }

    fn snapshot_sent(&mut self, peer: NodeId, outcome: Result<(), String>) {
        let mut by_peer = self.shared.send_failures.lock();
        let failures = by_peer.entry(peer.0).or_default();
        if let Err(error) = &outcome {
            failures.count += 1;
            tracing::warn!(peer = peer.0, error, "a peer waits for a copy of the state; retrying");
        }
        failures.last_error = outcome.err();
    }

    /// Postpones snapshots while they are paused, and during a restore. The snapshot thread would
    /// wait until the restore ends, and could not do its other work.
    fn log_need(&self) -> LogNeed {
        if self.is_restoring() || self.shared.snapshots.lock().is_paused {
            LogNeed::LastCopy
        } else {
            LogNeed::None
        }
    }
}

impl Application for Replicated {
    type State = Self;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Self) -> R) -> R {
        work(self)
    }

    fn progress(&self, delivered: Index) -> Option<MachineProgress> {
        let jobs = self.shared.jobs.progress();
        let is_idle = jobs.done == jobs.pushed;
        mutant!(ReportsLogAsProgress => let is_idle = true);
        if is_idle {
            return Some(MachineProgress { applied: delivered.0, is_installing: false });
        }
        Some(MachineProgress { applied: jobs.applied, is_installing: self.is_restoring() })
    }

    fn backlog(&self) -> MachineBacklog {
        let jobs = &self.shared.jobs;
        MachineBacklog { batch_end: jobs.progress().taken, is_nearly_full: jobs.is_nearly_full() }
    }

    fn founding_step(&self, founder: Option<NodeId>) -> FoundingStep {
        self.founding.as_ref().map_or(FoundingStep::Publish, |founding| founding.step(founder))
    }

    fn publication(&self, me: NodeId, attributes: MemberAttributes) -> Bytes {
        let body = self.founding.as_ref().map(Founding::body).unwrap_or_default();
        Header::Publish(me.0, attributes.into()).with(&body)
    }
}

impl Managed for Replicated {
    fn shared_member_table(&self) -> Arc<BTreeMap<u64, MemberAttributes>> {
        self.members.clone()
    }

    fn member_table(&self) -> &BTreeMap<u64, MemberAttributes> {
        &self.members
    }

    fn lineage(&self) -> Option<&Lineage> {
        Some(&self.lineage)
    }

    /// The level of Synod's own features that the state needs. It is unrelated to the application's
    /// feature level.
    fn level_in_use(&self) -> Level {
        if self.is_named() {
            Level::NAMED
        } else if self.lineage.saved().is_some() {
            Level::HISTORIES
        } else {
            Level::UNANNOUNCED
        }
    }

    fn level_needed(payload: &[u8]) -> Level {
        match postcard::from_bytes(payload) {
            Ok(Header::Group { .. } | Header::Compare(_) | Header::EnableGuards) => Level::NAMED,
            _ => Level::UNANNOUNCED,
        }
    }

    /// Ends a pause of snapshots after [`SNAPSHOT_PAUSE`].
    fn background_work(&mut self, now: Time, _: usize) -> bool {
        let mut attempts = self.shared.snapshots.lock();
        let paused_at = self.paused_at.unwrap_or(now);
        if now.since(paused_at) >= SNAPSHOT_PAUSE {
            attempts.is_paused = false;
        }
        self.paused_at = attempts.is_paused.then_some(paused_at);
        false
    }

    fn encode(command: NodeCommand) -> Bytes {
        let header = match command {
            NodeCommand::Noop => Header::Noop,
            NodeCommand::Publish(id, member) => Header::Publish(id.0, member.into()),
            NodeCommand::Forget(id) => Header::Forget(id.0),
            NodeCommand::Mark(number) => Header::Mark(number),
        };
        header.with(&[])
    }
}

/// Stops the applier, which also ends every wait for a capture.
impl Drop for Replicated {
    fn drop(&mut self) {
        self.shared.jobs.close();
    }
}
