//! Retransmission, and catching up of lagging replicas (5.2; 2002, 5.2).
//!
//! Every replica regularly reports its position. A replica that sees another one stand still
//! resends its own messages about the next sequence numbers; replicas never speak for others. A
//! replica that is behind f + 1 others asks all of them for decided digests, and one of them, in
//! turn, for the contents: it believes what f + 1 report alike, and discards contents that do not
//! match their digest. Decisions that are no longer kept come as a snapshot. Its sender keeps the
//! decisions that follow it, and the others keep their digests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Index, NodeId, Output, Peer, Time};

use super::keys::Digest;
use super::liveness::TimerSubject;
use super::message::{Content, Message, Progress, Proposal, Record, View};
use super::{Pbft, Phase};

/// The number of sequence numbers resent at once.
const RESEND_MAX: usize = 32;
/// The number of decisions in one reply.
const FETCH_MAX: u64 = 64;
/// The size of their contents.
const FETCH_BYTES: usize = 1 << 20;
/// The number of proposals kept from each sender while their digests are unconfirmed: one reply's
/// worth.
const FETCHED_MAX: usize = FETCH_MAX as usize;
/// Digests of decisions that a PBFT replica keeps after it has dropped their contents, for replicas
/// that catch up.
const DIGESTS_MAX: usize = 1 << 18;
/// View timeouts for which a PBFT replica that catches up may fall further behind, as over a run of
/// large decisions, before it asks another peer.
const SETBACKS_MAX: u32 = 4;

/// The progress of the others, and what this replica lacks.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    peers: BTreeMap<NodeId, PeerState>,
    /// The decided digests that others have reported.
    told: BTreeMap<Index, BTreeMap<NodeId, Digest>>,
    /// Proposals with unconfirmed digests, by sender, so that a liar's garbage does not displace
    /// those of others.
    contents: BTreeMap<NodeId, BTreeMap<(Index, Digest), Arc<Proposal>>>,
    /// Proposals that the primary of the next view must propose and does not have: requested, and
    /// received.
    missing: BTreeSet<(Index, Digest)>,
    found: BTreeMap<(Index, Digest), Arc<Proposal>>,
    /// Whose turn it is to send contents.
    turn: usize,
    /// The sender of the last snapshot, who alone may still have the contents that follow it.
    source: Option<Source>,
    /// The digests of the latest decisions whose contents were dropped, and the position after
    /// them.
    dropped: VecDeque<Digest>,
    dropped_end: Index,
    /// This replica's position at the last heartbeat.
    was_at: Index,
    asked: CatchUpRequest,
    /// The request or position whose progress is being timed.
    pub(super) watched: Option<TimerSubject>,
}

#[derive(Debug, Default)]
struct PeerState {
    progress: Progress,
    at: Time,
}

/// The last request for decisions. Each repetition costs a full reply, which on a slow link delays
/// the next one further, so the wait adapts as TCP's does (Karn's algorithm).
#[derive(Debug, Default)]
struct CatchUpRequest {
    at: Time,
    /// The wait before it is repeated.
    patience: Duration,
    /// A reply may then belong to an earlier request, and measures nothing.
    is_repeated: bool,
}

/// It may lie, so it is asked only for as long as this replica advances at every check, and its lag
/// shrinks.
#[derive(Debug)]
struct Source {
    id: NodeId,
    /// This replica's position at the last check.
    head: Index,
    /// The smallest lag so far, and the number of checks since.
    lag: u64,
    setbacks: u32,
    check_at: Time,
}

impl CatchUp {
    /// Keeps the digest of a decision whose contents are dropped.
    pub(super) fn keep_digest(&mut self, at: Index, digest: Digest) {
        if std::mem::replace(&mut self.dropped_end, at.next()) != at {
            self.dropped.clear();
        } else if self.dropped.len() == DIGESTS_MAX {
            self.dropped.pop_front();
        }
        self.dropped.push_back(digest);
    }

    fn kept_digest(&self, at: Index) -> Option<Digest> {
        let back = usize::try_from(self.dropped_end.0.checked_sub(at.0)?).ok()?;
        self.dropped.get(self.dropped.len().checked_sub(back)?).copied()
    }

    /// A snapshot from this replica was adopted.
    pub(super) fn continue_with(&mut self, id: NodeId) {
        self.source = Some(Source {
            id,
            head: Index::ZERO,
            lag: u64::MAX,
            setbacks: 0,
            check_at: Time::ZERO,
        });
    }

    /// The peers' state, for operators.
    pub(super) fn peers(&self, now: Time) -> Vec<Peer> {
        let shown = |(id, heard): (&NodeId, &PeerState)| Peer {
            id: *id,
            matched: heard.progress.executed,
            silent: Some(now.since(heard.at)),
            snapshotting: false,
        };
        self.peers.iter().map(shown).collect()
    }

    /// The number of replicas that have reported their position within this time.
    pub(super) fn heard_within(&self, time: Duration, now: Time) -> usize {
        self.peers.values().filter(|peer| now.since(peer.at) <= time).count()
    }

    /// The latest view that this many others have reached.
    pub(super) fn view_of(&self, others: usize) -> Option<View> {
        self.reached_by(others, |progress| progress.view)
    }

    /// The highest value that this many others have reached.
    fn reached_by<T: Ord + Copy>(
        &self,
        others: usize,
        value: impl Fn(&Progress) -> T,
    ) -> Option<T> {
        let mut values: Vec<T> = self.peers.values().map(|peer| value(&peer.progress)).collect();
        values.sort_unstable();
        values.len().checked_sub(others).and_then(|place| values.get(place)).copied()
    }

    pub(super) fn begin_view(&mut self) {
        self.watched = None;
    }

    /// Drops proposals that were gathered for a new view.
    pub(super) fn forget_found(&mut self) {
        self.missing.clear();
        self.found.clear();
    }

    /// The next view needs these. They belong to a single selection, so they fit into a window.
    pub(super) fn wait_for(&mut self, missing: BTreeSet<(Index, Digest)>) {
        self.missing = missing;
    }

    /// Drops everything up to here, which was executed.
    pub(super) fn executed(&mut self, at: Index) {
        self.told = self.told.split_off(&at.next());
        for given in self.contents.values_mut() {
            *given = given.split_off(&(at.next(), Digest::default()));
        }
    }

    pub(super) fn fetched(&self, at: Index, digest: Digest) -> Option<&Arc<Proposal>> {
        let name = (at, digest);
        self.found.get(&name).or_else(|| self.contents.values().find_map(|given| given.get(&name)))
    }

    fn keep(&mut self, from: NodeId, at: Index, proposal: Arc<Proposal>) {
        let given = self.contents.entry(from).or_default();
        given.insert((at, proposal.digest()), proposal);
        while given.len() > FETCHED_MAX {
            given.pop_last();
        }
    }
}

impl Pbft {
    /// A position that at least one correct other replica has reached.
    fn others_are_at(&self) -> Index {
        self.catch_up.reached_by(self.weak(), |progress| progress.executed).unwrap_or_default()
    }

    /// Whether this replica is behind a correct one.
    pub(super) fn lags(&self) -> bool {
        self.others_are_at() > self.head.point.at
    }

    /// Reports this replica's position, and repeats what may be lost.
    pub(super) fn heartbeat(&mut self, out: &mut Output<Self>) {
        let head = self.head.point.at;
        self.catch_up.executed(head);
        let progress = Progress {
            view: self.view,
            executed: head,
            stable: self.stable.point.at,
            proven: self.snapshots.proven(),
        };
        // Executed requests are decided, even if this disk lacks them.
        self.multicast_early(&Message::Status(progress), out);
        if self.phase == Phase::Changing {
            if let Some(own) = self.view_changes.get(&self.id).filter(|it| it.view == self.view) {
                self.multicast(&Message::ViewChange(own.clone()), out);
            }
            self.consider_new_view(out);
        }
        self.pool.forget_executed(&self.head.executed);
        self.retry_requests(out);
        self.fetch_missing(out);
        self.check_source();
        if self.state < head {
            self.fetch(self.state.next(), Content::Snapshot, out);
        } else if !self.lags() {
            self.catch_up.asked = CatchUpRequest::default();
        } else if head == self.catch_up.was_at {
            self.fetch_again(out);
        }
        self.catch_up.was_at = head;
    }

    fn fetch_again(&mut self, out: &mut Output<Self>) {
        let CatchUpRequest { at, patience, .. } = self.catch_up.asked;
        if self.now.since(at) >= patience {
            let patience =
                (patience * 2).clamp(self.options.heartbeat, self.options.view_timeout / 2);
            self.catch_up.asked = CatchUpRequest { at: self.now, patience, is_repeated: true };
            self.fetch(self.first_unknown(), Content::Proposals, out);
        }
    }

    /// A reply has arrived: requests the decisions after it.
    fn fetch_next(&mut self, from: Index, out: &mut Output<Self>) {
        let CatchUpRequest { at, mut patience, is_repeated } = self.catch_up.asked;
        if !is_repeated {
            patience = (self.now.since(at) * 2).min(self.options.view_timeout / 2);
        }
        self.catch_up.asked = CatchUpRequest { at: self.now, patience, is_repeated: false };
        self.fetch(from, Content::Proposals, out);
    }

    fn check_source(&mut self) {
        let Some(source) = self.catch_up.source.take_if(|source| source.check_at <= self.now)
        else {
            return;
        };
        let head = self.head.point.at;
        let lag = self.others_are_at().0.saturating_sub(head.0);
        let setbacks = if lag < source.lag { 0 } else { source.setbacks + 1 };
        if lag > 0 && head > source.head && setbacks <= SETBACKS_MAX {
            let (lag, check_at) = (lag.min(source.lag), self.now + self.options.view_timeout);
            self.catch_up.source = Some(Source { head, lag, setbacks, check_at, ..source });
        }
    }

    /// Requests decided digests from all others from here on, and the contents from the source or
    /// the next in turn.
    fn fetch(&mut self, from: Index, content: Content, out: &mut Output<Self>) {
        self.catch_up.turn += 1;
        let others: Vec<NodeId> = self.voters.iter().copied().filter(|it| *it != self.id).collect();
        let in_turn = others.get(self.catch_up.turn % others.len().max(1));
        let source = self.catch_up.source.as_ref().map(|source| source.id);
        let Some(giver) = source.as_ref().or(in_turn) else { return };
        for peer in &others {
            let content = if peer == giver { content } else { Content::Digests };
            // A question promises nothing.
            self.say_early(*peer, Message::Fetch { from, content }, out);
        }
    }

    /// A backup requests a selected proposal that it lacks.
    fn fetch_missing(&mut self, out: &mut Output<Self>) {
        if self.phase != Phase::Active {
            return;
        }
        let lacks = |(at, digest): (&Index, &Digest)| {
            let accepted =
                self.slots.get(at).is_some_and(|slot| slot.accepted_in(self.view).is_some());
            (!accepted).then_some((*at, *digest))
        };
        let missing: Vec<(Index, Digest)> =
            self.selection.iter().filter_map(lacks).take(RESEND_MAX).collect();
        for (at, digest) in missing {
            match self.proposal_of(at, digest) {
                Some(proposal) => self.accept(at, proposal, out),
                // A question promises nothing.
                None => self.multicast_early(&Message::FetchProposal { at, digest }, out),
            }
        }
    }

    /// The first sequence number whose decision is unknown.
    fn first_unknown(&self) -> Index {
        let mut at = self.head.point.at.next();
        while self.decided.contains_key(&at) {
            at = at.next();
        }
        at
    }

    pub(super) fn on_status(&mut self, from: NodeId, progress: Progress, out: &mut Output<Self>) {
        let before = self.catch_up.peers.insert(from, PeerState { progress, at: self.now });
        let stands_still = before.is_some_and(|it| it.progress.executed == progress.executed);
        if progress.stable < self.stable.point.at {
            self.say(from, Message::Stable(self.stable.clone()), out);
        }
        if let Some(own) = self.own_checkpoint() {
            let is_news =
                matches!(&own, Message::Checkpoint { point, .. } if point.at > progress.stable);
            if is_news && stands_still {
                self.say(from, own, out);
            }
        }
        if stands_still
            && let Some(Message::Saved { at, state, signature }) =
                self.own_attestation_above(progress.proven)
        {
            self.say(from, Message::Saved { at, state, signature }, out);
        }
        if let Some(new_view) = self.new_view.as_ref().filter(|it| progress.view < it.view) {
            self.say(from, Message::NewView(new_view.clone()), out);
        } else if progress.view == self.view
            && stands_still
            && progress.executed >= self.stable.point.at
        {
            // Further behind it fetches decisions, and resent proposals would only take the link
            // from those.
            self.say_again(from, progress.executed, out);
        }
    }

    fn own_attestation_above(&self, proven: Index) -> Option<Message> {
        let (at, _) = self.snapshots.covered()?;
        if at > proven { self.own_attestation() } else { None }
    }

    /// Resends this replica's messages about sequence numbers after `executed`. Their records
    /// exist; `send` waits until they are durable.
    fn say_again(&mut self, to: NodeId, executed: Index, out: &mut Output<Self>) {
        let view = self.view;
        let (is_primary, mut bytes) = (self.is_primary(), 0);
        for (at, slot) in self.slots.range(executed.next()..).take(RESEND_MAX) {
            // A replica whose disk hangs stands still at every heartbeat, so contents are limited.
            if is_primary
                && bytes < FETCH_BYTES
                && let Some(proposal) = slot.accepted_in(view)
            {
                bytes += proposal.bytes();
                self.say(
                    to,
                    Message::PrePrepare { view, at: *at, proposal: proposal.clone() },
                    out,
                );
            }
            let [prepare, commit] = slot.said_by(self.id);
            if let Some((view, digest)) = prepare.filter(|said| said.0 == view) {
                self.say(to, Message::Prepare { view, at: *at, digest }, out);
            }
            if let Some((view, digest)) = commit {
                self.say(to, Message::Commit { view, at: *at, digest }, out);
            }
        }
    }

    pub(super) fn on_fetch(
        &mut self,
        from: NodeId,
        first: Index,
        content: Content,
        out: &mut Output<Self>,
    ) {
        let head = self.head.point.at;
        if first == Index::ZERO || first > head {
            return;
        }
        if content == Content::Snapshot
            || content == Content::Proposals && !self.decided.contains_key(&first)
        {
            return self.offer_snapshot(from, first, out);
        }
        let (mut digests, mut proposals, mut bytes) = (Vec::new(), Vec::new(), 0);
        for at in (first.0..=head.0.min(first.0 + FETCH_MAX - 1)).map(Index) {
            let proposal = self.decided.get(&at);
            let kept = || self.catch_up.kept_digest(at).filter(|_| self.confirms_dropped());
            let Some(digest) = proposal.map(|it| it.digest()).or_else(kept) else {
                break;
            };
            digests.push(digest);
            if let Some(proposal) = proposal.filter(|_| content == Content::Proposals) {
                bytes += proposal.bytes();
                if bytes <= FETCH_BYTES || proposals.is_empty() {
                    proposals.push(proposal.clone());
                }
            }
        }
        if digests.is_empty() {
            return;
        }
        // Facts: executed requests are decided, even if this disk lacks them.
        self.say_early(from, Message::Decided { from: first, digests, proposals }, out);
    }

    pub(super) fn on_decided(
        &mut self,
        from: NodeId,
        first: Index,
        digests: Vec<Digest>,
        proposals: Vec<Arc<Proposal>>,
        out: &mut Output<Self>,
    ) {
        let head = self.head.point.at;
        let far = Index(head.0 + FETCH_MAX * 4);
        for (place, digest) in digests.into_iter().enumerate().take(FETCH_MAX as usize) {
            let at = Index(first.0 + place as u64);
            if at > head && at <= far {
                self.catch_up.told.entry(at).or_default().insert(from, digest);
            }
        }
        for (place, proposal) in proposals.into_iter().enumerate().take(FETCH_MAX as usize) {
            let at = Index(first.0 + place as u64);
            if at > head && at <= far {
                self.catch_up.keep(from, at, proposal);
            }
        }
        let before = self.first_unknown();
        let told: Vec<Index> = self.catch_up.told.keys().copied().collect();
        for at in told {
            self.consider_told(at, out);
        }
        let after = self.first_unknown();
        if after > before && self.others_are_at() >= after {
            self.fetch_next(after, out);
        }
    }

    /// Accepts digests that enough replicas have reported.
    fn consider_told(&mut self, at: Index, out: &mut Output<Self>) {
        if at <= self.head.point.at || self.decided.contains_key(&at) {
            return;
        }
        let Some(told) = self.catch_up.told.get(&at) else { return };
        let mut counts: BTreeMap<Digest, usize> = BTreeMap::new();
        for digest in told.values() {
            *counts.entry(*digest).or_default() += 1;
        }
        let needed = self.weak();
        let Some((digest, _)) = counts.into_iter().find(|(_, count)| *count >= needed) else {
            return;
        };
        let Some(proposal) = self.proposal_of(at, digest) else { return };
        let held = self.slots.get(&at).is_some_and(|slot| slot.proposal(digest).is_some());
        out.record(if held {
            Record::Decided { at, digest }
        } else {
            Record::Learned { at, proposal: proposal.clone() }
        });
        self.decide(at, proposal);
    }

    pub(super) fn on_fetch_proposal(
        &mut self,
        from: NodeId,
        at: Index,
        digest: Digest,
        out: &mut Output<Self>,
    ) {
        if let Some(proposal) = self.proposal_of(at, digest) {
            // A content says nothing about its decision.
            self.say_early(from, Message::Fetched { at, proposal }, out);
        }
    }

    pub(super) fn on_fetched(
        &mut self,
        at: Index,
        proposal: Arc<Proposal>,
        out: &mut Output<Self>,
    ) {
        let digest = proposal.digest();
        let wanted = self.selection.get(&at) == Some(&digest);
        if wanted && self.phase == Phase::Active {
            let view: View = self.view;
            if self.slots.get(&at).is_none_or(|slot| slot.accepted_in(view).is_none()) {
                self.accept(at, proposal, out);
            }
        } else if self.catch_up.missing.remove(&(at, digest)) {
            self.catch_up.found.insert((at, digest), proposal);
            if self.catch_up.missing.is_empty() || self.requests_after_reply() {
                self.consider_new_view(out);
            }
        }
    }
}
