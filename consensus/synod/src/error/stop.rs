//! Why a node has stopped.

use std::error::Error;
use std::{fmt, io};

use synod_engine::{self as engine, Exclusion};
use synod_replica::Halt;

use super::Cause;
use super::cause::find;

/// Why a node has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The program has shut it down, or has dropped it.
    ShutDown,
    /// It was removed from the cluster. Do not start it again.
    Removed,
    /// Its data directory is not the one that the cluster knows: it is older, new, or of another
    /// history. A restart does not help.
    OtherHistory {
        /// The member that has shown this.
        peer: u64,
        /// The difference, and what to do.
        cause: Cause,
    },
    /// The state machine holds data that is not this cluster's. That data is unchanged.
    ForeignData {
        /// What was found, and what to do.
        cause: Cause,
    },
    /// The disk is full or has failed, or the node's files are damaged.
    Disk {
        /// What has failed.
        cause: Cause,
    },
    /// The state machine has returned an error, has panicked, or cannot read the stored data.
    Machine {
        /// What has failed.
        cause: Cause,
    },
    /// Any other reason, such as a command of a later release of Synod.
    Other {
        /// The reason, and what to do.
        cause: Cause,
    },
}

/// The applier's error for data that the cluster does not know.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ForeignData(pub(crate) String);

impl Stop {
    /// Classifies an error of the applier.
    pub(crate) fn of_applier(error: &(dyn Error + 'static)) -> Stop {
        let cause = Cause::of(error);
        match find::<ForeignData>(error) {
            Some(_) => Stop::ForeignData { cause },
            None => Stop::Machine { cause },
        }
    }

    /// Classifies the reason for which the engine has stopped, or has not started.
    pub(crate) fn of_engine(error: engine::Error) -> Stop {
        let cause = Cause::text(&error);
        match &error {
            engine::Error::Stop(engine::Stop::Excluded(why)) => Stop::of_exclusion(*why),
            engine::Error::Stop(engine::Stop::Removed) => Stop::Removed,
            engine::Error::Stop(engine::Stop::Halted(Halt::Restore { source, .. })) => {
                let cause = Cause::of(source).reworded(&error);
                match source.kind() {
                    _ if find::<ForeignData>(source).is_some() => Stop::ForeignData { cause },
                    _ if is_of_machine(source) => Stop::Machine { cause },
                    io::ErrorKind::Unsupported => Stop::Other { cause },
                    _ => Stop::Disk { cause },
                }
            }
            engine::Error::Disk(why) => {
                Stop::Disk { cause: why.downcast_ref().map_or(cause, Cause::of_log) }
            }
            engine::Error::Record { .. } => Stop::Disk { cause },
            engine::Error::Stop(_) | engine::Error::Thread(_) => Stop::Other { cause },
        }
    }

    /// Says why a node has stopped permanently, and what to do.
    pub(crate) fn of_exclusion(why: Exclusion) -> Stop {
        let other_cause = match why {
            Exclusion::Removed(_) => return Stop::Removed,
            Exclusion::OtherHistory(_) => {
                ". If the founders were restored from different backups, restore them all from the same backup"
            }
            _ => "",
        };
        let cause = Cause::text(format!(
            "{why}. Keep its files: they may hold the only copy of some commands. If the other nodes \
             have the data, remove this node from the cluster, and add one with a new ID. Otherwise \
             put its newest data directory back. Use `force_new_cluster` on these files only if no \
             other node has the data, because that discards the other nodes' commands{other_cause}"
        ));
        Stop::OtherHistory { peer: why.peer().0, cause }
    }

    fn cause(&self) -> Option<&Cause> {
        match self {
            Stop::ShutDown | Stop::Removed => None,
            Stop::OtherHistory { cause, .. }
            | Stop::ForeignData { cause }
            | Stop::Disk { cause }
            | Stop::Machine { cause }
            | Stop::Other { cause } => Some(cause),
        }
    }
}

/// Whether the state machine has caused a failure to read or write a snapshot. The node wraps the
/// state machine's errors in `io::Error::other`, and the state machine may pass on an error of the
/// node's own file.
pub(crate) fn is_of_machine(error: &io::Error) -> bool {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => is_of_machine(inner),
        None => error.kind() == io::ErrorKind::Other,
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.cause()) {
            (_, Some(cause)) => write!(f, "{cause}"),
            (Stop::Removed, _) => f.write_str("this member was removed from the cluster"),
            _ => f.write_str("it was shut down"),
        }
    }
}

impl Error for Stop {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.cause()?.source()
    }
}

#[cfg(test)]
mod tests {
    use synod_core::NodeId;

    use super::{Exclusion, Stop};

    /// Only a conflict of histories names different backups as a cause.
    #[test]
    fn another_history_names_different_backups() {
        let text = |why| Stop::of_exclusion(why).to_string();
        assert!(text(Exclusion::OtherHistory(NodeId(1))).contains("different backups"));
        assert!(!text(Exclusion::RolledBack(NodeId(1))).contains("different backups"));
    }
}
