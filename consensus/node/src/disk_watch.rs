//! How slow this member's log disk is.
//!
//! The host measures the syncs that have ended. A sync that hangs never shows there, so the node
//! also watches how long its records have waited.

use std::time::Duration;

use synod_core::{Lsn, Time, mutant};

use crate::Settings;
use crate::mutants::Mutant;

/// The recent delays of the log's disk.
#[derive(Default)]
pub(crate) struct DiskWatch {
    /// How long a sync takes, according to the host.
    sync_time: Duration,
    is_full: bool,
    /// The present wait; `None` while all records are durable.
    wait: Option<DiskWait>,
    /// How long the previous wait lasted. It counts as a delay until `last_wait_counts_until`.
    last_wait: Duration,
    last_wait_counts_until: Time,
}

/// The records after `durable` have waited for the disk since `since`.
#[derive(Clone, Copy)]
struct DiskWait {
    durable: Lsn,
    since: Time,
}

impl DiskWatch {
    /// Whether the log waits for disk space.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
    }

    pub(crate) fn set_sync_time(&mut self, sync_time: Duration, settings: &Settings) {
        // A full disk counts as a slow disk, so that leadership moves away from it.
        self.sync_time = if self.is_full { settings.election_timeout } else { sync_time };
    }

    /// Notes up to which record the log is written, and up to which it is durable.
    pub(crate) fn observe(&mut self, now: Time, written: Lsn, durable: Lsn, settings: &Settings) {
        if let Some(wait) = self.wait
            && wait.durable != durable
        {
            let waited = now.since(wait.since);
            // A finished wait counts for four times its length. But it lengthens election timeouts,
            // and without a leader no write may come to correct it. So that time is capped, and
            // even a very long wait is soon forgotten.
            let counts_for = (waited * 4).min(settings.stall_after() * 10);
            mutant!(RemembersHungDisk => let counts_for = waited * 4);
            self.last_wait = waited;
            self.last_wait_counts_until = now + counts_for;
            self.wait = None;
        }
        if written <= durable {
            self.wait = None;
        } else if self.wait.is_none() {
            self.wait = Some(DiskWait { durable, since: now });
        }
    }

    /// Leaves the time for which this member was paused out of the disk's delay. Otherwise a pause
    /// during a write would lengthen the next election by four times its length.
    pub(crate) fn excuse_pause(&mut self, now: Time, paused: Duration) {
        if let Some(wait) = &mut self.wait {
            wait.since = now.min(wait.since + paused);
        }
        // The end of the write may have been seen before the pause was.
        self.last_wait = self.last_wait.saturating_sub(paused);
    }

    /// When the disk counts as stalled, unless it completes a write before.
    pub(crate) fn stalls_at(&self, settings: &Settings) -> Option<Time> {
        self.wait.map(|wait| wait.since + settings.stall_after())
    }

    pub(crate) fn is_stalled(&self, now: Time, settings: &Settings) -> bool {
        self.wait.is_some_and(|wait| now.since(wait.since) >= settings.stall_after())
    }

    /// How long a sync takes, or a recent write has waited, whichever is longer.
    pub(crate) fn delay(&self, now: Time) -> Duration {
        self.sync_time.max(self.recent_wait(now))
    }

    /// The delay that this member announces in its beats. A follower looks at its disk only once in
    /// a heartbeat interval, so short waits mean nothing, and are left out.
    pub(crate) fn announced_delay(&self, now: Time, settings: &Settings) -> Duration {
        if self.recent_wait(now) > settings.heartbeat * 2 {
            self.delay(now)
        } else {
            self.sync_time
        }
    }

    /// The longer of the present and the previous wait.
    fn recent_wait(&self, now: Time) -> Duration {
        let present = self.wait.map_or(Duration::ZERO, |wait| now.since(wait.since));
        if now < self.last_wait_counts_until { present.max(self.last_wait) } else { present }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_during_a_write_is_no_slow_disk() {
        let millis = Duration::from_millis;
        let settings = Settings::timed(millis(100), millis(1000));
        let now = Time::ZERO + millis(4050);
        for has_ended_first in [false, true] {
            let mut watch = DiskWatch::default();
            watch.observe(Time::ZERO, Lsn(1), Lsn::ZERO, &settings);
            if has_ended_first {
                watch.observe(now, Lsn(1), Lsn(1), &settings);
            }
            watch.excuse_pause(now, millis(4000));
            watch.observe(now, Lsn(1), Lsn(1), &settings);
            assert_eq!(watch.delay(now), millis(50));
        }
    }
}
