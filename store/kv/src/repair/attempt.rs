//! One pass over the damaged runs of a frozen state, a group at a time. Most of its steps wait for
//! the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{NodeId, mutant};
use synod_values::{DamagedRun, Reader, Rewritten};

use super::message::{ValueId, value_id};
use crate::arena::{RecordRef, Rev};
use crate::copier::Copier;
use crate::mutants::Mutant;
use crate::search::Search;
use crate::view::View;

/// Bytes of damaged values that are in memory at a time, and share one search of the log.
const GROUP_BYTES_MAX: u64 = 64 << 20;
/// Values in one request of a repair to a peer.
const REQUESTED_VALUES_MAX: usize = 4096;
/// The missing values that a report names.
const NAMED_VALUES_MAX: usize = 20;

/// The result of an attempt.
#[derive(Debug, Default)]
pub struct RepairReport {
    /// The number of values that were written to new files.
    pub moved: usize,
    /// The number of values of which no copy was found.
    pub missing: usize,
    /// The keys and main revisions of the first missing values.
    pub named: Vec<(Bytes, i64)>,
    /// The peers that did not answer.
    pub silent: Vec<NodeId>,
    /// Why the attempt ended early.
    pub failure: Option<io::Error>,
}

impl RepairReport {
    /// Removes from the report the named values that a compaction has removed, perhaps during the
    /// attempt. No client can read them any more, so they are no loss.
    pub(super) fn forget_compacted(&mut self, view: &View) {
        mutant!(RepairMissesCompacted => return);
        let named_before = self.named.len();
        self.named.retain(|(key, revision)| !is_compacted(view, key, *revision));
        self.missing -= named_before - self.named.len();
    }
}

/// Whether a compaction has removed the version that a key got at `revision`. A compaction keeps
/// each key's newest version at or below the compacted revision.
fn is_compacted(view: &View, key: &[u8], revision: i64) -> bool {
    if revision > view.compacted {
        return false;
    }
    let Some(slot) = view.index.get(&view.arena, key) else { return true };
    let kept = slot.version_at(&view.arena, view.compacted);
    kept.is_none_or(|at| view.arena.main(at) != revision)
}

/// An attempt to move all values of the damaged runs to new files. A *run* is a sequence of values
/// in one file. For each group of runs, the attempt [reads](Attempt::read_group) what it can,
/// [accepts](Attempt::accept) copies from peers, and [writes](Attempt::finish_group) the result.
///
/// Invariant: each version of `group` is either in `missing` or in `found`, with a value that
/// matches its checksum.
#[derive(Debug)]
pub(super) struct Attempt {
    view: Arc<View>,
    /// Counts the attempts at the same damage, from 1.
    number: u64,
    /// The damaged runs for later groups; `None` until the first group is read.
    waiting: Option<VecDeque<(DamagedRun, Vec<RecordRef>)>>,
    /// The runs that are being repaired, each with the versions whose values it holds.
    group: Vec<(DamagedRun, Vec<RecordRef>)>,
    missing: BTreeMap<ValueId, RecordRef>,
    found: BTreeMap<Rev, Bytes>,
    /// The new runs of the last group, until the store takes them.
    pub(super) rewritten: Vec<Rewritten>,
    /// Whether a value was found in the cache, where a restart would not find it again.
    pub(super) has_used_cache: bool,
    pub(super) report: RepairReport,
}

impl Attempt {
    pub(super) fn new(view: View, number: u64) -> Attempt {
        Attempt {
            view: Arc::new(view),
            number,
            waiting: None,
            group: Vec::new(),
            missing: BTreeMap::new(),
            found: BTreeMap::new(),
            rewritten: Vec::new(),
            has_used_cache: false,
            report: RepairReport::default(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.report.failure.is_some() || self.waiting.as_ref().is_some_and(VecDeque::is_empty)
    }

    /// Begins the next group, with the values that the damaged files or the cache still give.
    pub(super) fn read_group(&mut self) {
        assert!(self.group.is_empty() && self.rewritten.is_empty(), "the previous group is done");
        let arena = &self.view.arena;
        let stubs = || self.view.stubs().map(|(at, record)| (record.rev(), at));
        let waiting = self.waiting.get_or_insert_with(|| arena.values.damaged_runs(stubs()).into());
        let mut bytes = 0;
        let mut from_disk = Copier::waiting(Reader::salvaging());
        while bytes < GROUP_BYTES_MAX
            && let Some((run, mut versions)) = waiting.pop_front()
        {
            versions.sort_by_cached_key(|at| arena.record(*at).rev());
            for at in &versions {
                let record = arena.record(*at);
                let place = arena.values.find(record.rev());
                if let Some(value) = from_disk.value(&record, &place) {
                    self.found.insert(record.rev(), value);
                } else if let Some(cached) = Copier::default().value(&record, &place) {
                    self.has_used_cache = true;
                    self.found.insert(record.rev(), cached);
                } else {
                    self.missing.insert(value_id(record.rev()), *at);
                }
            }
            bytes += run.bytes();
            self.group.push((run, versions));
        }
    }

    /// The revisions of the next missing values above `after`, for one request to a peer.
    pub(super) fn wanted_after(&self, after: ValueId) -> Vec<ValueId> {
        let later = self.missing.range((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(id, _)| *id).take(REQUESTED_VALUES_MAX).collect()
    }

    /// Takes a copy if its value is missing and it matches the checksum. Returns whether it was
    /// taken.
    pub(super) fn accept(&mut self, id: ValueId, value: &[u8]) -> bool {
        let Some(at) = self.missing.get(&id) else { return false };
        let record = self.view.arena.record(*at);
        if !record.has_value(value) {
            return false;
        }
        let earlier = self.found.insert(record.rev(), Bytes::copy_from_slice(value));
        assert!(earlier.is_none(), "a value is either missing or found");
        self.missing.remove(&id);
        true
    }

    /// Looks for the rest of the group in this member's other files, and writes all that was found.
    pub(super) fn finish_group(&mut self) {
        self.report.failure = self.search().and_then(|()| self.write()).err();
    }

    /// Looks for the missing values in this member's other files of values, in their keys' other
    /// versions, and in its log and snapshots.
    fn search(&mut self) -> io::Result<()> {
        mutant!(RepairSkipsOwnFiles => return Ok(()));
        if self.missing.is_empty() {
            return Ok(());
        }
        let view = self.view.clone();
        let View { arena, index, .. } = &*view;
        arena.values.scan_spare_files(|rev, value| {
            self.accept(value_id(rev), value);
        })?;
        // A *remnant* is a run whose values an earlier attempt has searched for in vain. Another
        // search helps only if a read error was temporary, so only attempts 2, 4, 8 and so on
        // repeat it.
        let was_searched = self.group.iter().all(|(run, _)| run.is_remnant());
        if was_searched && !self.number.is_power_of_two() {
            return Ok(());
        }
        let stubs = || self.missing.values().map(|at| arena.record(*at));
        let mut search = Search::new(stubs());
        let mut copier = Copier::waiting(Reader::salvaging());
        // A put with `ignore_value` has its value from another version, and not from the log.
        let wanted: BTreeSet<_> = stubs().map(|stub| (stub.key(), stub.value_len())).collect();
        for (key, length) in wanted {
            let Some(slot) = index.get(arena, key) else { continue };
            let versions = slot.versions().map(|at| arena.record(at));
            for other in versions.filter(|other| other.value_len() == length) {
                if other.inline().is_some() {
                    search.offer(key, other.stored().value);
                } else if let Some(value) = copier.value(&other, &arena.values.find(other.rev())) {
                    search.offer(key, &value);
                }
            }
        }
        search.scan_disk(arena.values.disk().expect("a run is in a file"))?;
        for (rev, value) in search.finish() {
            let is_accepted = self.accept(value_id(rev), &value);
            assert!(is_accepted, "the search finds only what is missing");
        }
        Ok(())
    }

    /// Writes the values that were found to new files, and adds the others to the report.
    fn write(&mut self) -> io::Result<()> {
        let arena = &self.view.arena;
        let report = &mut self.report;
        for (run, versions) in std::mem::take(&mut self.group) {
            let mut values = Vec::new();
            for record in versions.iter().map(|at| arena.record(*at)) {
                let value = self.found.remove(&record.rev());
                let is_missing = self.missing.remove(&value_id(record.rev())).is_some();
                assert_eq!(value.is_none(), is_missing, "no value is dropped without a report");
                report.missing += usize::from(is_missing);
                if is_missing && report.named.len() < NAMED_VALUES_MAX {
                    report.named.push((Bytes::copy_from_slice(record.key()), record.main()));
                }
                values.push((record.rev(), value));
            }
            let found = values.iter().filter(|(_, value)| value.is_some()).count();
            // A remnant has only values that an earlier attempt missed. If all are still missing,
            // rewriting it would change nothing.
            let is_unchanged = run.is_remnant() && found == 0 && !values.is_empty();
            if !is_unchanged {
                self.rewritten.push(arena.values.rewrite_run(run, &values)?);
                report.moved += found;
            }
        }
        assert!(self.found.is_empty() && self.missing.is_empty(), "every value belongs to a run");
        Ok(())
    }
}
