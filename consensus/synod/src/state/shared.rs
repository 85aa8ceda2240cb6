//! What the replicated state shares with the other threads of its node.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use synod_core::MemberAttributes;

use super::jobs::Jobs;
use crate::Cause;

#[derive(Default)]
pub(crate) struct SharedState {
    pub(crate) jobs: Jobs,
    pub(crate) members: Mutex<BTreeMap<u64, MemberAttributes>>,
    pub(crate) snapshots: Mutex<SnapshotAttempts>,
    /// The failures to send a snapshot, by the ID of the peer.
    pub(crate) send_failures: Mutex<BTreeMap<u64, SendFailures>>,
    /// Whether the cluster has switched from postcard to the *named* format, which stores the names
    /// of fields.
    pub(crate) is_named: AtomicBool,
    /// Whether the state is in memory, and the log has yet to [found](super::founding) it.
    pub(crate) awaits_founding: AtomicBool,
    /// Whether the log has this member's import as the initial state.
    pub(crate) is_import_stored: AtomicBool,
    /// Whether the cluster uses the [guards](super::guards).
    pub(crate) has_guards: AtomicBool,
    /// Whether this run has written a snapshot.
    pub(super) has_written_snapshot: AtomicBool,
}

/// What is known about failed attempts to take a snapshot.
#[derive(Default)]
pub(crate) struct SnapshotAttempts {
    /// Why the content of a snapshot could not be written. A failure to create or sync the file is
    /// not recorded here.
    pub(crate) last_error: Option<Cause>,
    /// Whether snapshots are paused, because the application has failed to take one.
    /// `SNAPSHOT_PAUSE` or a call of `Node::snapshot` ends the pause.
    pub(crate) is_paused: bool,
}

/// The failed attempts to send a snapshot to one peer.
#[derive(Default)]
pub(crate) struct SendFailures {
    pub(crate) count: u64,
    /// Why the last attempt has failed; `None` if it has succeeded.
    pub(crate) last_error: Option<String>,
}
