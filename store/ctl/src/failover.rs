//! Retries a request at the next endpoint when a member refuses it for lack of a quorum.
//!
//! Such a request was certainly not executed, so this is safe for writes, too.

use std::time::Duration;

use anyhow::Result;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::{Client, Connection, PAUSE};
use super::errors::{explain, no_quorum, timed_out};

/// The time that must be left for a retry to start, or half of the command timeout if that is less.
/// A retry that times out would turn a certain refusal into an unknown outcome.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(250);

/// The attempts of one request, which share the command timeout.
pub(crate) struct Failover<'a> {
    connection: &'a Connection,
    pub(crate) deadline: Instant,
    refusals: usize,
}

impl<'a> Failover<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Failover<'a> {
        Failover { connection, deadline: Instant::now() + connection.timeout, refusals: 0 }
    }

    /// Moves `client` to the next reachable endpoint after its member has refused an attempt. Fails
    /// if no time is left, or if the connection is set not to wait for a quorum.
    pub(crate) async fn next(&mut self, client: &mut Client) -> Result<()> {
        if !self.connection.waits_for_quorum {
            return Err(no_quorum(&client.address().to_string(), Duration::ZERO));
        }
        let last_start = self.deadline - ATTEMPT_TIME_MIN.min(self.connection.timeout / 2);
        self.refusals += 1;
        let switching = async {
            // Pause after each round of the endpoints, to give the cluster time to regain a quorum.
            if self.refusals.is_multiple_of(client.endpoints.len()) {
                sleep(PAUSE).await;
            }
            if client.endpoints.len() == 1 {
                return Ok(None);
            }
            self.connection.try_each(&client.endpoints, client.metadata(), &mut Vec::new()).await
        };
        match timeout_at(last_start, switching).await {
            Ok(next) if Instant::now() < last_start => {
                // If no endpoint is reachable, the old connection is tried again.
                if let Some(next) = next? {
                    *client = next;
                }
                Ok(())
            }
            _ => Err(no_quorum(&client.address().to_string(), self.connection.timeout)),
        }
    }
}

impl Connection {
    /// Sends a read, or another idempotent request.
    pub(super) async fn ask<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let answer: M = self
            .call(client, method, request, "")
            .await?
            .ok_or_else(|| no_answer(client, self.timeout))?;
        self.limits.check_answer(answer.encoded_len())?;
        Ok(answer)
    }

    /// Sends a request that changes the store. If no response arrives, the error warns that the
    /// request may have been executed.
    pub(super) async fn change<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        const UNDECIDED: &str =
            "; whether it was carried out is unknown: read before you try again";
        let answer = self.call(client, method, request, UNDECIDED).await?;
        answer.ok_or_else(|| {
            timed_out(format!(
                "no answer from {} in {:?}{UNDECIDED}",
                client.address(),
                self.timeout
            ))
        })
    }

    /// Sends a request, and retries while members have no quorum. Returns `None` on a timeout.
    /// `undecided` is added to errors that leave the outcome unknown.
    async fn call<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
        undecided: &str,
    ) -> Result<Option<M>> {
        self.limits.check_request(request.encoded_len())?;
        let mut failover = Failover::new(self);
        loop {
            match tokio::time::timeout_at(failover.deadline, client.call(method, request)).await {
                Ok(Err(error)) if error.is_no_quorum() => failover.next(client).await?,
                Ok(answer) => return answer.map(Some).map_err(|error| explain(error, undecided)),
                Err(_) => return Ok(None),
            }
        }
    }

    /// Lists all members. A member that has never started has no client URLs.
    pub(super) async fn members(&self) -> Result<Vec<pb::Member>> {
        let mut client = self.connect().await?;
        // The member's local view, so that a cluster without a majority can be inspected.
        let request = pb::MemberListRequest { linearizable: false };
        let list: pb::MemberListResponse =
            self.ask(&mut client, Method::MemberList, &request).await?;
        Ok(list.members)
    }
}

/// The error of a read that has timed out.
pub(super) fn no_answer(client: &Client, limit: Duration) -> anyhow::Error {
    timed_out(format!(
        "no answer from {} in {limit:?}: the member may have no quorum; check that a majority of members is running, or raise --command-timeout",
        client.address()
    ))
}
