//! The *guards*: three checks whose data an older member cannot read.
//!
//! - A request whose client may have been forgotten is not applied.
//! - Snapshots keep a checksum of each client's last command.
//! - The position in a state machine's files names the cluster's history.
//!
//! They begin on all members at one place in the log, with [`Header::EnableGuards`]. A node proposes
//! that once every member has announced that it knows them.
//!
//! [`Header::EnableGuards`]: super::payload::Header::EnableGuards

use std::collections::BTreeMap;

use synod_core::MemberAttributes;

/// The word in a member's published name that announces the guards.
pub(super) const ANNOUNCEMENT: &str = "knows=guards";

/// Whether every member that has ever run knows the guards.
pub(crate) fn are_known_to(members: &BTreeMap<u64, MemberAttributes>) -> bool {
    let mut started = members.values().filter(|member| member.has_started());
    started.all(|member| member.name.split(' ').any(|word| word == ANNOUNCEMENT))
}
