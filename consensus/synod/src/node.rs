//! The handle of a running node.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;
use synod_core::{Described, NodeId};
use tokio::sync::{oneshot, watch};

use crate::engine::{self, Edit, Engine, Failure, Guard, MemberChange, PAYLOAD_BYTES_MAX, Stop};
use crate::protocol::Raft;
use crate::replicated::{Applied, Replicated, State};
use crate::start::{self, Writer};
use crate::{Config, Error, RequestId, StateMachine};

/// One replica of the state machine `S`. It runs on threads of its own, so its futures work in any async runtime.
///
/// Clones share the node, which stops when the last one is dropped. Every node takes requests, and forwards them to the
/// leader if necessary.
pub struct Node<S: StateMachine>(Arc<Running<S>>);

struct Running<S: StateMachine> {
    config: Config,
    engine: Engine<Writer<S>>,
    state: Arc<Mutex<State<S>>>,
    ended: Ended,
}

/// How the node's thread has ended, once it has; an error is the reason of a failure.
#[derive(Clone)]
struct Ended(watch::Receiver<Option<Result<(), String>>>);

/// A node's view of the cluster, which may be out of date.
#[derive(Clone, Debug, PartialEq, Eq)]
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
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its ID.
    pub id: u64,
    /// Its `host:port`.
    pub address: String,
    /// Whether it receives the log without a vote.
    pub is_learner: bool,
}

impl<S: StateMachine> Node<S> {
    /// Starts a node that uses Raft. `machine` is the initial state, which must be the same on all nodes.
    ///
    /// It returns once the data directory is open, and does not wait for the other nodes.
    ///
    /// # Errors
    /// [`Error::Start`] if the configuration, the data directory or the address cannot be used.
    pub async fn start(config: Config, machine: S) -> Result<Node<S>, Error> {
        Node::start_with::<Raft>(config, machine).await
    }

    /// As [`Node::start`], with another [protocol](crate::protocol). All nodes of a cluster use the same one.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with<P: Described + Send + 'static>(
        config: Config,
        machine: S,
    ) -> Result<Node<S>, Error> {
        let (engine, machine) = (Engine::new(), Replicated::new(machine));
        let ((opened, is_open), (end, ended)) = (oneshot::channel(), watch::channel(None));
        let running = Running {
            config: config.clone(),
            engine: engine.clone(),
            state: machine.0.clone(),
            ended: Ended(ended),
        };
        let node = Node(Arc::new(running));
        let thread = std::thread::Builder::new().name(format!("synod-{}", config.id));
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.map_err(|error| error.to_string())?.block_on(async {
                let event_loop = start::open::<P, S>(&config, &engine, machine).await;
                // The caller may have dropped its future; the engine has then been told to stop.
                let _ = opened.send(event_loop.as_ref().map(|_| ()).map_err(Error::clone));
                let event_loop = event_loop.map_err(|error| error.to_string())?;
                // As a task, so that it takes turns with the connections.
                match tokio::spawn(event_loop).await {
                    Ok(Err(engine::Error::Stop(Stop::Excluded(why)))) => Err(start::with_remedy(why)),
                    Ok(ended) => ended.map_err(|error| error.to_string()),
                    Err(panic) => Err(panic.to_string()),
                }
            })
        };
        let guarded = move || {
            let outcome =
                catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("its thread panicked".to_owned()));
            end.send_replace(Some(outcome));
        };
        thread.spawn(guarded).map_err(Error::start)?;
        match is_open.await {
            Ok(Ok(())) => Ok(node),
            failed => {
                // The data directory is unlocked when the thread has ended.
                let reason = node.0.ended.clone().wait().await.err().unwrap_or_default();
                Err(failed.ok().and_then(Result::err).unwrap_or(Error::Start(reason)))
            }
        }
    }

    /// Replicates a command, applies it, and returns its reply.
    ///
    /// The command is submitted by this call, not by the first poll; keep many in flight for throughput. It is retried
    /// through changes of the leader, and never applied twice. After a reply it is durable on a majority.
    ///
    /// # Errors
    /// After [`Error::Timeout`] and [`Error::Stopped`] the command may or may not be applied; after any other it is not.
    pub fn propose(
        &self,
        command: S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        self.submit(None, &command)
    }

    /// As [`Node::propose`], but safe to repeat after any error, at any node: a command with the same `id` is applied at
    /// most once, and every attempt gets its reply. The cluster remembers the 100,000 clients that were active last.
    ///
    /// # Errors
    /// As [`Node::propose`], and [`Error::Refused`] if the client has sent a later request since.
    pub fn propose_once(
        &self,
        id: RequestId,
        command: S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        self.submit(Some(id), &command)
    }

    fn submit(
        &self,
        id: Option<RequestId>,
        command: &S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        let (writer, written) = oneshot::channel();
        let submitted = match Replicated::<S>::payload(id, command) {
            Err(error) => Err(Error::Refused(format!("the command does not survive encoding: {error}"))),
            Ok(payload) if payload.len() > PAYLOAD_BYTES_MAX => Err(Error::Refused(format!(
                "the command has {} bytes; at most {PAYLOAD_BYTES_MAX} are allowed",
                payload.len()
            ))),
            Ok(payload) => {
                // A stopped engine drops the writer.
                let _ = self.0.engine.propose(payload, writer);
                Ok(())
            }
        };
        let running = self.0.clone();
        async move {
            submitted?;
            match written.await.unwrap_or(Err(Failure::Stopped)) {
                Ok(Applied::Reply(reply)) => Ok(reply),
                Ok(_) => Err(Error::Refused("this client has sent a later request since".to_owned())),
                Err(failure) => Err(Box::pin(running.explain(failure)).await),
            }
        }
    }

    /// A linearizable read: `query` sees every command that any node has acknowledged before this call. It writes
    /// nothing to the log. The node applies no command while `query` runs, so it should be short.
    ///
    /// # Errors
    /// [`Error::Unavailable`] or [`Error::Timeout`] without a quorum.
    pub async fn read<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        self.0.checked(self.0.engine.barrier().await).await?;
        Ok(self.read_stale(query))
    }

    /// Reads this node's state at once, also without a quorum. It may be arbitrarily old, especially after a start.
    pub fn read_stale<R>(&self, query: impl FnOnce(&S) -> R) -> R {
        query(&self.0.state.lock().machine)
    }

    /// This node's view of the cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let engine = &self.0.engine;
        let (status, members) = (engine.status(), engine.members());
        let member = |id: NodeId| Member {
            id: id.0,
            address: engine.addresses(id).first().map(|address| address.authority()).unwrap_or_default(),
            is_learner: members.learners.contains(&id),
        };
        Status {
            id: self.0.config.id,
            leader: status.leader.map(|leader| leader.0),
            term: status.term,
            applied: status.applied,
            members: members.all().map(member).collect(),
        }
    }

    /// Adds a node with a new ID at `host:port`, without a vote. Start it with [`Config::join_as`], then
    /// [promote](Node::promote) it.
    ///
    /// # Errors
    /// [`Error::Refused`] if the ID was removed, or the ID or the address belongs to another member.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<(), Error> {
        let url = self.0.config.url(address).map_err(Error::Refused)?;
        let is_taken = self.0.engine.members().contains(NodeId(id))
            && self.0.engine.addresses(NodeId(id)) != [url.clone()];
        if id == 0 || is_taken {
            return Err(Error::Refused(format!(
                "the ID {id} is zero, or belongs to a member at another address"
            )));
        }
        // A learner does not change the quorum.
        self.change(
            Edit::Add { id: NodeId(id), peer_urls: vec![url.to_string()], is_learner: true },
            Guard::None,
        )
        .await
    }

    /// Gives a learner a vote.
    ///
    /// # Errors
    /// [`Error::Refused`] until it has caught up.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Promote(NodeId(id)), Guard::Quorum).await
    }

    /// Removes a member permanently; it stops when it learns of that.
    ///
    /// # Errors
    /// [`Error::Refused`] if no quorum of connected members would remain.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.change(Edit::Remove(NodeId(id)), Guard::Quorum).await
    }

    async fn change(&self, edit: Edit, guard: Guard) -> Result<(), Error> {
        let change = MemberChange { edit, guard, learners_max: usize::MAX, is_repeat: false };
        self.0.checked(self.0.engine.change_members(change).await).await
    }

    /// Hands over leadership if this node has it, stops the node, and waits until its data directory is closed.
    ///
    /// # Errors
    /// As [`Node::stopped`].
    pub async fn shutdown(&self) -> Result<(), Error> {
        // Without a successor the others hold an election.
        let _ = self.0.engine.hand_over().await;
        self.0.engine.stop();
        self.stopped().await
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    /// [`Error::Stopped`] if it was removed or is on another history than its cluster, its disk has failed, or
    /// the state machine has panicked.
    pub async fn stopped(&self) -> Result<(), Error> {
        self.0.ended.clone().wait().await.map_err(Error::Stopped)
    }
}

impl<S: StateMachine> Running<S> {
    async fn checked(&self, outcome: Result<(), Failure>) -> Result<(), Error> {
        match outcome {
            Ok(()) => Ok(()),
            Err(failure) => Err(self.explain(failure).await),
        }
    }

    async fn explain(&self, failure: Failure) -> Error {
        match Error::of(failure) {
            Some(error) => error,
            None => {
                Error::Stopped(self.ended.clone().wait().await.err().unwrap_or("it was shut down".to_owned()))
            }
        }
    }
}

impl Ended {
    async fn wait(mut self) -> Result<(), String> {
        let ended = self.0.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone());
        ended.unwrap_or_else(|| Err("its thread has exited".to_owned()))
    }
}

impl<S: StateMachine> Drop for Running<S> {
    fn drop(&mut self) {
        self.engine.stop();
    }
}

impl<S: StateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Node(self.0.clone())
    }
}

impl<S: StateMachine> std::fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Node").field(&self.status()).finish()
    }
}
