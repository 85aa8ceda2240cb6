//! One pass over the damaged files of a frozen state, one file at a time. Most of its steps wait
//! for the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{NodeId, mutant};
use synod_values::{DamagedRun, Extent, Reader, RepairSize, Rewritten};

use super::message::{ValueId, value_id};
use crate::arena::{RecordRef, Rev};
use crate::copier::Copier;
use crate::error::OpError;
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
    /// Whether a file was left as it is, or in part, because the volume has no room for its values.
    pub lacks_room: bool,
    /// Why the attempt ended early.
    pub failure: Option<io::Error>,
}

impl RepairReport {
    fn add_missing(&mut self, key: &[u8], revision: i64) {
        self.missing += 1;
        if self.named.len() < NAMED_VALUES_MAX {
            self.named.push((Bytes::copy_from_slice(key), revision));
        }
    }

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

/// A damaged run, and the versions whose values it holds, by ascending revision.
type RunVersions = (DamagedRun, Vec<RecordRef>);

/// What an attempt has left to do for one damaged file.
#[derive(Debug, Default)]
struct DamagedFile {
    /// The runs for later groups.
    runs: VecDeque<RunVersions>,
    /// Whether the file may have damage that no attempt has repaired. Otherwise its values only
    /// wait for their turn to move. `None` before its first group.
    is_suspect: Option<bool>,
    /// Whether a value of an earlier group stays in the file.
    is_pinned: bool,
}

/// A value that its file has lost.
#[derive(Debug)]
struct DamagedValue {
    at: RecordRef,
    /// A copy that matches the version's checksum.
    copy: Option<Bytes>,
    /// Whether a peer has supplied the copy. Any other copy may be the last one.
    is_on_peer: bool,
    /// Whether the store has compacted the version since the attempt began.
    is_obsolete: bool,
}

/// An attempt to repair all damaged files. A *group* is the runs of one file, or as many of them as
/// fit into memory. For each group, the attempt [examines](Attempt::read_group) what is lost,
/// [accepts](Attempt::accept) copies from peers, and [writes](Attempt::finish_group) as much as the
/// volume has room for.
#[derive(Debug)]
pub(super) struct Attempt {
    view: Arc<View>,
    /// Counts the attempts since one has last changed anything, from 1.
    number: u64,
    /// The files that are not finished, with the file of `group` first; `None` until the first
    /// group is read.
    files: Option<VecDeque<DamagedFile>>,
    group: Vec<RunVersions>,
    /// The values that the runs of `group` have lost.
    damaged: BTreeMap<ValueId, DamagedValue>,
    /// See [`RepairSize::unfreed`].
    unfreed_bytes: u64,
    /// The new runs of the last group, until the store takes them.
    pub(super) rewritten: Vec<Rewritten>,
    /// The values of the last group that are still damaged, with the copies that were not written.
    pub(super) unrepaired: Vec<(Rev, Option<Bytes>)>,
    /// Whether a value was found only in memory, where a restart would not find it again.
    pub(super) has_used_cache: bool,
    /// Of the groups whose damaged values were left for lack of room, the bytes of the smallest.
    deferred_bytes: Option<u64>,
    /// Whether the volume had room for that group when the last file was finished.
    has_room_again: bool,
    /// Whether this is the second pass.
    is_repeated: bool,
    pub(super) report: RepairReport,
}

impl Attempt {
    pub(super) fn new(view: View, number: u64) -> Attempt {
        Attempt {
            unfreed_bytes: 0,
            view: Arc::new(view),
            number,
            files: None,
            group: Vec::new(),
            damaged: BTreeMap::new(),
            rewritten: Vec::new(),
            unrepaired: Vec::new(),
            has_used_cache: false,
            deferred_bytes: None,
            has_room_again: false,
            is_repeated: false,
            report: RepairReport::default(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.report.failure.is_some() || self.files.as_ref().is_some_and(VecDeque::is_empty)
    }

    /// Whether the log may have this member's only copy of a value that the attempt has left for
    /// lack of room, and may yet write.
    pub(super) fn needs_log(&self) -> bool {
        !self.is_over() && (self.is_repeated || self.deferred_bytes.is_some())
    }

    /// Begins a second pass over `view`, if values that were left for lack of room fit by now.
    /// Otherwise the snapshot after the attempt would drop the log before they are written.
    pub(super) fn repeat_if_room_has_returned(&mut self, view: &View) {
        if !self.has_room_again || self.is_repeated {
            return;
        }
        let RepairReport { moved, silent, .. } = std::mem::take(&mut self.report);
        let report = RepairReport { moved, silent, ..RepairReport::default() };
        let has_used_cache = self.has_used_cache;
        *self =
            Attempt { report, has_used_cache, is_repeated: true, ..Attempt::new(view.clone(), 1) };
    }

    /// Continues with a file that has one of these values, unless a file is partly done. All later
    /// writes wait for such a value, and the other files may take long.
    pub(super) fn prefer(&mut self, awaited: &BTreeSet<Rev>) {
        let Some(files) = &mut self.files else { return };
        if awaited.is_empty() || files.front().is_none_or(|file| file.is_suspect.is_some()) {
            return;
        }
        let rev_of = |at: &RecordRef| self.view.arena.record(*at).rev();
        let is_awaited = |(_, versions): &RunVersions| {
            let (Some(first), Some(last)) = (versions.first(), versions.last()) else {
                return false;
            };
            awaited.range(rev_of(first)..=rev_of(last)).next().is_some()
        };
        if let Some(place) = files.iter().position(|file| file.runs.iter().any(is_awaited)) {
            files.make_contiguous()[..=place].rotate_right(1);
        }
    }

    /// Begins the next group, and finds out which of its values are lost.
    pub(super) fn read_group(&mut self) {
        assert!(self.group.is_empty() && self.rewritten.is_empty(), "the previous group is done");
        let arena = &self.view.arena;
        if let (None, Some(files)) = (&self.files, arena.values.files()) {
            files.empty_replaced();
            self.unfreed_bytes = arena.values.unfreed_bytes();
        }
        let files = self.files.get_or_insert_with(|| damaged_files(&self.view));
        let Some(DamagedFile { runs, is_suspect, .. }) = files.front_mut() else { return };
        let is_suspect = *is_suspect.get_or_insert_with(|| {
            runs[0].0.take_suspicion() || runs.iter().any(|(run, _)| !run.is_remnant())
        });
        let mut bytes = 0;
        while bytes < GROUP_BYTES_MAX
            && let Some((run, versions)) = runs.pop_front()
        {
            bytes += run.bytes();
            self.group.push((run, versions));
        }
        if !is_suspect {
            return;
        }
        let mut from_file = Copier::waiting(Reader::salvaging());
        for (run, versions) in &mut self.group {
            arena.values.examine(run);
            for at in versions {
                let record = arena.record(*at);
                let place = arena.values.find(record.rev());
                let read = from_file.value(&record, &place);
                if read.is_some() && !run.has_lost(record.rev()) {
                    continue;
                }
                // An open file or a cache may still have what the disk has lost.
                let copy = read.or_else(|| Copier::default().value(&record, &place));
                self.has_used_cache |= copy.is_some();
                let value = DamagedValue { at: *at, copy, is_on_peer: false, is_obsolete: false };
                self.damaged.insert(value_id(record.rev()), value);
            }
        }
    }

    /// Stops asking for the group's values that `newest` has compacted during the attempt. The peers
    /// have compacted them too, so each of them would search its files in vain, for every group.
    pub(super) fn skip_compacted(&mut self, newest: &View) {
        if newest.compacted <= self.view.compacted {
            return;
        }
        for value in self.damaged.values_mut() {
            let record = self.view.arena.record(value.at);
            value.is_obsolete = is_compacted(newest, record.key(), record.main());
        }
    }

    /// The revisions of the next values above `after` that no peer has supplied, for one request.
    pub(super) fn wanted_after(&self, after: ValueId) -> Vec<ValueId> {
        let later = self.damaged.range((Bound::Excluded(after), Bound::Unbounded));
        let wanted = later.filter(|(_, value)| !value.is_on_peer && !value.is_obsolete);
        wanted.map(|(id, _)| *id).take(REQUESTED_VALUES_MAX).collect()
    }

    /// Takes a peer's copy if it is wanted and matches the checksum. Returns whether it was taken.
    pub(super) fn accept(&mut self, id: ValueId, copy: &[u8]) -> bool {
        let Some(value) = self.damaged.get_mut(&id) else { return false };
        if value.is_on_peer || !self.view.arena.record(value.at).has_value(copy) {
            return false;
        }
        value.copy = Some(Bytes::copy_from_slice(copy));
        value.is_on_peer = true;
        true
    }

    /// Looks for the rest of the group in this member's other files, and writes what fits.
    pub(super) fn finish_group(&mut self) {
        let Some(mut file) = self.files.as_mut().and_then(VecDeque::pop_front) else { return };
        self.report.failure = self.search().and_then(|()| self.write(&mut file)).err();
        for (_, value) in std::mem::take(&mut self.damaged) {
            // After a failure, a value without a copy may not have been searched for.
            if value.copy.is_some() || self.report.failure.is_none() {
                self.unrepaired.push((self.view.arena.record(value.at).rev(), value.copy));
            }
        }
        if !file.runs.is_empty() {
            self.files.get_or_insert_default().push_front(file);
        }
        if let Some(bytes) = self.deferred_bytes
            && self.is_over()
            && self.report.failure.is_none()
        {
            let files = self.view.arena.values.files().expect("a run is in a file");
            self.has_room_again = files.has_room_for_copies(bytes);
        }
    }

    fn missing(&self) -> impl Iterator<Item = &DamagedValue> + Clone {
        self.damaged.values().filter(|value| value.copy.is_none())
    }

    /// Looks for the missing values in this member's other files of values, in their keys' other
    /// versions, and in its log and snapshots.
    fn search(&mut self) -> io::Result<()> {
        // Whatever happens next, the next attempt must not take the file for examined.
        if !self.damaged.is_empty() {
            self.group[0].0.suspect_file();
        }
        mutant!(RepairSkipsOwnFiles => return Ok(()));
        if self.missing().next().is_none() {
            return Ok(());
        }
        let view = self.view.clone();
        let View { arena, index, .. } = &*view;
        arena.values.scan_spare_files(|rev, copy| {
            if let Some(value) = self.damaged.get_mut(&value_id(rev))
                && value.copy.is_none()
                && arena.record(value.at).has_value(copy)
            {
                value.copy = Some(Bytes::copy_from_slice(copy));
            }
        })?;
        // An earlier attempt has searched the log for the values of a remnant. Another search helps
        // only if a read error was temporary, so only attempts 2, 4, 8 and so on repeat it.
        let was_searched = self.group.iter().all(|(run, _)| run.is_remnant());
        if was_searched && !self.number.is_power_of_two() {
            return Ok(());
        }
        let stubs = || self.missing().map(|value| arena.record(value.at));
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
        for (rev, copy) in search.finish() {
            let value = self.damaged.get_mut(&value_id(rev)).expect("only these are searched for");
            assert!(arena.record(value.at).has_value(&copy), "the search checks what it finds");
            value.copy = Some(Bytes::copy_from_slice(&copy));
        }
        Ok(())
    }

    /// The room that the rest of `file` needs, from this group on.
    fn size(&self, file: &DamagedFile) -> RepairSize {
        let mut later_runs = self.files.iter().flatten().flat_map(|file| &file.runs);
        let mut size = RepairSize {
            needed: 0,
            damaged: 0,
            frees_file: !file.is_pinned && self.missing().next().is_none(),
            unfreed: self.unfreed_bytes,
            is_snapshot_delayed: later_runs.any(|(run, _)| !run.is_remnant()),
        };
        for (run, versions) in self.group.iter().chain(&file.runs) {
            let records = || versions.iter().map(|at| self.view.arena.record(*at));
            size.needed += run.stored_bytes(records().map(|record| record.value_len()));
            let copies = records()
                .filter_map(|record| self.damaged.get(&value_id(record.rev()))?.copy.as_ref());
            size.damaged += run.stored_bytes(copies.map(Bytes::len));
        }
        size
    }

    /// Writes as much of the group to new files as the volume has room for, and removes those
    /// values from `damaged`. Adds the values without a copy to the report.
    fn write(&mut self, file: &mut DamagedFile) -> io::Result<()> {
        let size = self.size(file);
        let arena = &self.view.arena;
        let extent = arena.values.files().expect("a run is in a file").plan_repair(size);
        // A file that only waits for the repair or the deletion of another one needs no operator.
        let has_its_turn = size.unfreed == 0 && !size.is_snapshot_delayed;
        let is_stuck = extent < Extent::WholeFile && size.frees_file && has_its_turn;
        self.report.lacks_room |= is_stuck || extent == Extent::LastCopies;
        if extent == Extent::LastCopies {
            self.deferred_bytes = Some(size.damaged.min(self.deferred_bytes.unwrap_or(u64::MAX)));
        }
        mutant!(RepairForgetsDeferred => self.deferred_bytes = None);
        let (_, file_bytes) = self.group[0].0.file();
        let mut from_file = Copier::waiting(Reader::salvaging());
        for (run, versions) in std::mem::take(&mut self.group) {
            let mut values = Vec::new();
            for record in versions.iter().map(|at| arena.record(*at)) {
                let value = match self.damaged.get(&value_id(record.rev())) {
                    Some(DamagedValue { copy: None, .. }) => {
                        self.report.add_missing(record.key(), record.main());
                        None
                    }
                    Some(value) if value.is_on_peer && extent == Extent::LastCopies => None,
                    Some(value) => value.copy.clone(),
                    None if extent < Extent::WholeFile => None,
                    None => {
                        let read = from_file.value(&record, &arena.values.find(record.rev()));
                        Some(read.ok_or(OpError::Unreadable)?)
                    }
                };
                values.push((record.rev(), value));
            }
            let written = || values.iter().filter(|(_, value)| value.is_some());
            let count = written().count();
            file.is_pinned |= count < values.len();
            let is_unchanged = run.is_remnant() && count == 0 && !values.is_empty();
            if !is_unchanged {
                self.rewritten.push(arena.values.rewrite_run(run, &values)?);
                self.report.moved += count;
            }
            for (rev, _) in written() {
                self.damaged.remove(&value_id(*rev));
            }
        }
        if file.runs.is_empty() && !file.is_pinned {
            self.unfreed_bytes += file_bytes;
        }
        Ok(())
    }
}

/// The damaged files of a state, the oldest first.
fn damaged_files(view: &View) -> VecDeque<DamagedFile> {
    let stubs = view.stubs().map(|(at, record)| (record.rev(), at));
    let mut files: BTreeMap<u64, DamagedFile> = BTreeMap::new();
    for (run, mut versions) in view.arena.values.damaged_runs(stubs) {
        versions.sort_by_cached_key(|at| view.arena.record(*at).rev());
        let (number, _) = run.file();
        files.entry(number).or_default().runs.push_back((run, versions));
    }
    files.into_values().collect()
}
