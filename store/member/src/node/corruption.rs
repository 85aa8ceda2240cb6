//! Detects members whose data differs, by comparing hashes of their histories.
//!
//! `--initial-corrupt-check` compares before clients are served, `--corrupt-check-time` at an
//! interval, and `CompactHashCheck` after compactions. A member that differs from the majority gets
//! the CORRUPT alarm, which stops writes until an operator has replaced it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use serde_json::{Value, json};
use synod_core::NodeId;
use synod_engine::joining::question::fetch;
use synod_front::backend::{Backend, MemberInfo};
use synod_front::background::run_long;
use synod_front::contract::{Call, Level};
use synod_front::flag_values::Address;
use synod_kv::op::{Alarm, AlarmAction, AlarmKind, Op};
use synod_net::PeerSecurity;
use tokio::time::{sleep, timeout};

use super::Handle;
use crate::config::CorruptionChecks;

/// The page with a hash of this member's history, for the other members.
pub(super) const HASH_PAGE: &str = "/members/hashkv";
/// How long a member may take to hash its history. It is then left out of the comparison.
const HASH_MAX: Duration = Duration::from_secs(60);
/// How often a member that waits for a peer's hash checks that the peer is still connected.
const CHECK_CONNECTION_EVERY: Duration = Duration::from_millis(100);

/// A hash of the history up to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Hash {
    hash: u32,
    /// The compacted revision. Hashes are comparable only if both this and `revision` are equal.
    compacted: i64,
    revision: i64,
}

/// This member's hash up to a revision; zero means the current one. `None` if that revision is in
/// the future or compacted, or hashing fails.
async fn own(node: &Handle, revision: i64) -> Option<Hash> {
    let view = node.store().write().freeze_view();
    let found = run_long(move || view.hash_kv(revision)).await.ok()?.ok()?;
    Some(Hash {
        hash: found.hash,
        compacted: found.compact_revision,
        revision: found.hash_revision,
    })
}

/// The page with this member's hash, for the other members. It names the cluster and the member,
/// because another cluster may have taken over a member's address.
pub(crate) async fn page(node: Handle, revision: i64) -> String {
    let Some(hash) = own(&node, revision).await else { return "{}".to_owned() };
    let page = json!({
        "whose": whose(node.identity().cluster, node.identity().member),
        "hash": hash.hash,
        "compact_revision": hash.compacted,
        "hash_revision": hash.revision,
    });
    page.to_string()
}

fn whose(cluster: u64, member: NodeId) -> String {
    format!("{cluster:x}/{:x}", member.0)
}

/// The hash on a page; `None` if the page has none, or is not from the `expected` member.
fn parse(body: &str, expected: &str) -> Option<Hash> {
    let read: Value = serde_json::from_str(body).ok()?;
    if read["whose"] != expected {
        return None;
    }
    Some(Hash {
        hash: u32::try_from(read["hash"].as_u64()?).ok()?,
        compacted: read["compact_revision"].as_i64()?,
        revision: read["hash_revision"].as_i64()?,
    })
}

/// The members whose hash differs from the most common one. If no hash is the most common, all of
/// them.
fn outliers(hashes: &BTreeMap<NodeId, Hash>) -> Vec<NodeId> {
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for hash in hashes.values() {
        *counts.entry(hash.hash).or_default() += 1;
    }
    let most = counts.values().copied().max().unwrap_or(0);
    let mut common = counts.iter().filter(|(_, count)| **count == most).map(|(hash, _)| *hash);
    let prevailing = match (common.next(), common.next()) {
        (Some(hash), None) => Some(hash),
        _ => None,
    };
    hashes.iter().filter(|(_, hash)| Some(hash.hash) != prevailing).map(|(id, _)| *id).collect()
}

/// A peer's hash up to a revision, from whichever of its URLs answers first. `None` if the peer is
/// not connected, or disconnects before it answers: a dead machine must not be waited for.
async fn of_peer(
    node: &Handle,
    security: &PeerSecurity,
    peer: &MemberInfo,
    revision: i64,
) -> Option<Hash> {
    let path = format!("{HASH_PAGE}?revision={revision}");
    let whose = whose(node.identity().cluster, peer.id);
    let ask = async |url: &String| {
        let address = Address::parse("peer-urls", url).ok()?;
        parse(&fetch(&address, &path, security, HASH_MAX).await.answer().ok()??, &whose)
    };
    let mut answers: FuturesUnordered<_> = peer.peer_urls.iter().map(ask).collect();
    while node.is_connected(peer.id) {
        match timeout(CHECK_CONNECTION_EVERY, answers.next()).await {
            Ok(Some(Some(hash))) => return Some(hash),
            Ok(None) => break,
            Ok(Some(None)) | Err(_) => {}
        }
    }
    None
}

/// Compares the members' histories up to a revision (0: the current one), and returns the members
/// that differ. Members that are not connected, have not reached that revision, or have compacted
/// to another revision are left out.
async fn compare(node: &Handle, security: &PeerSecurity, revision: i64) -> Vec<NodeId> {
    let Some(mine) = own(node, revision).await else { return Vec::new() };
    let me = node.identity().member;
    let mut peers = node.members();
    peers.retain(|member| member.id != me);
    let answers = join_all(peers.iter().map(|peer| of_peer(node, security, peer, mine.revision)));
    let mut hashes = BTreeMap::from([(me, mine)]);
    for (peer, answer) in peers.iter().zip(answers.await) {
        if let Some(hash) = answer
            && (hash.compacted, hash.revision) == (mine.compacted, mine.revision)
        {
            hashes.insert(peer.id, hash);
        }
    }
    let found = outliers(&hashes);
    if !found.is_empty() {
        let hashes: Vec<String> =
            hashes.iter().map(|(member, hash)| format!("{member}: {}", hash.hash)).collect();
        let found: Vec<String> = found.iter().map(NodeId::to_string).collect();
        tracing::error!(
            revision = mine.revision,
            hashes = hashes.join(", "),
            found = found.join(", "),
            "the members' data differs"
        );
    }
    found
}

/// Whether all replicas have the same revisions, so that their hashes can be compared.
fn is_comparable(node: &Handle) -> bool {
    node.contract().check(Call::HashKv, Level::Linearizable).is_ok()
}

/// Compares this member's data with the others', before it serves clients.
///
/// # Errors
/// If it differs from the majority's.
pub(crate) async fn check_first(node: &Handle, security: &PeerSecurity) -> Result<(), String> {
    if is_comparable(node) && compare(node, security, 0).await.contains(&node.identity().member) {
        return Err(
            "--initial-corrupt-check: this member's data differs from the other members': remove \
             it from the cluster, and add it again with an empty data directory"
                .to_owned(),
        );
    }
    Ok(())
}

/// Compares the members' data while this member is the coordinator.
pub(crate) async fn watch(node: Handle, checks: CorruptionChecks, security: Arc<PeerSecurity>) {
    if !is_comparable(&node) || !node.opened().await {
        return;
    }
    let periodic = async {
        while !checks.every.is_zero() {
            sleep(checks.every).await;
            raise(&node, &security, 0).await;
        }
    };
    let compactions = async {
        let mut checked = 0;
        while !checks.after_compactions.is_zero() {
            sleep(checks.after_compactions).await;
            let compacted = node.store().read().compacted();
            if compacted > checked {
                checked = compacted;
                raise(&node, &security, compacted).await;
            }
        }
    };
    tokio::join!(periodic, compactions);
}

/// On the coordinator, compares the members up to `revision`, and raises the CORRUPT alarm for each
/// member that differs.
async fn raise(node: &Handle, security: &PeerSecurity, revision: i64) {
    if node.status().coordinator != Some(node.identity().member) {
        return;
    }
    for member in compare(node, security, revision).await {
        let alarm = Alarm { member: member.0, kind: AlarmKind::Corrupt };
        if let Err(failure) = node.propose(Op::Alarm(AlarmAction::Activate(alarm))).await {
            tracing::warn!(?failure, %member, "cannot raise the CORRUPT alarm");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The minority is wrong; without a majority no member can be trusted.
    #[test]
    fn who_differs() {
        let hashes = |all: &[u32]| {
            let hash = |hash| Hash { hash, compacted: 0, revision: 9 };
            (1..).map(NodeId).zip(all.iter().copied().map(hash)).collect::<BTreeMap<_, _>>()
        };
        assert!(outliers(&hashes(&[7, 7, 7])).is_empty() && outliers(&hashes(&[7])).is_empty());
        assert_eq!(outliers(&hashes(&[7, 8, 7])), [NodeId(2)]);
        assert_eq!(outliers(&hashes(&[7, 8])), [NodeId(1), NodeId(2)]);
        let page = r#"{"whose":"7/1","hash":4294967295,"compact_revision":2,"hash_revision":5}"#;
        assert_eq!(parse(page, "7/1").map(|hash| hash.revision), Some(5));
        assert_eq!(
            (parse(page, "8/1"), parse("{}", "7/1")),
            (None, None),
            "another cluster's, or nobody's"
        );
    }
}
