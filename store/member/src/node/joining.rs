//! Determines a member's identity before the first start from an empty folder, by asking the cluster.
//!
//! A member added to a running cluster (`--initial-cluster-state=existing`) gets its id, the cluster's id and the
//! initial members from the peer port of another member. An *initial* member with an empty folder asks too: if it has
//! run before, its votes and promises are lost. It must not vote again under the same id, or two leaders could be
//! elected in one term (Raft requires `votedFor` on stable storage; every other protocol here but proof of work has
//! such state). While a cluster is being created, no member answers, which is fine.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use synod_core::NodeId;
use synod_front::values::Address;
use synod_net::{PeerSecurity, http};
use tokio::time::timeout;

use super::founder;
use crate::config::{ClusterState, Settings};
use crate::error::MemberError;
use crate::folder::Membership;
use crate::protocol::DiskLoss;

/// How long another member may take to answer a joining one, until the next is asked.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Attempts of a joining member to reach the others.
const ROUNDS: usize = 5;

/// Why [`fetch`] fails for a server that does not have the page.
const NOT_SYNOD: &str = "it is not a member of a Synod cluster";

/// Why an address gave no description of its cluster.
enum NoPage {
    /// A member of etcd answers there, of this version.
    Etcd(String),
    Failed(String),
}

/// A member as described by another one.
pub(crate) struct Described {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) urls: Vec<Address>,
    pub(crate) started: bool,
    /// Whether a process has connected or applied under this ID.
    pub(crate) is_claimed: bool,
}

/// The description of the cluster by another member.
pub(crate) struct Page {
    pub(crate) cluster: u64,
    pub(crate) protocol: String,
    pub(crate) founders: Vec<Described>,
    pub(crate) members: Vec<Described>,
    /// Whether that member is the leader; `None` if its release cannot admit members.
    pub(crate) leads: Option<bool>,
    /// Whether it has not applied its own log yet, and so may know more than it says.
    pub(crate) is_replaying: bool,
}

impl Page {
    /// The identity of the member `id` of this cluster, for a new data directory.
    pub(crate) fn membership(&self, settings: &Settings, id: NodeId) -> Membership {
        let founders = self.founders.iter().map(|it| (it.id, it.name.clone(), it.urls.clone())).collect();
        let peers = self.members.iter().map(|member| (member.id, member.urls.clone())).collect();
        Membership::of_joined(settings, self.cluster, id, founders, peers)
    }

    /// Refuses a cluster with another protocol.
    pub(crate) fn check_protocol(&self, settings: &Settings) -> Result<(), MemberError> {
        let protocol = settings.protocol.row.name;
        if self.protocol == protocol {
            return Ok(());
        }
        Err(MemberError::Join(format!(
            "--protocol={protocol}, but the cluster that answers at the addresses of --initial-cluster runs {}",
            self.protocol
        )))
    }
}

/// This member's identity, from its folder, or else from the flags and the cluster.
///
/// # Errors
/// One sentence with the fault and the remedy.
pub(crate) async fn find(
    settings: &Settings,
    security: &Arc<PeerSecurity>,
) -> Result<Membership, MemberError> {
    if Membership::is_known(&settings.data_dir) {
        let known = Membership::find(settings)?;
        let differs = known.differences(settings);
        if !differs.is_empty() {
            tracing::warn!(
                differs = differs.join("; "),
                "using the cluster configuration in the data directory; ignoring flags that differ"
            );
        }
        return Ok(known);
    }
    let others: Vec<&Address> = settings
        .founding
        .cluster
        .members
        .iter()
        .filter(|(name, _)| **name != settings.name)
        .flat_map(|(_, urls)| urls)
        .collect();
    match settings.founding.state {
        ClusterState::Existing => join(settings, &others, security).await,
        ClusterState::New if founder::must_join(settings, security).await => {
            join(settings, &others, security).await
        }
        ClusterState::New => {
            let membership = Membership::find(settings)?;
            if settings.protocol.disk_loss == DiskLoss::Forbidden {
                forbid_amnesia(settings, &membership, &others, security).await?;
            }
            Ok(membership)
        }
    }
}

/// The IDs of the cluster and of its members, as the member at this address knows them.
pub(super) async fn members_at(address: &Address, security: &PeerSecurity) -> Option<(u64, Vec<NodeId>)> {
    let page = ask(address, security).await.ok()?;
    Some((page.cluster, page.members.iter().map(|member| member.id).collect()))
}

/// The error for a member that lost its data.
fn lost(settings: &Settings, id: NodeId) -> MemberError {
    MemberError::Join(format!(
        "{} is empty, but member {id} has run before, and its promises and votes were lost with its \
         data: it must not vote again under its old ID. Remove it (etcdctl member remove {id}), add it \
         again (etcdctl member add {} --peer-urls=...), and start it with \
         --initial-cluster-state=existing; or start it with --auto-replace",
        settings.data_dir.display(),
        settings.name
    ))
}

/// Asks all other members at once whether this initial member has run before.
async fn forbid_amnesia(
    settings: &Settings,
    membership: &Membership,
    others: &[&Address],
    security: &Arc<PeerSecurity>,
) -> Result<(), MemberError> {
    let mut asking = tokio::task::JoinSet::new();
    for address in others {
        let (address, security) = ((*address).clone(), security.clone());
        asking.spawn(async move {
            let answer = ask(&address, &security).await;
            (address, answer)
        });
    }
    while let Some(answer) = asking.join_next().await {
        let page = match answer {
            Ok((_, Ok(page))) => page,
            Ok((address, Err(NoPage::Etcd(version)))) => {
                tracing::warn!("{}", runs_etcd(&address, &version));
                continue;
            }
            _ => continue,
        };
        let me = |described: &&Described| described.id == membership.member;
        if page.cluster == membership.cluster {
            match page.members.iter().find(me) {
                Some(known) if known.started => return Err(lost(settings, membership.member)),
                // It was an initial member, and has been removed.
                None => return Err(MemberError::Removed),
                Some(_) => {}
            }
        }
    }
    Ok(())
}

async fn join(
    settings: &Settings,
    others: &[&Address],
    security: &PeerSecurity,
) -> Result<Membership, MemberError> {
    let page = any_page(others, security).await?;
    page.check_protocol(settings)?;
    let mut ours = settings.founding.cluster.members.get(&settings.name).cloned().unwrap_or_default();
    ours.sort();
    let known = page.members.iter().find(|member| member.urls == ours);
    let Some(known) = known else {
        let urls: Vec<String> = ours.iter().map(Address::to_string).collect();
        return Err(MemberError::Join(format!(
            "the cluster does not know a member at {}: add it first (etcdctl member add {} --peer-urls={})",
            urls.join(","),
            settings.name,
            urls.join(",")
        )));
    };
    if known.started {
        return Err(lost(settings, known.id));
    }
    tracing::info!(member_id = %known.id, cluster_id = format!("{:x}", page.cluster), "joining a running cluster");
    Ok(page.membership(settings, known.id))
}

/// The first description that any of the others returns.
async fn any_page(others: &[&Address], security: &PeerSecurity) -> Result<Page, MemberError> {
    if others.is_empty() {
        return Err(MemberError::Join(
            "--initial-cluster-state=existing: --initial-cluster lists no other member; it must also list the running members"
                .to_owned(),
        ));
    }
    let mut troubles = Vec::new();
    for round in 0..ROUNDS {
        troubles.clear();
        let mut etcd = None;
        for address in others {
            match ask(address, security).await {
                Ok(page) => return Ok(page),
                Err(NoPage::Etcd(version)) => etcd = Some(runs_etcd(address, &version)),
                Err(NoPage::Failed(why)) => troubles.push(format!("{address}: {why}")),
            }
        }
        if let Some(why) = etcd {
            return Err(MemberError::Join(why));
        }
        tracing::warn!(round, troubles = troubles.join("; "), "no member of the cluster answers yet");
        tokio::time::sleep(ANSWER_MAX).await;
    }
    Err(MemberError::Join(format!(
        "--initial-cluster-state=existing: no member of the cluster answers: {}",
        troubles.join("; ")
    )))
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

async fn ask(address: &Address, security: &PeerSecurity) -> Result<Page, NoPage> {
    let why = match fetch(address, "/synod/cluster", security, ANSWER_MAX).await {
        Ok(body) => {
            let unreadable = || NoPage::Failed("its description of the cluster is invalid".to_owned());
            return parse(&body).ok_or_else(unreadable);
        }
        Err(why) => why,
    };
    if why == NOT_SYNOD
        && let Ok(body) = fetch(address, "/version", security, ANSWER_MAX).await
        && let Ok(page) = serde_json::from_str::<Value>(&body)
        && let Some(version) = page["etcdserver"].as_str()
    {
        return Err(NoPage::Etcd(version.to_owned()));
    }
    Err(NoPage::Failed(why))
}

fn runs_etcd(address: &Address, version: &str) -> String {
    format!(
        "the member at {address} runs etcd {version}: etcd and Synod cannot be mixed in one cluster, because their peer protocols \
         differ. If this member was added to the etcd cluster, remove it there (etcdctl member remove); then move the data to a \
         new cluster with `synod migrate`"
    )
}

/// The body of a page on a member's peer port.
pub(crate) async fn fetch(
    address: &Address,
    path: &str,
    security: &PeerSecurity,
    patience: Duration,
) -> Result<String, String> {
    let answer = timeout(patience, http::get(address, path, security)).await;
    match answer.map_err(|_| format!("no answer within {patience:?}"))? {
        Ok((200, body)) => Ok(String::from_utf8_lossy(&body).into_owned()),
        Ok(_) => Err(NOT_SYNOD.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

pub(crate) fn parse(body: &str) -> Option<Page> {
    let value: Value = serde_json::from_str(body).ok()?;
    let hex = |value: &Value| u64::from_str_radix(value.as_str()?, 16).ok();
    let described = |value: &Value| {
        let urls =
            value["peerURLs"].as_array()?.iter().map(|url| Address::parse("peer-urls", url.as_str()?).ok());
        let mut urls = urls.collect::<Option<Vec<_>>>()?;
        urls.sort();
        Some(Described {
            id: NodeId(hex(&value["id"])?),
            name: value["name"].as_str()?.to_owned(),
            urls,
            started: value["started"].as_bool()?,
            is_claimed: value["claimed"] == true,
        })
    };
    let list = |value: &Value| value.as_array()?.iter().map(described).collect::<Option<Vec<_>>>();
    Some(Page {
        cluster: hex(&value["cluster"])?,
        protocol: value["protocol"].as_str()?.to_owned(),
        founders: list(&value["founders"])?,
        members: list(&value["members"])?,
        leads: value["leads"].as_bool(),
        is_replaying: value["replaying"] == true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A description is either parsed completely or refused.
    #[test]
    fn pages() {
        let member = r#"{"id":"a1","name":"m","peerURLs":["http://h:2","http://h:1"],"started":true}"#;
        let page = format!(r#"{{"cluster":"ff","protocol":"raft","founders":[],"members":[{member}]}}"#);
        let read = parse(&page).expect("a page");
        assert_eq!((read.cluster, read.members[0].id, read.members[0].urls.len()), (255, NodeId(0xa1), 2));
        assert!(read.members[0].urls.is_sorted() && read.members[0].started);
        for (good, bad) in [("\"ff\"", "7"), ("true", "1"), ("http://h:2", "h"), ("\"founders\"", "\"f\"")] {
            assert!(parse(&page.replace(good, bad)).is_none(), "{bad}");
        }
    }
}
