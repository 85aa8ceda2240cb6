//! A state machine that is slow, or is read for long, delays only itself.

use std::collections::{HashMap, HashSet};
use std::sync::Barrier;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod::protocol::Raft;
use synod::{Error, StateMachine};

use crate::site::{Site, leader, until, usual_snapshot};

#[derive(Default, Serialize, Deserialize)]
struct Lengths(HashMap<usize, HashSet<usize>>);

impl StateMachine for Lengths {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, text: String) {
        self.0.insert(self.0.len(), (0..20).map(|more| text.len() + more).collect());
    }

    usual_snapshot!();
}

/// While two reads hold the leader's state, followers' writes succeed until its backlog is full,
/// and are then refused.
#[tokio::test]
async fn a_stalled_leader_keeps_leading_and_pushes_back() {
    let (site, timeout) = (Site::with_founders(3), Duration::from_secs(4));
    let nodes =
        site.start_each::<Raft, _>(|it| it.request_timeout(timeout), |_| Lengths::default()).await;
    let place = leader(&nodes).await;
    let (term, follower) = (nodes[place].status().term, &nodes[(place + 1) % 3]);
    static TOGETHER: Barrier = Barrier::new(3);
    for node in [nodes[place].clone(), nodes[place].clone()] {
        std::thread::spawn(move || node.read_stale(|_| (TOGETHER.wait(), TOGETHER.wait())));
    }
    TOGETHER.wait();
    let outcomes = join_all((0..120).map(|_| follower.propose("x".repeat(1 << 20)))).await;
    let refused = outcomes.iter().filter(|it| **it == Err(Error::Busy)).count();
    assert!(refused > 0 && outcomes[0].is_ok() && follower.status().term == term, "{outcomes:?}");
    TOGETHER.wait();
    until(async || nodes[place].read(|it| it.0.len()).await == Ok(120 - refused)).await;
    let comparison = follower.compare_states().await.unwrap();
    assert!(
        comparison.digests.len() > 1 && !comparison.differs(),
        "the order of hash maps does not count"
    );
}
