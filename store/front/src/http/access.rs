//! Access control for HTTP: the Host names that the member answers to, and CORS origins.
//!
//! A malicious page can make a browser call a server on its user's network by DNS rebinding
//! (CVE-2018-1099). The list of host names prevents that. Over TLS the certificate does, and the
//! list does not apply.

use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};

use super::Front;
use crate::body::Body;

/// The allowed hosts and origins.
#[derive(Clone, Debug)]
pub struct Access {
    hosts: Vec<String>,
    origins: Vec<String>,
    /// Whether a request from a page of an origin that is not listed is refused. Otherwise, as in
    /// etcd, it is executed, and only the browser hides the response from the page.
    refuses_other_origins: bool,
}

impl Access {
    /// Takes the host names to answer to, and the allowed CORS origins. `*` or an empty list allows
    /// all.
    #[must_use]
    pub fn new(hosts: Vec<String>, origins: Vec<String>) -> Access {
        Access { hosts, origins, refuses_other_origins: false }
    }

    /// Allows only loopback's host names, and only the pages that are served at this local port.
    #[must_use]
    pub fn for_local_pages(port: u16) -> Access {
        let hosts = ["127.0.0.1", "localhost"];
        Access {
            hosts: hosts.map(str::to_owned).into(),
            origins: hosts.map(|host| format!("http://{host}:{port}")).into(),
            refuses_other_origins: true,
        }
    }

    /// Answers a request that needs no handler. As in etcd, a host that is not listed gets 421, and
    /// a CORS preflight gets 200. Returns `None` for any other request.
    pub(super) fn answer<T>(&self, request: &Request<T>) -> Option<Response<Body>> {
        if !is_listed(&self.hosts, host(request)) {
            let mut response = Response::new(Body::full(
                "rejected: the host is not on the list of --host-whitelist\n",
            ));
            *response.status_mut() = StatusCode::MISDIRECTED_REQUEST;
            return Some(response);
        }
        if self.refuses_other_origins
            && let Some(refusal) = self.refuse_origin(request)
        {
            return Some(refusal);
        }
        if request.method() == http::Method::OPTIONS {
            return Some(Response::new(Body::empty()));
        }
        None
    }

    /// Refuses a WebSocket from an origin or for a host that is not listed. Browsers do not apply
    /// CORS to WebSockets, so the server has to.
    pub(crate) fn refuse_websocket<T>(&self, request: &Request<T>) -> Option<Response<Body>> {
        self.refuse_origin(request).or_else(|| self.answer(request))
    }

    /// Refuses a request from another server's page, unless its origin is listed.
    fn refuse_origin<T>(&self, request: &Request<T>) -> Option<Response<Body>> {
        if foreign_origin(request).is_none_or(|origin| is_listed(&self.origins, origin)) {
            return None;
        }
        let mut response =
            Response::new(Body::full("rejected: the origin is not on the list of --cors\n"));
        *response.status_mut() = StatusCode::FORBIDDEN;
        Some(response)
    }

    /// Adds the CORS headers, if the origin is allowed.
    pub(super) fn add_cors_headers(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        let allowed = match &origin {
            Some(origin) if is_listed(&self.origins, origin.to_str().unwrap_or_default()) => {
                origin.clone()
            }
            // A request without an origin gets CORS headers only if the list has `*`.
            None if self.origins.iter().any(|origin| origin == "*") => {
                HeaderValue::from_static("*")
            }
            _ => return,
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
        let access = Access { hosts: Vec::new(), ..self.access.clone() };
        Front { service: self.service.clone(), access, ..*self }
    }
}

/// Returns the origin of an HTTP/1 request if a page of another server has sent it. An origin that
/// cannot be compared counts as foreign.
pub(crate) fn foreign_origin<T>(request: &Request<T>) -> Option<&str> {
    let origin = request.headers().get(header::ORIGIN)?.to_str().unwrap_or_default();
    if let Some((_scheme, authority)) = origin.split_once("://")
        && let Some(host) = request.headers().get(header::HOST)
        && host == authority
    {
        return None;
    }
    Some(origin)
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.is_empty() || list.iter().any(|entry| entry == "*" || entry.eq_ignore_ascii_case(name))
}

/// The requested host name, without port.
fn host<T>(request: &Request<T>) -> &str {
    let named = request.uri().authority().map(http::uri::Authority::as_str);
    let text = named
        .or_else(|| request.headers().get(header::HOST).and_then(|host| host.to_str().ok()))
        .unwrap_or_default();
    // An IPv6 address is in brackets, because it contains colons itself.
    match text.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next().unwrap_or_default(),
        None => text.split(':').next().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejected(access: &Access, host: &str) -> bool {
        access.answer(&Request::builder().header("host", host).body(()).unwrap()).is_some()
    }

    /// Only listed hosts are answered, with any port and in any case; `*` allows all.
    #[test]
    fn hosts_are_checked() {
        let access = Access::new(vec!["etcd.example".into(), "::1".into()], vec!["*".into()]);
        assert!(!rejected(&access, "etcd.example:2379"));
        assert!(!rejected(&access, "ETCD.example"));
        assert!(!rejected(&access, "[::1]:2379"));
        assert!(rejected(&access, "evil.example"));
        assert!(rejected(&access, "etcd.example.evil.example"));
        assert!(rejected(&access, ""));
        assert!(!rejected(&Access::new(vec!["*".into()], vec![]), "evil.example"));
    }

    /// Only listed origins get CORS headers.
    #[test]
    fn origins_are_checked() {
        let access = Access::new(vec!["*".into()], vec!["https://good.example".into()]);
        let told = |origin: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            access.add_cors_headers(origin.map(HeaderValue::from_static), &mut headers);
            headers.get(header::ACCESS_CONTROL_ALLOW_ORIGIN).cloned()
        };
        assert_eq!(told(Some("https://good.example")).unwrap(), "https://good.example");
        assert_eq!(told(Some("https://evil.example")), None);
        assert_eq!(told(None), None);
    }
}
