//! A blocking HTTP client, for `/health`, `/metrics` and the JSON gateway.
//!
//! It never retries, because a write may have been executed.

mod dialler;

use std::io::{self, BufReader, Read};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use rustls::ClientConfig;
use serde_json::Value;
use ureq::http::{HeaderMap, Request};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::{Agent, BodyReader};

use self::dialler::Dialler;

/// The body of a response as it arrives.
pub type Body = BufReader<BodyReader<'static>>;

/// A client of one server. It connects when needed, and keeps the connection until an error.
pub struct Client {
    /// The headers of every request. They replace the defaults for `Host` and `Content-Type`.
    pub headers: Vec<(String, String)>,
    dialler: Dialler,
    agent: Agent,
}

/// A response, with its whole body or with a [`Body`] that is still arriving.
#[derive(Debug)]
pub struct Response<B = Vec<u8>> {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: B,
}

/// Why a call of the JSON gateway failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The outcome is unknown.
    #[error("no response: {0}")]
    Lost(String),
    /// The server returned this error.
    #[error("{0}")]
    Refused(Value),
}

impl Client {
    /// A client without TLS, with a timeout of 10 s.
    #[must_use]
    pub fn new(address: SocketAddr) -> Client {
        Client::of(Dialler::new(address, Duration::from_secs(10), None), Vec::new())
    }

    fn of(dialler: Dialler, headers: Vec<(String, String)>) -> Client {
        let config = Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .max_idle_age(Duration::MAX)
            .build();
        let agent = Agent::with_parts(config, dialler.clone(), DefaultResolver::default());
        Client { headers, dialler, agent }
    }

    /// Sets the limit on connecting, and on each read and write.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Client {
        Client::of(Dialler::new(self.address(), timeout, self.dialler.tls), self.headers)
    }

    /// Uses TLS, with the server's IP address as its name.
    #[must_use]
    pub fn with_tls(self, config: Arc<ClientConfig>) -> Client {
        Client::of(Dialler::new(self.address(), self.dialler.timeout, Some(config)), self.headers)
    }

    /// The server's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.dialler.address
    }

    /// Connects ahead of a request, for a caller that must know whether the request can have been
    /// sent.
    ///
    /// # Errors
    /// If the server is unreachable.
    pub fn connect(&mut self) -> io::Result<()> {
        self.dialler.connect_ahead()
    }

    /// Sends a request, and reads the head of its response.
    fn send(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<Response<Body>> {
        // The dialler adds TLS, so the scheme is always `http`.
        let url = format!("http://{}{path}", self.address());
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        if !self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type")) {
            request = request.header("content-type", "application/json");
        }
        // ureq refuses even an empty body with a method such as GET.
        let response = if body.is_empty() && !matches!(method, "POST" | "PUT") {
            self.agent.run(request.body(()).map_err(io::Error::other)?)
        } else {
            self.agent.run(request.body(body).map_err(io::Error::other)?)
        };
        let (head, body) = response.map_err(ureq::Error::into_io)?.into_parts();
        let body = BufReader::new(body.into_reader());
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// Sends a request, and reads the whole response.
    ///
    /// # Errors
    /// If the connection fails or times out, or the response is not HTTP. An error status is no
    /// error.
    pub fn request(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<Response> {
        let mut response = self.send(method, path, body)?;
        let mut body = Vec::new();
        response.body.read_to_end(&mut body)?;
        Ok(Response { status: response.status, headers: response.headers, body })
    }

    /// Fetches a page.
    ///
    /// # Errors
    /// As [`Client::request`].
    pub fn get(&mut self, path: &str) -> io::Result<Response> {
        self.request("GET", path, &[])
    }

    /// Posts a body.
    ///
    /// # Errors
    /// As [`Client::request`].
    pub fn post(&mut self, path: &str, body: impl AsRef<[u8]>) -> io::Result<Response> {
        self.request("POST", path, body.as_ref())
    }

    /// Posts a body, and returns as soon as the head of the response has arrived: for watches.
    ///
    /// # Errors
    /// As [`Client::request`].
    pub fn stream(mut self, path: &str, body: impl AsRef<[u8]>) -> io::Result<Response<Body>> {
        self.send("POST", path, body.as_ref())
    }

    /// Calls a method of the JSON gateway, such as `/v3/kv/put`.
    ///
    /// # Errors
    /// Why it failed.
    pub fn call(&mut self, path: &str, request: &Value) -> Result<Value, CallError> {
        self.post(path, request.to_string())
            .map_err(|error| CallError::Lost(error.to_string()))?
            .json()
    }

    /// The value of one line of `/metrics`, by its name with its labels.
    ///
    /// # Errors
    /// As [`Client::request`].
    pub fn metric(&mut self, name: &str) -> io::Result<Option<f64>> {
        let page = self.get("/metrics")?.text();
        Ok(page
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok()))
    }
}

impl<B> Response<B> {
    /// The first header with this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

impl Response {
    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as a response of the JSON gateway.
    ///
    /// # Errors
    /// If it is not JSON, or the status is not 200.
    pub fn json(&self) -> Result<Value, CallError> {
        let value = serde_json::from_slice(&self.body)
            .map_err(|error| CallError::Lost(error.to_string()))?;
        if self.status == 200 { Ok(value) } else { Err(CallError::Refused(value)) }
    }
}

/// Encodes a key or a value for the gateway.
pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

/// Parses a number that the gateway wrote as a string; 0 if it was omitted.
#[must_use]
pub fn number(value: &Value) -> i64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or_default()
}
