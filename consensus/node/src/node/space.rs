//! What a member does when the volume of its state machine's files runs out of space.
//!
//! The member refuses its own clients' writes while a reserve is left, so that deleting and
//! compacting still work. If its log is on the same volume, the member then falls behind and the
//! others continue. A log on another volume would keep accepting entries, so the member raises an
//! alarm that stops writes on all members. If entries still come and fill its memory, it ignores
//! its peers.

use std::time::Duration;

use synod_core::space::{Room, SpaceAlarm, SpaceStatus};
use synod_core::{Managed as _, Time};

use super::Node;
use crate::{Application, Host};

/// Election timeouts between two snapshots that should free disk space, if the earlier ones have
/// freed none.
const SNAPSHOT_PAUSE_MAX: u32 = 64;

/// The last status of the volume, and what was done about it.
#[derive(Default)]
pub(super) struct SpaceWatch {
    status: SpaceStatus,
    /// When the next check is due; `None` while there is enough space and nothing is left to do.
    check_at: Option<Time>,
    /// Until when this member's alarm counts as raised by this watch, which then also clears it.
    /// Any other alarm is for the operator to clear.
    owns_alarm_until: Option<Time>,
    /// The earliest time for the next snapshot, which is `snapshot_pause` after the last snapshot.
    snapshot_at: Time,
    snapshot_pause: Duration,
}

impl SpaceWatch {
    pub(super) fn room(&self) -> Room {
        self.status.room
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.check_at
    }
}

fn log_room_change(before: Room, room: Room) {
    match (before, room) {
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
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Reads the status of the volume, and acts if it has changed or a check is due.
    pub(super) fn watch_space(&mut self, now: Time) {
        let status = self.with_state(|state| state.space());
        let before = std::mem::replace(&mut self.space.status, status);
        if status == before && self.space.check_at.is_none_or(|at| now < at) {
            return;
        }
        self.replica.set_room(status.room);
        if before.room != status.room {
            log_room_change(before.room, status.room);
        }
        // The pause between snapshots grows only while they are needed and free nothing.
        let timeout = self.settings.election_timeout;
        if !status.needs_snapshot || status.files_deleted != before.files_deleted {
            self.space.snapshot_at = now;
            self.space.snapshot_pause = timeout;
        }
        if self.is_open() {
            self.update_space_alarm(now);
            if status.needs_snapshot && now >= self.space.snapshot_at {
                let pause =
                    (self.space.snapshot_pause * 2).clamp(timeout, timeout * SNAPSHOT_PAUSE_MAX);
                self.space.snapshot_at = now + pause;
                self.space.snapshot_pause = pause;
                self.rewrite_files();
            }
        }
        let has_work = status.room > Room::Ample
            || status.needs_snapshot
            || self.space.owns_alarm_until.is_some();
        self.space.check_at = has_work.then(|| now + timeout / 2);
    }

    /// Proposes to raise or to clear this member's alarm. A learner raises none.
    fn update_space_alarm(&mut self, now: Time) {
        let me = self.id();
        let wanted = if self.space.status.needs_alarm && self.roster.in_force().is_voter(me) {
            SpaceAlarm::Raised
        } else if self.space.owns_alarm_until.is_some() {
            SpaceAlarm::Cleared
        } else {
            return;
        };
        let command = self.with_state(|state| state.space_alarm_command(me, wanted));
        // A command that raises the alarm may still be in flight. So the watch lets go only when
        // the alarm has stayed clear, in a working cluster, for a request timeout.
        let is_clear = wanted == SpaceAlarm::Cleared && command.is_none();
        if !is_clear || self.status().coordinator.is_none() {
            self.space.owns_alarm_until = Some(now + self.settings.request_timeout);
        }
        if self.space.owns_alarm_until.is_some_and(|until| until <= now) {
            self.space.owns_alarm_until = None;
        }
        if let Some(payload) = command {
            self.submit_anywhere(payload);
        }
    }
}
