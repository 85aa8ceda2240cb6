//! Snapshots on request, backups, and the comparison of the nodes' states.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::error::is_of_machine;
use crate::state::jobs::{Job, Purpose};
use crate::state::payload::{FULLY_SORTED, GroupBuilder, Header};
use crate::state::shared::SnapshotAttempts;
use crate::{BoxError, Cause, DiskStateMachine, Error, backup};

/// The result of [`Node::compare_states`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The digest of each node that has answered.
    pub digests: BTreeMap<u64, u32>,
    /// The members that have given no digest, each with the reason.
    pub missing: BTreeMap<u64, String>,
}

impl Comparison {
    /// Whether two nodes have different states. Check [`missing`](Self::missing), too.
    #[must_use]
    pub fn differs(&self) -> bool {
        self.digests.values().min() != self.digests.values().max()
    }
}

impl<S: DiskStateMachine> Node<S> {
    /// Takes a snapshot on this node, which replaces the log of all commands that were acknowledged
    /// before. Returns its index.
    ///
    /// # Errors
    /// [`Error::Io`] if it cannot be written, and [`Error::Machine`] if it cannot be taken or
    /// restored; otherwise as [`Node::read`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let index = node.snapshot().await?;
    /// # Ok(()) }
    /// ```
    pub async fn snapshot(&self) -> Result<u64, Error> {
        let shared = self.shared();
        shared.barrier().await?;
        if !shared.state.is_named.load(Relaxed) {
            // The caller may be about to change its types, and then needs a snapshot with field
            // names. An empty group switches the cluster to that format.
            shared.commit(GroupBuilder::default().payload()).await?;
        }
        let failures = shared.snapshot_failures();
        // An explicit request ends the pause that follows a failed snapshot.
        *shared.state.snapshots.lock() = SnapshotAttempts::default();
        let index = shared.engine.take_snapshot().await;
        let index = shared.checked(index).await?;
        let outcome = || {
            let saved = shared.engine.status().snapshot;
            if saved >= index {
                return Some(Ok(saved));
            }
            // A snapshot also fails when the node stops. The caller then gets the reason of the
            // stop.
            let has_failed = shared.snapshot_failures() > failures;
            if !has_failed || shared.is_stopping() {
                return None;
            }
            let attempts = shared.state.snapshots.lock();
            let path = shared.config.data_dir.clone();
            let cause = attempts.last_error.clone().unwrap_or_else(|| {
                let directory = path.display();
                Cause::text(format!("cannot write to {directory}; check that its disk has room"))
            });
            // Only a failure of the state machine pauses snapshots.
            Some(Err(match attempts.is_paused {
                true => Error::Machine { cause },
                false => Error::Io { path, cause },
            }))
        };
        shared.while_running(outcome).await?
    }

    /// Writes the state and the client sessions to a file for
    /// [`restore_from`](crate::Config::restore_from), with all commands that were acknowledged
    /// before. It replaces an earlier file only when it is complete and synced.
    ///
    /// # Errors
    /// [`Error::Io`] or [`Error::Machine`] if it cannot be written; otherwise as [`Node::read`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.backup("list.backup").await?;
    /// // Later, to found a new cluster:
    /// let config = Config::new(1, "new", [(1, "127.0.0.1:7001")]);
    /// let config = config.restore_from("list.backup").create_new(true);
    /// # Ok(()) }
    /// ```
    pub async fn backup(&self, path: impl Into<PathBuf>) -> Result<(), Error> {
        self.shared().barrier().await?;
        self.backup_stale(path).await
    }

    /// As [`Node::backup`], with what this node has applied. It needs no quorum.
    ///
    /// # Errors
    /// [`Error::Io`] or [`Error::Machine`] if it cannot be written; [`Error::Unavailable`] while
    /// this node is being repaired; [`Error::Busy`] if the state machine stays busy.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// node.backup_stale("last-resort.backup").await?;
    /// # Ok(()) }
    /// ```
    pub async fn backup_stale(&self, path: impl Into<PathBuf>) -> Result<(), Error> {
        let shared = self.shared();
        let path = path.into();
        let what = format!("cannot write the backup {}", path.display());
        if shared.engine.status().is_repairing {
            return Err(Error::Unavailable);
        }
        shared.queued_jobs_done(shared.deadline()).await?;
        let (sender, captured) = oneshot::channel();
        let state = shared.state.clone();
        let job = Job::Capture(Purpose::Copy, Box::new(|capture| drop(sender.send(capture))));
        // Only the protocol's thread may push jobs.
        shared.engine.between_batches(move || state.jobs.push(job));
        let capture = shared.or_stopped(captured.await.ok()).await?;
        let capture = capture.map_err(|why| Error::Machine { cause: Cause::new(&what, why) })?;
        let theirs = shared.clone();
        let file = path.clone();
        let written =
            shared.runtime().spawn_blocking(move || backup::write(&file, capture, &theirs)).await;
        let Err(error) = written.unwrap_or_else(|panic| Err(panic.into())) else { return Ok(()) };
        let is_of_machine = is_of_machine(&error);
        // A wrapped error is the view's own, which the application may want to downcast.
        let source: BoxError = match error.get_ref() {
            Some(_) => error.into_inner().expect("it was just seen"),
            None => error.into(),
        };
        let cause = Cause::new(&what, source);
        Err(if is_of_machine { Error::Machine { cause } } else { Error::Io { path, cause } })
    }

    /// Has every node compute a digest of its whole state at one position of the log. Different
    /// digests show a state machine that is not deterministic, or damaged files.
    ///
    /// The digest covers the bytes of a snapshot, in which [`encode`](crate::encode) sorts all
    /// maps and hash sets. So versions with different snapshots differ, too.
    ///
    /// # Errors
    /// As [`Node::propose`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let comparison = node.compare_states().await?;
    /// assert!(!comparison.differs() && comparison.missing.is_empty());
    /// # Ok(()) }
    /// ```
    pub async fn compare_states(&self) -> Result<Comparison, Error> {
        let shared = self.shared();
        shared.barrier().await?;
        let (number, mut answers) = shared.begin_comparison();
        let began = Instant::now();
        shared.commit(Header::Compare(number).with(FULLY_SORTED)).await?;

        let missing = shared
            .engine
            .members()
            .all()
            .map(|id| (id.0, "it has not answered".to_owned()))
            .collect();
        let mut found = Comparison { digests: BTreeMap::new(), missing };
        let own = shared.config.id;
        let timeout = shared.request_timeout;
        // On the node's runtime, because the caller's may have no timers.
        let collecting = shared.runtime().spawn(async move {
            let mut answer_timeout = std::time::Duration::MAX;
            for _ in 0..found.missing.len() {
                let Ok(Some((id, digest))) =
                    tokio::time::timeout(answer_timeout, answers.recv()).await
                else {
                    break;
                };
                // A digest of a large state can take any time. This node's own digest shows how
                // long to wait for the others.
                if id == own {
                    answer_timeout = timeout + began.elapsed() * 2;
                }
                match digest {
                    Ok(digest) => {
                        let was_missing = found.missing.remove(&id).is_some();
                        if was_missing {
                            found.digests.insert(id, digest);
                        }
                    }
                    Err(why) => _ = found.missing.insert(id, why),
                }
            }
            found
        });
        shared.or_stopped(collecting.await.ok()).await
    }
}
