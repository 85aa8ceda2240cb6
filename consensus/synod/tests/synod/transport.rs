//! Nodes on the application's own connections, which here are pipes in memory.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use synod::{Config, Node, StartError, Transport};
use tokio::io::{BufStream, duplex};

use crate::joining::{ledger, until_sum, voters, wipe};
use crate::site::{Site, fails_with, until};

/// The transport at each address.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<BTreeMap<String, Transport>>>);

impl Network {
    /// The pipes are shorter than most messages, and send nothing before a flush.
    fn attach(&self, address: &str) -> Transport {
        let network = Arc::downgrade(&self.0);
        let transport = Transport::new(move |address| {
            let peer = network.upgrade().and_then(|all| all.lock().get(&address).cloned());
            async move {
                let (near, far) = duplex(64);
                peer.ok_or("nothing is attached there")?.accept(BufStream::new(far));
                Ok(BufStream::new(near))
            }
        });
        self.0.lock().insert(address.to_owned(), transport.clone());
        transport
    }

    fn config(&self, site: &Site, id: u64) -> Config {
        site.config(id).transport(self.attach(&site.0[id as usize - 1]))
    }
}

/// Founding, proposals, a failover and a replacement with a copy of the state all use the pipes.
#[tokio::test]
async fn a_cluster_needs_no_socket() {
    let site = Site::with_founders(3);
    let _taken = Vec::from_iter(site.0.iter().map(std::net::TcpListener::bind));
    let network = Network::default();
    let configs = [1, 2, 3].map(|id| network.config(&site, id).auto_replace());
    let start = |id: u64| {
        let config = configs[id as usize - 1].clone().create_new(id == 1 && !site.is_created());
        Node::start(config, ledger(&site, id))
    };
    let nodes = try_join_all([1, 2, 3].map(start)).await.unwrap();
    for node in &nodes {
        until(async || node.read(|_| ()).await.is_ok()).await;
        try_join_all((0..1000).map(|_| node.propose(1))).await.unwrap();
        node.snapshot().await.unwrap();
    }
    fails_with(start(1).await, &["another node uses this `Transport`"]);
    nodes[0].shutdown().await.unwrap();
    wipe(&site, 1);
    let successor = start(1).await.unwrap();
    until_sum(&successor, 3000).await;
    until(async || voters(&successor) == [2, 3, successor.status().id]).await;
}

/// A connection that reaches another group's node, or another node of its group, is refused.
#[tokio::test]
async fn the_ids_are_still_checked() {
    join_all([("other", 2), ("same", 3)].map(async |(name, id)| {
        let site = Site::with_founders(3);
        let network = Network::default();
        let config = network.config(&site, 1).cluster_name("same");
        let config = config.request_timeout(Duration::from_secs(3));
        let first = Node::start(config, ledger(&site, 1)).await.unwrap();
        let misrouted = site.config(id).cluster_name(name).transport(network.attach(&site.0[1]));
        let misrouted = misrouted.create_new(true);
        let _second = Node::start(misrouted, ledger(&site, id)).await.unwrap();
        if name == "other" {
            assert!(first.propose(1).await.is_err());
        } else {
            // Node 3 cannot be dialled, and calls back.
            until(async || first.propose(1).await.is_ok()).await;
        }
        assert!(first.metrics().await.contains("synod_peer_connected{peer=\"2\"} 0"));
    }))
    .await;
}

/// An only founder with an empty disk hears its old cluster, and refuses to start if it cannot
/// hear.
#[tokio::test]
async fn a_wiped_founder_creates_no_second_cluster() {
    let site = Site::with_founders(1);
    let network = Network::default();
    let first = Node::start(network.config(&site, 1), ledger(&site, 1)).await.unwrap();
    first.propose(1).await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let config = site.joiner(2).transport(network.attach(&site.0[1]));
    let second = Node::start(config, ledger(&site, 2)).await.unwrap();
    until_sum(&second, 1).await;
    drop(first);
    wipe(&site, 1);

    let deaf = site.config(1).transport(network.attach("another address"));
    fails_with(Node::start(deaf, ledger(&site, 1)).await, &["Transport::accept"]);
    let start = Node::start(network.config(&site, 1), ledger(&site, 1)).await;
    let error = start.unwrap_err();
    assert_matches!(error, StartError::DataLost { id: 1, .. });
}

/// A founder whose dials all lead back to itself does not take its own answer for the others'.
#[tokio::test]
async fn a_founder_does_not_vouch_for_itself() {
    let site = Site::with_founders(3);
    let network = Network::default();
    let transport = network.attach(&site.0[0]);
    for address in &site.0[1..3] {
        network.0.lock().insert(address.clone(), transport.clone());
    }
    let start = Node::start(
        site.config(1).create_new(false).transport(transport).auto_replace(),
        ledger(&site, 1),
    );
    assert!(tokio::time::timeout(Duration::from_secs(4), start).await.is_err());
}

/// A wiped founder hears a peer whose dials take three seconds.
#[tokio::test]
async fn a_wiped_founder_waits_for_a_slow_peer() {
    let site = Site::with_founders(2);
    let network = Network::default();
    let start = |id: u64| Node::start(network.config(&site, id), ledger(&site, id));
    let (first, second) = tokio::try_join!(start(1), start(2)).unwrap();
    until(async || first.propose(1).await.is_ok()).await;
    until(async || second.read(|_| ()).await.is_ok()).await;
    drop(first);
    wipe(&site, 1);

    let peer = network.0.lock()[&site.0[1]].clone();
    let slow = Transport::new(move |_| {
        let peer = peer.clone();
        async move {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let (near, far) = duplex(64);
            peer.accept(far);
            Ok(near)
        }
    });
    let error = Node::start(site.config(1).transport(slow), ledger(&site, 1)).await.unwrap_err();
    assert_matches!(error, StartError::DataLost { id: 1, .. });
}

#[tokio::test]
async fn tls_is_not_ignored_with_a_transport() {
    let site = Site::with_founders(1);
    let config = Network::default().config(&site, 1).tls("a", "b", "c");
    fails_with(Node::start(config, ledger(&site, 1)).await, &["cannot be used with `transport`"]);
}
