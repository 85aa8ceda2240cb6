//! A state machine that is slow, or is read for long, delays only itself.

use std::collections::{HashMap, HashSet};
use std::sync::Barrier;

use serde::{Deserialize, Serialize};
use synod::StateMachine;
use synod::protocol::Raft;

use crate::site::{Site, block_on, leader, until};

#[derive(Default, Serialize, Deserialize)]
struct Lengths(HashMap<usize, HashSet<usize>>);

impl StateMachine for Lengths {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, text: String) {
        self.0.insert(self.0.len(), (0..20).map(|more| text.len() + more).collect());
    }
}

/// While two reads hold the leader's state, a follower's writes succeed, also beyond the backlog
/// that the leader has room for. Another node leads by then.
#[tokio::test]
async fn a_stalled_leader_refuses_no_write() {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<Raft, _>(|config| config, |_| Lengths::default()).await;
    let place = leader(&nodes).await;
    let follower = &nodes[(place + 1) % 3];
    static TOGETHER: Barrier = Barrier::new(3);
    for node in [nodes[place].clone(), nodes[place].clone()] {
        std::thread::spawn(move || {
            block_on(node.read_stale(|_| (TOGETHER.wait(), TOGETHER.wait())))
        });
    }
    TOGETHER.wait();
    for _ in 0..120 {
        follower.propose("x".repeat(1 << 20)).await.unwrap();
    }
    assert_ne!(follower.status().leader, Some(nodes[place].status().id));
    TOGETHER.wait();
    until(async || nodes[place].read(|it| it.0.len()).await == Ok(120)).await;
    let comparison = follower.compare_states().await.unwrap();
    assert!(
        comparison.digests.len() > 1 && !comparison.differs(),
        "the order of hash maps does not count"
    );
}
