//! The handle of a running node.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use synod_core::{Described, ProtocolType};

use super::threads::Threads;
use crate::encoding::Format;
use crate::protocol::Raft;
use crate::running::shared::Shared;
use crate::state::machine_lock::MachineLock;
use crate::state::replies::Ticket;
use crate::{Config, DiskStateMachine, Error, ErrorKind, RequestId};

/// The pause between two attempts of [`Node::ready`]. Without a quorum, each fails at once.
const READY_PAUSE: Duration = Duration::from_millis(20);

/// A larger buffer for encoding is not kept for the next command.
const KEPT_BUFFER_BYTES: usize = 64 << 10;

/// One replica of the state machine `S`. It runs on threads of its own, so its futures work in any
/// async runtime.
///
/// Every node takes requests, and forwards them to the leader if necessary.
///
/// Clones share the node, and so do the futures of its proposals. Dropping the last of them stops
/// it, and blocks for up to 10 s until its files are closed. If the state machine is busy for
/// longer, the data directory stays locked until its batch has ended, and a start on that directory
/// fails with [`ErrorKind::Retry`]. [`Node::shutdown`] waits without a limit.
///
/// Every future may be dropped at any time. A proposal, a membership change, a snapshot or a backup
/// that has begun may still take effect.
pub struct Node<S: DiskStateMachine>(Arc<NodeInner<S>>);

struct NodeInner<S> {
    threads: Threads,
    /// `None` once `shutdown` has released the state machine. A query may call `read_stale` again,
    /// so readers lock this recursively.
    machine: RwLock<Option<Arc<MachineLock<S>>>>,
}

impl<S: DiskStateMachine> Node<S> {
    /// Starts a node that uses Raft. A `machine` in memory is only a proposal for the initial
    /// state: a new cluster takes the value of one founder, which then replaces every other value.
    ///
    /// It returns once the state machine has what this node knows to be committed. The value of an
    /// only founder is durable by then. It does not wait for a quorum; [`Node::ready`] does.
    /// Dropping the future stops the node.
    ///
    /// A start first asks its peers whether it is safe, and waits for those that stay silent:
    ///
    /// | start | waits for at most |
    /// |---|---|
    /// | a node with its data; a joiner that a member has answered; an only founder | 5 s |
    /// | founding with others; [`Config::force_new_cluster`] | 15 s |
    /// | founding with [`Config::auto_replace`] | until all founders have answered |
    ///
    /// A node that joins or replaces itself also waits until the cluster has admitted it. A forced
    /// start with a witness also waits to see whether the other member still writes.
    ///
    /// # Errors
    /// [`Error::Start`] if the configuration, the data directory or the address cannot be used, or
    /// the state machine cannot read its snapshot or its log.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let founders = [(1, "10.0.0.1:7001"), (2, "10.0.0.2:7001"), (3, "10.0.0.3:7001")];
    /// let node = Node::start(Config::new(1, "data", founders), List::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn start(config: Config, machine: S) -> Result<Node<S>, Error> {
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
    /// let config = Config::new(1, "data", [(1, "10.0.0.1:7001")]);
    /// let node = Node::start_with::<synod::protocol::MultiPaxos>(config, List::default()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn start_with<P: Described + Send + 'static>(
        config: Config,
        machine: S,
    ) -> Result<Node<S>, Error> {
        let machine = Arc::new(MachineLock::new(machine));
        let threads = Threads::start(ProtocolType::of::<P>(), config, machine.clone()).await?;
        Ok(Node(Arc::new(NodeInner { threads, machine: RwLock::new(Some(machine)) })))
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.0.threads.shared
    }

    /// Waits until this node can serve: it is a member, reaches a quorum, and its state machine has
    /// every command that was acknowledged before this call. A learner can be ready, too.
    ///
    /// # Errors
    /// [`Error::Timeout`] after the request timeout, for example while a large snapshot is
    /// installed; call it again then. [`Error::Stopped`] if the node stops.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// while node.ready().await == Err(Error::Timeout) {
    ///     println!("still catching up");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn ready(&self) -> Result<(), Error> {
        let shared = self.shared();
        let deadline = shared.deadline();
        let has_joined = || shared.engine.signals().borrow().is_published;
        let attempts = async {
            shared.while_running(|| has_joined().then_some(())).await?;
            loop {
                match shared.barrier().await {
                    Err(error @ Error::Stopped(_)) => return Err(error),
                    Err(error) if error.kind() == ErrorKind::Retry => {}
                    outcome => return outcome,
                }
                let retry_at = Instant::now() + READY_PAUSE;
                shared.while_running(|| (Instant::now() >= retry_at).then_some(())).await?;
            }
        };
        tokio::select! {
            biased;
            outcome = attempts => outcome,
            timed_out = shared.before(deadline, || None) => timed_out,
        }
    }

    /// Replicates a command, applies it, and returns its reply.
    ///
    /// The command is submitted by this call, not by the first poll; keep many in flight for
    /// throughput. It is retried through changes of the leader, and never applied twice. After a
    /// reply it is durable on a majority. The request timeout includes the wait for this node's
    /// state machine.
    ///
    /// # Cancellation
    /// Dropping the future does not withdraw the command, but the node may stop retrying it. So the
    /// command is applied once or not at all, as after [`Error::Timeout`].
    ///
    /// # Errors
    /// After [`Error::Timeout`] and [`Error::Stopped`] the command may or may not be applied; after
    /// any other it is not.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// // Both commands are in flight, and can share one write to the disk.
    /// let first = node.propose(Push(1));
    /// let second = node.propose(Push(2));
    /// println!("{} {}", first.await?, second.await?);
    /// # Ok(()) }
    /// ```
    pub fn propose(
        &self,
        command: S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        self.submit(None, &command)
    }

    /// As [`Node::propose`], but safe to repeat after any error, at any node: a command with the
    /// same `id` is applied at most once, and every attempt gets its reply. The cluster remembers
    /// the 100,000 clients that were active last.
    ///
    /// # Errors
    /// As [`Node::propose`], and [`Error::Refused`] if the client has sent a later request since.
    /// After [`Error::ReplyLost`] the command is applied.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let id = RequestId { client: 4711, sequence: 1 };
    /// let length = match node.propose_once(id, Push(1)).await {
    ///     Err(error) if error.kind() == ErrorKind::Retry => node.propose_once(id, Push(1)).await?,
    ///     outcome => outcome?,
    /// };
    /// # Ok(()) }
    /// ```
    pub fn propose_once(
        &self,
        id: RequestId,
        command: S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        self.submit(Some(id), &command)
    }

    /// Queues a command now, and returns the future of its reply.
    fn submit(
        &self,
        id: Option<RequestId>,
        command: &S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        // Boxed, because programs keep many of these futures.
        let queued = self.queue(id, command).map_err(Box::new);
        let node = self.clone();
        async move {
            let mut ticket = queued.map_err(|error| *error)?;
            if let Some(result) = poll_fn(|context| ticket.poll(context)).await {
                return result;
            }
            Err(Box::pin(node.shared().stop_error()).await)
        }
    }

    /// Encodes a command on the caller's thread, and puts it into the outbox.
    fn queue(&self, id: Option<RequestId>, command: &S::Command) -> Result<Ticket, Error> {
        thread_local! {
            static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
        }
        let refused =
            |error| Error::Refused(format!("the command does not survive encoding: {error}"));
        let mut bytes = Format::Named.append(command, BUFFER.take()).map_err(refused)?;
        // A committed command that does not decode would stop every node.
        Format::Named.command::<S::Command>(&bytes).map_err(refused)?;
        let ticket = self.shared().propose(S::feature_level(command), id, &bytes);
        if bytes.capacity() <= KEPT_BUFFER_BYTES {
            bytes.clear();
            BUFFER.set(bytes);
        }
        ticket
    }

    /// A linearizable read: `query` sees every command that any node has acknowledged before this
    /// call. It writes nothing to the log. Queries run beside each other if `S` is `Sync`. This
    /// node applies no command meanwhile, but keeps replicating.
    ///
    /// The wait for the state machine never blocks the caller's thread, but `query` runs on it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] or [`Error::Timeout`] without a quorum, and [`Error::Timeout`] if the
    /// state machine stays busy for the request timeout.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let last = node.read(|list| list.items.last().copied()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn read<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        let shared = self.shared();
        let deadline = shared.deadline();
        shared.barrier().await?;
        let mut query = Some(query);
        let mut try_query = || {
            // A state machine that has failed may have applied a part of a batch.
            if shared.is_stopping() {
                return None;
            }
            let machine = self.0.machine.try_read_recursive()?;
            machine.as_ref()?.try_read(|state| query.take().expect("it runs once")(state))
        };
        if let Some(result) = try_query() {
            self.wake_waiting_reads();
            return Ok(result);
        }
        let waiting = shared.waiting_reads.add();
        let outcome = shared.before(deadline, try_query).await;
        drop(waiting);
        self.wake_waiting_reads();
        outcome
    }

    /// Called after each query, because the queries of a machine that is not `Sync` take turns.
    fn wake_waiting_reads(&self) {
        if !self.shared().waiting_reads.is_empty() {
            self.shared().notify();
        }
    }

    /// Reads this node's state, also without a quorum. It may be arbitrarily old. It blocks while a
    /// batch is applied.
    ///
    /// # Panics
    /// If [`Node::shutdown`] has released a state machine with files. Use [`Node::try_read_stale`]
    /// where a read may run beside a shutdown.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let length = node.read_stale(|list| list.items.len());
    /// # Ok(()) }
    /// ```
    pub fn read_stale<R>(&self, query: impl FnOnce(&S) -> R) -> R {
        self.try_read_stale(query).expect("`read_stale` was called after `shutdown`")
    }

    /// As [`Node::read_stale`], with an error instead of a panic.
    ///
    /// # Errors
    /// [`Error::Stopped`] if [`Node::shutdown`] has released the state machine.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let length = node.try_read_stale(|list| list.items.len())?;
    /// # Ok(()) }
    /// ```
    pub fn try_read_stale<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        match &*self.0.machine.read_recursive() {
            Some(machine) => {
                let result = machine.read(query);
                self.wake_waiting_reads();
                Ok(result)
            }
            None => Err(Error::Stopped(self.shared().stop_reason().expect("the node has stopped"))),
        }
    }

    /// Hands over leadership if this node has it, stops the node, and waits until its data
    /// directory is closed. Calls in flight and later calls fail with [`Error::Stopped`] of the kind
    /// [`ErrorKind::Retry`], because another node can serve them.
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
    ///     Err(error) if error.kind() == ErrorKind::Removed => println!("not restarting: {error}"),
    ///     outcome => outcome?,
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn stopped(&self) -> Result<(), Error> {
        self.shared().ended().await.map_err(Error::Stopped)
    }
}

impl<S: DiskStateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Node(self.0.clone())
    }
}
