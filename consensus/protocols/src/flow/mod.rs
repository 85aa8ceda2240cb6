//! Shared parts of protocols with a log and a leader: replication to the own disk and to peers,
//! pending client requests, compaction and transfer of leadership.
//!
//! This module is independent of how agreement works. Raft uses it with terms, Multi-Paxos with
//! ballots, primary-backup with views.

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
pub(crate) use leader::{Clients, LeaderBased, LeaderParts, Rule, Timing, leader_based};
pub(crate) use leadership::{Contact, Heartbeat, Leadership, Peer, Transfer, extends, reads_as};
pub(crate) use log::{Log, LogEntry, LogPosition, Sent, epoch, log_entries};
pub(crate) use messages::messages;
pub(crate) use progress::{Flow, Progress};
pub(crate) use proposals::Proposals;
pub(crate) use slots::{Slot, Slots};
pub(crate) use snapshots::{SnapshotEnd, Snapshots};
pub use synod_core::Value;
pub(crate) use transfer::{TransfersLeadership, begin_transfer};
