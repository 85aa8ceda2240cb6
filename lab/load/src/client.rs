//! A client for single calls, used by the `synod` commands.
//!
//! It never retries: after a lost connection it is unknown whether a write was executed, and only the caller can decide
//! what to do then.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::task::{Context, Poll};

use anyhow::Result;
use bytes::Bytes;
use prost::Message;
use synod_api::Method;
use tokio::sync::mpsc;

pub use crate::connection::set_keep_alive;
use crate::connection::{Connection, Pinger};
use crate::login::forget_tokens;
use crate::wire::{Received, Wants};
use crate::workload::framed;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The server's error message.
    #[error("{0}")]
    Refused(String),
    /// The connection was lost, or the response is invalid; a write may have been executed.
    #[error("{0:#}")]
    Lost(anyhow::Error),
}

/// Whether a server's message asks for a new login: the token has expired, or users have changed since it was issued,
/// or authentication was enabled after the connection was opened.
#[must_use]
pub fn is_token_refusal(message: &str) -> bool {
    ["invalid auth token", "revision of auth store is old", "user name is empty"]
        .iter()
        .any(|reason| message.contains(reason))
}

/// A connection for consecutive calls.
pub struct Client {
    connection: Connection,
}

impl Client {
    /// A client over a connection that is there.
    pub(crate) fn new(connection: Connection) -> Client {
        Client { connection }
    }

    pub(crate) fn into_connection(self) -> Connection {
        self.connection
    }

    /// The endpoint of this connection.
    #[must_use]
    pub fn endpoint(&self) -> SocketAddr {
        self.connection.endpoint
    }

    /// Sets the metadata of all further requests; names in lower case.
    pub fn set_metadata(&mut self, metadata: Vec<(String, String)>) {
        self.connection.wire.set_metadata(metadata);
    }

    /// A unary call.
    ///
    /// # Errors
    /// The reason why it failed.
    pub async fn call<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
    ) -> Result<M, CallError> {
        self.connection.wire.begin(&framed(method, request), 0, Wants::Answer);
        let mut answer = Vec::new();
        self.listen(&mut |_| None, |received| match received {
            Received::Message { .. } => ControlFlow::Continue(()),
            Received::Ended { failure, message, .. } => {
                answer = message;
                ControlFlow::Break(failure)
            }
        })
        .await?;
        M::decode(&answer[..]).map_err(|error| CallError::Lost(error.into()))
    }

    /// A streaming call, until it ends or `on` breaks.
    ///
    /// # Errors
    /// The status of a failed call.
    pub async fn stream<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
        on: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), CallError> {
        self.converse(method, request, &mut mpsc::unbounded_channel().1, on).await
    }

    /// As [`Client::stream`]; the requests in `more` are sent as they come.
    ///
    /// # Errors
    /// The status of a failed call.
    pub async fn converse<R: Message, M: Message + Default>(
        &mut self,
        method: Method,
        request: &R,
        more: &mut mpsc::UnboundedReceiver<R>,
        mut on: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), CallError> {
        self.connection.wire.begin(&framed(method, request), 0, Wants::Messages);
        let mut wrong = None;
        let mut next = |context: &mut Context<'_>| match more.poll_recv(context) {
            Poll::Ready(Some(request)) => Some(framed(method, &request).framed),
            _ => None,
        };
        self.listen(&mut next, |received| match received {
            Received::Message { message } => match M::decode(message) {
                Ok(message) => on(message).map_break(|()| None),
                Err(error) => {
                    wrong = Some(error);
                    ControlFlow::Break(None)
                }
            },
            Received::Ended { failure, .. } => ControlFlow::Break(failure),
        })
        .await?;
        wrong.map_or(Ok(()), |error| Err(CallError::Lost(error.into())))
    }

    /// Reads and writes until `on` breaks or the call ends, possibly with the server's error. `more` gives further
    /// messages to send.
    async fn listen(
        &mut self,
        more: &mut impl FnMut(&mut Context<'_>) -> Option<Bytes>,
        mut on: impl FnMut(Received<'_>) -> ControlFlow<Option<String>>,
    ) -> Result<(), CallError> {
        let connection = &mut self.connection;
        let (mut ended, mut pinger) = (None, Pinger::new());
        let lost = poll_fn(|context| -> Poll<Result<()>> {
            loop {
                while let Some(framed) = more(context) {
                    connection.wire.add(framed);
                }
                if let Err(error) = connection.poll_write(context) {
                    return Poll::Ready(Err(error));
                }
                let read = connection.poll_read(context, &mut |received| {
                    if ended.is_none()
                        && let ControlFlow::Break(how) = on(received)
                    {
                        ended = Some(how);
                    }
                });
                match read {
                    // A response received before the connection was lost is valid.
                    _ if ended.is_some() => return Poll::Ready(Ok(())),
                    Err(error) => return Poll::Ready(Err(error)),
                    Ok(true) => pinger.iter_mut().for_each(Pinger::reset),
                    Ok(false) => {
                        let Some(pinger) = &mut pinger else { return Poll::Pending };
                        if !pinger.poll(context, &mut connection.wire)? {
                            return Poll::Pending;
                        }
                    }
                }
            }
        });
        lost.await.map_err(|error| {
            // If the server was restarted, it does not know the token any more.
            forget_tokens();
            CallError::Lost(error)
        })?;
        match ended.flatten() {
            None => Ok(()),
            Some(refusal) => {
                if is_token_refusal(&refusal) {
                    forget_tokens();
                }
                Err(CallError::Refused(refusal))
            }
        }
    }
}
