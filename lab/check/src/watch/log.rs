//! Compares the watch streams with the log of the store: each stream must be a slice of it.
//!
//! The log comes from replaying the requests in the order of their revisions. Requests of unknown
//! outcome and expiries of leases allow several logs. So the streams are compared after each
//! revision, and a mismatch makes the replay try another log.

use std::ops::RangeInclusive;

use hashbrown::HashMap;

use super::record::{Record, events};
use crate::budget::Budget;
use crate::etcd::{Change, Previous, ResponseKind, WatchEvent, WatchStream};
use crate::history::{History, Key};
use crate::linearizable::revisions::{self, Watching};
use crate::model::store::{Names, Origin, Slot, Store, agrees};
use crate::verdict::{Exhausted, Limit, Verdict};

/// The guarantees that need the log. The others follow from each stream alone.
pub(super) const GUARANTEES: [&str; 5] =
    ["reliable", "resumable", "bookmarkable", "previous", "created"];

/// The verdict on each of `guarantees`.
pub(super) fn check(
    history: &History,
    record: &Record<'_>,
    guarantees: &[&str],
    budget: &Budget<'_>,
) -> Vec<Verdict> {
    let streams = Streams::of(history, record);
    let all = streams.replay(guarantees, budget);
    if all.decided() != Some(false) {
        return vec![all; guarantees.len()];
    }
    if streams.replay(&[], budget).decided() != Some(true) {
        let progress = "no log of the store was found that explains the replies".to_string();
        let unknown = Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        return vec![unknown; guarantees.len()];
    }
    // One log must satisfy all of them, so each is judged together with those that hold before it.
    let mut holding = Vec::new();
    let mut verdicts = Vec::new();
    for &guarantee in guarantees {
        holding.push(guarantee);
        let verdict = streams.replay(&holding, budget);
        if verdict.decided() != Some(true) {
            holding.pop();
        }
        verdicts.push(verdict);
    }
    verdicts
}

/// A stream with the revisions for which it claims to have every change.
struct Slice<'a> {
    stream: &'a WatchStream,
    revisions: RangeInclusive<i64>,
    /// The revisions from its first event to its last. It is empty, and lies before all revisions,
    /// if the stream has no event.
    delivered: RangeInclusive<i64>,
}

struct Streams<'a> {
    history: &'a History,
    record: &'a Record<'a>,
    slices: Vec<Slice<'a>>,
    /// The events of each revision, each with the index of its stream, ascending.
    events: HashMap<i64, Vec<(usize, &'a WatchEvent)>, foldhash::fast::FixedState>,
}

impl<'a> Streams<'a> {
    fn of(history: &'a History, record: &'a Record<'a>) -> Streams<'a> {
        let mut streams =
            Streams { history, record, slices: Vec::new(), events: HashMap::default() };
        for (index, stream) in history.watches.iter().enumerate() {
            for event in events(stream) {
                streams.events.entry(event.revision).or_default().push((index, event));
            }
            let first = events(stream).map(|event| event.revision).min();
            let last = events(stream).map(|event| event.revision).max().unwrap_or(0);
            let notified =
                stream.responses.iter().filter(|response| response.kind == ResponseKind::Progress);
            let notified =
                notified.map(|response| response.revision).filter(|&revision| revision > 0);
            // A stream "from now on" has begun by its first event or notification.
            let begun =
                notified.clone().map(|revision| revision.saturating_add(1)).chain(first).min();
            let start = if stream.revision > 0 { Some(stream.revision) } else { begun };
            let revisions = start.unwrap_or(i64::MAX)..=notified.fold(last, i64::max);
            streams.slices.push(Slice { stream, revisions, delivered: first.unwrap_or(1)..=last });
        }
        streams
    }

    /// Whether some log explains all replies, and gives the streams these guarantees.
    fn replay(&self, guarantees: &[&str], budget: &Budget<'_>) -> Verdict {
        let trusts_events = guarantees.contains(&"reliable");
        // A lease from before the history may expire unnoticed, and delete keys that nobody read.
        let is_fresh = revisions::origin(self.history) == Origin::Fresh;
        let mut last_revision = 0;
        for slice in &self.slices {
            if trusts_events {
                let explicable =
                    events(slice.stream).filter(|event| is_fresh || event.change != Change::Delete);
                last_revision =
                    explicable.map(|event| event.revision).fold(last_revision, i64::max);
            }
            if is_fresh
                && guarantees.contains(&"bookmarkable")
                && slice.revisions.end() > slice.delivered.end()
            {
                last_revision = last_revision.max(*slice.revisions.end());
            }
        }
        let mismatch = |names: &Names, store: &Store| self.mismatch(guarantees, names, store);
        let trusted = if trusts_events { &self.history.watches[..] } else { &[] };
        let watching = Watching { last_revision, mismatch: &mismatch };
        revisions::check_watches(self.history, trusted, &watching, budget)
    }

    /// How a stream differs from the changes of the store's current revision.
    fn mismatch(&self, guarantees: &[&str], names: &Names, store: &Store) -> Option<String> {
        let revision = store.revision;
        let changes = store.last_changes(names);
        let events = self.events.get(&revision).map_or(&[][..], Vec::as_slice);
        let blame = |index: usize, key: Key, problem: &str| {
            let WatchStream { client, line, .. } = self.slices[index].stream;
            let name = self.record.key_name(key);
            Some(format!(
                "stream of client {client}, line {line}: the change of {name} at revision {revision} {problem}"
            ))
        };
        for &(index, event) in events {
            let before =
                changes.iter().find(|(key, _)| *key == event.key).map(|(_, before)| *before);
            let after = store.slot(names, event.key);
            if let Some((guarantee, problem)) = self.problem(index, event, before, after)
                && guarantees.contains(&guarantee)
            {
                return blame(index, event.key, &problem);
            }
        }
        for (index, slice) in self.slices.iter().enumerate() {
            if !slice.revisions.contains(&revision) {
                continue;
            }
            let guarantee = if revision > *slice.delivered.end() {
                "bookmarkable"
            } else if revision < *slice.delivered.start() {
                "resumable"
            } else {
                "reliable"
            };
            let own = &events[events.partition_point(|(other, _)| *other < index)..];
            let own = own.iter().take_while(|(other, _)| *other == index);
            for &(key, before) in &changes {
                let has_changed = match (before, store.slot(names, key)) {
                    (_, Slot::Present(entry)) => entry.modified == revision,
                    (Slot::Present(_), Slot::Absent) => true,
                    // The key is from before the history, and may not have existed.
                    _ => false,
                };
                let is_owed = has_changed && self.record.is_watched(key, slice.stream);
                if is_owed
                    && guarantees.contains(&guarantee)
                    && !own.clone().any(|(_, event)| event.key == key)
                {
                    return blame(index, key, "is missing");
                }
            }
        }
        None
    }

    /// The first guarantee that an event violates, and how. `before` and `after` are the contents
    /// of its key around its revision; `before` is `None` if the key did not change.
    fn problem(
        &self,
        index: usize,
        event: &WatchEvent,
        before: Option<Slot>,
        after: Slot,
    ) -> Option<(&'static str, String)> {
        let has_happened = match (event.change, after) {
            (Change::Put(value), Slot::Present(entry)) => {
                entry.value == value && entry.modified == event.revision
            }
            (Change::Delete, Slot::Absent | Slot::Unknown) => true,
            (Change::Put(_) | Change::Delete, _) => false,
        };
        let Some(before) = before.filter(|_| has_happened) else {
            return Some(("reliable", "was reported, but no request made it".into()));
        };
        let creates = event.change != Change::Delete && before == Slot::Absent;
        if before != Slot::Unknown && event.created.is_some_and(|says| says != creates) {
            return Some(("created", format!("says that \"created\" is {}", !creates)));
        }
        let is_wanted = self.slices[index].stream.previous == Previous::Wanted;
        let problem = match (before, event.previous.as_ref()?) {
            (Slot::Present(entry), Some(pair)) => {
                format!("has a wrong previous value: {}", agrees(&entry, pair).err()?.0)
            }
            // The previous value is read from the revision before, which a compaction may discard.
            (Slot::Present(_), None) if is_wanted && event.revision > self.record.compacted_max => {
                "has no previous value, but the key existed".into()
            }
            (Slot::Absent, Some(_)) => "has a previous value, but the key did not exist".into(),
            (Slot::Present(_) | Slot::Absent, None) | (Slot::Unknown, _) => return None,
        };
        Some(("previous", problem))
    }
}
