//! What an operator does with running nodes.

use std::fs;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use synod::Node;
use tokio::sync::{mpsc, oneshot};

use crate::on_disk::once;
use crate::site::{Site, fails_with, leader, until};

#[tokio::test]
async fn the_leaders_task_and_the_status_follow_the_leadership() {
    let site = Site::with_founders(3);
    let nodes = site.ledgers(|config| config).await;
    let (sender, mut tasks) = mpsc::unbounded_channel();
    for (place, node) in nodes.iter().cloned().enumerate() {
        let sender = sender.clone();
        let task = move |term| {
            let (mut alive, dropped) = oneshot::channel::<()>();
            sender.send((place, term, dropped)).unwrap();
            async move {
                alive.closed().await;
                Ok(())
            }
        };
        tokio::spawn(async move { node.while_leader(task).await });
    }
    let (first, term, dropped) = tasks.recv().await.unwrap();
    let next = (first + 1) % 3;
    nodes[first].transfer_leadership(next as u64 + 1).await.unwrap();
    dropped.await.unwrap_err();
    let (second, later, _) = tasks.recv().await.unwrap();
    assert!(second == next && later > term);

    let mut changes = nodes[first].status_changes();
    let applied = changes.next().await.unwrap().applied;
    nodes[next].propose(1).await.unwrap();
    while changes.next().await.unwrap().applied == applied {}
    nodes[first].shutdown().await.unwrap();
    let last = changes.next().await.unwrap();
    assert!(last.stopped.is_some() && last.leader.is_none() && changes.next().await.is_none());

    nodes[next].propose(1).await.unwrap();
    until(async || nodes[next].followers().await.iter().any(|it| it.id == last.id && it.lag > 0))
        .await;
    let metrics = nodes[next].metrics().await;
    assert!(
        metrics.contains("\nsynod_is_leader 1\n")
            && metrics.contains("\nsynod_proposals_committed_total 2\n")
    );
}

#[tokio::test]
async fn a_backup_founds_another_cluster() {
    let (old, new) = (Site::with_founders(1), Site::with_founders(3));
    let (path, cut) = (old.1.path().join("backup"), old.1.path().join("cut"));
    let node = old.ledgers(|config| config).await.remove(0);
    node.propose_once(once(), 5).await.unwrap();
    node.backup(&path).await.unwrap();
    fails_with(node.backup(path.join("below")).await, &["cannot write the backup"]);
    drop(node);
    fails_with(
        Node::start(old.config(1).restore_from(&path), old.ledger(1)).await,
        &["empty directory"],
    );
    fs::write(&cut, &fs::read(&path).unwrap()[..60]).unwrap();
    fails_with(Node::start(new.config(1).restore_from(cut), new.ledger(1)).await, &["checksum"]);
    for sum in [6, 7] {
        let nodes = new.ledgers(|config| config.restore_from(&path)).await;
        assert_eq!(
            (nodes[0].propose_once(once(), 5).await, nodes[1].propose(1).await),
            (Ok(5), Ok(sum))
        );
    }
}

#[tokio::test]
async fn a_survivor_continues_alone_and_grows_again() {
    let site = Site::with_founders(3);
    let mut nodes = site.ledgers(|config| config).await;
    nodes.remove(0).propose(5).await.unwrap();
    let forced = || Node::start(site.config(1).force_new_cluster(), site.ledger(1));
    fails_with(forced().await, &["is running"]);
    nodes.clear();
    let node = forced().await.unwrap();
    assert_eq!((node.propose(1).await, node.status().members.len()), (Ok(6), 1));
    node.add_learner(4, &site.0[3]).await.unwrap();
    let new = Node::start(site.joiner(4), site.ledger(4)).await.unwrap();
    until(async || new.read(|it| it.sum).await == Ok(6)).await;

    // The option was left in place, and forces again only after a start without it.
    drop((node, new));
    for members in [2, 1] {
        let node = forced().await.unwrap();
        node.propose(1).await.unwrap();
        assert_eq!(node.status().members.len(), members);
        node.shutdown().await.unwrap();
        Node::start(site.config(1), site.ledger(1)).await.unwrap().shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn nodes_move_to_new_addresses() {
    let site = Site::with_founders(3);
    site.ledgers(|config| config).await[0].propose(5).await.unwrap();
    let new = Site::with_founders(3).0;
    for node in &site.ledgers(|config| config.moved((1..=3).zip(new.clone()))).await {
        assert_eq!(node.propose(0).await, Ok(5));
    }
    // The cluster has stored them, so each node needs only its own.
    let start = async |id, address: &str| {
        Node::start(site.config(id).moved([(id, address)]), site.ledger(id)).await
    };
    let nodes = [start(1, &new[0]).await.unwrap(), start(2, &new[1]).await.unwrap()];
    nodes[0].set_address(3, &new[3]).await.unwrap();
    let third = start(3, &new[3]).await.unwrap();
    until(async || third.read(|it| it.sum).await == Ok(5)).await;
}

#[tokio::test]
async fn the_scrub_replaces_a_damaged_snapshot() {
    let site = Site::with_founders(1);
    let node = site.ledgers(|config| config.scrub(1 << 30, Duration::ZERO)).await.remove(0);
    node.propose(5).await.unwrap();
    let snapshot =
        site.1.path().join(format!("1/snapshot-{:016x}", node.snapshot().await.unwrap()));
    fs::File::options().write(true).open(&snapshot).unwrap().write_all_at(b"damage", 70).unwrap();
    until(async || !snapshot.exists()).await;
    assert!(node.metrics().await.contains("\nsynod_damage_found_total 1\n"));
    drop(node);
    assert_eq!(site.ledgers(|config| config).await[0].propose(1).await, Ok(6));
}

#[tokio::test]
async fn a_comparison_names_the_node_that_differs() {
    let site = Site::with_founders(3);
    let mut nodes = site.ledgers(|config| config).await;
    nodes[2].propose(5).await.unwrap();
    let equal = nodes[0].compare_states().await.unwrap();
    assert!(equal.digests.len() == 3 && !equal.differs(), "{equal:?}");
    nodes.pop();
    let mut wrong = site.ledger(3);
    wrong.sum += 1;
    nodes.push(Node::start(site.config(3), wrong).await.unwrap());
    leader(&nodes).await;
    let found = nodes[2].compare_states().await.unwrap();
    assert!(found.differs() && found.digests[&1] == found.digests[&2], "{found:?}");
}
