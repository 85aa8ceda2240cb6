//! A process without data takes the ID that an operator has added for its address.

use std::time::Duration;

use super::evidence::{Answer, ClusterView, Evidence, Panel, Source};
use super::steps::{Decision, Obstacle, Refusal, Step, wait_before};

/// How long an added member waits while all other members are down. It then exits.
const ABSENT_CLUSTER_MAX: Duration = Duration::from_secs(5);

pub(super) fn join(evidence: &Evidence) -> Decision {
    let members = Panel::of_cluster(evidence).without(|peer| peer.source == Source::Caller);
    if !members.has_member() {
        return without_cluster(&members, evidence);
    }
    if let Some((peer, _)) = members.find(|view| view.is_incompatible) {
        return Err(Refusal::Incompatible(peer));
    }
    // A follower may not have applied the addition yet, so the leader's list comes first.
    let informant = members.leader().or(members.find(|view| view.at_address.is_some()));
    let Some((peer, view)) = informant else {
        return if members.awaits_answer() {
            wait_before("joining")
        } else {
            Err(Refusal::NotAdded)
        };
    };
    let id = view.at_address.ok_or(Refusal::NotAdded)?.id;

    // A member votes before it has published its name. Only the peers that it has talked to know of
    // such a run, so all are asked.
    let knows_run = |theirs: &ClusterView| {
        theirs.cluster == view.cluster
            && theirs.at_address.is_some_and(|member| member.id == id && member.has_run)
    };
    if members.find(knows_run).is_some() {
        if view.has_only_foreign_urls {
            return Err(Refusal::MaybeStranger(peer));
        }
        return Err(Refusal::DataLost(id));
    }
    if members.awaits_answer() {
        return wait_before("taking the added ID");
    }
    Ok(Step::Enter { peer, id })
}

fn without_cluster(peers: &Panel, evidence: &Evidence) -> Decision {
    if peers.is_empty() {
        return Err(Refusal::NobodyToAsk);
    }
    if peers.awaits_answer() {
        return wait_before("joining");
    }
    if let Some(peer) = evidence.peers.iter().position(|peer| peer.answer == Answer::Etcd) {
        return Err(Refusal::Etcd(peer));
    }
    if evidence.waited < ABSENT_CLUSTER_MAX {
        return Ok(Step::Wait(Obstacle::NoMemberAnswers));
    }
    Err(Refusal::TimedOut(Obstacle::NoMemberAnswers))
}
