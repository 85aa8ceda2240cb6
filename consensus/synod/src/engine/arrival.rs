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
use synod_net::{Address, Identity, Inbound, PageFuture, PeerListener, Transport};
use synod_node::start::{Reach, SILENT_PEER_MAX};
use synod_node::{Caller, Greeting, LinkEvent, LoneFounder, MEMBERS_MAX, PeerReport, Rejection};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::Pages;

/// A connection is slow if its caller has not introduced itself after this time.
const SLOW_INTRODUCTION: Duration = Duration::from_secs(1);
/// How long the only founder listens again after a slow connection has closed. A member pauses for
/// up to a second before it dials again, and its packet may then travel far.
const LISTEN_FOR_REDIAL: Duration = Duration::from_secs(3);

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

    /// Waits for the members that have begun to dial this address, until they are among the
    /// [callers](ArrivalPort::callers). It gives up on connections that stay silent.
    pub async fn await_callers(&self) {
        let mut introduced = std::pin::pin!(self.transport.await_introductions());
        if timeout(SLOW_INTRODUCTION, &mut introduced).await.is_ok() {
            return;
        }
        tracing::warn!(
            "waiting for a connection on the peer port, which may be from a member with data"
        );
        if timeout(SILENT_PEER_MAX, introduced).await.is_err() {
            tracing::warn!(
                "that connection has stayed silent for {SILENT_PEER_MAX:?}; no longer waiting for it"
            );
        }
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

    /// Who can dial a process with these peer URLs.
    pub(crate) fn reach(urls: &[Address]) -> Reach {
        if urls.iter().all(Address::is_local) { Reach::Machine } else { Reach::Network }
    }

    /// Listens for at least `duration`, until no further member seems to dial. It is for a process
    /// that knows no peer that it could ask.
    pub(crate) async fn listen_alone(&self, duration: Duration) {
        let gives_up_at = Instant::now() + SILENT_PEER_MAX;
        let mut listens_until = Instant::now() + duration;
        loop {
            sleep_until(listens_until).await;
            self.await_callers().await;
            // A member gives up a handshake that takes too long, for example because this machine
            // is busy, and dials again. So a slow connection that closes does not show absence.
            let was_slow = listens_until.elapsed() >= SLOW_INTRODUCTION;
            if !was_slow || !self.callers().is_empty() || Instant::now() >= gives_up_at {
                return;
            }
            tracing::warn!("a slow caller on the peer port may dial again; listening again");
            listens_until = Instant::now() + LISTEN_FOR_REDIAL;
        }
    }

    /// Listens briefly, and returns a report for each member that has dialled this address.
    ///
    /// The only founder of a cluster has no peers to ask whether the cluster exists. Without this
    /// check it would found a second cluster after it has lost its disk.
    pub async fn listen(
        identity: Identity,
        listeners: Vec<PeerListener>,
        founder: LoneFounder,
    ) -> Vec<PeerReport> {
        let hosts = identity.addresses.iter().map(|address| address.host.clone()).collect();
        let duration = ArrivalPort::reach(&identity.addresses).listen_before_founding();
        let port = ArrivalPort::open(identity, listeners, Box::new(|_, _| None), hosts);
        port.listen_alone(duration).await;
        let reports = port.callers().iter().map(|caller| caller.report(founder)).collect();
        port.close().await;
        reports
    }
}

impl Inbound for Receiver {
    fn intercept(&self, caller: &Caller) -> bool {
        let mut callers = self.callers.lock();
        if callers.len() < MEMBERS_MAX {
            callers.insert(caller.greeting.addresses.clone(), caller.clone());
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
