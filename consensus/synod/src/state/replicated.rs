//! The state machine that the protocol sees. It keeps the members and the history, and turns the
//! rest into [jobs](super::jobs).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::repair::LogNeed;
use synod_core::{
    Audience, Command, Frozen, Index, Level, Lineage, Machine, Managed, MemberAttributes,
    NodeCommand, NodeId, ReadJob, SnapshotRef, Time, Tuning, Wire,
};
use synod_node::Application;

use super::jobs::{Capture, Committed, Job, Jobs, Purpose, Restore};
use super::mutants::Mutant;
use super::payload::{Commands, Header};
use super::snapshot::{ClusterPart, Head};
use super::version::Version;
use crate::disk_machine::Storage;
use crate::encoding::Format;
use crate::{Error, Position};

/// The pause after a snapshot that the application could not take.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(60);

/// Writes a whole snapshot.
pub(crate) type Filler<'a> = &'a mut dyn FnMut(&mut dyn io::Write) -> io::Result<()>;

/// What differs between a real node and a simulated one.
pub(crate) trait StateHost: Send + Sync {
    /// Has the applier continue from a snapshot: at once while the node starts, and later as a job.
    fn restore(&self, restore: Restore) -> io::Result<()>;

    /// Keeps a snapshot for a peer until it is dropped.
    fn spool(&self, at: Index, fill: Filler<'_>) -> io::Result<SnapshotRef>;

    /// A node asks for a digest of the state after the jobs so far.
    fn compare(&self, _asker: NodeId, _number: u64) {}
}

/// What the state shares with the rest of the node.
#[derive(Default)]
pub(crate) struct SharedState {
    pub(crate) jobs: Jobs,
    pub(crate) members: Mutex<BTreeMap<u64, MemberAttributes>>,
    pub(crate) snapshots: Mutex<SnapshotAttempts>,
    /// Whether the cluster has switched to the named format.
    pub(crate) is_named: AtomicBool,
}

#[derive(Default)]
pub(crate) struct SnapshotAttempts {
    /// `None` also if the file could not be created or synced.
    pub(crate) last_error: Option<String>,
    /// Set by a failure of the application, and cleared after the pause or by a request.
    pub(crate) is_paused: bool,
}

/// What the protocol's thread has done with a proposal.
pub(crate) enum Receipt {
    /// It is the last of the jobs.
    Queued,
    Done,
    Refused(Error),
    /// A later release of Synod wrote it, so the node must stop.
    Unknown,
}

pub(crate) struct Replicated {
    shared: Arc<SharedState>,
    host: Arc<dyn StateHost>,
    members: Arc<BTreeMap<u64, MemberAttributes>>,
    lineage: Lineage,
    /// Whether this run has read the postcard format since the last named command.
    has_postcard: bool,
    /// The log has that format only before this index.
    named_from: Index,
    /// The application's feature level in use.
    level: u64,
    last: Position,
    storage: Storage,
    /// Whether the last snapshot is a second copy of the state machine's files, or leaves data of
    /// 0.2.
    wants_snapshot: bool,
    /// The number of the job that restores the last snapshot of a peer.
    restoring: u64,
    paused_at: Option<Time>,
}

impl Replicated {
    pub(crate) fn new(
        shared: Arc<SharedState>,
        host: Arc<dyn StateHost>,
        storage: Storage,
    ) -> Replicated {
        Replicated {
            shared,
            host,
            members: Arc::default(),
            lineage: Lineage::default(),
            has_postcard: false,
            named_from: Index::ZERO,
            level: 0,
            last: Position::default(),
            storage,
            wants_snapshot: false,
            restoring: 0,
            paused_at: None,
        }
    }

    /// That of the last proposal.
    #[cfg(feature = "sim")]
    pub(crate) fn position(&self) -> Position {
        self.last
    }

    fn is_named(&self) -> bool {
        self.shared.is_named.load(Relaxed)
    }

    /// Changed types would misread the postcard format, so it is replaced as soon as all nodes know
    /// the named one.
    fn use_format(&mut self, format: Format) {
        if format == Format::Postcard {
            self.has_postcard = true;
            return;
        }
        self.shared.is_named.store(true, Relaxed);
        if std::mem::take(&mut self.has_postcard) {
            self.named_from = Index(self.last.index);
            self.wants_snapshot = true;
        }
    }

    fn queue(&mut self, commands: Commands) -> Receipt {
        self.use_format(commands.format);
        let needed = commands.level;
        // The table is replicated, so all nodes decide alike.
        if needed > self.level
            && let Some((id, _)) = self
                .members
                .iter()
                .find(|(_, it)| Version::of(it).is_some_and(|it| it.level < needed))
            && !Mutant::IgnoresFeatureLevels.is_on()
        {
            return Receipt::Refused(Error::Refused(format!(
                "the command needs feature level {needed}, which node {id} does not know; upgrade that node, or remove it"
            )));
        }
        if commands.count == 0 {
            return Receipt::Done;
        }
        self.level = self.level.max(needed);
        self.shared.jobs.push(Job::Apply(Committed {
            position: self.last,
            commands,
            replies: None,
        }));
        Receipt::Queued
    }

    fn change_members(&mut self, change: impl FnOnce(&mut BTreeMap<u64, MemberAttributes>)) {
        change(Arc::make_mut(&mut self.members));
        self.shared.members.lock().clone_from(&self.members);
    }

    fn capture(&self, purpose: Purpose) -> Receiver<Result<Capture, String>> {
        let (sender, captured) = sync_channel(1);
        self.shared
            .jobs
            .push(Job::Capture(purpose, Box::new(move |capture| drop(sender.send(capture)))));
        captured
    }
}

fn wait_for(captured: &Receiver<Result<Capture, String>>) -> io::Result<Capture> {
    captured.recv().map_err(|_| io::Error::other("the node stops"))?.map_err(io::Error::other)
}

impl Machine for Replicated {
    type Reply = Receipt;
    type Frozen = PendingSnapshot;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn apply(&mut self, at: Index, logged: &Command, _: Audience) -> Receipt {
        let Some((header, body)) = Header::split(&logged.payload) else { return Receipt::Unknown };
        let part = if at.0 == self.last.index { self.last.part + 1 } else { 0 };
        let digest = logged.id.number ^ logged.id.origin.0.reverse_bits();
        self.last = Position { index: at.0, part, digest };
        match header {
            Header::Mark(number) => self.lineage.add_mark(at, number, 0),
            _ => self.lineage.add_command(at, logged),
        }
        match header {
            Header::Publish(id, member) => {
                self.change_members(|all| _ = all.insert(id, member.into()))
            }
            Header::Forget(id) => self.change_members(|all| _ = all.remove(&id)),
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
        };
        let captured = self.capture(Purpose::Snapshot(if self.is_named() {
            Format::Named
        } else {
            Format::Postcard
        }));
        PendingSnapshot {
            cluster,
            captured: Arc::new(Mutex::new(captured)),
            shared: self.shared.clone(),
        }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let (Head { cluster, applied, has_state }, state) = Head::read(source)?;
        let lineage = cluster.lineage.map(|bytes| Wire::decode_all(bytes.into())).transpose();
        let lineage = lineage.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let level = applied.level;
        self.host.restore(Restore {
            index: source.at.0,
            applied,
            state: has_state.then_some(state),
        })?;
        (self.lineage, self.level) = (lineage.into(), level);
        self.shared.is_named.store(cluster.is_named, Relaxed);
        self.has_postcard = !cluster.is_named;
        self.change_members(|all| {
            *all = cluster.members.into_iter().map(|(id, it)| (id, it.into())).collect()
        });
        self.last = Position::default();
        self.wants_snapshot = has_state && self.storage == Storage::Files;
        self.restoring = self.shared.jobs.progress().pushed;
        Ok(())
    }

    /// The state machine has moved on since the snapshot. The peer gets its present state, and is
    /// then ahead of its log.
    fn for_peer_job(&self, snapshot: &SnapshotRef) -> ReadJob<io::Result<SnapshotRef>> {
        let snapshot = snapshot.clone();
        if self.storage == Storage::Memory {
            return Box::new(|| Ok(snapshot));
        }
        let (captured, host) = (self.capture(Purpose::Copy), self.host.clone());
        Box::new(move || {
            let mut head = Head::read(&snapshot)?.0;
            let Capture { applied, view } = wait_for(&captured)?;
            let mut view = view.expect("a copy has a view");
            assert!(
                applied.position.order() >= head.applied.position.order(),
                "files never go back"
            );
            (head.applied.position, head.has_state) = (applied.position, true);
            host.spool(snapshot.at, &mut |out| {
                head.write_to(out)?;
                view.write_to(out).map_err(io::Error::other)
            })
        })
    }
}

impl Tuning for Replicated {
    fn expect(&mut self, _: &[Command]) {}

    fn wants_snapshot(&mut self) -> bool {
        std::mem::take(&mut self.wants_snapshot)
    }

    fn obsolete_log(&self) -> Index {
        self.named_from
    }

    /// During a restore the snapshot's thread would wait for long, and it has other work.
    fn log_need(&self) -> LogNeed {
        let waits = self.shared.jobs.progress().done < self.restoring
            || self.shared.snapshots.lock().is_paused;
        if waits { LogNeed::LastCopy } else { LogNeed::None }
    }
}

impl Application for Replicated {
    type State = Self;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Self) -> R) -> R {
        work(self)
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

    fn level_in_use(&self) -> Level {
        match self.lineage.saved() {
            _ if self.is_named() => Level::NAMED,
            Some(_) => Level::HISTORIES,
            None => Level::UNANNOUNCED,
        }
    }

    fn level_needed(payload: &[u8]) -> Level {
        match postcard::from_bytes(payload) {
            Ok(Header::Group { .. } | Header::Compare(_)) => Level::NAMED,
            _ => Level::UNANNOUNCED,
        }
    }

    fn background_work(&mut self, now: Time, _: usize) -> bool {
        let is_paused = &mut self.shared.snapshots.lock().is_paused;
        let since = self.paused_at.unwrap_or(now);
        *is_paused &= now.since(since) < SNAPSHOT_PAUSE;
        self.paused_at = is_paused.then_some(since);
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

/// Ends the applier, and with it every wait for a capture.
impl Drop for Replicated {
    fn drop(&mut self) {
        self.shared.jobs.close();
    }
}

/// A snapshot that is complete once the applier has come that far.
#[derive(Clone)]
pub(crate) struct PendingSnapshot {
    cluster: ClusterPart,
    captured: Arc<Mutex<Receiver<Result<Capture, String>>>>,
    shared: Arc<SharedState>,
}

impl Frozen for PendingSnapshot {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        let capture = wait_for(&self.captured.lock());
        let is_paused = capture.is_err();
        let written = capture.and_then(|Capture { applied, view }| {
            Head { cluster: self.cluster, applied, has_state: view.is_some() }
                .write_compatible(out)?;
            view.map_or(Ok(()), |mut view| view.write_to(out).map_err(io::Error::other))
        });
        written.inspect_err(|error| {
            *self.shared.snapshots.lock() =
                SnapshotAttempts { last_error: Some(error.to_string()), is_paused };
        })
    }
}
