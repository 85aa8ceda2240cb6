//! The strict check of configuration changes (etcd's `--strict-reconfig-check`).

use synod_core::{Change, Members, NodeId, mutant};

use crate::mutants::Mutant;

/// Whether the `connected` members still form a quorum after `changes`:
/// [`Members::keeps_quorum_after`].
#[must_use]
pub fn may_change(
    members: &Members,
    changes: &[Change],
    connected: impl Fn(NodeId) -> bool,
) -> bool {
    mutant!(ChangesUnhealthy => return true);
    members.keeps_quorum_after(changes, connected)
}
