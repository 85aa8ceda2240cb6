//! What a member does when the volume of its state machine's files runs out of space.
//!
//! It refuses its own clients' writes while a reserve is left, so that deleting and compacting
//! still work. If its log is on the same volume, it then falls behind and the others continue. A
//! log elsewhere would accept writes for ever, so the member raises an alarm that stops them
//! everywhere. If they still come, it ignores its peers.

use std::time::Duration;

use synod_core::space::{Room, SpaceAlarm, SpaceStatus};
use synod_core::{Managed as _, Time};

use crate::{Application, Host, Node};

/// Election timeouts between two snapshots that should free disk space, if the earlier ones have
/// freed none.
const SNAPSHOT_PAUSE_MAX: u32 = 64;

/// The last status, and what was done about it.
#[derive(Default)]
pub(crate) struct SpaceWatch {
    pub(crate) status: SpaceStatus,
    /// When the next check is due, unless nothing is left to do.
    pub(crate) check_at: Option<Time>,
    /// Until when an alarm of this member counts as raised here. Any other is for the operator to
    /// clear.
    owns_alarm_until: Option<Time>,
    snapshot_at: Time,
    snapshot_pause: Duration,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    pub(crate) fn watch_space(&mut self, now: Time) {
        let status = self.with_state(|state| state.space());
        let before = std::mem::replace(&mut self.space.status, status);
        if status == before && self.space.check_at.is_none_or(|at| now < at) {
            return;
        }
        self.replica.set_room(status.room);
        match (before.room, status.room) {
            (before, room) if before == room => {}
            (_, Room::Ample) => tracing::info!("the data volume has room again"),
            (_, Room::Overflowing) => {
                tracing::error!(
                    "too many values wait for the data volume; replication is paused until they are written"
                );
            }
            (Room::Ample, _) => tracing::error!(
                "not enough disk space on the data volume; writes are refused: delete keys and compact, or free some space"
            ),
            _ => {}
        }
        let timeout = self.settings.election_timeout;
        if !status.needs_snapshot || status.files_deleted != before.files_deleted {
            (self.space.snapshot_at, self.space.snapshot_pause) = (now, timeout);
        }
        if self.is_open() {
            self.keep_space_alarm(now);
            if status.needs_snapshot && now >= self.space.snapshot_at {
                let pause =
                    (self.space.snapshot_pause * 2).clamp(timeout, timeout * SNAPSHOT_PAUSE_MAX);
                (self.space.snapshot_at, self.space.snapshot_pause) = (now + pause, pause);
                self.rewrite_files();
            }
        }
        let has_work = status.room > Room::Ample
            || status.needs_snapshot
            || self.space.owns_alarm_until.is_some();
        self.space.check_at = has_work.then(|| now + timeout / 2);
    }

    fn keep_space_alarm(&mut self, now: Time) {
        let me = self.id();
        let wanted = match self.space.status.needs_alarm && self.roster.in_force().is_voter(me) {
            true => SpaceAlarm::Raised,
            false if self.space.owns_alarm_until.is_some() => SpaceAlarm::Cleared,
            false => return,
        };
        let command = self.with_state(|state| state.space_alarm_command(me, wanted));
        if wanted == SpaceAlarm::Raised
            || command.is_some()
            || self.seen.status.coordinator.is_none()
        {
            // A command that raises it may still be in flight.
            self.space.owns_alarm_until = Some(now + self.settings.request_timeout);
        }
        self.space.owns_alarm_until.take_if(|until| *until <= now);
        command.into_iter().for_each(|payload| self.submit_anywhere(payload));
    }
}
