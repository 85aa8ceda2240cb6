//! Whether one peer is reachable, and what it has said in its beats.

use std::time::Duration;

use synod_core::{Hint, NodeId, Time};

use super::detector::Detector;
use crate::effects::{Effect, Effects};
use crate::view::View;
use crate::{Beat, LinkEvent, Report, Settings};

/// A peer's outages are forgotten after this many election timeouts without one.
const OUTAGE_MEMORY: u32 = 600;

/// What this member knows of one peer.
pub(super) struct PeerHealth {
    id: NodeId,
    detector: Detector,
    expects: ExpectedSignal,
    /// The time of the peer's last message of any kind.
    heard_at: Time,
    /// Whether the connection has closed, and could not be opened again.
    is_closed: bool,
    /// Whether the peer has been silent for longer than its timeout.
    is_silent: bool,
    /// The peer's last beat, which arrived at `beat_arrived_at`.
    beat: Option<Beat>,
    beat_arrived_at: Time,
    led: Option<AnnouncedLeadership>,
    /// Since when the checks have found the peer reachable; `None` during an outage.
    reachable_since: Option<Time>,
    /// The number of the peer's recent outages. The last one was noticed at `outage_noticed_at`.
    outages: u32,
    outage_noticed_at: Time,
}

/// The last term in which a peer has named itself as the leader.
#[derive(Clone, Copy)]
struct AnnouncedLeadership {
    term: u64,
    uses_leases: bool,
}

/// What a peer's silence is measured by.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpectedSignal {
    /// The peer has not connected yet, and may still be starting.
    Connection,
    /// The peer sends beats, so the detector's timeout applies.
    Beats,
}

impl PeerHealth {
    pub(super) fn new(id: NodeId, now: Time) -> PeerHealth {
        PeerHealth {
            id,
            detector: Detector::default(),
            expects: ExpectedSignal::Connection,
            heard_at: now,
            is_closed: false,
            is_silent: false,
            beat: None,
            beat_arrived_at: now,
            led: None,
            reachable_since: Some(now),
            outages: 0,
            outage_noticed_at: now,
        }
    }

    /// Ends the peer's silence, because a message has arrived.
    pub(super) fn on_heard(&mut self, view: &View, out: &mut Effects) {
        let silence = view.now.since(self.heard_at);
        // The protocol's own timeout would have tolerated this silence, so the detector was hasty.
        if self.is_silent && !self.is_closed && silence < view.settings.election_timeout {
            self.detector.on_false_suspicion(view.now);
            let silence_ms = silence.as_millis() as u64;
            tracing::warn!(peer = %self.id, silence_ms, "a suspected peer is alive; raising the failure timeout");
            out.push(Effect::Report(Report::FalseSuspicion));
        }
        self.heard_at = view.now;
        self.is_silent = false;
    }

    pub(super) fn on_beat(&mut self, view: &View, beat: Beat) {
        self.expects = ExpectedSignal::Beats;
        self.detector.on_beat(view.now, view.settings);
        if beat.leader == Some(self.id) {
            self.led = Some(AnnouncedLeadership { term: beat.term, uses_leases: beat.uses_leases });
        }
        self.beat = Some(beat);
        self.beat_arrived_at = view.now;
    }

    /// The connection has opened, or an attempt to open it has failed.
    pub(super) fn on_link(&mut self, now: Time, event: LinkEvent) {
        self.detector.on_reconnect();
        let LinkEvent::Up(_) = event else {
            self.is_closed = true;
            return;
        };
        self.is_closed = false;
        self.is_silent = false;
        self.heard_at = now;
        self.expects = ExpectedSignal::Beats;
    }

    /// Leaves the time for which this member was paused out of the peer's silence.
    pub(super) fn excuse_silence(&mut self, now: Time, paused: Duration) {
        self.heard_at = now.min(self.heard_at + paused);
        self.detector.skip_gap();
    }

    /// Notices the beginning or the end of an outage, and notifies the protocol.
    pub(super) fn judge(&mut self, view: &View, out: &mut Effects) {
        self.is_silent |= self.silent_at(view.settings).is_some_and(|at| at <= view.now);

        let was_reachable = self.reachable_since.is_some();
        if was_reachable && self.is_unreachable() {
            let memory = view.settings.election_timeout * OUTAGE_MEMORY;
            if view.now.since(self.outage_noticed_at) >= memory {
                self.outages = 0;
            }
            self.outages += 1;
            self.outage_noticed_at = view.now;
            self.reachable_since = None;
            out.push(Effect::Hint(Hint::Unreachable(self.id)));
        } else if !was_reachable && !self.is_unreachable() {
            self.reachable_since = Some(view.now);
            out.push(Effect::Hint(Hint::Alive(self.id)));
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn is_silent(&self) -> bool {
        self.is_silent
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.is_closed || self.is_silent
    }

    pub(super) fn outages(&self) -> u32 {
        self.outages
    }

    pub(super) fn failure_timeout(&self, settings: &Settings) -> Duration {
        self.detector.timeout(settings)
    }

    pub(super) fn last_beat(&self) -> Option<&Beat> {
        self.beat.as_ref()
    }

    /// The last beat, if it has arrived within an election timeout.
    pub(super) fn recent_beat(&self, view: &View) -> Option<&Beat> {
        let is_recent = view.now.since(self.beat_arrived_at) < view.settings.election_timeout;
        if is_recent { self.last_beat() } else { None }
    }

    /// Whether the peer has announced that it leads `term` without a leader lease. Only its own
    /// word counts, because its flags may differ from this member's flags.
    pub(super) fn leads_without_leases(&self, term: u64) -> bool {
        self.led.is_some_and(|led| led.term == term && !led.uses_leases)
    }

    /// Whether the peer has named itself as the leader of `term`, and no longer does.
    pub(super) fn has_resigned(&self, term: u64) -> bool {
        self.led.is_some_and(|led| led.term == term)
            && self.last_beat().is_some_and(|beat| beat.leader != Some(self.id))
    }

    /// When this member last had contact with the peer, if it is unreachable.
    pub(super) fn lost_at(&self) -> Option<Time> {
        if self.is_silent {
            Some(self.heard_at)
        } else if self.is_closed {
            Some(self.outage_noticed_at)
        } else {
            None
        }
    }

    /// When the peer became reachable again, if it has had an outage.
    pub(super) fn returned_at(&self) -> Option<Time> {
        if self.outages == 0 { None } else { self.reachable_since }
    }

    /// When the peer will count as silent, unless it is unreachable already.
    pub(super) fn silent_at(&self, settings: &Settings) -> Option<Time> {
        if self.is_unreachable() {
            return None;
        }
        let timeout = match self.expects {
            ExpectedSignal::Connection => settings.request_timeout,
            ExpectedSignal::Beats => self.detector.timeout(settings),
        };
        Some(self.heard_at + timeout)
    }
}
