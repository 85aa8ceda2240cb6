//! A node whose state machine is busy: it gets no vote, does not lead, and its calls neither block
//! nor hang.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use synod::protocol::{Described, MultiPaxos, PrimaryBackup, Raft};
use synod::{BoxError, Config, Error, Node, StartError, StateMachine, Stop};
use tokio::time::timeout;

use crate::site::{Site, block_on, fails_with, leader, until};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Holds a thread for as long as a test wants.
#[derive(Default)]
struct Gate {
    is_closed: AtomicBool,
    has_held: AtomicBool,
}

impl Gate {
    fn pass(&self) {
        while self.is_closed.load(SeqCst) {
            self.has_held.store(true, SeqCst);
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn close(&self) {
        self.is_closed.store(true, SeqCst);
    }

    fn open(&self) {
        self.is_closed.store(false, SeqCst);
    }

    async fn holds(&self) {
        until(async || self.has_held.load(SeqCst)).await;
    }
}

/// Counts commands behind a gate. The cell makes it not `Sync`, so its readers take turns.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter(std::cell::Cell<u64>, #[serde(skip)] Arc<Gate>);

impl StateMachine for Counter {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): ()) {
        self.1.pass();
        self.0.update(|count| count + 1);
    }

    fn snapshot(&self) -> Vec<u8> {
        synod::encode(&self.0)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.1.pass();
        self.0 = synod::decode(snapshot)?;
        Ok(())
    }
}

async fn start(config: Config, gate: &Arc<Gate>) -> Node<Counter> {
    Node::start(config, Counter(0.into(), gate.clone())).await.unwrap()
}

async fn start_ready(config: Config, gate: &Arc<Gate>) -> Node<Counter> {
    let node = start(config, gate).await;
    until(async || node.ready().await.is_ok()).await;
    node
}

fn voters(node: &Node<Counter>) -> usize {
    node.status().members.iter().filter(|member| !member.is_learner).count()
}

/// A node that joins stays a learner, and is not ready, until it has installed its copy.
#[tokio::test]
async fn a_learner_gets_its_vote_after_its_install() {
    let site = Site::with_founders(1);
    let first = start(site.config(1).accept_joins(), &Arc::default()).await;
    first.propose(()).await.unwrap();
    first.snapshot().await.unwrap();
    let gate = Arc::<Gate>::default();
    gate.close();
    let config = Config::join(site.1.path().join("new"), &site.0[1], [&site.0[0]])
        .cluster_name(site.1.path().to_string_lossy())
        .request_timeout(TIMEOUT);
    let second = start(config, &gate).await;
    gate.holds().await;

    // These timeouts also give an automatic promotion its time.
    assert_eq!(second.ready().await, Err(Error::Unavailable));
    assert_matches!(second.read(|_| ()).await, Err(Error::Unavailable | Error::Busy));
    assert_eq!(second.backup_stale(site.1.path().join("backup")).await, Err(Error::Busy));
    assert!(timeout(TIMEOUT * 2, first.promote(second.status().id)).await.is_err());
    until(async || first.followers().await[0].receives_snapshot).await;
    assert!(first.followers().await[0].lag > 0);
    assert_eq!(voters(&first), 1);

    gate.open();
    until(async || second.ready().await.is_ok() && voters(&first) == 2).await;
    assert_eq!(second.read_stale(|counter| counter.0.get()).await.unwrap(), 1);
}

/// A member with the whole log, whose state machine lags, is neither promoted nor left alone.
#[tokio::test]
async fn changes_wait_for_a_state_machine_that_lags() {
    let site = Site::with_founders(1);
    let config = site.config(1).leader_priority(1).request_timeout(TIMEOUT * 7);
    let first = start_ready(config, &Arc::default()).await;
    first.add_learner(2, &site.0[1]).await.unwrap();
    let gate = Arc::<Gate>::default();
    let _second = start_ready(site.joiner(2), &gate).await;
    // A member must have been connected for five seconds before a removal relies on it.
    let connected = tokio::time::sleep(Duration::from_secs(5));

    gate.close();
    first.propose(()).await.unwrap();
    let mut promotion = std::pin::pin!(first.promote(2));
    assert!(timeout(TIMEOUT * 2, &mut promotion).await.is_err());
    gate.open();
    promotion.await.unwrap();

    connected.await;
    until(async || first.status().leader == Some(1)).await;
    gate.close();
    first.propose(()).await.unwrap();
    fails_with(first.remove(1).await, &["no quorum would remain"]);
    gate.open();
    until(async || first.demote(1).await.is_ok()).await;
}

/// A command and a read time out behind an `apply` that hangs.
#[tokio::test]
async fn calls_time_out_behind_a_busy_state_machine() {
    let site = Site::with_founders(1);
    let gate = Arc::<Gate>::default();
    let node = start_ready(site.config(1).request_timeout(TIMEOUT), &gate).await;
    gate.close();
    assert_eq!(node.propose(()).await, Err(Error::InDoubt { stop: None }));
    gate.holds().await;
    assert_eq!(node.read(|_| ()).await, Err(Error::Busy));
    assert_eq!(node.read_stale(|_| ()).await, Err(Error::Busy));
    gate.open();
    until(async || node.read(|counter| counter.0.get()).await == Ok(1)).await;
}

/// A read that finds the state machine locked leaves its thread to other futures.
#[tokio::test]
async fn a_read_does_not_block_its_runtime() {
    let site = Site::with_founders(1);
    let gate = Arc::<Gate>::default();
    let node = start_ready(site.config(1), &gate).await;
    gate.close();
    let reader = node.clone();
    let query = std::thread::spawn(move || block_on(reader.read_stale(|counter| counter.1.pass())));
    gate.holds().await;
    let mut read = std::pin::pin!(node.read(|counter| counter.0.get()));
    assert!(timeout(TIMEOUT / 2, &mut read).await.is_err());
    gate.open();
    assert_eq!(read.await, Ok(0));
    query.join().unwrap().unwrap();
}

/// A shutdown sends a command's caller to another node, even before `apply` has returned.
#[tokio::test]
async fn a_command_in_flight_at_a_shutdown_is_in_doubt() {
    let site = Site::with_founders(1);
    let gate = Arc::<Gate>::default();
    let node = start_ready(site.config(1), &gate).await;
    gate.close();
    let command = node.propose(());
    gate.holds().await;
    let caller = async {
        let outcome = command.await;
        gate.open();
        outcome.unwrap_err()
    };
    let (stopped, error) = tokio::join!(node.shutdown(), caller);
    assert_eq!(stopped, Ok(()));
    assert_eq!(error, Error::InDoubt { stop: Some(Stop::ShutDown) });
}

/// Three founders, each behind its own gate. Node 1 has the highest priority, and leads.
async fn start_trio<P: Described + Send + 'static>(
    site: &Site,
) -> (Vec<Node<Counter>>, [Arc<Gate>; 3]) {
    let gates = <[Arc<Gate>; 3]>::default();
    let starts = (1..).zip(&gates).map(|(id, gate)| {
        let config = site.config(id).leader_priority(u64::from(id == 1));
        Node::start_with::<P>(config, Counter(0.into(), gate.clone()))
    });
    let started = futures_util::future::join_all(starts).await;
    let nodes: Vec<_> = started.into_iter().map(Result::unwrap).collect();
    for node in &nodes {
        until(async || node.ready().await.is_ok()).await;
    }
    until(async || leader(&nodes).await == 0).await;
    (nodes, gates)
}

async fn hands_over<P: Described + Send + 'static>() {
    let site = Site::with_founders(3);
    let (nodes, gates) = start_trio::<P>(&site).await;
    gates[0].close();
    nodes[1].propose(()).await.unwrap();
    until(async || leader(&nodes).await != 0).await;
    nodes[2].propose(()).await.unwrap();
    gates[0].open();
    until(async || leader(&nodes).await == 0).await;
    assert_eq!(nodes[0].read(|counter| counter.0.get()).await, Ok(2));
}

/// One command that hangs costs a preferred leader the leadership, until it has caught up.
#[tokio::test]
async fn a_leader_that_hangs_hands_over() {
    tokio::join!(hands_over::<Raft>(), hands_over::<MultiPaxos>(), hands_over::<PrimaryBackup>());
}

/// A leader that stops passes over a follower whose state machine hangs.
#[tokio::test]
async fn a_successor_has_a_working_state_machine() {
    let site = Site::with_founders(3);
    let (nodes, gates) = start_trio::<Raft>(&site).await;
    gates[2].close();
    nodes[1].propose(()).await.unwrap();
    let lags = async || nodes[0].followers().await.iter().map(|it| it.lag > 0).eq([false, true]);
    until(lags).await;
    nodes[0].shutdown().await.unwrap();
    assert_eq!(leader(&nodes[1..]).await, 0);
    gates[2].open();
}

/// A drop returns beside a batch that hangs, but no node can start until that batch has ended.
#[tokio::test]
async fn the_directory_is_locked_until_the_last_batch_ends() {
    let site = Site::with_founders(1);
    let gate = Arc::<Gate>::default();
    let node = start_ready(site.config(1), &gate).await;
    gate.close();
    let command = node.propose(());
    gate.holds().await;
    drop((command, node));

    let restart = async || Node::start(site.config(1), Counter(0.into(), Arc::default())).await;
    assert_matches!(restart().await, Err(StartError::Locked { .. }));
    gate.open();
    until(async || restart().await.is_ok()).await;
}
