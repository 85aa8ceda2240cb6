//! The HTTP port of `synod witness`: objects with conditional requests, `/health` and `/metrics`.
//!
//! No request lists the objects. Their names are random, so one cluster cannot find the
//! object of another.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use synod_engine::witness::{
    OBJECT_BYTES_MAX, OBJECTS_PATH, RACE_SUFFIX, SERVER_HEADER, SwapOutcome,
};
use synod_net::descriptors::PortKind;
use synod_net::metrics_page::Page;
use synod_net::{Accepted, Listener, Throttle, TlsPort, unlabelled};
use synod_tls::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::objects::Objects;

/// Open connections of `synod witness`; each member keeps one.
const CONNECTIONS_MAX: usize = 16_384;
/// How long `synod witness` waits for a request's head, and then for its body. It then closes the
/// connection.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Bytes of a request's head at `synod witness`.
const HEAD_BYTES_MAX: usize = 8192;
/// The pause after a failure to accept, which usually means that no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

type Response = http::Response<Full<Bytes>>;

/// What all connections share.
pub(super) struct Service {
    objects: Objects,
    tls: Option<TlsPort>,
    counters: Counters,
    warnings: Throttle,
    /// Notified when the objects can no longer be served.
    pub(super) failed: Notify,
}

#[derive(Default)]
struct Counters {
    reads: AtomicU64,
    writes: AtomicU64,
    conflicts: AtomicU64,
    errors: AtomicU64,
}

impl Service {
    pub(super) fn new(objects: Objects, tls: Option<TlsPort>) -> Arc<Service> {
        Arc::new(Service {
            objects,
            tls,
            counters: Counters::default(),
            warnings: Throttle::new(),
            failed: Notify::new(),
        })
    }

    /// Accepts connections until the runtime ends.
    pub(super) async fn accept(self: Arc<Self>, listener: Listener) {
        loop {
            let Ok((accepted, from)) = listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let open = PortKind::Client.open();
            let Some(slot) = PortKind::Client.admit(&from, open, CONNECTIONS_MAX) else { continue };
            let service = self.clone();
            tokio::spawn(async move {
                service.connect(accepted, &from).await;
                drop(slot);
            });
        }
    }

    async fn connect(self: Arc<Self>, accepted: Accepted, from: &str) {
        let socket = match accepted {
            Accepted::Tcp(stream) => {
                // This fails only if the client has disconnected.
                let _ = stream.set_nodelay(true);
                Socket::from(stream)
            }
            Accepted::Unix(stream) => Socket::from(stream),
        };
        let Some(tls) = &self.tls else { return self.serve(socket).await };
        if let Some(stream) = tls.accept(socket, from, SILENCE_MAX).await {
            self.serve(stream).await;
        }
    }

    async fn serve(self: Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin + 'static) {
        let handler = hyper::service::service_fn(move |request| {
            let service = self.clone();
            async move {
                let response = service.clone().answer(request).await;
                Ok::<_, !>(response.unwrap_or_else(|error| service.refuse(&error)))
            }
        });
        let mut server = hyper::server::conn::http1::Builder::new();
        server
            .timer(TokioTimer::new())
            .header_read_timeout(SILENCE_MAX)
            .max_buf_size(HEAD_BYTES_MAX);
        // An error means that the client has left, was silent, or does not speak HTTP.
        let _ = server.serve_connection(TokioIo::new(stream), handler).await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Response> {
        let header = |name: &str| Some(request.headers().get(name)?.to_str().unwrap_or_default());
        if synod_net::browser::is_from_a_page(request.method().as_str(), header) {
            return Ok(respond(StatusCode::FORBIDDEN, "a witness does not answer web pages\n"));
        }
        let path = request.uri().path();
        let name = path.strip_prefix(OBJECTS_PATH).map(str::to_owned);
        match (request.method(), name) {
            (&Method::GET, Some(name)) => self.read(name).await,
            (&Method::PUT, Some(name)) => self.swap(name, request).await,
            (&Method::DELETE, Some(name)) if name.ends_with(RACE_SUFFIX) => {
                spawn_blocking(move || self.objects.delete(&name)).await??;
                Ok(respond(StatusCode::OK, ""))
            }
            (_, Some(_)) => Ok(respond(StatusCode::METHOD_NOT_ALLOWED, "expected GET or PUT\n")),
            _ if path == "/health" => {
                spawn_blocking(move || self.objects.check_writable()).await??;
                Ok(respond(StatusCode::OK, "ok\n"))
            }
            _ if path == "/metrics" => Ok(respond(StatusCode::OK, self.metrics())),
            _ => Ok(respond(StatusCode::NOT_FOUND, "there is no such page\n")),
        }
    }

    async fn read(self: Arc<Self>, name: String) -> io::Result<Response> {
        self.counters.reads.fetch_add(1, Relaxed);
        // A member takes a successful read as the sign that it could claim.
        let read = move || {
            self.objects.check_writable()?;
            self.objects.read(&name)
        };
        Ok(match spawn_blocking(read).await?? {
            Some(object) => with_version(&object.version, object.bytes),
            None => respond(StatusCode::NOT_FOUND, "there is no such object\n"),
        })
    }

    async fn swap(
        self: Arc<Self>,
        name: String,
        request: Request<Incoming>,
    ) -> io::Result<Response> {
        let field = |name| request.headers().get(name).map(HeaderValue::to_str);
        let expected = match (field(header::IF_MATCH), field(header::IF_NONE_MATCH)) {
            (Some(Ok(version)), None) => Some(version.to_owned()),
            (None, Some(Ok("*"))) => None,
            _ => {
                let why = "expected either If-Match: ETAG or If-None-Match: *\n";
                return Ok(respond(StatusCode::PRECONDITION_REQUIRED, why));
            }
        };
        let body = Limited::new(request.into_body(), OBJECT_BYTES_MAX).collect();
        let Ok(Ok(body)) = timeout(SILENCE_MAX, body).await else {
            let why = format!("expected a complete body of at most {OBJECT_BYTES_MAX} bytes\n");
            return Ok(respond(StatusCode::BAD_REQUEST, why));
        };
        let service = self.clone();
        let swap = move || service.objects.swap(&name, expected.as_deref(), &body.to_bytes());
        Ok(match spawn_blocking(swap).await?? {
            SwapOutcome::Written(version) => {
                self.counters.writes.fetch_add(1, Relaxed);
                with_version(&version, Vec::new())
            }
            SwapOutcome::Conflict => {
                self.counters.conflicts.fetch_add(1, Relaxed);
                respond(StatusCode::PRECONDITION_FAILED, "the object has another version\n")
            }
        })
    }

    fn refuse(&self, error: &io::Error) -> Response {
        let text = format!("{error}\n");
        let status = match error.kind() {
            io::ErrorKind::InvalidInput => return respond(StatusCode::BAD_REQUEST, text),
            io::ErrorKind::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        self.counters.errors.fetch_add(1, Relaxed);
        if let Some(others) = self.warnings.event() {
            tracing::error!(%error, others, "cannot read or write an object");
        }
        if self.objects.has_failed() {
            self.failed.notify_one();
        }
        respond(status, text)
    }

    fn metrics(&self) -> String {
        let mut page = Page::default();
        unlabelled! { page;
            /// The stored objects.
            gauge "synod_witness_server_objects" = self.objects.count();
            /// Reads of objects.
            counter "synod_witness_server_reads_total" = self.counters.reads.load(Relaxed);
            /// Conditional writes that were stored.
            counter "synod_witness_server_writes_total" = self.counters.writes.load(Relaxed);
            /// Conditional writes that found another version.
            counter "synod_witness_server_conflicts_total" = self.counters.conflicts.load(Relaxed);
            /// Requests that failed because of the disk or of --max-objects.
            counter "synod_witness_server_errors_total" = self.counters.errors.load(Relaxed);
        }
        page.into_text()
    }
}

fn with_version(version: &str, bytes: Vec<u8>) -> Response {
    let mut response = respond(StatusCode::OK, bytes);
    let headers = response.headers_mut();
    headers.insert(header::ETAG, version.parse().expect("a version is ASCII"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    response
}

fn respond(status: StatusCode, body: impl Into<Bytes>) -> Response {
    let response = http::Response::builder()
        .status(status)
        .header(SERVER_HEADER, "1")
        .header(header::CONTENT_TYPE, "text/plain")
        .header(header::CACHE_CONTROL, "no-store");
    response.body(Full::new(body.into())).expect("the headers are valid")
}
