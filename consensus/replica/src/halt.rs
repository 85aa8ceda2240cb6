//! Why a replica cannot continue.

use synod_core::Index;

/// The state machine cannot follow the log: the replica must stop.
#[derive(Debug, thiserror::Error)]
pub enum Halt {
    /// A snapshot could not be restored.
    #[error("the snapshot at {at} cannot be restored: {source}")]
    Restore {
        /// The snapshot's last delivery.
        at: Index,
        /// What went wrong.
        source: std::io::Error,
    },
    /// The state machine could not read its own state.
    #[error(
        "the committed command at index {at} needs data that cannot be read from this member's disk; an earlier line of the log names the file"
    )]
    Unreadable {
        /// The command's position.
        at: Index,
    },
    /// Skipping the command would leave this replica in another state than those that know it.
    #[error(
        "the committed command at index {at} is unknown to this release: a newer release wrote it; upgrade this member and start it again"
    )]
    UnknownCommand {
        /// The command's position.
        at: Index,
    },
}
