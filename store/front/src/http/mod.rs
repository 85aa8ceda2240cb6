//! HTTP routing of the client port: gRPC, the JSON gateway and the health and metrics pages share
//! one listener.

mod access;
mod dashboard;
pub(crate) mod fuzzing;
mod gateway;
pub(crate) mod half_close;
mod json;
mod json_numbers;
mod json_size;
mod probes;
mod render;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use synod_api::Method;

pub use self::access::Access;
pub(crate) use self::access::foreign_origin;
pub use self::dashboard::{DASHBOARD, DASHBOARD_POLICY};
use crate::body::{Body, Upload};
use crate::grpc;
pub use crate::options::ConnectionLimits;
use crate::service::Service;

/// Bytes of an HTTP/2 request body that are read before a page that needs no body is sent.
const UNUSED_BODY_BYTES_MAX: usize = 64 * 1024;
/// The time to wait for the end of a request body that is not used.
const UNUSED_BODY_WAIT: Duration = Duration::from_secs(1);

/// The routes of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All routes.
    Clients,
    /// Only metrics, health, the version and the dashboard (`--listen-metrics-urls`).
    Metrics,
    /// Neither gRPC nor the JSON gateway (`--listen-client-http-urls` with
    /// `--enable-grpc-gateway=false`).
    Pages,
    /// Only gRPC, if `--listen-client-http-urls` names other ports for HTTP.
    Calls,
    /// All but gRPC (`--listen-client-http-urls`).
    Http,
    /// All but the JSON gateway (`--enable-grpc-gateway=false`).
    Ungated,
}

impl Scope {
    /// Whether gRPC is served.
    #[must_use]
    pub fn has_calls(self) -> bool {
        matches!(self, Scope::Clients | Scope::Calls | Scope::Ungated)
    }

    /// Whether the JSON gateway is served.
    #[must_use]
    pub fn has_gateway(self) -> bool {
        matches!(self, Scope::Clients | Scope::Http)
    }
}

/// The shared state of a listener's connections.
pub struct Front {
    /// The RPC handlers.
    pub service: Arc<Service>,
    /// The allowed hosts and origins.
    pub access: Access,
    /// The limits of a connection.
    pub limits: ConnectionLimits,
    /// The routes of this listener.
    pub scope: Scope,
}

/// Routes one request, over HTTP/1 or HTTP/2. Only the unary gRPC calls that take the fast path of
/// the `http2` module bypass this function.
pub(crate) async fn route(front: &Front, request: Request<impl Upload>) -> Response<Body> {
    if front.scope.has_calls() && grpc::is_grpc(&request) {
        if request.version() != Version::HTTP_2 {
            return probes::text(StatusCode::HTTP_VERSION_NOT_SUPPORTED, "gRPC needs HTTP/2\n");
        }
        return grpc::serve(&front.service, request).await;
    }
    let origin = request.headers().get(header::ORIGIN).cloned();
    let is_head = request.method() == http::Method::HEAD && request.version() == Version::HTTP_2;
    let mut response = match front.access.refuse(&request, front.service.backend()) {
        Some(refusal) => refusal,
        None => {
            let is_preflight = request.method() == http::Method::OPTIONS;
            let mut response = if is_preflight {
                Response::new(Body::empty())
            } else {
                route_http(front, request).await
            };
            front.access.add_cors_headers(origin, response.headers_mut());
            response
        }
    };
    if is_head {
        // For HTTP/1, hyper omits the body.
        *response.body_mut() = Body::empty();
    }
    if let Some(date) = date(SystemTime::now()) {
        response.headers_mut().insert(header::DATE, date);
    }
    response
}

/// Returns the value of the `Date` header, or `None` for a time outside the years 1970 to 9999.
pub(crate) fn date(now: SystemTime) -> Option<HeaderValue> {
    /// The last second of the year 9999, the latest date in HTTP.
    const SECONDS_MAX: u64 = 253_402_300_799;
    let since = now.duration_since(UNIX_EPOCH).ok()?;
    if since.as_secs() > SECONDS_MAX {
        return None;
    }
    HeaderValue::from_str(&httpdate::fmt_http_date(now)).ok()
}

/// Returns the path if it belongs to the JSON gateway. As in etcd, `/v3beta/` is an alias of
/// `/v3/`.
pub(crate) fn gateway_path(path: &str) -> Option<String> {
    path.strip_prefix("/v3/")
        .or_else(|| path.strip_prefix("/v3beta/"))
        .map(|rest| format!("/v3/{rest}"))
}

/// Routes a request that is not gRPC to the JSON gateway or to a page.
async fn route_http(front: &Front, mut request: Request<impl Upload>) -> Response<Body> {
    if let Some(redirect) = redirect_to_clean_path(request.uri()) {
        return redirect;
    }
    if front.scope.has_gateway()
        && let Some(path) = gateway_path(request.uri().path())
    {
        return gateway::serve(&front.service, &path, request).await;
    }
    if request.version() == Version::HTTP_2 {
        let _ = tokio::time::timeout(UNUSED_BODY_WAIT, discard(request.body_mut())).await;
    }
    if front.scope == Scope::Calls {
        let why = "this port serves only gRPC; use --listen-client-http-urls for HTTP\n";
        return probes::text(StatusCode::NOT_FOUND, why);
    }
    let request = request.map(drop);
    if let Some(response) = probes::serve(&front.service, front.scope, &request).await {
        return response;
    }
    // A gRPC path gets here if its request has another content type.
    if front.scope.has_gateway() && Method::by_path(request.uri().path()).is_some() {
        let why = "gRPC requires the content type application/grpc; JSON is served under /v3/\n";
        return probes::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, why);
    }
    probes::text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// Redirects a path such as `//v3/kv/put`, as etcd does. Serving it at once would let a request pass
/// the path rules of a proxy in front of the member.
fn redirect_to_clean_path(uri: &http::Uri) -> Option<Response<Body>> {
    let path = uri.path();
    if !path.contains("//") && !path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return None;
    }
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    // Browsers read a backslash as a slash, and `/\host` would lead to another site.
    let clean = segments.join("/").replace('\\', "%5C");
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let location = HeaderValue::from_str(&format!("/{clean}{query}")).ok()?;
    let mut response = probes::text(StatusCode::TEMPORARY_REDIRECT, "Temporary Redirect\n");
    response.headers_mut().insert(header::LOCATION, location);
    Some(response)
}

/// Reads a body that is not used. A response before its end would reset the stream, and a malformed
/// request would be answered as if it were valid.
async fn discard(body: &mut impl Upload) {
    let mut bytes = 0;
    while bytes <= UNUSED_BODY_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes += frame.data_ref().map_or(0, bytes::Bytes::len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a path with empty or relative segments is redirected, and never to another site.
    #[test]
    fn unclean_paths_are_redirected() {
        let location = |path: &str| {
            let response = redirect_to_clean_path(&path.parse().expect("a path"))?;
            Some(response.headers()[header::LOCATION].to_str().expect("text").to_owned())
        };
        assert_eq!(location("/v3/kv/put?to=//a"), None);
        assert_eq!(location("//v3/./x/../kv//put?a").as_deref(), Some("/v3/kv/put?a"));
        assert_eq!(location("/..//\\site").as_deref(), Some("/%5Csite"));
    }

    /// A valid time is formatted as HTTP requires; an invalid one is omitted.
    #[test]
    fn dates_good_and_bad() {
        let at = |seconds| date(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(784_111_777).expect("a date"), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(at(253_402_300_799).expect("the last"), "Fri, 31 Dec 9999 23:59:59 GMT");
        assert_eq!(at(253_402_300_800), None);
        assert_eq!(date(UNIX_EPOCH - Duration::from_secs(1)), None);
    }
}
