//! One version of the application, without its types. So a run can mix two versions, and the
//! simulator is compiled once.

use std::any::{Any, type_name};
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use synod_core::Rng;
use tempfile::TempDir;

use super::difference::shorten;
use super::files::Image;
use super::probe::Probe;
use crate::disk_machine::Storage;
use crate::encoding::Format;
use crate::state::applier::Applier;
use crate::state::batch::transact;
use crate::state::initial::OwnValue;
use crate::state::jobs::{Capture, Jobs, Purpose, Restore};
use crate::state::machine_lock::MachineLock;
use crate::state::origin::{Origin, StartKind};
use crate::state::position::{Position, PositionRecord};
use crate::state::replies::Ticket;
use crate::{BoxError, DiskStateMachine, Error};

/// A state or a reply.
pub(super) type Value = Rc<dyn Comparable>;

pub(super) trait Comparable: Any + Debug {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: PartialEq + Debug + 'static> Comparable for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl PartialEq for dyn Comparable {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

/// Returns a command, and its feature level.
pub(super) type Generator = Box<dyn FnMut(&mut Rng) -> (Vec<u8>, u64)>;

/// A reply, also in its encoded form.
type Reply = (Value, Vec<u8>);

type Opener = Box<dyn Fn(&Image) -> Result<Box<dyn Instance>, BoxError>>;

/// The functions through which the simulator uses one version of the application.
pub(super) struct Program {
    pub(super) level: u64,
    pub(super) storage: Storage,
    /// Opens a state machine on a copy of these files.
    pub(super) open: Opener,
    /// Creates the generator of commands for one run.
    pub(super) commands: Box<dyn Fn() -> Generator>,
    /// Decodes a command, and formats it for a report.
    pub(super) describe: fn(&[u8]) -> Result<String, BoxError>,
    /// Takes the result of a command without waiting; `Error::InDoubt` if there is none.
    pub(super) result: fn(&mut Ticket) -> Result<Reply, Error>,
    pub(super) decode_reply: fn(&[u8]) -> Result<Value, BoxError>,
}

impl Program {
    pub(super) fn new<S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>>(
        open: impl Fn(&Path) -> Result<S, BoxError> + 'static,
        command: impl FnMut(&mut Rng) -> S::Command + Clone + 'static,
    ) -> Program {
        let generate = move || -> Generator {
            let mut command = command.clone();
            Box::new(move |rng| {
                let command = command(rng);
                let bytes = Format::Named.append(&command, Vec::new());
                let bytes = bytes
                    .and_then(|bytes| Format::Named.command::<S::Command>(&bytes).map(|_| bytes));
                (
                    bytes.unwrap_or_else(|error| panic!("cannot encode {command:?}: {error}")),
                    S::feature_level(&command),
                )
            })
        };
        Program {
            level: S::FEATURE_LEVEL,
            storage: Storage::of::<S>(),
            open: Box::new(move |image| {
                let directory = if S::IS_IN_MEMORY { None } else { Some(image.unpack()?) };
                let machine = open(directory.as_ref().map_or(Path::new(""), TempDir::path))?;
                let machine = Arc::new(MachineLock::new(Probe { machine, syncs: 0 }));
                Ok(Box::new(TypedInstance {
                    applier: Applier::new(machine.clone()).map_err(renamed::<S>)?,
                    machine,
                    directory,
                }))
            }),
            commands: Box::new(generate),
            describe: |bytes| {
                Ok(shorten(&format!("{:?}", Format::Named.command::<S::Command>(bytes)?)))
            },
            result: |ticket| match ticket.poll::<S::Reply>(&mut Context::from_waker(Waker::noop()))
            {
                Poll::Ready(Some(result)) => result.map(|reply| {
                    let bytes = Format::Named.encode(&reply).unwrap_or_default();
                    (Rc::new(reply) as Value, bytes)
                }),
                _ => Err(Error::TIMED_OUT),
            },
            decode_reply: |bytes| Ok(Rc::new(crate::decode::<S::Reply>(bytes)?)),
        }
    }
}

/// An open state machine with its applier.
pub(super) trait Instance: Send {
    /// Does all released jobs.
    fn run(&mut self, jobs: &Jobs) -> Result<(), BoxError>;
    fn restore(&mut self, restore: Restore) -> io::Result<()>;
    fn position(&self) -> Position;
    fn own_value(&self) -> Option<OwnValue>;
    fn examine_files(&mut self, start: StartKind) -> Result<Option<Origin>, BoxError>;
    fn enable_guards(&mut self);
    /// Takes a view, as for a backup.
    fn capture(&mut self) -> Result<Capture, BoxError>;
    /// Applies an encoded command without a position, as a program without replication would.
    fn apply_unreplicated(&self, command: &[u8]) -> Result<(), BoxError>;
    /// The directory with the state machine's files; `None` for a state machine in memory.
    fn directory(&self) -> Option<&Path>;
    /// How often the state machine has synced its files.
    fn syncs(&self) -> u64;
    /// Calls `look` with the state machine, which it can downcast to the application's type.
    fn inspect(&self, look: &mut dyn FnMut(&dyn Any));
    fn snapshot(&self) -> Result<Vec<u8>, BoxError>;
    fn install(&self, position: Position, snapshot: &[u8]) -> Result<(), BoxError>;
}

struct TypedInstance<S> {
    applier: Applier<Probe<S>>,
    machine: Arc<MachineLock<Probe<S>>>,
    directory: Option<TempDir>,
}

/// Makes an error name the application's type instead of the [`Probe`] around it.
fn renamed<S>(error: impl ToString) -> BoxError {
    error.to_string().replace(type_name::<Probe<S>>(), type_name::<S>()).into()
}

impl<S: DiskStateMachine<Command: Debug>> Instance for TypedInstance<S> {
    fn run(&mut self, jobs: &Jobs) -> Result<(), BoxError> {
        while self.applier.step(jobs).map_err(renamed::<S>)? {}
        Ok(())
    }

    fn restore(&mut self, restore: Restore) -> io::Result<()> {
        self.applier
            .restore(restore)
            .map_err(|error| io::Error::new(error.kind(), renamed::<S>(error)))
    }

    fn position(&self) -> Position {
        self.applier.position()
    }

    fn own_value(&self) -> Option<OwnValue> {
        self.applier.own_value()
    }

    fn examine_files(&mut self, start: StartKind) -> Result<Option<Origin>, BoxError> {
        self.applier.examine_files(start).map_err(renamed::<S>)
    }

    fn enable_guards(&mut self) {
        self.applier.enable_guards();
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        self.applier.capture(Purpose::Copy).map_err(renamed::<S>)?.map_err(renamed::<S>)
    }

    fn apply_unreplicated(&self, command: &[u8]) -> Result<(), BoxError> {
        let commands = vec![Format::Named.command(command)?];
        self.machine.write(|probe| {
            transact(probe, commands, |_| ((), Vec::new()))?;
            probe.sync_commits()
        })
    }

    fn directory(&self) -> Option<&Path> {
        self.directory.as_ref().map(TempDir::path)
    }

    fn syncs(&self) -> u64 {
        self.machine.read(|probe| probe.syncs)
    }

    fn inspect(&self, look: &mut dyn FnMut(&dyn Any)) {
        self.machine.read(|probe| look(&probe.machine));
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        let mut bytes = Vec::new();
        self.machine.write(Probe::state_view)?.write_to(&mut bytes).map(|()| bytes)
    }

    fn install(&self, position: Position, mut snapshot: &[u8]) -> Result<(), BoxError> {
        let record = PositionRecord { position, history: None }.to_bytes();
        self.machine.write(|probe| probe.install_snapshot(&record, &mut snapshot))
    }
}
