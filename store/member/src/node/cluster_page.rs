//! Requests and parses `/synod/cluster`, the description of a cluster on a member's peer port.

use std::time::Duration;

use serde_json::Value;
use synod_core::NodeId;
use synod_front::values::Address;
use synod_net::{PeerSecurity, http};
use synod_node::{Listing, PeerReport};
use tokio::time::timeout;

use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;

/// How long another member may take to answer a joining one, until the next is asked.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The page that names the state of a backup that the cluster starts from (`--restore-url`).
pub(crate) const RESTORE_PAGE: &str = "/synod/restore";
/// The file in `member/` that keeps the text of that page across restarts.
pub(crate) const RESTORE_FILE: &str = "restored-from";

/// Why [`fetch`] fails for a server that does not have the page.
const NOT_SYNOD: &str = "it is not a member of a Synod cluster";

/// Why an address gave no description of its cluster.
pub(super) enum PageError {
    /// A member of etcd answers there, of this version.
    Etcd(String),
    Failed(String),
}

/// A member as described by another one.
pub(crate) struct ListedMember {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) urls: Vec<Address>,
    /// Whether the member has run and published its name and URLs.
    pub(crate) started: bool,
    /// Whether a process has connected under this ID, or was admitted with it to replace a member.
    /// It may then have voted, even if it has not `started`.
    pub(crate) is_claimed: bool,
}

/// The description of the cluster by another member.
pub(crate) struct Page {
    pub(crate) cluster: u64,
    pub(crate) protocol: String,
    pub(crate) founders: Vec<ListedMember>,
    pub(crate) members: Vec<ListedMember>,
    /// Whether the answering member is the leader; `None` if its release cannot admit members.
    pub(crate) leads: Option<bool>,
    /// Whether the answering member is still catching up after a restart, so that `members` may be
    /// outdated.
    pub(crate) is_replaying: bool,
    /// Whether the answering member's data directory was created from a snapshot; false from older
    /// releases.
    pub(crate) is_restored: bool,
    /// The ID of the answering member's history, which distinguishes clusters with the same cluster
    /// ID. `None` before the first leader, and from older releases.
    pub(crate) history: Option<u64>,
}

impl Page {
    /// Whether the cluster has data, and is not just waiting for its first quorum.
    pub(crate) fn has_data(&self) -> bool {
        self.is_restored
            || self.history.is_some()
            || self.members.iter().any(|member| member.started)
    }

    /// The identity of the member `id` of this cluster, for a new data directory.
    pub(crate) fn membership(&self, settings: &Settings, id: NodeId) -> Membership {
        let founders = self
            .founders
            .iter()
            .map(|member| (member.id, member.name.clone(), member.urls.clone()))
            .collect();
        let peers = self.members.iter().map(|member| (member.id, member.urls.clone())).collect();
        Membership::of_joined(settings, self.cluster, id, founders, peers)
    }

    /// Returns what this page means for a process without data. `member` is the listed member whose
    /// place the process would take, if there is one.
    pub(crate) fn report_on(&self, member: Option<&ListedMember>) -> PeerReport {
        let report = PeerReport::of(member.map(|member| Listing {
            has_run: member.started || member.is_claimed,
            is_founder: self.founders.iter().any(|founder| founder.id == member.id),
        }));
        if self.is_replaying { report.while_replaying() } else { report }
    }

    /// Refuses a cluster with another protocol.
    pub(crate) fn check_protocol(&self, settings: &Settings) -> Result<(), MemberError> {
        let protocol = settings.protocol.row.name;
        if self.protocol == protocol {
            return Ok(());
        }
        Err(MemberError::Join(format!(
            "--protocol={protocol}, but the cluster that answers at the addresses of \
             --initial-cluster runs {}",
            self.protocol
        )))
    }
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
    let why = match fetch(address, "/synod/cluster", security, ANSWER_MAX).await {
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
        let urls = value["peerURLs"]
            .as_array()?
            .iter()
            .map(|url| Address::parse("peer-urls", url.as_str()?).ok());
        let mut urls = urls.collect::<Option<Vec<_>>>()?;
        urls.sort();
        Some(ListedMember {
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
        is_restored: value["restored"] == true,
        history: hex(&value["history"]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A description is either parsed completely or refused.
    #[test]
    fn pages() {
        let member =
            r#"{"id":"a1","name":"m","peerURLs":["http://h:2","http://h:1"],"started":true}"#;
        let page =
            format!(r#"{{"cluster":"ff","protocol":"raft","founders":[],"members":[{member}]}}"#);
        let read = parse(&page).expect("a page");
        assert_eq!(
            (read.cluster, read.members[0].id, read.members[0].urls.len()),
            (255, NodeId(0xa1), 2)
        );
        assert!(read.members[0].urls.is_sorted() && read.members[0].started);
        for (good, bad) in
            [("\"ff\"", "7"), ("true", "1"), ("http://h:2", "h"), ("\"founders\"", "\"f\"")]
        {
            assert!(parse(&page.replace(good, bad)).is_none(), "{bad}");
        }
    }
}
