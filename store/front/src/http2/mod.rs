//! HTTP/2 for the client port (RFC 9113): a connection, its streams and their calls in one task.
//!
//! A general library has a task per stream, a header map per request and boxed bodies for
//! responses, which was most of the cost of a put (`docs/reference/decisions.md`). Here the
//! connection's task polls everything. Read the files in the order of this table:
//!
//! | file | what |
//! |---|---|
//! | `driver` | the connection's task, and its share of the event loop |
//! | `work` | measuring that share |
//! | `connection` | inbound frames, and the errors of a peer |
//! | `control`, `probe`, `resets` | control frames, and streams that are idle or closed |
//! | `windows`, `receiving` | settings and flow control |
//! | `answers` | responses, queued while flow control blocks them |
//! | `stream` | the state of a stream |
//! | `request` | header blocks to calls, with a cache |
//! | `arrivals` | unary calls that wait for their start |
//! | `calls` | unary calls in flight |
//! | `deadlines` | the deadlines of unary calls, with one timer |
//! | `lanes`, `urgency` | requests on the general path, with renewals and watches apart |
//! | `upload` | request bodies that are read piece by piece |
//! | `output` | outbound frames, and header compression |
//! | `buffer` | frames that wait for the socket, and writing them |
//! | `offload` | which writes leave the event loop |
//! | `closing` | closing without a TCP reset |
//!
//! *Unary gRPC calls*, most of the traffic, take the fast path. The message is copied out of the
//! read buffer, the call waits in the connection (a write or a read without a future of its own:
//! [`short`](crate::service::short)), and the three frames of all ready responses leave with one
//! write. *Everything else* (streams, the JSON gateway, health pages) takes the general path: it
//! becomes an `http::Request` for the same [`route`](crate::http) as HTTP/1, and its response body
//! is polled while flow control allows. *Watch events* bypass their handlers: the connection reads
//! them from the store.
//!
//! Limits exist for header blocks, fields, streams, incomplete requests (`synod_kv::budget`), queued
//! responses of one and of all connections, and calls that still run after a reset. A peer that
//! does not read is not read from either. Priorities, which RFC 9113 deprecates, and server push
//! are not implemented.

mod answers;
mod arrivals;
mod buffer;
mod calls;
mod closing;
mod connection;
mod control;
mod deadlines;
mod driver;
pub(crate) mod fuzzing;
mod lanes;
mod offload;
mod output;
mod probe;
mod receiving;
mod request;
mod resets;
mod stream;
#[cfg(test)]
mod tests;
mod upload;
mod urgency;
#[cfg(test)]
mod violations;
mod windows;
mod work;

use std::pin::pin;
use std::sync::Arc;

use tokio::sync::watch;

use self::closing::LINGER_MAX;
use self::connection::{Connection, Fault};
use self::driver::Driver;
use self::request::ResponseHeaders;
use crate::call::origin::Remote;
use crate::grpc;
use crate::http::Front;
use crate::tls::Stream;

/// Serves a connection that has sent the HTTP/2 preface, until it closes or the server has stopped.
/// `already_read` holds the bytes that arrived behind the preface.
pub(crate) async fn serve(
    front: &Arc<Front>,
    socket: impl Stream,
    remote: Arc<Remote>,
    already_read: &[u8],
    mut stopping: watch::Receiver<bool>,
) -> Result<(), Fault> {
    let limits = front.limits;
    let response_headers = if front.service.says_confirmations() {
        ResponseHeaders::WithConfirmations
    } else {
        ResponseHeaders::Constant
    };
    let connection = Connection::new(
        limits.streams_max,
        front.service.options().request_bytes_max + grpc::OVERHEAD,
        front.scope,
        response_headers,
        Some(remote.clone()),
        front.service.requests_budget().part(),
        front.service.answers_budget(),
        already_read,
    );
    let mut driver = Driver::new(front, remote, connection);
    let stopped = async { drop(stopping.wait_for(|stop| *stop).await) };
    let mut socket = driver.run_until(socket, pin!(stopped)).await?;
    let is_stopping = !driver.is_done();
    let deadline =
        tokio::time::Instant::now() + if is_stopping { limits.drain } else { LINGER_MAX };
    if is_stopping {
        driver.connection.retire();
        // Calls still in flight after this are cut off.
        socket = driver.run_until(socket, pin!(tokio::time::sleep_until(deadline))).await?;
    }
    let outcome = driver.connection.outcome();
    let closing = driver.closing;
    // Closing waits for the client, so the connection's memory is released first.
    drop(driver);
    closing.close(socket, deadline).await;
    outcome
}
