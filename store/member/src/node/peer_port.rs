//! The HTTP pages of the peer port, and the member's history, which they show.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Once};

use synod_core::Managed as _;
use synod_engine::joining::page::{CLUSTER_PAGE, ListedMember, Page};
use synod_front::backend::{Backend, MemberInfo};
use synod_front::service::ETCD_VERSION;
use synod_net::{Address, MEMBERSHIP_PATH, PageFuture};

use super::{Handle, cluster_page, corruption, survey};
use crate::replace::join_handler::JoinHandler;

impl Handle {
    /// Answers an HTTP request on the peer port. Returns `None` if there is no such page.
    pub(crate) fn page(
        &self,
        join_handler: &Arc<JoinHandler>,
        path: &str,
        query: &str,
    ) -> Option<PageFuture> {
        if path.starts_with("/raft") {
            // etcd retries many times a second.
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
            tracing::warn!(
                "a member of etcd is connecting to the peer port: etcd and Synod cannot be mixed \
                 in one cluster; move the data with `synod migrate`"
            );
        });
        }
        let body = match path {
            "/version" => self.version_json(),
            "/members" => self.members_json(),
            CLUSTER_PAGE => self.cluster_json(join_handler),
            cluster_page::RESTORE_PAGE => join_handler.restored_from.clone()?,
            survey::CLOCK_PAGE => self.clock_page(),
            survey::REPORT_PAGE => return Some(Box::pin(self.clone().report_page())),
            MEMBERSHIP_PATH => {
                return Some(Box::pin(join_handler.clone().answer(self.clone(), query.to_owned())));
            }
            corruption::HASH_PAGE => {
                let revision =
                    query.split_once("revision=").and_then(|(_, number)| number.parse().ok());
                return Some(Box::pin(corruption::page(self.clone(), revision.unwrap_or(0))));
            }
            _ => return None,
        };
        Some(Box::pin(std::future::ready(body)))
    }

    /// The identity of this member's history, once it has one.
    pub(crate) fn history(&self) -> Option<u64> {
        Some(self.0.store.read().lineage()?.head()?.identity)
    }

    /// Counts a second cluster that the engine did not find itself. An alert watches this metric.
    pub(crate) fn count_history_conflict(&self) {
        self.engine().counters().history_conflicts.fetch_add(1, Relaxed);
    }

    fn version_json(&self) -> String {
        let minor = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
        format!("{{\"etcdserver\":\"{ETCD_VERSION}\",\"etcdcluster\":\"{minor}.0\"}}")
    }

    /// Describes the cluster for a process without data, which decides from it whether it may
    /// start.
    fn cluster_json(&self, join_handler: &JoinHandler) -> String {
        let history = self.history();
        let mut members = self.members();
        let store = self.0.store.read();
        members
            .extend(self.engine().joining().iter().map(|id| self.0.describe(&store, *id, false)));
        let described = |member: &MemberInfo| {
            let parse = |url: &String| Address::parse_with_any_port("peer-urls", url).ok();
            let urls = member.peer_urls.iter().filter_map(parse).collect();
            let mut listed = ListedMember::from_table(member.id, urls, store.members());
            listed.name.clone_from(&member.name);
            listed.is_claimed |= join_handler.has_met(self, member.id);
            listed
        };
        let page = Page {
            cluster: self.0.identity.cluster,
            protocol: self.0.contract.protocol.to_owned(),
            founders: self.0.founders.iter().map(described).collect(),
            members: members.iter().map(described).collect(),
            leads: Some(self.engine().status().coordinator == Some(self.0.identity.member)),
            is_replaying: join_handler.is_replaying(self),
            is_restored: join_handler.is_restored(),
            history,
            applied: self.engine().status().applied,
            alias: None,
        };
        page.to_json()
    }

    /// Lists the members in the format of etcd's `/members`.
    fn members_json(&self) -> String {
        let members: Vec<_> = self
            .members()
            .into_iter()
            .map(|member| {
                serde_json::json!({
                    "id": member.id.0,
                    "peerURLs": member.peer_urls,
                    "name": member.name,
                    "clientURLs": member.client_urls,
                })
            })
            .collect();
        serde_json::Value::from(members).to_string() + "\n"
    }
}
