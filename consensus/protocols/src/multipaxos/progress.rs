//! A leader's replication state for one peer, with flow control.

use std::collections::VecDeque;

use synod_core::{Index, Time};

use super::message::Range;
use crate::flow::{Contact, Peer, extends};

/// The largest number of ranges of accepted slots that are kept for one peer. Further ranges are
/// forgotten, so their values may be sent again.
const RANGES_MAX: usize = 1024;

/// A set of slots as ascending, non-adjacent ranges.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Ranges(Vec<Range>);

impl Ranges {
    pub(super) fn contains(&self, at: Index) -> bool {
        self.0.iter().any(|range| range.first <= at && at <= range.last)
    }

    /// The first and last slot of the first gap in the set between `from` and `last`. If there is
    /// no gap, the returned first slot lies after the returned last one.
    fn missing(&self, from: Index, last: Index) -> (Index, Index) {
        let mut first = from;
        let mut end = last;
        for range in &self.0 {
            if range.first > first {
                end = end.min(range.first.previous());
                break;
            }
            first = first.max(range.last.next());
        }
        (first, end)
    }

    /// Adds slots, and joins adjacent ranges.
    pub(super) fn insert(&mut self, range: Range) {
        let Range { mut first, mut last } = range;
        // The new range absorbs every range that it touches.
        self.0.retain(|other| {
            let apart = other.last.next() < first || last.next() < other.first;
            if !apart {
                first = first.min(other.first);
                last = last.max(other.last);
            }
            apart
        });
        let place = self.0.partition_point(|other| other.first < first);
        self.0.insert(place, Range { first, last });
        self.0.truncate(RANGES_MAX);
    }

    /// Removes everything up to `at`.
    pub(super) fn drop_through(&mut self, at: Index) {
        self.0.retain_mut(|range| {
            range.first = range.first.max(at.next());
            range.first <= range.last
        });
    }
}

/// A leader's replication state for one peer, in its own ballot. The peer *matches* as far as it
/// has durably accepted everything in this ballot, or knows it to be decided.
#[derive(Clone, Hash)]
pub(crate) struct Progress {
    contact: Contact,
    /// Further accepted slots, after a gap.
    pub(super) beyond: Ranges,
    /// The next slot to send; `None` while the peer's state is unknown.
    pub(super) next: Option<Index>,
    /// Whether the peer needs a snapshot that could not be sent yet, usually because it is still
    /// being written. `next` has moved past the missing slots, so it does not show that need.
    pub(super) awaits_snapshot: bool,
    /// The last slot of each Accept in flight.
    inflight: VecDeque<Index>,
    /// When the last Accept was sent.
    last_sent: Time,
    /// The decided position on the peer's disk, which ends a handover (see `membership`).
    pub(super) durably_decided: Index,
    /// When the peer was removed from the configuration.
    pub(super) leaving: Option<Time>,
}

extends!(Progress, contact: Contact);

impl Peer for Progress {
    fn begin_snapshot(&mut self, now: Time) {
        self.snapshot = Some(now);
    }

    fn give_up_snapshot(&mut self) {
        if self.snapshot.is_some() {
            self.snapshot = None;
            // Go back to the first missing slot, which leads to another snapshot if it is gone.
            self.next = Some(self.matched.next());
        }
    }
}

impl Progress {
    /// The initial state of a peer.
    pub(super) fn new(now: Time) -> Progress {
        Progress {
            contact: Contact::new(now),
            beyond: Ranges::default(),
            next: None,
            awaits_snapshot: false,
            inflight: VecDeque::new(),
            last_sent: now,
            durably_decided: Index::ZERO,
            leaving: None,
        }
    }

    /// Whether the peer counts in the quorum for `at`: it has durably accepted the slot, or knows
    /// that it is decided.
    pub(super) fn has_accepted(&self, at: Index) -> bool {
        at <= self.matched || self.beyond.contains(at)
    }

    /// The first and last of the next consecutive slots that the peer has not accepted, between
    /// `from` and `last`.
    pub(super) fn missing(&self, from: Index, last: Index) -> (Index, Index) {
        self.beyond.missing(from.max(self.matched.next()), last)
    }

    /// Whether another Accept may be sent.
    pub(super) fn may_send(&self, inflight_max: usize) -> bool {
        self.inflight.len() < inflight_max
    }

    /// Notes that an Accept was sent whose last value is for the slot `last`.
    pub(super) fn sent(&mut self, last: Index, now: Time) {
        self.inflight.push_back(last);
        self.last_sent = now;
        self.next = Some(last.next());
    }

    /// Notes that the peer has durably accepted everything up to `through`, and `beyond`.
    pub(super) fn accepted(&mut self, through: Index, beyond: &[Range]) {
        self.matched = self.matched.max(through);
        for range in beyond {
            self.beyond.insert(*range);
        }
        let matched = self.matched;
        self.beyond.drop_through(matched);
        self.inflight.retain(|last| *last > matched && !self.beyond.contains(*last));
        self.next = self.next.map(|next| next.max(matched.next()));
    }

    /// Detects lost Accepts from the reply to a heartbeat that was sent at `sent`. The peer had all
    /// slots up to `received`, at least in memory.
    ///
    /// An Accept that was sent before the heartbeat and has not arrived is lost, or was overtaken:
    /// in both cases resending costs one message. Values that the peer has accepted after the gap
    /// are not sent again.
    pub(super) fn heartbeat_answered(&mut self, sent: Time, received: Index) {
        let Some(next) = self.next else {
            // This first reply shows where to start.
            self.next = Some(received.next());
            return;
        };
        self.inflight.retain(|last| *last > received);
        // After a failed snapshot the next slot may lie before slots in flight: those are still
        // expected.
        let awaited = self.inflight.iter().copied().fold(next.previous(), Index::max);
        if received < awaited && sent > self.last_sent {
            self.inflight.clear();
            // `matched` can decrease. It includes slots that the peer only knew to be decided, and
            // a crash may have made the peer forget them.
            self.matched = self.matched.min(received);
            self.next = Some(received.next());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u64, last: u64) -> Range {
        Range { first: Index(first), last: Index(last) }
    }

    /// Adjacent and overlapping ranges are joined, and those after the gap stay.
    #[test]
    fn ranges_join() {
        let mut ranges = Ranges::default();
        for (first, last) in [(5, 6), (9, 9), (7, 7), (1, 2), (6, 8)] {
            ranges.insert(range(first, last));
        }
        assert_eq!(ranges.0, [range(1, 2), range(5, 9)]);
        assert_eq!(ranges.missing(Index(1), Index(20)), (Index(3), Index(4)));
        assert_eq!(ranges.missing(Index(6), Index(20)), (Index(10), Index(20)));
        assert!(ranges.contains(Index(8)) && !ranges.contains(Index(4)));
        ranges.drop_through(Index(6));
        assert_eq!(ranges.0, [range(7, 9)]);
    }

    /// After a failed snapshot, lost Accepts do not fill the window for ever. (Seed 4081 of the
    /// simulator.)
    #[test]
    fn what_was_sent_before_a_snapshot_does_not_stay_in_the_window() {
        let mut peer = Progress::new(Time(0));
        peer.heartbeat_answered(Time(0), Index(3));
        peer.sent(Index(4), Time(1));
        peer.snapshot = Some(Time(1));
        peer.give_up_snapshot();
        peer.next = Some(Index(4));
        assert!(!peer.may_send(1));
        peer.heartbeat_answered(Time(2), Index(3));
        assert!(peer.may_send(1) && peer.next == Some(Index(4)));
    }

    /// Lost values are sent again after a later heartbeat is answered without them; those beyond
    /// the gap are not.
    #[test]
    fn a_gap_is_sent_again() {
        let mut peer = Progress::new(Time(0));
        peer.heartbeat_answered(Time(0), Index(3));
        assert_eq!(peer.next, Some(Index(4)));
        for last in 4..=6 {
            peer.sent(Index(last), Time(1));
        }
        peer.accepted(Index(4), &[range(6, 6)]);
        assert!(peer.has_accepted(Index(6)) && !peer.has_accepted(Index(5)));
        peer.heartbeat_answered(Time(1), Index(4));
        assert_eq!(peer.next, Some(Index(7)));
        peer.heartbeat_answered(Time(2), Index(4));
        assert_eq!(peer.next, Some(Index(5)));
    }

    /// A peer that has forgotten decisions in a crash gets them again.
    #[test]
    fn a_forgetful_peer_is_told_again() {
        let mut peer = Progress::new(Time(0));
        (peer.matched, peer.next) = (Index(9), Some(Index(10)));
        peer.sent(Index(10), Time(1));
        peer.accepted(Index(10), &[]);
        peer.heartbeat_answered(Time(2), Index(6));
        assert_eq!((peer.next, peer.has_accepted(Index(7))), (Some(Index(7)), false));
    }
}
