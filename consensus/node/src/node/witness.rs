//! Drives the [witness](crate::witness), and keeps membership changes and repairs within its rules.

use synod_core::{Change, Command, Managed as _, NodeCommand, NodeId, Time};

use super::Node;
use crate::witness::WitnessClient;
use crate::{
    Application, Decline, Edit, Host, MEMBERS_MAX, MemberChange, ProofNote, Report, Vacancy,
    WitnessAnswer, WitnessNote, WitnessRules,
};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Processes the answer to a request of [`Host::ask_witness`].
    pub fn witness_answer(&mut self, now: Time, number: u64, answer: WitnessAnswer) {
        self.parts.witness.on_answer(now, number, answer);
    }

    pub(super) fn on_witness_note(
        &mut self,
        now: Time,
        from: NodeId,
        note: WitnessNote,
        proof: ProofNote,
    ) {
        self.drive(now, |parts, view, _| parts.witness.on_note(view, from, note, proof));
    }

    /// Takes the next step with the witness, if one is due.
    pub(super) fn settle_witness(&mut self, now: Time) {
        let deadline = self.drive(now, |parts, view, _| parts.witness.deadline(view));
        if deadline.is_none_or(|due| due > now) {
            return;
        }
        self.observe(now);
        self.drive(now, |parts, view, out| {
            parts.witness.check(view, &parts.liveness, parts.history.as_deref(), out);
        });
        // The other parts count their quorums by the status.
        if self.parts.witness.status() != self.status().witness {
            self.observe(now);
            self.parts.liveness.check_soon();
        }
    }

    /// Whether the witness allows this change now. If not, its registration is retired first, which
    /// needs the peer. All that was proposed before the change was queued must be applied.
    pub(super) fn witness_allows(&mut self, now: Time, change: Change) -> Result<bool, Decline> {
        self.drive(now, |parts, view, _| {
            let pair = view.replica.pair_status();
            if view.replica.registration().is_none()
                || WitnessRules::allows_change(view.roster.latest(), pair, change)
            {
                return Ok(true);
            }
            if pair.is_some_and(|pair| pair.has_grant && !parts.liveness.reaches(view, pair.peer)) {
                return Err(Decline::Unhealthy);
            }
            parts.witness.make_way();
            Ok(false)
        })
    }

    /// Makes the addition of a pair's second voter the addition of a learner, and returns the
    /// vacancy by which the leader promotes that learner. A voter would stop all writes until it
    /// runs, because no witness is registered for it yet.
    pub(super) fn defer_second_vote(&self, change: &mut MemberChange) -> Option<Vacancy> {
        let Edit::Add { id, peer_urls, is_learner } = &mut change.edit else { return None };
        let wants_pair =
            self.settings.witness.is_some() && self.roster.latest().is_only_voter(self.id());
        if *is_learner || !wants_pair {
            return None;
        }
        *is_learner = true;
        change.learners_max = MEMBERS_MAX;
        Some(Vacancy {
            peer_urls: peer_urls.clone(),
            successor: *id,
            has_vote: true,
            is_claimed: false,
        })
    }

    /// Tells the replica whether its log can stand in for the lost log of its peer.
    pub(super) fn prepare_for_repair_message(&mut self, now: Time) {
        let may_lack_commits = self.drive(now, |_, view, _| WitnessClient::may_lack_commits(view));
        self.replica.set_may_lack_commits(may_lack_commits);
    }

    /// Appends the commands as one entry of this leader's log. Nobody waits for them.
    pub(super) fn append_entry(&mut self, now: Time, commands: Vec<NodeCommand>) {
        let mut batch = Vec::new();
        for command in commands {
            let command = Command { id: self.next_id(), payload: M::State::encode(command) };
            self.outside.host.report(Report::Proposed(&command));
            batch.push(command);
        }
        self.replica.propose_at_once(now, batch.into());
        self.is_flush_due = true;
    }
}
