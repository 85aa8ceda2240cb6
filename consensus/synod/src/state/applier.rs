//! The applier: does the [jobs](super::jobs) on the application's state machine.
//!
//! A state machine with files may be *ahead* of the jobs: after a restart, and after a peer's
//! snapshot. Commands up to its position then only update the sessions. That is safe because it has
//! applied nothing but committed commands.

use std::any::type_name;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use super::batch;
use super::jobs::{Capture, Committed, Job, Jobs, Purpose, Restore};
use super::machine_lock::MachineLock;
use super::mutants::Mutant;
use super::sessions::Seen;
use super::snapshot::AppliedPart;
use crate::encoding::Format;
use crate::{BoxError, DiskStateMachine, Error, Position, StateView};

/// Bytes of commands after which a batch for a state machine with files takes no more.
const TRANSACTION_BYTES_MAX: usize = 512 << 10;

/// Where the state machine is, compared with the jobs that are done.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lead {
    None,
    /// It is ahead with the files that it has started with.
    OwnFiles,
    PeersSnapshot,
}

/// Invariant: `applied.position` is that of the state machine, and never goes back for one with
/// files.
pub(crate) struct Applier<S> {
    machine: Arc<MachineLock<S>>,
    applied: AppliedPart,
    lead: Lead,
}

impl<S: DiskStateMachine> Applier<S> {
    pub(crate) fn new(machine: Arc<MachineLock<S>>) -> Result<Self, BoxError> {
        let position =
            machine.read(S::applied_position).map_err(failed::<S>("read its position"))?;
        let position = if Mutant::AppliesAgain.is_on() { Position::default() } else { position };
        let lead = if position.index > 0 { Lead::OwnFiles } else { Lead::None };
        Ok(Applier { machine, applied: AppliedPart { position, ..AppliedPart::default() }, lead })
    }

    pub(crate) fn position(&self) -> Position {
        self.applied.position
    }

    /// Does the next job, and returns whether there was one. After an error the node must stop.
    pub(crate) fn step(&mut self, jobs: &Jobs) -> Result<bool, BoxError> {
        match jobs.take_if(|_| true) {
            None => return Ok(false),
            Some(Job::Apply(first)) if self.lead == Lead::None => {
                return self.apply(first, jobs).map(|()| true);
            }
            Some(Job::Apply(committed)) => self.skip(committed)?,
            Some(Job::Restore(restore)) => self.restore(*restore)?,
            Some(Job::Capture(purpose, then)) => then(self.capture(purpose)?),
            Some(Job::CaughtUp) if self.lead == Lead::OwnFiles => return Err(self.foreign_files()),
            Some(Job::CaughtUp) => {}
        }
        jobs.finish(1);
        Ok(true)
    }

    fn apply(&mut self, first: Committed, jobs: &Jobs) -> Result<(), BoxError> {
        let (format, mut load) = (first.commands.format, first.commands.load());
        let mut batch = vec![first];
        // A commit is expensive. Without one, a longer batch would only delay replies.
        while !S::IS_IN_MEMORY
            && load < TRANSACTION_BYTES_MAX
            && let Some(Job::Apply(next)) = jobs
                .take_if(|job| matches!(job, Job::Apply(next) if next.commands.format == format))
        {
            load += next.commands.load();
            batch.push(next);
        }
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
    fn skip(&mut self, committed: Committed) -> Result<(), BoxError> {
        if committed.position == self.position() {
            self.lead = Lead::None;
        } else if committed.position.order() >= self.position().order() {
            return Err(self.foreign_files());
        }
        self.use_level(committed.commands.level)?;
        let (sessions, mut clients) = (&mut self.applied.sessions, BTreeSet::new());
        for id in committed.commands.iter().filter_map(|(id, _)| id) {
            if matches!(sessions.look_up(id), Seen::New) && !Mutant::SkipsSessions.is_on() {
                sessions.record(id);
                clients.extend((!Mutant::ForgetsStoredReplies.is_on()).then_some(id.client));
            }
        }
        for client in clients {
            let stored = self.machine.read(|machine| machine.stored_reply(client));
            sessions
                .recover(client, &stored.map_err(failed::<S>("read a reply"))?.unwrap_or_default());
        }
        if let Some(replies) = committed.replies {
            replies.fail(Error::Timeout);
        }
        Ok(())
    }

    fn use_level(&mut self, level: u64) -> Result<(), BoxError> {
        if level > S::FEATURE_LEVEL {
            let (name, known) = (type_name::<S>(), S::FEATURE_LEVEL);
            return Err(format!(
                "the cluster uses feature level {level}, and `{name}` knows only {known}; upgrade this node"
            )
            .into());
        }
        self.applied.level = self.applied.level.max(level);
        Ok(())
    }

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

    /// Continues from a snapshot. Only an error that a peer's snapshot would cure has the kind of
    /// damage.
    pub(crate) fn restore(&mut self, Restore { index, applied, state }: Restore) -> io::Result<()> {
        self.use_level(applied.level).map_err(io::Error::other)?;
        let (own, needed) = (self.position(), applied.position);
        if !S::IS_IN_MEMORY && own.order() >= needed.order() {
            if own != needed && own.index <= index {
                return Err(io::Error::other(self.foreign_files()));
            }
            self.lead = if own.index > index { self.lead } else { Lead::None };
            self.applied = AppliedPart { position: own, ..applied };
            return Ok(());
        }
        let Some(mut state) = state else {
            let (name, own, needed) = (type_name::<S>(), own.index, needed.index);
            let why = format!(
                "the files of `{name}` end at index {own}, but were synced up to {needed}; put them back, or restore a backup"
            );
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        };
        let installed = self.machine.write(|machine| machine.install_snapshot(needed, &mut state));
        state.error.map_or(Ok(()), Err)?;
        installed
            .map_err(failed::<S>("restore a snapshot that is intact on disk"))
            .map_err(io::Error::other)?;
        self.lead = if needed.index > index { Lead::PeersSnapshot } else { Lead::None };
        self.applied = applied;
        self.check_position("install_snapshot").map_err(io::Error::other)
    }

    fn check_position(&self, after: &str) -> Result<(), BoxError> {
        let (found, given) = (self.machine.read(S::applied_position)?, self.position());
        if found == given || S::IS_IN_MEMORY {
            return Ok(());
        }
        Err(format!(
            "`{}::applied_position` returns {found:?}, but `{after}` was given {given:?}",
            type_name::<S>()
        )
        .into())
    }

    /// The outer error stops the node.
    fn capture(&mut self, purpose: Purpose) -> Result<Result<Capture, String>, BoxError> {
        let view = |format: Format| {
            let view = self.machine.write(|machine| format.scope(|| machine.state_view()));
            view.map(Some).map_err(failed::<S>("give a view of its state"))
        };
        let view = match purpose {
            Purpose::Comparison if self.lead != Lead::None => Err("it is catching up".to_owned()),
            Purpose::Comparison => view(Format::Sorted),
            Purpose::Snapshot(format) if S::IS_IN_MEMORY => self.readable_view(format)?.map(Some),
            Purpose::Copy if S::IS_IN_MEMORY => self.readable_view(Format::Named)?.map(Some),
            Purpose::Copy => view(Format::Named),
            Purpose::Snapshot(_) => {
                if !Mutant::DropsLogBeforeSync.is_on() {
                    self.machine.write(S::sync_commits).map_err(failed::<S>("sync its files"))?;
                }
                self.check_position("commit_batch")?;
                Ok(None)
            }
        };
        Ok(view.map(|view| Capture { applied: self.applied.clone(), view }))
    }

    /// A program for 0.2 may read its snapshots as another type than it writes, which works only
    /// without names.
    fn readable_view(
        &self,
        format: Format,
    ) -> Result<Result<Box<dyn StateView>, String>, BoxError> {
        let proved = self.proved_view(format)?;
        match proved {
            Err(error) if format != Format::Postcard => {
                tracing::warn!(
                    error,
                    "trying a snapshot without field names, with which its types must not change"
                );
                Ok(self.proved_view(Format::Postcard)?.map_err(|_| error))
            }
            proved => Ok(proved),
        }
    }

    /// A snapshot of a state in memory that was restored once. There is no second machine, so this
    /// one restores it.
    fn proved_view(&self, format: Format) -> Result<Result<Box<dyn StateView>, String>, BoxError> {
        let take = |machine: &mut S, format: Format| {
            let mut bytes = Vec::new();
            format.scope(|| machine.state_view())?.write_to(&mut bytes).map(|()| bytes)
        };
        self.machine.write(|machine| {
            let snapshot = take(machine, format)?;
            let Err(error) = machine.install_snapshot(self.position(), &mut &snapshot[..]) else {
                return Ok(Ok(Box::new(snapshot) as _));
            };
            let error = failed::<S>("restore its own snapshot, so the log is kept")(error);
            if take(machine, format)? != snapshot {
                return Err(error.into());
            }
            Ok(Err(error))
        })
    }
}

fn failed<S>(action: &'static str) -> impl Fn(BoxError) -> String {
    move |error| format!("`{}` cannot {action}: {error}", type_name::<S>())
}
