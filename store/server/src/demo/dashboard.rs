//! The demo's dashboard: the page of every member, with a picture of the cluster, each member's
//! data, and buttons for reads, writes and faults.
//!
//! The demo serves it at a port of its own, so that the page keeps working while any member is
//! stopped. It answers only its own page: a page from another site that the user has open must not
//! be able to trigger a fault, or to read or write a key.

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_front::contract::{Call, Level};
use synod_front::http::{DASHBOARD, DASHBOARD_POLICY};
use tokio::net::TcpListener;
use tokio::task::spawn_local;

use super::actions::Demo;
use super::cluster::Cluster;
use super::faults::{WITNESS, name};
use super::messages::Reply;
use super::ports::url;
use super::relay::ACCEPT_PAUSE;
use super::{chains, holdings, report, visitor};

/// The place in the members' page for the demo's panel.
const PANEL_MARK: &str = "<!-- The demo inserts its faults here. -->";

/// Bytes of an action that the demo's dashboard sends.
const ACTION_BYTES_MAX: usize = 4096;

const JSON: &str = "application/json";

/// Serves the dashboard until the runtime ends.
pub(super) async fn start(demo: &Arc<Demo>) -> Result<()> {
    let port = demo.cluster.ports.dashboard;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .with_context(|| format!("cannot listen on port {port}"))?;
    spawn_local(accept(listener, demo.clone()));
    Ok(())
}

async fn accept(listener: TcpListener, demo: Arc<Demo>) {
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let demo = demo.clone();
        let service = hyper::service::service_fn(move |request| {
            let demo = demo.clone();
            async move { Ok::<_, !>(answer(demo, request).await) }
        });
        let mut server = hyper::server::conn::http1::Builder::new();
        // An error means that the browser has left.
        spawn_local(
            server.timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service),
        );
    }
}

async fn answer(demo: Arc<Demo>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    if let Some(reason) = objection(&request) {
        return refusal(StatusCode::FORBIDDEN, reason);
    }
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/" | "/dashboard") => {
            respond(StatusCode::OK, "text/html; charset=utf-8", page(&demo.cluster))
        }
        (&Method::GET, "/state") => respond(StatusCode::OK, JSON, state(&demo).await.to_string()),
        (&Method::GET, "/chains") if demo.cluster.has_chain() => {
            chains::observe(&demo.cluster, &demo.blocks).await;
            respond(StatusCode::OK, JSON, demo.blocks.lock().await.view().to_string())
        }
        (&Method::GET, "/data") => {
            respond(StatusCode::OK, JSON, holdings::of(&demo.cluster).await.to_string())
        }
        (&Method::POST, "/action") => {
            perform(request, async move |action| demo.perform(action).await).await
        }
        (&Method::POST, "/call") => {
            perform(request, async move |call| visitor::perform(&demo.cluster, call).await).await
        }
        _ => refusal(StatusCode::NOT_FOUND, "there is no such page"),
    }
}

/// Returns the reason to refuse a request that may come from another site; `None` if the request is
/// acceptable.
fn objection<T>(request: &Request<T>) -> Option<&'static str> {
    let field = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    // DNS rebinding: another site can point its own host name at 127.0.0.1, and the browser then
    // treats this server as that site's origin.
    let host = field(header::HOST).unwrap_or_default();
    let host_name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    if host_name != "127.0.0.1" && !host_name.eq_ignore_ascii_case("localhost") {
        return Some("the demo answers only at 127.0.0.1 and localhost");
    }
    if field(header::ORIGIN)
        .is_some_and(|origin| !origin.eq_ignore_ascii_case(&format!("http://{host}")))
    {
        return Some("the demo answers only its own page");
    }
    // An HTML form cannot send this content type, and a script of another origin needs a CORS
    // permission for it that this server never gives.
    if request.method() == Method::POST && field(header::CONTENT_TYPE) != Some(JSON) {
        return Some("an action must have the content type application/json");
    }
    None
}

/// Parses the request's body, and responds with the result of `work` on it.
async fn perform<T: DeserializeOwned + 'static>(
    request: Request<Incoming>,
    work: impl AsyncFnOnce(T) -> Result<Reply> + 'static,
) -> Response<Full<Bytes>> {
    let Ok(body) = Limited::new(request.into_body(), ACTION_BYTES_MAX).collect().await else {
        return refusal(StatusCode::PAYLOAD_TOO_LARGE, "the action is too long");
    };
    let action = match serde_json::from_slice(&body.to_bytes()) {
        Ok(action) => action,
        Err(error) => {
            return refusal(StatusCode::BAD_REQUEST, &format!("this is no action: {error}"));
        }
    };
    // As a task of its own, the action is completed even if the browser leaves.
    match spawn_local(async move { work(action).await }).await {
        Ok(Ok(reply)) => respond(StatusCode::OK, JSON, json!(reply).to_string()),
        Ok(Err(error)) => refusal(StatusCode::BAD_REQUEST, &format!("{error:#}")),
        Err(panic) => refusal(StatusCode::INTERNAL_SERVER_ERROR, &panic.to_string()),
    }
}

/// Builds the page: a member's dashboard, with the demo's panel inserted.
fn page(cluster: &Cluster) -> String {
    let scripts = concat!(
        include_str!("data.js"),
        include_str!("timeline.js"),
        include_str!("chains.js"),
        include_str!("hint.js"),
        include_str!("replies.js"),
        include_str!("panel.js")
    );
    let panel = format!(
        "{}<script>\ndocument.body.dataset.home = \"{}\";\n{scripts}</script>",
        include_str!("panel.html"),
        home_url(cluster),
    );
    DASHBOARD.replace(PANEL_MARK, &panel)
}

/// The URL of the member that the rest of the page asks about the cluster: the first running member
/// on the largest side of the partition.
fn home_url(cluster: &Cluster) -> String {
    let faults = cluster.current_faults();
    let member = faults.running_on(faults.main_side()).first().copied().unwrap_or(0);
    url(cluster.ports.clients[member])
}

/// The members' roles and faults, as `panel.js` draws them.
async fn state(demo: &Demo) -> Value {
    let cluster = &demo.cluster;
    let leader = cluster.leader().await;
    let faults = cluster.current_faults();
    let members = faults.members.iter().enumerate().map(|(member, condition)| {
        json!({
            "name": name(member),
            "description": report::describe(&faults, member, leader),
            "side": condition.side,
            "delayMs": condition.delay.as_millis(),
            "isLeader": leader == Some(member),
            "isCut": faults.is_cut(member),
            "isStopped": condition.is_stopped,
            "isLying": condition.is_lying,
            "reachesWitness": faults.reaches_witness(member),
        })
    });
    let witness = faults.witness.map(|witness| {
        json!({
            "name": WITNESS,
            "description": report::describe_witness(witness),
            "delayMs": witness.delay.as_millis(),
            "isWitness": true,
            "isCut": witness.is_cut,
            "isStopped": witness.is_stopped,
        })
    });
    let levels =
        Level::ALL.into_iter().filter(|level| cluster.contract.check(Call::Read, *level).is_ok());
    json!({
        "home": home_url(cluster),
        "witness": witness,
        "mayLie": cluster.has_proxy(),
        "hasChain": cluster.has_chain(),
        "levels": Value::from_iter(levels.map(Level::name)),
        "experiment": demo.experiment,
        "members": Value::from_iter(members),
    })
}

fn refusal(status: StatusCode, message: &str) -> Response<Full<Bytes>> {
    respond(status, JSON, json!({ "message": message }).to_string())
}

fn respond(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let fields = [
        (header::CONTENT_TYPE, content_type),
        // The policy forbids frames, in which another site could get the user to click a button.
        (header::CONTENT_SECURITY_POLICY, DASHBOARD_POLICY),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    for (name, value) in fields {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
