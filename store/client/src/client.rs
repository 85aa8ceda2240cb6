//! Unary and streaming calls on one HTTP/2 connection.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::{BufMut, Bytes, BytesMut};
use h2::client::{Connection, SendRequest};
use h2::{Ping, PingPong, SendStream};
use prost::Message;
use synod_api::{Method, Shape};
use synod_net::connect;
use tokio::io::BufWriter;
use tokio::sync::mpsc;

use crate::keep_alive::Pinger;
use crate::response::{PREFIX, Response};
use crate::transport::{self, Transport};
use crate::{CallError, ServerAddress, is_token_refusal, login};

/// The receive window of the connection and of each stream, in bytes: enough for a snapshot to fill
/// a link between regions.
const WINDOW: u32 = 16 << 20;
/// The memory for small DATA frames that were read but not yet processed. A watch that catches up
/// gets more of them at once than `h2` allows by default.
const SMALL_FRAMES_BYTES_MAX: usize = 64 << 20;
/// Bytes of a stream's requests that its server has not accepted; with more, the client ends the
/// call.
const UNSENT_BYTES_MAX: usize = 256 << 20;

/// A connection for consecutive calls.
///
/// It has no background task: it reads and writes only during a call, and dropping it closes the
/// socket at once, which cancels a call on the server.
pub struct Client {
    address: ServerAddress,
    /// Drives the socket while it is polled; `None` once the connection is closed.
    connection: Option<Box<Connection<BufWriter<Transport>>>>,
    requests: SendRequest<Bytes>,
    pings: PingPong,
    metadata: Vec<(String, String)>,
    /// The authentication token of all requests, if a user is logged in.
    token: Option<String>,
    session_token: Option<String>,
    message_bytes_max: usize,
}

impl Client {
    /// Connects to the endpoint that accepts first, and logs in if a user is
    /// [registered](login::register). Earlier endpoints get a head start. All requests carry
    /// `metadata`.
    ///
    /// # Errors
    /// If no endpoint is reachable; [`CallError`] if the login fails.
    pub async fn connect(
        endpoints: &[impl Into<ServerAddress> + Copy],
        metadata: Vec<(String, String)>,
    ) -> Result<Client> {
        let endpoints = endpoints.iter().map(|&endpoint| endpoint.into()).collect();
        Client::connect_within(endpoints, metadata, transport::CONNECT_MAX, transport::CONNECT_MAX)
            .await
    }

    /// As [`Client::connect`], with a limit for the connect and for the TLS handshake, and one for
    /// the login.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_within(
        mut endpoints: Vec<ServerAddress>,
        metadata: Vec<(String, String)>,
        limit: Duration,
        login_limit: Duration,
    ) -> Result<Client> {
        let mut failure_after_connect = None;
        loop {
            let (endpoint, socket) = match transport::connect_any(&endpoints, limit).await {
                Ok(connected) => connected,
                Err(error) => {
                    // The race has covered all TCP addresses, but only a leading Unix socket.
                    match endpoints.first() {
                        Some(ServerAddress::Unix(_)) => _ = endpoints.remove(0),
                        _ => endpoints.retain(|endpoint| endpoint.tcp().is_none()),
                    }
                    if endpoints.is_empty() {
                        // A server's own error says more than a closed port at another address.
                        return Err(failure_after_connect.unwrap_or(error));
                    }
                    continue;
                }
            };
            match Client::set_up(endpoint, socket, limit, login_limit).await {
                Ok(client) => return Ok(Client { metadata, ..client }),
                Err(error) => failure_after_connect = Some(error),
            }
            endpoints.retain(|other| *other != endpoint);
        }
    }

    /// Starts TLS and HTTP/2 on a new socket, and logs in.
    async fn set_up(
        endpoint: ServerAddress,
        socket: transport::PlainSocket,
        limit: Duration,
        login_limit: Duration,
    ) -> Result<Client> {
        let transport = transport::secure_as_registered(socket, endpoint, limit).await?;
        let mut client = Client::new(endpoint, transport).await?;
        let logging_in = async { anyhow::Ok(login::log_in(&mut client).await?) };
        client.token =
            connect::step(&format!("the login at {endpoint}"), login_limit, logging_in).await?;
        Ok(client)
    }

    /// A client on an open socket, without a user.
    ///
    /// # Errors
    /// If HTTP/2 cannot be started on the socket.
    pub async fn new(endpoint: impl Into<ServerAddress>, socket: Transport) -> Result<Client> {
        let (requests, mut connection) = h2::client::Builder::new()
            .enable_push(false)
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .data_frame_budget(SMALL_FRAMES_BYTES_MAX)
            // The preface leaves together with the first request. If a server rejects the client's
            // certificate, a second write could fail before its TLS alert is read.
            .handshake(BufWriter::new(socket))
            .await?;
        let pings = connection.ping_pong().expect("a new connection has its handle for pings");
        Ok(Client {
            address: endpoint.into(),
            connection: Some(Box::new(connection)),
            requests,
            pings,
            metadata: Vec::new(),
            token: None,
            session_token: None,
            message_bytes_max: usize::MAX,
        })
    }

    /// The address of this connection's server.
    #[must_use]
    pub fn address(&self) -> ServerAddress {
        self.address
    }

    /// The metadata of all requests.
    #[must_use]
    pub fn metadata(&self) -> &[(String, String)] {
        &self.metadata
    }

    /// Replaces the metadata (HTTP headers) of all further requests. Names must be in lower case.
    pub fn set_metadata(&mut self, metadata: Vec<(String, String)>) {
        self.metadata = metadata;
    }

    /// The last session token that the server has sent. Synod sends one if the metadata has a
    /// `synod-` field.
    #[must_use]
    pub fn session_token(&self) -> Option<&str> {
        self.session_token.as_deref()
    }

    /// Fails any further call that receives a message of more than `bytes`. By default there is no
    /// limit.
    pub fn set_message_limit(&mut self, bytes: usize) {
        self.message_bytes_max = bytes;
    }

    /// Sends one request, and returns the first response message. There is no timeout: the caller
    /// must set one.
    ///
    /// # Errors
    /// If the server refuses the call, the connection fails, or the response cannot be decoded.
    pub async fn call<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
    ) -> Result<M, CallError> {
        let mut first = None;
        let keep_first = |message| {
            first.get_or_insert(message);
            Ok(ControlFlow::Continue(()))
        };
        self.exchange(method, request, true, |_, _| {}, keep_first).await?;
        decode(first.unwrap_or_default())
    }

    /// Sends one request, and passes each response to `on`, until the stream ends or `on` breaks.
    ///
    /// # Errors
    /// If the server refuses the call, the connection fails, or a response cannot be decoded.
    pub async fn stream<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
        mut on: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), CallError> {
        let on = |message| decode(message).map(&mut on);
        self.exchange(method, request, has_one_request(method), |_, _| {}, on).await
    }

    /// As [`Client::stream`]; the requests in `more` are sent as they come.
    ///
    /// # Errors
    /// If the server refuses the call or stops reading requests, the connection fails, or a
    /// response cannot be decoded.
    pub async fn converse<R: Message, M: Message + Default>(
        &mut self,
        method: Method,
        request: &R,
        more: &mut mpsc::UnboundedReceiver<impl Into<R>>,
        mut on: impl FnMut(M) -> ControlFlow<()>,
    ) -> Result<(), CallError> {
        let more = |context: &mut Context<'_>, out: &mut BytesMut| {
            while let Poll::Ready(Some(request)) = more.poll_recv(context) {
                encode(&request.into(), out);
            }
        };
        self.exchange(method, request, has_one_request(method), more, |message| {
            decode(message).map(&mut on)
        })
        .await
    }

    /// Waits until the server has answered a PING. The system accepts connections also for a process
    /// that is frozen. There is no timeout: the caller must set one.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn ping(&mut self) -> Result<()> {
        self.pings.send_ping(Ping::opaque())?;
        poll_fn(|context| match self.poll_connection(context) {
            // Without the type of a call's error, which stands for a failed login here.
            Some(failure) => Poll::Ready(Err(anyhow!("{failure}"))),
            None => self.pings.poll_pong(context).map(|pong| Ok(pong.map(drop)?)),
        })
        .await
    }

    /// Fetches a page of the client port, and returns its status and its body.
    ///
    /// # Errors
    /// If the connection fails, or the body exceeds the [limit](Client::set_message_limit).
    pub async fn get(&mut self, path: &str) -> Result<(u16, Bytes)> {
        let request =
            http::Request::get(format!("http://{}{path}", self.address.authority())).body(())?;
        let (response, _) = self.requests.clone().send_request(request, true)?;
        let bytes_max = self.message_bytes_max;
        let reading = async {
            let (head, mut stream) = response.await?.into_parts();
            let mut body = BytesMut::new();
            while let Some(chunk) = stream.data().await.transpose()? {
                stream.flow_control().release_capacity(chunk.len())?;
                body.extend_from_slice(&chunk);
                anyhow::ensure!(
                    body.len() <= bytes_max,
                    "the response is larger than {bytes_max} bytes"
                );
            }
            Ok((head.status.as_u16(), body.freeze()))
        };
        tokio::select! {
            page = reading => page,
            failure = poll_fn(|context| self.poll_connection(context).map_or(Poll::Pending, Poll::Ready)) => Err(failure.into()),
        }
    }

    /// Runs a call until it ends or `on` breaks. `more` appends further requests to a buffer. With
    /// `is_only_request`, the sending side is closed after `request`.
    async fn exchange(
        &mut self,
        method: Method,
        request: &impl Message,
        is_only_request: bool,
        mut more: impl FnMut(&mut Context<'_>, &mut BytesMut),
        mut on: impl FnMut(Bytes) -> Result<ControlFlow<()>, CallError>,
    ) -> Result<(), CallError> {
        let running = async {
            let (mut response, mut upload) = self.start(method)?;
            let mut out = BytesMut::new();
            let mut pinger = Pinger::new();
            encode(request, &mut out);
            // Fails if the server has ended the call; the response has the reason.
            let _ = upload.send_data(out.split().freeze(), is_only_request);
            poll_fn(|context| {
                more(context, &mut out);
                send_within_window(&mut upload, &mut out, context);
                if out.len() > UNSENT_BYTES_MAX {
                    return Poll::Ready(Err(CallError::Lost(anyhow!(
                        "the server does not read its requests"
                    ))));
                }
                let failure = self.poll_connection(context);
                // A response that was received before the connection failed is valid.
                while let Poll::Ready(next) = response.poll_message(context) {
                    if let Some(token) = response.session_token() {
                        self.session_token = Some(token.to_owned());
                    }
                    match next {
                        Ok(Some(message)) => {
                            let flow = on(message)?;
                            if flow.is_break() {
                                return Poll::Ready(Ok(()));
                            }
                        }
                        Ok(None) => return Poll::Ready(Ok(())),
                        Err(error @ CallError::Refused(_)) => return Poll::Ready(Err(error)),
                        // If the connection failed, its error names the cause.
                        Err(error) => return Poll::Ready(Err(failure.unwrap_or(error))),
                    }
                }
                if let Some(failure) = failure {
                    return Poll::Ready(Err(failure));
                }
                // A server that shuts down sends GOAWAY, which makes `poll_ready` fail. End the
                // call then: an open-ended stream would keep the server from stopping.
                if !is_only_request {
                    let _ = self.requests.poll_ready(context)?;
                }
                if let Some(pinger) = &mut pinger {
                    let has_received = std::mem::take(&mut response.has_received);
                    pinger.poll(context, &mut self.pings, has_received)?;
                }
                Poll::Pending
            })
            .await
        };
        running.await.inspect_err(|error| match error {
            CallError::Refused(message) if !is_token_refusal(message) => {}
            // The token was refused, or the connection was lost. In the second case the server may
            // have restarted and forgotten the token.
            _ => login::forget_tokens(),
        })
    }

    /// Opens a stream and queues its headers.
    fn start(&mut self, method: Method) -> Result<(Response, SendStream<Bytes>), CallError> {
        let mut head =
            http::Request::post(format!("http://{}{}", self.address.authority(), method.path()))
                .header("content-type", "application/grpc")
                .header("te", "trailers");
        for (name, value) in &self.metadata {
            head = head.header(name, value);
        }
        if let Some(token) = &self.token {
            head = head.header("token", token);
        }
        let head = head
            .body(())
            .map_err(|error| CallError::Lost(anyhow!("invalid metadata or token: {error}")))?;
        // A handle must wait until its previous stream is open, even if that call was cancelled. A
        // clone has no previous stream.
        let (response, upload) = self.requests.clone().send_request(head, false)?;
        Ok((Response::new(response, self.message_bytes_max), upload))
    }

    /// Reads and writes the socket; returns why the connection has ended, if it has.
    fn poll_connection(&mut self, context: &mut Context<'_>) -> Option<CallError> {
        let Some(connection) = &mut self.connection else { return Some(CallError::closed()) };
        let Poll::Ready(outcome) = Pin::new(connection).poll(context) else { return None };
        self.connection = None;
        Some(outcome.map_or_else(CallError::from, |()| CallError::closed()))
    }
}

/// Whether a streaming call takes one request only. The client must then close its sending side,
/// because a server may wait for that before it answers.
fn has_one_request(method: Method) -> bool {
    method.shape() == Shape::ServerStream
}

/// Sends as much of `unsent` as flow control allows. `h2` would accept all of it, and buffer it
/// without a limit.
fn send_within_window(
    upload: &mut SendStream<Bytes>,
    unsent: &mut BytesMut,
    context: &mut Context<'_>,
) {
    while !unsent.is_empty() {
        upload.reserve_capacity(unsent.len());
        let bytes = upload.capacity().min(unsent.len());
        if bytes > 0 {
            // Fails if the server has ended the call; the response has the reason.
            let _ = upload.send_data(unsent.split_to(bytes).freeze(), false);
        } else if !matches!(upload.poll_capacity(context), Poll::Ready(Some(Ok(_)))) {
            return;
        }
    }
}

/// Appends a message with gRPC's prefix: a zero byte for "not compressed", and the length.
fn encode(message: &impl Message, out: &mut BytesMut) {
    let length = message.encoded_len();
    out.reserve(PREFIX + length);
    out.put_u8(0);
    out.put_u32(length as u32);
    message.encode(out).expect("the buffer grows as needed");
}

fn decode<M: Message + Default>(message: Bytes) -> Result<M, CallError> {
    M::decode(message).map_err(|error| CallError::Lost(error.into()))
}
