//! Retransmission, and catching up of lagging replicas.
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

use synod_core::{Index, NodeId, Output, Peer, Time, mutant};

use super::keys::Digest;
use super::liveness::TimerSubject;
use super::message::{Content, Message, Progress, Proposal, View};
use super::quorum::with_votes;
use super::{Mutant, Pbft, Phase};

/// The largest number of sequence numbers for which votes are resent, or proposals requested, at
/// once.
const RESEND_MAX: usize = 32;
/// The largest number of decisions in one reply.
const FETCH_MAX: u64 = 64;
/// The size in bytes at which a reply or a retransmission takes no further proposals.
const FETCH_BYTES: usize = 1 << 20;
/// The number of proposals kept from each sender while their digests are unconfirmed: one reply's
/// worth.
const FETCHED_MAX: usize = FETCH_MAX as usize;
/// The number of digests that a replica keeps after it has dropped the decisions' contents. A
/// lagging replica needs f + 1 matching digests for each decision.
const DIGESTS_MAX: usize = 1 << 18;
/// The number of view timeouts for which a replica's lag may fail to shrink, as during a series of
/// large decisions, before it stops asking the sender of its snapshot and tries other peers.
const SETBACKS_MAX: u32 = 4;

/// The progress of the others, and what this replica lacks.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    peers: BTreeMap<NodeId, PeerState>,
    /// The decided digests that others have reported.
    reported: BTreeMap<Index, BTreeMap<NodeId, Digest>>,
    /// Proposals with unconfirmed digests, by sender, so that a liar's garbage does not displace
    /// those of others.
    contents: BTreeMap<NodeId, BTreeMap<(Index, Digest), Arc<Proposal>>>,
    /// The proposals that this replica has requested, to begin the next view as its primary.
    missing: BTreeSet<(Index, Digest)>,
    /// The requested proposals that have arrived.
    found: BTreeMap<(Index, Digest), Arc<Proposal>>,
    /// The number of fetches so far, which selects the peer whose turn it is to send contents.
    turn: usize,
    /// The sender of the last snapshot, who alone may still have the contents that follow it.
    source: Option<Source>,
    /// The digests of the latest decisions whose contents were dropped, without gaps.
    dropped: VecDeque<Digest>,
    /// The sequence number after the last one in `dropped`.
    dropped_end: Index,
    /// This replica's position at the last heartbeat.
    was_at: Index,
    asked: CatchUpRequest,
    /// The request or position whose progress is being timed.
    pub(super) watched: Option<TimerSubject>,
}

/// A peer's last `Status`, which may be a lie, and the time of its arrival.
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
    /// Whether the request was repeated. A reply may then belong to an earlier request, and does
    /// not measure the round trip.
    is_repeated: bool,
}

/// The peer that is asked for contents after it has sent a snapshot. It may lie, so it is asked
/// only for as long as this replica advances at every check, and its lag shrinks.
#[derive(Debug)]
struct Source {
    id: NodeId,
    /// This replica's position at the last check.
    head: Index,
    /// The smallest lag so far, in sequence numbers.
    lag: u64,
    /// The number of checks since `lag` last shrank.
    setbacks: u32,
    check_at: Time,
}

impl CatchUp {
    /// Keeps the digest of a decision whose contents are dropped.
    pub(super) fn keep_digest(&mut self, at: Index, digest: Digest) {
        if at != self.dropped_end {
            // A digest's sequence number follows from its place, so a gap voids the earlier ones.
            self.dropped.clear();
        } else if self.dropped.len() == DIGESTS_MAX {
            self.dropped.pop_front();
        }
        self.dropped.push_back(digest);
        self.dropped_end = at.next();
    }

    /// The digest of the decision at `at`, if it is among the dropped ones.
    fn kept_digest(&self, at: Index) -> Option<Digest> {
        let back = usize::try_from(self.dropped_end.0.checked_sub(at.0)?).ok()?;
        self.dropped.get(self.dropped.len().checked_sub(back)?).copied()
    }

    /// Makes the sender of an adopted snapshot the source of the decisions after it.
    pub(super) fn continue_with(&mut self, id: NodeId) {
        // These values make the first check due at once, and let it count as progress.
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
        let place = values.len().checked_sub(others)?;
        values.get(place).copied()
    }

    /// Makes the view timer start again, so that a new primary gets the full timeout.
    pub(super) fn begin_view(&mut self) {
        self.watched = None;
    }

    /// Drops proposals that were gathered for a new view.
    pub(super) fn forget_found(&mut self) {
        self.missing.clear();
        self.found.clear();
    }

    /// Notes the proposals that the next view needs. They belong to a single selection, so they fit
    /// into a window.
    pub(super) fn wait_for(&mut self, missing: BTreeSet<(Index, Digest)>) {
        self.missing = missing;
    }

    /// Drops the reported digests and fetched proposals up to `at`, which this replica has
    /// executed.
    pub(super) fn executed(&mut self, at: Index) {
        self.reported = self.reported.split_off(&at.next());
        for given in self.contents.values_mut() {
            *given = given.split_off(&(at.next(), Digest::default()));
        }
    }

    /// The proposal with this digest, if a peer has sent it.
    pub(super) fn fetched(&self, at: Index, digest: Digest) -> Option<&Arc<Proposal>> {
        let name = (at, digest);
        self.found.get(&name).or_else(|| self.contents.values().find_map(|given| given.get(&name)))
    }

    /// Keeps a proposal until its digest is confirmed. The lowest numbers stay: they are needed
    /// first.
    fn keep(&mut self, from: NodeId, at: Index, proposal: Arc<Proposal>) {
        let given = self.contents.entry(from).or_default();
        given.insert((at, proposal.digest()), proposal);
        while given.len() > FETCHED_MAX {
            given.pop_last();
        }
    }
}

impl Pbft {
    /// How many replicas must report the same before it is believed: one more than can lie.
    fn witnesses_needed(&self) -> usize {
        mutant!(self, BelievesFew => return self.quorums.f.max(1));
        self.quorums.weak()
    }

    /// A position that at least one correct other replica has reached.
    fn others_are_at(&self) -> Index {
        self.catch_up
            .reached_by(self.witnesses_needed(), |progress| progress.executed)
            .unwrap_or_default()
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
        // Early: executed requests are decided, even if this disk lacks them.
        self.multicast_early(&Message::Status(progress), out);
        if self.phase == Phase::Changing {
            if let Some(own) = self.view_changes.get(&self.id)
                && own.view == self.view
            {
                self.multicast(&Message::ViewChange(own.clone()), out);
            }
            self.consider_new_view(out);
        }
        self.pool.forget_executed(&self.head.executed);
        self.retry_requests(out);
        self.fetch_missing(out);
        self.check_source();
        if self.state < head {
            // The state machine is behind the log's base, and only a snapshot can close that gap.
            self.fetch(self.state.next(), Content::Snapshot, out);
        } else if !self.lags() {
            self.catch_up.asked = CatchUpRequest::default();
        } else if head == self.catch_up.was_at {
            // A replica that lags but advances is merely slow. This one is stuck.
            self.fetch_again(out);
        }
        self.catch_up.was_at = head;
    }

    /// Requests the missing decisions, unless the last request may still be answered.
    fn fetch_again(&mut self, out: &mut Output<Self>) {
        let CatchUpRequest { at, patience, .. } = self.catch_up.asked;
        if self.now.since(at) >= patience {
            let patience =
                (patience * 2).clamp(self.options.heartbeat, self.options.view_timeout / 2);
            self.catch_up.asked = CatchUpRequest { at: self.now, patience, is_repeated: true };
            self.fetch(self.first_unknown(), Content::Proposals, out);
        }
    }

    /// Requests the decisions from `from` on, after a useful reply. The wait for a repetition
    /// becomes twice the measured round trip.
    fn fetch_next(&mut self, from: Index, out: &mut Output<Self>) {
        let CatchUpRequest { at, mut patience, is_repeated } = self.catch_up.asked;
        if !is_repeated {
            patience = (self.now.since(at) * 2).min(self.options.view_timeout / 2);
        }
        self.catch_up.asked = CatchUpRequest { at: self.now, patience, is_repeated: false };
        self.fetch(from, Content::Proposals, out);
    }

    /// Drops the source once this replica has caught up, or if the source does not help.
    fn check_source(&mut self) {
        let Some(source) = &self.catch_up.source else { return };
        if self.now < source.check_at {
            return;
        }
        let head = self.head.point.at;
        let lag = self.others_are_at().0.saturating_sub(head.0);
        let setbacks = if lag < source.lag { 0 } else { source.setbacks + 1 };
        let is_helping = head > source.head && setbacks <= SETBACKS_MAX;
        if lag == 0 || !is_helping {
            self.catch_up.source = None;
            return;
        }
        self.catch_up.source = Some(Source {
            id: source.id,
            head,
            lag: lag.min(source.lag),
            setbacks,
            check_at: self.now + self.options.view_timeout,
        });
    }

    /// Asks one peer for `content` from the sequence number `from` on, and all other peers for
    /// digests only. That peer is the sender of the last snapshot while it helps, and otherwise the
    /// next in turn.
    fn fetch(&mut self, from: Index, content: Content, out: &mut Output<Self>) {
        // Peers take turns, so that a silent or lying one costs only one attempt.
        self.catch_up.turn += 1;
        let others: Vec<NodeId> =
            self.voters.iter().copied().filter(|node| *node != self.id).collect();
        let in_turn = others.get(self.catch_up.turn % others.len().max(1));
        let source = self.catch_up.source.as_ref().map(|source| source.id);
        let Some(sender) = source.as_ref().or(in_turn) else { return };
        for peer in &others {
            let content = if peer == sender { content } else { Content::Digests };
            // A question promises nothing.
            self.send_early(*peer, Message::Fetch { from, content }, out);
        }
    }

    /// Whether this replica has accepted a proposal at this sequence number in the current view.
    fn has_accepted(&self, at: Index) -> bool {
        self.slots.get(&at).is_some_and(|slot| slot.accepted_in(self.view).is_some())
    }

    /// Accepts or requests the selected proposals that this backup lacked when the view began.
    fn fetch_missing(&mut self, out: &mut Output<Self>) {
        if self.phase != Phase::Active {
            return;
        }
        let selected = self.selection.iter().map(|(at, digest)| (*at, *digest));
        let missing: Vec<(Index, Digest)> =
            selected.filter(|(at, _)| !self.has_accepted(*at)).take(RESEND_MAX).collect();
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

    /// Notes a peer's position, and resends what the peer seems to have missed.
    pub(super) fn on_status(&mut self, from: NodeId, progress: Progress, out: &mut Output<Self>) {
        let before = self.catch_up.peers.insert(from, PeerState { progress, at: self.now });
        // Nothing is acknowledged, so a lack of progress is the sign of a lost message.
        let stands_still =
            before.is_some_and(|before| before.progress.executed == progress.executed);
        // Without the checkpoint the peer's window does not move, and it refuses later proposals.
        if progress.stable < self.stable.point.at {
            self.send(from, Message::Stable(self.stable.clone()), out);
        }
        if stands_still {
            if let Some((point, signature)) = self.own_checkpoint()
                && point.at > progress.stable
            {
                self.send(from, Message::Checkpoint { point, signature }, out);
            }
            if let Some(attestation) = self.own_attestation_above(progress.proven) {
                self.send(from, attestation, out);
            }
        }
        if let Some(new_view) = &self.new_view
            && progress.view < new_view.view
        {
            self.send(from, Message::NewView(new_view.clone()), out);
        } else if progress.view == self.view
            && stands_still
            && progress.executed >= self.stable.point.at
        {
            // A peer that is further behind fetches decisions. Resent proposals would only compete
            // with them for the link.
            self.resend_votes(from, progress.executed, out);
        }
    }

    /// This replica's `Saved` message, if its snapshot is newer than a peer's last `proven` one.
    fn own_attestation_above(&self, proven: Index) -> Option<Message> {
        let (at, _) = self.snapshots.covered()?;
        if at > proven { self.own_attestation() } else { None }
    }

    /// Resends this replica's messages about sequence numbers after `executed`. Their records
    /// exist; `send` waits until they are durable.
    fn resend_votes(&mut self, to: NodeId, executed: Index, out: &mut Output<Self>) {
        let view = self.view;
        let is_primary = self.is_primary();
        let mut bytes = 0;
        for (at, slot) in self.slots.range(executed.next()..).take(RESEND_MAX) {
            // A replica whose disk hangs stands still at every heartbeat, so contents are limited.
            if is_primary
                && bytes < FETCH_BYTES
                && let Some(proposal) = slot.accepted_in(view)
            {
                bytes += proposal.bytes();
                self.send(
                    to,
                    Message::PrePrepare { view, at: *at, proposal: proposal.clone() },
                    out,
                );
            }
            if let Some((voted_in, digest)) = slot.prepare_of(self.id)
                && voted_in == view
            {
                self.send(to, Message::Prepare { view, at: *at, digest }, out);
            }
            // Unlike a prepare, a commit of an earlier view can still complete a quorum.
            if let Some((view, digest)) = slot.commit_of(self.id) {
                self.send(to, Message::Commit { view, at: *at, digest }, out);
            }
        }
    }

    /// Sends a lagging replica the decisions from `first` on, or a snapshot if they were dropped.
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
        let wants_proposals = content == Content::Proposals;
        let wants_dropped = wants_proposals && !self.decided.contains_key(&first);
        if content == Content::Snapshot || wants_dropped {
            self.offer_snapshot(from, first, out);
            return;
        }
        let mut digests = Vec::new();
        let mut proposals = Vec::new();
        let mut bytes = 0;
        for at in (first.0..=head.0.min(first.0 + FETCH_MAX - 1)).map(Index) {
            let Some(digest) = self.decided_digest(at) else { break };
            digests.push(digest);
            if wants_proposals && let Some(proposal) = self.decided.get(&at) {
                bytes += proposal.bytes();
                // The first proposal is sent whatever its size, or it could never be fetched.
                if bytes <= FETCH_BYTES || proposals.is_empty() {
                    proposals.push(proposal.clone());
                }
            }
        }
        if digests.is_empty() {
            return;
        }
        // Early: executed requests are decided, even if this disk lacks them.
        self.send_early(from, Message::Decided { from: first, digests, proposals }, out);
    }

    /// The digest of the decision at `at`, if this replica still knows it.
    fn decided_digest(&self, at: Index) -> Option<Digest> {
        if let Some(proposal) = self.decided.get(&at) {
            return Some(proposal.digest());
        }
        // A decision needs f + 1 confirmations, even if only one peer still has its contents.
        mutant!(self, ForgetsDigests => return None);
        self.catch_up.kept_digest(at)
    }

    /// Notes the decisions that one peer reports, and adopts those that are now confirmed.
    pub(super) fn on_decided(
        &mut self,
        from: NodeId,
        first: Index,
        digests: Vec<Digest>,
        proposals: Vec<Arc<Proposal>>,
        out: &mut Output<Self>,
    ) {
        let head = self.head.point.at;
        // The limit keeps a liar from filling memory with reports about distant sequence numbers.
        let far = Index(head.0 + FETCH_MAX * 4);
        for (place, digest) in digests.into_iter().enumerate().take(FETCH_MAX as usize) {
            let at = Index(first.0 + place as u64);
            if at > head && at <= far {
                self.catch_up.reported.entry(at).or_default().insert(from, digest);
            }
        }
        for (place, proposal) in proposals.into_iter().enumerate().take(FETCH_MAX as usize) {
            let at = Index(first.0 + place as u64);
            if at > head && at <= far {
                self.catch_up.keep(from, at, proposal);
            }
        }
        let before = self.first_unknown();
        let reported: Vec<Index> = self.catch_up.reported.keys().copied().collect();
        for at in reported {
            self.consider_reported(at, out);
        }
        // Only a reply that brings progress causes the next request. Every peer replies, so the
        // requests would otherwise multiply.
        let after = self.first_unknown();
        if after > before && self.others_are_at() >= after {
            self.fetch_next(after, out);
        }
    }

    /// Decides the proposal at `at`, if enough replicas have reported its digest and its contents
    /// are here.
    fn consider_reported(&mut self, at: Index, out: &mut Output<Self>) {
        if self.is_decided(at) {
            return;
        }
        let Some(reported) = self.catch_up.reported.get(&at) else { return };
        let Some(digest) = with_votes(reported.values().copied(), self.witnesses_needed()) else {
            return;
        };
        // The digest vouches for the contents, so they may come from anyone.
        let Some(proposal) = self.proposal_of(at, digest) else { return };
        out.record(self.decision_record(at, &proposal));
        self.decide(at, proposal);
    }

    /// Sends a peer the contents of a proposal that a view change has selected.
    pub(super) fn on_fetch_proposal(
        &mut self,
        from: NodeId,
        at: Index,
        digest: Digest,
        out: &mut Output<Self>,
    ) {
        if let Some(proposal) = self.proposal_of(at, digest) {
            // Early: the contents are no vote for the proposal.
            self.send_early(from, Message::Fetched { at, proposal }, out);
        }
    }

    /// Uses a fetched proposal: a backup accepts it, and the next primary may now begin its view.
    pub(super) fn on_fetched(
        &mut self,
        at: Index,
        proposal: Arc<Proposal>,
        out: &mut Output<Self>,
    ) {
        let digest = proposal.digest();
        let wanted = self.selection.get(&at) == Some(&digest);
        if wanted && self.phase == Phase::Active {
            if !self.has_accepted(at) {
                self.accept(at, proposal, out);
            }
            return;
        }
        let was_requested = self.catch_up.missing.remove(&(at, digest));
        if !was_requested {
            return;
        }
        self.catch_up.found.insert((at, digest), proposal);
        // Each attempt at the new view requests everything that is still missing. With an attempt
        // after every reply, the messages would multiply.
        mutant!(self, RepliesCauseRequests => return self.consider_new_view(out));
        if self.catch_up.missing.is_empty() {
            self.consider_new_view(out);
        }
    }
}
