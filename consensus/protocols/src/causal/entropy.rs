//! Anti-entropy: casts are resent until every replica has them.
//!
//! Replicas exchange what they have (Have): regularly while there is news, and rarely otherwise. A
//! replica resends what another one lacks: its own casts first; and those of others when they are
//! overdue, because their origin may have failed or may not reach that replica. So a cast spreads
//! from any replica that has it, and is lost only with all of them. Casts are sent in the sender's
//! own order of delivery, in which the receiver can accept them.
//!
//! A member that lacks casts which are no longer kept gets a snapshot (`compaction`).

use std::time::Duration;

use synod_core::{Index, NodeId, Output, Time, Vector};

use super::message::Then;
use super::stability::Floor;
use super::{Causal, Message};
use crate::causal::log::bytes_of;

/// The rounds of gossip after the last news, in case some are lost; after that only every tenth is
/// held.
const ROUNDS_AFTER_NEWS: u32 = 3;

/// Without news only every so many rounds of gossip are held.
const QUIET_ROUNDS: u32 = 10;

/// After so many rounds of silence a peer gets no more casts eagerly.
const SILENT_ROUNDS: u32 = 30;

/// What is known of another replica.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) has: Holdings,
    /// It has the log up to here.
    pub(super) cursor: Index,
    /// Its future casts have higher clocks than this.
    pub(super) floor: Floor,
    pub(super) heard: Option<Time>,
    /// When it became a peer.
    since: Time,
    /// Whether to send it a Have.
    pub(super) tell: bool,
    /// Whether it has sent a Have and may get missing casts.
    due: bool,
    /// The last resend: up to this position, at this time.
    again: (Index, Time),
    /// The snapshot that is being sent to it: since when, and its contents.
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
    /// Adds what a newer, or an older, message says.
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
            tell: false,
            due: false,
            again: (Index::ZERO, now),
            snapshot: None,
        }
    }

    /// Whether it was heard from recently, or is new.
    pub(super) fn is_awake(&self, now: Time, gossip: Duration) -> bool {
        now.since(self.heard.unwrap_or(self.since)) < gossip * SILENT_ROUNDS
    }

    /// The log was renumbered, beginning with this base.
    pub(super) fn renumber(&mut self, base: Index, now: Time) {
        self.cursor = base;
        self.again = (base, now);
    }
}

impl Causal {
    /// A peer reports what it has.
    pub(super) fn on_have(&mut self, from: NodeId, has: Holdings, clock: u64) {
        let members = &self.delivered.members;
        let joining = members.is_empty();
        // A removed member is told of its removal; the addition of an unknown one will arrive.
        if !joining && !members.added.contains(&from) {
            return;
        }
        let (now, base) = (self.now, self.log.base().at());
        let peer = self.peers.entry(from).or_insert_with(|| Peer::new(now));
        peer.heard = Some(now);
        peer.has.join(&has);
        peer.due = true;
        // A replica that has not joined yet only replies.
        peer.tell |= joining;
        peer.cursor = peer.cursor.max(base);
        while let Some(entry) = self.log.get(peer.cursor.next())
            && peer.has.known.get(entry.cast.origin) >= entry.cast.number
        {
            peer.cursor = peer.cursor.next();
        }
        let known = &peer.has.known;
        peer.snapshot.take_if(|(_, holds)| known.dominates(holds));
        self.note_promise(from, &has.known, clock);
    }

    /// Holds a round of gossip, if one is due.
    pub(super) fn on_timeout(&mut self, out: &mut Output<Self>) {
        if self.now < self.gossip_due {
            return;
        }
        self.gossip_due = self.now + self.options.gossip;
        // A peer with overdue confirmations is told again even if it does not ask.
        let (now, gossip) = (self.now, self.options.gossip);
        for peer in self.peers.values_mut() {
            peer.due |= peer.is_awake(now, gossip) && peer.heard.is_some();
        }
        let is_news = self.told != self.delivered;
        self.quiet_rounds = if is_news { 0 } else { self.quiet_rounds.saturating_add(1) };
        if self.quiet_rounds >= ROUNDS_AFTER_NEWS && !self.quiet_rounds.is_multiple_of(QUIET_ROUNDS)
        {
            return;
        }
        self.told = self.delivered.clone();
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in peers {
            self.tell(id, out);
        }
    }

    /// Reports what this replica has.
    fn tell(&mut self, to: NodeId, out: &mut Output<Self>) {
        if self.adopting.is_some() {
            return; // An adopted snapshot is not durable yet.
        }
        let vector = self.confirmed();
        let forgot = self.log.base().vector.clone();
        let saved = self.compaction.saved_at().0;
        // Early: it covers only delivered casts, which are durable.
        out.send_early(to, Message::Have { vector, clock: self.delivered.clock, forgot, saved });
    }

    /// Updates the peers after a change of the members.
    pub(super) fn follow_members(&mut self) {
        let (now, id) = (self.now, self.id);
        let Causal { peers, delivered, .. } = self;
        for member in delivered.members.iter().filter(|member| *member != id) {
            peers.entry(member).or_insert_with(|| Peer::new(now));
        }
        // A removed member stays a peer until it knows of its removal.
        peers.retain(|member, peer| match delivered.members.removed.get(member) {
            Some((origin, number)) => {
                peer.due || peer.tell || peer.has.known.get(*origin) < *number
            }
            None => true,
        });
    }

    /// Replies to peers that ask, and sends missing casts.
    pub(super) fn answer_peers(&mut self, out: &mut Output<Self>) {
        let everything_delivered = self.delivered.at() == self.log.last();
        let waiting =
            self.peers.iter().filter(|(_, peer)| peer.tell || peer.due).map(|(id, _)| *id);
        for id in waiting.collect::<Vec<_>>() {
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            let tell = everything_delivered && std::mem::take(&mut peer.tell);
            if std::mem::take(&mut peer.due) {
                self.help(id, out);
            }
            if tell {
                self.tell(id, out);
            }
        }
    }

    /// Sends a peer the casts that it lacks.
    fn help(&mut self, to: NodeId, out: &mut Output<Self>) {
        let (now, resend) = (self.now, self.options.resend);
        let Some(peer) = self.peers.get(&to) else { return };
        if self.is_up_to_date(&peer.has.known) {
            return;
        }
        if !peer.has.known.dominates(&self.log.base().vector) {
            return self.offer_snapshot(to, out);
        }
        let (mut casts, mut bytes, mut reached) = (Vec::new(), 0, peer.cursor);
        let mut then = Then::Nothing;
        for (at, entry) in self.log.after(peer.cursor) {
            // Only durable ones.
            if at > self.delivered.at() {
                break;
            }
            let cast = &entry.cast;
            let fresh = now.since(entry.since) < resend;
            let said = at <= peer.again.0 && now.since(peer.again.1) < resend;
            if peer.has.known.get(cast.origin) >= cast.number
                || fresh
                || said
                || !self.passes_on(cast)
            {
                continue;
            }
            if bytes >= self.options.cast_bytes_max {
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
            // Later ones may be sent sooner than necessary, which is better than a new timeout for
            // each loss.
            peer.again = (reached, now);
        }
    }
}
