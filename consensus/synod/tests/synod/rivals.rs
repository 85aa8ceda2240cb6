//! A node that serves other data at an address that a cluster dials is never silent.

use synod::{Config, Node};

use crate::site::{Site, until};

/// A founder of three is restored as a cluster of one, while the others serve. It counts the
/// conflict, and they continue.
#[tokio::test]
async fn a_node_that_is_restored_alone_counts_the_conflict() {
    let site = Site::with_founders(3);
    let backup = site.1.path().join("backup");
    let mut old = site.ledgers(|config| config).await;
    let first = old.remove(0);
    first.propose(5).await.unwrap();
    first.backup(&backup).await.unwrap();
    first.shutdown().await.unwrap();

    let config = Config::new(1, site.1.path().join("restored"), [(1, site.0[0].clone())]);
    let restored =
        Node::start(config.restore_from(&backup).create_new(true), site.ledger(9)).await.unwrap();
    until(async || {
        let page = restored.metrics().await;
        let count =
            page.lines().find_map(|line| line.strip_prefix("synod_history_conflicts_total "));
        count.is_some_and(|count| count != "0")
    })
    .await;
    until(async || old[0].read(|ledger| ledger.sum).await == Ok(5)).await;
}
