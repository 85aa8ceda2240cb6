//! A read-only view of the timer with which a replica watches its leader, for visualizations. No
//! decision depends on it.

use std::time::Duration;

use synod_core::Time;

/// A running election timer. In PBFT it is the timer of the view change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionTimer {
    /// When the replica gives up on its leader, unless a message restarts the timer before.
    pub due: Time,
    /// The longest timeout that the replica can draw, if its disks are fast. PBFT draws none, and
    /// reports its current view timeout.
    pub longest: Duration,
}
