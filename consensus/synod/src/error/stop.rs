//! The messages and kinds of the failures that stop a node, or keep it from starting.

use std::io;
use std::path::Path;

use synod_replica::Halt;

use crate::{Error, ErrorKind};
use synod_engine::{self as engine, Exclusion, Stop};

/// Says why the engine has stopped, or has not started.
pub(crate) fn describe_stop(error: engine::Error) -> String {
    let kind = match &error {
        engine::Error::Disk(why) if let Some(why) = why.downcast_ref() => {
            return ErrorKind::Disk.label(crate::error::describe_log_error(why));
        }
        engine::Error::Stop(Stop::Excluded(why)) => return with_remedy(*why),
        engine::Error::Stop(Stop::Removed) => ErrorKind::Removed,
        engine::Error::Stop(Stop::Reverted) | engine::Error::Thread(_) => ErrorKind::Retry,
        engine::Error::Stop(Stop::Halted(Halt::Restore { source, .. })) => kind_of(source),
        engine::Error::Disk(_) | engine::Error::Record { .. } => ErrorKind::Disk,
        engine::Error::Stop(_) => ErrorKind::Never,
    };
    kind.label(error)
}

/// Classifies a failure to read or write a snapshot. The node wraps the state machine's errors in
/// `io::Error::other`, and the state machine may pass on an error of the node's own file.
pub(crate) fn kind_of(error: &io::Error) -> ErrorKind {
    if let Some(inner) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return kind_of(inner);
    }
    match error.kind() {
        io::ErrorKind::Other => ErrorKind::Application,
        io::ErrorKind::Unsupported | io::ErrorKind::AlreadyExists => ErrorKind::Never,
        _ => ErrorKind::Disk,
    }
}

/// Why a node has stopped permanently, and what to do.
pub(crate) fn with_remedy(why: Exclusion) -> String {
    let other_cause = match why {
        Exclusion::OtherHistory(_) => {
            ". If the founders were restored from different backups, restore them all from the same backup"
        }
        _ => "",
    };
    ErrorKind::Removed.label(format!(
        "{why}. Keep its files: they may hold the only copy of some commands. Put its newest data \
         directory back; or continue from these files with `force_new_cluster`; or, if the other \
         nodes have the data, remove it from the cluster, and add a node with a new \
         ID{other_cause}"
    ))
}

pub(crate) fn data_lost(id: u64, directory: &Path) -> Error {
    Error::Start(ErrorKind::Removed.label(format!(
        "node {id} has run before, but its data in {} is gone, so it must not vote; remove it from \
         the cluster, and add a node with a new ID, or use `auto_replace`",
        directory.display()
    )))
}

/// The error of a start that cannot read or write its data directory.
pub(crate) fn unusable(directory: &Path, error: io::Error) -> Error {
    Error::Start(ErrorKind::Disk.caused_by(format!("cannot use {}", directory.display()), error))
}

#[cfg(test)]
mod tests {
    use synod_core::NodeId;

    use super::{Exclusion, with_remedy};

    /// Only a conflict of histories names different backups as a cause.
    #[test]
    fn another_history_names_different_backups() {
        assert!(with_remedy(Exclusion::OtherHistory(NodeId(1))).contains("different backups"));
        assert!(!with_remedy(Exclusion::Removed(NodeId(1))).contains("different backups"));
    }
}
