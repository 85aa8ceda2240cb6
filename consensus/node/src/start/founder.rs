//! A founder without data, which cannot be replaced.
//!
//! As in etcd, it does not wait for founders that are down. It starts unless something shows that
//! it has run before: another founder's answer, a member that dials it, or what `existence` finds.

use std::time::Duration;

use super::evidence::{Answer, ClusterView, Evidence, Panel, Peer, Source};
use super::inputs::{Entry, Restore};
use super::steps::{Decision, Obstacle, Refusal, RestoredState, Step, wait_before};
use super::{Start, joiner};
use crate::timers::LONG_SILENCE_MAX;
use crate::vacancy::overlap;
use crate::{Caller, PeerReport};

/// How long a founder that dials this process gets to answer it too, which tells more.
const ANSWER_AFTER_CALL: Duration = Duration::from_millis(200);

impl Start {
    pub(super) fn found(&mut self, evidence: &Evidence) -> Decision {
        let founders = Panel::listed(evidence, LONG_SILENCE_MAX);
        // A StatefulSet gives every pod the list of all pods. After it has grown, the new pods can
        // be a majority of that list. So they do nothing until the first founder has answered.
        if self.request.entry == Entry::FoundLater {
            let first = founders.peers().find(|peer| peer.source == Source::FirstFounder);
            let Some(view) = first.and_then(Peer::view) else {
                return Ok(Step::Wait(Obstacle::FirstFounderMissing));
            };
            self.request.entry = if self.must_join(&view) { Entry::Join } else { Entry::Found };
        }
        // The first founder cannot wait for the others to run, because they wait for it.
        let is_first = self.request.entry == Entry::FoundFirst;
        if is_first && founders.find(|view| self.must_join(view)).is_some() {
            self.request.entry = Entry::Join;
        }
        if self.request.entry == Entry::Join {
            return joiner::join(evidence);
        }

        let keeps_votes = !self.request.may_lose_disk;
        // The only founder has nobody to ask. But if its cluster has grown, the others dial it.
        if keeps_votes && founders.is_empty() {
            let expects =
                |caller: &Caller| caller.report(self.request.identity) == PeerReport::HasRun;
            if let Some(caller) = evidence.callers.iter().position(expects) {
                return Err(Refusal::Expected(caller));
            }
            if !self.has_listened(evidence) {
                return Ok(Step::Wait(Obstacle::Listening));
            }
        } else if keeps_votes {
            self.check_founders(&founders, &evidence.callers)?;
        }
        let unheard = founders.without(|peer| self.has_told_by_dialling(peer, evidence));
        if (keeps_votes || is_first) && unheard.awaits_answer() {
            return wait_before("creating the cluster");
        }
        self.create(evidence)
    }

    /// Creates the cluster, empty or from a file.
    pub(super) fn create(&mut self, evidence: &Evidence) -> Decision {
        if let Some(decision) = self.follow_creator(evidence) {
            return decision;
        }
        let founding = match self.request.restore {
            Restore::File => Step::Restore(RestoredState::OwnChoice),
            _ => Step::Create,
        };
        self.unless_cluster_has_existed(founding, evidence)
    }

    /// Whether this is a cluster whose creation the configuration does not describe.
    fn must_join(&self, view: &ClusterView) -> bool {
        !self.is_own_cluster(view) || view.with_id.is_none()
    }

    /// Fails if this founder has run before, was removed, or would create a second cluster.
    fn check_founders(&self, founders: &Panel, callers: &[Caller]) -> Result<(), Refusal> {
        let me = self.request.identity;
        for (peer, view) in founders.views() {
            if !self.is_own_cluster(&view) {
                check_other_cluster(peer, &view)?;
            } else if view.with_id.ok_or(Refusal::Removed)?.has_run {
                return Err(Refusal::DataLost(me.id));
            }
        }
        let has_met_founder = |caller: &Caller| {
            let Some(theirs) = caller.greeting.credentials else { return false };
            let is_of_cluster =
                caller.cluster == me.cluster && theirs.founders_digest == me.founders_digest;
            is_of_cluster && caller.to == me.id && theirs.expected_directory.is_some()
        };
        if callers.iter().any(has_met_founder) {
            return Err(Refusal::DataLost(me.id));
        }
        Ok(())
    }

    /// Whether a silent founder has dialled this process, and has shown that it has no data either.
    /// A founder behind a firewall would otherwise be waited for in vain.
    fn has_told_by_dialling(&self, peer: &Peer, evidence: &Evidence) -> bool {
        let is_new_founder = |caller: &Caller| {
            caller.cluster == self.request.identity.cluster
                && overlap(&caller.greeting.addresses, &peer.urls)
                && caller.greeting.credentials.is_some()
                && !caller.has_data()
        };
        let is_silent = peer.answer == Answer::Silent && evidence.waited >= ANSWER_AFTER_CALL;
        is_silent && evidence.callers.iter().any(is_new_founder)
    }
}

/// Judges a cluster with another ID that answers at the address of another founder. A restore
/// changes the ID, and so does a list that has grown.
fn check_other_cluster(peer: usize, view: &ClusterView) -> Result<(), Refusal> {
    // A new token asks for a new cluster. As with etcd, an operator can then replace an old cluster
    // member by member, at the same addresses. But a restore often gets a new token that the
    // members' configuration lacks, so beside a restored member another token shows no such intent.
    if view.has_other_token && !view.is_restored {
        return Ok(());
    }
    if let Some(member) = view.at_address
        && member.has_run
    {
        return Err(Refusal::DataLost(member.id));
    }
    if view.is_restored || view.report() == PeerReport::AwaitsAdded {
        return Err(Refusal::SecondCluster { peer, is_listed: view.at_address.is_some() });
    }
    // Any other cluster is unrelated, or was started with another configuration.
    Ok(())
}
