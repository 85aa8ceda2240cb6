//! Joining by a member's address, replacing a node that has lost its disk, and demoting a voter.

use std::assert_matches;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::{Config, Error, Node, Refusal, StartError, Stop};

use crate::ledger::{Bug, Ledger};
use crate::site::{Site, fails_with, leader, until};

/// The directory of a node's log, and that of its state machine.
fn paths(site: &Site, id: u64) -> [PathBuf; 2] {
    [id.to_string(), format!("ledger-{id}")].map(|name| site.1.path().join(name))
}

pub(crate) fn ledger(site: &Site, id: u64) -> Ledger {
    Ledger::open(&paths(site, id)[1], Bug::None).unwrap()
}

pub(crate) fn wipe(site: &Site, id: u64) {
    assert!(site.is_created());
    for path in paths(site, id) {
        fs::remove_dir_all(path).unwrap();
    }
}

/// A node on this machine that knows only the address of the machine `contact`.
fn joiner(site: &Site, machine: usize, contact: usize) -> Config {
    Config::join(&paths(site, machine as u64)[0], &site.0[machine - 1], [&site.0[contact - 1]])
        .cluster_name(site.1.path().to_string_lossy())
        .request_timeout(Duration::from_secs(30))
}

pub(crate) fn voters(node: &Node<Ledger>) -> Vec<u64> {
    let members = node.status().members;
    members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect()
}

pub(crate) async fn until_sum(node: &Node<Ledger>, sum: u64) {
    until(async || node.read(|ledger| ledger.sum).await == Ok(sum)).await;
}

/// An added node takes its ID from any member, keeps it across a restart, and cannot take it twice.
#[tokio::test]
async fn an_added_node_needs_one_address() {
    let site = Site::with_founders(1);
    let first = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    first.propose(5).await.unwrap();
    let start = async |config| Node::start(config, ledger(&site, 2)).await;
    let refused = start(joiner(&site, 2, 1)).await;
    assert_matches!(refused, Err(StartError::Config { .. }));
    fails_with(refused, &["add_learner"]);
    first.add_learner(20, &site.0[1]).await.unwrap();
    fails_with(start(joiner(&site, 2, 1).cluster_name("other")).await, &["cluster_name"]);

    // Nothing runs on machine 4: a restart asks nobody.
    for contact in [1, 4] {
        let second = start(joiner(&site, 2, contact)).await.unwrap();
        until_sum(&second, 5).await;
        assert_eq!(second.status().id, 20);
        assert_eq!(voters(&second), [1]);
    }
    wipe(&site, 2);
    let error = start(joiner(&site, 2, 1)).await.unwrap_err();
    assert_matches!(error, StartError::DataLost { id: 20, .. });
}

/// Nodes join without an operator, also through a follower, and when the only founder is gone.
#[tokio::test]
async fn a_cluster_outlives_its_founder() {
    let site = Site::with_founders(1);
    let first = Node::start(site.config(1).accept_joins(), ledger(&site, 1)).await.unwrap();
    first.propose(5).await.unwrap();
    let join = async |machine, contact| {
        let config = joiner(&site, machine, contact).accept_joins();
        let node = Node::start(config, ledger(&site, machine as u64)).await.unwrap();
        until(async || voters(&node).contains(&node.status().id)).await;
        until_sum(&node, 5).await;
        node
    };
    let second = join(2, 1).await;
    let _third = join(3, 2).await;
    second.remove(1).await.unwrap();
    assert_eq!(first.stopped().await, Err(Error::Stopped(Stop::Removed)));
    assert_eq!(voters(&join(4, 3).await).len(), 3);
}

/// A node with another cluster's database is refused before the leader adds it.
#[tokio::test]
async fn foreign_files_do_not_join() {
    let sites = [1, 1].map(Site::with_founders);
    let mut nodes = Vec::new();
    for site in &sites {
        let node = Node::start(site.config(1).accept_joins(), ledger(site, 1)).await.unwrap();
        node.propose(1).await.unwrap();
        nodes.push(node);
    }
    nodes[1].shutdown().await.unwrap();
    let config = joiner(&sites[0], 2, 1).auto_replace();
    fails_with(Node::start(config, ledger(&sites[1], 1)).await, &["the cluster does not know"]);
    assert_eq!(nodes[0].status().members.len(), 1);
}

#[tokio::test]
async fn a_join_without_an_answer_can_be_retried() {
    let site = Site::with_founders(1);
    let _silent = std::net::TcpListener::bind(&site.0[0]).unwrap();
    let config = joiner(&site, 2, 1).request_timeout(Duration::from_millis(1));
    let error = Node::start(config, ledger(&site, 2)).await.unwrap_err();
    assert_matches!(error, StartError::Unavailable { .. });
    assert!(error.to_string().contains(&site.0[0]), "{error}");
}

/// Each founder in turn loses files, and returns with its vote under an ID that it then keeps.
#[tokio::test]
async fn every_founder_is_replaced() {
    let site = Site::with_founders(3);
    let mut nodes = site.start_each::<Raft, _>(Config::auto_replace, |id| ledger(&site, id)).await;
    let start =
        async |id| Node::start(site.config(id).auto_replace(), ledger(&site, id)).await.unwrap();
    for id in 1..=3 {
        nodes[0].propose(1).await.unwrap();
        nodes.remove(0).shutdown().await.unwrap();
        let [directory, _] = paths(&site, id);
        match id {
            1 => wipe(&site, id),
            2 => {
                // A database without its data directory looks like a mistyped path.
                fs::remove_dir_all(directory).unwrap();
                let refused = Node::start(site.config(id).auto_replace(), ledger(&site, id)).await;
                fails_with(refused, &["check both paths"]);
                wipe(&site, id);
            }
            _ => {
                for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
                    if entry.file_name() != "node.json" && entry.file_name() != "runs" {
                        fs::remove_file(entry.path()).unwrap();
                    }
                }
            }
        }
        let new_id = start(id).await.status().id;
        let node = start(id).await;
        assert_eq!(node.status().id, new_id);
        until(async || voters(&node).contains(&new_id)).await;
        until_sum(&node, id).await;
        assert!(voters(&node).len() == 3 && !voters(&node).contains(&id), "{node:?}");
        nodes.push(node);
    }
}

/// Two empty founders of three could be a majority of a second cluster. They must not start, and a
/// cancelled start must free its port and its directory.
#[tokio::test]
async fn empty_founders_wait_for_the_last_one() {
    let site = Site::with_founders(3);
    let start = |id| Node::start(site.config(id).auto_replace(), ledger(&site, id));
    tokio::select! {
        started = start(2) => panic!("{started:?}"),
        started = start(3) => panic!("{started:?}"),
        () = tokio::time::sleep(Duration::from_secs(3)) => {}
    }
    until(async || match Node::start(site.config(2).create_new(true), ledger(&site, 2)).await {
        Err(StartError::Locked { .. } | StartError::Listen { .. }) => false,
        started => started.map(|_| true).unwrap(),
    })
    .await;
}

/// Two founders of four can vote, but cannot commit their names. The ID is used up all the same.
#[tokio::test]
async fn a_node_that_never_published_its_name_cannot_return_empty() {
    let site = Site::with_founders(4);
    let first = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    let second = Node::start(site.config(2), ledger(&site, 2)).await.unwrap();
    until(async || {
        let file = fs::read(paths(&site, 1)[0].join("node.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&file).unwrap()["levels"]["2"].is_u64()
    })
    .await;
    drop((first, second));
    wipe(&site, 2);
    let _first = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    for config in [site.config(2), joiner(&site, 2, 1)] {
        fails_with(Node::start(config, ledger(&site, 2)).await, &["its data", "is gone"]);
    }
}

async fn demote_and_promote<P: Described + Send + 'static>(
    choose: impl AsyncFn(&[Node<Ledger>]) -> usize,
) {
    let site = Site::with_founders(3);
    let nodes = site.start_each::<P, _>(|config| config, |id| ledger(&site, id)).await;
    for node in &nodes {
        node.propose(1).await.unwrap();
    }
    let node = &nodes[choose(&nodes).await];
    let id = node.status().id;
    node.demote(id).await.unwrap();
    node.demote(id).await.unwrap();
    until(async || nodes.iter().all(|node| !voters(node).contains(&id))).await;
    assert_eq!(node.propose(1).await, Ok(4));
    assert_eq!(node.demote(9).await, Err(Error::Refused(Refusal::NoSuchMember)));
    node.promote(id).await.unwrap();
    until(async || voters(node) == [1, 2, 3]).await;
}

/// Even a leader can demote itself. It still serves, and can get its vote back.
#[tokio::test]
async fn a_voter_is_demoted_under_every_protocol() {
    tokio::join!(
        demote_and_promote::<Raft>(leader),
        demote_and_promote::<MultiPaxos>(leader),
        demote_and_promote::<PrimaryBackup>(leader),
        demote_and_promote::<Paxos>(async |_| 0),
    );
}

#[tokio::test]
async fn the_last_voter_is_not_demoted() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    fails_with(node.demote(1).await, &["too few"]);
}
