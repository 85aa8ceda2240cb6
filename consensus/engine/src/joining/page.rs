//! Writes and parses `/synod/cluster`, the description of a cluster on a member's peer
//! port.

use std::collections::BTreeMap;

use serde_json::Value;
use synod_core::{MemberAttributes, NodeId};
use synod_net::Address;
use synod_node::Vacancy;

/// The path of the page.
pub const CLUSTER_PAGE: &str = "/synod/cluster";

/// A member as described by another one.
#[derive(Clone, Debug, Default)]
pub struct ListedMember {
    /// The member's ID.
    pub id: NodeId,
    /// The member's name; empty if it is not known yet.
    pub name: String,
    /// The member's peer URLs. [`parse`] sorts them.
    pub urls: Vec<Address>,
    /// Whether the member has run and published its name and URLs.
    pub started: bool,
    /// Whether a process has connected under this ID, or was admitted with it to replace a member.
    /// It may then have voted, even if it has not `started`.
    pub is_claimed: bool,
}

impl ListedMember {
    /// Describes a member by the replicated table of members. The caller must also set `is_claimed`
    /// if it has ever been connected to that member.
    pub fn from_table(
        id: NodeId,
        urls: Vec<Address>,
        table: &BTreeMap<u64, MemberAttributes>,
    ) -> ListedMember {
        let stored = table.get(&id.0);
        let mut vacancies = table.values().filter_map(Vacancy::read);
        ListedMember {
            id,
            name: stored.map(|stored| stored.name.clone()).unwrap_or_default(),
            urls,
            started: stored.is_some_and(MemberAttributes::has_started),
            is_claimed: vacancies.any(|vacancy| vacancy.successor == id && vacancy.is_claimed),
        }
    }

    /// Whether a process may have voted under this ID, so that no empty directory may take it.
    pub fn has_run(&self) -> bool {
        self.started || self.is_claimed
    }

    fn to_json(&self) -> Value {
        serde_json::json!({
            "id": format!("{:x}", self.id.0),
            "name": self.name,
            "peerURLs": Vec::from_iter(self.urls.iter().map(Address::to_string)),
            "started": self.started,
            "claimed": self.is_claimed,
        })
    }
}

/// The description of the cluster by another member.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The cluster's ID.
    pub cluster: u64,
    /// The protocol's name.
    pub protocol: String,
    /// The initial members.
    pub founders: Vec<ListedMember>,
    /// The present members, and those that are being added.
    pub members: Vec<ListedMember>,
    /// Whether the answering member is the leader; `None` if its release cannot admit members.
    pub leads: Option<bool>,
    /// Whether the answering member is still catching up after a restart, so that `members` may be
    /// outdated.
    pub is_replaying: bool,
    /// Whether the answering member's data directory was created from a snapshot.
    pub is_restored: bool,
    /// The ID of the answering member's history, which distinguishes clusters with the same cluster
    /// ID. `None` before the first leader, and from the library.
    pub history: Option<u64>,
    /// The index that the answering member has applied.
    pub applied: u64,
    /// The member whose URLs resolve like those of the process that has asked. That process looks
    /// it up, so it is not part of the body.
    pub alias: Option<NodeId>,
}

impl Page {
    /// The body of the page. Other releases parse it, so its fields must never change.
    pub fn to_json(&self) -> String {
        let page = serde_json::json!({
            "cluster": format!("{:x}", self.cluster),
            "protocol": self.protocol,
            "founders": Vec::from_iter(self.founders.iter().map(ListedMember::to_json)),
            "members": Vec::from_iter(self.members.iter().map(ListedMember::to_json)),
            "leads": self.leads,
            "replaying": self.is_replaying,
            "restored": self.is_restored,
            "history": self.history.map(|identity| format!("{identity:x}")),
            "applied": self.applied,
        });
        format!("{page}\n")
    }

    /// Whether the cluster has data, and is not just waiting for its first quorum.
    pub fn has_data(&self) -> bool {
        self.is_restored
            || self.history.is_some()
            || self.members.iter().any(|member| member.started)
    }

    /// The member with exactly these sorted peer URLs.
    pub fn member_at(&self, urls: &[Address]) -> Option<&ListedMember> {
        self.members.iter().find(|member| member.urls == urls)
    }

    /// The member with this ID.
    pub fn member_with(&self, id: NodeId) -> Option<&ListedMember> {
        self.members.iter().find(|member| member.id == id)
    }
}

/// Parses the body of the page; `None` if it is invalid.
pub fn parse(body: &str) -> Option<Page> {
    let value: Value = serde_json::from_str(body).ok()?;
    let hex = |value: &Value| u64::from_str_radix(value.as_str()?, 16).ok();
    let described = |value: &Value| {
        let urls = value["peerURLs"]
            .as_array()?
            .iter()
            .map(|url| Address::parse_with_any_port("peer-urls", url.as_str()?).ok());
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
        applied: value["applied"].as_u64().unwrap_or(0),
        alias: None,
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
