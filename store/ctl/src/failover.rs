//! Sends a request again, to the next endpoint, when a member refuses it for lack of a quorum.
//!
//! Such a request was certainly not executed, so this is safe for writes, too.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep, timeout_at};

use super::target::{Connection, Endpoint, PAUSE, timed_out};

/// An attempt starts only with this much time left: one that times out leaves the outcome of a write unknown.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(250);

/// A client that knows which endpoints can take over from its member.
pub(crate) struct Client {
    pub(crate) inner: synod_client::Client,
    /// In the order of the next attempt; the current endpoint is the last.
    pub(crate) endpoints: Vec<Endpoint>,
}

impl Deref for Client {
    type Target = synod_client::Client;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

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

    /// Prepares the next attempt after the client's member has refused one. Fails if no time is left.
    pub(crate) async fn next(&mut self, client: &mut Client) -> Result<()> {
        let last_start = self.deadline - ATTEMPT_TIME_MIN.min(self.connection.timeout / 2);
        self.refusals += 1;
        let switching = async {
            if self.refusals.is_multiple_of(client.endpoints.len()) {
                sleep(PAUSE).await;
            }
            match client.endpoints.len() {
                1 => Ok(None),
                _ => self.connection.try_each(&client.endpoints, client.metadata(), &mut Vec::new()).await,
            }
        };
        match timeout_at(last_start, switching).await {
            Ok(next) if Instant::now() < last_start => {
                // If no endpoint is reachable, the old connection is tried again.
                if let Some(next) = next? {
                    *client = next;
                }
                Ok(())
            }
            _ => Err(no_quorum(&client.endpoint().to_string(), self.connection.timeout)),
        }
    }
}

/// The error of a request that was refused for lack of a quorum until the timeout.
pub(crate) fn no_quorum(endpoint: &str, timeout: Duration) -> anyhow::Error {
    timed_out(format!(
        "the member at {endpoint} has no quorum; the request was not carried out (retried for {timeout:?}). \
         Check that a majority of members is running and that they can reach each other"
    ))
}
