//! What a demo with a witness adds to the actions: the targets `witness` and `link`, and the report
//! of who decides alone.

use std::time::Duration;

use super::cluster::Cluster;
use super::faults::{Faults, WITNESS, WitnessCondition, name};
use super::messages::Action;

/// The name of the link between the two members.
const LINK: &str = "link";

/// Applies the part of an action that concerns the witness or the link, and removes their names
/// from the action. Returns a sentence for each of these names.
pub(super) fn take_targets(action: &mut Action, faults: &mut Faults) -> Vec<String> {
    let Some(mut witness) = faults.witness else { return Vec::new() };
    let mut lines = Vec::new();
    let mut take = |words: &mut Vec<String>, target: &str, sentence: &str| {
        let count = words.len();
        words.retain(|word| !word.trim().eq_ignore_ascii_case(target));
        let was_named = words.len() < count;
        if was_named {
            lines.push(sentence.to_owned());
        }
        was_named
    };
    match action {
        Action::Cut { members } => {
            witness.is_cut |= take(members, WITNESS, "The witness is cut off from both members.");
            if take(members, LINK, "The link between m1 and m2 is cut.") {
                faults.members[1].side = faults.members[0].side + 1;
            }
        }
        Action::Stop { members } => {
            witness.is_stopped |= take(members, WITNESS, "The witness has stopped.")
        }
        Action::Start { members } => {
            let starts = members.is_empty() || take(members, WITNESS, "The witness is running.");
            witness.is_stopped &= !starts;
        }
        Action::Heal { members } => {
            if members.is_empty() || take(members, WITNESS, "The faults of the witness have ended.")
            {
                witness = WitnessCondition::default();
            }
            if take(members, LINK, "The link between m1 and m2 works.") {
                faults.members[1].side = faults.members[0].side;
            }
        }
        _ => {}
    }
    faults.witness = Some(witness);
    lines
}

/// Waits until the members have reacted to the faults, and says who can serve clients.
pub(super) async fn describe_progress(cluster: &Cluster, patience: Duration) -> String {
    let faults = cluster.current_faults();
    if faults.reached_by(0).len() == 2 {
        let both_reach_witness = faults.reaches_witness(0) && faults.reaches_witness(1);
        let is_protected = both_reach_witness && cluster.await_protection(patience).await;
        return if is_protected {
            "m1 and m2 are a quorum, and the witness lets either continue alone."
        } else {
            "m1 and m2 are a quorum without the witness, but one more failure can stop them."
        }
        .to_owned();
    }
    let has_settled = async || {
        let mut may_claim = false;
        for member in faults.select(|member| !member.is_stopped) {
            let has_lost = cluster.has_gauges(member, &["synod_witness_peer_decides_alone"]).await;
            may_claim |= faults.reaches_witness(member) && !has_lost;
        }
        cluster.observe_holder().await.is_some() || !may_claim
    };
    cluster.wait_until(patience, has_settled).await;
    if let Some(holder) = cluster.observe_holder().await {
        return format!(
            "The witness lets {} decide alone, so it has the only copy of new writes.",
            name(holder)
        );
    }
    for member in 0..2 {
        if cluster.has_gauges(member, &["synod_witness_peer_decides_alone"]).await {
            return format!(
                "{} has decided alone, and may have writes that {} lacks, so there is no quorum.",
                name(1 - member),
                name(member)
            );
        }
    }
    "No member gets an answer from its peer or from the witness, so there is no quorum.".to_owned()
}
