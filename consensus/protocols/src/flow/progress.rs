//! A leader's replication state for one peer, with flow control.
//!
//! A new leader does not know where a peer's log matches its own, so it *probes* with one append at
//! a time, and moves back after each rejection. From the first match on it *replicates*: it sends a
//! window of appends without waiting. A rejection or a loss returns it to probing.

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

    /// Notes that an append was sent. `last` is its last entry, or the position that it checks if
    /// it is empty.
    pub(crate) fn sent(&mut self, last: Index, now: Time) {
        self.inflight.push_back(last);
        self.last_sent = now;
        // A pipelined append is assumed to arrive. A probe may have to be repeated.
        if self.flow == Flow::Replicate {
            self.next = last.next();
        }
    }

    /// Notes that the peer's durable log matches up to `matched`. `first` is the first entry that
    /// the leader still keeps.
    pub(crate) fn matches(&mut self, matched: Index, first: Index) {
        self.matched = self.matched.max(matched);
        self.free_window(matched);
        if self.snapshot.is_some() {
            // Resume appends once the log has all that the peer lacks, even before the snapshot
            // ends.
            if self.matched.next() >= first {
                self.replicate_after(self.matched);
            }
            return;
        }
        match self.flow {
            Flow::Probe if self.matched >= self.next.previous() => {
                self.replicate_after(self.matched)
            }
            // This is not the answer to the probe. A restarted peer confirms only what it knows to
            // be committed, so replicating from there would resend entries that it has.
            Flow::Probe => {}
            Flow::Replicate => self.next = self.next.max(self.matched.next()),
        }
    }

    /// Returns to probing for the matching position, beginning with the entry before `next`.
    pub(crate) fn probe(&mut self, next: Index) {
        self.flow = Flow::Probe;
        self.snapshot = None;
        self.next = next.max(Index(1));
        self.inflight.clear();
    }

    /// Whether a peer's rejection of the position `probe` is out of date, because the leader has
    /// moved to another position or is sending a snapshot.
    pub(crate) fn is_past(&self, probe: Index) -> bool {
        let is_checked = match self.flow {
            Flow::Probe => probe == self.next.previous(),
            Flow::Replicate => probe < self.next,
        };
        self.snapshot.is_some() || !is_checked
    }

    /// Probes at `agreed` next, because the logs differ after it. Unlike in Raft's paper, the match
    /// index can decrease: a peer that lost its disk has less than it once confirmed.
    pub(crate) fn disagrees_after(&mut self, agreed: Index) {
        self.matched = self.matched.min(agreed);
        self.probe(agreed.next());
    }

    /// Detects lost appends from the reply to a heartbeat that was sent at `sent`. The peer's
    /// in-memory log matches the leader's up to `received`.
    ///
    /// An append that was sent before the heartbeat and has not arrived is lost, or was overtaken:
    /// in both cases resending costs one message.
    pub(crate) fn heartbeat_answered(&mut self, sent: Time, received: Index) {
        if self.snapshot.is_some() {
            return;
        }
        let awaited = match self.flow {
            Flow::Probe => self.inflight.back().copied().unwrap_or(self.next.previous()),
            Flow::Replicate => self.next.previous(),
        };
        self.free_window(received);
        if received >= awaited {
            // The entries are there and wait only for the disk.
            if self.flow == Flow::Probe {
                self.replicate_after(received);
            }
        } else if sent > self.last_sent {
            match self.flow {
                // With an empty window, the next flush repeats the probe.
                Flow::Probe => self.inflight.clear(),
                // A restarted peer does not know whether its log matches, but has what it once
                // confirmed: one probe restores replication.
                Flow::Replicate => self.probe(received.max(self.matched).next()),
            }
        }
    }

    /// Removes the appends that end at or before `arrived` from the window.
    fn free_window(&mut self, arrived: Index) {
        while self.inflight.front().is_some_and(|last| *last <= arrived) {
            self.inflight.pop_front();
        }
    }

    /// Starts to pipeline appends, because the logs are known to match up to `index`.
    fn replicate_after(&mut self, index: Index) {
        self.flow = Flow::Replicate;
        self.snapshot = None;
        // Confirmed entries are not sent again: no reply would remove them from the window.
        self.next = index.max(self.matched).next();
        self.inflight.clear();
    }
}
