//! Finds a second cluster where no handshake can show it, because no member of the other cluster
//! dials this one.
//!
//! [`synod_node`] judges the peers that dial a member. These modules cover what is left:
//!
//! | module | the accident | the evidence |
//! |---|---|---|
//! | `record`, `volume` | the volume is not mounted; the only founder of a grown cluster has a new disk | a record outside the volume |
//! | `nearby` | `--data-dir` or the program's name has changed | the member's data in a directory close by |
//! | `earlier_backup` | all members have lost their disks | the backup at `--backup-url` |
//! | `listed_peers` | each member was restored, or forced to continue, as a cluster of one | the other members of `--initial-cluster` |

pub(crate) mod earlier_backup;
pub(crate) mod listed_peers;
pub(crate) mod nearby;
pub(crate) mod record;
mod volume;
