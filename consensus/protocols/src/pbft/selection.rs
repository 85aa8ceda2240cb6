//! The selection of a new view (4.4): the proposals that may have been decided, from the view
//! changes of a quorum.
//!
//! The 1999 paper proves that a request prepared by showing 2f signed prepares. Its optimized
//! version replaces signatures by MACs, which convince no third party, and refers to the technical
//! report for the corresponding view change; that one is also in Castro and Liskov, "Practical
//! Byzantine Fault Tolerance and Proactive Recovery" (2002), section 4.5, and implemented here.
//! Replicas merely *claim* what prepared (P) and what pre-prepared (Q); a choice for a sequence
//! number is made when the claims leave only one:
//!
//! - **A**: a proposal that some replica claims to have prepared in view v is chosen if (A1) a
//!   quorum claims nothing else in v or later, and (A2) f + 1 claim to have pre-prepared it in v or
//!   later, so that a correct replica really did.
//! - **B**: nothing is chosen, and a null request takes the place, if a quorum claims to have
//!   prepared nothing there.
//!
//! If neither holds the primary waits for further view changes; those of all correct replicas are
//! always enough. Backups make the same choice from the same view changes, which verifies the
//! primary's.
//!
//! Why a decided proposal is always chosen: a quorum prepared it, so any quorum of view changes
//! contains a claim of a correct replica among them; B cannot hold, and A1 holds for nothing older;
//! for something newer A2 would need a correct replica that pre-prepared another proposal in a
//! later view, which no new view allows.

use std::collections::BTreeSet;

use synod_core::Index;

use super::keys::Digest;
use super::message::{Certificate, Claim, Proposal, View, ViewChange};
use super::quorum::Quorums;

/// The start of a new view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ViewStart {
    /// The newest stable checkpoint with a proof.
    pub(super) stable: Certificate,
    /// The proposals to repeat right above it, in order.
    pub(super) selection: Vec<Digest>,
}

/// The rules that apply. A correct replica uses all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rules {
    All,
    /// For a mutant: without A2.
    AnyClaim,
}

/// Makes the selection; `None` while the view changes leave it open.
///
/// The caller has checked that every view change is well formed and for the same view, and that
/// they are from distinct replicas.
pub(super) fn choose(
    view_changes: &[&ViewChange],
    quorums: Quorums,
    rules: Rules,
) -> Option<ViewStart> {
    if view_changes.len() < quorums.strong() {
        return None;
    }
    // Everything up to a stable checkpoint is decided, and need not be repeated.
    let checkpoints = view_changes.iter().map(|report| &report.stable);
    let stable = checkpoints.max_by_key(|certificate| certificate.point.at)?.clone();
    // Above the last claim a whole quorum has prepared nothing, so nothing is decided there.
    let last_claims = view_changes.iter().filter_map(|report| report.prepared.last());
    let last = last_claims.map(|claim| claim.at).max().unwrap_or(Index::ZERO);
    let mut selection = Vec::new();
    for at in stable.point.at.0 + 1..=last.0 {
        selection.push(choose_at(Index(at), view_changes, quorums, rules)?);
    }
    Some(ViewStart { stable, selection })
}

/// Chooses the proposal for one sequence number; `None` while neither A nor B holds.
fn choose_at(
    at: Index,
    view_changes: &[&ViewChange],
    quorums: Quorums,
    rules: Rules,
) -> Option<Digest> {
    // Every view change counts here: none has a stable checkpoint beyond the one from which the new
    // view begins.
    let prepared: Vec<Option<&Claim>> =
        view_changes.iter().map(|report| claims_at(&report.prepared, at).next()).collect();
    let candidates: BTreeSet<(View, Digest)> =
        prepared.iter().flatten().map(|claim| (claim.view, claim.digest)).collect();
    // The order is fixed, latest view first, so that the backups make the primary's choice.
    for &(view, digest) in candidates.iter().rev() {
        // A1: had another proposal been decided in this view or a later one, every quorum would
        // include a correct replica that objects.
        let objects =
            |claim: &Claim| claim.view >= view && (claim.view, claim.digest) != (view, digest);
        let consenting = prepared.iter().filter(|claim| !claim.is_some_and(objects)).count();
        if consenting < quorums.strong() {
            continue;
        }
        // A2: a liar can pass A1 by inventing a claim with a late view. It cannot make a correct
        // replica confirm that the proposal was pre-prepared then.
        let confirms = |claim: &Claim| claim.view >= view && claim.digest == digest;
        let witnesses =
            view_changes.iter().filter(|report| claims_at(&report.pre_prepared, at).any(confirms));
        if witnesses.count() >= quorums.weak() || rules == Rules::AnyClaim {
            return Some(digest);
        }
    }
    // B: nothing was decided here. A null request fills the gap, which would stop execution.
    let without_claim = prepared.iter().filter(|claim| claim.is_none()).count();
    if without_claim >= quorums.strong() {
        return Some(Proposal::null().digest());
    }
    None
}

/// Returns the claims about one sequence number. `claims` must be sorted by sequence number.
fn claims_at(claims: &[Claim], at: Index) -> impl Iterator<Item = &Claim> {
    let first = claims.partition_point(|claim| claim.at < at);
    claims[first..].iter().take_while(move |claim| claim.at == at)
}

#[cfg(test)]
mod tests {
    use synod_core::NodeId;

    use super::super::keys::{Signature, digest};
    use super::*;

    fn claim(at: u64, view: u64, name: &str) -> Claim {
        Claim { at: Index(at), view: View(view), digest: digest(&[name.as_bytes()]) }
    }

    fn says(replica: u64, prepared: &[Claim], pre_prepared: &[Claim]) -> ViewChange {
        ViewChange {
            view: View(9),
            replica: NodeId(replica),
            stable: Certificate::default(),
            prepared: prepared.to_vec(),
            pre_prepared: pre_prepared.to_vec(),
            signature: Signature([0; 64]),
        }
    }

    fn chosen(view_changes: &[ViewChange]) -> Option<Vec<Digest>> {
        let refs: Vec<&ViewChange> = view_changes.iter().collect();
        choose(&refs, Quorums::of(4), Rules::All).map(|it| it.selection)
    }

    /// Every quorum of view changes selects a proposal that a quorum prepared, with any claims of
    /// the one liar among them.
    #[test]
    fn what_may_be_decided_is_chosen() {
        let a = claim(1, 0, "a");
        let b = claim(1, 0, "b");
        // n1 is the primary that sent a to n2 and n3, and b to n4; n1, n2 and n3 decided a.
        let honest = [says(2, &[a], &[a]), says(3, &[a], &[a]), says(4, &[], &[b])];
        assert_eq!(chosen(&honest), Some(vec![a.digest]));
        // n1 lies: it claims to have prepared b, in the same view or in one that did not exist.
        for lie in [claim(1, 0, "b"), claim(1, 5, "b")] {
            let liar = says(1, &[lie], &[lie]);
            let quorum = [liar.clone(), honest[0].clone(), honest[2].clone()];
            assert_eq!(chosen(&quorum), None, "n1 or n2 lies, and three cannot tell which");
            let all = [liar, honest[0].clone(), honest[1].clone(), honest[2].clone()];
            assert_eq!(chosen(&all), Some(vec![a.digest]));
        }
    }

    /// A gap is filled with the null request if a quorum prepared nothing there; a claim of a
    /// single replica does not count.
    #[test]
    fn gaps_are_filled() {
        let (a, c) = (claim(1, 0, "a"), claim(3, 0, "c"));
        let all = [
            says(1, &[a, c], &[a, c]),
            says(2, &[a, c], &[a, c]),
            says(3, &[], &[a, c]),
            says(4, &[], &[]),
        ];
        let null = Proposal::null().digest();
        assert_eq!(chosen(&all), Some(vec![a.digest, null, c.digest]));
        let lone = [says(1, &[a], &[a]), says(2, &[], &[]), says(3, &[], &[])];
        assert_eq!(chosen(&lone), None, "n4 may have prepared it, too");
        let enough = [says(1, &[a], &[a]), says(2, &[], &[]), says(3, &[], &[]), says(4, &[], &[])];
        assert_eq!(chosen(&enough), Some(vec![null]));
    }
}
