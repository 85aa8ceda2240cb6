//! Counts the members' answers until f + 1 agree. At most f members lie, so at least one of those
//! is honest.
//!
//! A *poll* counts the answers to one request. A *tally* counts the events of one watch: all honest
//! members send the same events of the same revisions in the same order. A revision is delivered
//! once it is first in the queues of f + 1 members. One of them is honest, so no revision was
//! skipped. A member that sent another revision or other events at that point has lied or omitted
//! something, and is reported.
//!
//! A voter is a key, not a connection: a member counts once, however often it answers. This module
//! has no sockets or signatures; answers were authenticated before.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

/// A member, by the index of its key.
pub type Voter = usize;

/// A member that contradicted f + 1 others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lie {
    /// The member.
    pub voter: Voter,
    /// What the member lied about, in words for the log.
    pub about: String,
}

/// Counts the members' answers to one request.
#[derive(Debug, Default)]
pub struct Poll {
    /// The first answer of each member.
    votes: BTreeMap<Voter, Bytes>,
    /// Members that refused the request, with their reasons.
    pub refused: BTreeMap<Voter, String>,
    /// The answer that f + 1 members gave. Once it is set, it never changes.
    decided: Option<Bytes>,
    /// Whether the answers are read from a clock. Honest members ask at different moments, and may
    /// differ.
    is_timed: bool,
}

impl Poll {
    /// Creates a poll about the remaining time of a lease. It needs f + 1 equal answers too, but a
    /// different answer is not reported as a lie.
    #[must_use]
    pub fn timed() -> Poll {
        Poll { is_timed: true, ..Poll::default() }
    }

    /// Counts a member's answer, and returns the answer if this vote decides the poll.
    ///
    /// `weak` is f + 1, the number of equal answers that decide. Members that contradict the
    /// decision or themselves are added to `lies`.
    pub fn vote(
        &mut self,
        voter: Voter,
        answer: Bytes,
        weak: usize,
        lies: &mut Vec<Lie>,
    ) -> Option<Bytes> {
        let about = || "an answer".to_owned();
        let lies = if self.is_timed { &mut Vec::new() } else { lies };
        // Only a member's first answer counts, or one liar could decide the poll by repeating
        // itself.
        if let Some(before) = self.votes.get(&voter) {
            if *before != answer {
                lies.push(Lie { voter, about: "two different answers to one request".to_owned() });
            }
            return None;
        }
        // A late answer changes nothing, but it can still expose a liar.
        if let Some(decided) = &self.decided {
            if *decided != answer {
                lies.push(Lie { voter, about: about() });
            }
            self.votes.insert(voter, answer);
            return None;
        }
        self.votes.insert(voter, answer.clone());
        let equal_answers = self.votes.values().filter(|vote| **vote == answer).count();
        if equal_answers < weak {
            return None;
        }
        let others = self.votes.iter().filter(|(_, vote)| **vote != answer);
        lies.extend(others.map(|(voter, _)| Lie { voter: *voter, about: about() }));
        self.decided = Some(answer.clone());
        Some(answer)
    }

    /// The members that answered, and the largest number of equal answers.
    #[must_use]
    pub fn turnout(&self) -> (Vec<Voter>, usize) {
        let same = |answer: &Bytes| self.votes.values().filter(|vote| *vote == answer).count();
        (self.votes.keys().copied().collect(), self.votes.values().map(same).max().unwrap_or(0))
    }
}

/// The next output of a watch, on which f + 1 members agree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// A revision, and all its events, encoded as in a `WatchResponse`.
    Events(i64, Bytes),
    /// The start revision is compacted; this is the first available revision. The watch has ended.
    Compacted(i64),
}

/// Bytes that one member's watch may be ahead of the others; beyond it the member starts again at
/// the watch's revision.
pub const AHEAD_BYTES_MAX: usize = 32 << 20;

/// The events of one member that are not agreed yet.
#[derive(Debug, Default)]
struct MemberEvents {
    /// Whether the current connection has started to send events.
    is_streaming: bool,
    /// The revisions that wait for agreement, in ascending order, each with its encoded events.
    ahead: VecDeque<(i64, Bytes)>,
    /// The total size of the events in `ahead`.
    bytes: usize,
    /// The revision up to which the member claims to have sent all events.
    complete_up_to: i64,
    /// The member's first available revision, if it has reported a compaction.
    compacted: Option<i64>,
}

/// Merges the members' event streams for one watch into the stream on which f + 1 members agree.
///
/// Each revision is delivered at most once, in ascending order. No member's queue holds a revision
/// below `next`.
#[derive(Debug)]
pub struct Tally {
    /// The number of members that must agree: f + 1.
    weak: usize,
    /// The next revision to deliver.
    pub next: i64,
    members: BTreeMap<Voter, MemberEvents>,
}

impl Tally {
    /// A watch that starts at revision `next`; `weak` equal answers are needed.
    #[must_use]
    pub fn new(weak: usize, next: i64) -> Tally {
        Tally { weak, next, members: BTreeMap::new() }
    }

    /// Records that a member has started or restarted the watch. Its queued events are dropped,
    /// because it will send them again.
    pub fn begin(&mut self, voter: Voter) {
        self.members.insert(
            voter,
            MemberEvents {
                is_streaming: true,
                complete_up_to: self.next - 1,
                ..MemberEvents::default()
            },
        );
    }

    /// Records that a member's connection was lost. Its queued events still count, but further
    /// events are ignored until `begin` is called again.
    pub fn lost(&mut self, voter: Voter) {
        if let Some(member) = self.members.get_mut(&voter) {
            member.is_streaming = false;
        }
    }

    /// Counts a member's events of one revision, and adds the revisions that are now agreed to
    /// `news`.
    ///
    /// Returns false if the member is too far ahead. Its events are dropped then, and the caller
    /// must restart the watch at that member.
    pub fn event(
        &mut self,
        voter: Voter,
        revision: i64,
        bytes: Bytes,
        news: &mut Vec<News>,
        lies: &mut Vec<Lie>,
    ) -> bool {
        let next = self.next;
        let Some(member) = self.members.get_mut(&voter).filter(|member| member.is_streaming) else {
            return true;
        };
        let last = member.ahead.back().map_or(next - 1, |(last, _)| *last);
        if revision < next && member.ahead.is_empty() {
            // The member lags: the others have agreed on this revision, and it has been delivered.
            return true;
        }
        if revision <= last {
            lies.push(Lie {
                voter,
                about: format!("revision {revision} of a watch, out of order"),
            });
            return true;
        }
        member.bytes += bytes.len();
        member.ahead.push_back((revision, bytes));
        // Events that nobody confirms must not fill the proxy's memory. A single revision may have
        // any size, or the watch could never get past it.
        if member.bytes > AHEAD_BYTES_MAX && member.ahead.len() > 1 {
            *member = MemberEvents::default();
            return false;
        }
        self.settle(news, lies);
        true
    }

    /// Records a member's claim that it has sent all events up to `revision`.
    pub fn progress(&mut self, voter: Voter, revision: i64) {
        if let Some(member) = self.members.get_mut(&voter).filter(|member| member.is_streaming) {
            member.complete_up_to = member.complete_up_to.max(revision);
        }
    }

    /// Counts a member's report that the start revision is compacted. Returns the end of the watch
    /// once f + 1 members report that, so that a liar alone cannot end it.
    pub fn compacted(&mut self, voter: Voter, revision: i64) -> Option<News> {
        self.members.entry(voter).or_default().compacted = Some(revision);
        let reports = self.members.values().filter_map(|member| member.compacted);
        let first_available = self.nth_highest(reports)?;
        if first_available <= self.next {
            // The watch does not need any of the compacted revisions.
            return None;
        }
        Some(News::Compacted(first_available))
    }

    /// The revision up to which f + 1 members have sent all events, and all of them were delivered.
    #[must_use]
    pub fn agreed(&self) -> i64 {
        // Progress must not overtake an undelivered event: a client that resumes from the reported
        // revision would miss that event.
        let complete = |member: &MemberEvents| match member.ahead.front() {
            Some((first, _)) => member.complete_up_to.min(first - 1),
            None => member.complete_up_to.max(self.next - 1),
        };
        let known =
            self.members.values().filter(|member| member.is_streaming || !member.ahead.is_empty());
        self.nth_highest(known.map(complete)).unwrap_or(0).max(self.next - 1)
    }

    /// Returns the (f + 1)-th highest value, or `None` if there are fewer values. Liars cannot
    /// inflate it: at least one honest member has reported this value or a higher one.
    fn nth_highest(&self, values: impl Iterator<Item = i64>) -> Option<i64> {
        let mut values: Vec<i64> = values.collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.get(self.weak - 1).copied()
    }

    /// The revision, with its events, that f + 1 members have first in their queues.
    fn next_agreed(&self) -> Option<(i64, Bytes)> {
        let heads = || self.members.values().filter_map(|member| member.ahead.front());
        let agreed =
            heads().find(|head| heads().filter(|other| other == head).count() >= self.weak);
        agreed.cloned()
    }

    /// Moves all agreed revisions to `news`, and reports the members that omitted, invented or
    /// changed events.
    fn settle(&mut self, news: &mut Vec<News>, lies: &mut Vec<Lie>) {
        while let Some((revision, bytes)) = self.next_agreed() {
            for (voter, member) in &mut self.members {
                // A member whose queue starts after this revision has omitted it. That counts as a
                // lie only while the member is streaming.
                let mut lied = member.is_streaming
                    && member.ahead.front().is_some_and(|(first, _)| *first > revision);
                while let Some((first, own)) =
                    member.ahead.pop_front_if(|(first, _)| *first <= revision)
                {
                    member.bytes -= own.len();
                    let is_invented = first != revision;
                    lied |= is_invented || own != bytes;
                }
                if lied {
                    lies.push(Lie {
                        voter: *voter,
                        about: format!("revision {revision} of a watch"),
                    });
                }
            }
            self.next = revision + 1;
            news.push(News::Events(revision, bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    /// Members that read a lease's time a moment apart are not called liars.
    #[test]
    fn seconds_may_differ() {
        let (mut poll, mut lies) = (Poll::timed(), Vec::new());
        assert_eq!(poll.vote(0, "3600".into(), 2, &mut lies), None);
        assert_eq!(poll.vote(1, "3599".into(), 2, &mut lies), None);
        assert_eq!(poll.vote(2, "3599".into(), 2, &mut lies), Some("3599".into()));
        assert_eq!(lies, []);
    }

    /// An answer is accepted once f + 1 members gave it; a member counts once, and those that
    /// differ are reported, early or late.
    #[test]
    fn f_plus_one_alike() {
        let (mut poll, mut lies) = (Poll::default(), Vec::new());
        assert_eq!(poll.vote(0, bytes("lie"), 2, &mut lies), None);
        assert_eq!(poll.vote(1, bytes("true"), 2, &mut lies), None);
        assert_eq!(poll.vote(1, bytes("true"), 2, &mut lies), None, "the same member again");
        assert_eq!(poll.turnout(), (vec![0, 1], 1));
        assert_eq!(lies, []);
        assert_eq!(poll.vote(2, bytes("true"), 2, &mut lies), Some(bytes("true")));
        assert_eq!(lies.iter().map(|lie| lie.voter).collect::<Vec<_>>(), [0]);
        lies.clear();
        assert_eq!(poll.vote(3, bytes("late"), 2, &mut lies), None);
        assert_eq!(poll.vote(2, bytes("other"), 2, &mut lies), None);
        assert_eq!(lies.iter().map(|lie| lie.voter).collect::<Vec<_>>(), [3, 2]);
    }

    fn feed(
        tally: &mut Tally,
        voter: Voter,
        events: &[(i64, &'static str)],
    ) -> (Vec<News>, Vec<Lie>) {
        let (mut news, mut lies) = (Vec::new(), Vec::new());
        for (revision, text) in events {
            assert!(tally.event(voter, *revision, bytes(text), &mut news, &mut lies));
        }
        (news, lies)
    }

    /// Events are delivered in order and once, even if one of four members invents, changes or
    /// omits some.
    #[test]
    fn a_watch_survives_a_liar() {
        let mut tally = Tally::new(2, 5);
        (0..4).for_each(|voter| tally.begin(voter));
        let invented = [(5, "invented"), (6, "six"), (8, "changed"), (9, "nine")];
        assert_eq!(feed(&mut tally, 0, &invented), (vec![], vec![]));
        let truth = [(6, "six"), (8, "eight"), (9, "nine")];
        assert_eq!(feed(&mut tally, 1, &truth), (vec![], vec![]), "one may be the liar");
        let (news, lies) = feed(&mut tally, 2, &truth);
        let expected: Vec<News> =
            truth.iter().map(|(revision, text)| News::Events(*revision, bytes(text))).collect();
        assert_eq!(news, expected);
        assert!(!lies.is_empty() && lies.iter().all(|lie| lie.voter == 0), "{lies:?}");
        assert_eq!(feed(&mut tally, 3, &truth), (vec![], vec![]), "late, and honest");
        assert_eq!(tally.next, 10);
    }

    /// Progress requires f + 1 members and the delivery of all events: a single liar cannot advance
    /// it, and a pending event holds it back.
    #[test]
    fn progress_is_never_ahead() {
        let mut tally = Tally::new(2, 5);
        (0..4).for_each(|voter| tally.begin(voter));
        tally.progress(0, 1000);
        assert_eq!(tally.agreed(), 4);
        assert_eq!(feed(&mut tally, 1, &[(7, "seven")]).0, []);
        tally.progress(1, 9);
        assert_eq!(tally.agreed(), 6, "the liar and one with an event at 7");
        assert_eq!(feed(&mut tally, 2, &[(7, "seven")]).0.len(), 1);
        tally.progress(2, 8);
        assert_eq!(tally.agreed(), 9);
    }

    /// A reconnected member starts at the current revision, and does not count as a liar for the
    /// events that it missed.
    #[test]
    fn a_member_comes_back() {
        let mut tally = Tally::new(2, 5);
        (0..3).for_each(|voter| tally.begin(voter));
        feed(&mut tally, 0, &[(5, "a")]);
        tally.lost(0);
        assert_eq!(feed(&mut tally, 1, &[(5, "a"), (6, "b")]).0.len(), 1, "its word stands");
        assert_eq!(feed(&mut tally, 0, &[(6, "forged")]), (vec![], vec![]), "but nothing follows");
        tally.begin(0);
        assert_eq!(feed(&mut tally, 0, &[(6, "b")]), (vec![News::Events(6, bytes("b"))], vec![]));
    }

    /// A compaction ends a watch once f + 1 members report it.
    #[test]
    fn compaction_needs_agreement() {
        let mut tally = Tally::new(2, 5);
        assert_eq!(tally.compacted(0, 1000), None);
        assert_eq!(tally.compacted(0, 1000), None);
        assert_eq!(tally.compacted(2, 9), Some(News::Compacted(9)));
    }
}
