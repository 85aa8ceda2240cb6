//! Why a node does not start.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use synod_wal::LogError;

use super::{Cause, Stop};

/// Why [`Node::start`](crate::Node::start) has failed. After `Locked`, `Listen` and `Unavailable`,
/// the same start may succeed later.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory is empty, no member of a running cluster has answered, and the node has
    /// no [`create_new`](crate::Config::create_new).
    NoData {
        /// The data directory.
        directory: PathBuf,
    },
    /// The node has [`create_new`](crate::Config::create_new), but its data directory was used
    /// before.
    Exists {
        /// The data directory.
        directory: PathBuf,
    },
    /// The member has run before, and has lost its data.
    DataLost {
        /// The member's ID.
        id: u64,
        /// The data directory.
        directory: PathBuf,
    },
    /// The state machine holds data that is not this cluster's. That data is unchanged.
    ForeignData {
        /// What was found, and what to do.
        cause: Cause,
    },
    /// An address is off loopback, and the node has neither [`tls`](crate::Config::tls) nor
    /// [`insecure`](crate::Config::insecure).
    Insecure {
        /// The address.
        address: String,
    },
    /// Another node uses the data directory.
    Locked {
        /// Which process that is.
        cause: Cause,
    },
    /// The peer port cannot be opened.
    Listen {
        /// The address.
        address: String,
        /// Why not.
        cause: Cause,
    },
    /// The cluster has not admitted the node in time.
    Unavailable {
        /// What the node has waited for.
        cause: Cause,
    },
    /// The configuration is invalid, or does not fit the data directory or the cluster.
    Config {
        /// What is wrong, and what to do.
        cause: Cause,
    },
    /// The node has failed while it opened its data.
    Stopped(Stop),
}

impl StartError {
    pub(crate) fn config(why: impl fmt::Display) -> StartError {
        StartError::Config { cause: Cause::text(why) }
    }

    pub(crate) fn foreign_data(why: impl fmt::Display) -> StartError {
        StartError::ForeignData { cause: Cause::text(why) }
    }

    pub(crate) fn no_thread(error: io::Error) -> StartError {
        Stop::Other { cause: Cause::new("cannot start a thread", error) }.into()
    }

    /// The error of a start that cannot read or write its data directory.
    pub(crate) fn unusable(directory: &Path, error: io::Error) -> StartError {
        Stop::Disk { cause: Cause::new(format_args!("cannot use {}", directory.display()), error) }
            .into()
    }

    /// The error of a start whose data directory or log does not open.
    pub(crate) fn of_log(error: LogError) -> StartError {
        let cause = Cause::of_log(&error);
        match error {
            LogError::InUse { .. } => StartError::Locked { cause },
            LogError::Io { .. }
            | LogError::NoSpace { .. }
            | LogError::Damaged(_)
            | LogError::MissingSegment { .. }
            | LogError::MissingSnapshot { .. }
            | LogError::MissingLog { .. } => Stop::Disk { cause }.into(),
            _ => StartError::Config { cause },
        }
    }
}

impl From<Stop> for StartError {
    fn from(stop: Stop) -> StartError {
        match stop {
            Stop::ForeignData { cause } => StartError::ForeignData { cause },
            other => StartError::Stopped(other),
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot start the node: ")?;
        match self {
            StartError::NoData { directory } => write!(
                f,
                "{} has no data, and no member of a running cluster has answered. For a new \
                 cluster, start one founder with `create_new(true)`. Otherwise check the path, and \
                 start the other members first",
                directory.display()
            ),
            StartError::Exists { directory } => write!(
                f,
                "{} was used before, and `create_new` is only for the first start of a new \
                 cluster; start without it",
                directory.display()
            ),
            StartError::DataLost { id, directory } => write!(
                f,
                "node {id} has run before, but its data in {} is gone, so it must not vote; remove \
                 it from the cluster, and add a node with a new ID, or use `auto_replace` \
                 without `create_new`",
                directory.display()
            ),
            StartError::Insecure { address } => write!(
                f,
                "{address} is not a loopback address, and without TLS anybody on the network can \
                 read and change the state; set `Config::tls`, or `Config::insecure` if you trust \
                 the network"
            ),
            StartError::Stopped(stop) => write!(f, "{stop}"),
            StartError::ForeignData { cause }
            | StartError::Locked { cause }
            | StartError::Listen { cause, .. }
            | StartError::Unavailable { cause }
            | StartError::Config { cause } => write!(f, "{cause}"),
        }
    }
}

impl Error for StartError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            StartError::Stopped(stop) => stop.source(),
            StartError::Listen { cause, .. } | StartError::Config { cause } => cause.source(),
            _ => None,
        }
    }
}
