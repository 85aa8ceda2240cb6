//! The applier: does the [jobs](super::jobs) on the application's state machine.
//!
//! A state machine with files may be *ahead* of the jobs: after a restart, and after a peer's
//! snapshot. Commands up to its position then only update the sessions. That is safe because it has
//! applied nothing but committed commands.

use std::any::type_name;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_core::mutant;

use super::batch;
use super::initial::{InitialState, OwnValue};
use super::install::install_checked;
use super::jobs::{Capture, CommittedProposal, Job, Jobs, Purpose, Restore};
use super::machine_lock::MachineLock;
use super::mutants::Mutant;
use super::origin::{Origin, StartKind};
use super::position::{Position, PositionRecord};
use super::sessions::RequestStatus;
use super::snapshot::AppliedPart;
use super::views::without_panic;
use crate::encoding::Format;
use crate::error::ForeignData;
use crate::{BoxError, Cause, DiskStateMachine, Error, Key, StateView};

/// Bytes of commands after which a batch for a state machine with files takes no more.
const TRANSACTION_BYTES_MAX: usize = 512 << 10;

/// Why the state machine is ahead of the jobs that are done, if it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lead {
    /// The state machine is not ahead, so the next command is new to it.
    None,
    /// The state machine has started with files that contain later commands.
    OwnFiles,
    /// A peer has sent its current state, which is newer than the index of the snapshot.
    PeersSnapshot,
}

/// The only writer of the application's state machine and of the client sessions.
///
/// Invariant: between two jobs, `applied.position` is the position of the state machine. It never
/// decreases for a state machine with files, once the node has started.
pub(crate) struct Applier<S> {
    machine: Arc<MachineLock<S>>,
    applied: AppliedPart,
    lead: Lead,
    /// What the files hold, as long as they belong to no cluster.
    origin: Origin,
    /// The identity of the cluster's history, once the log or a snapshot has shown it.
    history: Option<u64>,
    /// The history that the state machine's files name.
    files_history: Option<u64>,
}

impl<S: DiskStateMachine> Applier<S> {
    pub(crate) fn new(machine: Arc<MachineLock<S>>) -> Result<Self, BoxError> {
        let PositionRecord { position, history: files_history } =
            machine.read(PositionRecord::read).map_err(failed::<S>("read its position"))?;
        mutant!(AppliesAgain => let position = Position::default());
        let lead = if position.index > 0 { Lead::OwnFiles } else { Lead::None };
        let applied = AppliedPart { position, ..AppliedPart::default() };
        Ok(Applier {
            machine,
            applied,
            lead,
            origin: Origin::Unknown,
            history: None,
            files_history,
        })
    }

    pub(crate) fn position(&self) -> Position {
        self.applied.position
    }

    /// The value that a state machine in memory was started with. Call it before the first job.
    pub(crate) fn own_value(&self) -> Option<OwnValue> {
        if !S::IS_IN_MEMORY {
            return None;
        }
        let own = self.machine.write(OwnValue::of);
        let warn = |error: &BoxError| {
            tracing::warn!(
                %error,
                "cannot copy the initial state; start every node with an equal value, until \
                 `StateMachine::snapshot` works"
            );
        };
        own.inspect_err(warn).ok()
    }

    /// The number of requests that the sessions have recorded.
    pub(crate) fn recorded_requests(&self) -> u64 {
        self.applied.sessions.recorded()
    }

    pub(crate) fn enable_guards(&mut self) {
        self.applied.sessions.has_guards = true;
    }

    /// Gives a state machine in memory its initial state. Call it before the first command.
    pub(crate) fn initialize(&self, initial: InitialState) -> Result<(), BoxError> {
        mutant!(KeepsOwnInitialState => return Ok(()));
        self.machine.change(|machine| initial.impose_on(machine))
    }

    /// Whether the state machine has files that belong to no cluster yet.
    fn has_unclaimed_files(&self) -> bool {
        !S::IS_IN_MEMORY && self.position() == Position::default()
    }

    /// Examines the files before the first job, and imports those of an only founder. Returns the
    /// [origin](super::origin) to publish.
    pub(crate) fn examine_files(&mut self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        if S::IS_IN_MEMORY {
            return Ok(None);
        }
        if let StartKind::Restart(recorded) = start
            && !self.has_unclaimed_files()
        {
            return Ok(recorded);
        }
        assert_eq!(self.position().index, 0, "files with commands need their data directory");
        let has_data = self.machine.read(S::has_data);
        let has_data = has_data.map_err(failed::<S>("check its files for data"))?;
        let must_be_empty =
            matches!(start, StartKind::NewMember | StartKind::Restart(Some(Origin::Empty)));
        if must_be_empty && has_data {
            return Err(unknown_data::<S>().into());
        }
        if !self.has_unclaimed_files() {
            // The files were the initial state of a cluster that is gone, and never got a command.
            self.files_history = None;
            self.store_position(Position::default())?;
        }
        self.origin = if has_data { Origin::Data } else { Origin::Empty };
        if start == StartKind::OnlyFounder {
            self.store_position(Position::INITIAL)?;
        }
        Ok(Some(self.origin))
    }

    /// Makes unclaimed files the initial state, if they equal the files that the cluster began
    /// with.
    fn check_origin(&mut self, clusters: Origin) -> Result<(), BoxError> {
        if !self.has_unclaimed_files() {
            return Ok(());
        }
        if self.origin.differs_from(clusters) {
            let why = format!(
                "the files of `{}` differ from those that the cluster began with; check their path. \
                 To replicate existing data, found a new cluster with one node, and add nodes with \
                 new files",
                type_name::<S>()
            );
            return Err(ForeignData(why).into());
        }
        self.store_position(Position::INITIAL)
    }

    /// Gives files without commands another position, durably.
    fn store_position(&mut self, position: Position) -> Result<(), BoxError> {
        assert_eq!((self.position().index, position.index), (0, 0), "no command is passed over");
        self.commit_record(position)?;
        self.sync_files()?;
        self.check_position("apply_transaction")
    }

    /// Runs a transaction that only stores a position.
    fn commit_record(&mut self, position: Position) -> Result<(), BoxError> {
        let record = self.record_at(position);
        let finish = |_| ((), vec![(Key::Position, Some(record.to_bytes()))]);
        let stored = self.machine.change(|machine| batch::transact(machine, Vec::new(), finish));
        stored.map_err(failed::<S>("commit a batch without commands"))?;
        self.applied.position = position;
        self.files_history = record.history;
        Ok(())
    }

    fn record_at(&self, position: Position) -> PositionRecord {
        let history = self.history.filter(|_| self.applied.sessions.has_guards);
        PositionRecord { position, history: history.or(self.files_history) }
    }

    /// Refuses the files of another cluster, before a command or a snapshot can change them.
    fn check_history(&mut self, history: u64) -> Result<(), ForeignData> {
        self.history = Some(history);
        if S::IS_IN_MEMORY || self.files_history.is_none_or(|own| own == history) {
            return Ok(());
        }
        Err(ForeignData(format!(
            "the files of `{}` belong to another cluster; check their path. Put this node's files \
             back; or move these files away, so that the node gets the state from a peer",
            type_name::<S>()
        )))
    }

    /// Adds the history to the position in the files, so that idle files are protected too. Files
    /// that are ahead of the log have yet to prove that they are this cluster's.
    fn name_history_in_files(&mut self) -> Result<(), BoxError> {
        let are_claimed = !S::IS_IN_MEMORY && !self.has_unclaimed_files();
        let is_missing = self.record_at(self.position()).history != self.files_history;
        if are_claimed && is_missing && self.lead != Lead::OwnFiles {
            self.commit_record(self.position())?;
        }
        Ok(())
    }

    /// Does the next job, and returns whether there was one. After an error the node must stop.
    pub(crate) fn step(&mut self, jobs: &Jobs) -> Result<bool, BoxError> {
        match jobs.take() {
            None => return Ok(false),
            Some(Job::Apply(first)) if self.lead == Lead::None => {
                // `apply` can take further jobs, and marks them all as done itself.
                self.apply(first, jobs)?;
                return Ok(true);
            }
            Some(Job::Apply(committed)) => self.skip(committed)?,
            Some(Job::Restore(restore)) => self.restore(*restore)?,
            Some(Job::CheckOrigin(origin)) => self.check_origin(origin)?,
            Some(Job::Initialize(initial)) => self.initialize(initial)?,
            Some(Job::RefuseImport) => return Err(import_lost::<S>().into()),
            Some(Job::CheckHistory(history)) => self.check_history(history)?,
            Some(Job::EnableGuards) => self.enable_guards(),
            Some(Job::Capture(purpose, then)) => then(self.capture(purpose)?),
            // Every command in the files was committed before this start, so the log must have
            // reached the last of them by now.
            Some(Job::CaughtUp) if self.lead == Lead::OwnFiles => {
                return Err(self.foreign_files().into());
            }
            Some(Job::CaughtUp) => {}
        }
        self.name_history_in_files()?;
        self.finish(jobs, 1);
        Ok(true)
    }

    fn finish(&self, jobs: &Jobs, count: usize) {
        jobs.recorded_requests.store(self.recorded_requests(), Relaxed);
        jobs.finish(count);
    }

    /// Returns `first` and the waiting commands that can share one transaction with it.
    fn take_batch(first: CommittedProposal, jobs: &Jobs) -> Vec<CommittedProposal> {
        let format = first.commands.format;
        let mut load = first.commands.load();
        let mut batch = vec![first];
        // A batch shares the cost of a commit to files. A state machine in memory has no such cost,
        // so a longer batch would only delay replies.
        if S::IS_IN_MEMORY {
            return batch;
        }
        let has_same_format =
            |job: &Job| matches!(job, Job::Apply(next) if next.commands.format == format);
        while load < TRANSACTION_BYTES_MAX {
            let Some(Job::Apply(next)) = jobs.take_if(has_same_format) else { break };
            load += next.commands.load();
            batch.push(next);
        }
        batch
    }

    /// Applies a batch that begins with `first`, and sends its replies.
    fn apply(&mut self, first: CommittedProposal, jobs: &Jobs) -> Result<(), BoxError> {
        // An old log may have no origin. Nothing else then keeps it from being replayed on top of
        // a database that was never replicated.
        if self.origin == Origin::Data && self.has_unclaimed_files() {
            return Err(unknown_data::<S>().into());
        }
        let batch = Self::take_batch(first, jobs);
        for committed in &batch {
            assert!(
                committed.position.order() > self.position().order(),
                "commands are applied in order, once"
            );
            self.use_level(committed.commands.level)?;
            self.applied.position = committed.position;
        }
        let record = self.record_at(self.position());
        let sessions = &mut self.applied.sessions;
        let results =
            self.machine.change(|machine| batch::apply(machine, sessions, &batch, record))?;
        self.files_history = record.history;
        self.finish(jobs, batch.len());
        for (committed, results) in batch.into_iter().zip(results) {
            if let Some(replies) = committed.replies {
                replies.send(results);
            }
        }
        Ok(())
    }

    /// Passes over commands that the state machine has already.
    fn skip(&mut self, committed: CommittedProposal) -> Result<(), BoxError> {
        if committed.position == self.position() {
            self.lead = Lead::None;
        } else if committed.position.order() >= self.position().order() {
            // The log has passed the state machine's last command without containing it.
            return Err(self.foreign_files().into());
        }
        self.use_level(committed.commands.level)?;
        self.recover_sessions(&committed)?;
        if let Some(replies) = committed.replies {
            // The commands are not run again, so they have no replies.
            replies.fail(Error::TIMED_OUT);
        }
        Ok(())
    }

    /// Enters skipped requests into the sessions, with the replies that the state machine has
    /// stored. Otherwise this node would apply a retry of such a request a second time.
    fn recover_sessions(&mut self, committed: &CommittedProposal) -> Result<(), BoxError> {
        let sessions = &mut self.applied.sessions;
        let mut clients = BTreeSet::new();
        for (id, command) in committed.commands.iter() {
            let Some(id) = id else { continue };
            mutant!(SkipsSessions => continue);
            let checksum = committed.commands.format.checksum(command);
            if matches!(sessions.look_up(id, checksum), RequestStatus::New) {
                sessions.record(id, checksum);
                clients.insert(id.client);
            }
        }
        mutant!(ForgetsStoredReplies => clients.clear());
        for client in clients {
            let stored = self.machine.read(|machine| machine.record(Key::Reply(client)));
            let stored = stored.map_err(failed::<S>("read a reply"))?;
            sessions.recover(client, &stored.unwrap_or_default());
        }
        Ok(())
    }

    /// Records that the cluster uses this feature level. Fails if the state machine does not know
    /// the level, because its state could then diverge from that of upgraded nodes.
    fn use_level(&mut self, level: u64) -> Result<(), BoxError> {
        if level > S::FEATURE_LEVEL {
            let name = type_name::<S>();
            let known = S::FEATURE_LEVEL;
            return Err(format!(
                "the cluster uses feature level {level}, and `{name}` knows only {known}; upgrade this node"
            )
            .into());
        }
        self.applied.level = self.applied.level.max(level);
        Ok(())
    }

    /// The error for a state machine whose files do not belong to this log.
    fn foreign_files(&self) -> ForeignData {
        ForeignData(format!(
            "the files of `{}` have a command at index {} that the cluster's log has not: they belong to another cluster, \
             or the data directory is an older copy. Put back files that belong together; or move the state machine's \
             files away, so that the node rebuilds them",
            type_name::<S>(),
            self.position().index
        ))
    }

    /// Continues from a snapshot.
    ///
    /// The kind of an error tells the node whether its files are damaged. Errors that a peer's
    /// snapshot would not repair therefore have the kind `Other`, and files that it must not
    /// replace give `AlreadyExists`.
    pub(crate) fn restore(&mut self, restore: Restore) -> io::Result<()> {
        let Restore { index, applied, state, history } = restore;
        if let Some(history) = history {
            let foreign = |error| io::Error::new(io::ErrorKind::AlreadyExists, error);
            self.check_history(history).map_err(foreign)?;
        }
        self.use_level(applied.level).map_err(io::Error::other)?;
        let own = self.position();
        let needed = applied.position;
        // An old snapshot may hold a cluster's initial state with the position of unclaimed files.
        let needs_initial_state = self.has_unclaimed_files() && state.is_some();
        let files_cover_snapshot =
            !S::IS_IN_MEMORY && own.order() >= needed.order() && !needs_initial_state;
        mutant!(SkipsInitialState => let files_cover_snapshot = own.index >= needed.index);
        if files_cover_snapshot {
            // Keep the files, and take only the sessions and the feature level from the snapshot.
            if own.index <= index {
                // Neither the files nor the snapshot have a command after `index`, so both must end
                // with the same command.
                if own.index > 0 && own != needed {
                    return Err(io::Error::other(self.foreign_files()));
                }
                self.lead = Lead::None;
            }
            self.applied = AppliedPart { position: own, ..applied };
            return Ok(());
        }
        if self.has_unclaimed_files() && self.origin == Origin::Data {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, unknown_data::<S>()));
        }
        let Some(mut state) = state else { return Err(self.files_behind(needed)) };
        let history = self.history.filter(|_| applied.sessions.has_guards);
        let record = PositionRecord { position: needed, history }.to_bytes();
        self.machine.change(|machine| {
            let installed = install_checked(machine, &record, &mut state);
            // A read error comes first: the application may have ignored it, or reported it as its
            // own.
            if let Some(read_error) = state.error.take() {
                return Err(read_error);
            }
            let failed = failed::<S>("restore a snapshot that is intact on disk");
            installed.map_err(|error| io::Error::other(failed(error)))
        })?;
        self.lead = if needed.index > index { Lead::PeersSnapshot } else { Lead::None };
        self.applied = applied;
        self.check_position("install_snapshot").map_err(io::Error::other)?;
        if self.has_unclaimed_files() {
            self.store_position(Position::INITIAL).map_err(io::Error::other)?;
        }
        self.name_history_in_files().map_err(io::Error::other)
    }

    /// The error for files that end before the position up to which this node has synced its files.
    fn files_behind(&self, synced: Position) -> io::Error {
        let name = type_name::<S>();
        if self.position() == Position::default() {
            return io::Error::new(io::ErrorKind::NotFound, missing_files(name));
        }
        // The files may be another cluster's only copy, so a repair must not replace them.
        let why = format!(
            "the files of `{name}` end at index {}, but were synced up to {}: they are an older \
             copy, or belong to another cluster. Check their path, and put them back; or move these \
             files away, so that the node gets the state from a peer",
            self.position().index,
            synced.index
        );
        io::Error::new(io::ErrorKind::AlreadyExists, ForeignData(why))
    }

    /// Checks that the method named `after` has stored the position that it was given. With a wrong
    /// position, a restart would skip commands or apply them twice.
    fn check_position(&mut self, after: &str) -> Result<(), BoxError> {
        if S::IS_IN_MEMORY {
            return Ok(());
        }
        let found = self.machine.read(PositionRecord::read)?;
        // A copy of a whole database may bring the history of the cluster that wrote the backup.
        self.files_history = found.history;
        if found.position == self.position() {
            return Ok(());
        }
        Err(format!(
            "`{}::record` returns {:?} for `Key::Position`, but `{after}` was given {:?}",
            type_name::<S>(),
            found.position,
            self.position()
        )
        .into())
    }

    /// Makes the state machine's files durable. The snapshot that follows does not contain the
    /// state, so they are the only copy once the log is truncated.
    fn sync_files(&self) -> Result<(), Cause> {
        mutant!(DropsLogBeforeSync => return Ok(()));
        self.machine.write(S::sync_commits).map_err(failed::<S>("sync its files"))
    }

    /// Captures the state between two jobs. The outer error stops the node; the inner error only
    /// fails this capture.
    pub(crate) fn capture(&mut self, purpose: Purpose) -> Result<Result<Capture, Cause>, BoxError> {
        let view = |format: Format| {
            let view = without_panic(|| {
                self.machine.write(|machine| format.scope(|| machine.state_view()))
            });
            view.map(Some).map_err(failed::<S>("give a view of its state"))
        };
        let view = match purpose {
            // Digests are comparable only if all nodes take them at the same position.
            Purpose::Comparison if self.lead != Lead::None => Err(Cause::text("it is catching up")),
            Purpose::Comparison => view(Format::Sorted),
            Purpose::Snapshot | Purpose::Copy if S::IS_IN_MEMORY => self.proved_view().map(Some),
            Purpose::Copy => view(Format::Named),
            Purpose::Snapshot => {
                self.sync_files()?;
                self.check_position("apply_transaction")?;
                Ok(None)
            }
        };
        Ok(view.map(|view| Capture { applied: self.applied.clone(), view }))
    }

    /// Takes a snapshot of a state in memory, and proves that it can be restored. Otherwise an
    /// unreadable snapshot would replace the log, and show only at the next start.
    fn proved_view(&self) -> Result<Box<dyn StateView>, Cause> {
        // The node takes some snapshots unasked, so a method that only panics must not stop it.
        let mut snapshot = Vec::new();
        let take = |machine: &mut S| Format::Named.scope(|| machine.state_view());
        without_panic(|| self.machine.write(take)?.write_to(&mut snapshot))
            .map_err(failed::<S>("take a snapshot, so the log is kept"))?;
        let restore = || {
            let mut copy = S::new_in_memory().expect("the state is in memory");
            copy.install_snapshot(&[], &mut &snapshot[..])
        };
        without_panic(restore)
            .map_err(failed::<S>("restore its own snapshot, so the log is kept"))?;
        Ok(Box::new(snapshot))
    }
}

/// The error for new files in place of those that the state machine `name` had.
pub(crate) fn missing_files(name: &str) -> String {
    format!(
        "the files that `{name}` had on this node are missing; check their path, and put them back. \
         If they are lost, start another member first, or restore a backup"
    )
}

fn unknown_data<S>() -> ForeignData {
    ForeignData(format!(
        "the files of `{}` hold data that the cluster does not know; check their path, or move them \
         away. To replicate that data, found a new cluster with this node alone, and then add nodes",
        type_name::<S>()
    ))
}

fn import_lost<S>() -> ForeignData {
    ForeignData(format!(
        "this node has created the cluster with a `{}` that holds data, but another founder with \
         `create_new` was first. Delete all data directories, and give `create_new` only to the \
         founder with the data",
        type_name::<S>()
    ))
}

/// Returns a function that adds the state machine's type and the failed action to an error.
fn failed<S>(action: &'static str) -> impl Fn(BoxError) -> Cause {
    move |error| Cause::new(format_args!("`{}` cannot {action}", type_name::<S>()), error)
}
