//! Asks other members for the description of their cluster, and compares it with the flags.

use serde_json::Value;
pub(crate) use synod::joining::page::{ANSWER_MAX, ListedMember, Page, fetch};
use synod::joining::page::{CLUSTER_PAGE, NOT_SYNOD, parse};
use synod_core::NodeId;
use synod_net::{Address, PeerSecurity};

use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;

/// The page that names the state of a backup that the cluster starts from (`--restore-url`).
pub(crate) const RESTORE_PAGE: &str = "/synod/restore";
/// The file in `member/` that keeps the text of that page across restarts.
pub(crate) const RESTORE_FILE: &str = "restored-from";

/// Why an address gave no description of its cluster.
pub(super) enum PageError {
    /// A member of etcd answers there, of this version.
    Etcd(String),
    Failed(String),
}

/// The identity of the member `id` of the described cluster, for a new data directory.
pub(crate) fn membership(page: &Page, settings: &Settings, id: NodeId) -> Membership {
    let founders = page
        .founders
        .iter()
        .map(|member| (member.id, member.name.clone(), member.urls.clone()))
        .collect();
    let peers = page.members.iter().map(|member| (member.id, member.urls.clone())).collect();
    Membership::of_joined(settings, page.cluster, id, founders, peers)
}

/// Refuses a cluster with another protocol.
pub(crate) fn check_protocol(page: &Page, settings: &Settings) -> Result<(), MemberError> {
    let protocol = settings.protocol.row.name;
    if page.protocol == protocol {
        return Ok(());
    }
    Err(MemberError::Join(format!(
        "--protocol={protocol}, but the cluster that answers at the addresses of \
             --initial-cluster runs {}",
        page.protocol
    )))
}

/// The IDs of the cluster and of its members, as the member at this address knows them.
pub(super) async fn members_at(
    address: &Address,
    security: &PeerSecurity,
) -> Option<(u64, Vec<NodeId>)> {
    let page = ask(address, security).await.ok()?;
    Some((page.cluster, page.members.iter().map(|member| member.id).collect()))
}

/// The description of the cluster by the member at this address, if one answers there.
pub(crate) async fn page_at(address: &Address, security: &PeerSecurity) -> Option<Page> {
    ask(address, security).await.ok()
}

/// The first of these addresses with a running member of this cluster.
pub(crate) async fn anybody_of(
    cluster: u64,
    addresses: &[Address],
    security: &PeerSecurity,
) -> Option<Address> {
    for address in addresses {
        if ask(address, security).await.is_ok_and(|page| page.cluster == cluster) {
            return Some(address.clone());
        }
    }
    None
}

/// Requests the description of the cluster. If the server lacks that page, checks whether it is
/// etcd, for a better error.
pub(super) async fn ask(address: &Address, security: &PeerSecurity) -> Result<Page, PageError> {
    let why = match fetch(address, CLUSTER_PAGE, security, ANSWER_MAX).await {
        Ok(body) => {
            let unreadable =
                || PageError::Failed("its description of the cluster is invalid".to_owned());
            return parse(&body).ok_or_else(unreadable);
        }
        Err(why) => why,
    };
    if why == NOT_SYNOD
        && let Ok(body) = fetch(address, "/version", security, ANSWER_MAX).await
        && let Ok(page) = serde_json::from_str::<Value>(&body)
        && let Some(version) = page["etcdserver"].as_str()
    {
        return Err(PageError::Etcd(version.to_owned()));
    }
    Err(PageError::Failed(why))
}
