//! Two nodes with a witness in a bucket.

use std::sync::Arc;

use object_store::memory::InMemory;
use synod::witness::Bucket;
use synod::{Config, Node};

use crate::site::{Site, fails_with, until};

/// Either node continues alone, and the holder's shutdown waits until its peer has caught up.
#[tokio::test]
async fn either_node_continues_alone() {
    let site = Site::with_founders(2);
    let bucket = Arc::new(InMemory::new());
    let with_witness =
        |config: Config| config.witness_store("bucket", Bucket::new(bucket.clone(), "pair"));
    let nodes = site.ledgers(with_witness).await;
    until(async || {
        nodes
            .iter()
            .all(|node| node.status().witness.is_some_and(|witness| witness.can_lose_member))
    })
    .await;
    nodes[0].shutdown().await.unwrap();
    until(async || nodes[1].read(|_| ()).await.is_ok()).await;
    nodes[1].propose(5).await.unwrap();
    assert_eq!(nodes[1].status().witness.unwrap().holder, Some(2));

    let restart = Node::start(with_witness(site.config(1)), site.ledger(1));
    let ((), first) = tokio::try_join!(nodes[1].shutdown(), restart).unwrap();
    until(async || first.read(|ledger| ledger.sum).await == Ok(5)).await;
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
