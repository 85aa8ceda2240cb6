//! Commands, with and without a request ID.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;

use synod_engine::entropy;

use super::handle::Node;
use crate::encoding::Format;
use crate::state::replies::Ticket;
use crate::{Cause, DiskStateMachine, Error, Refusal, RequestId};

/// A larger buffer for encoding is not kept for the next command.
const KEPT_BUFFER_BYTES: usize = 64 << 10;

impl<S: DiskStateMachine> Node<S> {
    /// Replicates a command, applies it, and returns its reply.
    ///
    /// The command is submitted by this call, not by the first poll; keep many in flight for
    /// throughput. It is retried through changes of the leader, and never applied twice. After a
    /// reply it is durable on a majority. The request timeout includes the wait for this node's
    /// state machine.
    ///
    /// # Cancellation
    /// Dropping the future does not withdraw the command, but the node may stop retrying it. So the
    /// command is applied once or not at all, as after [`Error::InDoubt`].
    ///
    /// # Errors
    /// After [`Error::InDoubt`] the command may or may not be applied; after any other it is not.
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

    /// The first [`RequestId`] of a new client. It is valid at every node.
    ///
    /// The cluster remembers the 100,000 clients that were active last. An ID counts as old as this
    /// node's state, so call this on a node that is [ready](Node::ready).
    #[must_use]
    pub fn new_client(&self) -> RequestId {
        let issued = self.shared().state.jobs.recorded_requests.load(Relaxed);
        RequestId { client: entropy(), sequence: 1, issued }
    }

    /// As [`Node::propose`], but safe to repeat after any error, at any node: a command with the
    /// same `id` is applied at most once, and every attempt gets its reply.
    ///
    /// # Errors
    /// Every temporary failure is [`Error::InDoubt`], because an earlier attempt may have been
    /// applied. [`Error::Expired`] if the cluster has forgotten the client, or the client has sent a
    /// later request. [`Error::IdReused`] if the ID belongs to another command.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let mut id = node.new_client();
    /// let length = match node.propose_once(id, Push(1)).await {
    ///     Err(Error::InDoubt { stop: None }) => node.propose_once(id, Push(1)).await?,
    ///     outcome => outcome?,
    /// };
    /// id.advance();
    /// node.propose_once(id, Push(2)).await?;
    /// # Ok(()) }
    /// ```
    pub fn propose_once(
        &self,
        id: RequestId,
        command: S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        let attempt = self.submit(Some(id), &command);
        async { attempt.await.map_err(Error::of_retry) }
    }

    /// Queues a command now, and returns the future of its reply.
    fn submit(
        &self,
        id: Option<RequestId>,
        command: &S::Command,
    ) -> impl Future<Output = Result<S::Reply, Error>> + Send + use<S> {
        // Errors are boxed, because programs keep many of these futures.
        let queued = self.queue(id, command).map_err(Box::new);
        let node = self.clone();
        async move {
            let Some(mut ticket) = queued.map_err(|error| *error)? else {
                return Err(Box::pin(node.shared().stop_error()).await);
            };
            if let Some(result) = poll_fn(|context| ticket.poll(context)).await {
                return result;
            }
            Err(Box::pin(node.shared().stop_in_flight()).await)
        }
    }

    /// Encodes a command on the caller's thread, and puts it into the outbox. Returns `None` if the
    /// node has stopped.
    fn queue(&self, id: Option<RequestId>, command: &S::Command) -> Result<Option<Ticket>, Error> {
        thread_local! {
            static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
        }
        let refused = |error| Error::Refused(Refusal::Encoding { cause: Cause::text(error) });
        // A retry must have the checksum of the first attempt, whatever the order of its hash sets.
        let format = if id.is_some() { Format::HashesSorted } else { Format::Named };
        let mut bytes = format.append(command, BUFFER.take()).map_err(refused)?;
        // A committed command that does not decode would stop every node.
        Format::Named.command::<S::Command>(&bytes).map_err(refused)?;
        let ticket = self.shared().propose(S::feature_level(command), id, &bytes);
        if bytes.capacity() <= KEPT_BUFFER_BYTES {
            bytes.clear();
            BUFFER.set(bytes);
        }
        ticket
    }
}
