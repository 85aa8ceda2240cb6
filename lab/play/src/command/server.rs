//! The playground's server: one page, and the answers to its scripts. It listens on loopback and
//! keeps nothing.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::page;
use crate::{lessons, requests};

/// The page may run its own code and talk to its own server, and nothing else.
const POLICY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; \
                      img-src data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// The bytes of a request: more than the longest script needs.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Scripts that are played at once.
const GAMES_MAX: usize = 2;

/// Serves the playground until the process ends. It prints its address with `fragment` at the end;
/// `run` is the end of a simulated run as JSON.
pub(super) fn serve(port: u16, fragment: &str, run: Option<Bytes>) -> anyhow::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let listener = TcpListener::bind(address).await;
        let listener = listener
            .with_context(|| format!("cannot listen on {address}; choose another --port"))?;
        println!(
            "The playground is open at http://{}/{fragment} (Ctrl-C closes it)",
            listener.local_addr()?
        );
        let games = Arc::new(Semaphore::new(GAMES_MAX));
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                // The error is temporary, such as too many open files. The pause avoids a busy
                // loop.
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                continue;
            };
            tokio::spawn(serve_connection(stream, games.clone(), run.clone()));
        }
    })
}

async fn serve_connection(stream: TcpStream, games: Arc<Semaphore>, run: Option<Bytes>) {
    let service = hyper::service::service_fn(move |request| {
        let games = games.clone();
        let run = run.clone();
        async move { Ok::<_, Infallible>(into_response(answer(request, &games, run).await)) }
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    // The browser may leave at any time, so an error is not worth reporting.
    let _ = server.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service).await;
}

/// A body with its content type, or an error status with its message.
type Answer = Result<(Bytes, &'static str), (StatusCode, String)>;

/// Routes a request by its method and path.
async fn answer(request: Request<Incoming>, games: &Arc<Semaphore>, run: Option<Bytes>) -> Answer {
    check_source(&request)?;
    let path = request.uri().path().to_owned();
    if request.method() == Method::POST && path == "/play" {
        return play(request, games.clone()).await;
    }
    if request.method() != Method::GET {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "GET, or POST to /play".to_owned()));
    }
    match path.as_str() {
        "/" => Ok((page::served().into(), "text/html; charset=utf-8")),
        "/contents" => {
            let mut contents = requests::contents();
            contents["run"] = run.is_some().into();
            Ok((contents.to_string().into(), "application/json"))
        }
        "/run" => match run {
            Some(run) => Ok((run, "application/json")),
            None => Err((
                StatusCode::NOT_FOUND,
                "start `synod play` with the --seed of a run".to_owned(),
            )),
        },
        _ => match path.strip_prefix("/story/").and_then(lessons::script) {
            Some(script) => Ok((script.into(), "text/plain; charset=utf-8")),
            None => Err((StatusCode::NOT_FOUND, "there is no such page".to_owned())),
        },
    }
}

/// Refuses requests from other sites' pages. Such a request has a foreign origin or, after DNS
/// rebinding, a foreign host name.
fn check_source<T>(request: &Request<T>) -> Result<(), (StatusCode, String)> {
    let text =
        |name| request.headers().get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let host = text(header::HOST).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    if !["localhost", "127.0.0.1"].contains(&name.to_ascii_lowercase().as_str()) {
        let problem = "the playground answers to 127.0.0.1 and localhost alone";
        return Err((StatusCode::MISDIRECTED_REQUEST, problem.to_owned()));
    }
    match text(header::ORIGIN) {
        Some(origin) if !origin.eq_ignore_ascii_case(&format!("http://{host}")) => {
            Err((StatusCode::FORBIDDEN, "the playground answers to its own page alone".to_owned()))
        }
        _ => Ok(()),
    }
}

/// Plays a script on another thread.
async fn play(request: Request<Incoming>, games: Arc<Semaphore>) -> Answer {
    let wrong = |problem: String| (StatusCode::BAD_REQUEST, problem);
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect().await;
    let body = body.map_err(|_| {
        (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("a game's script has at most {BODY_BYTES_MAX} bytes"),
        )
    })?;
    // The script keeps running if the browser disconnects, so its thread must own the permit.
    let permit = games.acquire_owned().await;
    let played = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        requests::play(&body.to_bytes())
    });
    // A panic is a bug of the protocol: its message is on standard error, and the server continues.
    let played = played.await.map_err(|_| {
        let problem = "the protocol failed; standard error says where. Please report the script";
        (StatusCode::INTERNAL_SERVER_ERROR, problem.to_owned())
    })?;
    Ok((played.map_err(wrong)?.into(), "application/json"))
}

/// Adds the status, the content type and the security headers to an answer.
fn into_response(answer: Answer) -> Response<Full<Bytes>> {
    let (status, body, kind) = match answer {
        Ok((body, kind)) => (StatusCode::OK, body, kind),
        Err((status, problem)) => (status, problem.into(), "text/plain; charset=utf-8"),
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
