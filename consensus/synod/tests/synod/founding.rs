//! A cluster is created only on request, with the creator's data, and on a protected network.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use synod::protocol::{Described, MultiPaxos, Paxos, Raft};
use synod::{Config, Error, Node, Refusal, StartError, Stop};
use tokio::time::timeout;

use crate::initial_state::{LARGE, length_at, text};
use crate::site::{Site, fails_with, until};

/// No peer runs that could object, and the founder has nobody else in its list.
#[tokio::test]
async fn the_only_founder_of_a_grown_cluster_does_not_start_without_its_disk() {
    let site = Site::with_founders(1);
    let first = Node::start(site.config(1), text(0)).await.unwrap();
    first.add_learner(2, &site.0[1]).await.unwrap();
    let second = Node::start(site.joiner(2), text(0)).await.unwrap();
    first.promote(2).await.unwrap();
    first.propose('y').await.unwrap();
    drop((first, second));

    let directory = site.1.path().join("new disk");
    let empty = site.config_in(1, &directory);
    for config in [empty.clone(), empty.clone().auto_replace(), empty.clone().restore_from("old")] {
        let error = Node::start(config, text(0)).await.unwrap_err();
        assert_eq!(error, StartError::NoData { directory: directory.clone() });
    }
}

#[tokio::test]
async fn create_new_cannot_stay_in_the_configuration() {
    let site = Site::with_founders(1);
    let config = site.config(1);
    Node::start(config.clone(), text(3)).await.unwrap().shutdown().await.unwrap();
    assert_matches!(Node::start(config, text(3)).await, Err(StartError::Exists { .. }));
    assert_eq!(length_at(&Node::start(site.config(1), text(0)).await.unwrap()).await, Ok(3));
    fails_with(Node::start(site.joiner(2).create_new(true), text(0)).await, &["`Config::join`"]);
}

#[tokio::test]
async fn a_creation_whose_port_is_taken_can_be_repeated() {
    let site = Site::with_founders(2);
    let config = site.config(1);
    let taken = std::net::TcpListener::bind(&site.0[0]).unwrap();
    assert_matches!(Node::start(config.clone(), text(3)).await, Err(StartError::Listen { .. }));
    drop(taken);
    Node::start(config, text(3)).await.unwrap();
}

/// The other founders are a majority, and the preferred leaders.
async fn imports_last<P: Described + Send + 'static>(length: usize) {
    let site = Site::with_founders(3);
    let start = |id| Node::start_with::<P>(site.config(id).leader_priority(id), text(0));
    let mut others = std::pin::pin!(async { tokio::try_join!(start(2), start(3)).unwrap() });
    assert!(timeout(Duration::from_secs(2), &mut others).await.is_err());
    let creator = Node::start_with::<P>(site.config(1), text(length)).await.unwrap();
    let (second, third) = others.await;
    for node in [&creator, &second, &third] {
        assert_eq!(length_at(node).await, Ok(length));
    }
}

#[tokio::test]
async fn the_import_of_a_creator_that_starts_last_is_kept() {
    tokio::join!(
        imports_last::<Raft>(LARGE),
        imports_last::<MultiPaxos>(100),
        imports_last::<Paxos>(100)
    );
}

#[tokio::test]
async fn an_import_outlives_a_restart_before_the_first_quorum() {
    let site = Site::with_founders(3);
    Node::start(site.config(1), text(100)).await.unwrap().shutdown().await.unwrap();
    let file = site.1.path().join("1/initial-state");
    assert!(file.exists());
    let nodes = site.start_each::<Raft, _>(|config| config, |_| text(0)).await;
    for node in &nodes {
        assert_eq!(length_at(node).await, Ok(100));
    }
    until(async || !file.exists()).await;
}

/// Without `create_new`, with it beside a running cluster, and as a node that joins.
#[tokio::test]
async fn no_other_new_node_brings_a_value() {
    let site = Site::with_founders(3);
    let is_refused = async |config| {
        assert_matches!(Node::start(config, text(100)).await, Err(StartError::ForeignData { .. }));
    };
    is_refused(site.config(2)).await;
    let first = Node::start(site.config(1), text(0)).await.unwrap();
    is_refused(site.config(2).create_new(true)).await;
    let _second = Node::start(site.config(2).create_new(true), text(0)).await.unwrap();
    first.add_learner(4, &site.0[3]).await.unwrap();
    is_refused(site.joiner(4)).await;
}

/// Two creators do not meet, and the one without data gets the quorum.
#[tokio::test]
async fn an_import_that_comes_too_late_stops_its_node() {
    let site = Site::with_founders(3);
    Node::start(site.config(1), text(100)).await.unwrap().shutdown().await.unwrap();
    let second = Node::start(site.config(2).create_new(true), text(0)).await.unwrap();
    let _third = Node::start(site.config(3), text(0)).await.unwrap();
    assert_eq!(length_at(&second).await, Ok(0));
    match Node::start(site.config(1), text(0)).await {
        Ok(first) => {
            assert_matches!(first.stopped().await, Err(Error::Stopped(Stop::ForeignData { .. })))
        }
        Err(error) => assert_matches!(error, StartError::ForeignData { .. }),
    }
    assert!(fs::metadata(site.1.path().join("1/initial-state")).unwrap().len() > 100);
}

#[tokio::test]
async fn every_founder_needs_the_backup() {
    let old = Site::with_founders(1);
    let backup = old.1.path().join("backup");
    Node::start(old.config(1), text(5)).await.unwrap().backup(&backup).await.unwrap();
    let site = Site::with_founders(2);
    let _first = Node::start(site.config(1).restore_from(&backup), text(0)).await.unwrap();
    fails_with(Node::start(site.config(2), text(0)).await, &["the same backup"]);
    let second = Node::start(site.config(2).restore_from(&backup), text(0)).await.unwrap();
    assert_eq!(length_at(&second).await, Ok(5));
}

/// Each start fails before it opens a socket.
#[tokio::test]
async fn an_address_off_loopback_needs_tls_or_consent() {
    const REMOTE: &str = "peer.invalid:7001";
    let site = Site::with_founders(1);
    let directory = site.1.path().join("1");
    for (config, address) in [
        (site.config(1).listen("0.0.0.0:7001".parse().unwrap()), "0.0.0.0:7001"),
        (site.config(1).moved([(1, REMOTE)]), REMOTE),
        (Config::new(1, &directory, [(1, &*site.0[0]), (2, REMOTE)]).create_new(true), REMOTE),
        (Config::join(&directory, &site.0[0], [REMOTE]), REMOTE),
    ] {
        let error = Node::start(config, text(0)).await.unwrap_err();
        assert_eq!(error, StartError::Insecure { address: address.to_owned() });
    }
    let node = Node::start(site.config(1), text(0)).await.unwrap();
    assert_matches!(
        node.add_learner(2, REMOTE).await,
        Err(Error::Refused(Refusal::Address { .. }))
    );
    drop(node);

    // The only member dials nobody, and listens on loopback.
    let config = site.config(1).moved([(1, REMOTE)]).listen(site.0[0].parse().unwrap());
    Node::start(config.insecure(), text(0)).await.unwrap().propose('y').await.unwrap();
}
