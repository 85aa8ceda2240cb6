//! The JSON gateway: `POST /v3/...` with a JSON object; the response is one object, or one per line
//! for a stream.
//!
//! Paths, JSON and errors are those of etcd's gateway. A request is converted to protobuf (`json`),
//! passed to the same handler as over gRPC, and its response is converted back (`render`).

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::BodyExt;
use prost_reflect::MessageDescriptor;
use synod_api::{Method, Shape};
use synod_kv::budget::{MemoryBudget, Share, UNCOUNTED};
use synod_kv::op::TXN_OPS_MAX;
use tokio::sync::oneshot;

use super::json::{self, ObjectSplitter};
use super::json_size;
use super::render::{self, Joiner};
use crate::background::{AT_ONCE_BYTES, run_if_large, run_short};
use crate::body::{Body, Form, FrameQueue, Upload};
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::{Payload, Pieces};
use crate::call::record::Record;
use crate::call::session;
use crate::call::stream::{Handler, Inbox, Outbox, Source, with_timeout};
use crate::grpc;
use crate::metrics::Metrics;
use crate::service::{CONFIRMATIONS, Service};
use crate::status::{self, Code, Status};

/// A request must be complete this long after its headers.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Handles a request below `/v3/`.
pub(super) async fn serve(
    service: &Arc<Service>,
    path: &str,
    request: Request<impl Upload>,
) -> Response<Body> {
    let Some(method) = Method::by_rest(path) else {
        return refuse(&Status::new(Code::NotFound, "Not Found"));
    };
    if request.method() != http::Method::POST {
        return refuse(&Status::new(Code::Unimplemented, "Method Not Allowed"));
    }
    let mut metadata = match Metadata::read(request.headers()) {
        Ok(metadata) => metadata,
        Err(status) => return refuse(&status),
    };
    metadata.origin = Origin::new(request.extensions().get());
    let turn = service.gateway_turn().await;
    // Base64 grows data by a third, and field names and numbers need space too.
    let body_max = (service.options().request_bytes_max + grpc::OVERHEAD) * 2;
    let mut tally = service.metrics().start_call(method, &metadata);
    match method.shape() {
        Shape::Unary => {
            let answer =
                unary(service, &mut tally.record, &metadata, request.into_body(), body_max).await;
            tally.end_with_length(answer.as_ref().map(|(_, length)| *length));
            match answer {
                Ok((body, _)) => {
                    let mut response = respond(StatusCode::OK, body.holding(turn));
                    response.headers_mut().insert(session::HEADER, service.token());
                    if let Some(confirmations) = service.confirmations(method) {
                        response.headers_mut().insert(CONFIRMATIONS, confirmations);
                    }
                    response
                }
                Err(status) => refuse(&status),
            }
        }
        Shape::ServerStream | Shape::BidiStream => {
            let source = JsonSource {
                body: request.into_body(),
                objects: ObjectSplitter::new(body_max),
                reading: None,
                share: service.requests_budget().share(),
                descriptor: method.input(),
                metrics: service.metrics().clone(),
            };
            let outbox = Outbox::default();
            let timeout = metadata.timeout;
            let handler = service.stream(method, metadata, Inbox::new(source), outbox.clone());
            // A stream that fails before its first message gets the HTTP status of the error.
            let handler = match start_stream(with_timeout(handler, timeout), &outbox).await {
                Ok(handler) => handler,
                Err(status) => {
                    tally.end(status.code);
                    return refuse(&status);
                }
            };
            let form = Box::new(JsonForm {
                descriptor: method.output(),
                service: service.clone(),
                budget: service.lines_budget.part(),
            });
            respond(
                StatusCode::OK,
                Body::streaming(method, handler, outbox, form, tally).holding(turn),
            )
        }
    }
}

/// Handles a unary call. Returns the JSON body of the response, and the length of its protobuf
/// message.
async fn unary(
    service: &Arc<Service>,
    record: &mut Record,
    metadata: &Metadata,
    body: impl Upload,
    body_max: usize,
) -> Result<(Body, usize), Status> {
    let method = record.method;
    let calling = async {
        let mut share = service.requests_budget().share();
        let text = tokio::time::timeout(BODY_TIMEOUT, read(body, body_max, &mut share)).await;
        let text = text.map_err(|_| {
            Status::new(Code::DeadlineExceeded, "the request did not arrive in time")
        })??;
        let ops_max = service.options().txn_ops_max;
        let message =
            run_if_large(text.len(), move || parse(&text, method.input(), ops_max)).await??;
        // The text counts until it is parsed, which may have to wait for a thread.
        drop(share);
        record.received(&message);
        service.metrics().received_bytes.fetch_add(message.len() as u64, Relaxed);
        service.unary(method, metadata, message).await
    };
    let payload = match metadata.timeout {
        None => calling.await?,
        Some(timeout) => tokio::time::timeout(timeout, calling)
            .await
            .map_err(|_| status::deadline_exceeded())??,
    };
    let length = payload.len();
    let budget = service.answers_budget().clone();
    let body = match payload {
        Payload::Pieces(pieces) => in_pieces(pieces, method.output(), budget),
        complete => {
            let message = counted(&budget, complete.message());
            let writing = move || {
                let mut json = Vec::new();
                render::from_protobuf(message, method.output(), &mut json);
                counted(&budget, json.into())
            };
            Body::full(run_if_large(length, writing).await?)
        }
    };
    Ok((body, length))
}

/// Counts a response against the budget until it is sent, unless it is small.
fn counted(budget: &Arc<MemoryBudget>, bytes: Bytes) -> Bytes {
    if bytes.len() > UNCOUNTED { budget.count(bytes) } else { bytes }
}

/// Converts a request to protobuf, unless it has too many parts.
fn parse(text: &[u8], descriptor: MessageDescriptor, txn_ops_max: usize) -> Result<Bytes, Status> {
    json_size::check(text, txn_ops_max)?;
    json::to_protobuf(text, descriptor)
}

/// Renders a large response as JSON piece by piece. Each piece is a valid message with some of the
/// fields, and its JSON object, without braces, is a part of the whole.
fn in_pieces(pieces: Pieces, descriptor: MessageDescriptor, budget: Arc<MemoryBudget>) -> Body {
    let Pieces { length: mut lacking, mut pieces, is_from_disk, is_frugal } = pieces;
    let mut joiner = Joiner::default();
    let is_complete = Arc::new(AtomicBool::new(false));
    let has_ended = is_complete.clone();
    let json = std::iter::from_fn(move || {
        if has_ended.load(Relaxed) {
            return None;
        }
        let mut out = Vec::new();
        match pieces.next() {
            Some(piece) => {
                lacking -= piece.len();
                let mut json = Vec::new();
                render::from_protobuf(piece, descriptor.clone(), &mut json);
                joiner.add(&json, &mut out);
            }
            // A value could not be read from disk, and the HTTP status has been sent already.
            None if lacking > 0 => return None,
            None => {
                has_ended.store(true, Relaxed);
                joiner.end(&mut out);
            }
        }
        Some(budget.count(out.into()))
    });
    Body::pieces(json, is_from_disk, is_frugal, is_complete)
}

/// Reads the complete body, and counts its memory in `share`. Fails if it exceeds `body_max` bytes
/// or the memory budget.
async fn read(
    mut body: impl Upload,
    body_max: usize,
    share: &mut Share,
) -> Result<Vec<u8>, Status> {
    let announced = http_body::Body::size_hint(&body).lower();
    if announced > body_max as u64 {
        return Err(json::too_large(usize::try_from(announced).unwrap_or(usize::MAX), body_max));
    }
    // Memory is allocated for the data received, not for the announced length.
    let mut text = Vec::new();
    let whole = if announced > 0 { announced as usize } else { body_max };
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| Status::new(Code::Canceled, "the client disconnected"))?;
        if let Ok(data) = frame.into_data() {
            let needed = text.len() + data.len();
            if needed > body_max {
                return Err(json::too_large(needed, body_max));
            }
            // The vector is grown by hand, so that the budget is asked before the memory is
            // allocated.
            if needed > text.capacity() {
                let capacity = (text.capacity() * 2).min(whole).max(needed);
                share.set(capacity)?;
                text.reserve_exact(capacity - text.len());
            }
            text.extend_from_slice(&data);
        }
    }
    Ok(text)
}

/// Runs a handler until its first response or its end, and returns a handler for the remainder.
/// Fails only if the handler has failed without any response.
async fn start_stream(mut handler: Handler, outbox: &Outbox) -> Result<Handler, Status> {
    let result = std::future::poll_fn(|context| match handler.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending if outbox.is_empty() => Poll::Pending,
        Poll::Pending => Poll::Ready(None),
    })
    .await;
    match result {
        None => Ok(handler),
        Some(Err(status)) if outbox.is_empty() => Err(status),
        // A finished future must not be polled again, so another one delivers its result after the
        // responses.
        Some(result) => Ok(Box::pin(std::future::ready(result))),
    }
}

/// Returns the response for a failed call: the error as JSON, with the HTTP status of its code.
pub(super) fn refuse(status: &Status) -> Response<Body> {
    let code =
        StatusCode::from_u16(status.code.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    respond(code, Body::full(json::failure(status)))
}

fn respond(code: StatusCode, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Encodes a stream as one line of JSON per message.
struct JsonForm {
    service: Arc<Service>,
    descriptor: MessageDescriptor,
    /// Counts this stream's lines until they are sent.
    budget: Arc<MemoryBudget>,
}

impl Form for JsonForm {
    fn message(
        &mut self,
        payload: Payload,
        frames: &mut FrameQueue,
    ) -> Option<oneshot::Receiver<Bytes>> {
        let descriptor = self.descriptor.clone();
        let counter = self.budget.clone();
        let length = payload.len();
        self.service.metrics().sent_bytes.fetch_add(length as u64, Relaxed);
        let writing = move || {
            let mut line = b"{\"result\":".to_vec();
            render::from_protobuf(payload.message(), descriptor, &mut line);
            line.extend_from_slice(b"}\n");
            line.shrink_to_fit();
            counter.count(line.into())
        };
        // A client that has taken all its lines gets a short one even if the budget is used up.
        let is_short = length <= AT_ONCE_BYTES;
        let has_room = |budget: &MemoryBudget| budget.room() > 0 || budget.is_unused();
        if is_short && has_room(&self.budget) {
            frames.push_back(Frame::data(writing()));
            return None;
        }
        // Many streams may share one large event, so each line waits for its own room.
        let (service, budget) = (self.service.clone(), self.budget.clone());
        let (mut sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            let mut share = budget.share();
            // Keys and values grow by a third as base64.
            let bytes = (length + length / 2).min(budget.bytes_max() / 2);
            let is_ready = || if is_short { has_room(&budget) } else { share.set(bytes).is_ok() };
            tokio::select! {
                () = service.starve_until(is_ready) => {}
                () = sender.closed() => return,
            }
            if let Ok(line) = run_short(writing).await {
                _ = sender.send(line);
            }
        });
        Some(receiver)
    }

    fn end(&mut self, result: &Result<(), Status>, frames: &mut FrameQueue) {
        if let Err(status) = result {
            frames.push_back(Frame::data(json::stream_failure(status).into()));
        }
    }
}

/// The JSON objects of a request body.
struct JsonSource<T> {
    body: T,
    objects: ObjectSplitter,
    /// The object that is being parsed in the background. It is kept here, so that a cancelled
    /// `next` loses no request.
    reading: Option<oneshot::Receiver<Result<Bytes, Status>>>,
    share: Share,
    descriptor: MessageDescriptor,
    metrics: Arc<Metrics>,
}

impl<T: Upload> JsonSource<T> {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(reading) = &mut self.reading {
                let message = reading.await.expect("reading an object does not fail");
                self.reading = None;
                return message.map(Some);
            }
            if let Some(object) = self.objects.next()? {
                let descriptor = self.descriptor.clone();
                if object.len() <= AT_ONCE_BYTES {
                    return parse(&object, descriptor, TXN_OPS_MAX).map(Some);
                }
                self.reading = Some(run_short(move || parse(&object, descriptor, TXN_OPS_MAX)));
                continue;
            }
            self.share.set(self.objects.allocated())?;
            match self.body.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.objects.push(&data);
                    }
                }
                Some(Err(_)) => return Err(Status::new(Code::Canceled, "the client disconnected")),
                None if self.objects.unfinished() > 0 => {
                    return Err(Status::new(
                        Code::InvalidArgument,
                        "the body ended inside an object",
                    ));
                }
                None => return Ok(None),
            }
        }
    }
}

impl<T: Upload> Source for JsonSource<T> {
    fn next(&mut self) -> Pin<Box<dyn Future<Output = Result<Option<Bytes>, Status>> + Send + '_>> {
        Box::pin(async {
            let message = JsonSource::next(self).await?;
            let bytes = message.as_ref().map_or(0, Bytes::len);
            self.metrics.received_bytes.fetch_add(bytes as u64, Relaxed);
            Ok(message)
        })
    }
}
