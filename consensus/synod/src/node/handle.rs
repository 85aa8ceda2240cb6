//! The handle of a running node.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_core::{Described, ProtocolType};

use super::threads::Threads;
use crate::encoding::Format;
use crate::protocol::Raft;
use crate::running::shared::Shared;
use crate::state::machine_lock::MachineLock;
use crate::state::replies::Ticket;
use crate::{Config, DiskStateMachine, Error, RequestId};

/// How often a read waits asynchronously for the applier's current job, before it blocks its thread
/// on the state machine's lock.
const READ_ATTEMPTS: usize = 3;

/// A larger buffer for encoding is not kept for the next command.
const KEPT_BUFFER_BYTES: usize = 64 << 10;

/// One replica of the state machine `S`. It runs on threads of its own, so its futures work in any
/// async runtime.
///
/// Clones share the node, and so do the futures of its proposals. Dropping the last of them stops
/// it, and waits until its files are closed. Every node takes requests, and forwards them to the
/// leader if necessary.
pub struct Node<S: DiskStateMachine>(Arc<NodeInner<S>>);

struct NodeInner<S> {
    threads: Threads,
    machine: Arc<MachineLock<S>>,
}

impl<S: DiskStateMachine> Node<S> {
    /// Starts a node that uses Raft. `machine` is the initial state, which must be the same on all
    /// nodes.
    ///
    /// It returns once the state machine has what this node knows to be committed,
    /// and does not wait for the other nodes.
    ///
    /// # Errors
    /// [`Error::Start`] if the configuration, the data directory or the address cannot be used, or
    /// the state machine cannot read its snapshot or its log.
    pub async fn start(config: Config, machine: S) -> Result<Node<S>, Error> {
        Node::start_with::<Raft>(config, machine).await
    }

    /// As [`Node::start`], with another [protocol](crate::protocol). All nodes of a cluster use the
    /// same one.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with<P: Described + Send + 'static>(
        config: Config,
        machine: S,
    ) -> Result<Node<S>, Error> {
        let machine = Arc::new(MachineLock::new(machine));
        let threads = Threads::start(ProtocolType::of::<P>(), config, machine.clone()).await?;
        Ok(Node(Arc::new(NodeInner { threads, machine })))
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.0.threads.shared
    }

    /// Replicates a command, applies it, and returns its reply.
    ///
    /// The command is submitted by this call, not by the first poll; keep many in flight for
    /// throughput. It is retried through changes of the leader, and never applied twice. After a
    /// reply it is durable on a majority. The request timeout ends when it is committed: a slow
    /// state machine only delays the reply.
    ///
    /// # Errors
    /// After [`Error::Timeout`] and [`Error::Stopped`] the command may or may not be applied; after
    /// any other it is not.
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
    /// # Errors
    /// [`Error::Unavailable`] or [`Error::Timeout`] without a quorum.
    pub async fn read<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        let shared = self.shared();
        shared.barrier().await?;
        // Waiting for the lock would block a thread of the caller's runtime, so first wait
        // asynchronously for the applier's current job.
        for _ in 0..READ_ATTEMPTS {
            let next = shared.state.jobs.progress().done + 1;
            if self.0.machine.has_writer() {
                shared.has_waiting_reader.store(true, Relaxed);
                shared.jobs_done(next).await?;
            }
        }
        Ok(self.read_stale(query))
    }

    /// Reads this node's state, also without a quorum. It may be arbitrarily old. It blocks while a
    /// batch is applied.
    pub fn read_stale<R>(&self, query: impl FnOnce(&S) -> R) -> R {
        self.0.machine.read(query)
    }

    /// Hands over leadership if this node has it, stops the node, and waits until its data
    /// directory is closed.
    ///
    /// # Errors
    /// As [`Node::stopped`].
    pub async fn shutdown(&self) -> Result<(), Error> {
        // Without a successor the others hold an election.
        let _ = self.shared().engine.hand_over().await;
        self.shared().engine.stop();
        self.stopped().await
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    /// [`Error::Stopped`] if it was removed or is on another history than its cluster, its disk has
    /// failed, or the state machine has failed.
    pub async fn stopped(&self) -> Result<(), Error> {
        self.shared().ended().await.map_err(Error::Stopped)
    }
}

impl<S: DiskStateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Node(self.0.clone())
    }
}
