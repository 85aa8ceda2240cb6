//! The state machine under test, with its workload and its oracles.
//!
//! The simulator knows nothing of what commands mean. A [`Subject`] creates the state machines,
//! chooses the clients' requests, serves their reads and checks the results. The key-value store is
//! one subject, and the state machine of an application is another.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{CommandId, Machine, NodeId, Rng, Time};
pub use synod_wal::Disk;

use crate::family::Consistency;
use crate::machine::Auditable;
use crate::oracle::Judged;
use crate::oracle::ledger::Broken;
use crate::plan::Plan;
use crate::record::Record;

/// The reply of a subject's state machine.
pub type ReplyOf<S> = <<S as Subject>::Machine as Machine>::Reply;

/// An operation of a subject's clients.
pub type RecordOf<S> = Record<<S as Subject>::Ask, ReplyOf<S>>;

/// A state machine under test. Each run has its own value.
pub trait Subject: Sized + 'static {
    /// What all runs share.
    type Config: Clone;
    /// The state machine of a replica.
    type Machine: Auditable;
    /// A client's request.
    type Ask: Clone + Debug;

    /// Whether the state machines can begin again from nothing within one run, as after a restore.
    const ALLOWS_SECOND_HISTORY: bool = true;

    /// Creates the subject of one run.
    fn new(config: &Self::Config, plan: &Plan) -> Self;

    /// Creates an empty state machine, each time that a replica starts.
    fn machine(&self, start: Start) -> Self::Machine;

    /// Gives a new state machine the replica's disk, for files of its own. Its snapshots may refer
    /// to them if `may_link`.
    ///
    /// # Errors
    /// If a disk operation fails.
    fn attach(
        _machine: &mut Self::Machine,
        _disk: Arc<dyn Disk>,
        _may_link: bool,
    ) -> io::Result<()> {
        Ok(())
    }

    /// Chooses a client's next request. `newest` is the greatest position in any reply so far.
    fn choose(&mut self, client: usize, newest: i64, rng: &mut Rng) -> Self::Ask;

    /// Chooses a command.
    fn write(&mut self, rng: &mut Rng) -> Self::Ask;

    /// Chooses a read.
    fn read(&mut self, rng: &mut Rng) -> Self::Ask;

    /// Chooses a command that tests whether the cluster makes progress.
    fn probe(&mut self, rng: &mut Rng) -> Self::Ask {
        self.write(rng)
    }

    /// How a request is served.
    fn route(ask: &Self::Ask) -> Route;

    /// The reply to a read, or to a renewal that the leader has confirmed.
    fn serve(machine: &Self::Machine, ask: &Self::Ask) -> ReplyOf<Self>;

    /// Returns the position of the state that gave a reply, such as the store's revision. With a
    /// total order of final decisions, it must be at least the position of every reply that
    /// preceded the request.
    fn position(reply: &ReplyOf<Self>) -> i64;

    /// Called when an operation ends.
    fn completed(&mut self, _client: usize, _record: &RecordOf<Self>) {}

    /// Called when a member proposes `command` to revoke an expired lease.
    fn expiring(&mut self, _command: CommandId, _lease: i64) {}

    /// Called for each command that a correct replica has applied. The call follows the flush, so
    /// `machine` may already include later commands.
    ///
    /// # Errors
    /// A violated property.
    fn applied(
        &mut self,
        _now: Time,
        _node: NodeId,
        _command: CommandId,
        _machine: &Self::Machine,
    ) -> Result<(), Broken> {
        Ok(())
    }

    /// A violation that the state machines have found themselves. Polled after every flush and
    /// every operation.
    fn violation(&mut self) -> Option<Broken> {
        None
    }

    /// Checks the clients' history at the end of a run. `name` is the protocol's name.
    ///
    /// # Errors
    /// If it does not have the consistency level.
    fn judge(
        &self,
        name: &str,
        level: Consistency,
        records: &[RecordOf<Self>],
    ) -> Result<Judged, Broken>;

    /// The clients that watch for changes, if the state machine supports that.
    fn watchers(&mut self) -> Option<&mut dyn Watchers<Self::Machine>> {
        None
    }

    /// A command that an older release does not know, if there is one.
    fn new_command(_draw: u64) -> Option<Bytes> {
        None
    }

    /// The size of a state machine's own files, if it keeps its values there and its snapshots only
    /// name them.
    fn file_usage(_machine: &Self::Machine) -> Option<FileUsage> {
        None
    }

    /// A command for the trials of a nearly full volume; needed with [`Subject::file_usage`].
    fn space_command(_machine: &Self::Machine, _command: SpaceCommand) -> Option<Bytes> {
        None
    }

    /// From now on no client reads, so a state machine may start although its own files are
    /// damaged, as a server does.
    fn expect_damage(&mut self) {}

    /// The mutants of the state machine.
    #[must_use]
    fn mutants() -> Vec<Mutant> {
        Vec::new()
    }

    /// Activates the mutant of this name on this thread, and deactivates all others.
    fn activate_mutant(_name: Option<&str>) {}
}

/// The space that a state machine's values take.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileUsage {
    /// The bytes in the state machine's files.
    pub stored: u64,
    /// The bytes that wait in memory until they can be written.
    pub waiting: u64,
}

/// A command of the trials with a nearly full volume or damaged files. Keys are named by numbers,
/// which the subject must map to keys that no client uses.
#[derive(Clone, Copy, Debug)]
pub enum SpaceCommand {
    /// Writes an incompressible value. The fields are the key, and the value's length in bytes.
    Put(u64, u64),
    /// Deletes a key.
    Delete(u64),
    /// Deletes the keys from the first number to before the second.
    DeleteRange(u64, u64),
    /// Deletes a key in a transaction that must read its value.
    Compare(u64),
    /// Drops the history.
    Compact,
    /// Clears a member's disk space alarm.
    Disarm(NodeId),
}

/// Our own code with one rule left out.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The protocol, or another layer.
    pub part: &'static str,
    /// The value of the option `mutant`.
    pub name: &'static str,
    /// A one-line description.
    pub story: &'static str,
}

/// The start of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// The replica.
    pub node: NodeId,
    /// A random number, for settings in which replicas may differ.
    pub seed: u64,
    /// Whether it runs an older release.
    pub is_older: bool,
}

/// How a request is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Through the log, as a command with this payload.
    Command(Bytes),
    /// From the state of one replica.
    Read,
    /// By the leader alone, which renews this lease.
    Renewal(i64),
}

/// Clients that receive every change from one replica. The simulator decides when and where they
/// connect and poll.
pub trait Watchers<M> {
    /// Opens a stream for a watcher, in place of its previous one.
    fn connect(&mut self, watcher: usize, machine: &mut M);

    /// Receives the queued responses. Returns whether the stream continues.
    fn poll(&mut self, watcher: usize, now: Time, machine: &mut M) -> bool;

    /// Requests a progress notification.
    fn request_progress(&mut self, watcher: usize, machine: &mut M);

    /// The watchers that have new responses if they are connected to this machine, in ascending
    /// order.
    fn take_ready(&mut self, machine: &mut M) -> Vec<usize>;

    /// Whether any stream of this machine has to catch up.
    fn are_lagging(&mut self, machine: &mut M) -> bool;
}
