//! The state of a simulated node: the production code, with its applier on the same thread, and
//! compared with the [reference](super::reference) after every change.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{
    Audience, Command, Index, Machine, NodeId, Rng, SnapshotRef, Status, Time, Tuning,
};
use synod_node::Application;
use synod_sim::machine::Auditable;
use synod_sim::subject::Start;

use super::backups;
use super::difference::{between, shorten};
use super::files::{self, Image};
use super::libc_hooks;
use super::program::{Instance, Program, Value};
use super::reference::{Reference, Results};
use super::report::FailureKind;
use super::setup::{Setup, call};
use super::slowness::{Notices, Slowness};
use crate::disk_machine::Storage;
use crate::state::jobs::{Capture, Restore};
use crate::state::origin::{Origin, StartKind};
use crate::state::payload::Commands;
use crate::state::replicated::{PendingSnapshot, Receipt, Replicated, SharedState, StateHost};
use crate::state::replies::{Replies, Ticket};
use crate::state::version::Version;
use crate::state::views::StateCopy;
use crate::{BoxError, Error, Position};

/// The units of the error of a node's system clock, each with its length in seconds. A clock is
/// between 10 units behind and 30 units ahead.
const CLOCK_UNITS: [(i64, &str); 5] =
    [(1, "s"), (60, "min"), (3600, "h"), (86_400, "days"), (31_536_000, "years")];

/// The share of batches during which a crash is tried.
const CRASH_SHARE: f64 = 0.05;

/// The number of a node's batches between two backups.
const BACKUP_INTERVAL: u64 = 32;

/// What the nodes of a run share, and what each leaves for its next start.
pub(super) struct SharedRunState {
    pub(super) setup: Setup,
    pub(super) reference: RefCell<Reference>,
    pub(super) stopped: RefCell<BTreeMap<NodeId, StoppedProcess>>,
    /// The highest number of members with a published version that any node has seen.
    pub(super) published: RefCell<usize>,
    /// The commands that create the existing data, until the founder has started on that data.
    pub(super) imported: RefCell<Vec<Vec<u8>>>,
    pub(super) notices: RefCell<Notices>,
}

/// What the next process of a node inherits.
pub(super) struct StoppedProcess {
    files: Image,
    origin: Option<Origin>,
    is_older: bool,
}

/// The answer to a request.
#[derive(Clone)]
pub(super) struct Response {
    /// The number of proposals in the state that gave it.
    pub(super) count: u64,
    /// Empty for a read, and for a command of the node itself.
    results: Results,
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.results.last() {
            Some(Ok(reply)) => f.write_str(&shorten(&format!("{reply:?}"))),
            Some(Err(error)) => write!(f, "{error}"),
            None => write!(f, "the state after proposal {}", self.count),
        }
    }
}

struct SimulatedHost(Mutex<Box<dyn Instance>>);

impl StateHost for SimulatedHost {
    fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        self.0.lock().examine_files(start)
    }

    fn restore(&self, restore: Restore) -> io::Result<()> {
        self.0.lock().restore(restore)
    }

    fn offer(&self, at: Index, copy: StateCopy) -> io::Result<SnapshotRef> {
        let mut bytes = Vec::new();
        copy.write_to(&mut bytes).map(|()| SnapshotRef::in_memory(at, bytes.into()))
    }
}

/// A proposal that waits for the applier.
struct QueuedProposal {
    position: Position,
    payload: Bytes,
    tickets: Vec<Ticket>,
}

/// A view that is not written yet, and the state that it must show.
struct OpenBackup {
    capture: Capture,
    state: Value,
}

/// One run of the application on one node.
struct Process {
    node: NodeId,
    /// How reports name it.
    name: String,
    run: Rc<SharedRunState>,
    program: Rc<Program>,
    /// Whether `program` is the older version in a test of an upgrade.
    is_older: bool,
    shared: Arc<SharedState>,
    host: Arc<SimulatedHost>,
    rng: Rng,
    /// How far the system clock is ahead, in seconds.
    clock_offset: i64,
    queued: Vec<QueuedProposal>,
    /// The state machine's files at a moment since their last sync, to which a power failure may
    /// return them.
    unsynced: Option<Image>,
    origin: Option<Origin>,
    slowness: Slowness,
    /// The number of batches that this process has applied.
    batches: u64,
}

impl Process {
    /// Starts a process on the files that the node's last one has left, with a random version and a
    /// random error of its clock.
    fn start(run: Rc<SharedRunState>, Start { node, seed, .. }: Start) -> Process {
        let mut rng = Rng::new(seed);
        let last = run.stopped.borrow_mut().remove(&node);
        let older_odds = match &last {
            None => 0.6,
            Some(last) if last.is_older => 0.3,
            // A node is never downgraded.
            Some(_) => 0.0,
        };
        let is_older = run.setup.older.is_some() && rng.chance(older_odds);
        let program = match &run.setup.older {
            Some(older) if is_older => older.clone(),
            _ => run.setup.present.clone(),
        };
        let (seconds, unit) = CLOCK_UNITS[rng.below(5) as usize];
        let count = rng.below(41) as i64 - 10;
        let version = if is_older { "older version, " } else { "" };
        let restart = if last.is_some() { " after a restart" } else { "" };
        let name = format!("{node:?}{restart} ({version}system clock {count:+} {unit})");
        let start =
            last.as_ref().map_or(StartKind::NewMember, |last| StartKind::Restart(last.origin));
        let instance = (program.open)(&last.map(|last| last.files).unwrap_or_default());
        let instance =
            instance.unwrap_or_else(|error| panic!("{name} cannot open its files: {error}"));
        let host = Arc::new(SimulatedHost(Mutex::new(instance)));
        let mut process = Process {
            node,
            name,
            run,
            program,
            is_older,
            shared: Arc::default(),
            host,
            rng,
            clock_offset: count * seconds,
            queued: Vec::new(),
            unsynced: None,
            origin: None,
            slowness: Slowness::new(node),
            batches: 0,
        };
        process.check_state(FailureKind::NotCrashSafe, &**process.host.0.lock());
        match process.examine_files(start) {
            Ok(origin) => process.origin = origin,
            Err(error) => process.fail(FailureKind::Stopped, error),
        }
        process
    }

    /// Examines the files as a real node does, and returns the origin to publish. The founder of a
    /// run with an import first gets its existing data.
    fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        // Two versions may have different new files. A real cluster is founded by one version.
        if self.run.setup.older.is_some() {
            return Ok(None);
        }
        let imported = self.run.imported.take();
        if imported.is_empty() {
            return self.host.examine_files(start);
        }
        for command in &imported {
            self.host.0.lock().apply_unreplicated(command)?;
            self.run.reference.borrow_mut().add_imported(command);
        }
        self.host.examine_files(StartKind::OnlyFounder)?;
        self.run.setup.counts.imports.set(1);
        self.finish_backup(self.begin_backup());
        // Random commands may have made the view shorter than the view of new files.
        Ok(Some(Origin::Data))
    }

    /// Takes the view for a backup.
    fn begin_backup(&self) -> Result<OpenBackup, BoxError> {
        let mut instance = self.host.0.lock();
        let state = call(&self.run.setup.contents, &**instance);
        Ok(OpenBackup { capture: instance.capture()?, state })
    }

    /// Writes a backup, and checks that it restores the state in which its view was taken.
    fn finish_backup(&self, backup: Result<OpenBackup, BoxError>) {
        let checked = backup.and_then(|OpenBackup { capture, state }| {
            let founder = backups::restored(&self.program, capture)?;
            let restored = call(&self.run.setup.contents, &*founder);
            if *restored == *state {
                return Ok(());
            }
            Err(format!("they differ:{}", between(("original", &state), ("restored", &restored)))
                .into())
        });
        self.run.setup.counts.backups.update(|count| count + 1);
        if let Err(error) = checked {
            let message = format!(
                "a backup must restore the state in which its view was taken, whatever is applied \
                 before the view is written; but {error}"
            );
            self.fail(FailureKind::SnapshotLosesState, message);
        }
    }

    /// Counts the queued proposals as a batch, and returns whether a backup is taken around it.
    fn is_backup_due(&mut self) -> bool {
        if self.queued.is_empty() || self.is_older {
            return false;
        }
        self.batches += 1;
        self.batches.is_multiple_of(BACKUP_INTERVAL)
    }

    /// Decides whether the queued proposals wait for later ones.
    fn postpones_batch(&mut self) -> bool {
        self.slowness.stalls(&self.shared.jobs, self.queued.len(), &mut self.rng)
            || self.rng.chance(0.6)
    }

    fn fail(&self, kind: FailureKind, error: impl fmt::Display) {
        // A run with two versions blames the upgrade. If the cause is another, the seeds without an
        // older version show it.
        let kind = if self.run.setup.older.is_some() && kind != FailureKind::NotCrashSafe {
            FailureKind::Upgrade
        } else {
            kind
        };
        self.run.reference.borrow_mut().fail(kind, format_args!("{}: {error}", self.name));
    }

    /// Calls `look` with `instance` as a state machine of the present version. An older one is
    /// converted through a snapshot.
    fn as_present(
        &self,
        instance: &dyn Instance,
        look: impl FnOnce(&mut Reference, &dyn Instance),
    ) {
        if !self.is_older {
            look(&mut self.run.reference.borrow_mut(), instance);
            return;
        }
        match self.run.setup.copy_of(instance) {
            Ok(copy) => look(&mut self.run.reference.borrow_mut(), &*copy),
            Err(error) => self.fail(
                FailureKind::Upgrade,
                format!("the present version cannot restore its snapshot: {error}"),
            ),
        }
    }

    fn check_state(&self, kind: FailureKind, instance: &dyn Instance) {
        self.as_present(instance, |reference, present| {
            reference.check_state(kind, &self.name, instance.position(), present)
        });
    }

    /// Runs the application's code under this node's clock. With the probability `crash_odds`, also
    /// returns the state machine's files as a crash during `work` would have left them.
    fn enter<R>(&mut self, crash_odds: f64, work: impl FnOnce() -> R) -> (R, Option<Image>) {
        let (directory, syncs) = {
            let instance = self.host.0.lock();
            (instance.directory().map(ToOwned::to_owned), instance.syncs())
        };
        let tries_crash = directory.is_some() && self.rng.chance(crash_odds);
        let (result, crashed) = match directory {
            Some(directory) if tries_crash => {
                let (result, image) =
                    files::interrupted(&directory, self.rng.fork(), self.clock_offset, work);
                self.unsynced = Some(image.clone());
                (result, Some(image))
            }
            _ => (libc_hooks::scope(self.clock_offset, None, work), None),
        };
        // A power failure cannot return the files to a moment before their last sync.
        if self.unsynced.is_some() && self.host.0.lock().syncs() > syncs {
            self.unsynced = None;
        }
        (result, crashed)
    }

    /// Checks that the files of a crash open, and have the state of the position that they report.
    fn check_crashed(&self, files: Option<Image>) {
        match files.map(|files| (self.program.open)(&files)) {
            Some(Ok(instance)) => self.check_state(FailureKind::NotCrashSafe, &*instance),
            Some(Err(error)) => self.fail(
                FailureKind::NotCrashSafe,
                format!("after a crash, its files do not open: {error}"),
            ),
            None => {}
        }
    }

    /// Takes the results of an applied proposal, as replies of the present version.
    fn results(&self, tickets: &mut [Ticket]) -> Results {
        let result = |ticket: &mut Ticket| match (self.program.result)(ticket)? {
            (_, bytes) if self.is_older => (self.run.setup.present.decode_reply)(&bytes)
                .map_err(|error| Error::ReplyLost(error.to_string())),
            (reply, _) => Ok(reply),
        };
        tickets.iter_mut().map(result).collect()
    }

    /// Does all jobs, and returns the results of the last proposal. A wrong state afterwards is a
    /// failure of this kind.
    fn drain(&mut self, kind: FailureKind) -> Results {
        let host = self.host.clone();
        let shared = self.shared.clone();
        let mut results = Vec::new();
        let before = host.0.lock().position();
        let progress = shared.jobs.progress();
        if progress.done == progress.pushed {
            return results;
        }
        self.slowness.end_stall(&shared.jobs);
        // A real node writes a view on another thread, while it applies further commands.
        let backup = self.is_backup_due().then(|| self.begin_backup());
        // The argument only feeds the applied index in a real node's status.
        shared.jobs.release(0);
        let (outcome, crashed) = self.enter(CRASH_SHARE, || host.0.lock().run(&shared.jobs));
        if let Err(error) = outcome {
            self.fail(
                if kind == FailureKind::Divergence { FailureKind::Stopped } else { kind },
                error,
            );
            shared.jobs.close();
            return results;
        }
        if let Some(backup) = backup {
            self.finish_backup(backup);
        }
        let instance = host.0.lock();
        let mut last = before;
        for QueuedProposal { position, payload, mut tickets } in std::mem::take(&mut self.queued) {
            // The files already had this proposal, so the applier has skipped it.
            if position.order() <= before.order() {
                continue;
            }
            results = self.results(&mut tickets);
            let extends_reference = self.run.reference.borrow().ends_at(last);
            last = position;
            if extends_reference {
                self.as_present(&**instance, |reference, present| {
                    reference.add(&self.name, position, payload, results.clone(), present)
                });
            } else {
                self.run.reference.borrow_mut().check_results(&self.name, position, &results);
            }
        }
        self.check_state(kind, &**instance);
        self.check_crashed(crashed);
        results
    }
}

/// Keeps the files for the next start. They are copied while still open, because a killed process
/// does not close them.
impl Drop for Process {
    fn drop(&mut self) {
        let loses_power = self.unsynced.is_some() && self.rng.chance(0.5);
        let files = match self.unsynced.take() {
            Some(earlier_files) if loses_power => earlier_files,
            _ => self.host.0.lock().directory().map(Image::of).unwrap_or_default(),
        };
        self.run.stopped.borrow_mut().insert(
            self.node,
            StoppedProcess { files, origin: self.origin, is_older: self.is_older },
        );
    }
}

/// The state machine that a simulated node runs: [`Replicated`], with checks around each call.
pub(super) struct CheckedMachine {
    inner: Replicated,
    process: RefCell<Process>,
    /// The number of proposals in the state.
    count: u64,
}

impl CheckedMachine {
    pub(super) fn start(run: Rc<SharedRunState>, start: Start) -> CheckedMachine {
        let process = Process::start(run, start);
        let inner =
            Replicated::new(process.shared.clone(), process.host.clone(), process.program.storage);
        CheckedMachine { inner, process: RefCell::new(process), count: 0 }
    }

    /// Every state equals the reference's, so its place in the log says all about a read.
    pub(super) fn read(&self) -> Response {
        Response { count: self.count, results: Vec::new() }
    }

    /// Calls the production code, which queues a capture, and does that job.
    fn capture<R>(&self, queue: impl FnOnce(&Replicated) -> R) -> R {
        let mut process = self.process.borrow_mut();
        process.drain(FailureKind::Divergence);
        let captured = queue(&self.inner);
        process.drain(FailureKind::SnapshotLosesState);
        captured
    }
}

impl Machine for CheckedMachine {
    type Reply = Response;
    type Frozen = PendingSnapshot;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        self.inner.tuning()
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Response {
        let process = self.process.get_mut();
        let results = match self.inner.apply(at, command, audience) {
            Receipt::Queued => {
                let replies = Replies::new();
                let position = self.inner.position();
                let count = Commands::of(&command.payload).map_or(0, |commands| commands.count);
                let tickets = (0..count).map(|number| replies.ticket(number)).collect();
                process.shared.jobs.attach(replies);
                process.queued.push(QueuedProposal {
                    position,
                    payload: command.payload.clone(),
                    tickets,
                });
                // Some proposals wait for later ones, so that nodes divide the log into different
                // batches. A proposal cannot wait if its reply is needed, or if the reference still
                // lacks the state after it.
                let may_wait =
                    audience == Audience::None && process.program.storage == Storage::Files;
                let waits = may_wait
                    && process.run.reference.borrow().has(position)
                    && process.postpones_batch();
                if waits { Vec::new() } else { process.drain(FailureKind::Divergence) }
            }
            Receipt::Refused(error) => vec![Err(error)],
            Receipt::Done => {
                let published =
                    process.shared.members.lock().values().filter_map(Version::of).count();
                process.run.published.replace_with(|most| published.max(*most));
                Vec::new()
            }
            Receipt::Unknown => panic!("{} cannot decode {:?}", process.name, command.id),
        };
        Response { count: self.count + 1, results }
    }

    fn is_saturated(&self) -> bool {
        self.inner.is_saturated()
    }

    fn freeze(&self) -> PendingSnapshot {
        self.capture(Replicated::freeze)
    }

    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        self.capture(|inner| inner.for_peer_job(snapshot))()
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        // Read first, so that a disk error is not blamed on the state machine.
        let source = SnapshotRef::in_memory(source.at, source.read(0, usize::MAX)?);
        let process = self.process.get_mut();
        process.drain(FailureKind::Divergence);
        let (outcome, crashed) = process.enter(1.0, || self.inner.restore(&source));
        outcome.inspect_err(|error| {
            let is_lost =
                matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists);
            let kind =
                if is_lost { FailureKind::NotCrashSafe } else { FailureKind::SnapshotLosesState };
            process.fail(kind, format!("a snapshot cannot be restored: {error}"));
        })?;
        process.check_state(FailureKind::SnapshotLosesState, &**process.host.0.lock());
        process.check_crashed(crashed);
        Ok(())
    }
}

impl Application for CheckedMachine {
    type State = Replicated;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Replicated) -> R) -> R {
        work(&mut self.inner)
    }
}

impl Auditable for CheckedMachine {
    /// Returns a constant, so that the simulator's own audit compares only the commands. The
    /// reference compares the states.
    fn running_digest(&self) -> u64 {
        0
    }

    fn reached(&mut self, count: u64, _: u64) {
        self.count = count;
    }

    fn member_name(&self) -> Option<String> {
        let Process { run, program, origin, .. } = &*self.process.borrow();
        let name = Version { level: program.level, build: 0 }.name();
        (run.setup.present.level > 0 || origin.is_some()).then(|| Origin::append(*origin, name))
    }

    fn pass_time(&mut self, now: Time, faults_end: Time) {
        let process = self.process.get_mut();
        let Process { slowness, shared, run, .. } = process;
        slowness.pass_time(now, faults_end, &shared.jobs, &mut run.notices.borrow_mut());
        if slowness.is_stall_over() {
            process.drain(FailureKind::Divergence);
        }
    }

    fn holds_commands(&self, status: impl FnOnce() -> Status) -> bool {
        let Process { slowness, shared, run, .. } = &*self.process.borrow();
        let Status { leader, members, .. } = status();
        let holds = slowness.congestion.holds_commands(&shared.jobs, leader, || members, |_| true);
        run.setup.counts.holds.update(|count| count + u64::from(holds));
        holds
    }
}
