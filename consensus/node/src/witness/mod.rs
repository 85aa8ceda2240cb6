//! Lets one of two voters continue without the other, if a *witness* allows it. The witness is one
//! small object outside both members, which is changed by compare-and-swap.
//!
//! Normally the pair runs plain Raft, and the object says `Both`. A member that misses its peer
//! *claims*: it writes `Alone` with its own ID. If that succeeds it has the *grant*, and is a
//! quorum by itself. When the peer is back, this *holder* drops the grant, waits until the peer has
//! caught up, and *releases*: it writes `Both` again.
//!
//! | file | what |
//! |---|---|
//! | `rules` | which step is safe; read this first |
//! | `timing` | which step is wanted |
//! | `renewals`, `holder` | the regular writes, which show that the witness works and that the holder lives |
//! | `registered` | which request is sent for the registered object |
//! | `registration`, `record`, `setup` | which object is the witness, and how it becomes that |
//! | `object`, `carrier`, `channel` | the object, and the requests for it |
//! | `status`, `reports` | what operators and the peer are told |
//!
//! This file calls them. `docs/reference/witness.md` has the argument for safety.

pub(crate) mod carrier;
mod channel;
pub(crate) mod holder;
mod object;
pub(crate) mod record;
mod registered;
pub(crate) mod registration;
mod renewals;
mod reports;
pub(crate) mod rules;
mod setup;
pub(crate) mod status;
#[cfg(test)]
mod tests;
mod timing;

use synod_core::{Grant, NodeCommand, NodeId, PairStatus, Rng, Time, mutant};

use self::carrier::{WitnessAnswer, WitnessPurpose};
use self::channel::Channel;
use self::record::WitnessRecord;
use self::registered::{Goal, Registered};
use self::registration::{RETIREMENT, Registrant, WITNESS_KEY};
use self::rules::WitnessRules;
use self::setup::{Candidates, Setup};
use self::status::{ProofNote, WitnessFault, WitnessNote, WitnessObstacle, WitnessStatus};
use crate::RunWrite;
use crate::effects::{Effect, Effects};
use crate::history::HistoryGuard;
use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::view::View;

/// For how many election timeouts a member tries to close an object that its settings no longer
/// name. That carrier may be gone permanently.
const CLOSING_ELECTIONS: u32 = 600;

/// A member's use of the witness.
pub(crate) struct WitnessClient {
    /// The source of IDs. It is seeded from the run at its first use.
    rng: Option<Rng>,
    /// The requests for the registered object.
    channel: Channel,
    setup_channel: Channel,
    setup: Setup,
    registered: Option<Registered>,
    status: WitnessStatus,
    /// The last note that this member has sent, and when it is repeated.
    own_note: WitnessNote,
    own_proof: ProofNote,
    note_at: Time,
    /// The peer's last note, which is replaced by an empty note at `peer_note_until`.
    peer_note: WitnessNote,
    peer_proof: ProofNote,
    peer_note_until: Time,
    /// Whether a queued membership change waits for the retirement.
    blocks_change: bool,
    check_at: Time,
}

impl Default for WitnessClient {
    fn default() -> WitnessClient {
        WitnessClient {
            rng: None,
            channel: Channel::new(WitnessPurpose::Use),
            setup_channel: Channel::new(WitnessPurpose::Setup),
            setup: Setup::default(),
            registered: None,
            status: WitnessStatus::default(),
            own_note: WitnessNote::default(),
            own_proof: ProofNote::default(),
            note_at: Time::ZERO,
            peer_note: WitnessNote::default(),
            peer_proof: ProofNote::default(),
            peer_note_until: Time::ZERO,
            blocks_change: false,
            check_at: Time::ZERO,
        }
    }
}

/// What one check reads.
struct Surroundings<'a> {
    view: &'a View<'a>,
    liveness: &'a Liveness,
    history: &'a HistoryGuard,
}

/// Inputs and questions.
impl WitnessClient {
    pub(crate) fn status(&self) -> WitnessStatus {
        self.status
    }

    /// When [`WitnessClient::check`] is due; `None` in a cluster without a witness.
    pub(crate) fn deadline(&self, view: &View) -> Option<Time> {
        let is_needed = view.settings.witness.is_some()
            || self.registered.is_some()
            || view.roster.attributes(WITNESS_KEY).is_some();
        is_needed.then_some(self.check_at)
    }

    pub(crate) fn check_soon(&mut self) {
        self.check_at = Time::ZERO;
    }

    pub(crate) fn on_answer(&mut self, now: Time, number: u64, answer: WitnessAnswer) {
        let is_for_setup = self.setup_channel.has_sent(number);
        let channel = if is_for_setup { &mut self.setup_channel } else { &mut self.channel };
        channel.on_answer(now, number, answer);
        self.check_soon();
    }

    pub(crate) fn on_note(
        &mut self,
        view: &View,
        from: NodeId,
        note: WitnessNote,
        proof: ProofNote,
    ) {
        if !view.roster.latest().is_voter(from) {
            return;
        }
        if let Some(registered) = &mut self.registered
            && note.registration == Some(registered.registration.id)
        {
            registered.on_note(from, &note, proof);
        }
        self.peer_note = note;
        self.peer_proof = proof;
        self.peer_note_until = view.now + view.settings.election_timeout * 2;
        self.check_soon();
    }

    /// Asks for the retirement, because a membership change needs it.
    pub(crate) fn make_way(&mut self) {
        self.blocks_change = true;
    }

    /// Whether the peer may have committed entries that this member lacks. Only the grant rules
    /// that out.
    pub(crate) fn may_lack_commits(view: &View) -> bool {
        mutant!(RepairIgnoresWitness => return false);
        // The entry of a registration begins with a retirement.
        let may_be_registered = view.replica.registration().is_some()
            || (view.roster.consent().is_some() && view.replica.is_retiring());
        may_be_registered && !view.replica.pair_status().is_some_and(|pair| pair.has_grant)
    }
}

/// The steps of a check.
impl WitnessClient {
    /// Processes the carrier's answers, and takes the next step. The view's status must be current.
    pub(crate) fn check(
        &mut self,
        view: &View,
        liveness: &Liveness,
        history: Option<&HistoryGuard>,
        out: &mut Effects,
    ) {
        self.check_at = view.now + view.settings.heartbeat;
        let Some(history) = history else { return };
        let around = Surroundings { view, liveness, history };
        let pair = view.replica.pair_status();
        let reaches_peer = pair.is_some_and(|pair| liveness.reaches(view, pair.peer));
        if !reaches_peer || view.now >= self.peer_note_until {
            self.peer_note = WitnessNote::default();
            self.peer_proof = ProofNote::default();
        }
        self.blocks_change &= view.is_reorganizing;

        let had_grant = pair.is_some_and(|pair| pair.has_grant);
        let mut has_grant = self.take_answers(view, had_grant, out);
        let usable = self.usable_pair(&around, pair);
        let mut wants_grant = false;
        if let (Some(registered), Ok(pair)) = (&mut self.registered, &usable) {
            wants_grant = registered.watch.wants_grant(view, liveness, &self.channel, pair);
            let claim_at = registered.watch.deadline(view.now);
            self.check_at = claim_at.map_or(self.check_at, |at| at.min(self.check_at));
        }
        let keeps_grant = wants_grant;
        mutant!(WitnessReleasesWithGrant => let keeps_grant = usable.is_ok());
        has_grant &= keeps_grant;

        if has_grant != had_grant {
            // A deaf leader still sends, and its next message would end the grant.
            if has_grant {
                out.extend(liveness.hint_to_depose().map(Effect::Hint));
            }
            // The next step depends on what the protocol then does, so it needs another check.
            out.push(Effect::SetGrant(if has_grant { Grant::Held } else { Grant::Dropped }));
            self.check_soon();
        } else if self.registered.is_none() {
            self.set_up(&around, pair, out);
        } else if !wants_grant && self.is_retirement_due(view, pair) {
            self.retire(view, out);
        } else {
            self.use_object(&around, usable.ok(), wants_grant, out);
        }
        self.anchor(view, out);
        self.report(&around, usable, has_grant, out);
    }

    /// Follows the applied registration, and passes on the answers. Returns whether the rules leave
    /// this member with the grant.
    fn take_answers(&mut self, view: &View, mut has_grant: bool, out: &mut Effects) -> bool {
        let applied = view.replica.registration();
        if applied.as_ref() != self.registered.as_ref().map(|known| &known.registration) {
            has_grant = false;
            self.channel.reset();
            self.setup_channel.reset();
            self.setup = Setup::default();
            self.own_note = WitnessNote::default();
            self.own_proof = ProofNote::default();
            let record = applied.as_ref().map(|applied| WitnessRecord::of(applied, view.me));
            out.push(Effect::Record(RunWrite::of_witness(&record)));
            self.registered = applied.map(|registration| Registered::new(view, registration));
        }
        for (number, answer) in self.setup_channel.take_answers(view.now) {
            self.setup.on_answer(number, &answer);
        }
        for (number, answer) in self.channel.take_answers(view.now) {
            if let Some(registered) = &mut self.registered
                && let Some(grant) = registered.on_answer(view, number, answer)
            {
                has_grant = grant == Grant::Held;
            }
        }
        has_grant
    }

    /// Returns `pair` if this member may claim, hold and release, or else the reason.
    fn usable_pair(
        &self,
        Surroundings { view, history, .. }: &Surroundings,
        pair: Option<PairStatus>,
    ) -> Result<PairStatus, WitnessObstacle> {
        if !history.is_in_good_standing(view) {
            return Err(WitnessObstacle::Unread);
        }
        let pair = pair.ok_or(WitnessObstacle::NotAPair)?;
        let Some(Registered { registration, rules, .. }) = &self.registered else {
            return Err(self.setup_obstacle());
        };
        let own = registration.member(view.me).ok_or(WitnessObstacle::Invalid)?;
        let has_consent = view.roster.consent() == Some(own.consent);
        // An older copy of the data directory may lack committed entries.
        let is_older_copy = rules.own_run().is_some_and(|record| history.lacks(record));
        mutant!(WitnessIgnoresRuns => let is_older_copy = false);
        if !has_consent || is_older_copy || registration.member(pair.peer).is_none() {
            return Err(WitnessObstacle::Invalid);
        }
        WitnessRules::usable(pair, view.replica.is_retiring()).ok_or(WitnessObstacle::Preparing)
    }

    fn setup_obstacle(&self) -> WitnessObstacle {
        if self.setup.was_refused() {
            WitnessObstacle::Refused
        } else if self.peer_note.offer.is_none() {
            WitnessObstacle::PeerUnconfigured
        } else {
            WitnessObstacle::Preparing
        }
    }

    /// Works towards a registration, if both members want one.
    fn set_up(&mut self, around: &Surroundings, pair: Option<PairStatus>, out: &mut Effects) {
        let Surroundings { view, history, .. } = around;
        let (Some(pair), Some(location)) = (pair, &view.settings.witness) else { return };
        if !view.roster.has_met(pair.peer) || !history.is_in_good_standing(view) {
            return;
        }
        let own_run = history.own_record();
        // The marks of the history are drawn from the process ID itself.
        let rng = self.rng.get_or_insert_with(|| Rng::new(!own_run.run.process));
        let Some(consent) = view.roster.consent() else {
            out.push(Effect::StoreConsent(rng.next_u64()));
            return;
        };
        let Some((peer_consent, peer_location)) = &self.peer_note.offer else { return };
        if view.replica.is_retiring() {
            return;
        }
        let peer_location = String::from_utf8_lossy(peer_location).into_owned();
        let members = [
            Registrant { id: view.me, consent, location: location.clone() },
            Registrant { id: pair.peer, consent: *peer_consent, location: peer_location },
        ];
        let runs = history.records_of_pair(view.me, pair.peer);
        let candidates = Candidates { pair, members, runs, peer_note: &self.peer_note };
        self.setup.advance(view, candidates, &mut self.setup_channel, rng, out);
    }

    /// Appends an empty command once both members have applied the registration. The applied index
    /// becomes durable only with a later write. Without one, a member of an idle pair that loses
    /// power would not know the registration to be committed, and could not claim.
    fn anchor(&mut self, view: &View, out: &mut Effects) {
        if let Some(registered) = &mut self.registered
            && !registered.is_anchored
            && view.leads()
            && self.peer_note.registration == Some(registered.registration.id)
        {
            registered.is_anchored = true;
            out.push(Effect::AppendEntry(vec![NodeCommand::Noop]));
        }
    }

    /// Whether this member should append a retirement now.
    fn is_retirement_due(&self, view: &View, pair: Option<PairStatus>) -> bool {
        if !view.leads() || view.roster.is_changing() || view.replica.is_retiring() {
            return false;
        }
        let Some(pair) = pair else { return !self.should_close(view) };
        let peer_rejects =
            self.peer_note.registration == self.own_note.registration && self.peer_note.rejects;
        let is_wanted = self.blocks_change || self.own_note.rejects || peer_rejects;
        is_wanted && WitnessRules::may_register_or_retire(&pair)
    }

    fn retire(&self, view: &View, out: &mut Effects) {
        if self.is_left_open(view) {
            tracing::warn!(
                "cannot close the witness's object; the other member could still decide alone, so keep it off"
            );
        }
        tracing::info!("retiring the witness's registration");
        out.push(Effect::AppendEntry(vec![RETIREMENT]));
    }

    /// Whether this member has become the only voter, and the object is not closed yet. After a
    /// forced start, a holder that was thought lost could claim it again.
    fn is_left_open(&self, view: &View) -> bool {
        let Some(Registered { rules, .. }) = &self.registered else { return false };
        view.roster.in_force().is_only_voter(view.me) && rules.fault() != Some(WitnessFault::Closed)
    }

    /// Whether this member should keep trying to close the object. Errors may pass, so it gives up
    /// only for a reason: the registration keeps a second voter out, or the carrier is unwanted.
    fn should_close(&self, view: &View) -> bool {
        let Some(registered) = &self.registered else { return false };
        let is_failing = self.channel.has_failed() || registered.fault().is_some();
        let patience = view.settings.election_timeout * CLOSING_ELECTIONS;
        let is_unwanted = registered.has_moved(view) && view.now.since(registered.since) > patience;
        let may_give_up = self.blocks_change || is_unwanted;
        mutant!(WitnessStaysOpen => let may_give_up = true);
        self.is_left_open(view) && !(is_failing && may_give_up)
    }

    /// Sends the next request for the registered object, and tests its successor if one is wanted.
    fn use_object(
        &mut self,
        around: &Surroundings,
        usable: Option<PairStatus>,
        wants_grant: bool,
        out: &mut Effects,
    ) {
        let view = around.view;
        let goal = match usable {
            Some(pair) if wants_grant => Goal::Hold(pair),
            Some(pair) => Goal::Share(pair),
            None if view.leads() && view.is_only_voter() && self.should_close(view) => Goal::Close,
            None => Goal::Watch,
        };
        if let Some(registered) = &mut self.registered {
            registered.send_request(around, goal, &mut self.channel, out);
        }
        match goal {
            Goal::Share(pair) if self.is_successor_wanted() => self.set_up(around, Some(pair), out),
            _ => self.setup.abandon(),
        }
    }

    fn is_successor_wanted(&self) -> bool {
        let is_same = self.peer_note.registration == self.own_note.registration;
        self.own_proof.wants_successor || (is_same && self.peer_proof.wants_successor)
    }
}
