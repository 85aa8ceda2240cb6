//! States in memory whose processes are started with different values.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::{BoxError, Config, Error, Node, StateMachine};

use crate::site::Site;

/// A length at which the log gets the value in parts.
pub(crate) const LARGE: usize = 2 << 20;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Text(pub(crate) String);

impl StateMachine for Text {
    type Command = char;
    type Reply = ();

    fn apply(&mut self, letter: char) {
        self.0.push(letter);
    }
}

pub(crate) fn text(length: usize) -> Text {
    Text("x".repeat(length))
}

pub(crate) async fn length_at(node: &Node<Text>) -> Result<usize, Error> {
    node.ready().await?;
    node.read(|text| text.0.len()).await
}

async fn grows<P: Described + Send + 'static>(length: usize) {
    let site = Site::with_founders(1);
    let first = Node::start_with::<P>(site.config(1), text(length)).await.unwrap();
    first.propose('y').await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let second = Node::start_with::<P>(site.joiner(2), text(0)).await.unwrap();
    assert_eq!(length_at(&second).await, Ok(length + 1));
    first.promote(2).await.unwrap();
}

/// A new node gets the founder's value, whatever its size and the protocol.
#[tokio::test]
async fn a_new_node_gets_the_founders_value() {
    grows::<Raft>(100).await;
    grows::<Raft>(LARGE).await;
    grows::<MultiPaxos>(LARGE).await;
    grows::<Paxos>(LARGE).await;
    grows::<PrimaryBackup>(LARGE).await;
}

/// A late founder gets the large value of the creator.
#[tokio::test]
async fn a_late_founder_gets_the_large_value() {
    let site = Site::with_founders(3);
    let first = Node::start(site.config(1), text(LARGE)).await.unwrap();
    let second = Node::start(site.config(2), text(0)).await.unwrap();
    assert_eq!(length_at(&first).await, Ok(LARGE));
    assert_eq!(length_at(&second).await, Ok(LARGE));
    let third = Node::start(site.config(3), text(0)).await.unwrap();
    assert_eq!(length_at(&third).await, Ok(LARGE));
}

/// An only founder that stops right after its start has stored its value.
#[tokio::test]
async fn an_import_is_durable_when_the_start_returns() {
    for (length, snapshot_bytes) in [(100, u64::MAX), (LARGE, u64::MAX), (LARGE, 1 << 20)] {
        let site = Site::with_founders(1);
        let config = site.config(1).snapshot_bytes(snapshot_bytes);
        Node::start(config, text(length)).await.unwrap().shutdown().await.unwrap();
        let node = Node::start(site.config(1), text(0)).await.unwrap();
        assert_eq!(node.read_stale(|text| text.0.len()).await.unwrap(), length);
    }
}

/// The stock of each article. Its snapshot is JSON, in the order of the hash map.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Stock(pub(crate) HashMap<String, u64>);

impl Stock {
    /// 5000 articles take more than 1 MiB.
    pub(crate) fn load(articles: u64) -> Stock {
        Stock((0..articles).map(|number| (format!("{number:0210}"), 10)).collect())
    }
}

impl StateMachine for Stock {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, article: String) {
        *self.0.entry(article).or_default() += 1;
    }

    fn snapshot(&self) -> Vec<u8> {
        serde_json::to_vec(&self.0).unwrap()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = serde_json::from_slice(snapshot)?;
        Ok(())
    }
}

/// Founders serve and restart with a large value whose snapshot has other bytes in each process.
/// They restart from snapshots that were taken between two parts of the value.
#[tokio::test]
async fn a_large_value_needs_no_stable_bytes() {
    let site = Site::with_founders(3);
    for expected in [1, 2] {
        let early_snapshots = |config: Config| config.snapshot_bytes(1 << 20);
        let nodes = site
            .start_each::<Raft, _>(early_snapshots, |id| {
                Stock::load(if id == 1 { 5000 } else { 0 })
            })
            .await;
        nodes[0].propose("new".to_owned()).await.unwrap();
        for node in &nodes {
            let found = node.read(|stock| (stock.0.len(), stock.0["new"])).await;
            assert_eq!(found, Ok((5001, expected)));
        }
    }
}

/// A program that works only as long as `restore` is not called on its running state. Without
/// `TAKES_SNAPSHOTS`, its `snapshot` panics.
#[derive(Default, Serialize, Deserialize)]
struct Connected<const TAKES_SNAPSHOTS: bool> {
    rows: usize,
    #[serde(skip)]
    has_connection: bool,
}

impl<const TAKES_SNAPSHOTS: bool> StateMachine for Connected<TAKES_SNAPSHOTS> {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): ()) {
        self.rows += 1;
    }

    fn snapshot(&self) -> Vec<u8> {
        assert!(TAKES_SNAPSHOTS, "not written yet");
        synod::encode(self)
    }
}

/// Founds a cluster, adds a node, and restarts all three.
async fn stays_connected<const TAKES_SNAPSHOTS: bool>() {
    let site = Site::with_founders(2);
    let machine = |_| Connected::<TAKES_SNAPSHOTS> { rows: 0, has_connection: true };
    for expected in [1, 2] {
        let mut nodes = site.start_each::<Raft, _>(|config| config, machine).await;
        nodes[0].propose(()).await.unwrap();
        nodes[0].add_learner(3, &site.0[2]).await.unwrap();
        nodes.push(Node::start(site.joiner(3), machine(3)).await.unwrap());
        for node in &nodes {
            node.ready().await.unwrap();
            let found = node.read(|state| (state.rows, state.has_connection)).await;
            assert_eq!(found, Ok((expected, true)));
        }
    }
}

/// Nodes with equal values keep the fields that a snapshot lacks.
#[tokio::test]
async fn an_equal_value_is_not_restored() {
    stays_connected::<true>().await;
}

/// A program whose `snapshot` panics works from its log.
#[tokio::test]
async fn a_program_without_snapshots_works() {
    stays_connected::<false>().await;
}

/// The test of a snapshot and of a backup does not touch the running state.
#[tokio::test]
async fn a_snapshot_keeps_the_skipped_fields() {
    let site = Site::with_founders(1);
    let machine = Connected::<true> { rows: 0, has_connection: true };
    let node = Node::start(site.config(1), machine).await.unwrap();
    node.propose(()).await.unwrap();
    node.snapshot().await.unwrap();
    node.backup(site.1.path().join("backup")).await.unwrap();
    assert_eq!(node.read(|state| (state.rows, state.has_connection)).await, Ok((1, true)));
}

/// A restart with another value, as by a new version, does not change the state.
#[tokio::test]
async fn a_restart_keeps_the_first_value() {
    for length in [100, LARGE] {
        let site = Site::with_founders(1);
        let node = Node::start(site.config(1), text(length)).await.unwrap();
        node.propose('y').await.unwrap();
        drop(node);
        let node = Node::start(site.config(1), text(7)).await.unwrap();
        assert_eq!(length_at(&node).await, Ok(length + 1));
    }
}
