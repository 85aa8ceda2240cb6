//! The use of the registered object: which request is sent when, and who gets its answer.

use synod_core::{Grant, NodeId, PairStatus, Time};

use super::Surroundings;
use super::carrier::{WitnessAnswer, WitnessOperation};
use super::channel::Channel;
use super::holder::HolderWatch;
use super::registration::Registration;
use super::renewals::{Renewals, unit};
use super::rules::{Sighting, WitnessRules};
use super::status::{ProofNote, WitnessFault, WitnessNote};
use super::timing::PeerWatch;
use crate::effects::Effects;
use crate::view::View;

/// A member reads the object after this many election timeouts, to know its version for a claim
/// and to notice an outage.
const POLL_ELECTIONS: u32 = 2;

/// What a member keeps for the registration that it has applied.
pub(super) struct Registered {
    pub(super) registration: Registration,
    /// When this process applied the registration.
    pub(super) since: Time,
    pub(super) rules: WitnessRules,
    pub(super) watch: PeerWatch,
    pub(super) renewals: Renewals,
    pub(super) holder: HolderWatch,
    /// The counter at which this member first saw the present claimants. A note with a lower
    /// counter is about an earlier state.
    pub(super) changed_at: u64,
    /// Whether this member has written to the log since both members applied the registration.
    pub(super) is_anchored: bool,
    read_at: Time,
    /// The earliest time for the next claim. A follower loses the grant with each message of its
    /// leader, and must not flood the carrier.
    claim_at: Time,
}

/// What a member wants of the object.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    /// To get the grant, or to keep it.
    Hold(PairStatus),
    /// To let either member claim.
    Share(PairStatus),
    /// To let nobody claim.
    Close,
    /// Only to know its state.
    Watch,
}

impl Registered {
    pub(super) fn new(view: &View, registration: Registration) -> Registered {
        Registered {
            since: view.now,
            rules: WitnessRules::new(view.me, registration.id),
            holder: HolderWatch::new(view.me, registration.id),
            registration,
            watch: PeerWatch::default(),
            renewals: Renewals::default(),
            changed_at: 0,
            is_anchored: false,
            read_at: Time::ZERO,
            claim_at: Time::ZERO,
        }
    }

    /// Whether this member's setting differs from its registered location.
    pub(super) fn has_moved(&self, view: &View) -> bool {
        Some(self.registration.location_for(view.me)) != view.settings.witness.as_deref()
    }

    pub(super) fn fault(&self) -> Option<WitnessFault> {
        self.rules.fault().or(self.renewals.is_unwritable().then_some(WitnessFault::Unwritable))
    }

    /// Processes the peer's note about this registration.
    pub(super) fn on_note(&mut self, from: NodeId, note: &WitnessNote, proof: ProofNote) {
        self.rules.on_report(Sighting { counter: note.counter, stamp: proof.stamp, member: from });
        if proof.knows_copy {
            self.rules.on_copy();
        }
    }

    /// Processes an answer, and returns what becomes of the grant, if that changes.
    pub(super) fn on_answer(
        &mut self,
        view: &View,
        number: u64,
        answer: WitnessAnswer,
    ) -> Option<Grant> {
        self.holder.on_answer(view.now, &answer);
        if matches!(answer, WitnessAnswer::Written { .. }) {
            self.renewals.on_written(number);
        }
        let claimants = |rules: &WitnessRules| rules.newest().map(|object| object.claimants);
        let before = claimants(&self.rules);
        let grant = self.rules.on_answer(number, answer);
        if claimants(&self.rules) != before {
            self.changed_at = self.rules.counter();
        }
        if let Some(peer) = self.registration.members.iter().find(|member| member.id != view.me) {
            self.renewals.on_peer_stamp(view.now, self.rules.stamp_of(peer.id));
        }
        grant
    }

    /// Sends the write that leads to `goal` if the rules allow it, or else a read if one is due.
    pub(super) fn send_request(
        &mut self,
        around: &Surroundings,
        goal: Goal,
        channel: &mut Channel,
        out: &mut Effects,
    ) {
        let view = around.view;
        if self.registration.member(view.me).is_none() && !matches!(goal, Goal::Close) {
            return;
        }
        let number = channel.next_number();
        let is_read_due =
            self.rules.needs_read() || channel.has_failed() || view.now >= self.read_at;
        let operation = if let Some(write) = self.next_write(around, goal, channel) {
            self.renewals.on_sent(view.now, number);
            write
        } else if self.needs_probe(view, channel) || (is_read_due && channel.is_free(view)) {
            self.rules.read(number)
        } else {
            return;
        };
        // A member without its peer watches the holder, for which an operator may be waiting.
        let step =
            if self.watch.suspects_peer() { unit(view) } else { view.settings.election_timeout };
        self.read_at = view.now + step * POLL_ELECTIONS;
        let location = self.registration.location_for(view.me);
        channel.send(view, location, self.registration.id, operation, out);
    }

    /// Whether a claim waits for a read. That read does not wait for a request in flight, whose
    /// answer may never come.
    fn needs_probe(&self, view: &View, channel: &Channel) -> bool {
        // A needless read would occupy the connection on which the claim is about to be sent.
        let is_claim_scheduled = self.watch.deadline(view.now).is_some();
        self.watch.needs_probe(channel) && !is_claim_scheduled
    }

    fn next_write(
        &mut self,
        Surroundings { view, history, liveness }: &Surroundings,
        goal: Goal,
        channel: &Channel,
    ) -> Option<WitnessOperation> {
        let number = channel.next_number();
        match goal {
            Goal::Hold(pair) if !pair.has_grant => {
                if view.now < self.claim_at {
                    return None;
                }
                let claim = self.rules.claim(number, &pair, &[(view.me, history.own_record())])?;
                self.claim_at = view.now + view.settings.heartbeat;
                Some(claim)
            }
            _ if !self.renewals.may_write(view) => None,
            Goal::Hold(pair) => self.renew_if_due(view, &pair, channel),
            Goal::Share(pair) if liveness.reaches(view, pair.peer) => {
                let runs = history.records_of_pair(view.me, pair.peer);
                let release = self.rules.release(number, &pair, &runs);
                release.or_else(|| self.renew_if_due(view, &pair, channel))
            }
            Goal::Close => self.rules.close(number),
            Goal::Share(_) | Goal::Watch => None,
        }
    }

    fn renew_if_due(
        &mut self,
        view: &View,
        pair: &PairStatus,
        channel: &Channel,
    ) -> Option<WitnessOperation> {
        let is_due = self.renewals.is_due(view, pair) && channel.is_free(view);
        if is_due { self.rules.renew(channel.next_number(), pair) } else { None }
    }
}
