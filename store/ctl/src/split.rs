//! Checks against flags with which `migrate` would split one cluster into several.
//!
//! The command runs once for each new member, and each run sees only its own flags. Flags that were
//! copied from a cluster that grew member by member, as kubeadm's does, list the first member
//! alone.

use anyhow::Result;
use synod_api::etcdserverpb as pb;
use synod_member::config::{InitialCluster, Values};

use super::usage::Usage;

/// Whether the new cluster may keep some members of the source and leave out others
/// (`--fewer-members`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FewerMembers {
    Intended,
    Refused,
}

const SAME_LIST: &str = "give every member the same --initial-cluster, which lists all of them";

/// Refuses the flags that take the members from elsewhere than `--initial-cluster`.
pub(super) fn check_flags(values: &Values) -> Result<()> {
    let discovery =
        ["discovery-srv", "discovery-token"].into_iter().find(|flag| !values.get(flag).is_empty());
    let flag = if let Some(flag) = discovery {
        flag
    } else if values.get("initial-cluster-state") == "existing" {
        "initial-cluster-state=existing"
    } else if synod_front::flag_values::boolean(
        "force-new-cluster",
        values.get("force-new-cluster"),
    )? {
        "force-new-cluster"
    } else {
        return Ok(());
    };
    Err(Usage(format!(
        "--{flag}: a migration creates one new cluster of all members; remove this flag, and {SAME_LIST}"
    ))
    .into())
}

/// Compares the new member list with the source's voters, which are matched by name or peer URL.
///
/// A shorter list that keeps some voters is refused: the others would form a second cluster. Any
/// other list that is shorter, or keeps only some voters, gets a warning. `--fewer-members` turns
/// both off.
pub(super) fn check_members(
    source: &[pb::Member],
    new: &InitialCluster,
    fewer: FewerMembers,
) -> Result<()> {
    let voters: Vec<_> = source.iter().filter(|member| !member.is_learner).collect();
    let is_kept = |member: &pb::Member| {
        let has_url =
            new.members.values().flatten().any(|url| member.peer_urls.contains(&url.to_string()));
        has_url || new.members.contains_key(&member.name)
    };
    let kept = voters.iter().filter(|member| is_kept(member)).count();
    let is_smaller = new.members.len() < voters.len();
    let keeps_all_or_none = kept == 0 || kept == voters.len();
    let replaces_whole_cluster = !is_smaller && keeps_all_or_none;
    if fewer == FewerMembers::Intended || replaces_whole_cluster {
        return Ok(());
    }
    let urls = voters
        .iter()
        .flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
    let difference = format!(
        "the source has {} members ({}), but --initial-cluster lists {}",
        voters.len(),
        urls.collect::<Vec<_>>().join(","),
        Vec::from_iter(new.members.keys().map(String::as_str)).join(", ")
    );
    if is_smaller && kept > 0 {
        return Err(Usage(format!(
            "{difference}: the other members would form a second cluster. To migrate them too, {SAME_LIST}; \
             to leave them out, add --fewer-members before --"
        ))
        .into());
    }
    eprintln!(
        "warning: {difference}. Members with different lists form separate clusters: {SAME_LIST}"
    );
    Ok(())
}
