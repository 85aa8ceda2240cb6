//! Two nodes with a witness in a bucket.

use std::sync::Arc;

use object_store::memory::InMemory;
use synod::witness::Bucket;
use synod::{Config, DiskStateMachine, Node};

use crate::site::{Site, fails_with, until};

async fn await_protection<S: DiskStateMachine>(nodes: &[Node<S>]) {
    let is_protected =
        |node: &Node<S>| node.status().witness.is_some_and(|witness| witness.can_lose_member);
    until(async || nodes.iter().all(is_protected)).await;
}

/// Either node continues alone, and the holder's shutdown waits until its peer has caught up.
#[tokio::test]
async fn either_node_continues_alone() {
    let site = Site::with_founders(2);
    let bucket = Arc::new(InMemory::new());
    let with_witness =
        |config: Config| config.witness_store("bucket", Bucket::new(bucket.clone(), "pair"));
    let nodes = site.ledgers(with_witness).await;
    await_protection(&nodes).await;
    nodes[0].shutdown().await.unwrap();
    until(async || nodes[1].read(|_| ()).await.is_ok()).await;
    nodes[1].propose(5).await.unwrap();
    assert_eq!(nodes[1].status().witness.unwrap().holder, Some(2));

    let restart = Node::start(with_witness(site.config(1)), site.ledger(1));
    let (stopped, first) = tokio::join!(nodes[1].shutdown(), restart);
    stopped.unwrap();
    let first = first.unwrap();
    until(async || first.read(|ledger| ledger.sum).await == Ok(5)).await;
}

/// A forced start is refused beside a holder that it cannot reach, unless the check is overridden.
#[tokio::test]
async fn a_forced_start_is_refused_beside_the_holder() {
    let site = Site::with_founders(2);
    let bucket = Arc::new(InMemory::new());
    let with_witness =
        |config: Config| config.witness_store("bucket", Bucket::new(bucket.clone(), "pair"));
    let nodes = site.ledgers(with_witness).await;
    await_protection(&nodes).await;
    nodes[0].shutdown().await.unwrap();
    until(async || nodes[1].read(|_| ()).await.is_ok()).await;
    nodes[1].shutdown().await.unwrap();

    // At other addresses, the holder and its peer do not find each other.
    let elsewhere = with_witness(site.config(2)).moved([(1, &site.0[2]), (2, &site.0[3])]);
    let holder = Node::start(elsewhere, site.ledger(2)).await.unwrap();
    until(async || holder.read(|_| ()).await.is_ok()).await;
    let forced = with_witness(site.config(1)).force_new_cluster();
    fails_with(Node::start(forced.clone(), site.ledger(1)).await, &["still writes"]);
    let survivor = Node::start(forced.witness_ignore_holder(), site.ledger(1)).await.unwrap();
    assert_eq!(survivor.propose(5).await, Ok(5));
}

/// A URL that names no `synod witness` stops the start.
#[tokio::test]
async fn a_bad_url_is_refused() {
    let site = Site::with_founders(2);
    fails_with(
        Node::start(site.config(1).witness("/shared"), site.ledger(1)).await,
        &["HOST:PORT"],
    );
}
