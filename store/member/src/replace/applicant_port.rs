//! The peer port of a process that is not a member yet.
//!
//! It tells the others that it has no data, shows the leader who holds the address, and notes the members that dial it:
//! they reveal a cluster that has outgrown this process's `--initial-cluster`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::NodeId;
use synod_net::{Address, Identity, Inbound, PageFuture, PeerSecurity, Transport};
use synod_node::{Greeting, LinkEvent, MEMBERS_MAX, Rejection};
use tokio::sync::oneshot;

use crate::config::Settings;
use crate::error::MemberError;
use crate::listeners::listen_peers;

pub(super) struct ApplicantPort {
    page: String,
    hosts: Vec<String>,
    callers: Mutex<BTreeSet<Vec<Address>>>,
}

impl ApplicantPort {
    /// Serves the peer ports until the transport is dropped. `creates` is the cluster that this process would create.
    pub(super) fn open(
        settings: &Settings,
        security: &Arc<PeerSecurity>,
        me: NodeId,
        creates: Option<u64>,
    ) -> Result<(Arc<ApplicantPort>, Transport), MemberError> {
        let page = serde_json::json!({ "applicant": me.0, "creates": creates }).to_string();
        let hosts =
            settings.founding.cluster.members.values().flatten().map(|url| url.host.clone()).collect();
        let applicant_port = Arc::new(ApplicantPort { page, hosts, callers: Mutex::default() });
        let (protocol, security) = (settings.protocol.row.name, security.clone());
        let identity = Identity { me, cluster: 0, protocol, addresses: Vec::new(), security };
        Ok((applicant_port.clone(), Transport::start(identity, listen_peers(settings)?, applicant_port)))
    }

    /// The peer URLs of each member that has dialled this address.
    pub(super) fn callers(&self) -> BTreeSet<Vec<Address>> {
        self.callers.lock().clone()
    }
}

impl Inbound for ApplicantPort {
    fn intercept(&self, greeting: &Greeting) -> bool {
        let mut callers = self.callers.lock();
        if callers.len() < MEMBERS_MAX {
            callers.insert(
                greeting.addresses.iter().filter_map(|url| Address::parse("peer", url).ok()).collect(),
            );
        }
        true
    }

    fn expected_hosts(&self) -> Vec<String> {
        self.hosts.clone()
    }

    fn page(&self, path: &str, _: &str) -> Option<PageFuture> {
        (path == "/synod/cluster").then(|| Box::pin(std::future::ready(self.page.clone())) as PageFuture)
    }

    // No peer gets this far.
    fn admit(&self, _: Greeting, _: oneshot::Sender<Result<(), Rejection>>) {}
    fn link(&self, _: NodeId, _: LinkEvent) {}
    fn deliver(&self, _: NodeId, _: &mut Vec<Bytes>) {}
}
