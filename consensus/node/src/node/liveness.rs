//! Drives [failure detection](crate::liveness), and the two parts that build on its beats:
//! [pace](crate::pace) and [placement](crate::placement).

use std::time::Duration;

use synod_core::{Coordinator, Time};

use super::Node;
use crate::{Application, Host};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Tells the node how long its disk takes for a sync at present.
    pub fn set_sync_time(&mut self, sync_time: Duration) {
        self.disk.set_sync_time(sync_time, &self.settings);
    }

    /// The silence after which this member suspects its leader.
    pub fn failure_timeout(&self) -> Duration {
        self.parts.liveness.failure_timeout(&self.settings)
    }

    /// Lets the failure detector notice a pause of this member, before any timeout is judged.
    pub(super) fn note_time(&mut self, now: Time) {
        self.drive(now, |parts, view, out| parts.liveness.note_time(view, out));
    }

    /// Judges the peers and the leader if that is due, and acts on the result.
    pub(super) fn check_peers(&mut self, now: Time) {
        if self.protocol.coordinator == Coordinator::Majority {
            // A protocol without leaders has no beats and no elections, so only its pace is set.
            self.drive(now, |parts, view, out| parts.pace.judge_by_own_disk(view, out));
            return;
        }
        let deadline = self.drive(now, |parts, view, _| parts.liveness.deadline(view));
        if deadline.is_none_or(|due| due > now) {
            return;
        }
        self.observe(now);
        let suspected_leader = self.parts.liveness.suspects_leader();
        let was_isolated = self.parts.liveness.is_isolated();
        let is_regular_beat = self.parts.liveness.is_beat_due(now);

        self.drive(now, |parts, view, out| parts.liveness.judge_peers(view, out));
        self.drive(now, |parts, view, _| parts.liveness.judge_isolation(view));
        if self.parts.history.as_ref().is_some_and(|history| history.is_in_roll_call(now)) {
            self.parts.pace.postpone_election();
        }
        self.drive(now, |parts, view, out| parts.pace.judge(view, &parts.liveness, out));
        self.drive(now, |parts, view, out| parts.liveness.send_beats(view, out));
        if is_regular_beat {
            self.drive(now, |parts, view, out| parts.placement.judge(view, &parts.liveness, out));
            if self.replica.machine().frees_replicated_log() {
                let replicated = self.drive(now, |parts, view, _| parts.liveness.replicated(view));
                self.replica.set_replicated(replicated);
            }
        }
        self.drive(now, |parts, view, out| {
            parts.liveness.campaign_if_due(view, parts.pace.quorum_delay(), out);
        });

        // The coordinator in the status depends on both findings.
        let liveness = &self.parts.liveness;
        if liveness.suspects_leader() != suspected_leader || liveness.is_isolated() != was_isolated
        {
            self.observe(now);
        }
        self.parts.liveness.schedule_check(&self.settings);
        self.parts.witness.check_soon();
    }
}
