//! A blocking gRPC client with a timeout for each call. It never retries, because a write may have
//! been executed.

use std::fmt;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::time::Duration;

use prost::Message;
use synod_api::Method;
use synod_client::{CallError, Client as Connection};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The request was never sent.
    Unreachable,
    /// The server's error message. A write may still take effect.
    Error(String),
    /// The call timed out, or the connection was lost.
    NoResponse,
}

impl Failure {
    /// Whether the server says that the lease does not exist.
    pub(super) fn is_missing_lease(&self) -> bool {
        matches!(self, Failure::Error(message) if message.contains("lease not found"))
    }

    /// The server's message, if it says that its protocol does not support the call at all.
    pub(super) fn unsupported(&self) -> Option<&str> {
        match self {
            Failure::Error(message) if message.contains("does not give") => {
                Some(message.split(" (gRPC code").next().unwrap_or(message))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Failure::Unreachable => "connection refused",
            Failure::Error(message) => message,
            Failure::NoResponse => "no response",
        })
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        match error {
            CallError::Refused(message) => Failure::Error(message),
            CallError::Lost(_) => Failure::NoResponse,
        }
    }
}

/// A client with a connection to the member that it called last.
pub(super) struct Client {
    connection: Option<Connection>,
    runtime: Runtime,
}

impl Client {
    pub(super) fn new() -> std::io::Result<Client> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Client { connection: None, runtime })
    }

    fn connect(&mut self, member: SocketAddr, limit: Duration) -> Result<Connection, Failure> {
        if let Some(connection) =
            self.connection.take().filter(|open| open.address() == member.into())
        {
            return Ok(connection);
        }
        let connecting = async { timeout(limit, Connection::connect(&[member], Vec::new())).await };
        self.runtime.block_on(connecting).ok().and_then(Result::ok).ok_or(Failure::Unreachable)
    }

    /// A unary call. After a failure the connection is closed, which cancels the call on the
    /// server.
    pub(super) fn call<M: Message + Default>(
        &mut self,
        member: SocketAddr,
        method: Method,
        request: &impl Message,
        limit: Duration,
    ) -> Result<M, Failure> {
        let mut connection = self.connect(member, limit)?;
        let response =
            self.runtime.block_on(async { timeout(limit, connection.call(method, request)).await });
        let response = response.map_err(|_| Failure::NoResponse)??;
        self.connection = Some(connection);
        Ok(response)
    }

    /// A streaming call, until `on_response` breaks or `until` completes. `until` can send further
    /// requests.
    pub(super) fn stream<R: Message, M: Message + Default>(
        &mut self,
        member: SocketAddr,
        method: Method,
        request: &R,
        until: impl AsyncFnOnce(mpsc::UnboundedSender<R>),
        on_response: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), Failure> {
        let mut connection = self.connect(member, Duration::from_secs(1))?;
        let (sender, mut further) = mpsc::unbounded_channel();
        self.runtime.block_on(async {
            tokio::select! {
                result = connection.converse(method, request, &mut further, on_response) => Ok(result?),
                () = until(sender) => Ok(()),
            }
        })
    }
}
