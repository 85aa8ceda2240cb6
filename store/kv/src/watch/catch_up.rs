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

use super::event::{Batcher, Queued};
use super::spans::GroupId;
use super::stream::WatcherId;
use super::{Hub, State, WatchOutput};
use crate::arena::{At, Record, Rev};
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
struct Share {
    next: i64,
    batcher: Batcher,
    watchers: Vec<WatcherId>,
}

/// A pass in progress.
#[derive(Debug)]
pub(super) struct Pass {
    shares: HashMap<GroupId, Vec<Share>, FixedState>,
    /// The first revision that any of its watchers misses.
    from: i64,
    /// The compacted revision as its watchers see it.
    compacted: i64,
    /// The next version of a suspended pass, and its offset in its chunk.
    next: Option<(Rev, usize)>,
}

impl Hub {
    /// See [`Store::limit_keys_at_once`](crate::Store::limit_keys_at_once).
    pub(crate) fn limit_versions_at_once(&mut self, versions: usize) {
        self.versions_at_once = versions;
    }

    /// Sends events to lagging watchers, reading about `budget` versions; returns true if some
    /// still lag.
    pub(crate) fn catch_up(&mut self, view: &View, budget: usize) -> bool {
        let mut left = budget.max(1);
        while left > 0
            && let Some(looked) = self.pass(view, left)
        {
            left = left.saturating_sub(looked.max(1));
        }
        !self.lagging.is_empty()
    }

    /// Begins or continues a pass; returns the number of versions read, or `None` if this call is
    /// to do no more.
    fn pass(&mut self, view: &View, budget: usize) -> Option<usize> {
        let mut pass = match self.suspended.take().filter(|_| self.is_lagging()) {
            Some(pass) => pass,
            None => {
                let (from, first) = self.first_servable(view)?;
                let compacted = self.compacted_for(view, first);
                if from < compacted {
                    self.overtaken(first, view.compacted);
                    return Some(1);
                }
                Pass { shares: self.shares(view, (from, first)), from, compacted, next: None }
            }
        };
        let Some((looked, reached)) = self.walk(view, &mut pass, budget) else {
            self.suspended = Some(pass);
            self.extend_hold();
            return None;
        };
        let mut shares: Vec<(GroupId, Vec<Share>)> = pass.shares.into_iter().collect();
        shares.sort_unstable_by_key(|(group, _)| *group);
        for share in shares.into_iter().flat_map(|(_, of_group)| of_group) {
            if share.next > reached {
                continue;
            }
            let batch = (!share.batcher.is_empty()).then(|| share.batcher.finish(view.revision));
            for id in share.watchers {
                if !self.lagging.remove(&(share.next, id)) {
                    // It was canceled while the pass was suspended.
                    continue;
                }
                let further = reached < view.revision;
                let next = match () {
                    () if further && Mutant::WatchTellsTwice.is_on() => reached.max(share.next + 1),
                    () if further && Mutant::WatchSkips.is_on() => reached + 2,
                    () => reached + 1,
                };
                self.bring_forward(view, id, batch.as_ref(), next);
            }
        }
        Some(looked)
    }

    /// The watcher that lags most, among those whose next revision has all its tombstones.
    fn first_servable(&self, view: &View) -> Option<(i64, WatcherId)> {
        let mut first = *self.lagging.first()?;
        for deletion in &view.deletions {
            if deletion.rev.main == first.0 {
                // The null ID sorts after all others.
                first = *self.lagging.range((first.0, WatcherId::default())..).next()?;
            }
        }
        Some(first)
    }

    fn compacted_for(&self, view: &View, id: WatcherId) -> i64 {
        if self.watchers[id].is_held { self.hold.compacted } else { view.compacted }
    }

    /// The lagging watchers from `first` on that see the same history as it does.
    fn shares(
        &self,
        view: &View,
        first: (i64, WatcherId),
    ) -> HashMap<GroupId, Vec<Share>, FixedState> {
        let mut shares: HashMap<GroupId, Vec<Share>, FixedState> = HashMap::default();
        let compacted = self.compacted_for(view, first.1);
        let taken = self.lagging.range(first..).take(PASS_WATCHERS_MAX);
        for (next, id) in taken.filter(|(_, id)| self.compacted_for(view, *id) == compacted) {
            let of_group = shares.entry(self.watchers[*id].group).or_default();
            // The list is sorted, so equal starts are adjacent.
            match of_group.last_mut() {
                Some(share) if share.next == *next => share.watchers.push(*id),
                _ => of_group.push(Share {
                    next: *next,
                    batcher: Batcher::default(),
                    watchers: vec![*id],
                }),
            }
        }
        shares
    }

    /// Walks the history, and adds matching events to every batch; returns the number of versions
    /// read and the last complete revision, or `None` if the pass is suspended.
    fn walk(&self, view: &View, pass: &mut Pass, budget: usize) -> Option<(usize, i64)> {
        let Pass { shares, from, compacted, next } = pass;
        let (from, compacted) = (*from, *compacted);
        let incomplete =
            view.deletions.iter().map(|deletion| deletion.rev.main).find(|main| *main >= from);
        let until = incomplete.map_or(view.revision, |main| main - 1);
        let (start, offset) = next.unwrap_or((Rev { main: from, sub: 0 }, 0));
        // A pass that was suspended ends with its revision.
        let (mut revisions, mut current) =
            if next.is_some() { (PASS_REVISIONS_MAX, start.main) } else { (0, from - 1) };
        let (mut looked, mut encoded, mut of_revision) = (0, 0, 0);
        for (at, record) in
            view.arena.history_at(start, offset).skip_while(|(_, record)| record.main() < from)
        {
            let main = record.main();
            if main > until {
                break;
            }
            if main != current {
                if revisions == PASS_REVISIONS_MAX
                    || (revisions > 0 && (looked >= budget || encoded >= PASS_BYTES_MAX))
                {
                    return Some((looked, current));
                }
                (current, revisions, of_revision) = (main, revisions + 1, 0);
            } else if (looked >= budget && of_revision >= self.versions_at_once.max(1))
                || encoded >= REVISION_BYTES_MAX
            {
                *next = Some((record.rev(), at.offset() as usize));
                return None;
            }
            if looked >= budget && Mutant::WatchTearsRevisions.is_on() {
                return Some((looked, current));
            }
            (looked, of_revision) = (looked + 1, of_revision + 1);
            if !is_kept(view, compacted, at, &record) {
                continue;
            }
            self.spans.matching(record.key(), |group| {
                let Some(of_group) = shares.get_mut(&group) else { return };
                let key = &self.groups[&group].key;
                if !key.wants(record.tombstone) {
                    return;
                }
                for share in of_group.iter_mut().filter(|share| share.next <= main) {
                    let before = if key.prev_kv { view.before(&record, compacted) } else { None };
                    let length = share.batcher.len();
                    share.batcher.push(&view.arena, &record, before);
                    encoded += share.batcher.len() - length;
                }
            });
        }
        Some((looked, until))
    }

    /// Queues the missed events of a watcher and updates its state.
    fn bring_forward(&mut self, view: &View, id: WatcherId, batch: Option<&Queued>, next: i64) {
        if let Some(batch) = batch
            && !self.offer(id, batch, next)
        {
            return self.park(id);
        }
        self.watchers.get_mut(id).expect("a known watcher").next = next;
        if next > self.hold.until {
            self.release(id);
        }
        if next > view.revision {
            self.sync(id);
        } else {
            self.watchers.get_mut(id).expect("a known watcher").state = State::Lagging;
            self.lagging.insert((next, id));
        }
    }

    /// Cancels a watcher whose next revision is compacted.
    fn overtaken(&mut self, id: WatcherId, compact_revision: i64) {
        let watcher = &self.watchers[id];
        let (stream, watch_id) = (watcher.stream, watcher.watch_id);
        self.streams
            .get_mut(stream)
            .expect("a watcher's stream is open")
            .watchers
            .remove(&watch_id);
        self.forget(id);
        self.say(stream, WatchOutput::Compacted { watch_id, compact_revision });
    }
}

/// Whether a version of the history is kept. At the compacted revision itself, memory may still
/// hold removed versions, which must make no difference.
fn is_kept(view: &View, compacted: i64, at: At, record: &Record<'_>) -> bool {
    if record.tombstone && record.main() == compacted && Mutant::WatchLosesDeletion.is_on() {
        return false;
    }
    record.main() > compacted
        || view
            .index
            .get(&view.arena, record.key())
            .is_some_and(|slot| slot.version_at(&view.arena, compacted) == Some(at))
}
