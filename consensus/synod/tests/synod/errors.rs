//! The kinds and sources of errors, and what a shutdown, a dropped future or an extreme setting
//! does.

use std::error::Error as _;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use synod::{
    BoxError, Commit, DiskStateMachine, Error, ErrorKind, Node, Position, RequestId, StateView,
};

use crate::joining::ledger;
use crate::site::Site;

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("the database has failed")]
struct DatabaseError(&'static str);

/// A database whose views and commands fail.
#[derive(Default)]
struct Broken {
    position: Position,
    is_unreadable: bool,
    /// Stands for the lock on its files.
    _lock: Arc<()>,
}

impl DiskStateMachine for Broken {
    type Command = ();
    type Reply = ();

    fn applied_position(&self) -> Result<Position, BoxError> {
        if self.is_unreadable { Err(DatabaseError("position").into()) } else { Ok(self.position) }
    }

    fn apply_batch(&mut self, _: u64, commands: Vec<()>) -> Result<Vec<()>, BoxError> {
        if commands.is_empty() { Ok(commands) } else { Err(DatabaseError("apply").into()) }
    }

    fn commit_batch(&mut self, commit: &Commit) -> Result<(), BoxError> {
        self.position = commit.position;
        Ok(())
    }

    fn stored_reply(&self, _: u64) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(None)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Err(DatabaseError("view").into())
    }

    fn install_snapshot(&mut self, _: Position, _: &mut dyn Read) -> Result<(), BoxError> {
        Err(DatabaseError("install").into())
    }
}

#[track_caller]
fn assert_from_database(error: &Error, method: &'static str) {
    assert_eq!(error.kind(), ErrorKind::Application, "{error}");
    let source = error.source().and_then(|source| source.downcast_ref());
    assert_eq!(source, Some(&DatabaseError(method)), "{error}");
}

#[track_caller]
fn assert_from_system(error: &Error, kind: ErrorKind, cause: io::ErrorKind) {
    let source = error.source().and_then(|source| source.downcast_ref());
    assert_eq!((error.kind(), source.map(io::Error::kind)), (kind, Some(cause)), "{error}");
}

#[tokio::test]
async fn the_error_of_a_state_machine_can_be_downcast() {
    let site = Site::with_founders(1);
    let unreadable = Broken { is_unreadable: true, ..Broken::default() };
    assert_from_database(&Node::start(site.config(1), unreadable).await.unwrap_err(), "position");

    let node = Node::start(site.config(1), Broken::default()).await.unwrap();
    assert_from_database(&node.backup(site.1.path().join("backup")).await.unwrap_err(), "view");
    let error = node.propose(()).await.unwrap_err();
    assert!(matches!(error, Error::Stopped(_)) && error.may_have_applied());
    assert_from_database(&error, "apply");
    assert_from_database(&node.stopped().await.unwrap_err(), "apply");
}

#[tokio::test]
async fn the_error_of_the_system_can_be_downcast() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    let error = node.backup(site.1.path().join("missing/backup")).await.unwrap_err();
    assert_from_system(&error, ErrorKind::Disk, io::ErrorKind::NotFound);

    let start_in = async |name| {
        let config = site.config_in(1, &site.1.path().join(name));
        Node::start(config, ledger(&site, 2)).await.unwrap_err()
    };
    assert_from_system(&start_in("other").await, ErrorKind::Retry, io::ErrorKind::AddrInUse);
    assert_from_system(
        &start_in("1/node.json/below").await,
        ErrorKind::Disk,
        io::ErrorKind::NotADirectory,
    );
    assert_eq!(start_in("1").await.kind(), ErrorKind::Retry, "the directory is locked");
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
    assert_eq!(node.try_read_stale(|_| ()), Ok(()));
    assert_eq!(node.clone().shutdown().await, failure);
    assert_eq!(Arc::strong_count(&lock), 1);
    assert_eq!(node.try_read_stale(|_| ()), failure);
    assert_eq!(node.read(|_| ()).await, failure);
}

#[tokio::test]
async fn a_dropped_proposal_can_be_repeated() {
    let site = Site::with_founders(1);
    let node = Node::start(site.config(1), ledger(&site, 1)).await.unwrap();
    for sequence in 1..=20 {
        let id = RequestId { client: 1, sequence };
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
    assert_eq!(refused.await.unwrap_err().kind(), ErrorKind::Never);

    let node = Node::start(config, ledger(&site, 1)).await.unwrap();
    assert_eq!(node.propose(1).await, Ok(1));
    assert_eq!(node.compare_states().await.unwrap().digests.len(), 1);
    node.add_learner(u64::MAX, &site.0[1]).await.unwrap();
    node.snapshot().await.unwrap();
    node.shutdown().await.unwrap();
}
