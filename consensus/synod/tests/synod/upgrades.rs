//! Types that change, or cannot be read back, on real nodes.

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod::protocol::Raft;
use synod::{BoxError, Error, Node, StateMachine};

use crate::on_disk::ONCE;
use crate::site::{Site, fails_with, until};
use crate::versions::{New, NewCommand, Old, OldCommand};

#[tokio::test]
async fn a_command_is_refused_until_all_nodes_can_read_it() {
    let site = Site::with_founders(3);
    let mut old = site.start_each::<Raft, _>(|config| config, |_| Old(0)).await;
    for node in &old {
        node.propose(OldCommand::Add { amount: 10 }).await.unwrap();
    }
    old.pop();
    let new = Node::start(site.config(3), New(0)).await.unwrap();
    let mut outcomes = join_all([0, 5].map(|fee| new.propose(NewCommand::Add { amount: 1, fee }))).await;
    fails_with(outcomes.remove(1), &["refused", "OldCommand", "`fee`"]);
    fails_with(new.propose(NewCommand::Negate).await, &["refused", "feature level 1"]);
    assert_eq!((outcomes.remove(0), old[0].read(|it| it.0).await), (Ok(31), Ok(31)));

    old.clear();
    let _others = join_all([1, 2].map(|id| Node::start(site.config(id), New(0)))).await;
    until(async || new.status().feature_level == 1 && new.read(|_| ()).await.is_ok()).await;
    assert_eq!(new.propose(NewCommand::Negate).await, Ok(-31));
    drop(new);
    fails_with(Node::start(site.config(3), Old(0)).await, &["feature level 1", "versions::Old", "upgrade"]);
}

/// It can read neither its snapshots nor its replies.
struct WriteOnly(u64);

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    #[serde(skip_deserializing)]
    Unreadable,
}

impl StateMachine for WriteOnly {
    type Command = ();
    type Reply = Reply;

    fn apply(&mut self, (): ()) -> Reply {
        self.0 += 1;
        Reply::Unreadable
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
        Err("not written yet".into())
    }
}

#[tokio::test]
async fn an_unreadable_snapshot_or_reply_loses_nothing() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), WriteOnly(0)).await.unwrap();
    node.propose_once(ONCE, ()).await.unwrap();
    assert!(matches!(node.propose_once(ONCE, ()).await, Err(Error::ReplyLost(_))));
    for _ in 0..2 {
        fails_with(node.snapshot().await, &["WriteOnly", "the log is kept", "not written yet"]);
    }
    drop(node);
    assert_eq!(Node::start(site.config(1), WriteOnly(0)).await.unwrap().read(|it| it.0).await, Ok(1));
}

#[tokio::test]
async fn the_start_reports_what_the_program_cannot_read() {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<Raft, _>(|config| config, |_| Old(0)).await;
    nodes[0].propose(OldCommand::Add { amount: 1 }).await.unwrap();
    nodes[1].snapshot().await.unwrap();
    drop(nodes);
    fails_with(Node::start(site.config(1), WriteOnly(0)).await, &["cannot decode a `()`", "serde(default)"]);
    fails_with(Node::start(site.config(2), WriteOnly(0)).await, &["WriteOnly", "intact", "not written yet"]);
}
