//! What fills the store: live data, history and recent writes by key prefix.
//!
//! One pass over the index, which reads no values. The keys of a prefix are adjacent there, so only
//! one prefix of each level is open at a time, and a finished one is kept only if it is among the
//! top rows. The result is exact, and the memory does not depend on the number of prefixes.
//!
//! All levels compete for the same rows. A prefix includes its children and wins ties with them, so
//! the rows form a tree.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::AddAssign;

use bytes::Bytes;

use crate::interval::NO_END;
use crate::slot::Slot;
use crate::view::{REVISION_FIRST, View};
use crate::watch::prefix_end;

/// Bytes of a prefix in a usage report; a longer one is truncated.
pub const USAGE_PREFIX_BYTES_MAX: usize = 512;

/// The keys from a start up to, and without, an end; `None` for an open end.
pub type KeyRange = (Bytes, Option<Bytes>);

/// The part of a prefix that a report covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageScope {
    prefix: Bytes,
    ranges: Vec<KeyRange>,
    is_partial: bool,
}

impl UsageScope {
    /// All keys with a prefix.
    #[must_use]
    pub fn of(prefix: Bytes) -> UsageScope {
        let ranges = vec![(prefix.clone(), prefix_end(&prefix).map(Bytes::from))];
        UsageScope { prefix, ranges, is_partial: false }
    }

    /// The keys with a prefix that are in the ranges `allowed`, which must be disjoint and in
    /// order. `None` if no range overlaps the prefix.
    #[must_use]
    pub fn within(prefix: Bytes, allowed: &[KeyRange]) -> Option<UsageScope> {
        // No key is empty, so a permission for all keys starts at the zero byte.
        let from = prefix.clone().max(Bytes::from_static(b"\0"));
        let to = prefix_end(&prefix).map(Bytes::from);
        let mut ranges: Vec<KeyRange> = Vec::new();
        for (start, end) in allowed {
            let start = start.max(&from);
            let end = end.iter().chain(&to).min();
            if end.is_none_or(|end| start < end) {
                ranges.push((start.clone(), end.cloned()));
            }
        }
        let is_partial = ranges != [(from, to)];
        (!ranges.is_empty()).then_some(UsageScope { prefix, ranges, is_partial })
    }

    /// Whether some keys with the prefix are left out, if they exist.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }
}

/// What the largest prefixes are chosen by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageOrder {
    /// Bytes of live data and history.
    Size,
    /// Bytes of live data.
    Live,
    /// Bytes of history.
    History,
    /// The number of keys.
    Keys,
}

/// How keys are grouped, and which groups are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UsageOptions {
    /// The byte that ends a level.
    pub separator: u8,
    /// The number of levels to report below the scope's prefix.
    pub depth: usize,
    /// The most rows in each list of the report.
    pub top: usize,
    /// The order of [`UsageReport::largest`].
    pub order: UsageOrder,
    /// The number of most recent revisions in which writes are counted.
    pub recent: u64,
}

/// The sums over some keys. Sizes are those that the quota counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Keys that exist.
    pub keys: u64,
    /// The size of the current versions of the existing keys.
    pub live_bytes: u64,
    /// Older versions and tombstones.
    pub history_versions: u64,
    /// The size of the older versions and tombstones.
    pub history_bytes: u64,
    /// Puts and deletions in the recent revisions.
    pub writes: u64,
    /// The size of the versions that those recent writes have added.
    pub written_bytes: u64,
}

impl Usage {
    fn measure(&self, order: UsageOrder) -> u64 {
        match order {
            UsageOrder::Size => self.live_bytes + self.history_bytes,
            UsageOrder::Live => self.live_bytes,
            UsageOrder::History => self.history_bytes,
            UsageOrder::Keys => self.keys,
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.keys += other.keys;
        self.live_bytes += other.live_bytes;
        self.history_versions += other.history_versions;
        self.history_bytes += other.history_bytes;
        self.writes += other.writes;
        self.written_bytes += other.written_bytes;
    }
}

/// A prefix, or a single key, in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageRow {
    /// The prefix or key, up to [`USAGE_PREFIX_BYTES_MAX`].
    pub prefix: Bytes,
    /// The level below the scope's prefix, from 1 on.
    pub depth: usize,
    /// Whether the row is one key.
    pub is_key: bool,
    /// Whether `prefix` was truncated.
    pub is_truncated: bool,
    /// The sums, children included.
    pub usage: Usage,
}

/// The result of [`View::usage`]. In both lists, a row is followed by its children, and siblings
/// come with the largest or busiest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageReport {
    /// The whole scope, at depth 0.
    pub total: UsageRow,
    /// The top rows in the requested order.
    pub largest: Vec<UsageRow>,
    /// The rows with the most writes.
    pub busiest: Vec<UsageRow>,
    /// The number of revisions in which writes were counted.
    pub recent: u64,
}

/// A row whose prefix still borrows from the view.
#[derive(Clone, Copy)]
struct Group<'a> {
    prefix: &'a [u8],
    depth: usize,
    is_key: bool,
    usage: Usage,
}

impl Group<'_> {
    fn contains(&self, key: &[u8]) -> bool {
        !self.is_key && key.starts_with(self.prefix)
    }

    fn row(&self) -> UsageRow {
        let Group { prefix, depth, is_key, usage } = *self;
        let shown = &prefix[..prefix.len().min(USAGE_PREFIX_BYTES_MAX)];
        let is_truncated = shown.len() < prefix.len();
        UsageRow { prefix: Bytes::copy_from_slice(shown), depth, is_key, is_truncated, usage }
    }
}

/// The groups with the highest measures so far, the highest first.
struct Ranking<'a> {
    groups: BTreeMap<(Reverse<u64>, &'a [u8]), Group<'a>>,
    top: usize,
}

impl<'a> Ranking<'a> {
    fn new(top: usize) -> Ranking<'a> {
        Ranking { groups: BTreeMap::new(), top }
    }

    /// Keeps a finished group if it is among the `top` highest so far. Ties go to the lower prefix,
    /// so a parent wins against its children.
    fn offer(&mut self, measure: u64, group: &Group<'a>) {
        if measure == 0 {
            return;
        }
        let rank = (Reverse(measure), group.prefix);
        let is_full = self.groups.len() >= self.top;
        if is_full && self.groups.last_key_value().is_none_or(|(last, _)| *last < rank) {
            return;
        }
        self.groups.insert(rank, *group);
        if is_full {
            self.groups.pop_last();
        }
    }

    /// The rows, each parent followed by its children.
    fn tree(&self) -> Vec<UsageRow> {
        // A row is sorted by the ranks of its ancestors and its own. A parent ranks above its
        // children.
        let mut paths: Vec<(Vec<usize>, &Group<'_>)> = Vec::new();
        for (rank, group) in self.groups.values().enumerate() {
            let parent = paths
                .iter()
                .find(|(_, other)| other.depth + 1 == group.depth && other.contains(group.prefix));
            let mut path = parent.map(|(path, _)| path.clone()).unwrap_or_default();
            path.push(rank);
            paths.push((path, group));
        }
        paths.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        paths.iter().map(|(_, group)| group.row()).collect()
    }
}

/// Adds up keys that arrive in order.
struct Grouping<'a> {
    options: UsageOptions,
    total: Group<'a>,
    /// The groups of the last key, one for each level.
    open: Vec<Group<'a>>,
    largest: Ranking<'a>,
    busiest: Ranking<'a>,
}

impl<'a> Grouping<'a> {
    fn new(prefix: &'a [u8], options: UsageOptions) -> Grouping<'a> {
        let total = Group { prefix, depth: 0, is_key: false, usage: Usage::default() };
        let largest = Ranking::new(options.top);
        let busiest = Ranking::new(options.top);
        Grouping { options, total, open: Vec::new(), largest, busiest }
    }

    fn innermost(&mut self) -> &mut Group<'a> {
        self.open.last_mut().unwrap_or(&mut self.total)
    }

    /// Counts the next key: closes the groups that it is not in, and opens its own.
    fn add(&mut self, key: &'a [u8], usage: Usage) {
        while self.open.last().is_some_and(|group| !group.contains(key)) {
            self.close();
        }
        while self.open.len() < self.options.depth {
            let start = self.innermost().prefix.len();
            // A key that equals an open prefix gets no second row with the same name.
            if start == key.len() && !self.open.is_empty() {
                break;
            }
            // A leading separator ends no level: the first level of `/a/b` is `/a/`.
            let separator = (start + 1..key.len()).find(|at| key[*at] == self.options.separator);
            let prefix = separator.map_or(key, |at| &key[..=at]);
            let depth = self.open.len() + 1;
            let is_key = separator.is_none();
            self.open.push(Group { prefix, depth, is_key, usage: Usage::default() });
        }
        self.innermost().usage += usage;
    }

    /// Finishes the innermost group: adds it to its parent, and ranks it.
    fn close(&mut self) {
        let Some(group) = self.open.pop() else { return };
        self.innermost().usage += group.usage;
        self.largest.offer(group.usage.measure(self.options.order), &group);
        self.busiest.offer(group.usage.writes, &group);
    }

    fn finish(mut self, recent: u64) -> UsageReport {
        while !self.open.is_empty() {
            self.close();
        }
        UsageReport {
            total: self.total.row(),
            largest: self.largest.tree(),
            busiest: self.busiest.tree(),
            recent,
        }
    }
}

impl View {
    /// Adds up the versions in a scope by prefix. Gives up and returns `None` as soon as
    /// `is_canceled` returns true. Visits every version: call it on a frozen view in another
    /// thread.
    pub fn usage(
        &self,
        scope: &UsageScope,
        options: UsageOptions,
        is_canceled: impl Fn() -> bool,
    ) -> Option<UsageReport> {
        let view = self.completed();
        // At and below the compacted revision, some writes are gone.
        let retained = view.revision - view.compacted.max(REVISION_FIRST);
        let recent = retained.min(i64::try_from(options.recent).unwrap_or(i64::MAX)).max(0);
        let mut grouping = Grouping::new(&scope.prefix, options);
        for (start, end) in &scope.ranges {
            let (from, to) = view.span(start, end.as_deref().unwrap_or(NO_END));
            for (_, slot) in view.index.slots(from, to) {
                if is_canceled() {
                    return None;
                }
                grouping.add(
                    view.arena.record(slot.head).key(),
                    view.usage_of(slot, view.revision - recent),
                );
            }
        }
        Some(grouping.finish(recent as u64))
    }

    /// The usage of one key; versions after the revision `since` count as writes.
    fn usage_of(&self, slot: &Slot, since: i64) -> Usage {
        let mut usage = Usage::default();
        for at in slot.kept_versions(&self.arena, self.compacted) {
            let record = self.arena.record(at);
            let main = record.main();
            let size = record.totals_at(main).size;
            if at == slot.head && !record.tombstone {
                usage.keys += 1;
                usage.live_bytes += size;
            } else {
                usage.history_versions += 1;
                usage.history_bytes += size;
            }
            if main > since {
                usage.writes += 1;
                usage.written_bytes += size;
            }
        }
        usage
    }
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, NodeId, Rng};

    use super::*;
    use crate::Store;
    use crate::op::{DeleteRange, Op, Put};

    const OPTIONS: UsageOptions = UsageOptions {
        separator: b'/',
        depth: 2,
        top: 20,
        order: UsageOrder::Size,
        recent: 10_000,
    };

    fn bytes(text: impl AsRef<[u8]>) -> Bytes {
        Bytes::copy_from_slice(text.as_ref())
    }

    fn apply(store: &mut Store, op: Op) {
        store.apply_op(&op, NodeId(1), Audience::None).result.expect("applied");
    }

    fn put(store: &mut Store, key: impl AsRef<[u8]>, length: usize) {
        apply(
            store,
            Op::Put(Put { key: bytes(key), value: vec![b'v'; length].into(), ..Put::default() }),
        );
    }

    fn delete(store: &mut Store, key: impl AsRef<[u8]>, end: &str) {
        let (key, range_end) = (bytes(key), bytes(end));
        apply(store, Op::DeleteRange(DeleteRange { key, range_end, ..DeleteRange::default() }));
    }

    fn report(store: &Store, prefix: impl AsRef<[u8]>, options: UsageOptions) -> UsageReport {
        store.view().usage(&UsageScope::of(bytes(prefix)), options, || false).expect("not canceled")
    }

    fn names(rows: &[UsageRow]) -> Vec<String> {
        rows.iter().map(|row| format!("{} {}", row.depth, row.prefix.escape_ascii())).collect()
    }

    /// Parents come before their children and siblings descend, in every order; the busiest are a
    /// list of their own.
    #[test]
    fn rows_form_a_tree() {
        let mut store = Store::new();
        for (key, length) in [("/r/pods/a", 3000), ("/r/pods/b", 3000), ("big", 5000), ("jobs/", 0)]
        {
            put(&mut store, key, length);
        }
        (0..5).for_each(|_| put(&mut store, "/r/leases/n", 10));
        let all = report(&store, "", OPTIONS);
        assert_eq!(
            names(&all.largest),
            ["1 /r/", "2 /r/pods/", "2 /r/leases/", "1 big", "1 jobs/"]
        );
        assert_eq!(
            names(&all.busiest),
            ["1 /r/", "2 /r/leases/", "2 /r/pods/", "1 big", "1 jobs/"]
        );
        assert_eq!((all.total.usage.keys, all.total.usage.history_versions, all.recent), (5, 4, 9));
        assert!(all.largest[3].is_key && !all.largest[4].is_key);
        let largest = |prefix, options| names(&report(&store, prefix, options).largest);
        assert_eq!(
            largest("", UsageOptions { top: 3, ..OPTIONS }),
            ["1 /r/", "2 /r/pods/", "1 big"]
        );
        let history = UsageOptions { order: UsageOrder::History, ..OPTIONS };
        assert_eq!(largest("", history), ["1 /r/", "2 /r/leases/"]);
        assert_eq!(
            largest("/r", UsageOptions { depth: 1, ..OPTIONS }),
            ["1 /r/pods/", "1 /r/leases/"]
        );
        assert_eq!(largest("j", UsageOptions { separator: b'b', ..OPTIONS }), ["1 job", "2 jobs/"]);
        assert_eq!(largest("big", OPTIONS), ["1 big"]);
        let last = report(&store, "/r/", UsageOptions { recent: 2, depth: 1, ..OPTIONS });
        assert_eq!(
            (names(&last.busiest), last.total.usage.writes),
            (vec!["1 /r/leases/".to_owned()], 2)
        );
        assert_eq!(store.view().usage(&UsageScope::of(Bytes::new()), OPTIONS, || true), None);
    }

    /// For random keys and histories, each row has the sums of its prefix, and the total is what
    /// the quota counts.
    #[test]
    fn sums_are_exact() {
        for seed in 0..20 {
            let (mut rng, mut store) = (Rng::new(seed), Store::new());
            for _ in 0..300 {
                let key: Vec<u8> =
                    (0..=rng.below(5)).map(|_| b"\0//a\xff"[rng.below(5) as usize]).collect();
                match rng.below(50) {
                    0 if store.revision() > store.compacted() => {
                        let revision = store.revision();
                        apply(&mut store, Op::Compact { revision });
                    }
                    1..10 => delete(&mut store, key, ""),
                    _ => put(&mut store, key, rng.below(100) as usize),
                }
            }
            let options = UsageOptions { depth: 3, top: 1000, ..OPTIONS };
            let all = report(&store, "", options);
            while store.scrub(100) {}
            assert_eq!(report(&store, "", options), all, "scrubbing changes nothing");
            let total = all.total.usage;
            assert_eq!(
                (total.measure(UsageOrder::Size), total.keys),
                (store.size(), store.keys() as u64)
            );
            let mut sum = Usage::default();
            all.largest.iter().filter(|row| row.depth == 1).for_each(|row| sum += row.usage);
            assert_eq!(sum, total);
            for row in all.largest.iter().filter(|row| !row.is_key) {
                assert_eq!(report(&store, &row.prefix, OPTIONS).total.usage, row.usage, "{row:?}");
            }
            let mut best = all.largest.clone();
            best.sort_by_key(|row| {
                (Reverse(row.usage.measure(UsageOrder::Size)), row.prefix.clone())
            });
            let expected: Vec<_> =
                all.largest.iter().filter(|row| best[..7].contains(row)).cloned().collect();
            assert_eq!(report(&store, "", UsageOptions { top: 7, ..options }).largest, expected);
        }
    }

    /// A large deletion counts before its tombstones are written.
    #[test]
    fn deferred_deletions_count() {
        let mut store = Store::new();
        (0..2000).for_each(|number| put(&mut store, format!("a/{number}"), 1));
        delete(&mut store, "a/", "a0");
        assert!(store.is_deleting());
        let total = report(&store, "", UsageOptions { recent: 1, ..OPTIONS }).total.usage;
        assert_eq!((total.keys, total.history_versions, total.writes), (0, 4000, 2000));
        assert_eq!(total.history_bytes, store.size());
    }

    /// Keys outside the allowed ranges are in no row and no sum.
    #[test]
    fn only_allowed_ranges_count() {
        let mut store = Store::new();
        ["a/1", "a/2", "a/3", "b/1", "c/1"].iter().for_each(|key| put(&mut store, key, 1));
        let range = |start: &str, end: Option<&str>| (bytes(start), end.map(bytes));
        let allowed = [range("a/1", Some("a/1\0")), range("a/3", Some("b")), range("c", None)];
        let scope = |prefix| UsageScope::within(bytes(prefix), &allowed);
        let seen =
            store.view().usage(&scope("").expect("some"), OPTIONS, || false).expect("not canceled");
        assert_eq!(names(&seen.largest), ["1 a/", "2 a/1", "2 a/3", "1 c/", "2 c/1"]);
        assert_eq!((seen.total.usage.keys, seen.largest[0].usage.writes), (3, 2));
        let partial =
            ["", "a/", "b", "c/"].map(|prefix| scope(prefix).map(|scope| scope.is_partial()));
        assert_eq!(partial, [Some(true), Some(true), None, Some(false)]);
        assert!(!UsageScope::within(Bytes::new(), &[range("\0", None)]).expect("all").is_partial());
    }

    /// Two million distinct prefixes take no more room than the rows, and a long key is truncated.
    #[test]
    fn memory_and_output_are_bounded() {
        let key = |number: u32| format!("{number:07}/k").into_bytes();
        let keys: Vec<u8> = (0..1_000_000).flat_map(key).collect();
        let long = vec![b'z'; 1 << 20];
        let mut grouping = Grouping::new(b"", UsageOptions { top: 4, ..OPTIONS });
        for (number, key) in keys.chunks(9).enumerate() {
            let live_bytes = if number == 654_321 { 500 } else { 100 };
            grouping.add(key, Usage { keys: 1, live_bytes, writes: 1, ..Usage::default() });
            assert!(
                grouping.open.len() + grouping.largest.groups.len() + grouping.busiest.groups.len()
                    <= 10
            );
        }
        grouping.add(&long, Usage { keys: 1, live_bytes: 200, ..Usage::default() });
        let UsageReport { total, largest, busiest, .. } = grouping.finish(0);
        assert_eq!((total.usage.keys, largest.len(), busiest.len()), (1_000_001, 4, 4));
        assert_eq!(names(&largest[..2]), ["1 0654321/", "2 0654321/k"]);
        assert!(largest[2].is_truncated && largest[2].prefix.len() == USAGE_PREFIX_BYTES_MAX);
    }
}
