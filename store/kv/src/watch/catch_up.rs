//! Catches lagging watchers up from the history.
//!
//! One pass takes the watchers that lag most, walks the history once from the first revision that
//! any of them misses, and queues the matching events for each. A pass ends after
//! [`PASS_REVISIONS_MAX`] revisions, or when its budget of versions or of bytes is used up, but
//! always at the end of a revision. So the work of one call is bounded, and a watcher that lags by
//! a million revisions catches up in many passes, with other work in between. Within a very large
//! revision, a pass is suspended, and the next call continues it. A pass stops before a revision
//! whose tombstones are not written yet.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use synod_core::mutant;

use super::event::{Batcher, Queued};
use super::room::Room;
use super::spans::GroupId;
use super::stream::WatcherId;
use super::{Hub, WatchOutput};
use crate::arena::{Record, RecordRef, Rev};
use crate::mutants::Mutant;
use crate::view::View;

/// Revisions that a lagging watcher gets at a time: as many as one response may hold.
const PASS_REVISIONS_MAX: usize = 1000;

/// Lagging watchers that catch up at a time.
const PASS_WATCHERS_MAX: usize = 1024;

/// Bytes of events for lagging watchers that are encoded at a time.
const PASS_BYTES_MAX: usize = 1 << 20;

/// Bytes of events of one revision that are encoded at a time.
const REVISION_BYTES_MAX: usize = 4 << 20;

/// Watchers of one group that start at the same revision and share a batch.
#[derive(Debug)]
struct SharedBatch {
    /// The first revision that these watchers miss.
    next: i64,
    batcher: Batcher,
    watchers: Vec<WatcherId>,
    /// Whether this is the batch of the watcher that lags most. It is never postponed, so that every
    /// pass makes progress.
    is_first: bool,
}

/// The watchers of a pass, by group.
type BatchesByGroup = HashMap<GroupId, Vec<SharedBatch>, FixedState>;

/// A pass in progress.
#[derive(Debug)]
pub(super) struct Pass {
    batches: BatchesByGroup,
    /// The first revision that any watcher of the pass misses.
    from: i64,
    /// The compacted revision as the watchers of the pass see it; see `compacted_for`.
    compacted: i64,
    /// The bytes of events in all batches.
    bytes: usize,
    /// The bytes of events in the largest batch.
    largest: usize,
    /// Where a suspended pass continues. No record moves meanwhile: see [`Hub::pins_history`].
    resume_at: Option<HistoryPosition>,
}

/// A version in the history.
#[derive(Clone, Copy, Debug)]
struct HistoryPosition {
    rev: Rev,
    /// The offset of its record in its chunk.
    offset: usize,
}

/// How a walk over the history has ended.
enum WalkOutcome {
    /// The batches hold all events up to the revision `reached`.
    Complete { versions_read: usize, reached: i64 },
    /// The batches end within a large revision, so they cannot be queued yet.
    Suspended(HistoryPosition),
}

impl Hub {
    /// See [`Store::limit_keys_at_once`](crate::Store::limit_keys_at_once).
    pub(crate) fn limit_versions_at_once(&mut self, versions: usize) {
        self.versions_at_once = versions;
    }

    /// Sends events to lagging watchers, reading about `budget` versions; returns true if some
    /// still lag.
    pub(crate) fn catch_up(&mut self, view: &View, budget: usize) -> bool {
        self.wake_starved();
        let mut left = budget.max(1);
        while left > 0 {
            let Some(versions_read) = self.pass(view, left) else { break };
            left = left.saturating_sub(versions_read.max(1));
        }
        !self.lagging.is_empty()
    }

    /// Begins or continues a pass, and returns the number of versions read. Returns `None` if no
    /// watcher can be served now, or if the pass was suspended.
    fn pass(&mut self, view: &View, budget: usize) -> Option<usize> {
        if self.lagging.is_empty() {
            // If a pass is suspended, all its watchers have been canceled.
            self.suspended = None;
            return None;
        }
        let mut pass = match self.suspended.take() {
            Some(pass) => pass,
            None => {
                let (from, first) = self.first_servable(view)?;
                let compacted = self.compacted_for(view, first);
                if from < compacted {
                    // Events that the watcher misses are compacted. As in etcd, it is canceled, and
                    // never skips them.
                    let compact_revision = view.compacted;
                    self.cancel_with(first, |watch_id| WatchOutput::Compacted {
                        watch_id,
                        compact_revision,
                    });
                    return Some(1);
                }
                Pass {
                    batches: self.choose_watchers(view, (from, first)),
                    from,
                    compacted,
                    bytes: 0,
                    largest: 0,
                    resume_at: None,
                }
            }
        };
        match self.walk(view, &mut pass, budget) {
            WalkOutcome::Complete { versions_read, reached } => {
                self.deliver(view, pass.batches, reached);
                Some(versions_read)
            }
            WalkOutcome::Suspended(position) => {
                pass.resume_at = Some(position);
                self.suspended = Some(pass);
                self.extend_hold();
                None
            }
        }
    }

    /// Queues the batches of a pass that has read the history up to the revision `reached`.
    fn deliver(&mut self, view: &View, batches: BatchesByGroup, reached: i64) {
        let mut batches: Vec<(GroupId, Vec<SharedBatch>)> = batches.into_iter().collect();
        batches.sort_unstable_by_key(|(group, _)| *group);
        for shared in batches.into_iter().flat_map(|(_, of_group)| of_group) {
            // The pass ended before the start of these watchers. Moving them back would repeat
            // events.
            if shared.next > reached {
                continue;
            }
            if shared.batcher.len() > self.batch_bytes_max {
                for id in shared.watchers {
                    // The watcher may have been canceled while the pass was suspended.
                    if self.watchers.contains_key(id) {
                        let revision = reached;
                        self.cancel_with(id, |watch_id| WatchOutput::TooLarge {
                            watch_id,
                            revision,
                        });
                    }
                }
                continue;
            }
            let next = reached + 1;
            mutant!(WatchTellsTwice => let next = repeating_next(view, shared.next, reached));
            mutant!(WatchSkips => let next = next + i64::from(reached < view.revision));
            // As in etcd, the header of a lagging watcher's response has the current revision.
            let room = self.room();
            let batch = if shared.batcher.is_empty() {
                None
            } else {
                Some(shared.batcher.finish(view.revision, &self.budget))
            };
            for id in shared.watchers {
                // The watcher may have been canceled while the pass was suspended.
                let still_lags = self.lagging.remove(&(shared.next, id));
                if still_lags {
                    self.bring_forward(view, id, batch.as_ref(), next, room);
                }
            }
        }
    }

    /// Finds the watcher that lags most, with its next revision. Skips watchers that wait for the
    /// tombstones of a deferred deletion.
    fn first_servable(&self, view: &View) -> Option<(i64, WatcherId)> {
        let mut first = *self.lagging.first()?;
        for deletion in &view.deletions {
            if deletion.rev.main == first.0 {
                // The default ID sorts after all others, so this skips every watcher at that
                // revision.
                first = *self.lagging.range((first.0, WatcherId::default())..).next()?;
            }
        }
        Some(first)
    }

    /// The compacted revision as a watcher sees it. A *held* watcher lags only because of a
    /// deferred deletion, so later compactions do not affect it; see `hold`.
    fn compacted_for(&self, view: &View, id: WatcherId) -> i64 {
        if self.watchers[id].is_held { self.hold.compacted } else { view.compacted }
    }

    /// Chooses the watchers of a pass: the lagging ones from `first` on that see the same compacted
    /// revision as `first`.
    fn choose_watchers(&self, view: &View, first: (i64, WatcherId)) -> BatchesByGroup {
        let mut batches = BatchesByGroup::default();
        let compacted = self.compacted_for(view, first.1);
        let taken = self.lagging.range(first..).take(PASS_WATCHERS_MAX);
        for (next, id) in taken.filter(|(_, id)| self.compacted_for(view, *id) == compacted) {
            let of_group = batches.entry(self.watchers[*id].group).or_default();
            // The list is sorted, so equal starts are adjacent.
            match of_group.last_mut() {
                Some(shared) if shared.next == *next => shared.watchers.push(*id),
                _ => of_group.push(SharedBatch {
                    next: *next,
                    batcher: Batcher::default(),
                    watchers: vec![*id],
                    is_first: *id == first.1,
                }),
            }
        }
        batches
    }

    /// Reads about `budget` versions of the history, and adds their events to the batches of a
    /// pass.
    fn walk(&self, view: &View, pass: &mut Pass, budget: usize) -> WalkOutcome {
        let from = pass.from;
        let until = last_complete_revision(view, from);
        let mut start = HistoryPosition { rev: Rev { main: from, sub: 0 }, offset: 0 };
        let mut current = from - 1;
        let mut revisions = 0;
        if let Some(position) = pass.resume_at {
            start = position;
            current = position.rev.main;
            // The batches are large already, so the pass ends with this revision.
            revisions = PASS_REVISIONS_MAX;
        }
        let mut reached = until;
        let mut versions_read = 0;
        let mut versions_of_current = 0;
        let mut encoded_bytes = 0;
        // While memory is short, a batch must not be much larger than the queue that it is for.
        let queue_bytes = self.room().queue_bytes;
        let largest_max = if queue_bytes < self.queue_bytes_max { queue_bytes } else { usize::MAX };

        let history = view.arena.history_at(start.rev, start.offset);
        for (at, record) in history.skip_while(|(_, record)| record.main() < from) {
            let main = record.main();
            if main > until {
                break;
            }
            let is_over_budget = versions_read >= budget;
            if main != current {
                // A pass ends only between revisions, because etcd promises that the events of one
                // revision arrive together. It takes at least one, so that it makes progress.
                let is_full = is_over_budget
                    || revisions == PASS_REVISIONS_MAX
                    || encoded_bytes >= PASS_BYTES_MAX
                    || pass.largest >= largest_max;
                if is_full && revisions > 0 {
                    reached = current;
                    break;
                }
                current = main;
                revisions += 1;
                versions_of_current = 0;
            } else {
                // One revision can have millions of events, which would stall the event loop.
                let has_read_enough =
                    is_over_budget && versions_of_current >= self.versions_at_once.max(1);
                if has_read_enough || encoded_bytes >= REVISION_BYTES_MAX {
                    let offset = at.offset() as usize;
                    return WalkOutcome::Suspended(HistoryPosition { rev: record.rev(), offset });
                }
            }
            mutant!(WatchTearsRevisions => if is_over_budget { reached = current; break });
            versions_read += 1;
            versions_of_current += 1;
            if is_kept(view, pass.compacted, at, &record) {
                encoded_bytes += self.add_event(view, pass, &record, main);
            }
        }
        WalkOutcome::Complete { versions_read, reached }
    }

    /// Adds the event of a record of the revision `main` to each batch whose watchers miss it.
    /// Returns the bytes added.
    #[inline]
    fn add_event(&self, view: &View, pass: &mut Pass, record: &Record<'_>, main: i64) -> usize {
        let mut added = 0;
        self.spans.matching(record.key(), |group| {
            let Some(of_group) = pass.batches.get_mut(&group) else { return };
            let key = &self.groups[&group].key;
            if !key.wants(record.tombstone) {
                return;
            }
            // Each batch has its own copy of an event, so a thousand of them may not fit into the
            // memory. The watchers of a postponed batch still lag, and a later pass serves them.
            if pass.bytes > self.batch_bytes_max {
                for postponed in of_group.extract_if(.., |shared| !shared.is_first) {
                    pass.bytes -= postponed.batcher.len();
                }
            }
            for shared in of_group.iter_mut().filter(|shared| shared.next <= main) {
                let length = shared.batcher.len();
                // `deliver` cancels the watchers of this batch.
                if length > self.batch_bytes_max {
                    continue;
                }
                let before = if key.prev_kv { view.before(record, pass.compacted) } else { None };
                shared.batcher.push(&view.arena, record, before);
                added += shared.batcher.len() - length;
                pass.bytes += shared.batcher.len() - length;
                pass.largest = pass.largest.max(shared.batcher.len());
            }
        });
        added
    }

    /// Queues a watcher's missed events, and moves it to the revision `next`. If its stream is
    /// full, it keeps its revision, and a later pass encodes the events again.
    fn bring_forward(
        &mut self,
        view: &View,
        id: WatcherId,
        batch: Option<&Queued>,
        next: i64,
        room: Room,
    ) {
        if let Some(batch) = batch {
            let is_queued = self.try_queue_events(id, batch, next, room);
            if !is_queued {
                self.park(id, batch);
                return;
            }
        }
        self.watchers.get_mut(id).expect("a known watcher").next = next;
        if next > self.hold.until {
            self.release(id);
        }
        if next > view.revision {
            self.sync(id);
        } else {
            self.start_lagging(id);
        }
    }
}

/// The defect of [`Mutant::WatchTellsTwice`]: the next pass begins with the last revision of this
/// one.
fn repeating_next(view: &View, from: i64, reached: i64) -> i64 {
    if reached < view.revision { reached.max(from + 1) } else { reached + 1 }
}

/// The revision up to which the history from `from` on has all its tombstones. Reading further
/// would skip the events of a deferred deletion.
fn last_complete_revision(view: &View, from: i64) -> i64 {
    match view.deletions.iter().find(|deletion| deletion.rev.main >= from) {
        Some(deletion) => deletion.rev.main - 1,
        None => view.revision,
    }
}

/// Whether a version of the history is kept. At the compacted revision itself, memory may still
/// hold removed versions, which must make no difference.
fn is_kept(view: &View, compacted: i64, at: RecordRef, record: &Record<'_>) -> bool {
    let main = record.main();
    if main > compacted {
        return true;
    }
    // As in etcd, a watch from the compacted revision also reports that revision's deletions.
    mutant!(WatchLosesDeletion => if record.tombstone && main == compacted { return false });
    let Some(slot) = view.index.get(&view.arena, record.key()) else { return false };
    slot.version_at(&view.arena, compacted) == Some(at)
}
