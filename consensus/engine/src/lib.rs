//! The event loop, disk threads and peer connections of one node, for any state machine and
//! protocol.
//!
//! The library `synod` and the etcd store are both written against this crate. Before a start, both
//! ask their peers through [`joining`].
//!
//! Create an [`Engine`], open the [`Directory`], and pass the [`Parts`] to [`Engine::start`] within
//! a single-threaded Tokio runtime. A [`Service`] receives the outcomes of commands.
//!
//! The protocol is a value, [`Parts::protocol`], so the engine is compiled once for all protocols.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod applied;
mod arrival;
mod clock;
mod disk;
mod handle;
mod host;
mod inbox;
pub mod joining;
mod lent_snapshot;
mod queue;
mod scrub;
mod shared;
mod startup;
mod turn;
mod unrecorded;
pub mod witness;
mod witness_requests;
mod witness_status;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

pub use synod_core::{
    AnyOptions, AnyRecord, Frozen, LeaseKeeper, Machine, Managed, Merging, ProtocolType, ReadJob,
    Tuning,
};
use synod_core::{Index, Recovered, Time, WireError};
use synod_net::{FRAME_BYTES_MAX, Identity, PageFuture, PeerListener};
pub use synod_node::workers::{FileGuard, Intake};
pub use synod_node::{
    Application, Detection, DirectoryState, Edit, Exclusion, Failure, Guard, KnownPeers,
    MemberChange, MemberReply, MemberRequest, NodeStatus, Place, Settings, Stop,
};
use synod_wal::{Log, Recovery};

pub use self::applied::AppliedFile;
pub use self::arrival::ArrivalPort;
pub(crate) use self::arrival::POLL_EVERY;
pub use self::disk::DiskNumbers;
pub use self::handle::Engine;
pub use self::scrub::Pace;
pub use self::shared::{Counters, Signals};
pub use self::startup::{
    Directory, DirectoryError, OpenedDirectory, can_continue_alone, continue_alone, entropy,
    first_command_number,
};

/// Bytes of a replicated write; a larger one would exceed a peer message, and is refused.
pub const PAYLOAD_BYTES_MAX: usize = FRAME_BYTES_MAX - (1 << 20);

/// Any error of an application.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A write that the event loop must not wait for.
pub type Job = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The HTTP pages of the peer port, by path and query.
pub type Pages = Box<dyn Fn(&str, &str) -> Option<PageFuture> + Send + Sync>;

/// The program around an engine. Its methods run in the event loop, and must not block.
pub trait Service: Send + 'static {
    /// The replicated state machine.
    type Machine: Application + Send + 'static;
    /// A client that waits for a command.
    type Writer: Send + 'static;

    /// Delivers the outcome of a command with a payload of this size.
    fn written(
        &mut self,
        writer: Self::Writer,
        payload_bytes: usize,
        outcome: Result<<Self::Machine as Machine>::Reply, Failure>,
    );

    /// Whether this client has stopped waiting, so that its command is not retried.
    fn is_gone(&self, writer: &Self::Writer) -> bool;

    /// The job that stores `peers` for the next start, unless they are stored already.
    fn save_peers(&mut self, peers: &KnownPeers) -> Option<Job>;

    /// The receiver of a peer's snapshot of this index and size, if it is not to be stored as it
    /// was sent.
    fn intake(&mut self, _at: Index, _bytes: u64) -> Option<Box<dyn Intake>> {
        None
    }

    /// A message of a peer's service: see [`Engine::send`].
    fn received(&mut self, _from: synod_core::NodeId, _message: bytes::Bytes) {}

    /// Called at the start of each iteration of the event loop. Commands that it proposes are part
    /// of that iteration.
    fn before_turn(&mut self, _now: Time) {}

    /// Called after each iteration of the event loop; returns when it must be called again at the
    /// latest.
    fn after_turn(&mut self, _now: Time) -> Option<Time> {
        None
    }

    /// Whether other threads need the core, so that the event loop sleeps even if an event is about
    /// to arrive.
    fn needs_the_core(&self) -> bool {
        true
    }
}

/// Everything that an engine starts with.
pub struct Parts<S: Service> {
    /// The node's name in the names of its threads.
    pub name: String,
    /// Its identity towards its peers.
    pub identity: Identity,
    /// Its peer ports.
    pub listeners: Vec<PeerListener>,
    /// The HTTP pages of those ports.
    pub pages: Pages,
    /// The protocol that the node runs.
    pub protocol: &'static ProtocolType,
    /// The protocol's configuration.
    pub config: synod_core::Config<AnyOptions>,
    /// The node's settings.
    pub settings: Settings,
    /// The stores at which the node can reach a witness.
    pub witness_stores: crate::witness::Stores,
    /// The peers as [saved](Service::save_peers) last, or the founders.
    pub peers: KnownPeers,
    /// The open log.
    pub log: Log,
    /// The file with the last applied index.
    pub applied: AppliedFile,
    /// The directories whose size is reported.
    pub directories: Vec<PathBuf>,
    /// The content of the log: see [`recovered`].
    pub found: Recovered<AnyRecord>,
    /// The state machine in its initial state.
    pub machine: S::Machine,
    /// The program around the engine.
    pub service: S,
    /// An iteration of the event loop is logged if its flush, which applies the commands, takes
    /// longer than this.
    pub slow_apply: Duration,
}

/// Why an engine did not start, or has stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The node must stop, for example because it was removed, is on another history, or its state
    /// machine cannot follow the log.
    #[error("{0}")]
    Stop(#[from] Stop),
    /// A write or a sync has failed, or a disk thread has panicked.
    #[error("the log has failed: {0}")]
    Disk(BoxError),
    /// A record of the log is invalid.
    #[error(
        "log record {number} cannot be decoded: {error}; it is damaged or was written by another version"
    )]
    Record {
        /// Its number since the last checkpoint.
        number: usize,
        /// What is wrong with it.
        error: WireError,
    },
    /// A thread cannot be started.
    #[error("cannot start: {0}")]
    Thread(io::Error),
}

/// The decoded records of a log, and their snapshot. `noted` is the index in the [`AppliedFile`].
///
/// # Errors
/// If a record cannot be decoded.
pub fn recovered(
    protocol: &ProtocolType,
    recovery: Recovery,
    noted: Index,
) -> Result<Recovered<AnyRecord>, Error> {
    recovery.decode(protocol, noted).map_err(|(number, error)| Error::Record { number, error })
}
