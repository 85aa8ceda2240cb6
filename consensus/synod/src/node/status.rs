//! The status of a node, its changes, and tasks that follow its leadership.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream, FusedStream, Stream, StreamExt};
use synod_core::NodeId;
use synod_node::WitnessState;

use super::handle::Node;
use crate::running::shared::Shared;
use crate::state::version::Version;
use crate::{BoxError, DiskStateMachine};

/// A node's view of the cluster, which may be out of date.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// This node.
    pub id: u64,
    /// The leader, if this node knows one.
    pub leader: Option<u64>,
    /// The term, which grows with each election.
    pub term: u64,
    /// The position in the log up to which this node has applied commands.
    pub applied: u64,
    /// The members, by ascending ID.
    pub members: Vec<Member>,
    /// The highest [feature level](crate::StateMachine::feature_level) that all members know.
    pub feature_level: u64,
    /// The [witness](crate::Config::witness), if there is one.
    pub witness: Option<WitnessStatus>,
    /// Why this node has stopped, if it has. It then knows no leader.
    pub stopped: Option<String>,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// Its ID.
    pub id: u64,
    /// Its `host:port`.
    pub address: String,
    /// Whether it receives the log without a vote.
    pub is_learner: bool,
}

/// A member's view of its witness.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct WitnessStatus {
    /// Whether either member could continue without the other now.
    pub can_lose_member: bool,
    /// The only member that may decide alone. It may have the only copy of new commands.
    pub holder: Option<u64>,
    /// Whether this member's last request to the witness has succeeded.
    pub is_reachable: bool,
    /// One line for operators, with the reason if the witness is not in use.
    pub summary: String,
}

/// The stream of [`Node::status_changes`]. It does not keep the node running.
#[must_use]
pub struct StatusChanges(stream::Fuse<BoxStream<'static, Status>>);

impl StatusChanges {
    /// Waits for the next status; `None` after the one that says why the node has stopped.
    pub async fn next(&mut self) -> Option<Status> {
        self.0.next().await
    }
}

impl std::fmt::Debug for StatusChanges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StatusChanges").finish_non_exhaustive()
    }
}

impl FusedStream for StatusChanges {
    fn is_terminated(&self) -> bool {
        self.0.is_terminated()
    }
}

impl Stream for StatusChanges {
    type Item = Status;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Status>> {
        self.0.poll_next_unpin(context)
    }
}

fn status_of(shared: &Shared) -> Status {
    let engine = &shared.engine;
    let stopped = shared.stop_reason().map(|stop| stop.to_string());
    let status = engine.status();
    let members = engine.members();
    let progress = shared.state.jobs.progress();
    let member = |id: NodeId| Member {
        id: id.0,
        address: engine
            .addresses(id)
            .first()
            .map(|address| address.authority())
            .unwrap_or_default(),
        is_learner: members.learners.contains(&id),
    };
    let feature_level = shared
        .state
        .members
        .lock()
        .values()
        .filter_map(Version::of)
        .map(|version| version.level)
        .min();
    let summary = engine.describe_witness(|id| format!("member {}", id.0));
    let witness = summary.map(|summary| WitnessStatus {
        can_lose_member: status.witness.can_lose_member && !progress.is_closed,
        holder: match status.witness.state {
            WitnessState::Alone(holder) => Some(holder.0),
            _ => None,
        },
        is_reachable: status.witness.is_reachable,
        summary,
    });
    // The engine's status is no longer updated once the node stops.
    let leader = if progress.is_closed { None } else { status.leader };
    Status {
        id: shared.config.id,
        leader: leader.map(|leader| leader.0),
        term: status.term,
        applied: progress.applied,
        members: members.all().map(member).collect(),
        feature_level: feature_level.unwrap_or(0),
        witness,
        stopped,
    }
}

impl<S: DiskStateMachine> Node<S> {
    /// This node's view of the cluster.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let status = node.status();
    /// let is_leader = status.leader == Some(status.id);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn status(&self) -> Status {
        status_of(self.shared())
    }

    /// The present status, and then each that differs from the one before. A slow reader gets only
    /// the newest.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let mut changes = node.status_changes();
    /// while let Some(status) = changes.next().await {
    ///     println!("leader: {:?}", status.leader);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn status_changes(&self) -> StatusChanges {
        let changes =
            stream::unfold((self.shared().clone(), None::<Status>), |(shared, last)| async move {
                if last.as_ref().is_some_and(|last| last.stopped.is_some()) {
                    return None;
                }
                let changed_status = || {
                    let status = status_of(&shared);
                    (last.as_ref() != Some(&status)).then_some(status)
                };
                let status = shared.until(changed_status).await;
                Some((status.clone(), (shared, Some(status))))
            });
        StatusChanges(changes.boxed().fuse())
    }

    /// Runs `task` each time that this node becomes the leader and has applied all earlier
    /// commands, and drops it when that leadership ends. Returns when the node has stopped.
    ///
    /// A leader that is cut off learns it late, so two tasks may overlap. Their argument is the
    /// term, which is higher for the later leader: use it as a fencing token. Basic Paxos has no
    /// leader.
    ///
    /// # Errors
    /// The task's error, if it fails while this node still leads. The node keeps running then, so
    /// call this again, or shut the node down. Otherwise as [`Node::stopped`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let node = &node;
    /// let task = async |term| {
    ///     node.propose(Push(term)).await?;
    ///     Ok(())
    /// };
    /// node.while_leader(task).await?;
    /// # Ok(()) }
    /// ```
    pub async fn while_leader<F: Future<Output = Result<(), BoxError>>>(
        &self,
        mut task: impl FnMut(u64) -> F,
    ) -> Result<(), BoxError> {
        let shared = self.shared();
        let leadership = || {
            let status = shared.engine.status();
            let leads = status.leader == Some(NodeId(shared.config.id)) && !status.is_isolated;
            (leads && !shared.is_stopping()).then_some(status.term)
        };
        // Waits for the next term in which this node is the leader. The wait yields `None` if the
        // node stops.
        while let Some(term) = shared
            .until(|| if shared.is_stopping() { Some(None) } else { leadership().map(Some) })
            .await
        {
            let work = async {
                if shared.barrier().await.is_ok() {
                    task(term).await?;
                    // A task that has returned must not start again in the same term.
                    std::future::pending::<()>().await;
                }
                Ok::<_, BoxError>(())
            };
            tokio::select! {
                biased;
                () = shared.until(|| (leadership() != Some(term)).then_some(())) => {}
                // The end of the leadership may have caused the error.
                outcome = work => if leadership() == Some(term) { outcome? },
            }
        }
        Ok(self.stopped().await?)
    }
}

impl<S: DiskStateMachine> std::fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Node").field(&self.status()).finish()
    }
}
