//! Forwards one call to a member, records its messages, and applies the faults that are switched on.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use futures_util::stream;
use http::{HeaderMap, Request, Response, Version, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use synod_api::{Method, Shape};

use super::control::{Relay, Route};
use super::decode::Decoder;
use super::wire::{CallError, Content, Encoding, MESSAGE_BYTES_MAX};
use crate::event::{Event, Fault};

type Body = UnsyncBoxBody<Bytes, anyhow::Error>;

/// One connection of the program.
pub(super) struct Connection {
    relay: Arc<Relay>,
    upstream: Client<HttpConnector, Body>,
    route: Route,
    /// The member that gets the next call.
    member: AtomicUsize,
    /// The number of breaks before this connection.
    breaks: u64,
}

impl Connection {
    pub(super) fn new(relay: Arc<Relay>, version: Version, route: Route) -> Connection {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let mut builder = Client::builder(TokioExecutor::new());
        let upstream = builder.http2_only(version == Version::HTTP_2).build(connector);
        let member = relay.member_at(route).into();
        let breaks = relay.switches().breaks;
        Connection { relay, upstream, route, member, breaks }
    }

    fn record(&self, events: impl IntoIterator<Item = Event>) {
        // A call's task may outlive its broken connection, but the program gets nothing from it.
        if self.relay.switches().breaks != self.breaks {
            return;
        }
        for event in events {
            self.relay.recorder().record(event);
        }
    }
}

/// Forwards a request, and returns the response for the program.
pub(super) async fn forward(
    connection: Arc<Connection>,
    mut request: Request<Incoming>,
) -> Result<Response<Body>> {
    let relay = &connection.relay;
    let upgrade = request.headers().get(header::UPGRADE);
    if upgrade.is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket")) {
        relay
            .abort(anyhow!("the program uses a WebSocket; only gRPC and plain HTTP are supported"));
        bail!("WebSockets are not relayed");
    }
    let member = connection.member.load(Ordering::Relaxed);
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let address = relay.members[member].to_string();
    let uri =
        http::Uri::builder().scheme("http").authority(address).path_and_query(path).build()?;
    *request.uri_mut() = uri;
    let Some((method, encoding)) = Encoding::route(request.uri().path()) else {
        return Ok(connection.upstream.request(request.map(boxed)).await?.map(boxed));
    };

    let decoder = Mutex::new(Decoder::new(relay.next_call(), method, member));
    let call = Arc::new(Call { connection: connection.clone(), method, encoding, decoder });
    let request = request.map(|body| {
        let requests = RequestStream { call: call.clone(), body, buffer: BytesMut::new() };
        StreamBody::new(stream::try_unfold(requests, RequestStream::next)).boxed_unsync()
    });
    let response = connection.upstream.request(request).await?;
    if response.body().is_end_stream() {
        call.record_status(response.headers());
        return Ok(response.map(boxed));
    }
    if method.shape() == Shape::Unary || !response.status().is_success() {
        return call.unary_response(response).await;
    }
    Ok(response.map(|body| {
        let responses = ResponseStream { call, body, buffer: BytesMut::new() };
        StreamBody::new(stream::try_unfold(responses, ResponseStream::next)).boxed_unsync()
    }))
}

fn boxed<B>(body: B) -> Body
where
    B: hyper::body::Body<Data = Bytes, Error: Into<anyhow::Error>> + Send + 'static,
{
    body.map_err(Into::into).boxed_unsync()
}

/// What the two directions of a call share.
struct Call {
    connection: Arc<Connection>,
    method: Method,
    encoding: Encoding,
    decoder: Mutex<Decoder>,
}

impl Call {
    fn record_request(&self, message: &Bytes) {
        if let Some(Content::Protobuf(request)) = self.encoding.open(message, self.method.input()) {
            self.connection.record(self.decoder.lock().request(request));
        }
    }

    /// Records the gRPC status in these headers or trailers, if it is an error.
    fn record_status(&self, headers: &HeaderMap) {
        self.connection.record(CallError::from_headers(headers).map(|error| self.on_error(error)));
    }

    fn decode_response(&self, message: &Bytes) -> Vec<Event> {
        match self.encoding.open(message, self.method.output()) {
            Some(Content::Protobuf(response)) => {
                self.decoder.lock().response(response).unwrap_or_default()
            }
            Some(Content::Error(error)) => vec![self.on_error(error)],
            None => Vec::new(),
        }
    }

    fn on_error(&self, error: CallError) -> Event {
        // A client with several endpoints would now try the next one. The program gets only one
        // endpoint, so the balanced route makes that move for it.
        if error.is_unavailable() {
            let member = self.connection.relay.member_at(self.connection.route);
            self.connection.member.store(member, Ordering::Relaxed);
        }
        self.decoder.lock().error(error)
    }

    /// Reads the whole response first, because a timeout also replaces its headers.
    async fn unary_response(&self, response: Response<Incoming>) -> Result<Response<Body>> {
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, MESSAGE_BYTES_MAX).collect().await;
        let body = body.map_err(anyhow::Error::from_boxed)?;
        let trailers = body.trailers().cloned();
        let message = body.to_bytes();
        let events = self.decode_response(&message);

        let relay = &self.connection.relay;
        if let Some(Event::Write(write)) = events.first()
            && write.is_applied()
            && let Some(target) = relay.switches().times_out
            && write.kind >= target.kind
            && relay.recorder().judge.write_counts.repetitions(write) >= target.repetitions
        {
            relay.switch(|switches| switches.times_out = None);
            relay.record_fault(Fault::WriteTimedOut(write.clone()));
            return Ok(self.encoding.timeout().map(Full::new).map(boxed));
        }

        self.connection.record(events);
        let mut frames = vec![Ok(Frame::data(message))];
        if let Some(trailers) = trailers {
            self.record_status(&trailers);
            frames.push(Ok(Frame::trailers(trailers)));
        }
        Ok(Response::from_parts(parts, StreamBody::new(stream::iter(frames)).boxed_unsync()))
    }
}

fn append(buffer: &mut BytesMut, data: &[u8]) -> Result<()> {
    ensure!(buffer.len() + data.len() <= MESSAGE_BYTES_MAX, "a message is too large");
    buffer.extend_from_slice(data);
    Ok(())
}

/// The body of a request. Its bytes pass unchanged, so the store responds to invalid ones as usual.
struct RequestStream {
    call: Arc<Call>,
    body: Incoming,
    buffer: BytesMut,
}

impl RequestStream {
    async fn next(mut self) -> Result<Option<(Frame<Bytes>, RequestStream)>> {
        let Some(frame) = self.body.frame().await.transpose()? else { return Ok(None) };
        if let Some(data) = frame.data_ref() {
            append(&mut self.buffer, data)?;
        }
        while let Some(message) = self.call.encoding.split(&mut self.buffer) {
            self.call.record_request(&message);
        }
        if self.call.method == Method::LeaseKeepAlive {
            self.call.connection.relay.wait_until(|switches| !switches.holds_keep_alives).await;
        }
        Ok(Some((frame, self)))
    }
}

/// The body of a streaming response, which passes message by message.
struct ResponseStream {
    call: Arc<Call>,
    body: Incoming,
    buffer: BytesMut,
}

impl ResponseStream {
    async fn next(mut self) -> Result<Option<(Frame<Bytes>, ResponseStream)>> {
        loop {
            while let Some(message) = self.call.encoding.split(&mut self.buffer) {
                let events = self.call.decode_response(&message);
                let is_dropped = matches!(events[..], [Event::WatchAdvanced { .. }])
                    && self.call.connection.relay.switches().drops_watch_events;
                if !is_dropped {
                    self.call.connection.record(events);
                    return Ok(Some((Frame::data(message), self)));
                }
            }
            let Some(frame) = self.body.frame().await.transpose()? else { return Ok(None) };
            if let Some(trailers) = frame.trailers_ref() {
                self.call.record_status(trailers);
            }
            match frame.into_data() {
                Ok(data) => append(&mut self.buffer, &data)?,
                Err(trailers) => return Ok(Some((trailers, self))),
            }
        }
    }
}

impl Drop for ResponseStream {
    /// The store ends a watch only with a message or a status, so the program has ended the rest.
    fn drop(&mut self) {
        self.call.connection.record(self.call.decoder.lock().closed());
    }
}
