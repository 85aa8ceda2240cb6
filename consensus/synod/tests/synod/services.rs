//! What a service builds on: feeds, stale reads, a leader's task, and membership calls.

use std::assert_matches;

use serde::{Deserialize, Serialize};
use synod::protocol::Raft;
use synod::{Error, Node, Refusal, StateMachine, Stop};

use crate::site::{Site, fails_with};

/// Zero is stored, and then makes `apply` panic.
#[derive(Default, Serialize, Deserialize)]
struct Events(Vec<u64>);

impl StateMachine for Events {
    type Command = u64;
    type Reply = ();

    fn apply(&mut self, event: u64) {
        self.0.push(event);
        assert!(event != 0, "a planted bug");
    }
}

#[tokio::test]
async fn a_feed_sees_every_event_and_ends_with_its_node() {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<Raft, _>(|config| config, |_| Events::default()).await;
    let feed = async {
        let mut seen = Vec::new();
        while seen.len() < 50 {
            let next = seen.len();
            seen.push(nodes[2].wait_for(|events| events.0.get(next).copied()).await.unwrap());
        }
        seen
    };
    let writer = async {
        for event in 1..=50 {
            nodes[0].propose(event).await.unwrap();
            if event == 20 {
                nodes[2].snapshot().await.unwrap();
            }
        }
    };
    assert_eq!(tokio::join!(feed, writer).0, Vec::from_iter(1..=50));

    let (waited, _) = tokio::join!(nodes[2].wait_for(|_| None::<()>), nodes[2].shutdown());
    assert_eq!(waited, Err(Error::Stopped(Stop::ShutDown)));
    assert_eq!(nodes[2].read_stale(|events| events.0.len()).await, Ok(50));
}

#[tokio::test]
async fn no_query_sees_a_half_applied_command() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), Events::default()).await.unwrap();
    let (waited, _) =
        tokio::join!(node.wait_for(|events| events.0.first().copied()), node.propose(0));
    assert_matches!(waited, Err(Error::Stopped(Stop::Machine { .. })));
    fails_with(node.read_stale(|events| events.0.clone()).await, &["a planted bug"]);
}

#[tokio::test]
async fn the_error_of_a_leaders_task_is_returned() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), Events::default()).await.unwrap();
    let task = async |term| {
        node.propose(term).await?;
        Err("the task has failed".into())
    };
    fails_with(node.while_leader(task).await, &["the task has failed"]);
    assert_eq!(node.read(|events| events.0.len()).await, Ok(1));
}

#[tokio::test]
async fn membership_calls_wait_and_can_be_repeated() {
    let site = Site::with_founders(1);
    let first = Node::start(site.config(1), Events::default()).await.unwrap();
    for _ in 0..2 {
        first.add_learner(2, &site.0[1]).await.unwrap();
    }
    let (promoted, second) =
        tokio::join!(first.promote(2), Node::start(site.joiner(2), Events::default()));
    let second = second.unwrap();
    assert_eq!((promoted, second.promote(2).await), (Ok(()), Ok(())));

    assert_eq!(first.remove(1).await, Ok(()));
    assert_eq!(second.remove(1).await, Ok(()));
    second.add_learner(3, &site.0[2]).await.unwrap();
    assert_eq!((second.remove(3).await, second.remove(3).await), (Ok(()), Ok(())));
    let unknown = Err(Error::Refused(Refusal::NoSuchMember));
    assert_eq!((second.remove(9).await, second.promote(3).await), (unknown.clone(), unknown));
}
