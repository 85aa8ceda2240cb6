//! Why a member does not start, or ends without being told to.

use synod::engine::{self, Stop};
use synod_replica::Halt;

use crate::folder::FolderError;

/// Why a member ended without a request to stop.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The data folder cannot be used.
    #[error("{0}")]
    Folder(#[from] FolderError),
    /// The log could not be opened.
    #[error("{0}")]
    Log(#[from] synod_wal::LogError),
    /// The log has failed.
    #[error("the log has failed: {0}")]
    Disk(String),
    /// A record of the log cannot be decoded by this version.
    #[error(
        "log record {number} cannot be decoded: {error}; it is damaged or was written by another version"
    )]
    Record {
        /// The record's number since the last checkpoint.
        number: usize,
        /// The decoding error.
        error: synod_core::WireError,
    },
    /// The folder belongs to a member, but its log is missing.
    #[error(
        "{0} has lost its log: a member that has lost its data must not vote. If the log is elsewhere, set --wal-dir; otherwise remove the member from the cluster and add it again with an empty data directory"
    )]
    LostLog(String),
    /// The member was removed from the cluster.
    #[error(
        "this member was removed from the cluster: its data can no longer be used; to rejoin, add it again with an empty data directory"
    )]
    Removed,
    /// The cluster to join is unreachable, or does not know this member.
    #[error("{0}")]
    Join(String),
    /// A member cannot be created from a saved snapshot.
    #[error("{0}")]
    Founding(String),
    /// A snapshot could not be loaded, or a committed command is unknown.
    #[error("{0}")]
    Halted(#[from] Halt),
    /// A certificate or key cannot be used.
    #[error("{0}")]
    Tls(synod_tls::TlsError),
    /// Listening on an address failed.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// A thread, timer or socket could not be created.
    #[error("cannot start: {0}")]
    Start(std::io::Error),
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// A task panicked, which is a bug; the log has the details.
    #[error("the member has failed: {0}")]
    Panicked(String),
}

impl From<engine::Error> for MemberError {
    fn from(error: engine::Error) -> MemberError {
        match error {
            engine::Error::Stop(Stop::Removed) => MemberError::Removed,
            engine::Error::Stop(Stop::Halted(halt)) => halt.into(),
            engine::Error::Disk(why) => MemberError::Disk(why),
            engine::Error::Record { number, error } => MemberError::Record { number, error },
            engine::Error::Thread(error) => MemberError::Start(error),
        }
    }
}
