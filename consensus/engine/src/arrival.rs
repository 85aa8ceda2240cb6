//! The peer port of a process that is not a member yet.
//!
//! It notes the members that dial it: they reveal a cluster that has outgrown this process's list
//! of founders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::NodeId;
use synod_core::link::Call;
use synod_net::{Address, Identity, Inbound, PageFuture, PeerListener, Transport};
use synod_node::start::{Evidence, Reach};
use synod_node::{Caller, Greeting, LinkEvent, MEMBERS_MAX, Rejection};
use tokio::sync::oneshot;

use super::Pages;

/// How often a starting process looks at its callers and at the time.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(40);

/// Peer ports that admit nobody.
pub struct ArrivalPort {
    receiver: Arc<Receiver>,
    transport: Transport,
}

struct Receiver {
    pages: Pages,
    hosts: Vec<String>,
    /// The processes that have dialled, by their own peer URLs.
    callers: Mutex<BTreeMap<Vec<String>, Caller>>,
}

impl ArrivalPort {
    /// Serves these pages on the ports. A peer's wildcard certificate may stand for `hosts`.
    #[must_use]
    pub fn open(
        identity: Identity,
        listeners: Vec<PeerListener>,
        pages: Pages,
        hosts: Vec<String>,
    ) -> ArrivalPort {
        let receiver = Arc::new(Receiver { pages, hosts, callers: Mutex::default() });
        let transport = Transport::start(identity, listeners, receiver.clone());
        ArrivalPort { receiver, transport }
    }

    /// As [`ArrivalPort::open`], with one page that never changes.
    pub fn with_page(
        identity: Identity,
        listeners: Vec<PeerListener>,
        path: String,
        body: String,
        hosts: Vec<String>,
    ) -> ArrivalPort {
        let pages: Pages = Box::new(move |asked, _| {
            if asked != path {
                return None;
            }
            Some(Box::pin(std::future::ready(body.clone())))
        });
        ArrivalPort::open(identity, listeners, pages, hosts)
    }

    /// The members that have dialled this address.
    #[must_use]
    pub fn callers(&self) -> Vec<Caller> {
        self.receiver.callers.lock().values().cloned().collect()
    }

    /// Closes the ports, and waits until they can be bound again.
    pub async fn close(self) {
        self.transport.close().await;
    }

    /// Adds the callers to the evidence of a process with these peer URLs.
    pub(crate) fn observe(&self, urls: &[Address], evidence: &mut Evidence) {
        let is_local = urls.iter().all(Address::is_local);
        evidence.reach = Some(if is_local { Reach::Machine } else { Reach::Network });
        // In the other order, a caller that introduces itself just now would be in neither field.
        evidence.has_unknown_caller = self.transport.has_unknown_caller();
        evidence.callers = self.callers();
    }
}

impl Inbound for Receiver {
    fn intercept(&self, call: &Call) -> bool {
        let mut callers = self.callers.lock();
        if callers.len() < MEMBERS_MAX {
            callers.insert(call.greeting.addresses.clone(), call.clone().into());
        }
        true
    }

    fn expected_hosts(&self) -> Vec<String> {
        self.hosts.clone()
    }

    fn page(&self, path: &str, query: &str) -> Option<PageFuture> {
        (self.pages)(path, query)
    }

    // These three are never called, because `intercept` closes every peer's connection.
    fn admit(&self, _: Greeting, _: oneshot::Sender<Result<(), Rejection>>) {}

    fn link(&self, _: NodeId, _: LinkEvent) {}

    fn deliver(&self, _: NodeId, _: &mut Vec<Bytes>) {}
}
