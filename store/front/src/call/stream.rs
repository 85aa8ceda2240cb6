//! The inbox and outbox of a streaming call, over any transport.
//!
//! A handler takes requests from an [`Inbox`] and puts responses into an [`Outbox`]. The response's
//! body polls the handler and drains the outbox, so the outbox needs no waker: a handler that waits
//! for space is polled again once there is some.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::completions::ConnectionCall;
use super::payload::Payload;
use crate::call::record::Record;
use crate::status::{self, Code, Status};

/// A running streaming call; its result is the status of the stream.
pub type Handler = Pin<Box<dyn Future<Output = Result<(), Status>> + Send>>;

/// Makes a handler fail with DEADLINE_EXCEEDED after the client's timeout, if it has set one.
pub(crate) fn with_timeout(handler: Handler, timeout: Option<Duration>) -> Handler {
    let Some(timeout) = timeout else { return handler };
    Box::pin(async move {
        let result = tokio::time::timeout(timeout, handler).await;
        result.unwrap_or_else(|_| Err(status::deadline_exceeded()))
    })
}

/// Responses in a stream's outbox; the handler waits for space.
const WAITING_MAX: usize = 4;

/// The queue of a handler's responses.
#[derive(Clone, Default)]
pub struct Outbox {
    waiting: Arc<Mutex<VecDeque<Payload>>>,
    /// The call's HTTP/2 connection and stream, if that connection can fetch watch events itself.
    pub connection: Option<ConnectionCall>,
}

impl Outbox {
    /// An outbox for a call whose connection may read watch events itself.
    #[must_use]
    pub fn with_connection(connection: Option<ConnectionCall>) -> Outbox {
        Outbox { waiting: Arc::default(), connection }
    }

    /// Queues a response, and waits for space first. Call it only from the stream's handler: the
    /// wait registers no waker, so another task would hang.
    pub async fn send(&self, payload: Payload) {
        let mut payload = Some(payload);
        poll_fn(|_| {
            let mut waiting = self.waiting.lock();
            if waiting.len() >= WAITING_MAX {
                // The body drains the outbox before it polls the handler again, so no waker is
                // needed.
                return Poll::Pending;
            }
            waiting.extend(payload.take());
            Poll::Ready(())
        })
        .await;
    }

    /// Takes the oldest response.
    pub fn take(&self) -> Option<Payload> {
        self.waiting.lock().pop_front()
    }

    /// Whether the outbox is empty.
    pub fn is_empty(&self) -> bool {
        self.waiting.lock().is_empty()
    }
}

/// A source of encoded request messages, over any transport.
pub trait Source: Send {
    /// The next message; `None` at the end of the requests. Cancel-safe.
    fn next(&mut self) -> Pin<Box<dyn Future<Output = Result<Option<Bytes>, Status>> + Send + '_>>;
}

/// The requests of a streaming call.
pub struct Inbox {
    source: Box<dyn Source>,
    record: Option<Box<Record>>,
}

impl Inbox {
    /// Requests from `source`.
    pub fn new(source: impl Source + 'static) -> Inbox {
        Inbox { source: Box::new(source), record: None }
    }

    /// Returns an inbox that counts and logs each request in `record`.
    pub(crate) fn recorded(self, record: Record) -> Inbox {
        Inbox { record: Some(Box::new(record)), ..self }
    }

    /// The next message; `None` at the end of the requests. Cancel-safe.
    ///
    /// # Errors
    /// The data is not a valid message, the memory budget is exhausted, or the client disconnected.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let message = self.source.next().await?;
        if let (Some(record), Some(message)) = (&mut self.record, &message) {
            record.streamed(message);
        }
        Ok(message)
    }

    /// The first request of a stream that must have one.
    ///
    /// # Errors
    /// As [`Inbox::next`], and if the stream ends before.
    pub async fn first(&mut self) -> Result<Bytes, Status> {
        self.next().await?.ok_or_else(no_request)
    }
}

/// The status of a stream that ended before its first request.
pub fn no_request() -> Status {
    Status::new(Code::Internal, "grpc: the stream ended before a message")
}

/// Polls a future once and drops it; `None` if it was not ready.
pub async fn poll_once<F: Future>(future: F) -> Option<F::Output> {
    let mut future = std::pin::pin!(future);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}
