//! Shared parts of protocols with a log and a leader: replication to the own disk and to peers,
//! pending client requests, compaction and transfer of leadership.
//!
//! This module is independent of how agreement works. Raft uses it with terms, Multi-Paxos with
//! ballots, primary-backup with views.
//!
//! A protocol implements a few required methods of each trait below, and gets the provided methods,
//! which hold the shared logic. Macros write the methods that only return a field.
//!
//! | read in this order | trait | state |
//! |---|---|---|
//! | what a replica stores | | `log` or `slots`, `configurations`, `disk` |
//! | leases, contact with a quorum, delivery | `leader` | `leadership`, `progress` |
//! | proposals and linearizable reads | `clients` | `proposals`, `reads` |
//! | snapshots | `compaction`, `install` | `snapshots` |
//! | changing the leader without a timeout | `transfer`, `hints` | |
//!
//! Words used throughout:
//!
//! - A *term* is any protocol's period of one leader: a term, a ballot or a view.
//! - An entry is *decided* (in Raft, committed) when it can no longer change, and *delivered* when
//!   it has been passed to the state machine.
//! - A *life* is an incarnation of a replica, from one start to the next.
//! - A *snapshot* holds the state machine's state. Its *checkpoint* is the set of records that
//!   rebuild the protocol's state above it, and replace all earlier records.
//! - A message *promises* something if its receiver relies on the sender to remember it after a
//!   crash, as with a vote. Such a message waits for the disk (`send`); others need not
//!   (`send_early`).

mod ballot;
mod clients;
mod compaction;
mod configurations;
mod contradictions;
mod disk;
mod hints;
mod install;
mod leader;
mod leadership;
mod log;
mod messages;
mod mutants;
mod progress;
mod proposals;
mod reads;
mod slots;
mod snapshots;
mod transfer;

pub use ballot::Ballot;
pub(crate) use clients::{Requests, request_messages};
pub(crate) use compaction::{Compacting, checkpoints_ahead, compacts};
pub(crate) use configurations::Configurations;
pub(crate) use contradictions::Contradictions;
pub(crate) use disk::Disk;
pub(crate) use hints::{Suspicions, TakesHints};
pub(crate) use install::InstallsSnapshots;
pub(crate) use leader::{Clients, LeaderBased, LeaderParts, Timing, leader_based};
pub(crate) use leadership::{
    Contact, Heartbeat, Leadership, Peer, Recipients, Transfer, extends, reads_as, send_entries,
};
pub(crate) use log::{Log, LogEntry, LogPosition, Sent, epoch, log_entries};
pub(crate) use messages::messages;
pub(crate) use mutants::Mutant;
pub(crate) use progress::{Flow, Progress};
pub(crate) use proposals::Proposals;
pub(crate) use reads::UNSPACED_ROUNDS_MAX;
pub(crate) use slots::{Slot, Slots};
pub(crate) use snapshots::{SnapshotEnd, Snapshots};
pub use synod_core::Value;
pub(crate) use transfer::{TransfersLeadership, begin_transfer};
