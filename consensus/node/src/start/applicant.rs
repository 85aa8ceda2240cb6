//! A process without data that can get a new ID, and so can afford to wait for proof.
//!
//! Two empty disks of three look exactly like a new cluster while the third member is down. So a
//! founder starts under its initial ID only when *every* other founder has answered, and none knows
//! that it has run. A member that an operator has added starts under the ID that it was given. Any
//! other process needs a leader, which [admits](crate::succession) it under a new ID.

use std::collections::BTreeSet;

use super::Start;
use super::evidence::{Answer, ClusterView, Evidence, Panel, Peer, Reply, Source};
use super::inputs::{Contents, Entry, Restore, StateFiles};
use super::steps::{Decision, Obstacle, Refusal, RestoredState, Step, wait_before};
use crate::timers::LISTEN_BEFORE_APPLYING;
use crate::{Decline, MEMBERS_MAX, PeerReport};

impl Start {
    pub(super) fn apply(&mut self, evidence: &Evidence) -> Decision {
        let members = panel(evidence);
        let reports = self.reports(&members, evidence);
        let has_run = reports.contains(&PeerReport::HasRun);
        // Deciding early could create a second cluster beside members that the configuration does
        // not list. Once a peer knows of an earlier run, that is ruled out.
        if !self.has_listened(evidence) && !has_run {
            return Ok(Step::Wait(Obstacle::Listening));
        }
        self.check_members(&members)?;
        if has_run || self.contents != Contents::Empty {
            return self.ask_leader(&members, evidence);
        }

        let awaiting = |report| members.find(|view| view.report() == report);
        if let Some((peer, view)) = awaiting(PeerReport::AwaitsAdded) {
            // A silent member may know that this ID has voted.
            if members.awaits_answer() {
                return wait_before("taking the added ID");
            }
            return self.enter(peer, &view);
        }
        if all_vouch(&reports) {
            if self.creates().is_some() {
                return self.create(evidence);
            }
            if let Some((peer, view)) = awaiting(PeerReport::AwaitsFounder) {
                return self.enter(peer, &view);
            }
        }
        self.ask_leader(&members, evidence)
    }

    /// Restores a continuous backup once all founders agree, unless the cluster exists.
    pub(super) fn agree_on_restore(&mut self, chooses: bool, evidence: &Evidence) -> Decision {
        use PeerReport::{AwaitsAdded, AwaitsFounder, HasRun, NotListed};
        if !self.has_listened(evidence) {
            return Ok(Step::Wait(Obstacle::Listening));
        }
        let reports = self.reports(&panel(evidence), evidence);
        if reports.iter().any(|report| matches!(report, HasRun | NotListed | AwaitsAdded)) {
            return Ok(Step::SkipRestore);
        }
        if !all_vouch(&reports) {
            return Ok(Step::Wait(Obstacle::FoundersMissing));
        }
        // The other founders have restored already, so the newest backup may be their own.
        if reports.contains(&AwaitsFounder) {
            self.check_machine()?;
            return Ok(Step::Restore(RestoredState::EarlierChoice));
        }
        let state = if chooses { RestoredState::OwnChoice } else { RestoredState::AwaitedChoice };
        self.unless_cluster_has_existed(Step::Restore(state), evidence)
    }

    /// What each peer says about this process.
    fn reports(&self, members: &Panel, evidence: &Evidence) -> Vec<PeerReport> {
        let mut heard = BTreeSet::from([self.request.applicant]);
        let mut reports = Vec::new();
        for peer in members.peers() {
            reports.push(match peer.answer {
                Answer::Empty { id, creates: creates @ Some(_) } if creates == self.creates() => {
                    // Two URLs may lead to one process, or back to this process. Its answer must
                    // not count for another founder, which may have the data.
                    let is_new = heard.insert(id);
                    if is_new { PeerReport::Empty } else { PeerReport::Unknown }
                }
                Answer::Member(view) => self.report_of(&view),
                _ => PeerReport::Unknown,
            });
        }
        // If a stranger answers at a founder's address, that founder has not answered.
        let counted = members.peers().filter(|peer| peer.is_listed()).count();
        if counted < evidence.peers.iter().filter(|peer| peer.is_listed()).count() {
            reports.push(PeerReport::Unknown);
        }
        reports
    }

    fn report_of(&self, view: &ClusterView) -> PeerReport {
        // The ID of a restored cluster depends on the state, which is not known yet.
        let restores = matches!(self.request.restore, Restore::Continuous { .. });
        let creates_another = self.creates().is_some() && !restores && !self.is_own_cluster(view);
        match view.report() {
            // Such a configuration, as with a wrong token, is for the leader to judge.
            PeerReport::AwaitsFounder if creates_another => PeerReport::NotListed,
            report => report,
        }
    }

    /// Makes the checks that must precede the admission. A later refusal would leave the cluster
    /// with a member that never starts.
    fn check_members(&mut self, members: &Panel) -> Result<(), Refusal> {
        for (peer, view) in members.views() {
            if view.is_incompatible {
                return Err(Refusal::Incompatible(peer));
            }
            let Some(holder) = view.at_address else { continue };
            if holder.has_run && holder.id != self.request.applicant {
                if view.has_only_foreign_urls {
                    return Err(Refusal::MaybeStranger(peer));
                }
                if !self.request.replaces_itself {
                    return Err(Refusal::DataLost(holder.id));
                }
                self.is_replacement = true;
            }
        }
        let has_foreign_files = match self.files {
            StateFiles::New => false,
            StateFiles::OwnData => true,
            StateFiles::Replicated => !self.is_replacement,
        };
        if has_foreign_files && members.leader().is_some() {
            return Err(Refusal::ForeignFiles);
        }
        Ok(())
    }

    /// Takes the ID that this member lists for the process's address.
    fn enter(&self, peer: usize, view: &ClusterView) -> Decision {
        let place = view.at_address.expect("the member lists this address");
        let id = place.id;
        assert!(!place.has_run || id == self.request.applicant, "no ID is used by two directories");
        // A founder's ID is safe only if all other founders vouch for it, and this process may have
        // asked only some.
        if place.is_founder && self.request.entry == Entry::Apply {
            return Err(Refusal::FounderAddress(id));
        }
        Ok(Step::Enter { peer, id })
    }

    /// Applies for a new ID. That needs only the leader, so no other silent member is waited for.
    fn ask_leader(&self, members: &Panel, evidence: &Evidence) -> Decision {
        let Some((leader, view)) = members.leader() else {
            return self.without_leader(members, evidence);
        };
        let Some(reply) = &evidence.reply else { return Ok(Step::Apply(leader)) };
        let is_listed = view.at_address.is_some_and(|place| place.id == self.request.applicant);
        let obstacle = match reply {
            Reply::Admitted if is_listed => return self.enter(leader, &view),
            Reply::WrongToken => return Err(Refusal::WrongToken),
            Reply::Declined(Decline::NoMember | Decline::Unsupported) => {
                if !self.request.awaits_scaling {
                    return Err(Refusal::NotAdded);
                }
                Obstacle::NotWanted
            }
            Reply::Declined(Decline::UrlTaken) => Obstacle::Declined(
                "the member at this address is still alive, and is not replaced".to_owned(),
            ),
            Reply::Declined(Decline::TooManyMembers) => Obstacle::Declined(format!(
                "the cluster has {MEMBERS_MAX} members, which is the limit"
            )),
            Reply::Failed(reason) => Obstacle::Declined(reason.clone()),
            // Giving up now would leave the cluster with a member that never starts.
            Reply::Admitted | Reply::Declined(_) => return Ok(Step::Wait(Obstacle::InProgress)),
        };
        self.wait_or_give_up(obstacle, evidence)
    }

    fn without_leader(&self, members: &Panel, evidence: &Evidence) -> Decision {
        let obstacle = if members.is_empty() {
            return Err(Refusal::NobodyToAsk);
        } else if self.creates().is_some() && !members.has_member() {
            Obstacle::FoundersMissing
        } else if members.awaits_answer() {
            return wait_before("joining");
        } else if members.has_member() {
            Obstacle::NoLeader
        } else {
            Obstacle::NoMemberAnswers
        };
        self.wait_or_give_up(obstacle, evidence)
    }

    pub(super) fn wait_or_give_up(&self, obstacle: Obstacle, evidence: &Evidence) -> Decision {
        let has_asked_for = evidence.waited.saturating_sub(LISTEN_BEFORE_APPLYING);
        if self.request.patience.is_some_and(|patience| has_asked_for >= patience) {
            return Err(Refusal::TimedOut(obstacle));
        }
        Ok(Step::Wait(obstacle))
    }
}

/// The peers whose answers count. The members that others name are needed only to find a leader.
fn panel(evidence: &Evidence) -> Panel<'_> {
    let is_named = |peer: &Peer| matches!(peer.source, Source::Named | Source::OwnAddress);
    let known = Panel::of_cluster(evidence).without(is_named);
    if known.leader().is_some() { known } else { Panel::of_cluster(evidence) }
}

/// Whether every peer agrees that this process is a founder that has never run.
fn all_vouch(reports: &[PeerReport]) -> bool {
    reports.iter().all(|report| matches!(report, PeerReport::Empty | PeerReport::AwaitsFounder))
}
