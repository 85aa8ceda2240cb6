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
use synod_node::start::{Contents, Entry, Evidence, Reach, Request, Start, StateFiles, Step};
use synod_node::{Caller, Greeting, LinkEvent, LoneFounder, MEMBERS_MAX, PeerReport, Rejection};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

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
    pub(crate) fn with_page(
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

    /// Listens as the only founder of a cluster does, and returns a report for each member that has
    /// dialled this address. It is for programs that start an engine themselves: the library and
    /// the store run an [`Inquiry`](crate::joining::inquiry::Inquiry), which includes this.
    pub async fn listen(
        identity: Identity,
        listeners: Vec<PeerListener>,
        founder: LoneFounder,
    ) -> Vec<PeerReport> {
        let urls = identity.addresses.clone();
        let hosts = urls.iter().map(|address| address.host.clone()).collect();
        let port = ArrivalPort::open(identity, listeners, Box::new(|_, _| None), hosts);
        let request = Request::new(founder, founder.id, Entry::Found);
        let mut start = Start::new(Contents::Empty, StateFiles::New, request);
        let mut evidence = Evidence::default();
        let began = Instant::now();
        port.observe(&urls, &mut evidence);
        while matches!(start.decide(&evidence), Ok(Step::Wait(_))) {
            evidence.waited = began.elapsed();
            sleep(POLL_EVERY).await;
            port.observe(&urls, &mut evidence);
        }
        port.close().await;
        evidence.callers.iter().map(|caller| caller.report(founder)).collect()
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
