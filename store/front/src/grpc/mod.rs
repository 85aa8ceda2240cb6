//! gRPC over HTTP/2: calls the service with the decoded request and encodes the response.
//!
//! One implementation of the framing serves every method: a unary call is
//! `(method, bytes) -> bytes`, with a prefix of five bytes on both sides.
//!
//! This is the general path. Most unary calls take the fast path of the `http2` module instead.

mod deframe;
mod gzip;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use synod_api::{Method, Shape};
use synod_kv::budget::Share;

pub(crate) use self::deframe::Deframer;
use self::deframe::WireMessage;
use self::gzip::Decompressor;
use crate::body;
use crate::body::{Body, GrpcForm, Upload};
use crate::call::completions::ConnectionCall;
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::call::record::Record;
use crate::call::session;
use crate::call::stream::{Inbox, Outbox, Source, no_request, poll_once, with_timeout};
use crate::service::{CONFIRMATIONS, Service};
use crate::status::{self, Code, Status};

/// The bytes by which a message may exceed `--max-request-bytes`. As in etcd, a request within this
/// headroom gets the server's error "request is too large" instead of the transport's.
pub const OVERHEAD: usize = 512 * 1024;

/// A unary request must be complete this long after its headers.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether a request's content type is gRPC.
#[must_use]
pub fn is_grpc<T>(request: &Request<T>) -> bool {
    let content = request.headers().get(header::CONTENT_TYPE);
    content.is_some_and(|content| match content.as_bytes().strip_prefix(b"application/grpc") {
        // Excludes `application/grpc-web`, another protocol.
        Some(rest) => matches!(rest.first(), None | Some(b'+' | b';')),
        None => false,
    })
}

/// Handles one call. Its request may be compressed; a response never is.
pub async fn serve(service: &Arc<Service>, request: Request<impl Upload>) -> Response<Body> {
    let names_algorithm = compression_of(&request).is_some();
    let mut response = call(service, request).await;
    // gRPC requires this header both when an algorithm is refused, and when the client has used one
    // that the server had not announced.
    if names_algorithm {
        response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity,gzip"));
    }
    response
}

/// Returns the compression algorithm that a request names, if any.
pub(crate) fn compression_of<T>(request: &Request<T>) -> Option<&[u8]> {
    let name = request.headers().get("grpc-encoding")?.as_bytes();
    if matches!(name, b"" | b"identity") { None } else { Some(name) }
}

async fn call(service: &Arc<Service>, mut request: Request<impl Upload>) -> Response<Body> {
    let Some(method) = Method::by_path(request.uri().path()) else {
        return refuse(&unknown(request.uri().path()));
    };
    if request.method() != http::Method::POST {
        return plain(StatusCode::METHOD_NOT_ALLOWED);
    }
    let message_max = service.options().request_bytes_max + OVERHEAD;
    let decompressor = match compression_of(&request) {
        None => None,
        Some(b"gzip") => Some(Decompressor::new(message_max, service.requests_budget().clone())),
        Some(name) => {
            let name = String::from_utf8_lossy(name);
            let why = format!("grpc: Decompressor is not installed for grpc-encoding \"{name}\"");
            return refuse(&Status::new(Code::Unimplemented, why));
        }
    };
    let metadata = match Metadata::read(request.headers()) {
        Ok(metadata) => metadata.over_grpc(request.extensions().get()),
        Err(status) => {
            service.metrics().start(method, None).end(status.code);
            return refuse(&status);
        }
    };
    let mut tally = service.metrics().start_call(method, &metadata);
    let connection = request.extensions_mut().remove::<ConnectionCall>();
    let messages = MessageReader {
        body: request.into_body(),
        deframer: Deframer::new(message_max),
        share: service.requests_budget().share(),
        decompressor,
    };
    match method.shape() {
        Shape::Unary => {
            let calling = unary(service, &mut tally.record, &metadata, messages);
            let answer = match metadata.timeout {
                None => calling.await,
                Some(timeout) => tokio::time::timeout(timeout, calling)
                    .await
                    .unwrap_or_else(|_| Err(status::deadline_exceeded())),
            };
            tally.end_with(&answer);
            match answer {
                Ok(payload) => {
                    let mut response = respond(Body::unary(payload));
                    if metadata.extensions.wants_token {
                        response.headers_mut().insert(session::HEADER, service.token());
                    }
                    if let Some(confirmations) = service.confirmations(method) {
                        response.headers_mut().insert(CONFIRMATIONS, confirmations);
                    }
                    response
                }
                Err(status) => refuse(&status),
            }
        }
        Shape::ServerStream | Shape::BidiStream => {
            let outbox = Outbox::with_connection(connection);
            let timeout = metadata.timeout;
            // A stream's session token must cover its last message, so it is sent in the trailers.
            let form =
                GrpcForm { service: service.clone(), sends_token: metadata.extensions.wants_token };
            let inbox = Inbox::new(StreamRequests { messages, service: service.clone() });
            let handler = service.stream(method, metadata, inbox, outbox.clone());
            let handler = with_timeout(handler, timeout);
            respond(Body::streaming(method, handler, outbox, Box::new(form), tally))
        }
    }
}

/// Reads the one message of a unary call, and runs its handler.
async fn unary(
    service: &Arc<Service>,
    record: &mut Record,
    metadata: &Metadata,
    mut messages: MessageReader<impl Upload>,
) -> Result<Payload, Status> {
    let message = messages.receive_single().await?;
    let message = messages.decode(message).await?;
    record.received(&message);
    service.metrics().received_bytes.fetch_add(message.len() as u64, Relaxed);
    service.unary(record.method, metadata, message).await
}

/// Returns the status for a path that names no method, in the words of Go's gRPC server.
fn unknown(path: &str) -> Status {
    let mut parts = path.trim_start_matches('/').rsplitn(2, '/');
    let method = parts.next().unwrap_or_default();
    let service = parts.next().unwrap_or_default();
    let is_known_service = Method::ALL.iter().any(|known| known.service() == service);
    let why = if is_known_service {
        format!("unknown method {method} for service {service}")
    } else {
        format!("unknown service {service}")
    };
    Status::new(Code::Unimplemented, why)
}

/// The status for a request that ends within a message.
pub(crate) fn cut_message() -> Status {
    Status::new(Code::Internal, "grpc: the stream ended inside a message")
}

/// The status for a unary call with several messages.
pub(crate) fn several_messages() -> Status {
    Status::new(Code::Internal, "grpc: more than one message in a unary call")
}

const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");

fn respond(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

/// A response that fails before any message: headers and status in one frame (Trailers-Only).
fn refuse(status: &Status) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.headers_mut() = body::failure(status);
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn plain(code: StatusCode) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = code;
    response
}

/// The messages of a request's body.
struct MessageReader<T> {
    body: T,
    deframer: Deframer,
    /// Counts an incomplete message against the memory budget of all connections.
    share: Share,
    /// `None` if the request names no compression algorithm.
    decompressor: Option<Decompressor>,
}

impl<T: Upload> MessageReader<T> {
    /// Reads and decompresses the next message. Cancel-safe.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if let Some(decompressor) = &mut self.decompressor {
            if let Some(message) = decompressor.finish().await? {
                return Ok(Some(message));
            }
            // One piece can hold thousands of short messages, which must not stall the event loop.
            tokio::task::coop::consume_budget().await;
        }
        match self.receive().await? {
            Some(message) => self.decode(message).await.map(Some),
            None => Ok(None),
        }
    }

    /// Decompresses a message if it is compressed. The sender decides that for each message.
    async fn decode(&mut self, message: WireMessage) -> Result<Bytes, Status> {
        match (message, &mut self.decompressor) {
            (WireMessage::Compressed(bytes), Some(decompressor)) => {
                decompressor.decompress(bytes).await
            }
            (message, _) => message.into_plain(),
        }
    }

    /// Receives the next message. An incomplete one counts against the memory budget while it
    /// waits.
    async fn receive(&mut self) -> Result<Option<WireMessage>, Status> {
        loop {
            if let Some(message) = self.deframer.next()? {
                return Ok(Some(message));
            }
            self.share.set(self.deframer.allocated())?;
            match self.body.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.deframer.push(data);
                    }
                }
                Some(Err(_)) => return Err(Status::new(Code::Canceled, "context canceled")),
                None if self.deframer.unfinished() > 0 => {
                    return Err(cut_message());
                }
                None => return Ok(None),
            }
        }
    }

    /// Reads the single message of a unary call, and then to the end of the body, so that the
    /// stream closes cleanly.
    async fn receive_single(&mut self) -> Result<WireMessage, Status> {
        let reading = async {
            let first = self.receive().await?;
            let message = first.ok_or_else(no_request)?;
            match self.receive().await? {
                None => Ok(message),
                Some(_) => Err(several_messages()),
            }
        };
        // The timer is created only if the body has not arrived yet.
        let mut reading = std::pin::pin!(reading);
        if let Some(done) = poll_once(reading.as_mut()).await {
            return done;
        }
        match tokio::time::timeout(BODY_TIMEOUT, reading).await {
            Ok(done) => done,
            Err(_) => {
                Err(Status::new(Code::DeadlineExceeded, "grpc: the request did not arrive in time"))
            }
        }
    }
}

/// The requests of a stream, which count as received traffic.
struct StreamRequests<T> {
    messages: MessageReader<T>,
    service: Arc<Service>,
}

impl<T: Upload> Source for StreamRequests<T> {
    fn next(&mut self) -> Pin<Box<dyn Future<Output = Result<Option<Bytes>, Status>> + Send + '_>> {
        Box::pin(async {
            let message = self.messages.next().await?;
            let bytes = message.as_ref().map_or(0, Bytes::len);
            self.service.metrics().received_bytes.fetch_add(bytes as u64, Relaxed);
            Ok(message)
        })
    }
}
