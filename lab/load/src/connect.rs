//! Opens connections, in the name of this process's user if it has one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use crate::client::{CallError, Client};
use crate::connection::Connection;
use crate::login;

/// How long [`call`] waits for an answer.
const CALL_MAX: Duration = Duration::from_secs(60);

impl Connection {
    /// Opens a connection, and authenticates it.
    pub(crate) async fn connect(endpoint: SocketAddr) -> Result<Connection> {
        log_in(Connection::open(endpoint).await?).await
    }

    /// Opens `count` connections to the endpoints in turn. Unreachable endpoints are skipped and recorded in `refused`.
    ///
    /// # Errors
    /// If no endpoint is reachable.
    pub(crate) async fn connect_all(
        endpoints: &[SocketAddr],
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

/// Authenticates a new connection, if there is a user.
///
/// # Errors
/// [`CallError`] if the server refuses the user.
async fn log_in(connection: Connection) -> Result<Connection> {
    let endpoint = connection.endpoint;
    let Some(login) = login::at(endpoint) else { return Ok(connection) };
    let mut client = Client::new(connection);
    let token = match login.token {
        Some(token) => token,
        None => match client.call::<pb::AuthenticateResponse>(Method::Authenticate, &login.request).await {
            Ok(answer) => {
                login::keep_token(endpoint, answer.token.clone());
                answer.token
            }
            // Then the cluster does not ask for users, and the command works without one, as with etcdctl.
            Err(CallError::Refused(words)) if words.contains("authentication is not enabled") => {
                return Ok(client.into_connection());
            }
            Err(error) => return Err(error.into()),
        },
    };
    let mut connection = client.into_connection();
    connection.wire.set_token(token);
    Ok(connection)
}

impl Client {
    /// Connects to the first reachable endpoint; all requests carry `metadata`.
    ///
    /// # Errors
    /// If no endpoint is reachable.
    pub async fn connect(endpoints: &[SocketAddr], metadata: Vec<(String, String)>) -> Result<Client> {
        let mut last = None;
        for endpoint in endpoints {
            match Connection::connect(*endpoint).await {
                Ok(mut connection) => {
                    connection.wire.set_metadata(metadata);
                    return Ok(Client::new(connection));
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow!("no endpoint is given")))
    }
}

/// A unary call on a connection of its own.
///
/// # Errors
/// The server's message, or a timeout after a minute.
pub(crate) async fn call<M: Message + Default>(
    endpoint: SocketAddr,
    method: Method,
    request: &impl Message,
) -> Result<M> {
    let mut client = Client::connect(&[endpoint], Vec::new()).await?;
    match tokio::time::timeout(CALL_MAX, client.call(method, request)).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(anyhow!("{endpoint} did not answer {} in a minute", method.name())),
    }
}
