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
//! | `registration`, `setup` | which object is the witness, and how it becomes that |
//! | `object`, `carrier`, `channel` | the object, and the requests for it |
//! | `status` | what operators and the peer are told |
//!
//! This file calls them. `docs/reference/witness.md` has the argument for safety.

pub(crate) mod carrier;
mod channel;
mod object;
pub(crate) mod registration;
pub(crate) mod rules;
mod setup;
pub(crate) mod status;
mod timing;

use synod_core::{Grant, Level, NodeCommand, NodeId, PairStatus, Rng, Time, mutant};

use self::carrier::WitnessAnswer;
use self::channel::Channel;
use self::object::Claimants;
use self::registration::{RETIREMENT, Registrant, Registration, WITNESS_KEY};
use self::rules::WitnessRules;
use self::setup::{Candidates, Setup};
use self::status::{TestOutcome, WitnessNote, WitnessObstacle, WitnessState, WitnessStatus};
use self::timing::PeerWatch;
use crate::Report;
use crate::effects::{Effect, Effects};
use crate::history::HistoryGuard;
use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::view::View;

/// A member reads the object after this many election timeouts, to know its version for a claim
/// and to notice an outage.
const POLL_ELECTIONS: u32 = 2;

/// A member's use of the witness.
#[derive(Default)]
pub(crate) struct WitnessClient {
    /// The source of IDs. It is seeded from the run at its first use.
    rng: Option<Rng>,
    channel: Channel,
    setup: Setup,
    registered: Option<Registered>,
    status: WitnessStatus,
    /// The last note that this member has sent, and when it is repeated.
    own_note: WitnessNote,
    note_at: Time,
    /// The peer's last note, which is replaced by an empty note at `peer_note_until`.
    peer_note: WitnessNote,
    peer_note_until: Time,
    /// Whether a queued membership change waits for the retirement.
    blocks_change: bool,
    check_at: Time,
}

/// What a member keeps for the registration that it has applied.
struct Registered {
    registration: Registration,
    rules: WitnessRules,
    watch: PeerWatch,
    read_at: Time,
    /// The earliest time for the next claim. A follower loses the grant with each message of its
    /// leader, and must not flood the carrier.
    claim_at: Time,
    /// Whether this member has written to the log since both members applied the registration.
    is_anchored: bool,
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
        (is_needed && view.settings.level >= Level::WITNESS).then_some(self.check_at)
    }

    pub(crate) fn check_soon(&mut self) {
        self.check_at = Time::ZERO;
    }

    pub(crate) fn on_answer(&mut self, now: Time, number: u64, answer: WitnessAnswer) {
        self.channel.on_answer(now, number, answer);
        self.check_soon();
    }

    pub(crate) fn on_note(&mut self, view: &View, from: NodeId, note: WitnessNote) {
        if !view.roster.latest().is_voter(from) {
            return;
        }
        // The peer has written the object. With the old version, a claim would need three requests.
        if let Some(registered) = &mut self.registered
            && note.counter > registered.rules.counter()
        {
            registered.read_at = view.now;
        }
        self.peer_note = note;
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
        }
        self.blocks_change &= view.is_reorganizing;

        let had_grant = pair.is_some_and(|pair| pair.has_grant);
        let mut has_grant = self.take_answers(view, had_grant);
        let usable = self.usable_pair(&around, pair);
        let mut wants_grant = false;
        if let (Some(registered), Ok(pair)) = (&mut self.registered, &usable) {
            wants_grant = registered.watch.wants_grant(view, liveness, pair);
            let claim_at = registered.watch.deadline(view.now);
            self.check_at = claim_at.map_or(self.check_at, |at| at.min(self.check_at));
        }
        let keeps_grant = wants_grant;
        mutant!(WitnessReleasesWithGrant => let keeps_grant = usable.is_ok());
        has_grant &= keeps_grant;

        if has_grant != had_grant {
            // The next step depends on what the protocol then does, so it needs another check.
            out.push(Effect::SetGrant(if has_grant { Grant::Held } else { Grant::Dropped }));
            self.check_soon();
        } else if self.registered.is_none() {
            self.set_up(&around, pair, out);
        } else if !wants_grant && self.is_retirement_due(view, pair) {
            tracing::info!("retiring the witness's registration");
            out.push(Effect::AppendEntry(vec![RETIREMENT]));
        } else {
            let wish = if wants_grant { Grant::Held } else { Grant::Dropped };
            self.send_request(&around, usable.ok(), wish, out);
        }

        self.anchor(view, out);

        let note = self.note(view, usable);
        let mut status = self.summarize(view, usable, &note);
        status.decides_alone = has_grant;
        status.delays_stop &= reaches_peer;
        if status.state != self.status.state {
            log_state(status.state);
            self.report_lost_writes(&around, out);
        }
        self.status = status;
        self.send_note(view, pair, note, out);
    }

    /// Follows the applied registration, and passes on the answers. Returns whether the rules leave
    /// this member with the grant.
    fn take_answers(&mut self, view: &View, mut has_grant: bool) -> bool {
        let applied = view.replica.registration();
        if applied.as_ref() != self.registered.as_ref().map(|known| &known.registration) {
            has_grant = false;
            self.channel.reset();
            self.setup = Setup::default();
            self.own_note = WitnessNote::default();
            self.registered = applied.map(|registration| Registered {
                rules: WitnessRules::new(view.me, registration.id),
                registration,
                watch: PeerWatch::default(),
                read_at: Time::ZERO,
                claim_at: Time::ZERO,
                is_anchored: false,
            });
        }
        for (number, answer) in self.channel.take_answers(view.now) {
            let Some(registered) = &mut self.registered else {
                self.setup.on_answer(number, &answer);
                continue;
            };
            if let Some(grant) = registered.rules.on_answer(number, answer) {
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
        if view.roster.level_of(pair.peer).is_some_and(|level| level < Level::WITNESS) {
            return Err(WitnessObstacle::OlderPeer);
        }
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
        let tests = [self.setup.test(), self.peer_note.test];
        if tests.iter().any(|test| matches!(test, Some((_, TestOutcome::Refused)))) {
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
        // A race shows only sometimes, so a carrier that has failed once gets no second chance.
        let is_refused = self.setup_obstacle() == WitnessObstacle::Refused;
        let is_peer_older = view.roster.level_of(pair.peer) < Some(Level::WITNESS);
        if is_refused || is_peer_older || !history.is_in_good_standing(view) {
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
        self.setup.advance(view, candidates, &mut self.channel, rng, out);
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
        let own = &self.own_note;
        let peer = &self.peer_note;
        // The old witness serves until both members have been restarted with the new setting.
        let peer_agrees = peer.registration == own.registration
            && (peer.rejects || (peer.has_moved && own.has_moved));
        let is_wanted = self.blocks_change || own.rejects || peer_agrees;
        is_wanted && WitnessRules::may_register_or_retire(&pair)
    }

    /// Whether this member has become the only voter, and should still try to close the object.
    /// After a forced start, that keeps a holder that was thought lost from claiming again.
    fn should_close(&self, view: &View) -> bool {
        let Some(Registered { registration, rules, .. }) = &self.registered else { return false };
        view.roster.in_force().is_only_voter(view.me)
            && registration.member(view.me).is_some()
            && !rules.is_invalid()
            && !self.channel.has_failed()
    }

    /// Sends the write that leads to `wish` if the rules allow it, or else a read if one is due.
    fn send_request(
        &mut self,
        Surroundings { view, history, liveness }: &Surroundings,
        usable: Option<PairStatus>,
        wish: Grant,
        out: &mut Effects,
    ) {
        let should_close = view.leads() && view.is_only_voter() && self.should_close(view);
        let Some(registered) = &mut self.registered else { return };
        let Some(own) = registered.registration.member(view.me) else { return };
        let rules = &mut registered.rules;
        let number = self.channel.next_number();
        let mut operation = None;
        match (usable, wish) {
            (Some(pair), Grant::Held) if view.now >= registered.claim_at => {
                operation = rules.claim(number, &pair, &[(view.me, history.own_record())]);
                if operation.is_some() {
                    registered.claim_at = view.now + view.settings.heartbeat;
                }
            }
            (Some(pair), Grant::Dropped) if liveness.reaches(view, pair.peer) => {
                let runs = history.records_of_pair(view.me, pair.peer);
                operation = rules.release(number, &pair, &runs);
            }
            (None, _) if should_close => operation = rules.close(number),
            _ => {}
        }
        let is_read_due =
            rules.needs_read() || self.channel.has_failed() || view.now >= registered.read_at;
        if operation.is_none() && is_read_due && self.channel.may_read(view) {
            operation = Some(rules.read(number));
        }
        if let Some(operation) = operation {
            registered.read_at = view.now + view.settings.election_timeout * POLL_ELECTIONS;
            self.channel.send(view, &own.location, registered.registration.id, operation, out);
        }
    }
}

/// What the peer and the operator are told.
impl WitnessClient {
    fn state(&self, view: &View, usable: Result<PairStatus, WitnessObstacle>) -> WitnessState {
        let (Some(Registered { rules, .. }), Ok(pair)) = (&self.registered, usable) else {
            let has_witness = self.registered.is_some() || view.settings.witness.is_some();
            return match usable {
                Err(obstacle) if has_witness => WitnessState::Unused(obstacle),
                _ => WitnessState::Unconfigured,
            };
        };
        match rules.newest().map(|object| object.claimants) {
            _ if pair.has_grant => WitnessState::Alone(view.me),
            _ if rules.is_invalid() => WitnessState::Unused(WitnessObstacle::Invalid),
            Some(Claimants::Both) => WitnessState::Both,
            Some(Claimants::Alone(holder)) => WitnessState::Alone(holder),
            Some(Claimants::Nobody) | None => WitnessState::Unused(WitnessObstacle::Unread),
        }
    }

    /// Raises the alert of a rollback if this member was the holder in a run that its directory
    /// lacks. Its peer may never have seen that run, so only the witness can show the loss.
    fn report_lost_writes(&self, around: &Surroundings, out: &mut Effects) {
        if let Some(Registered { rules, .. }) = &self.registered
            && rules.names_me()
            && rules.own_run().is_some_and(|record| around.history.lacks(record))
        {
            tracing::error!(
                "this member has decided alone with a newer copy of its data directory; writes since this copy are missing"
            );
            out.push(Effect::Report(Report::RolledBack));
        }
    }

    fn note(&self, view: &View, usable: Result<PairStatus, WitnessObstacle>) -> WitnessNote {
        let configured = view.settings.witness.as_ref();
        let Some(Registered { registration, rules, .. }) = &self.registered else {
            let offer = view.roster.consent().zip(configured.map(|text| text.clone().into()));
            return WitnessNote { offer, test: self.setup.test(), ..WitnessNote::default() };
        };
        let state = self.state(view, usable);
        let has_moved = registration.member(view.me).map(|own| &own.location) != configured;
        let is_useless = matches!(
            state,
            WitnessState::Unused(WitnessObstacle::Invalid | WitnessObstacle::OlderPeer)
        );
        WitnessNote {
            registration: Some(registration.id),
            counter: rules.counter(),
            is_ready: state == WitnessState::Both
                && !rules.needs_read()
                && self.channel.is_reachable(view.now),
            has_moved,
            rejects: is_useless || (has_moved && self.channel.has_failed()),
            ..WitnessNote::default()
        }
    }

    fn summarize(
        &self,
        view: &View,
        usable: Result<PairStatus, WitnessObstacle>,
        own: &WitnessNote,
    ) -> WitnessStatus {
        let state = self.state(view, usable);
        let peer = &self.peer_note;
        let sees_same_object = peer.registration == own.registration && peer.counter == own.counter;
        let is_ending = self.blocks_change || (own.has_moved && peer.has_moved);
        let is_peer_ready = peer.is_ready && sees_same_object && !is_ending;
        let delays_stop = match state {
            WitnessState::Both => !is_peer_ready,
            WitnessState::Alone(holder) => holder == view.me,
            WitnessState::Unused(WitnessObstacle::Preparing | WitnessObstacle::Invalid) => true,
            WitnessState::Unused(WitnessObstacle::Unread) => !peer.is_ready,
            WitnessState::Unused(_) | WitnessState::Unconfigured => false,
        };
        WitnessStatus {
            state,
            is_reachable: state != WitnessState::Unconfigured
                && self.channel.is_reachable(view.now),
            can_lose_member: own.is_ready && is_peer_ready,
            decides_alone: false,
            delays_stop,
        }
    }

    fn send_note(
        &mut self,
        view: &View,
        pair: Option<PairStatus>,
        note: WitnessNote,
        out: &mut Effects,
    ) {
        if let Some(PairStatus { peer, .. }) = pair
            && view.roster.level_of(peer) >= Some(Level::WITNESS)
            && (note != self.own_note || view.now >= self.note_at)
        {
            self.note_at = view.now + view.settings.election_timeout / 2;
            out.push(Effect::SendWitnessNote(peer, Box::new(note.clone())));
        }
        self.own_note = note;
    }
}

fn log_state(state: WitnessState) {
    match state {
        WitnessState::Unconfigured => tracing::info!("the witness was removed"),
        WitnessState::Both => tracing::info!("the witness allows either member to continue alone"),
        WitnessState::Alone(holder) => tracing::warn!(
            %holder,
            "the witness allows only one member to continue alone; it may have the only copy of new writes"
        ),
        WitnessState::Unused(reason @ (WitnessObstacle::Refused | WitnessObstacle::Invalid)) => {
            tracing::error!(%reason, "the witness is not in use");
        }
        WitnessState::Unused(reason) => tracing::info!(%reason, "the witness is not in use"),
    }
}
