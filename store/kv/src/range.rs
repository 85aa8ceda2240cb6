//! Range reads, with etcd's semantics.
//!
//! [`View::range`] returns the whole result. A [`RangeCursor`] returns it in pieces from a frozen
//! view, so that a large result needs memory for one piece only, while writes continue.
//!
//! Counting reads leaves instead of keys where nothing in a leaf is newer than the requested
//! revision. Keys-only replies keep the lease. Sorting is stable: ties stay
//! in key order.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::BytesMut;
use smallvec::SmallVec;
use synod_core::mutant;
use synod_values::Reader;

use crate::arena::RecordRef;
use crate::copier::Copier;
use crate::error::OpError;
use crate::index::Place;
use crate::live::COUNTED_AT_ONCE;
use crate::mutants::Mutant;
use crate::op::{Content, RangeReply, RangeRequest, SortOrder, SortTarget};
use crate::pairs::{Pairs, pair_len};
use crate::record::KeyValue;
use crate::view::View;

/// The number of records that are prefetched: neighbouring keys' records are scattered in memory,
/// and the cache misses of a group overlap.
const AHEAD: usize = 32;

/// The result of a range without its pairs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeSummary {
    /// The store's revision at the time of the read.
    pub revision: i64,
    /// Whether the limit excluded pairs that pass the filters.
    pub more: bool,
    /// The number of keys in the interval, before filters and limit.
    pub count: i64,
    /// The number of pairs in the result.
    pub pairs: usize,
}

impl RangeRequest {
    /// The maximum number of pairs in the result. In etcd, zero or less means no limit.
    fn pairs_max(&self) -> usize {
        match usize::try_from(self.limit) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        }
    }

    /// Whether all keys of the interval must be read despite a limit, which applies after filters
    /// and sorting.
    fn reads_all_keys(&self) -> bool {
        self.sorts() || self.filters_revisions()
    }
}

impl View {
    /// Reads a range; may wait for the disk.
    ///
    /// # Errors
    /// If the revision or a value cannot be read.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeReply, OpError> {
        let revision = self.resolve(request.revision)?;
        self.range_reply(request, revision, self.revision, true)
    }

    /// As [`View::range`], but leaves values on disk to
    /// [`KvList::read`](crate::record::KvList::read). Only a sort by value may wait for the disk.
    ///
    /// # Errors
    /// As [`View::range`].
    pub fn range_unread(&self, request: &RangeRequest) -> Result<RangeReply, OpError> {
        self.range_reply(request, self.resolve(request.revision)?, self.revision, false)
    }

    /// Reads a range, and appends its pairs to `out` as field 2 of a RangeResponse.
    ///
    /// # Errors
    /// As [`View::range`]; what was appended is then incomplete.
    pub fn range_into(
        &self,
        request: &RangeRequest,
        out: &mut BytesMut,
    ) -> Result<RangeSummary, OpError> {
        let revision = self.resolve(request.revision)?;
        let mut pairs = Pairs::copied(std::mem::take(out), Copier::waiting(Reader::default()));
        let summary = self.range_as_of(request, revision, self.revision, usize::MAX, &mut pairs);
        let summary = pairs.copier.check().and(summary);
        *out = pairs.into_parts().1;
        Ok(summary?.unwrap_or_default())
    }

    /// As [`View::range_into`], but shares long pairs. Returns `None` if it might have to wait for
    /// the disk, or if a further pair is due after more than `bytes_max` bytes; what was appended
    /// is then incomplete.
    ///
    /// # Errors
    /// If the revision cannot be read; nothing is appended then.
    pub fn range_within(
        &self,
        request: &RangeRequest,
        bytes_max: usize,
        out: &mut Pairs,
    ) -> Result<Option<RangeSummary>, OpError> {
        let revision = self.resolve(request.revision)?;
        if self.sorts_from_disk(request) {
            return Ok(None);
        }
        let summary = self.range_as_of(request, revision, self.revision, bytes_max, out)?;
        if out.copier.has_holes() { Ok(None) } else { Ok(summary) }
    }

    /// Whether a range may have to wait for the disk before it knows the order of its pairs.
    pub(crate) fn sorts_from_disk(&self, request: &RangeRequest) -> bool {
        request.sort_target == SortTarget::Value && self.has_values_on_disk()
    }

    /// An estimate of the size of a range's pairs, without filters; 0 for a revision that cannot be
    /// read. The unit is bytes. The limit is ignored if the request sorts or filters.
    #[must_use]
    pub fn range_bytes(&self, request: &RangeRequest) -> u64 {
        let Ok(revision) = self.resolve(request.revision) else { return 0 };
        if request.content == Content::CountOnly {
            return 0;
        }
        let (from, to) = self.span(&request.key, &request.range_end);
        let found = self.live_between(from, to, revision).map(|(_, at)| at);
        let pairs_max = if request.reads_all_keys() { usize::MAX } else { request.pairs_max() };
        let pairs = found.take(pairs_max);
        pairs.map(|at| pair_len(&self.arena, at, request.content) as u64).sum()
    }

    /// The work that a range takes, in pairs. The server uses it to decide whether to answer at
    /// once or on another thread. Stops counting above `enough`.
    #[must_use]
    pub fn breadth(&self, request: &RangeRequest, enough: usize) -> usize {
        if request.range_end.is_empty() {
            return 1;
        }
        let (from, to) = self.span(&request.key, &request.range_end);
        let count_cost = || {
            let revision = self.resolve(request.revision).unwrap_or(self.revision);
            self.count_cost(from, to, revision, enough.saturating_mul(COUNTED_AT_ONCE))
                / COUNTED_AT_ONCE
        };
        if request.content == Content::CountOnly {
            return count_cost();
        }
        let all = self.index.breadth(from, to, enough);
        let limit = request.pairs_max();
        if limit >= all || request.reads_all_keys() {
            return all;
        }
        // The keys beyond the limit are only counted.
        limit.max(count_cost())
    }

    /// Reads a range at a readable revision; `now` is the revision in the header. Unless it `waits`
    /// for the disk, the reply may be [unread](crate::op::OpReply::is_unread).
    pub(crate) fn range_reply(
        &self,
        request: &RangeRequest,
        revision: i64,
        now: i64,
        waits: bool,
    ) -> Result<RangeReply, OpError> {
        let copier = if waits { Copier::waiting(Reader::default()) } else { Copier::default() };
        let mut out = Pairs::copied(BytesMut::new(), copier);
        let summary =
            self.range_as_of(request, revision, now, usize::MAX, &mut out)?.unwrap_or_default();
        if waits {
            out.copier.check()?;
        }
        Ok(RangeReply {
            revision: now,
            kvs: out.into_list(summary.pairs),
            more: summary.more,
            count: summary.count,
        })
    }

    /// Appends the pairs of a range at a readable `revision` to `out`; `now` is the revision for
    /// the header. Gives up and returns `None` if a further pair is due after more than `bytes_max`
    /// bytes.
    ///
    /// As in etcd, `count` ignores the limit and the filters, while `more` refers to the pairs that
    /// pass the filters.
    fn range_as_of(
        &self,
        request: &RangeRequest,
        revision: i64,
        now: i64,
        bytes_max: usize,
        out: &mut Pairs,
    ) -> Result<Option<RangeSummary>, OpError> {
        mutant!(PageFromLaterRevision => let revision = if request.limit > 0 { now } else { revision });
        let mut summary = RangeSummary { revision: now, ..RangeSummary::default() };
        if request.range_end.is_empty()
            && request.content == Content::Full
            && !request.filters_revisions()
        {
            // One key: the most frequent read.
            let slot = self.index.get(&self.arena, &request.key);
            if let Some(at) = slot.and_then(|slot| self.live_in(slot, revision)) {
                out.put(&self.arena, at, Content::Full);
                summary.pairs = 1;
                summary.count = 1;
            }
            return Ok(Some(summary));
        }
        let (from, to) = self.span(&request.key, &request.range_end);
        if request.content == Content::CountOnly {
            summary.count = self.count(from, to, revision) as i64;
            return Ok(Some(summary));
        }
        let limit = request.pairs_max();
        let length_max = out.len().saturating_add(bytes_max);
        if request.reads_all_keys() {
            let (mut chosen, all) = self.choose(request, from, to, revision)?;
            summary.count = all as i64;
            summary.more = chosen.len() > limit;
            chosen.truncate(limit);
            summary.pairs = chosen.len();
            let is_complete = self.put_pairs(&chosen, request.content, length_max, out);
            return Ok(is_complete.then_some(summary));
        }

        // The index has the requested order, so reading can stop at the limit.
        let mut found = self.live_between(from, to, revision).map(|(_, at)| at);
        let mut ahead = SmallVec::<RecordRef, AHEAD>::new();
        while summary.pairs < limit {
            ahead.clear();
            ahead.extend(found.by_ref().take(AHEAD.min(limit - summary.pairs)));
            if ahead.is_empty() {
                break;
            }
            self.arena.prefetch(ahead.iter().copied());
            let is_complete = self.put_pairs(&ahead, request.content, length_max, out);
            if !is_complete {
                return Ok(None);
            }
            summary.pairs += ahead.len();
        }
        summary.more = summary.pairs == limit && found.next().is_some();
        let count = if summary.more { self.count(from, to, revision) } else { summary.pairs };
        summary.count = count as i64;
        Ok(Some(summary))
    }

    /// Appends the pairs of `versions`, but none after `out` has grown beyond `length_max` bytes.
    /// Returns whether all were appended.
    #[inline]
    fn put_pairs(
        &self,
        versions: &[RecordRef],
        content: Content,
        length_max: usize,
        out: &mut Pairs,
    ) -> bool {
        for at in versions {
            if out.len() > length_max {
                return false;
            }
            out.put(&self.arena, *at, content);
        }
        true
    }

    /// The versions that pass the filters, sorted; and the number of keys before filtering.
    fn choose(
        &self,
        request: &RangeRequest,
        from: Place,
        to: Place,
        revision: i64,
    ) -> Result<(Vec<RecordRef>, usize), OpError> {
        let mut all = 0;
        let mut chosen = Vec::new();
        for (_, at) in self.live_between(from, to, revision) {
            all += 1;
            if !request.filters_revisions() || passes(request, &self.arena.record(at).numbers()) {
                chosen.push(at);
            }
        }
        self.sort(request, &mut chosen)?;
        Ok((chosen, all))
    }

    /// Sorts versions that are in the order of their keys. As in etcd, a sort target without a sort
    /// order means ascending.
    fn sort(&self, request: &RangeRequest, versions: &mut [RecordRef]) -> Result<(), OpError> {
        let descends = request.sort_order == SortOrder::Descend;
        let field: fn(&KeyValue<'_>) -> i64 = match request.sort_target {
            SortTarget::Key => {
                if descends {
                    versions.reverse();
                }
                return Ok(());
            }
            SortTarget::Value => return crate::by_value::sort(&self.arena, versions, descends),
            SortTarget::Version => |pair| pair.version,
            SortTarget::Create => |pair| pair.create,
            SortTarget::Mod => |pair| pair.modified,
        };
        let number = |at: &RecordRef| field(&self.arena.record(*at).numbers());
        if descends {
            versions.sort_by_cached_key(|at| Reverse(number(at)));
        } else {
            versions.sort_by_cached_key(number);
        }
        Ok(())
    }
}

/// Whether a pair is within the bounds on revisions; zero is no bound.
fn passes(request: &RangeRequest, pair: &KeyValue<'_>) -> bool {
    let below = |value: i64, max: i64| max == 0 || value <= max;
    let above = |value: i64, min: i64| min == 0 || value >= min;
    below(pair.modified, request.max_mod_revision)
        && above(pair.modified, request.min_mod_revision)
        && below(pair.create, request.max_create_revision)
        && above(pair.create, request.min_create_revision)
}

/// The source of a cursor's pairs.
#[derive(Clone, Debug)]
enum PairSource {
    /// Directly from the index.
    Walk { next: Place, to: Place },
    /// Selected and sorted in advance; eight bytes each.
    Chosen { list: Arc<Vec<RecordRef>>, next: usize },
}

/// The result of a range in pieces, from a frozen view.
#[derive(Clone, Debug)]
pub struct RangeCursor {
    view: Arc<View>,
    source: PairSource,
    /// The number of remaining pairs.
    left: usize,
    /// The next versions, whose records were prefetched, in reverse order.
    ahead: SmallVec<RecordRef, AHEAD>,
    /// The revision that is read, which may be below the revision in `summary`.
    revision: i64,
    content: Content,
    summary: RangeSummary,
}

impl RangeCursor {
    /// Counts the keys of a range, and filters and sorts them if requested, so that the summary is
    /// known before the first pair is read. A sort by value may wait for the disk.
    ///
    /// # Errors
    /// If the revision cannot be read, or a value that the sort needs.
    pub fn new(view: Arc<View>, request: &RangeRequest) -> Result<RangeCursor, OpError> {
        let revision = view.resolve(request.revision)?;
        let (from, to) = view.span(&request.key, &request.range_end);
        let limit = request.pairs_max();
        // `found` is the number of pairs without a limit, and `count` the number of keys without
        // filters.
        let (source, found, count) = if request.content == Content::CountOnly {
            (PairSource::Walk { next: to, to }, 0, view.count(from, to, revision))
        } else if request.reads_all_keys() {
            let (list, count) = view.choose(request, from, to, revision)?;
            let found = list.len();
            (PairSource::Chosen { list: Arc::new(list), next: 0 }, found, count)
        } else {
            let count = view.count(from, to, revision);
            (PairSource::Walk { next: from, to }, count, count)
        };
        let left = found.min(limit);
        let summary = RangeSummary {
            revision: view.revision,
            more: found > limit,
            count: count as i64,
            pairs: left,
        };
        let ahead = SmallVec::new();
        Ok(RangeCursor { view, source, left, ahead, revision, content: request.content, summary })
    }

    /// The result without its pairs.
    #[must_use]
    pub fn summary(&self) -> RangeSummary {
        self.summary
    }

    /// The bytes of the cursor's list of filtered or sorted versions; 0 if it needs no such list.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        match &self.source {
            PairSource::Walk { .. } => 0,
            PairSource::Chosen { list, .. } => list.capacity() * size_of::<RecordRef>(),
        }
    }

    /// Whether all pairs have been read.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    /// The encoded bytes of the remaining pairs, which the server needs in advance, because a gRPC
    /// message begins with its length. Visits all remaining keys.
    #[must_use]
    pub fn remaining_bytes(&self) -> u64 {
        let mut rest = self.clone();
        let mut bytes = 0;
        while let Some(at) = rest.next() {
            bytes += pair_len(&self.view.arena, at, self.content) as u64;
        }
        bytes
    }

    /// Appends further pairs to `out`: at most `pairs_max`, and none after at least `bytes_max`
    /// bytes were added. Returns the number of pairs. May wait for the disk.
    ///
    /// # Errors
    /// If a value cannot be read; `out` must not be sent then.
    pub fn read(
        &mut self,
        pairs_max: usize,
        bytes_max: usize,
        out: &mut BytesMut,
    ) -> Result<usize, OpError> {
        let start = out.len();
        let mut pairs = 0;
        // A cursor serves long lists, whose values would only evict what other clients need.
        let mut written = Pairs::copied(std::mem::take(out), Copier::waiting(Reader::passing()));
        while pairs < pairs_max && written.len() - start < bytes_max {
            let Some(at) = self.next() else { break };
            written.put(&self.view.arena, at, self.content);
            written.copier.check()?;
            pairs += 1;
        }
        *out = written.into_parts().1;
        Ok(pairs)
    }

    fn next(&mut self) -> Option<RecordRef> {
        if self.left == 0 {
            return None;
        }
        if self.ahead.is_empty() {
            self.look_ahead();
        }
        self.left -= 1;
        self.ahead.pop()
    }

    /// Finds the next versions and prefetches their records.
    fn look_ahead(&mut self) {
        let view = &self.view;
        let wanted = self.left.min(AHEAD);
        match &mut self.source {
            PairSource::Chosen { list, next } => {
                self.ahead.extend(list[*next..].iter().take(wanted).copied());
                *next += self.ahead.len();
            }
            PairSource::Walk { next, to } => {
                for (place, at) in view.live_between(*next, *to, self.revision) {
                    *next = Place::after(place);
                    self.ahead.push(at);
                    if self.ahead.len() == wanted {
                        break;
                    }
                }
            }
        }
        view.arena.prefetch(self.ahead.iter().copied());
        // They are taken from the back.
        self.ahead.reverse();
    }
}

/// The number of pairs in each message of a RangeStream, as in etcd: ten at first, doubled while
/// messages are small, halved when they are large.
#[derive(Clone, Copy, Debug)]
pub struct StreamPace {
    pairs: usize,
    request_bytes_max: usize,
}

impl StreamPace {
    /// The pace for a server that accepts requests of `request_bytes_max` bytes.
    #[must_use]
    pub fn new(request_bytes_max: usize) -> StreamPace {
        StreamPace { pairs: 10, request_bytes_max }
    }

    /// The number of pairs in the next message.
    #[must_use]
    pub fn pairs(&self) -> usize {
        self.pairs
    }

    /// Records the size of a message.
    pub fn sent(&mut self, bytes: usize) {
        if bytes < self.request_bytes_max / 2 {
            self.pairs = self.pairs.saturating_mul(2);
        } else if bytes > self.request_bytes_max.saturating_mul(2) {
            self.pairs = (self.pairs / 2).max(1);
        }
    }
}
