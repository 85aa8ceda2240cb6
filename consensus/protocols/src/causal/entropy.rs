//! Anti-entropy: casts are resent until every replica has them.
//!
//! Replicas exchange what they have (Have): regularly while there is *news*, that is, new
//! deliveries, and rarely otherwise. A replica resends every overdue cast that a peer lacks,
//! whatever its origin, because the origin may have failed or may not reach that peer. So a cast
//! spreads from any replica that has it, and is lost only with all of them. Casts are sent in the
//! sender's own order of delivery, in which the receiver can accept them.
//!
//! A member that lacks casts which are no longer kept gets a snapshot (`compaction`).

use std::time::Duration;

use synod_core::{Index, NodeId, Output, Time, Vector, mutant};

use super::log::bytes_of;
use super::message::Then;
use super::stability::Floor;
use super::{Causal, Message, Mutant};

/// The number of consecutive rounds of gossip that report news, in case some messages are lost.
const ROUNDS_AFTER_NEWS: u32 = 3;

/// Without news, only one round of gossip in this many sends a Have.
const QUIET_ROUNDS: u32 = 10;

/// The number of gossip intervals after which a silent peer gets no more casts, until it responds
/// again.
const SILENT_ROUNDS: u32 = 30;

/// What is known of another replica.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) has: Holdings,
    /// The peer has every cast of this replica's log up to this position.
    pub(super) cursor: Index,
    /// The clock that the peer's future casts exceed (see `stability`).
    pub(super) floor: Floor,
    /// When the peer's last message arrived.
    pub(super) heard: Option<Time>,
    /// When it became a peer.
    since: Time,
    /// Whether the peer waits for a Have.
    pub(super) wants_have: bool,
    /// Whether the next flush looks for casts that the peer lacks.
    is_resend_due: bool,
    /// The position of the last cast that was resent to the peer, and when that was.
    resent_to: Index,
    resent_at: Time,
    /// When a snapshot was sent that the peer has not confirmed yet, and the casts in it.
    pub(super) snapshot: Option<(Time, Vector)>,
}

/// What a replica says that it has.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    /// The casts that are durable there.
    pub(super) known: Vector,
    /// The casts that it no longer keeps.
    pub(super) forgot: Vector,
    /// The number of deliveries in its newest snapshot.
    pub(super) saved: u64,
}

impl Holdings {
    /// Adds a report. Each part only grows, so a report that arrives late does no harm.
    fn join(&mut self, other: &Holdings) {
        self.known.join(&other.known);
        self.forgot.join(&other.forgot);
        self.saved = self.saved.max(other.saved);
    }
}

impl Peer {
    pub(super) fn new(now: Time) -> Peer {
        Peer {
            has: Holdings::default(),
            cursor: Index::ZERO,
            floor: Floor::default(),
            heard: None,
            since: now,
            wants_have: false,
            is_resend_due: false,
            resent_to: Index::ZERO,
            resent_at: now,
            snapshot: None,
        }
    }

    /// Whether it was heard from recently, or is new.
    pub(super) fn is_awake(&self, now: Time, gossip: Duration) -> bool {
        now.since(self.heard.unwrap_or(self.since)) < gossip * SILENT_ROUNDS
    }

    /// Resets the positions, after the log was renumbered to begin at `base`.
    pub(super) fn renumber(&mut self, base: Index, now: Time) {
        self.cursor = base;
        self.resent_to = base;
        self.resent_at = now;
    }
}

impl Causal {
    /// Notes what a peer has on disk, and the clock that its future casts exceed.
    pub(super) fn on_have(&mut self, from: NodeId, has: Holdings, clock: u64) {
        let members = &self.delivered.members;
        let joining = members.is_empty();
        // Removed members are heard, so that they can be sent their removal. An unknown sender is
        // ignored until the cast that adds it has been delivered here.
        if !joining && !members.added.contains(&from) {
            return;
        }
        let now = self.now;
        let base = self.log.base().at();
        let peer = self.peers.entry(from).or_insert_with(|| Peer::new(now));
        peer.heard = Some(now);
        peer.has.join(&has);
        peer.is_resend_due = true;
        // A replica that has not joined yet only replies.
        peer.wants_have |= joining;
        peer.cursor = peer.cursor.max(base);
        while let Some(entry) = self.log.get(peer.cursor.next())
            && peer.has.known.get(entry.cast.origin) >= entry.cast.number
        {
            peer.cursor = peer.cursor.next();
        }
        if let Some((_, contents)) = &peer.snapshot
            && peer.has.known.dominates(contents)
        {
            peer.snapshot = None;
        }
        self.note_promise(from, &has.known, clock);
    }

    /// Holds a round of gossip, if one is due.
    pub(super) fn on_timeout(&mut self, out: &mut Output<Self>) {
        if self.now < self.gossip_due {
            return;
        }
        self.gossip_due = self.now + self.options.gossip;
        // A peer that has missed a cast has no news, and so rarely asks. Resend without waiting for
        // it.
        for peer in self.peers.values_mut() {
            if peer.heard.is_some() && peer.is_awake(self.now, self.options.gossip) {
                peer.is_resend_due = true;
            }
        }
        // Gossip slows down without news, but never stops: it is how a healed partition is noticed.
        let is_news = self.gossiped != self.delivered;
        self.quiet_rounds = if is_news { 0 } else { self.quiet_rounds.saturating_add(1) };
        if self.quiet_rounds >= ROUNDS_AFTER_NEWS && !self.quiet_rounds.is_multiple_of(QUIET_ROUNDS)
        {
            return;
        }
        self.gossiped = self.delivered.clone();
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in peers {
            self.send_have(id, out);
        }
    }

    /// Reports what this replica has.
    fn send_have(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.adopting.is_some() {
            return; // An adopted snapshot is not durable yet.
        }
        // Peers never resend a confirmed cast, so only durable ones may be confirmed.
        let vector = self.delivered.vector.clone();
        mutant!(self, ConfirmsBeforeDisk => let vector = self.log.accepted().clone());
        let forgot = self.log.base().vector.clone();
        let saved = self.compaction.saved_at().0;
        // Early: it covers only delivered casts, which are durable.
        out.send_early(to, Message::Have { vector, clock: self.delivered.clock, forgot, saved });
    }

    /// Updates the peers after a change of the members.
    pub(super) fn update_peers(&mut self) {
        let members = &self.delivered.members;
        for member in members.iter().filter(|member| *member != self.id) {
            self.peers.entry(member).or_insert_with(|| Peer::new(self.now));
        }
        // A removed member stays a peer until it knows of its removal. Otherwise it would keep
        // accepting writes that reach nobody.
        self.peers.retain(|member, peer| {
            let Some((origin, number)) = members.removed.get(member) else { return true };
            let knows_removal = peer.has.known.get(*origin) >= *number;
            !knows_removal || peer.is_resend_due || peer.wants_have
        });
    }

    /// Replies to peers that ask, and sends missing casts.
    pub(super) fn answer_peers(&mut self, out: &mut Output<Self>) {
        let everything_delivered = self.delivered.at() == self.log.last();
        let waiting = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.wants_have || peer.is_resend_due)
            .map(|(id, _)| *id);
        for id in waiting.collect::<Vec<_>>() {
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            // The answer waits for the disk, so that it confirms the casts that asked for it.
            let answers = peer.wants_have && everything_delivered;
            if answers {
                peer.wants_have = false;
            }
            if peer.is_resend_due {
                peer.is_resend_due = false;
                self.resend_missing(id, out);
            }
            if answers {
                self.send_have(id, out);
            }
        }
    }

    /// Sends a peer the casts that it lacks.
    fn resend_missing(&mut self, to: NodeId, out: &mut Output<Self>) {
        mutant!(self, NeverSaysAgain => return);
        let now = self.now;
        let resend = self.options.resend;
        let Some(peer) = self.peers.get(&to) else { return };
        if peer.has.known.dominates(&self.delivered.vector) {
            return;
        }
        // The peer lacks casts that this log has dropped.
        if !peer.has.known.dominates(&self.log.base().vector) {
            self.offer_snapshot(to, out);
            return;
        }
        let mut casts = Vec::new();
        let mut bytes = 0;
        let mut reached = peer.cursor;
        let mut then = Then::Nothing;
        for (at, entry) in self.log.after(peer.cursor) {
            // Undelivered casts may not be durable yet.
            if at > self.delivered.at() {
                break;
            }
            let cast = &entry.cast;
            if peer.has.known.get(cast.origin) >= cast.number {
                continue;
            }
            // A copy of the cast, or its confirmation, may still be in flight.
            let is_fresh = now.since(entry.since) < resend;
            let was_just_resent = at <= peer.resent_to && now.since(peer.resent_at) < resend;
            if is_fresh || was_just_resent {
                continue;
            }
            // Casts of other origins are passed on too. If their origin is gone, everything that
            // depends on them would otherwise wait at the peer for ever.
            mutant!(self, NeverPassesOn => if cast.origin != self.id { continue });
            if bytes >= self.options.cast_bytes_max {
                // The message is full. The peer's answer triggers the next one.
                then = Then::Tell;
                break;
            }
            bytes += bytes_of(cast);
            casts.push(cast.clone());
            reached = at;
        }
        if casts.is_empty() {
            return;
        }
        // Early: these casts were delivered, so they are durable.
        out.send_early(to, Message::Cast { casts, then });
        if let Some(peer) = self.peers.get_mut(&to) {
            // One timer covers all resent casts. If `resent_to` moves back, the casts after it may
            // be resent sooner than necessary.
            peer.resent_to = reached;
            peer.resent_at = now;
        }
    }
}
