//! Access control for HTTP: the host names that the member answers to, and the web pages that may
//! call it.
//!
//! A request of a browser is served only for the cluster's own dashboard, or for an origin that
//! `--cors` names. [`synod_net::browser`] describes the attacks. Other clients are subject only to
//! `--host-whitelist`, because their proxies and load balancers may have any name.

use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use synod_net::browser::{self, split_port};

use super::Front;
use super::probes::text;
use crate::backend::Backend;
use crate::body::Body;

/// The header that the dashboard sends to its own origin. A page of another origin cannot send it
/// without the permission of a CORS preflight.
const DASHBOARD_HEADER: &str = "synod-dashboard";

/// The headers of which a reverse proxy adds at least one.
const FORWARDING_HEADERS: [&str; 5] =
    ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The allowed hosts and origins.
#[derive(Clone, Debug)]
pub struct Access {
    /// Empty if clients that are no browsers may name any host.
    hosts: Vec<String>,
    origins: Vec<String>,
    /// Whether the connection has TLS. The certificate then prevents DNS rebinding.
    is_tls: bool,
}

impl Access {
    /// Takes the host names to answer to, and the origins whose pages may call the member. `*` in a
    /// list allows all.
    #[must_use]
    pub fn new(hosts: Vec<String>, origins: Vec<String>) -> Access {
        let hosts = if hosts.iter().any(|host| host == "*") { Vec::new() } else { hosts };
        // People copy an origin from the address bar, which adds a slash.
        let origins = origins.iter().map(|origin| origin.trim_end_matches('/').to_owned());
        Access { hosts, origins: origins.collect(), is_tls: false }
    }

    /// Allows only loopback's host names, and the pages that are served at this local port.
    #[must_use]
    pub fn for_local_pages(port: u16) -> Access {
        let hosts = ["127.0.0.1", "localhost"];
        let origins = hosts.map(|host| format!("http://{host}:{port}"));
        Access::new(hosts.map(str::to_owned).into(), origins.into())
    }

    /// Returns the refusal of a request that must not be served. Browsers do not apply CORS to
    /// WebSockets, and apply it to a POST only after it was executed, so the server has to refuse.
    pub(crate) fn refuse<T>(
        &self,
        request: &Request<T>,
        backend: &dyn Backend,
    ) -> Option<Response<Body>> {
        let (host, _) = split_port(authority(request));
        let is_listed = self.hosts.iter().any(|listed| listed.eq_ignore_ascii_case(host));
        if !self.is_tls && !self.hosts.is_empty() && !is_listed {
            let why = "rejected: the host is not on the list of --host-whitelist\n";
            return Some(text(StatusCode::MISDIRECTED_REQUEST, why));
        }
        if !browser::has_sent(request.method().as_str(), |name| field(request, name)) {
            return None;
        }
        let urls: Vec<String> =
            backend.members().into_iter().flat_map(|member| member.client_urls).collect();
        let origin = field(request, "origin");
        if origin.is_some_and(|origin| self.names(origin) || is_member_page(origin, &urls)) {
            return None;
        }
        if foreign_origin(request).is_some() && !is_own_page_behind_proxy(request) {
            let why = "rejected: the origin is not on the list of --cors\n";
            return Some(text(StatusCode::FORBIDDEN, why));
        }
        if !is_listed && self.may_be_rebound(request, &urls) {
            let why = "rejected: a browser has asked for a host name that this cluster does not \
                       advertise. If the name is yours, add http://NAME:PORT to --cors\n";
            return Some(text(StatusCode::FORBIDDEN, why));
        }
        None
    }

    /// Whether `--cors` names this origin.
    fn names(&self, origin: &str) -> bool {
        self.origins.iter().any(|listed| listed == "*" || listed.eq_ignore_ascii_case(origin))
    }

    /// Whether a browser's request may have reached this member by DNS rebinding. `urls` are the
    /// client URLs of all members.
    fn may_be_rebound<T>(&self, request: &Request<T>, urls: &[String]) -> bool {
        let (host, port) = split_port(authority(request));
        let is_own_name = urls.iter().chain(&self.origins).any(|url| {
            url == "*" || split_url(url).is_some_and(|(_, own, _)| own.eq_ignore_ascii_case(host))
        });
        // A rebound page talks to this port itself: in plain text, and with the port's number. A
        // script can forge the forwarding headers, so they alone prove nothing.
        let is_forwarded = FORWARDING_HEADERS.iter().any(|name| field(request, name).is_some());
        let is_from_proxy = has_tls_at_browser(request) || (port.is_none() && is_forwarded);
        !self.is_tls && browser::can_be_rebound(host) && !is_own_name && !is_from_proxy
    }

    /// Adds the CORS headers to the response to a request that was not refused.
    pub(super) fn add_cors_headers(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        let allowed = match origin {
            Some(origin) => origin,
            // A request without an origin gets CORS headers only if the list has `*`.
            None if self.names("*") => HeaderValue::from_static("*"),
            None => return,
        };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        let methods = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
        let names = HeaderValue::from_static("accept, content-type, authorization");
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names);
    }
}

impl Front {
    /// Returns a copy for a connection with TLS, which may name any host.
    pub(crate) fn over_tls(&self) -> Front {
        let access = Access { is_tls: true, ..self.access.clone() };
        Front { service: self.service.clone(), access, ..*self }
    }
}

/// Returns the origin of a request if it differs from the requested host. An origin that cannot be
/// compared counts as foreign.
pub(crate) fn foreign_origin<T>(request: &Request<T>) -> Option<&str> {
    let origin = field(request, "origin")?;
    let is_own = origin
        .split_once("://")
        .is_some_and(|(_scheme, own)| own.eq_ignore_ascii_case(authority(request)));
    (!is_own).then_some(origin)
}

/// Whether the browser has sent the request to the origin of its page, although a proxy has changed
/// `Host` since.
fn is_own_page_behind_proxy<T>(request: &Request<T>) -> bool {
    // Scripts cannot set `Sec-Fetch-Site`, but browsers send it only over TLS and to loopback.
    field(request, "sec-fetch-site") == Some("same-origin")
        || field(request, DASHBOARD_HEADER).is_some()
}

/// Whether the browser's own connection has TLS, which a proxy may have terminated.
fn has_tls_at_browser<T>(request: &Request<T>) -> bool {
    match field(request, "origin") {
        Some(origin) => origin.starts_with("https://"),
        None => {
            let (_, port) = split_port(authority(request));
            field(request, "sec-fetch-site").is_some()
                && (port.is_none() || field(request, "x-forwarded-proto") == Some("https"))
        }
    }
}

/// Whether an origin is the client port of a member, whose dashboard reads all members. On the
/// member's machine, or through a tunnel, that port is also on loopback.
fn is_member_page(origin: &str, urls: &[String]) -> bool {
    let Some((scheme, host, port)) = split_url(origin) else { return false };
    let is_loopback = matches!(host, "localhost" | "127.0.0.1" | "::1");
    urls.iter().filter_map(|url| split_url(url)).any(|(own_scheme, own_host, own_port)| {
        (scheme, port) == (own_scheme, own_port)
            && (is_loopback || host.eq_ignore_ascii_case(own_host))
    })
}

/// Splits a URL without a path into its scheme, host and port.
fn split_url(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, authority) = url.split_once("://")?;
    let (host, port) = split_port(authority);
    Some((scheme, host, port.unwrap_or(if scheme == "https" { "443" } else { "80" })))
}

/// The value of a header; empty if it is not text.
fn field<'a, T>(request: &'a Request<T>, name: &str) -> Option<&'a str> {
    Some(request.headers().get(name)?.to_str().unwrap_or_default())
}

/// The requested host, with its port.
fn authority<T>(request: &Request<T>) -> &str {
    let named = request.uri().authority().map(http::uri::Authority::as_str);
    named.or_else(|| field(request, "host")).unwrap_or_default()
}
