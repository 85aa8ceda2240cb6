//! A retry with a request ID is applied at most once, and its error never denies an earlier attempt.

use std::collections::HashSet;

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use synod::protocol::Raft;
use synod::{Error, Node, RequestId, StateMachine, Stop};

use crate::site::{Site, until};

/// Adds up sets of numbers.
#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

impl StateMachine for Total {
    type Command = HashSet<u64>;
    type Reply = u64;

    fn apply(&mut self, numbers: HashSet<u64>) -> u64 {
        self.0 += numbers.iter().sum::<u64>();
        self.0
    }
}

#[tokio::test]
async fn a_failed_attempt_does_not_deny_an_earlier_one() {
    let site = Site::with_founders(2);
    let mut nodes = site.start_each::<Raft, _>(|config| config, |_| Total(0)).await;
    let node = nodes.remove(0);
    let id = node.new_client();
    assert_eq!(node.propose_once(id, [5].into()).await, Ok(5));
    nodes.clear();
    until(async || node.propose([].into()).await == Err(Error::Unavailable)).await;
    assert_eq!(node.propose_once(id, [5].into()).await, Err(Error::InDoubt { stop: None }));
    node.shutdown().await.unwrap();
    let stop = Some(Stop::ShutDown);
    assert_eq!(node.propose_once(id, [5].into()).await, Err(Error::InDoubt { stop }));
}

#[tokio::test]
async fn a_forgotten_client_expires() {
    let site = Site::with_founders(1);
    let mut node = Node::start(site.config(1), Total(0)).await.unwrap();
    let id = node.new_client();
    assert_eq!(node.propose_once(id, [5].into()).await, Ok(5));
    for _ in 0..10 {
        let others = (0..10_000).map(|_| node.propose_once(node.new_client(), [].into()));
        try_join_all(others).await.unwrap();
    }
    // The second round starts from the snapshot.
    for expected in [6, 7] {
        assert_eq!(node.propose_once(id, [5].into()).await, Err(Error::Expired));
        assert_eq!(node.propose_once(node.new_client(), [1].into()).await, Ok(expected));
        node.snapshot().await.unwrap();
        drop(node);
        node = Node::start(site.config(1), Total(0)).await.unwrap();
    }
}

/// Each set has another order, and is still the same command. The check outlives a restart from the
/// log and from a snapshot.
#[tokio::test]
async fn another_command_under_an_id_fails() {
    let site = Site::with_founders(1);
    let mut node = Node::start(site.config(1), Total(0)).await.unwrap();
    let id: RequestId = node.new_client().to_string().parse().unwrap();
    for takes_snapshot in [false, true, false] {
        assert_eq!(node.propose_once(id, (1..=20).collect()).await, Ok(210));
        assert_eq!(node.propose_once(id, [1].into()).await, Err(Error::IdReused));
        if takes_snapshot {
            node.snapshot().await.unwrap();
        }
        drop(node);
        node = Node::start(site.config(1), Total(0)).await.unwrap();
    }
    let mut next = id;
    next.advance();
    assert_eq!(node.propose_once(next, [1].into()).await, Ok(211));
}

#[derive(Default, Serialize, Deserialize)]
struct Echo;

impl StateMachine for Echo {
    type Command = serde_json::Value;
    type Reply = serde_json::Value;

    fn apply(&mut self, value: serde_json::Value) -> serde_json::Value {
        value
    }
}

/// Only a format with names can read such a reply back.
#[tokio::test]
async fn a_retry_gets_a_json_reply() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), Echo).await.unwrap();
    let (id, value) = (node.new_client(), serde_json::json!({ "items": [1, "two"] }));
    for _ in 0..2 {
        assert_eq!(node.propose_once(id, value.clone()).await, Ok(value.clone()));
    }
}
