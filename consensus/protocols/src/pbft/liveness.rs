//! Timers (4.5.2): when to replace the primary.
//!
//! A replica times the oldest known request that is not executed; each has the full timeout from
//! the moment at which it became the oldest. So a primary that starves a single client is replaced,
//! too. The timeout doubles with every view change without progress, up to four times
//! `view_timeout`, and is reset when a request is executed.
//!
//! A replica that is behind f + 1 others first catches up, and does not replace the primary while
//! it makes progress. Without progress the timer still expires: f of those f + 1 may lie, and the
//! one correct replica alone cannot prove what it has executed.

use synod_core::{Hint, Output};

use super::{Pbft, Phase};

/// What is being timed; the timer restarts when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimerSubject {
    /// The oldest request in the pool, identified by its place in the order of arrival.
    Request(u64),
    /// The next sequence number, after this many executed ones.
    Slot(u64),
    /// Any progress of a lagging replica, which has executed up to this sequence number.
    Behind(u64),
}

impl Pbft {
    /// Starts, restarts or stops the view timer, according to what this replica waits for.
    pub(super) fn watch_the_primary(&mut self) {
        if self.phase != Phase::Active {
            return;
        }
        let watched = self.timer_subject();
        if watched.is_none() {
            // An idle primary is not a faulty one.
            self.view_due = None;
        } else if watched != self.catch_up.watched {
            self.view_due = Some(self.now + self.patience);
        }
        self.catch_up.watched = watched;
    }

    /// What the primary must get done next; `None` if it has no work.
    fn timer_subject(&self) -> Option<TimerSubject> {
        let head = self.head.point.at;
        let has_open_slot =
            self.slots.range(head.next()..).any(|(_, slot)| slot.accepted_in(self.view).is_some())
                || self.selection.range(head.next()..).next().is_some();
        let subject = match self.pool.oldest() {
            Some(place) => TimerSubject::Request(place),
            None if has_open_slot => TimerSubject::Slot(head.0),
            None => return None,
        };
        // The others may have executed the request long ago. Then any progress restarts the timer.
        if self.lags() {
            return Some(TimerSubject::Behind(head.0));
        }
        Some(subject)
    }

    /// Sends the heartbeat, and leaves a view whose timer has expired.
    pub(super) fn on_timeout(&mut self, out: &mut Output<Self>) {
        if self.heartbeat_due <= self.now {
            self.heartbeat_due = self.now + self.options.heartbeat;
            self.heartbeat(out);
        }
        if self.view_due.is_some_and(|due| due + self.slack <= self.now) {
            // A replica can never return to a view. If it left while it was cut off, it could not
            // vote again until the others changed their view too.
            if self.hears_a_quorum() {
                self.leave_for(self.view.next(), out);
            } else {
                self.view_due = Some(self.now + self.patience);
            }
        }
    }

    /// Handles a hint of the failure detector. A campaign needs this replica's own suspicion and
    /// that of a quorum, so liars can neither start a view change nor draw a single replica out of
    /// its view. Hints that the primary is alive are ignored: it may lie.
    pub(super) fn on_hint(&mut self, hint: Hint, out: &mut Output<Self>) {
        match hint {
            Hint::Campaign { term }
                if term == self.view.0 && self.phase == Phase::Active && !self.is_primary() =>
            {
                self.leave_for(self.view.next(), out);
            }
            // Allow eight syncs. Each of the three phases can take two: the sync in progress, and
            // then its own. Liars cannot slow the fastest quorum.
            Hint::Pace(pace) => self.slack = pace.quorum * 8,
            // The primary is not to blame for time in which this process did not run.
            Hint::Paused(duration) => {
                self.view_due = self.view_due.map(|due| due + duration.min(self.patience))
            }
            _ => {}
        }
    }

    /// Whether this replica and the peers that have sent a Status lately make up a quorum.
    fn hears_a_quorum(&self) -> bool {
        let lately = self.options.view_timeout.max(self.options.heartbeat * 4);
        self.catch_up.heard_within(lately, self.now) + 1 >= self.quorums.strong()
    }
}
