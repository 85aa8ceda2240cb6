//! Queries of the state: linearizable, stale, or repeated until a condition holds.

use std::time::Instant;

use super::handle::Node;
use crate::{DiskStateMachine, Error, Stop};

impl<S: DiskStateMachine> Node<S> {
    /// A linearizable read: `query` sees every command that any node has acknowledged before this
    /// call. It writes nothing to the log. Queries run beside each other if `S` is `Sync`. This
    /// node applies no command meanwhile, but keeps replicating.
    ///
    /// The wait for the state machine never blocks the caller's thread, but `query` runs on it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] without a quorum, [`Error::Busy`] if the state machine stays busy for
    /// the request timeout, and [`Error::Stopped`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let last = node.read(|list| list.items.last().copied()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn read<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        let deadline = self.shared().deadline();
        self.shared().barrier().await?;
        self.query(Some(deadline), query).await
    }

    /// Reads this node's state, also without a quorum and after the node has stopped. The state may
    /// be arbitrarily old, but is never half-applied.
    ///
    /// # Errors
    /// [`Error::Stopped`] if the state machine has failed in the middle of a change, holds another
    /// cluster's data, or
    /// [`Node::shutdown`] has released its files. [`Error::Busy`] as for [`Node::read`].
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// let length = node.read_stale(|list| list.items.len()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn read_stale<R>(&self, query: impl FnOnce(&S) -> R) -> Result<R, Error> {
        if let Some(foreign @ Stop::ForeignData { .. }) = self.shared().stop_reason() {
            return Err(Error::Stopped(foreign));
        }
        self.query(Some(self.shared().deadline()), query).await
    }

    /// Calls `condition` now and after each change of this node's state, until it returns a value.
    /// Use it for feeds and timers. It has no timeout.
    ///
    /// Like [`Node::read_stale`], it needs no quorum. One call may cover several commands, so a feed
    /// keeps its events in the state, and asks for those after the last one that it has seen.
    ///
    /// # Errors
    /// [`Error::Stopped`] if the node stops first.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// for seen in 0.. {
    ///     println!("{}", node.wait_for(|list| list.items.get(seen).copied()).await?);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn wait_for<R>(
        &self,
        mut condition: impl FnMut(&S) -> Option<R>,
    ) -> Result<R, Error> {
        let shared = self.shared();
        let jobs_done = || shared.state.jobs.progress().done;
        loop {
            // Counted before the query, so that a change during the query is not missed.
            let seen = jobs_done();
            if let Some(found) = self.query(None, &mut condition).await? {
                return Ok(found);
            }
            shared.while_running(|| (jobs_done() != seen).then_some(())).await?;
        }
    }

    /// Runs `query` as soon as the state machine is free, without blocking the caller's thread.
    async fn query<R>(
        &self,
        deadline: Option<Instant>,
        query: impl FnOnce(&S) -> R,
    ) -> Result<R, Error> {
        let shared = self.shared();
        let mut query = Some(query);
        let mut try_query = || self.try_query(|state| query.take().expect("it runs once")(state));
        let outcome = match try_query() {
            Some(result) => Ok(result),
            None => {
                let _waiting = shared.waiting_reads.add();
                match deadline {
                    Some(deadline) => shared.before(deadline, try_query).await,
                    None => shared.while_running(try_query).await,
                }
            }
        };
        // The queries of a state machine that is not `Sync` take turns.
        if !shared.waiting_reads.is_empty() {
            shared.notify();
        }
        outcome
    }
}
