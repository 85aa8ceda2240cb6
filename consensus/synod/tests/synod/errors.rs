//! The variants and sources of errors, and what a shutdown, a dropped future or an extreme setting
//! does.

use std::assert_matches;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use synod::{Batch, BoxError, DiskStateMachine, Error, Key, Node, StartError, StateView, Stop};

use crate::joining::ledger;
use crate::site::Site;

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("the database has failed")]
struct DatabaseError(&'static str);

/// A database whose views and commands fail.
#[derive(Default)]
struct Broken {
    position: Option<Vec<u8>>,
    is_unreadable: bool,
    /// Stands for the lock on its files.
    _lock: Arc<()>,
}

impl DiskStateMachine for Broken {
    type Command = ();
    type Reply = ();

    fn has_data(&self) -> Result<bool, BoxError> {
        Ok(false)
    }

    fn record(&self, _: Key) -> Result<Option<Vec<u8>>, BoxError> {
        if self.is_unreadable {
            Err(DatabaseError("position").into())
        } else {
            Ok(self.position.clone())
        }
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        (_, self.position) = batch.run(|()| Err(DatabaseError("apply").into()))?.remove(0);
        Ok(())
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Err(DatabaseError("view").into())
    }

    fn install_snapshot(&mut self, _: &[u8], _: &mut dyn Read) -> Result<(), BoxError> {
        Err(DatabaseError("install").into())
    }
}

#[track_caller]
fn assert_from_database(error: &dyn std::error::Error, method: &'static str) {
    let source = error.source().and_then(|source| source.downcast_ref());
    assert_eq!(source, Some(&DatabaseError(method)), "{error}");
}

#[track_caller]
fn assert_from_system(error: &dyn std::error::Error, cause: io::ErrorKind) {
    let source = error.source().and_then(|source| source.downcast_ref());
    assert_eq!(source.map(io::Error::kind), Some(cause), "{error}");
}

#[tokio::test]
async fn the_error_of_a_state_machine_can_be_downcast() {
    let site = Site::with_founders(1);
    let unreadable = Broken { is_unreadable: true, ..Broken::default() };
    let error = Node::start(site.config(1), unreadable).await.unwrap_err();
    assert_matches!(error, StartError::Stopped(Stop::Machine { .. }));
    assert_from_database(&error, "position");

    let node = Node::start(site.config(1), Broken::default()).await.unwrap();
    let error = node.backup(site.1.path().join("backup")).await.unwrap_err();
    assert_matches!(error, Error::Machine { .. });
    assert_from_database(&error, "view");
    let error = node.propose(()).await.unwrap_err();
    assert_matches!(error, Error::InDoubt { stop: Some(Stop::Machine { .. }) });
    assert_from_database(&error, "apply");
    assert_from_database(&node.stopped().await.unwrap_err(), "apply");
}

#[tokio::test]
async fn the_error_of_the_system_can_be_downcast() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    let backup = site.1.path().join("missing/backup");
    let error = node.backup(&backup).await.unwrap_err();
    assert_matches!(&error, Error::Io { path, .. } if *path == backup);
    assert_from_system(&error, io::ErrorKind::NotFound);

    let start_in = async |name| {
        let config = site.config_in(1, &site.1.path().join(name));
        Node::start(config, ledger(&site, 2)).await.unwrap_err()
    };
    let error = start_in("other").await;
    assert_matches!(&error, StartError::Listen { address, .. } if *address == site.0[0]);
    assert_from_system(&error, io::ErrorKind::AddrInUse);
    let error = start_in("1/node.json/below").await;
    assert_matches!(error, StartError::Stopped(Stop::Disk { .. }));
    assert_from_system(&error, io::ErrorKind::NotADirectory);
    assert_matches!(start_in("1").await, StartError::Locked { .. });
}

/// Neither another handle nor a proposal's future keeps the database open, even after a failure.
#[tokio::test]
async fn shutdown_releases_the_state_machine() {
    let site = Site::with_founders(1);
    let lock = Arc::new(());
    let machine = Broken { _lock: lock.clone(), ..Broken::default() };
    let node = Node::start(site.config(1), machine).await.unwrap();
    let _proposal = node.propose(());
    let failure = node.stopped().await;
    assert_eq!(node.clone().shutdown().await, failure);
    assert_eq!(Arc::strong_count(&lock), 1);
    assert_eq!(node.read_stale(|_| ()).await, failure);
    assert_eq!(node.read(|_| ()).await, failure);
}

#[tokio::test]
async fn a_dropped_proposal_can_be_repeated() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    let mut id = node.new_client();
    for sequence in 1..=20 {
        id.advance();
        drop(node.propose_once(id, 1));
        assert_eq!(node.propose_once(id, 1).await, Ok(sequence));
    }
}

#[tokio::test]
async fn no_setting_overflows() {
    let site = Site::with_founders(1);
    let config = site
        .config(1)
        .request_timeout(Duration::MAX)
        .scrub(u64::MAX, Duration::MAX)
        .snapshot_bytes(u64::MAX)
        .leader_priority(u64::MAX)
        .auto_replace();
    let refused = Node::start(config.clone().election_timeout(Duration::MAX), ledger(&site, 1));
    assert_matches!(refused.await, Err(StartError::Config { .. }));

    let node = Node::start(config, ledger(&site, 1)).await.unwrap();
    assert_eq!(node.propose(1).await, Ok(1));
    assert_eq!(node.compare_states().await.unwrap().digests.len(), 1);
    node.add_learner(u64::MAX, &site.0[1]).await.unwrap();
    node.snapshot().await.unwrap();
    node.shutdown().await.unwrap();
}
