//! One run of the application on a simulated node: the production applier on the simulator's
//! thread, compared with the [reference](super::reference) after every change.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{Index, Machine as _, NodeId, Rng, SnapshotRef, Time};
use synod_sim::subject::Start;

use super::backups;
use super::difference::between;
use super::files::{self, Image};
use super::libc_hooks;
use super::program::{Instance, Program, Value};
use super::reference::{Reference, Results};
use super::report::FailureKind;
use super::setup::{Setup, call};
use super::slowness::{InstallFaults, Notices, SlowInstall, Slowness};
use crate::disk_machine::Storage;
use crate::state::founding::{Creator, Founding};
use crate::state::jobs::{Capture, Job, Restore};
use crate::state::origin::{Origin, StartKind};
use crate::state::position::Position;
use crate::state::replicated::{Replicated, StateHost};
use crate::state::replies::Ticket;
use crate::state::shared::SharedState;
use crate::state::views::StateCopy;
use crate::{BoxError, Cause, Error};

/// The units of the error of a node's system clock, each with its length in seconds. A clock is
/// between 10 units behind and 30 units ahead.
const CLOCK_UNITS: [(i64, &str); 5] =
    [(1, "s"), (60, "min"), (3600, "h"), (86_400, "days"), (31_536_000, "years")];

/// The share of batches during which a crash is tried.
const CRASH_SHARE: f64 = 0.05;

/// The number of a node's batches between two backups.
const BACKUP_INTERVAL: u64 = 32;

/// The most parts into which an initial state is divided.
const INITIAL_STATE_PARTS: usize = 32;

/// The founder that creates the cluster, in runs in which it has an import in memory.
const CREATOR: NodeId = NodeId(1);

/// What the nodes of a run share, and what each leaves for its next start.
pub(super) struct SharedRunState {
    pub(super) setup: Setup,
    pub(super) reference: RefCell<Reference>,
    pub(super) stopped: RefCell<BTreeMap<NodeId, StoppedProcess>>,
    /// The highest number of members with a published version that any node has seen.
    pub(super) published: RefCell<usize>,
    /// The commands that create the existing data, until the founder has started on that data.
    /// A state in memory keeps them, for any later process.
    pub(super) imported: RefCell<Vec<Vec<u8>>>,
    pub(super) notices: RefCell<Notices>,
    /// Whether half of the processes start with the `imported` commands in their memory.
    pub(super) varies_initial_state: bool,
    /// Whether any node has applied the publication that chooses one of those states.
    pub(super) is_founded: Cell<bool>,
    /// Whether only the [`CREATOR`] may found the state. That ends with the faults, because the
    /// cluster must then recover even without that node.
    pub(super) awaits_creator: Cell<bool>,
    pub(super) install_faults: InstallFaults,
}

/// What the next process of a node inherits.
pub(super) struct StoppedProcess {
    files: Image,
    origin: Option<Origin>,
    is_older: bool,
}

struct SimulatedHost {
    instance: Mutex<Box<dyn Instance>>,
    shared: Arc<SharedState>,
    /// Whether a restore becomes a job, as on a real node that runs.
    queues_restore: AtomicBool,
}

impl StateHost for SimulatedHost {
    fn examine_files(&self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        self.instance.lock().examine_files(start)
    }

    fn restore(&self, restore: Restore) -> io::Result<()> {
        if self.queues_restore.load(SeqCst) {
            self.shared.jobs.push(Job::Restore(Box::new(restore)));
            return Ok(());
        }
        self.instance.lock().restore(restore)
    }

    fn offer(&self, at: Index, copy: StateCopy) -> io::Result<SnapshotRef> {
        let mut bytes = Vec::new();
        copy.write_to(&mut bytes).map(|()| SnapshotRef::in_memory(at, bytes.into()))
    }
}

/// A proposal that waits for the applier.
pub(super) struct QueuedProposal {
    pub(super) position: Position,
    pub(super) payload: Bytes,
    pub(super) tickets: Vec<Ticket>,
}

/// A view that is not written yet, and the state that it must show.
struct OpenBackup {
    capture: Capture,
    state: Value,
}

/// One run of the application on one node.
pub(super) struct Process {
    node: NodeId,
    /// How reports name it.
    pub(super) name: String,
    pub(super) run: Rc<SharedRunState>,
    pub(super) program: Rc<Program>,
    /// Whether `program` is the older version in a test of an upgrade.
    is_older: bool,
    pub(super) shared: Arc<SharedState>,
    host: Arc<SimulatedHost>,
    rng: Rng,
    /// How far the system clock is ahead, in seconds.
    clock_offset: i64,
    pub(super) queued: Vec<QueuedProposal>,
    /// The state machine's files at a moment since their last sync, to which a power failure may
    /// return them.
    unsynced: Option<Image>,
    pub(super) origin: Option<Origin>,
    pub(super) slowness: Slowness,
    /// The number of batches that this process has applied.
    batches: u64,
    /// The installation that the first job waits for.
    pub(super) install: Option<SlowInstall>,
    /// Whether this node may have had a state of the cluster, in this process or an earlier one.
    pub(super) has_had_state: bool,
    /// Whether an installation has failed, so that the simulator must end this process.
    pub(super) has_failed: bool,
}

impl Process {
    /// Starts a process on the files that the node's last one has left, with a random version and a
    /// random error of its clock.
    pub(super) fn start(run: Rc<SharedRunState>, Start { node, seed, .. }: Start) -> Process {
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
        let mut instance =
            instance.unwrap_or_else(|error| panic!("{name} cannot open its files: {error}"));
        // The other runs stand for a cluster that still has an older member.
        if !run.setup.seed.is_multiple_of(3) {
            instance.enable_guards();
        }
        let shared = Arc::<SharedState>::default();
        let host = Arc::new(SimulatedHost {
            instance: Mutex::new(instance),
            shared: shared.clone(),
            queues_restore: AtomicBool::new(false),
        });
        let mut process = Process {
            node,
            name,
            run,
            program,
            is_older,
            shared,
            host,
            rng,
            clock_offset: count * seconds,
            queued: Vec::new(),
            unsynced: None,
            origin: None,
            slowness: Slowness::new(node),
            batches: 0,
            install: None,
            has_had_state: start != StartKind::NewMember,
            has_failed: false,
        };
        process.check_state(FailureKind::NotCrashSafe, &**process.host.instance.lock());
        match process.examine_files(start) {
            Ok(origin) => process.origin = origin,
            Err(error) => process.fail(FailureKind::Stopped, error),
        }
        process
    }

    /// Examines the files as a real node does, and returns the origin to publish. The founder of a
    /// run with an import first gets its existing data.
    fn examine_files(&mut self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        // Two versions may have different new files. A real cluster is founded by one version.
        if self.run.setup.older.is_some() {
            return Ok(None);
        }
        if self.run.varies_initial_state {
            self.vary_initial_state()?;
            return Ok(None);
        }
        let imported = self.run.imported.take();
        if imported.is_empty() {
            return self.host.examine_files(start);
        }
        for command in &imported {
            self.host.instance.lock().apply_unreplicated(command)?;
            self.run.reference.borrow_mut().add_imported(command);
        }
        self.host.examine_files(StartKind::OnlyFounder)?;
        self.run.setup.counts.imports.set(1);
        self.finish_backup(self.begin_backup());
        // Random commands may have made the view shorter than the view of new files.
        Ok(Some(Origin::Data))
    }

    /// Gives every second process, on average, another state in memory to start with. The creator
    /// keeps its import until the log has it, as a real node does in a file.
    fn vary_initial_state(&mut self) -> Result<(), BoxError> {
        if self.rng.chance(0.5) || (self.node == CREATOR && !self.run.is_founded.get()) {
            for command in self.run.imported.borrow().iter() {
                self.host.instance.lock().apply_unreplicated(command)?;
            }
        }
        Ok(())
    }

    /// Whether the processes start with different states, and this process has yet to learn which
    /// state counts. A real node proposes no command until then.
    pub(super) fn awaits_initial_state(&self) -> bool {
        self.run.varies_initial_state && self.shared.awaits_founding.load(SeqCst)
    }

    /// Gives the model the initial state, if this process is the first to have learned it.
    pub(super) fn note_initial_state(&mut self) {
        if !self.run.varies_initial_state
            || self.awaits_initial_state()
            || self.run.is_founded.get()
        {
            return;
        }
        self.run.is_founded.set(true);
        self.drain(FailureKind::SnapshotLosesState);
        let contents = &self.run.setup.contents;
        let new = (self.program.open)(&Image::default()).expect("it has opened before");
        let empty = call(contents, &*new);
        if *call(contents, &**self.host.instance.lock()) == *empty {
            let imported = self.run.imported.borrow();
            let has_data = imported.iter().all(|command| new.apply_unreplicated(command).is_ok())
                && *call(contents, &*new) != *empty;
            if has_data && self.run.awaits_creator.get() {
                let message = "the cluster has begun empty, although its creator had data";
                self.fail(FailureKind::SnapshotLosesState, message);
            }
            return;
        }
        self.run.setup.counts.imports.set(1);
        for command in self.run.imported.borrow().iter() {
            self.run.reference.borrow_mut().add_imported(command);
        }
    }

    /// Creates the part of the state that the protocol sees.
    pub(super) fn replicated(&self) -> Replicated {
        // Some runs send the initial state as a real node sends a large one.
        let is_divided = self.run.varies_initial_state && self.run.setup.seed.is_multiple_of(2);
        let parts = if is_divided { INITIAL_STATE_PARTS } else { 1 };
        let own = self.host.instance.lock().own_value();
        let creator = match self.run.awaits_creator.get() {
            true if self.node == CREATOR => Creator::Me,
            true => Creator::Another,
            false => Creator::Leader,
        };
        let founding = Founding::new(self.node, creator, own).in_parts(parts);
        Replicated::new(self.shared.clone(), self.host.clone(), self.program.storage, founding)
    }

    /// Whether the node publishes its version, which also announces its reports of progress.
    /// Otherwise it has no name, so that a simulated process without data can replace it.
    pub(super) fn publishes_version(&self) -> bool {
        self.run.setup.present.level > 0 || self.origin.is_some() || self.run.varies_initial_state
    }

    /// Has `state` continue from a snapshot, which the state machine installs now or later.
    pub(super) fn restore(
        &mut self,
        state: &mut Replicated,
        source: &SnapshotRef,
    ) -> io::Result<()> {
        self.drain(FailureKind::Divergence);
        if self.publishes_version() {
            self.install = self.slowness.draw_install(self.run.install_faults, &mut self.rng);
        }
        self.host.queues_restore.store(self.install.is_some(), SeqCst);
        if self.install.is_none() {
            return self.install_checked(|| state.restore(source));
        }
        self.run.setup.counts.slow_installs.update(|count| count + 1);
        state.restore(source)
    }

    /// Runs an installation, and checks its result and a crash during it.
    fn install_checked(&mut self, install: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let (outcome, crashed) = self.enter(1.0, install);
        outcome.inspect_err(|error| {
            let is_lost =
                matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists);
            let kind =
                if is_lost { FailureKind::NotCrashSafe } else { FailureKind::SnapshotLosesState };
            self.fail(kind, format!("a snapshot cannot be restored: {error}"));
        })?;
        self.has_had_state = true;
        self.check_state(FailureKind::SnapshotLosesState, &**self.host.instance.lock());
        self.check_crashed(crashed);
        Ok(())
    }

    /// Completes the slow installation, if there is one.
    fn finish_install(&mut self) -> io::Result<()> {
        if self.install.take().is_none() {
            return Ok(());
        }
        let host = self.host.clone();
        let jobs = &host.shared.jobs;
        jobs.release(0);
        // The queue is empty only if an earlier failure has closed it.
        if let Some(Job::Restore(restore)) = jobs.take() {
            self.install_checked(|| host.instance.lock().restore(*restore))?;
            jobs.finish(1);
        }
        Ok(())
    }

    /// Ends a stall or an installation whose time is over.
    pub(super) fn pass_time(&mut self, now: Time, faults_end: Time) {
        self.slowness.pass_time(
            now,
            faults_end,
            &self.shared.jobs,
            &mut self.run.notices.borrow_mut(),
        );
        let ended = self.install.filter(|install| install.ends_at <= now);
        if ended.is_some_and(|install| install.fails) && now < faults_end {
            self.has_failed = true;
            self.run.setup.counts.failed_installs.update(|count| count + 1);
        } else if ended.is_some() || self.slowness.is_stall_over() {
            self.drain(FailureKind::Divergence);
        }
    }

    /// Takes the view for a backup.
    fn begin_backup(&self) -> Result<OpenBackup, BoxError> {
        let mut instance = self.host.instance.lock();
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
    pub(super) fn postpones_batch(&mut self) -> bool {
        if self.install.is_some() {
            return true;
        }
        if self.program.storage == Storage::Memory {
            return false;
        }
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
            let instance = self.host.instance.lock();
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
        if self.unsynced.is_some() && self.host.instance.lock().syncs() > syncs {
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
                .map_err(|error| Error::ReplyLost { cause: Cause::text(error) }),
            (reply, _) => Ok(reply),
        };
        tickets.iter_mut().map(result).collect()
    }

    /// Does all jobs, and returns the results of the last proposal. A wrong state afterwards is a
    /// failure of this kind.
    pub(super) fn drain(&mut self, kind: FailureKind) -> Results {
        let host = self.host.clone();
        let shared = self.shared.clone();
        let mut results = Vec::new();
        if self.finish_install().is_err() {
            shared.jobs.close();
            return results;
        }
        let before = host.instance.lock().position();
        let progress = shared.jobs.progress();
        if progress.done == progress.pushed {
            return results;
        }
        self.slowness.end_stall(&shared.jobs);
        // A real node writes a view on another thread, while it applies further commands.
        let backup = self.is_backup_due().then(|| self.begin_backup());
        // The argument only feeds the applied index in a real node's status.
        shared.jobs.release(0);
        let (outcome, crashed) = self.enter(CRASH_SHARE, || host.instance.lock().run(&shared.jobs));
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
        let instance = host.instance.lock();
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
            _ => self.host.instance.lock().directory().map(Image::of).unwrap_or_default(),
        };
        self.run.stopped.borrow_mut().insert(
            self.node,
            StoppedProcess { files, origin: self.origin, is_older: self.is_older },
        );
    }
}
