//! Real nodes whose state machines have files.

use std::fs;
use std::path::PathBuf;

use synod::protocol::Raft;
use synod::{BoxError, Config, Node, RequestId, StartError};

use crate::ledger::{Bug, Ledger};
use crate::site::{Site, fails_with, until};

pub(crate) fn once() -> RequestId {
    "7-1-0".parse().unwrap()
}

impl Site {
    pub(crate) fn files(&self, id: u64) -> PathBuf {
        self.1.path().join(format!("files-{id}"))
    }

    pub(crate) fn ledger(&self, id: u64) -> Ledger {
        Ledger::open(&self.files(id), Bug::None).unwrap()
    }

    pub(crate) async fn ledgers(&self, change: impl Fn(Config) -> Config) -> Vec<Node<Ledger>> {
        self.start_each::<Raft, _>(change, |id| self.ledger(id)).await
    }

    async fn restart(&self, id: u64) -> Result<Node<Ledger>, StartError> {
        Node::start(self.config(id), self.ledger(id)).await
    }
}

/// It also shows that a dropped node can be started again at once.
#[tokio::test]
async fn a_restart_applies_only_what_the_files_lack() {
    let site = Site::with_founders(1);
    let node = site.restart(1).await.unwrap();
    node.propose(1).await.unwrap();
    node.snapshot().await.unwrap();
    assert_eq!(node.propose_once(once(), 10).await, Ok(11));
    let earlier = fs::read(site.files(1).join("ledger")).unwrap();
    node.propose(100).await.unwrap();
    drop(node);
    for lacking in [0, 1] {
        let node = site.restart(1).await.unwrap();
        assert_eq!(node.propose_once(once(), 10).await, Ok(11));
        assert_eq!(node.read(|it| (it.sum, it.applied)).await, Ok((111, lacking)));
        drop(node);
        fs::write(site.files(1).join("ledger"), &earlier).unwrap();
    }
    fs::remove_dir_all(site.files(1)).unwrap();
    fails_with(site.restart(1).await, &["Ledger", "put them back"]);
}

#[tokio::test]
async fn lost_files_stop_the_node_and_then_come_from_a_peer() {
    let site = Site::with_founders(3);
    let mut nodes = site.ledgers(|config| config).await;
    nodes[0].propose(1).await.unwrap();
    for node in &nodes {
        node.snapshot().await.unwrap();
    }
    fs::remove_dir_all(site.files(3)).unwrap();
    until(async || nodes[0].propose_once(once(), 10).await == Ok(11)).await;
    fails_with(nodes[2].stopped().await, &["Ledger", "No such file"]);
    nodes[2] = site.restart(3).await.unwrap();
    until(async || nodes[2].propose_once(once(), 10).await == Ok(11)).await;
    assert_eq!(nodes[2].read(|it| it.sum).await, Ok(11));
}

#[tokio::test]
async fn files_of_another_log_are_refused() {
    let (long, short) = (Site::with_founders(1), Site::with_founders(1));
    for (site, count) in [(&long, 30), (&short, 2)] {
        let node = site.restart(1).await.unwrap();
        for _ in 0..count {
            node.propose(1).await.unwrap();
        }
    }
    fails_with(
        Node::start(Site::with_founders(1).config(1), long.ledger(1)).await,
        &["is empty, but"],
    );
    for (log, files) in [(&long, &short), (&short, &long)] {
        let outcome = async {
            Ok::<_, BoxError>(Node::start(log.config(1), files.ledger(1)).await?.propose(1).await?)
        };
        fails_with(outcome.await, &["another cluster"]);
    }
}
