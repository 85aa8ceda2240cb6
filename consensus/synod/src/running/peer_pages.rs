//! The HTTP pages of a library node's peer port, from which a process without data learns whether
//! and how it may start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_core::NodeId;
use synod_net::{Address, Identity, MEMBERSHIP_PATH};
use synod_node::{MemberReply, MemberRequest};

use super::shared::Shared;
use synod_engine::Pages;
use synod_engine::joining::admission;
use synod_engine::joining::page::{CLUSTER_PAGE, ListedMember, Page};
use synod_engine::joining::remote::{self, RequestError, STARTED_PAGE};

pub(crate) struct PeerPages {
    pub(crate) shared: Arc<Shared>,
    pub(crate) identity: Identity,
    /// The founders at their original addresses.
    pub(crate) founders: BTreeMap<u64, Address>,
    /// The peers that were connected in earlier runs.
    pub(crate) met_before: BTreeSet<NodeId>,
    /// Whether this node has run before, so that it must replay its log to know the members.
    pub(crate) is_restart: bool,
    pub(crate) is_restored: bool,
}

impl PeerPages {
    pub(crate) fn into_handler(self) -> Pages {
        let pages = Arc::new(self);
        Box::new(move |path, query| {
            let body = match path {
                STARTED_PAGE => pages.has_run(query)?.to_string(),
                CLUSTER_PAGE => pages.describe_cluster().to_json(),
                MEMBERSHIP_PATH => {
                    let pages = pages.clone();
                    let query = query.to_owned();
                    return Some(Box::pin(async move {
                        remote::write_reply(pages.admit(&query).await)
                    }));
                }
                _ => return None,
            };
            Some(Box::pin(std::future::ready(body)))
        })
    }

    /// Answers a query of [`STARTED_PAGE`]; `None` if it is for another cluster.
    fn has_run(&self, query: &str) -> Option<bool> {
        let prefix = format!("cluster={}&id=", self.identity.cluster);
        let id: u64 = query.strip_prefix(&prefix)?.parse().ok()?;
        let is_removed =
            self.shared.state.members.lock().get(&id).is_some_and(|member| member.is_tombstone());
        Some(is_removed || self.describe(NodeId(id), Vec::new()).has_run())
    }

    fn describe(&self, id: NodeId, urls: Vec<Address>) -> ListedMember {
        let has_met = self.met_before.contains(&id) || self.shared.engine.has_heard_from(id);
        let mut member = ListedMember::from_table(id, urls, &self.shared.state.members.lock());
        member.is_claimed |= has_met;
        member
    }

    fn describe_cluster(&self) -> Page {
        let engine = &self.shared.engine;
        let in_force = engine.members();
        let members = in_force.all().chain(engine.joining());
        let founders = self.founders.iter();
        Page {
            cluster: self.identity.cluster,
            protocol: self.identity.protocol.to_owned(),
            founders: founders
                .map(|(id, url)| self.describe(NodeId(*id), vec![url.clone()]))
                .collect(),
            members: members.map(|id| self.describe(id, engine.addresses(id))).collect(),
            leads: Some(engine.status().coordinator == Some(self.identity.me)),
            is_replaying: self.is_restart && !engine.signals().borrow().is_open,
            is_restored: self.is_restored,
            history: None,
            applied: engine.status().applied,
            alias: None,
        }
    }

    async fn admit(&self, query: &str) -> Result<MemberReply, RequestError> {
        let Some((token, MemberRequest::Join(mut applicant))) = remote::read_request(query) else {
            return Err(RequestError::Other("expected a request to join".to_owned()));
        };
        if token != self.shared.config.cluster_name {
            return Err(RequestError::WrongToken);
        }
        // A successor needs the name of the member that it replaces. But a library node publishes
        // its version as its name, and may return with another version. Only its address counts.
        let urls: Vec<Address> =
            applicant.peer_urls.iter().filter_map(|url| url.parse().ok()).collect();
        let members = self.describe_cluster().members;
        if let Some(holder) = members.into_iter().find(|member| member.urls == urls) {
            applicant.name = holder.name;
        }
        let request = MemberRequest::Join(applicant);
        admission::decide(&self.shared.engine, request, &self.identity.security).await
    }
}
