//! Finds a second cluster where no handshake can show it, because no member of the other cluster
//! dials this one.
//!
//! [`synod_node`] judges the peers that dial a member. These modules cover what is left:
//!
//! | module | the accident | the evidence |
//! |---|---|---|
//! | `earlier_backup` | all members have lost their disks, and would create an empty cluster | the backup at `--backup-url` |
//! | `listed_peers` | each member was restored, or forced to continue, as a cluster of one | the other members of `--initial-cluster` |
//! | `lone_founder` | the only founder loses its disk, while no member dials it | none, so it warns beforehand |

pub(crate) mod earlier_backup;
pub(crate) mod listed_peers;
pub(crate) mod lone_founder;
