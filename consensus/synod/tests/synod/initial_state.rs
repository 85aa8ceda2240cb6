//! States in memory whose processes are started with different values.

use serde::{Deserialize, Serialize};
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::{Error, Node, StateMachine};

use crate::site::{Site, fails_with, until, usual_snapshot};

/// A length at which the log gets only a checksum of the value.
const LARGE: usize = 2 << 20;

#[derive(Default, Serialize, Deserialize)]
struct Text(String);

impl StateMachine for Text {
    type Command = char;
    type Reply = ();

    fn apply(&mut self, letter: char) {
        self.0.push(letter);
    }

    usual_snapshot!();
}

fn text(length: usize) -> Text {
    Text("x".repeat(length))
}

async fn length_at(node: &Node<Text>) -> Result<usize, Error> {
    node.ready().await?;
    node.read(|text| text.0.len()).await
}

async fn grows<P: Described + Send + 'static>(length: usize) {
    let site = Site::with_founders(1);
    let first = Node::start_with::<P>(site.config(1), text(length)).await.unwrap();
    first.propose('y').await.unwrap();
    until(async || first.add_learner(2, &site.0[1]).await.is_ok()).await;
    let second = Node::start_with::<P>(site.second(), text(7)).await.unwrap();
    assert_eq!(length_at(&second).await, Ok(length + 1));
    until(async || first.promote(2).await.is_ok()).await;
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

/// Founders with different values all read the value of one of them.
#[tokio::test]
async fn founders_agree_on_one_value() {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<Raft, _>(|config| config, |id| text(id as usize)).await;
    let lengths: Vec<_> = nodes.iter().map(|node| node.read_stale(|text| text.0.len())).collect();
    assert_eq!(lengths, [lengths[0]; 3]);
}

/// A founder stops if it lacks a value that is too large for the log.
#[tokio::test]
async fn a_founder_without_the_large_value_is_refused() {
    let site = Site::with_founders(3);
    let first = Node::start(site.config(1), text(LARGE)).await.unwrap();
    let second = Node::start(site.config(2), text(LARGE)).await.unwrap();
    assert_eq!(length_at(&first).await, Ok(LARGE));
    assert_eq!(length_at(&second).await, Ok(LARGE));
    let third = async { length_at(&Node::start(site.config(3), text(0)).await?).await };
    fails_with(third.await, &["Text", "differs from the value"]);
}

/// A restart with another value, as by a new version, does not change the state.
#[tokio::test]
async fn a_restart_keeps_the_first_value() {
    for length in [100, LARGE] {
        let site = Site::with_founders(1);
        let node = Node::start(site.config(1), text(length)).await.unwrap();
        if length == LARGE {
            until(async || !node.metrics().await.contains("\nsynod_snapshot_index 0\n")).await;
        }
        node.propose('y').await.unwrap();
        drop(node);
        let node = Node::start(site.config(1), text(7)).await.unwrap();
        assert_eq!(length_at(&node).await, Ok(length + 1));
    }
}
