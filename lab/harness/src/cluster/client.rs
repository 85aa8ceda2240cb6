//! A blocking gRPC client for the etcd API, with a timeout for each call. `synod test --cluster`
//! uses it to call the *members*, the servers of the cluster under test.
//!
//! It never retries. The test records each call once in the history, from which it judges the
//! cluster. A write without a response may have been executed, and a second attempt could execute
//! it twice while the history shows it once. Instead a [`Failure`] tells the caller whether the
//! request may have reached the member.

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

/// How long the connection for a stream may take to open. Unlike a call, a stream has no time limit
/// that could serve for this: it lasts until the caller ends it.
const STREAM_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a call has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// There was no connection, so the request was never sent and has no effect.
    Unreachable,
    /// The server's error message. A write may still take effect.
    Error(String),
    /// The call timed out, or the connection was lost. A write may still take effect.
    NoResponse,
}

impl Failure {
    /// Whether the server says that the lease does not exist. A failure keeps only the message, so
    /// this looks for etcd's words.
    pub(super) fn is_missing_lease(&self) -> bool {
        matches!(self, Failure::Error(message) if message.contains("lease not found"))
    }

    /// The history's name for the error, if the server has refused the revision of the request.
    pub(super) fn refused_revision(&self) -> Option<&'static str> {
        match self {
            Failure::Error(message) if message.contains("has been compacted") => Some("compacted"),
            Failure::Error(message) if message.contains("is a future revision") => Some("future"),
            _ => None,
        }
    }

    /// The server's message, if it says that the replication protocol cannot support the call at
    /// all, so that trying again is useless. Synod words that as in "protocol paxos does not give
    /// leases". The result is shown to the user, so the suffix " (gRPC code N)" is cut off.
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

/// A client for one thread.
pub(super) struct Client {
    /// The connection of the last call, kept for the next call to the same member. It is `None`
    /// after a failure, which may mean that the connection is broken.
    connection: Option<Connection>,
    /// The runtime has no threads of its own. It runs only during a call, on the caller's thread.
    runtime: Runtime,
}

impl Client {
    pub(super) fn new() -> std::io::Result<Client> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Client { connection: None, runtime })
    }

    /// Takes the kept connection if it leads to `member`, and otherwise opens a new one.
    fn connect(&mut self, member: SocketAddr, limit: Duration) -> Result<Connection, Failure> {
        if let Some(connection) = self.connection.take()
            && connection.address() == member.into()
        {
            return Ok(connection);
        }
        let no_metadata = Vec::new();
        // A timer can be created only within the runtime, hence the `async` block.
        let connecting =
            async { timeout(limit, Connection::connect(&[member], no_metadata)).await };
        match self.runtime.block_on(connecting) {
            Ok(Ok(connection)) => Ok(connection),
            // Whether connecting failed or timed out, the request has not been sent.
            Ok(Err(_)) | Err(_) => Err(Failure::Unreachable),
        }
    }

    /// Sends one request and waits for its response. Connecting and the call may each take `limit`.
    /// After a failure the connection is closed, which cancels the call on the server.
    pub(super) fn call<M: Message + Default>(
        &mut self,
        member: SocketAddr,
        method: Method,
        request: &impl Message,
        limit: Duration,
    ) -> Result<M, Failure> {
        let mut connection = self.connect(member, limit)?;
        let calling = async { timeout(limit, connection.call(method, request)).await };
        let Ok(result) = self.runtime.block_on(calling) else { return Err(Failure::NoResponse) };
        // Both kinds of failure return before the connection is put back, and so drop it.
        let response = result?;
        self.connection = Some(connection);
        Ok(response)
    }

    /// Opens a stream with `request`, and passes each response to `on_response`.
    ///
    /// `send_more` runs meanwhile, and can send further requests through its argument. The stream
    /// is closed as soon as `send_more` returns or `on_response` breaks. Unlike `call`, this does
    /// not keep the connection: the next stream usually goes to another member.
    pub(super) fn stream<R: Message, M: Message + Default>(
        &mut self,
        member: SocketAddr,
        method: Method,
        request: &R,
        send_more: impl AsyncFnOnce(mpsc::UnboundedSender<R>),
        on_response: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), Failure> {
        let mut connection = self.connect(member, STREAM_CONNECT_TIMEOUT)?;
        let (sender, mut further) = mpsc::unbounded_channel();
        self.runtime.block_on(async {
            tokio::select! {
                result = connection.converse(method, request, &mut further, on_response) => Ok(result?),
                () = send_more(sender) => Ok(()),
            }
        })
    }
}
