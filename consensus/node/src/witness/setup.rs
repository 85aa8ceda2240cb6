//! From two configured members to a registration.
//!
//! The leader draws an ID, and both members test the carrier under it. Then the leader creates the
//! object, and appends the registration. Any failure starts over with a new ID. An earlier
//! registration stays in use until then, so a failure costs nothing.

use std::collections::BTreeSet;

use synod_core::{NodeId, PairRole, PairStatus, Rng, Time};

use super::carrier::{WitnessAnswer, WitnessOperation};
use super::channel::{Channel, TEST_ELECTIONS};
use super::registration::{Registrant, Registration};
use super::rules::WitnessRules;
use super::status::{TestOutcome, WitnessNote};
use crate::effects::{Effect, Effects};
use crate::runs::PeerRecord;
use crate::view::View;

/// A refused carrier is tested again after this many election timeouts.
const RETEST_ELECTIONS: u32 = 15;
/// How often further refusals double the pause before a witness is tested again.
const RETEST_DOUBLINGS_MAX: u32 = 8;
/// A race shows only in some tests, so a carrier that is tested often enough would pass in the end.
/// Each refusal therefore adds this many tests that it must pass in a row.
const PASSES_PER_REFUSAL: u32 = 2;

/// The progress towards a registration.
#[derive(Default)]
pub(super) struct Setup {
    attempt: Option<Attempt>,
    /// The earliest time for the leader's next attempt.
    retry_at: Time,
    /// The IDs under which either member has refused the carrier.
    refused: BTreeSet<u64>,
    /// The tests that the carrier has passed since its last refusal.
    passes: u32,
    /// Whether the last step has asked for the registration's entry, which the log has only later.
    is_appending: bool,
}

struct Attempt {
    id: u64,
    /// The term of the leader that has drawn the ID. No other leader may create that object.
    term: u64,
    /// The members and the locations that are tested, with this member first.
    members: [Registrant; 2],
    began_at: Time,
    /// The number of this attempt's last request.
    request: u64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Test(TestOutcome),
    Creating,
    Created,
}

/// Two connected voters that both want a witness.
pub(super) struct Candidates<'a> {
    pub(super) pair: PairStatus,
    /// This member, and then its peer.
    pub(super) members: [Registrant; 2],
    pub(super) runs: Vec<(NodeId, PeerRecord)>,
    pub(super) peer_note: &'a WitnessNote,
}

impl Setup {
    /// The ID and the outcome of this member's test.
    pub(super) fn test(&self) -> Option<(u64, TestOutcome)> {
        let attempt = self.attempt.as_ref()?;
        match attempt.stage {
            Stage::Test(outcome) => Some((attempt.id, outcome)),
            Stage::Creating | Stage::Created => None,
        }
    }

    pub(super) fn was_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Whether the carrier has passed, so that a registration is about to be appended.
    pub(super) fn is_finishing(&self) -> bool {
        self.is_appending || (self.attempt.is_some() && self.test().is_none())
    }

    /// Ends the attempt, because no new object is wanted any more.
    pub(super) fn abandon(&mut self) {
        self.is_appending = false;
        self.attempt = None;
    }

    pub(super) fn on_answer(&mut self, number: u64, answer: &WitnessAnswer) {
        let Some(attempt) = self.attempt.as_mut().filter(|attempt| attempt.request == number)
        else {
            return;
        };
        attempt.stage = match (attempt.stage, answer) {
            (_, WitnessAnswer::Refused) => Stage::Test(TestOutcome::Refused),
            (Stage::Test(TestOutcome::Running), WitnessAnswer::Verified) => {
                Stage::Test(TestOutcome::Passed)
            }
            (Stage::Creating, WitnessAnswer::Written { .. }) => Stage::Created,
            _ => Stage::Test(TestOutcome::Failed),
        };
    }

    /// Takes the next step.
    pub(super) fn advance(
        &mut self,
        view: &View,
        candidates: Candidates,
        channel: &mut Channel,
        rng: &mut Rng,
        out: &mut Effects,
    ) {
        self.is_appending = false;
        self.note_refusals(view, candidates.peer_note);
        let is_outdated = |attempt: &Attempt| {
            attempt.term != view.status.term || attempt.members != candidates.members
        };
        if self.attempt.as_ref().is_some_and(is_outdated) {
            self.attempt = None;
        }
        match candidates.pair.role {
            PairRole::Leaderless => {}
            PairRole::Follower => {
                let own_id = self.attempt.as_ref().map(|attempt| attempt.id);
                if let Some((id, TestOutcome::Running | TestOutcome::Passed)) =
                    candidates.peer_note.test
                    && own_id != Some(id)
                {
                    self.begin(view, id, candidates, channel, out);
                }
            }
            PairRole::Leader { .. } if self.attempt.is_some() => {
                self.continue_as_leader(view, candidates, channel, out);
            }
            PairRole::Leader { .. } => {
                if view.now >= self.retry_at {
                    self.begin(view, rng.next_u64(), candidates, channel, out);
                }
            }
        }
    }

    fn note_refusals(&mut self, view: &View, peer_note: &WitnessNote) {
        for (id, outcome) in [self.test(), peer_note.test].into_iter().flatten() {
            let doublings = RETEST_DOUBLINGS_MAX.min(self.refused.len() as u32);
            if outcome == TestOutcome::Refused && self.refused.insert(id) {
                self.passes = 0;
                self.retry_at =
                    view.now + view.settings.election_timeout * (RETEST_ELECTIONS << doublings);
            }
        }
    }

    fn begin(
        &mut self,
        view: &View,
        id: u64,
        Candidates { pair, members, .. }: Candidates,
        channel: &mut Channel,
        out: &mut Effects,
    ) {
        let request = channel.next_number();
        let test = WitnessOperation::Verify { is_first: pair.role != PairRole::Follower };
        channel.send(view, &members[0].location, id, test, out);
        let stage = Stage::Test(TestOutcome::Running);
        let term = view.status.term;
        self.attempt = Some(Attempt { id, term, members, began_at: view.now, request, stage });
    }

    fn continue_as_leader(
        &mut self,
        view: &View,
        candidates: Candidates,
        channel: &mut Channel,
        out: &mut Effects,
    ) {
        let Some(attempt) = &mut self.attempt else { return };
        let id = attempt.id;
        let peer_test = candidates.peer_note.test;
        let timeout = view.settings.election_timeout;
        let has_failed = attempt.stage == Stage::Test(TestOutcome::Failed)
            || peer_test == Some((id, TestOutcome::Failed))
            || view.now.since(attempt.began_at) > timeout * TEST_ELECTIONS;
        let have_both_passed = attempt.stage == Stage::Test(TestOutcome::Passed)
            && peer_test == Some((id, TestOutcome::Passed));
        // A queued membership change has been checked against a state without a registration.
        let may_register = WitnessRules::may_register_or_retire(&candidates.pair)
            && !view.is_reorganizing
            && !view.roster.is_changing();

        if self.refused.contains(&id) {
            // The attempt stays in this member's notes meanwhile, so that the peer learns of it.
            if view.now >= self.retry_at {
                self.abandon();
            }
        } else if have_both_passed && self.passes < self.refused.len() as u32 * PASSES_PER_REFUSAL {
            self.passes += 1;
            self.abandon();
        } else if have_both_passed {
            attempt.stage = Stage::Creating;
            attempt.request = channel.next_number();
            let creation = WitnessRules::creation(id, candidates.runs);
            channel.send(view, &attempt.members[0].location, id, creation, out);
        } else if attempt.stage == Stage::Created && may_register {
            let registration = Registration { id, members: candidates.members };
            out.push(Effect::AppendEntry(registration.store()));
            self.is_appending = true;
            self.pause(view);
        } else if has_failed {
            self.pause(view);
        }
    }

    fn pause(&mut self, view: &View) {
        self.attempt = None;
        self.retry_at = self.retry_at.max(view.now + view.settings.election_timeout * 2);
    }
}
