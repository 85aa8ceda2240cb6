//! The applier: does the [jobs](super::jobs) on the application's state machine.
//!
//! A state machine with files may be *ahead* of the jobs: after a restart, and after a peer's
//! snapshot. Commands up to its position then only update the sessions. That is safe because it has
//! applied nothing but committed commands.

use std::any::type_name;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use synod_core::mutant;

use super::batch;
use super::initial::{InitialState, OwnValue};
use super::install::install_checked;
use super::jobs::{Capture, CommittedProposal, Job, Jobs, Purpose, Restore};
use super::machine_lock::MachineLock;
use super::mutants::Mutant;
use super::origin::{Origin, StartKind};
use super::sessions::RequestStatus;
use super::snapshot::AppliedPart;
use super::views::without_panic;
use crate::encoding::Format;
use crate::error::with_source;
use crate::{BoxError, Commit, DiskStateMachine, Error, Position, StateView};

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
}

impl<S: DiskStateMachine> Applier<S> {
    pub(crate) fn new(machine: Arc<MachineLock<S>>) -> Result<Self, BoxError> {
        let position =
            machine.read(S::applied_position).map_err(failed::<S>("read its position"))?;
        mutant!(AppliesAgain => let position = Position::default());
        let lead = if position.index > 0 { Lead::OwnFiles } else { Lead::None };
        let applied = AppliedPart { position, ..AppliedPart::default() };
        Ok(Applier { machine, applied, lead, origin: Origin::Unknown })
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

    fn initialize(&self, initial: InitialState) -> Result<(), BoxError> {
        mutant!(KeepsOwnInitialState => return Ok(()));
        self.machine.write(|machine| initial.impose_on(machine))
    }

    /// Whether the state machine has files that belong to no cluster yet.
    fn has_unclaimed_files(&self) -> bool {
        !S::IS_IN_MEMORY && self.position() == Position::default()
    }

    /// Examines the files before the first job, and imports those of an only founder. Returns the
    /// [origin](super::origin) to publish. `build` identifies this program.
    pub(crate) fn examine_files(
        &mut self,
        start: StartKind,
        build: u64,
    ) -> Result<Option<Origin>, BoxError> {
        if S::IS_IN_MEMORY {
            return Ok(None);
        }
        if let StartKind::Restart(recorded) = start
            && !self.has_unclaimed_files()
        {
            return Ok(recorded);
        }
        assert_eq!(self.position().index, 0, "files with commands need their data directory");
        let unreadable = failed::<S>("check its files for data");
        let must_be_empty =
            matches!(start, StartKind::NewMember | StartKind::Restart(Some(Origin::Empty)));
        if must_be_empty && self.machine.read(S::has_data).map_err(&unreadable)? == Some(true) {
            return Err(unknown_data::<S>().into());
        }
        if !self.has_unclaimed_files() {
            // The files were the initial state of a cluster that is gone, and never got a command.
            self.store_position(Position::default())?;
        }
        self.origin =
            self.machine.write(|machine| Origin::of(machine, build)).map_err(unreadable)?;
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
            return Err(format!(
                "the files of `{}` differ from those that the cluster began with; check their path. \
                 To replicate existing data, found a new cluster with one node, and add nodes with \
                 new files. If all founders had new files, implement `DiskStateMachine::has_data`",
                type_name::<S>()
            )
            .into());
        }
        self.store_position(Position::INITIAL)
    }

    /// Gives files without commands another position, durably.
    fn store_position(&mut self, position: Position) -> Result<(), BoxError> {
        assert_eq!((self.position().index, position.index), (0, 0), "no command is passed over");
        let finish = |_| Ok(Commit { position, replies: Vec::new() });
        let stored = self.machine.write(|machine| machine.apply_transaction(0, Vec::new(), finish));
        stored.map_err(failed::<S>("commit a batch without commands"))?;
        self.applied.position = position;
        self.sync_files()?;
        self.check_position("commit_batch")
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
            Some(Job::Capture(purpose, then)) => then(self.capture(purpose)?),
            // Every command in the files was committed before this start, so the log must have
            // reached the last of them by now.
            Some(Job::CaughtUp) if self.lead == Lead::OwnFiles => return Err(self.foreign_files()),
            Some(Job::CaughtUp) => {}
        }
        jobs.finish(1);
        Ok(true)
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
        let results = self
            .machine
            .write(|machine| batch::apply(machine, &mut self.applied.sessions, &batch))?;
        jobs.finish(batch.len());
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
            return Err(self.foreign_files());
        }
        self.use_level(committed.commands.level)?;
        self.recover_sessions(&committed)?;
        if let Some(replies) = committed.replies {
            // The commands are not run again, so they have no replies. A timeout tells the callers
            // that they may have been applied.
            replies.fail(Error::Timeout);
        }
        Ok(())
    }

    /// Enters skipped requests into the sessions, with the replies that the state machine has
    /// stored. Otherwise this node would apply a retry of such a request a second time.
    fn recover_sessions(&mut self, committed: &CommittedProposal) -> Result<(), BoxError> {
        let sessions = &mut self.applied.sessions;
        let mut clients = BTreeSet::new();
        for id in committed.commands.iter().filter_map(|(id, _)| id) {
            mutant!(SkipsSessions => continue);
            if matches!(sessions.look_up(id), RequestStatus::New) {
                sessions.record(id);
                clients.insert(id.client);
            }
        }
        mutant!(ForgetsStoredReplies => clients.clear());
        for client in clients {
            let stored = self.machine.read(|machine| machine.stored_reply(client));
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
    fn foreign_files(&self) -> BoxError {
        format!(
            "the files of `{}` have a command at index {} that the cluster's log has not: they belong to another cluster, \
             or the data directory is an older copy. Put back files that belong together; or move the state machine's \
             files away, so that the node rebuilds them",
            type_name::<S>(),
            self.position().index
        )
        .into()
    }

    /// Continues from a snapshot.
    ///
    /// The kind of an error tells the node whether its files are damaged. Errors that a peer's
    /// snapshot would not repair therefore have the kind `Other`, and files that it must not
    /// replace give `AlreadyExists`.
    pub(crate) fn restore(&mut self, restore: Restore) -> io::Result<()> {
        let Restore { index, applied, state, origins } = restore;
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
        if self.has_unclaimed_files() && self.origin.is_foreign_to(&origins) {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, unknown_data::<S>()));
        }
        let Some(mut state) = state else { return Err(self.files_behind(needed)) };
        let is_known = self.origin == Origin::Empty || origins.contains(&self.origin);
        if self.has_unclaimed_files() && !is_known {
            tracing::warn!(
                "replacing the state machine's files with the cluster's state; implement \
                 `DiskStateMachine::has_data` to refuse files that are not empty"
            );
        }
        let installed = self.machine.write(|machine| install_checked(machine, needed, &mut state));
        // A read error comes first: the application may have ignored it, or reported it as its own.
        if let Some(read_error) = state.error {
            return Err(read_error);
        }
        installed
            .map_err(failed::<S>("restore a snapshot that is intact on disk"))
            .map_err(io::Error::other)?;
        self.lead = if needed.index > index { Lead::PeersSnapshot } else { Lead::None };
        self.applied = applied;
        self.check_position("install_snapshot").map_err(io::Error::other)?;
        if self.has_unclaimed_files() {
            self.store_position(Position::INITIAL).map_err(io::Error::other)?;
        }
        Ok(())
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
        io::Error::new(io::ErrorKind::AlreadyExists, why)
    }

    /// Checks that the method named `after` has stored the position that it was given. With a wrong
    /// position, a restart would skip commands or apply them twice.
    fn check_position(&self, after: &str) -> Result<(), BoxError> {
        let found = self.machine.read(S::applied_position)?;
        let given = self.position();
        if found == given || S::IS_IN_MEMORY {
            return Ok(());
        }
        Err(format!(
            "`{}::applied_position` returns {found:?}, but `{after}` was given {given:?}",
            type_name::<S>()
        )
        .into())
    }

    /// Makes the state machine's files durable. The snapshot that follows does not contain the
    /// state, so they are the only copy once the log is truncated.
    fn sync_files(&self) -> Result<(), String> {
        mutant!(DropsLogBeforeSync => return Ok(()));
        self.machine.write(S::sync_commits).map_err(failed::<S>("sync its files"))
    }

    /// Captures the state between two jobs. The outer error stops the node; the inner error only
    /// fails this capture.
    pub(crate) fn capture(
        &mut self,
        purpose: Purpose,
    ) -> Result<Result<Capture, String>, BoxError> {
        let view = |format: Format| {
            let view = without_panic(|| {
                self.machine.write(|machine| format.scope(|| machine.state_view()))
            });
            view.map(Some).map_err(failed::<S>("give a view of its state"))
        };
        let view = match purpose {
            // Digests are comparable only if all nodes take them at the same position.
            Purpose::Comparison if self.lead != Lead::None => Err("it is catching up".to_owned()),
            Purpose::Comparison => view(Format::Sorted),
            Purpose::Snapshot | Purpose::Copy if S::IS_IN_MEMORY => self.proved_view()?.map(Some),
            Purpose::Copy => view(Format::Named),
            Purpose::Snapshot => {
                self.sync_files()?;
                self.check_position("commit_batch")?;
                Ok(None)
            }
        };
        Ok(view.map(|view| Capture { applied: self.applied.clone(), view }))
    }

    /// Takes a snapshot of a state in memory, and proves that it can be restored. Otherwise an
    /// unreadable snapshot would replace the log, and show only at the next start.
    ///
    /// There is no second state machine, so the running one restores the snapshot.
    fn proved_view(&self) -> Result<Result<Box<dyn StateView>, String>, BoxError> {
        let take = |machine: &mut S| {
            let mut bytes = Vec::new();
            without_panic(|| Format::Named.scope(|| machine.state_view())?.write_to(&mut bytes))
                .map(|()| bytes)
        };
        self.machine.write(|machine| {
            // The node takes some snapshots unasked, so a method that only panics must not stop it.
            let snapshot = match take(machine) {
                Ok(snapshot) => snapshot,
                Err(error) => {
                    return Ok(Err(failed::<S>("take a snapshot, so the log is kept")(error)));
                }
            };
            let restore = || machine.install_snapshot(self.position(), &mut &snapshot[..]);
            let Err(error) = without_panic(restore) else {
                return Ok(Ok(Box::new(snapshot) as _));
            };
            let error = failed::<S>("restore its own snapshot, so the log is kept")(error);
            // The node can continue only if the failed restore has left the state unchanged.
            if take(machine)? != snapshot {
                return Err(error.into());
            }
            Ok(Err(error))
        })
    }
}

/// The error for new files in place of those that the state machine `name` had.
pub(crate) fn missing_files(name: &str) -> String {
    format!(
        "the files that `{name}` had on this node are missing; check their path, and put them back. \
         If they are lost, start another member first, or restore a backup"
    )
}

fn unknown_data<S>() -> String {
    format!(
        "the files of `{}` hold data that the cluster does not know; check their path, or move them \
         away. To replicate that data, found a new cluster with this node alone, and then add nodes",
        type_name::<S>()
    )
}

/// Returns a function that adds the state machine's type and the failed action to an error.
fn failed<S>(action: &'static str) -> impl Fn(BoxError) -> String {
    move |error| with_source(format!("`{}` cannot {action}: {error}", type_name::<S>()), error)
}
