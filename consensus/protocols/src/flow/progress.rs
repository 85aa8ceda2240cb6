//! A leader's replication state for one peer, with flow control.

use std::collections::VecDeque;

use synod_core::{Index, Time};

use super::leadership::{Contact, Peer, extends};

/// The replication mode of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// The matching position is unknown: one append at a time, until one is answered.
    Probe,
    /// The logs match: appends are pipelined.
    Replicate,
}

/// A leader's replication state for one peer, in its own term.
///
/// While a snapshot is being sent, because the peer needs entries that are no longer kept, it gets
/// no appends.
#[derive(Clone, Hash)]
pub(crate) struct Progress {
    contact: Contact,
    /// The next entry to send.
    pub(crate) next: Index,
    pub(crate) flow: Flow,
    /// The last entry of each append in flight, in ascending order.
    inflight: VecDeque<Index>,
    /// When the last append was sent.
    last_sent: Time,
}

extends!(Progress, contact: Contact);

impl Peer for Progress {
    fn begin_snapshot(&mut self, now: Time) {
        self.probe(self.next);
        self.snapshot = Some(now);
    }

    fn give_up_snapshot(&mut self) {
        self.probe(self.matched.next());
    }
}

impl Progress {
    /// The initial state: the first append checks whether the peer has the entry before `next`.
    pub(crate) fn new(next: Index, now: Time) -> Progress {
        Progress {
            contact: Contact::new(now),
            next,
            flow: Flow::Probe,
            inflight: VecDeque::new(),
            last_sent: now,
        }
    }

    /// Whether another append may be sent.
    pub(crate) fn may_send(&self, inflight_max: usize) -> bool {
        let window = if self.flow == Flow::Probe { 1 } else { inflight_max };
        self.snapshot.is_none() && self.inflight.len() < window
    }

    /// An append was sent whose last entry is `last`; for an empty one, the position that it
    /// checks.
    pub(crate) fn sent(&mut self, last: Index, now: Time) {
        self.inflight.push_back(last);
        self.last_sent = now;
        if self.flow == Flow::Replicate {
            self.next = last.next();
        }
    }

    /// The peer's durable log matches up to `matched`. `first` is the first entry that the leader
    /// still keeps.
    pub(crate) fn matches(&mut self, matched: Index, first: Index) {
        self.matched = self.matched.max(matched);
        while self.inflight.pop_front_if(|last| *last <= matched).is_some() {}
        match self.flow {
            // Once the rest can come from the log, it does, even before the end of the snapshot.
            _ if self.snapshot.is_some() => {
                if self.matched.next() >= first {
                    self.replicate_after(self.matched);
                }
            }
            Flow::Probe if self.matched >= self.next.previous() => {
                self.replicate_after(self.matched)
            }
            // It has not answered the check yet: a restarted peer confirms only what it knows to be
            // committed, and has more.
            Flow::Probe => {}
            Flow::Replicate => self.next = self.next.max(self.matched.next()),
        }
    }

    /// Returns to probing for the matching position, beginning with the entry before `next`.
    pub(crate) fn probe(&mut self, next: Index) {
        (self.flow, self.snapshot) = (Flow::Probe, None);
        self.next = next.max(Index(1));
        self.inflight.clear();
    }

    /// Whether a rejection of the position `probe` is out of date: that is not what is being
    /// checked any more.
    pub(crate) fn is_past(&self, probe: Index) -> bool {
        let is_checked = match self.flow {
            Flow::Probe => probe == self.next.previous(),
            Flow::Replicate => probe < self.next,
        };
        self.snapshot.is_some() || !is_checked
    }

    /// The logs agree up to `agreed` and differ after it. A peer that lost its disk has less than
    /// it once confirmed, and counts for less.
    pub(crate) fn disagrees_after(&mut self, agreed: Index) {
        self.matched = self.matched.min(agreed);
        self.probe(agreed.next());
    }

    /// The peer answered a heartbeat sent at `sent`; its in-memory log matches the leader's up to
    /// `received`.
    ///
    /// An append that was sent before the heartbeat and has not arrived is lost, or was overtaken:
    /// in both cases resending costs one message.
    pub(crate) fn heartbeat_answered(&mut self, sent: Time, received: Index) {
        let awaited = match self.flow {
            _ if self.snapshot.is_some() => return,
            Flow::Probe => self.inflight.back().copied().unwrap_or(self.next.previous()),
            Flow::Replicate => self.next.previous(),
        };
        while self.inflight.pop_front_if(|last| *last <= received).is_some() {}
        if received >= awaited {
            // The entries are there and wait only for the disk.
            if self.flow == Flow::Probe {
                self.replicate_after(received);
            }
        } else if sent > self.last_sent {
            match self.flow {
                Flow::Probe => self.inflight.clear(),
                // A restarted peer does not know whether its log matches, but has what it once
                // confirmed: one probe restores replication.
                _ => self.probe(received.max(self.matched).next()),
            }
        }
    }

    fn replicate_after(&mut self, index: Index) {
        (self.flow, self.snapshot) = (Flow::Replicate, None);
        // Confirmed entries are not sent again: no reply would remove them from the window.
        self.next = index.max(self.matched).next();
        self.inflight.clear();
    }
}
