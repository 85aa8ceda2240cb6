//! Opens connections, as this process's user if it has one.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use anyhow::{Context, Result, anyhow};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{Client, ServerAddress};

use crate::connection::Connection;
use crate::plan::DEADLINE;

/// The metadata that gives each call of a [`Client`] a deadline.
pub(crate) fn with_deadline() -> Vec<(String, String)> {
    vec![("grpc-timeout".to_owned(), format!("{}S", DEADLINE.as_secs()))]
}

impl Connection {
    /// Opens `count` connections to the endpoints in turn. Unreachable endpoints are skipped and
    /// recorded in `refused`.
    ///
    /// # Errors
    /// If no endpoint is reachable.
    pub(crate) async fn connect_all(
        endpoints: &[ServerAddress],
        count: usize,
        refused: &mut BTreeMap<String, u64>,
    ) -> Result<Vec<Connection>> {
        let mut alive = endpoints.to_vec();
        let mut opened = Vec::with_capacity(count);
        while opened.len() < count {
            let at = opened.len() % alive.len().max(1);
            let endpoint = *alive.get(at).context("no endpoint is given")?;
            match Connection::connect(endpoint).await {
                Ok(connection) => opened.push(connection),
                Err(error) if alive.len() == 1 => return Err(error),
                Err(error) => {
                    alive.remove(at);
                    *refused.entry(format!("{error:#}")).or_default() += 1;
                }
            }
        }
        Ok(opened)
    }
}

/// A unary call on a connection of its own.
///
/// # Errors
/// The server's message, or a timeout after a minute.
pub(crate) async fn call<M: Message + Default>(
    endpoint: ServerAddress,
    method: Method,
    request: &impl Message,
) -> Result<M> {
    let mut client = Client::connect(&[endpoint], with_deadline()).await?;
    match tokio::time::timeout(DEADLINE, client.call(method, request)).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(anyhow!("{endpoint} did not answer {} in a minute", method.name())),
    }
}

/// Reads a whole snapshot and discards it.
pub(crate) async fn snapshot(endpoint: ServerAddress) -> Result<()> {
    let mut client = Client::connect(&[endpoint], Vec::new()).await?;
    let request = pb::SnapshotRequest::default();
    Ok(client
        .stream(Method::Snapshot, &request, |_: pb::SnapshotResponse| ControlFlow::Continue(()))
        .await?)
}
