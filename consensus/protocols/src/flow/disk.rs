//! Tracks which part of the log is durable, and whether the disk still makes progress.
//!
//! The disk reports progress by log sequence number (LSN), which counts records and only grows. A
//! protocol counts copies by log index, and an index can be written again with another entry.

use std::collections::VecDeque;
use std::time::Duration;

use synod_core::{Index, Lsn, Time};

/// Maps the durable records of one replica to log indices.
///
/// Invariant: the LSNs and the indices in `waiting` ascend from front to back, and no index lies
/// beyond the log.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Disk {
    /// The last record that was passed to the disk.
    written: Lsn,
    /// The last record that the disk has synced.
    durable: Lsn,
    /// Marks for unsynced writes: once a mark's record is durable, so is the log up to its index.
    waiting: VecDeque<(Lsn, Index)>,
    durable_index: Index,
    /// The time of the last sync, or of the first write after an idle period; `None` while all
    /// records are durable.
    behind_since: Option<Time>,
}

impl Disk {
    /// A disk with the log durable up to `index`: everything that was recovered.
    pub(crate) fn new(index: Index) -> Disk {
        Disk {
            written: Lsn::ZERO,
            durable: Lsn::ZERO,
            waiting: VecDeque::new(),
            durable_index: index,
            behind_since: None,
        }
    }

    /// The log is durable up to here.
    pub(crate) fn durable_index(&self) -> Index {
        self.durable_index
    }

    /// Whether the record `lsn` is durable.
    pub(crate) fn holds(&self, lsn: Lsn) -> bool {
        lsn <= self.durable
    }

    /// Notes that the records up to `written` were written, and contain the log up to `last`.
    pub(crate) fn wrote(&mut self, written: Lsn, last: Index, now: Time) {
        if written > self.written {
            self.written = written;
            self.behind_since.get_or_insert(now);
        }
        if last > self.written_index() {
            self.waiting.push_back((self.written, last));
            self.settle();
        }
    }

    /// The index up to which the log will be durable once all written records are.
    fn written_index(&self) -> Index {
        self.waiting.back().map_or(self.durable_index, |(_, index)| *index)
    }

    /// Notes that the records up to `lsn` are durable.
    pub(crate) fn synced(&mut self, lsn: Lsn, now: Time) {
        let lsn = lsn.min(self.written);
        if lsn <= self.durable {
            return;
        }
        self.durable = lsn;
        // Any progress restarts the clock: a busy disk is always behind, but it is not stuck.
        self.behind_since = (lsn < self.written).then_some(now);
        self.settle();
    }

    /// Advances the durable index over the marks whose records are durable.
    fn settle(&mut self) {
        while let Some((_, index)) = self.waiting.pop_front_if(|(mark, _)| *mark <= self.durable) {
            self.durable_index = self.durable_index.max(index);
        }
    }

    /// The log was truncated before `from`. Later entries at the same indices are different ones:
    /// the durability of the old ones does not count for them (the ABA problem).
    pub(crate) fn truncated(&mut self, from: Index) {
        let end = from.previous();
        self.durable_index = self.durable_index.min(end);
        let mut cut = None;
        while let Some((mark, _)) = self.waiting.pop_back_if(|(_, index)| *index >= from) {
            cut = Some(mark);
        }
        // The entries before `from` are unchanged. They become durable with the earliest of the
        // removed marks, so keep that mark, with a lower index.
        if let Some(mark) = cut
            && end > self.written_index()
        {
            self.waiting.push_back((mark, end));
        }
    }

    /// Sets the durable index, and lets no write in progress advance it. Those writes no longer
    /// count when a snapshot has replaced the log, or when a new ballot begins.
    pub(crate) fn reset_to(&mut self, index: Index) {
        self.waiting.clear();
        self.durable_index = index;
    }

    /// Whether records have been pending for `patience` without progress.
    pub(crate) fn is_stuck(&self, now: Time, patience: Duration) -> bool {
        self.behind_since.is_some_and(|since| now.since(since) >= patience)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An index that was written, truncated and written again is durable only with the second
    /// record.
    #[test]
    fn a_rewritten_index_waits_for_its_own_record() {
        let mut disk = Disk::new(Index(0));
        disk.wrote(Lsn(3), Index(3), Time(0));
        disk.truncated(Index(2));
        disk.wrote(Lsn(5), Index(3), Time(0));
        disk.synced(Lsn(3), Time(1));
        assert_eq!(disk.durable_index(), Index(1));
        disk.synced(Lsn(4), Time(1));
        assert_eq!(disk.durable_index(), Index(1));
        disk.synced(Lsn(5), Time(1));
        assert_eq!(disk.durable_index(), Index(3));
    }

    /// A slot that was accepted in an earlier ballot counts in a new one only with its new record.
    #[test]
    fn a_new_ballot_waits_for_its_own_records() {
        let mut disk = Disk::new(Index(0));
        disk.wrote(Lsn(3), Index(3), Time(0));
        disk.reset_to(Index(1));
        disk.wrote(Lsn(5), Index(3), Time(0));
        disk.synced(Lsn(3), Time(1));
        assert_eq!(disk.durable_index(), Index(1));
        disk.synced(Lsn(5), Time(1));
        assert_eq!(disk.durable_index(), Index(3));
    }

    /// Slots accepted out of order count as soon as a durable record closes the gap before them.
    #[test]
    fn a_gap_that_closes_needs_no_record_of_its_own() {
        let mut disk = Disk::new(Index(0));
        disk.wrote(Lsn(2), Index(0), Time(0));
        disk.synced(Lsn(2), Time(1));
        disk.wrote(Lsn(2), Index(2), Time(2));
        assert_eq!(disk.durable_index(), Index(2));
    }

    /// A disk is stuck if records are pending without progress, and not if it is merely busy.
    #[test]
    fn a_busy_disk_is_not_a_stuck_one() {
        let patience = Duration::from_nanos(10);
        let mut disk = Disk::new(Index(0));
        assert!(!disk.is_stuck(Time(100), patience));
        disk.wrote(Lsn(2), Index(2), Time(100));
        disk.synced(Lsn(1), Time(108));
        assert!(!disk.is_stuck(Time(115), patience));
        assert!(disk.is_stuck(Time(118), patience));
        disk.synced(Lsn(2), Time(119));
        assert!(!disk.is_stuck(Time(200), patience));
    }
}
