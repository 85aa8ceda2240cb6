//! The playground's HTTP server. It listens on loopback, and keeps no state between requests.
//!
//! | request | response |
//! |---|---|
//! | `GET /` | the page |
//! | `GET /contents` | the protocols and the lessons |
//! | `GET /story/NAME` | the script of a lesson |
//! | `GET /run` | the film of the simulated run that the flags named |
//! | `POST /play` | the frames of the script in the request |
//!
//! Loopback keeps other machines out, but any site that is open in the user's browser can send
//! requests to it. [`check_source`] keeps such a site from playing scripts and reading responses.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::page;
use crate::{lessons, requests};

/// The page may run its own code and talk to its own server, and nothing else. It needs
/// `unsafe-inline` because its JavaScript and styles are inside its HTML, and `data:` for its icon.
const CONTENT_SECURITY_POLICY: &str = concat!(
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; ",
    "connect-src 'self'; img-src data:; frame-ancestors 'none'; base-uri 'none'; ",
    "form-action 'none'",
);

/// The largest body of a request, in bytes. A game has at most 5,000 commands, so this leaves about
/// 200 bytes for each. A script with thousands of longer commands is refused here.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Scripts that are played at once. Each occupies a thread, and further scripts wait their turn.
const GAMES_MAX: usize = 2;

/// The pause after a failed `accept`: it avoids a busy loop, and is too short for a user to mind.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

const HTML: &str = "text/html; charset=utf-8";
const JSON: &str = "application/json";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// What all connections share.
struct Server {
    /// Has [`GAMES_MAX`] permits. A script holds one while it is played.
    game_permits: Arc<Semaphore>,
    /// The film as JSON, if the command was started with a simulated run.
    film: Option<Bytes>,
}

/// The body of a successful response.
struct Content {
    content_type: &'static str,
    body: Bytes,
}

impl Content {
    fn new(content_type: &'static str, body: impl Into<Bytes>) -> Content {
        Content { content_type, body: body.into() }
    }
}

/// A response with an error status. The message is for the user, and is sent as plain text.
struct HttpError {
    status: StatusCode,
    message: String,
}

impl HttpError {
    fn new(status: StatusCode, message: impl Into<String>) -> HttpError {
        HttpError { status, message: message.into() }
    }
}

/// Serves the playground until the process exits. It prints its URL, with `fragment` at the end.
///
/// # Errors
/// If the server cannot start, as when the port is in use.
pub(super) fn serve(port: u16, fragment: &str, film: Option<Bytes>) -> anyhow::Result<()> {
    // One worker is enough, because scripts are played on other threads.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(listen(port, fragment, film))
}

async fn listen(port: u16, fragment: &str, film: Option<Bytes>) -> anyhow::Result<()> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}; choose another --port"))?;
    // With port 0, only the listener knows the real port.
    let address = listener.local_addr()?;
    println!("The playground is open at http://{address}/{fragment} (Ctrl-C closes it)");

    let server = Arc::new(Server { game_permits: Arc::new(Semaphore::new(GAMES_MAX)), film });
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The error is temporary, such as too many open files.
            tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        tokio::spawn(serve_connection(server.clone(), stream));
    }
}

async fn serve_connection(server: Arc<Server>, stream: TcpStream) {
    let service = hyper::service::service_fn(move |request| {
        let server = server.clone();
        async move {
            let result = route(&server, request).await;
            Ok::<_, !>(into_response(result))
        }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    // With a timer, hyper closes a connection whose request headers do not arrive in time.
    http.timer(TokioTimer::new());
    // The browser may leave at any time, so an error is not worth reporting.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

/// Answers a request by its method and path.
async fn route(server: &Server, request: Request<Incoming>) -> Result<Content, HttpError> {
    check_source(&request)?;
    if request.method() == Method::POST && request.uri().path() == "/play" {
        return play(server, request).await;
    }
    if request.method() != Method::GET {
        return Err(HttpError::new(StatusCode::METHOD_NOT_ALLOWED, "GET, or POST to /play"));
    }
    match request.uri().path() {
        "/" => Ok(Content::new(HTML, page::served())),
        "/contents" => {
            let mut contents = requests::contents();
            // This field tells the page whether to ask for `/run`.
            contents["run"] = server.film.is_some().into();
            Ok(Content::new(JSON, contents.to_string()))
        }
        "/run" => match &server.film {
            Some(film) => Ok(Content::new(JSON, film.clone())),
            None => {
                let message = "start `synod play` with the --seed of a run";
                Err(HttpError::new(StatusCode::NOT_FOUND, message))
            }
        },
        path => match path.strip_prefix("/story/").and_then(lessons::script) {
            Some(script) => Ok(Content::new(PLAIN_TEXT, script)),
            None => Err(HttpError::new(StatusCode::NOT_FOUND, "there is no such page")),
        },
    }
}

/// Refuses requests from the pages of other sites.
fn check_source<T>(request: &Request<T>) -> Result<(), HttpError> {
    // DNS rebinding: a site can point its own name at 127.0.0.1, and the browser then treats this
    // server as part of that site. The site's name remains in the Host header, so only the names of
    // loopback are accepted there. A missing header counts as the empty name, and is refused.
    let host = header_text(request, header::HOST).unwrap_or_default();
    let host_name = host.rsplit_once(':').map_or(host, |(name, _port)| name);
    let is_loopback = host_name.eq_ignore_ascii_case("localhost") || host_name == "127.0.0.1";
    if !is_loopback {
        let message = "the playground answers to 127.0.0.1 and localhost alone";
        return Err(HttpError::new(StatusCode::MISDIRECTED_REQUEST, message));
    }

    // A site can also post to 127.0.0.1 directly, and keep the CPU busy with scripts. The browser
    // then names that site in the Origin header, always in ASCII, so `header_text` finds it.
    //
    // A request without an origin is accepted, because opening the page itself sends none. Another
    // site can send such a GET too, but a GET plays no script, and the browser does not let that
    // site read the response.
    if let Some(origin) = header_text(request, header::ORIGIN) {
        let is_own_page = origin.eq_ignore_ascii_case(&format!("http://{host}"));
        if !is_own_page {
            let message = "the playground answers to its own page alone";
            return Err(HttpError::new(StatusCode::FORBIDDEN, message));
        }
    }
    Ok(())
}

/// Returns a header's value, or `None` if the header is missing or is not ASCII text.
fn header_text<T>(request: &Request<T>, name: HeaderName) -> Option<&str> {
    request.headers().get(name)?.to_str().ok()
}

/// Plays the request's script on another thread, so that a long script delays no other request.
async fn play(server: &Server, request: Request<Incoming>) -> Result<Content, HttpError> {
    // Reading also fails if the connection breaks, but then no page is left to show the message.
    let Ok(body) = Limited::new(request.into_body(), BODY_BYTES_MAX).collect().await else {
        let message = format!("a game's script has at most {BODY_BYTES_MAX} bytes");
        return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    };
    // If the browser disconnects, this future is dropped, but the script keeps running. So the
    // script's thread must own the permit. The semaphore is never closed, so the result is `Ok`.
    let permit = server.game_permits.clone().acquire_owned().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        requests::play(&body.to_bytes())
    });
    match task.await {
        Ok(Ok(frames)) => Ok(Content::new(JSON, frames)),
        Ok(Err(problem)) => Err(HttpError::new(StatusCode::BAD_REQUEST, problem)),
        // A panic is a bug of the protocol. It ends only this script, and the server continues.
        Err(_panic) => {
            let message =
                "the protocol failed; standard error says where. Please report the script";
            Err(HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, message))
        }
    }
}

/// Makes the HTTP response for a result, with the headers that every response has.
fn into_response(result: Result<Content, HttpError>) -> Response<Full<Bytes>> {
    let (status, content) = match result {
        Ok(content) => (StatusCode::OK, content),
        Err(error) => (error.status, Content::new(PLAIN_TEXT, error.message)),
    };
    let mut response = Response::new(Full::new(content.body));
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, content.content_type),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        // The next `synod play` on this port may serve another film, or another version.
        (header::CACHE_CONTROL, "no-store"),
        // An error message can repeat text of the request, which must not be taken for HTML.
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // A site that the page links to need not learn the playground's address.
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
