//! The rules `dead-watch`, `watch-gap` and `silent-watch`.
//!
//! Nothing in a request says which earlier watch it resumes. So the rules follow each watched range
//! of keys, and treat all watches of one range as one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_api::Method;

use super::excerpt::Excerpt;
use super::finding::{Assessment, Finding, Rule};
use crate::event::{CallId, Event, Fault, NewWatch, Record};
use crate::keys::KeyRange;

/// The different reads that `synod test-client` remembers, to learn how a program lists its keys.
const REMEMBERED_READS_MAX: usize = 10_000;

type WatchId = (CallId, i64);

/// All that the program watches. Every open watch has its range in `ranges`.
#[derive(Default)]
pub(crate) struct Watches {
    open: BTreeMap<WatchId, KeyRange>,
    ranges: BTreeMap<KeyRange, WatchedRange>,
    earlier_reads: BTreeSet<KeyRange>,
    compacted_revision: i64,
    /// The member that is cut off, and the time at which it has noticed that.
    isolation: Option<(usize, Duration)>,
}

#[derive(Default)]
struct WatchedRange {
    /// The open watches with their members, except those that start at a compacted revision.
    working: BTreeMap<WatchId, usize>,
    /// The program has, or has chosen to skip, all changes up to this revision.
    known_revision: i64,
    /// When the last watch was ended, if no watch or list has followed.
    ended_at: Option<Duration>,
    /// The watches from a compacted revision since the last working watch.
    compacted_attempts: usize,
    /// Whether the last refusal of a watch since the last working one was for an expired token.
    has_expired_token: bool,
    gap: Option<Gap>,
    /// When the range was first watched. It is `None` once the range has replaced another one.
    new_since: Option<Duration>,
    excerpt: Excerpt,
}

/// Revisions that a resumed watch has skipped, and that no list has replaced.
struct Gap {
    first: i64,
    last: i64,
    at: Duration,
    /// The messages up to the resumed watch, which its events would push out of the range's excerpt.
    excerpt: Excerpt,
}

impl Watches {
    pub(super) fn open_count(&self) -> usize {
        self.open.len()
    }

    /// A member on which the program has a working watch.
    pub(crate) fn member(&self) -> Option<usize> {
        self.ranges.values().flat_map(|state| state.working.values()).next().copied()
    }

    pub(super) fn observe(&mut self, record: &Record) {
        match &record.event {
            Event::Read { range, revision } => self.on_read(range, *revision, record),
            Event::WatchCreated(watch) => self.on_created(watch, record),
            Event::WatchAdvanced { call, watch, revision, .. } => {
                for id in self.select(*call, *watch) {
                    let state = self.range_of(id);
                    state.excerpt.push(record);
                    state.known_revision = state.known_revision.max(*revision);
                }
            }
            Event::WatchCanceled { call, watch, .. } => {
                for id in self.select(*call, *watch) {
                    self.range_of(id).excerpt.push(record);
                    self.interrupt(id, record.at);
                }
            }
            Event::WatchClosed { call, watch } => {
                for id in self.select(*call, *watch) {
                    self.on_closed(id, record);
                }
            }
            Event::Fault(fault) => self.on_fault(fault, record),
            // A watch that is refused has no range, so the refusal may explain any ended watch.
            Event::Other { method: Method::Watch, error: Some(_) } => {
                for state in self.ranges.values_mut().filter(|state| state.ended_at.is_some()) {
                    state.excerpt.push(record);
                    state.has_expired_token = record.event.is_token_refusal();
                }
            }
            _ => {}
        }
    }

    /// Excuses each ended watch that has moved to a new range, as a service's watch of its own
    /// registration does. A new range stands for one old range only.
    pub(super) fn follow_moves(&mut self, is_replaced_by: impl Fn(&KeyRange, &KeyRange) -> bool) {
        let ended =
            self.ranges.iter().filter_map(|(range, state)| Some((range.clone(), state.ended_at?)));
        for (old, ended_at) in ended.collect::<Vec<_>>() {
            let successor = self.ranges.iter_mut().find(|(new, state)| {
                state.new_since >= Some(ended_at)
                    && !state.working.is_empty()
                    && is_replaced_by(&old, new)
            });
            let Some((_, successor)) = successor else { continue };
            successor.new_since = None;
            self.open.retain(|_, range| *range != old);
            self.ranges.remove(&old);
        }
    }

    /// The open watches that a message is about.
    fn select(&self, call: CallId, watch: Option<i64>) -> Vec<WatchId> {
        let first = (call, watch.unwrap_or(i64::MIN));
        let last = (call, watch.unwrap_or(i64::MAX));
        self.open.range(first..=last).map(|(id, _)| *id).collect()
    }

    fn range_of(&mut self, id: WatchId) -> &mut WatchedRange {
        self.ranges.get_mut(&self.open[&id]).expect("an open watch has its range")
    }

    fn on_read(&mut self, read: &KeyRange, revision: i64, record: &Record) {
        for (range, state) in self.ranges.iter_mut().filter(|(range, _)| range.overlaps(read)) {
            // A program may watch a prefix, but need only some of its keys. If it has never read
            // the whole range, then reading those keys again is its way to list.
            let is_partial_list = state.is_suspect()
                && self.earlier_reads.contains(read)
                && !self.earlier_reads.iter().any(|earlier| earlier.covers(range));
            if read.covers(range) || is_partial_list {
                state.excerpt.push(record);
                state.known_revision = state.known_revision.max(revision);
                state.ended_at = None;
                state.gap.take_if(|gap| revision >= gap.last);
            }
        }
        if self.earlier_reads.len() < REMEMBERED_READS_MAX {
            self.earlier_reads.insert(read.clone());
        }
    }

    fn on_created(&mut self, watch: &NewWatch, record: &Record) {
        let id = (watch.call, watch.watch);
        let start = match watch.start_revision {
            ..=0 => watch.store_revision + 1,
            start => start,
        };
        // etcd confirms a watch from a compacted revision, and cancels it a moment later. A program
        // that repeats such a watch forever has not recovered.
        let is_compacted = start < self.compacted_revision;
        if !is_compacted && !self.ranges.contains_key(&watch.range) {
            // The program may replace its watches by a wider or a narrower one.
            for (range, state) in &mut self.ranges {
                if state.ended_at.is_some() && range.overlaps(&watch.range) {
                    state.excerpt.push(record);
                    state.resume(start, record.at);
                }
            }
        }
        self.open.insert(id, watch.range.clone());
        let new = || WatchedRange { new_since: Some(record.at), ..WatchedRange::default() };
        let state = self.ranges.entry(watch.range.clone()).or_insert_with(new);
        state.excerpt.push(record);
        if is_compacted {
            state.compacted_attempts += 1;
        } else {
            state.working.insert(id, watch.member);
            state.resume(start, record.at);
        }
        state.known_revision = state.known_revision.max(start - 1);
    }

    /// Ends a watch against the program's will.
    fn interrupt(&mut self, id: WatchId, at: Duration) {
        let state = self.range_of(id);
        state.working.remove(&id);
        if state.working.is_empty() {
            state.ended_at.get_or_insert(at);
        }
        self.open.remove(&id);
    }

    fn on_closed(&mut self, id: WatchId, record: &Record) {
        let state = self.range_of(id);
        state.excerpt.push(record);
        state.working.remove(&id);
        let is_suspect = state.is_suspect();
        let range = self.open.remove(&id).expect("the watch is open");
        if !is_suspect && !self.open.values().any(|other| *other == range) {
            self.ranges.remove(&range);
        }
    }

    fn on_fault(&mut self, fault: &Fault, record: &Record) {
        for state in self.ranges.values_mut() {
            state.excerpt.push(record);
        }
        match fault {
            Fault::ConnectionsBroken => {
                while let Some(&id) = self.open.keys().next() {
                    self.interrupt(id, record.at);
                }
            }
            Fault::Compacted { revision } => self.compacted_revision = *revision,
            Fault::LeaderLost { member } => self.isolation = Some((*member, record.at)),
            _ => {}
        }
    }

    pub(super) fn assess(&self, assessment: &mut Assessment) {
        let seconds = assessment.policy.timeout.as_secs_f64();
        for (range, state) in &self.ranges {
            if let Some(ended_at) = state.ended_at {
                assessment.suspect(Rule::DeadWatch, ended_at, || state.dead_watch(range, seconds));
            }
            if let Some(gap) = &state.gap {
                assessment.suspect(Rule::WatchGap, gap.at, || gap.finding(range, seconds));
            }
            if let Some((member, since)) = self.isolation
                && state.depends_on(member)
            {
                assessment.suspect(Rule::SilentWatch, since, || state.silent_watch(range, seconds));
            }
        }
    }
}

impl WatchedRange {
    fn is_suspect(&self) -> bool {
        self.ended_at.is_some() || self.gap.is_some()
    }

    /// Whether the range is watched on this member, and on no other.
    fn depends_on(&self, member: usize) -> bool {
        !self.working.is_empty() && self.working.values().all(|other| *other == member)
    }

    /// Notes a working watch whose first revision is `start`.
    fn resume(&mut self, start: i64, at: Duration) {
        self.compacted_attempts = 0;
        self.has_expired_token = false;
        self.gap.take_if(|gap| start <= gap.first);
        let was_ended = self.ended_at.take().is_some();
        let first = self.known_revision + 1;
        if was_ended && start > first && self.gap.is_none() {
            self.gap = Some(Gap { first, last: start - 1, at, excerpt: self.excerpt.clone() });
        }
    }

    fn dead_watch(&self, range: &KeyRange, seconds: f64) -> Finding {
        let mut summary = format!(
            "The watch of {range} ended at revision {}, and no working watch or list followed in {seconds} s.",
            self.known_revision
        );
        let attempts = self.compacted_attempts;
        if attempts > 1 {
            summary += &format!(" The program asked {attempts} times for a compacted revision.");
        }
        let mut finding = self.finding(Rule::DeadWatch, range, summary);
        // Watching again does not help while the token is refused.
        if self.has_expired_token {
            finding.fix = Rule::DeadToken.fix();
        }
        finding
    }

    fn silent_watch(&self, range: &KeyRange, seconds: f64) -> Finding {
        let summary = format!(
            "The watch of {range} stayed on the cut-off member for {seconds} s, and saw nothing after revision {}.",
            self.known_revision
        );
        self.finding(Rule::SilentWatch, range, summary)
    }

    fn finding(&self, rule: Rule, range: &KeyRange, summary: String) -> Finding {
        Finding {
            key: Some(range.start().clone()),
            revisions: vec![self.known_revision],
            ..Finding::new(rule, summary, &self.excerpt)
        }
    }
}

impl Gap {
    fn finding(&self, range: &KeyRange, seconds: f64) -> Finding {
        let Gap { first, last, .. } = *self;
        let summary = format!(
            "The resumed watch of {range} skipped revisions {first} to {last}, and no list \
             followed in {seconds} s. The program would miss any change in those revisions."
        );
        Finding {
            key: Some(range.start().clone()),
            revisions: vec![first, last],
            ..Finding::new(Rule::WatchGap, summary, &self.excerpt)
        }
    }
}
