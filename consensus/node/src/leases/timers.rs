//! Changes to the timers of leases, which the state machine keeps in its [`LeaseKeeper`].
//!
//! A leader's timers say when each lease expires. A follower's timers are only *bounds*: times by
//! which the lease ends at the latest. A bound that is too late is safe, and only delays an expiry.
//! Timers are not replicated.

use std::time::Duration;

use synod_core::{LeaseKeeper, Time};

/// A change that the node makes under one lock of the state. Lease IDs are unsigned, as in
/// messages.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TimerChange {
    /// These leases were renewed just now.
    Renewed(Vec<u64>),
    /// Any lease may have been renewed just now.
    AssumeAllRenewed,
    /// Each of these leases ends within so many milliseconds.
    TimesLeft(Vec<(u64, u64)>),
    /// Every lease gets its full TTL, and at a leader `extension` in addition.
    FullTtls { extension: Duration },
}

impl TimerChange {
    pub(crate) fn apply(self, now: Time, timers: &mut dyn LeaseKeeper) {
        match self {
            TimerChange::Renewed(leases) => {
                for lease in leases {
                    timers.note_renewed(lease.cast_signed(), now);
                }
            }
            TimerChange::AssumeAllRenewed => timers.assume_renewed(now),
            TimerChange::TimesLeft(times) => {
                for (lease, millis) in times {
                    timers.note_end(lease.cast_signed(), now + Duration::from_millis(millis));
                }
            }
            TimerChange::FullTtls { extension } => {
                timers.assume_renewed(now);
                if timers.is_leading() {
                    timers.promote(now, extension);
                }
            }
        }
    }
}

/// The role that the timers must have after a new status.
pub(crate) struct TimerRole {
    pub(super) leads: bool,
    /// Whether a leader may have renewed leases without this member's knowledge.
    pub(super) may_lack_renewals: bool,
    /// The time that a new leader adds to each lease, because nobody can renew during an election.
    pub(super) extension: Duration,
}

impl TimerRole {
    /// Gives the timers this role. Returns whether they have just become a leader's timers.
    pub(crate) fn apply(self, now: Time, timers: &mut dyn LeaseKeeper) -> bool {
        if self.may_lack_renewals {
            timers.assume_renewed(now);
        }
        let was_leading = timers.is_leading();
        let is_promoted = self.leads && !was_leading;
        if is_promoted {
            timers.promote(now, self.extension);
        } else if was_leading && !self.leads {
            timers.demote();
        }
        is_promoted
    }
}
