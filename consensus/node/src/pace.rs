//! Slow is not dead: how long the voters' disks take at present, so that the protocol waits for
//! them.
//!
//! Every beat carries its sender's disk delay. An election needs only the fastest quorum, so one
//! hanging disk delays nothing. Slow links cannot be measured that way; for them the allowance
//! grows while a connected quorum has no leader.

use std::time::Duration;

use synod_core::{Described, Hint, NodeId, Pace, Time};

use crate::mutants::Mutant;
use crate::{Application, Host, Node};

/// The longest delay of a quorum that elections wait for, in election timeouts.
const DELAY_ELECTIONS_MAX: u32 = 30;
/// The most that is added to that delay for elections that have failed, in election timeouts.
const GROWTH_ELECTIONS_MAX: u32 = 2;

/// What the protocol was told, and how long the present election has lasted.
#[derive(Default)]
pub(crate) struct PaceWatch {
    pub(crate) told: Pace,
    /// Since when a quorum has been reachable without a leader.
    electing_since: Option<Time>,
    /// The age of that election at its last log line.
    logged: Duration,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// How long this member's disk takes, or has taken so far for the write in progress.
    pub(crate) fn disk_delay(&self, now: Time) -> Duration {
        // A follower looks at its disk only once in a heartbeat interval, so shorter waits mean
        // nothing.
        let waited = Some(self.seen.disk_wait(now)).filter(|it| *it > self.settings.heartbeat * 2);
        self.liveness.sync_time.max(waited.unwrap_or_default())
    }

    /// The delay of the fastest quorum among the reachable voters that pass `test`.
    fn quorum_delay(&self, now: Time, test: impl Fn(NodeId) -> bool) -> Option<Duration> {
        let voters = &self.roster.latest().voters;
        let delay_of = |id: NodeId| match id == self.id() {
            true => self.disk_delay(now),
            false => self.beat_of(now, id).map_or(Duration::ZERO, |beat| beat.sync_time),
        };
        let reachable = voters.iter().copied().filter(|id| test(*id) && self.reaches(now, *id));
        let mut delays: Vec<Duration> = reachable.map(delay_of).collect();
        delays.sort_unstable();
        let delay = *delays.get(
            voters
                .len()
                .checked_sub(self.replica.properties().losses_max(voters.len().max(1)) + 1)?,
        )?;
        Some(if delay < self.settings.heartbeat / 2 { Duration::ZERO } else { delay })
    }

    /// Without a leader there are no beats, so this member's disk stands for all.
    pub(crate) fn judge_own_pace(&mut self, now: Time) {
        let delay = self.liveness.sync_time.max(self.seen.disk_wait(now));
        let is_slow =
            delay >= self.settings.heartbeat / 2 && !Mutant::ElectionsIgnoreSlowness.is_on();
        let quorum = if is_slow {
            delay.min(self.settings.election_timeout * DELAY_ELECTIONS_MAX)
        } else {
            Duration::ZERO
        };
        if std::mem::replace(&mut self.pace.told.quorum, quorum) != quorum {
            self.replica.hint(now, Hint::Pace(self.pace.told));
        }
    }

    pub(crate) fn judge_pace(&mut self, now: Time) {
        let (me, timeout) = (self.id(), self.settings.election_timeout);
        let quorum = self.quorum_delay(now, |_| true);
        let is_electing = quorum.is_some()
            && self.seen.status.coordinator.is_none()
            && !self.liveness.is_isolated;
        self.pace.electing_since = is_electing.then(|| self.pace.electing_since.unwrap_or(now));
        let age = self.pace.electing_since.map_or(Duration::ZERO, |since| now.since(since));
        let disks = quorum.unwrap_or_default().min(timeout * DELAY_ELECTIONS_MAX);
        self.pace.logged = self.pace.logged.min(age);
        if age >= (self.pace.logged * 2).max(timeout * 3) {
            self.pace.logged = age;
            tracing::warn!(
                waited_ms = age.as_millis() as u64,
                sync_ms = disks.as_millis() as u64,
                "no leader is elected yet; waiting longer for votes. Check the members' disks and links"
            );
        }
        let growth = (age.saturating_sub(timeout * 4) / 16).min(timeout * GROWTH_ELECTIONS_MAX);
        let pace = Pace {
            quorum: if Mutant::ElectionsIgnoreSlowness.is_on() {
                Duration::ZERO
            } else {
                disks.max(growth)
            },
            others: match Mutant::SlowLeaderStepsDown.is_on() {
                true => Duration::ZERO,
                false => self.quorum_delay(now, |id| id != me).unwrap_or(Duration::MAX),
            },
        };
        // It is repeated, because a repair starts the protocol again.
        if std::mem::replace(&mut self.pace.told, pace) != pace || pace != Pace::default() {
            self.replica.hint(now, Hint::Pace(pace));
        }
    }
}
