//! Pages for load balancers and browsers: `/health`, `/livez`, `/readyz`, `/version`, `/metrics`,
//! `/dashboard`, `/chain`, `/debug/vars`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderValue, Method, Request, Response, StatusCode, header};

use super::Scope;
use super::dashboard::{self, DASHBOARD, DASHBOARD_POLICY};
use crate::backend::Backend;
use crate::body::Body;
use crate::call::metadata::Metadata;
use crate::service::Service;
use crate::service::probe::{Check, Freshness, STARTING};

/// Handles the request if it is for one of these pages.
pub(super) async fn serve(
    service: &Arc<Service>,
    scope: Scope,
    request: &Request<()>,
) -> Option<Response<Body>> {
    let path = request.uri().path().strip_prefix('/')?;
    // As in etcd, a path such as `/readyz/linearizable_read` selects one check.
    let (page, only) = match path.split_once('/') {
        Some((page @ ("livez" | "readyz"), check)) => (page, Some(check)),
        _ => (path, None),
    };
    match page {
        "health" | "livez" | "readyz" | "metrics" | "version" | "dashboard"
        | "dashboard/cluster" => {}
        "dashboard/clients" if scope.has_gateway() => {}
        // This page shows the command line, and the metrics port is usually open to a whole
        // network, without TLS.
        "debug/vars" if scope != Scope::Metrics => {}
        // Blocks contain keys and values, so they are served only beside the gateway. Proof of work
        // has no users, so the gateway shows the same data to the same clients.
        "chain" if scope.has_gateway() => {}
        _ => return None,
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
        return Some(response);
    }
    let query = request.uri().query().unwrap_or_default();
    Some(match page {
        "health" => health(service, query).await,
        "livez" => checks(service, "livez", &Check::LIVE, only, query).await,
        // No query may exclude this.
        "readyz" if !service.backend().admits_clients() => {
            text(StatusCode::SERVICE_UNAVAILABLE, format!("[-]start failed: {STARTING}\n"))
        }
        "readyz" => {
            let mut all = Check::READY.to_vec();
            if service.backend().witness_status().is_some() {
                all.push(Check::Witness);
            }
            checks(service, "readyz", &all, only, query).await
        }
        "version" => version(service),
        "metrics" => metrics(service).await,
        "dashboard" => match &service.options().interceptor {
            Some(demo) => redirect(demo.dashboard_url()),
            None => dashboard_page(),
        },
        "dashboard/cluster" | "dashboard/clients" => dashboard_data(service, scope, request).await,
        "chain" => chain(service.backend(), query).await,
        _ => json(StatusCode::OK, service.variables()),
    })
}

/// `/version`: etcd's three versions, and Synod's release and protocol.
fn version(service: &Service) -> Response<Body> {
    let minor = service.options().minor_version();
    let versions = serde_json::json!({
        "etcdserver": service.options().version,
        "etcdcluster": format!("{minor}.0"),
        "storage": format!("{minor}.0"),
        "synod": env!("CARGO_PKG_VERSION"),
        "protocol": service.backend().contract().protocol,
    });
    json(StatusCode::OK, versions)
}

/// `/metrics`, in the text format of Prometheus.
async fn metrics(service: &Service) -> Response<Body> {
    let mut response = match service.metrics_page().await {
        Ok(page) => text(StatusCode::OK, page),
        Err(status) => return text(StatusCode::INTERNAL_SERVER_ERROR, status.message),
    };
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// `/dashboard/cluster` and `/dashboard/clients`.
async fn dashboard_data(service: &Service, scope: Scope, request: &Request<()>) -> Response<Body> {
    // Of all headers of a call, only the token counts here.
    let credentials = Metadata::read(request.headers()).unwrap_or_default().credentials;
    let mut metadata = Metadata::default();
    metadata.credentials = credentials;
    if request.uri().path().ends_with("/clients") {
        return json(StatusCode::OK, dashboard::clients(service, &metadata).await);
    }
    let direct: Vec<String> = values(request.uri().query().unwrap_or_default(), "direct").collect();
    match dashboard::cluster(service, scope, &metadata, &direct).await {
        Some(cluster) => json(StatusCode::OK, cluster),
        None => {
            let message = "this is a proxy; open the dashboard of a member";
            json(StatusCode::NOT_FOUND, serde_json::json!({ "message": message }))
        }
    }
}

fn dashboard_page() -> Response<Body> {
    let mut response = text(StatusCode::OK, DASHBOARD);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(DASHBOARD_POLICY));
    response
}

fn redirect(url: &str) -> Response<Body> {
    let mut response = text(StatusCode::FOUND, format!("see {url}\n"));
    if let Ok(location) = HeaderValue::from_str(url) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

/// `/chain?height=N`: blocks of proof of work, for `synod chain`. Without a height, they start at
/// the tip of the chain.
async fn chain(backend: &dyn Backend, query: &str) -> Response<Body> {
    let Ok(height) = values(query, "height").next().map_or(Ok(u64::MAX), |text| text.parse())
    else {
        return text(StatusCode::BAD_REQUEST, "height: expected a whole number\n");
    };
    let Some(page) = backend.chain(height).await else {
        let protocol = backend.contract().protocol;
        return text(
            StatusCode::NOT_FOUND,
            format!("this member runs {protocol}, and has no chain\n"),
        );
    };
    let mut response = text(StatusCode::OK, page);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// All values of a query parameter.
fn values(query: &str, name: &str) -> impl Iterator<Item = String> {
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (unescaped(key) == name).then(|| unescaped(value))
    })
}

/// Decodes percent-encoding, and `+` as a space. Invalid escapes stay as they are.
fn unescaped(text: &str) -> String {
    let mut bytes = text.as_bytes().iter();
    let mut out = Vec::with_capacity(text.len());
    while let Some(&byte) = bytes.next() {
        let digits = bytes.as_slice().get(..2).and_then(|two| std::str::from_utf8(two).ok());
        match (byte, digits.and_then(|two| u8::from_str_radix(two, 16).ok())) {
            (b'%', Some(meant)) => {
                out.push(meant);
                bytes.nth(1);
            }
            (b'+', _) => out.push(b' '),
            _ => out.push(byte),
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// `/health`: checks alarms, the leader, and a read.
async fn health(service: &Arc<Service>, query: &str) -> Response<Body> {
    let is_serializable = values(query, "serializable").next().is_some_and(|value| value == "true");
    let freshness = if is_serializable { Freshness::Local } else { Freshness::Linearizable };
    let excluded: Vec<String> = values(query, "exclude").collect();
    // As in etcd, `health` is a string and not a boolean.
    let (status, healthy, reason) = match service.health(freshness, &excluded).await {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    let metrics = service.metrics();
    let counter =
        if status.is_success() { &metrics.health_successes } else { &metrics.health_failures };
    counter.fetch_add(1, Relaxed);
    json(status, serde_json::json!({ "health": healthy, "reason": reason }))
}

/// `/livez` and `/readyz`: runs `all` checks that the query does not exclude, or `only` one. The
/// output has etcd's format.
async fn checks(
    service: &Arc<Service>,
    page: &'static str,
    all: &[Check],
    only: Option<&str>,
    query: &str,
) -> Response<Body> {
    let excluded: Vec<String> = values(query, "exclude").collect();
    let is_excluded = |check: &Check| excluded.iter().any(|name| name == check.name());
    let chosen: Vec<Check> = match only {
        None | Some("") => all.iter().copied().filter(|check| !is_excluded(check)).collect(),
        Some(name) => match all.iter().find(|check| check.name() == name) {
            Some(check) => vec![*check],
            None => return text(StatusCode::NOT_FOUND, "404 page not found\n"),
        },
    };
    let mut lines = String::new();
    let mut failed = false;
    for check in chosen {
        let outcome = service.check(check).await;
        service.metrics().count_check(page, check.name(), outcome.is_ok());
        match outcome {
            Ok(()) => lines.push_str(&format!("[+]{} ok\n", check.name())),
            Err(why) => {
                failed = true;
                lines.push_str(&format!("[-]{} failed: {why}\n", check.name()));
            }
        }
    }
    for name in excluded.iter().filter(|name| !name.is_empty()) {
        if !all.iter().any(|check| check.name() == name) {
            tracing::warn!(page, name, "there is no such check to exclude");
        }
    }
    if failed {
        return text(StatusCode::SERVICE_UNAVAILABLE, lines);
    }
    let verbose = values(query, "verbose").next().is_some();
    text(StatusCode::OK, if verbose { lines + "ok\n" } else { "ok\n".to_owned() })
}

fn json(status: StatusCode, value: serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::full(value.to_string()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// A plain text response.
pub(super) fn text(status: StatusCode, text: impl Into<String>) -> Response<Body> {
    let mut response = Response::new(Body::full(text.into()));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}
