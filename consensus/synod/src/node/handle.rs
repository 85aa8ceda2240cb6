//! The handle of a running node.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use synod_core::{Described, ProtocolType};

use super::threads::Threads;
use crate::protocol::Raft;
use crate::running::shared::Shared;
use crate::state::machine_lock::MachineLock;
use crate::{Config, DiskStateMachine, Error, StartError, Stop};

/// The pause between two attempts of [`Node::ready`]. Without a quorum, each fails at once.
const READY_PAUSE: Duration = Duration::from_millis(20);

/// One replica of the state machine `S`. It runs on threads of its own, so its futures work in any
/// async runtime.
///
/// Every node takes requests, and forwards them to the leader if necessary.
///
/// Clones share the node, and so do the futures of its proposals. Dropping the last of them stops
/// it, and blocks for up to 10 s until its files are closed. If the state machine is busy for
/// longer, the data directory stays locked until its batch has ended, and a start on that directory
/// fails with [`StartError::Locked`]. [`Node::shutdown`] waits without a limit.
///
/// Every future may be dropped at any time. A proposal, a membership change, a snapshot or a backup
/// that has begun may still take effect.
pub struct Node<S: DiskStateMachine>(Arc<NodeInner<S>>);

struct NodeInner<S> {
    threads: Threads,
    /// `None` once `shutdown` has released the state machine.
    machine: RwLock<Option<Arc<MachineLock<S>>>>,
}

impl<S: DiskStateMachine> Node<S> {
    /// Starts a node that uses Raft. With [`Config::create_new`], `machine` is the cluster's
    /// initial state. Any other new node must start with `Default::default()`, or with empty files.
    /// At a restart, the stored state replaces a `machine` in memory.
    ///
    /// It returns once the state machine has what this node knows to be committed. The initial
    /// state is on this node's disk by then. It does not wait for a quorum; [`Node::ready`] does.
    /// Dropping the future stops the node.
    ///
    /// A start first asks its peers whether it is safe, and waits for those that stay silent:
    ///
    /// | start | waits for at most |
    /// |---|---|
    /// | a node with its data; a joiner that a member has answered; an only founder | 5 s |
    /// | creating a cluster with other founders; [`Config::force_new_cluster`] | 15 s |
    /// | a founder without data and without `create_new` | 60 s for a running member; then it fails |
    /// | the same with [`Config::auto_replace`] | until all founders have answered |
    ///
    /// A node that joins or replaces itself also waits until the cluster has admitted it. A forced
    /// start with a witness also waits to see whether the other member still writes.
    ///
    /// # Errors
    /// If the configuration, the data directory or the address cannot be used, or
    /// the state machine cannot read its snapshot or its log.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let founders = [(1, "10.0.0.1:7001"), (2, "10.0.0.2:7001"), (3, "10.0.0.3:7001")];
    /// let config = Config::new(1, "data", founders).tls("node.pem", "node.key", "ca.pem");
    /// let is_first_start = std::env::args().any(|argument| argument == "--create");
    /// let node = Node::start(config.create_new(is_first_start), List::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn start(config: Config, machine: S) -> Result<Node<S>, StartError> {
        Node::start_with::<Raft>(config, machine).await
    }

    /// As [`Node::start`], with another [protocol](crate::protocol). All nodes of a cluster use the
    /// same one.
    ///
    /// # Errors
    /// As [`Node::start`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let config = Config::new(1, "data", [(1, "127.0.0.1:7001")]);
    /// let node = Node::start_with::<synod::protocol::MultiPaxos>(config, List::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn start_with<P: Described + Send + 'static>(
        config: Config,
        machine: S,
    ) -> Result<Node<S>, StartError> {
        let machine = Arc::new(MachineLock::new(machine));
        let threads = Threads::start(ProtocolType::of::<P>(), config, machine.clone()).await?;
        Ok(Node(Arc::new(NodeInner { threads, machine: RwLock::new(Some(machine)) })))
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.0.threads.shared
    }

    /// Runs `query`, unless the state machine is locked, half-changed or released.
    pub(super) fn try_query<R>(&self, query: impl FnOnce(&S) -> R) -> Option<R> {
        self.0.machine.try_read()?.as_ref()?.try_read(query)
    }

    /// Waits until this node can serve: it is a member, reaches a quorum, and its state machine has
    /// every command that was acknowledged before this call. A learner can be ready, too.
    ///
    /// # Errors
    /// [`Error::Unavailable`] after the request timeout, for example while a large snapshot is
    /// installed; call it again then. [`Error::Stopped`] if the node stops.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// while node.ready().await == Err(Error::Unavailable) {
    ///     println!("still catching up");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn ready(&self) -> Result<(), Error> {
        let shared = self.shared();
        let has_joined = || shared.engine.signals().borrow().is_published;
        let attempts = async {
            shared.while_running(|| has_joined().then_some(())).await?;
            loop {
                match shared.barrier().await {
                    Err(Error::Unavailable | Error::Busy) => shared.pause(READY_PAUSE).await?,
                    outcome => return outcome,
                }
            }
        };
        tokio::select! {
            biased;
            outcome = attempts => outcome,
            paused = shared.pause(shared.request_timeout) => paused.and(Err(Error::Unavailable)),
        }
    }

    /// Hands over leadership if this node has it, stops the node, and waits until its data
    /// directory is closed. Commands in flight fail with [`Error::InDoubt`], and later calls with
    /// [`Error::Stopped`].
    ///
    /// It then drops a state machine with files, even if the node has failed or has other handles,
    /// so you can open the database again. A state in memory stays readable.
    ///
    /// With a witness, it first [waits](crate::Config::witness_stop_timeout) until the other member
    /// can continue alone.
    ///
    /// # Errors
    /// As [`Node::stopped`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// tokio::signal::ctrl_c().await?;
    /// node.shutdown().await?;
    /// # Ok(()) }
    /// ```
    pub async fn shutdown(&self) -> Result<(), Error> {
        let config = &self.shared().config;
        let me = synod_core::NodeId(config.id);
        let engine = self.shared().engine.clone();
        let patience = config.witness.stop_timeout();
        // The wait needs Tokio's timers, which the caller may lack. It fails if the node has
        // stopped.
        let wait = async move { engine.await_peer_before_stop(me, patience).await };
        let _ = self.shared().runtime().spawn(wait).await;
        // Without a successor the others hold an election.
        let _ = self.shared().engine.hand_over().await;
        self.shared().engine.stop();
        let outcome = self.stopped().await;
        if !S::IS_IN_MEMORY {
            // The threads have ended, so this is the last reference. The lock waits for queries.
            *self.0.machine.write() = None;
        }
        outcome
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    /// [`Error::Stopped`] if it was removed or is on another history than its cluster, its disk has
    /// failed, or the state machine has failed.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// match node.stopped().await {
    ///     Err(Error::Stopped(Stop::Removed)) => println!("removed; not restarting"),
    ///     outcome => outcome?,
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn stopped(&self) -> Result<(), Error> {
        match self.shared().ended().await {
            Stop::ShutDown => Ok(()),
            stop => Err(Error::Stopped(stop)),
        }
    }
}

impl<S: DiskStateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Node(self.0.clone())
    }
}
