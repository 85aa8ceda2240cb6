//! The errors that prevent a member from starting, or that stop a running member.

use std::io;
use std::path::PathBuf;

use synod_engine::{self as engine, Exclusion, Stop};
use synod_replica::Halt;

/// An error of the data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Access failed.
    #[error("{path}: {action} failed: {source}")]
    Io {
        /// The path.
        path: PathBuf,
        /// The operation.
        action: &'static str,
        /// The system's error.
        source: io::Error,
    },
    /// The file is damaged.
    #[error(
        "{path} is damaged ({what}): it identifies the member that owns this directory; restore it from a copy, or replace the member (--auto-replace)"
    )]
    Damaged {
        /// The path.
        path: PathBuf,
        /// The fault.
        what: String,
    },
    /// The directory's contents do not fit the flags or this release: for example, it is etcd's or
    /// another protocol's, or mixes two members. The text says what to do.
    #[error("{0}")]
    Mismatch(String),
}

/// Why a member ended without a request to stop.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The data directory cannot be used.
    #[error("{0}")]
    DataDir(#[from] DataDirError),
    /// The log could not be opened.
    #[error("{0}")]
    Log(#[from] synod_wal::LogError),
    /// Files are damaged, and were not repaired from peers.
    #[error(
        "{cause}. If no other member has the data, `{command} --accept-loss` saves all that is readable, and lists the rest"
    )]
    Unrepaired {
        /// The damage.
        cause: Box<MemberError>,
        /// The command line of the salvage.
        command: String,
    },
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
    /// The directory belongs to a member, but its log is missing.
    #[error(
        "{0} has lost its log: a member that has lost its data must not vote. If the log is elsewhere, set --wal-dir; otherwise, if other members have the data, move this directory away, remove the member from the cluster and add it again with an empty data directory"
    )]
    LostLog(String),
    /// The member was removed from the cluster.
    #[error(
        "this member was removed from the cluster: its data can no longer be used; to rejoin, add it again with an empty data directory, and start it with --initial-cluster-state=existing. If another member was started with --force-new-cluster, keep this directory: it may have newer writes, which `synod recover` saves"
    )]
    Removed,
    /// The data directory must not be used.
    #[error(
        "{0}. Its files are kept; `synod recover` reads them. Do not delete them: they may hold the only copy of some writes"
    )]
    Excluded(Exclusion),
    /// The node has stopped, and the data directory is as usable as before.
    #[error("{0}")]
    Stopped(Stop),
    /// The member cannot take its place in the cluster: the cluster is unreachable or does not know
    /// it, or the member has lost its data or differs from its peers.
    #[error("{0}")]
    Join(String),
    /// Creating or recovering a cluster has failed or was refused: a restore, `synod recover`, or an
    /// empty start beside an earlier backup.
    #[error("{0}")]
    Founding(String),
    /// A snapshot could not be loaded, or a committed command is unknown or needs a damaged value.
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
        source: io::Error,
    },
    /// A thread, timer or socket could not be created, or the system clock is unusable.
    #[error("cannot start: {0}")]
    Start(io::Error),
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// A task panicked, which is a bug; the log has the details.
    #[error("the member has failed: {0}")]
    Panicked(String),
}

impl MemberError {
    /// Describes the damage to the log, the snapshot or the values. Returns `None` for other
    /// errors.
    pub(crate) fn damage(&self) -> Option<String> {
        match self {
            MemberError::Log(error) => error.damage(),
            MemberError::Halted(Halt::Unreadable { at }) => {
                Some(format!("log entry {at} needs a damaged value"))
            }
            MemberError::Halted(Halt::Restore { source, .. })
                if synod_core::repair::is_damage(source) =>
            {
                // The text after the first semicolon is advice for the operator.
                source.to_string().split("; ").next().map(str::to_owned)
            }
            _ => None,
        }
    }
}

impl From<engine::Error> for MemberError {
    fn from(error: engine::Error) -> MemberError {
        match error {
            engine::Error::Stop(Stop::Removed) => MemberError::Removed,
            engine::Error::Stop(Stop::Halted(halt)) => halt.into(),
            engine::Error::Stop(Stop::Excluded(why)) => MemberError::Excluded(why),
            engine::Error::Stop(stop) => MemberError::Stopped(stop),
            engine::Error::Disk(why) => MemberError::Disk(why.to_string()),
            engine::Error::Record { number, error } => MemberError::Record { number, error },
            engine::Error::Thread(error) => MemberError::Start(error),
        }
    }
}
