//! A blocking HTTP/1.1 client (RFC 9112), for `/health`, `/metrics` and the JSON gateway.
//!
//! It never retries, because a write may have been executed.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;

/// The headers of one response.
const HEADERS_MAX: usize = 64;

/// A socket, plain or encrypted.
trait Stream: Read + Write + Send + Sync {}

impl<T: Read + Write + Send + Sync> Stream for T {}

type Connection = BufReader<Box<dyn Stream>>;

/// A client of one server. It connects when needed, and keeps the connection until an error.
pub struct Client {
    /// The limit on connecting, and on each read and write. A change applies from the next
    /// connection.
    pub timeout: Duration,
    /// The headers of every request. They replace the defaults for `Host` and `Content-Type`.
    pub headers: Vec<(String, String)>,
    address: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
    connection: Option<Connection>,
}

/// A response, with its whole body or with a [`Body`] that is still arriving.
#[derive(Debug)]
pub struct Response<B = Vec<u8>> {
    /// The status code.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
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
        Client {
            timeout: Duration::from_secs(10),
            headers: Vec::new(),
            address,
            tls: None,
            connection: None,
        }
    }

    /// Sets [`Client::timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Client {
        Client { timeout, ..self }
    }

    /// Uses TLS, with the server's IP address as its name.
    #[must_use]
    pub fn with_tls(self, config: Arc<ClientConfig>) -> Client {
        Client { tls: Some(config), ..self }
    }

    /// The server's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Connects ahead of a request, for a caller that must know whether the request can have been
    /// sent.
    ///
    /// # Errors
    /// If the server is unreachable.
    pub fn connect(&mut self) -> io::Result<()> {
        self.connection = Some(self.take_connection()?);
        Ok(())
    }

    fn take_connection(&mut self) -> io::Result<Connection> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let socket = TcpStream::connect_timeout(&self.address, self.timeout)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        socket.set_nodelay(true)?;
        let Some(config) = &self.tls else { return Ok(BufReader::new(Box::new(socket))) };
        let session = ClientConnection::new(config.clone(), self.address.ip().into());
        Ok(BufReader::new(Box::new(StreamOwned::new(session.map_err(io::Error::other)?, socket))))
    }

    /// Sends a request, and reads the head of its response.
    fn send(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<Response<Body>> {
        let mut request = Vec::new();
        write!(request, "{method} {path} HTTP/1.1\r\nContent-Length: {}\r\n", body.len())?;
        for (name, value) in
            [("Host", self.address.to_string().as_str()), ("Content-Type", "application/json")]
        {
            if !self.headers.iter().any(|(own, _)| own.eq_ignore_ascii_case(name)) {
                write!(request, "{name}: {value}\r\n")?;
            }
        }
        for (name, value) in &self.headers {
            write!(request, "{name}: {value}\r\n")?;
        }
        request.extend_from_slice(b"\r\n");
        request.extend_from_slice(body);

        let mut connection = self.take_connection()?;
        connection.get_mut().write_all(&request)?;
        connection.get_mut().flush()?;
        let head = read_head(&mut connection)?;
        let has_body = method != "HEAD" && !matches!(head.status, 204 | 304);
        let framing = if has_body { head.framing()? } else { Framing::Length(0) };
        Ok(Response {
            status: head.status,
            headers: head.headers,
            body: Body { connection, framing },
        })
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
        if response.body.framing != Framing::UntilClosed
            && response.header("connection") != Some("close")
        {
            self.connection = Some(response.body.connection);
        }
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
        self.headers
            .iter()
            .find(|(own, _)| own.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    fn framing(&self) -> io::Result<Framing> {
        if self.header("transfer-encoding") == Some("chunked") {
            return Ok(Framing::BeforeChunk);
        }
        match self.header("content-length") {
            Some(length) => length.parse().map(Framing::Length).map_err(io::Error::other),
            None => Ok(Framing::UntilClosed),
        }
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

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed")
}

fn read_line(connection: &mut Connection) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    connection.read_until(b'\n', &mut line)?;
    if line.ends_with(b"\n") { Ok(line) } else { Err(closed()) }
}

fn read_head(connection: &mut Connection) -> io::Result<Response<()>> {
    let mut bytes = Vec::new();
    loop {
        bytes.extend(read_line(connection)?);
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        if head.parse(&bytes).map_err(io::Error::other)?.is_partial() {
            continue;
        }
        let owned = |header: &httparse::Header<'_>| {
            (header.name.to_ascii_lowercase(), String::from_utf8_lossy(header.value).into_owned())
        };
        let headers = head.headers.iter().map(owned).collect();
        return Ok(Response { status: head.code.unwrap_or_default(), headers, body: () });
    }
}

/// Where a body ends (RFC 9112, section 6.3), and how far it was read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// After so many more bytes.
    Length(usize),
    /// The size of the next chunk follows.
    BeforeChunk,
    /// So many bytes of the current chunk are left.
    InChunk(usize),
    UntilClosed,
}

/// The body of a response as it arrives, without the framing of chunks.
pub struct Body {
    connection: Connection,
    framing: Framing,
}

impl Body {
    /// Reads the framing up to the next byte of the body.
    fn skip_framing(&mut self) -> io::Result<()> {
        if self.framing == Framing::InChunk(0) {
            read_line(&mut self.connection)?;
            self.framing = Framing::BeforeChunk;
        }
        if self.framing != Framing::BeforeChunk {
            return Ok(());
        }
        let line = read_line(&mut self.connection)?;
        let Ok(httparse::Status::Complete((_, size))) = httparse::parse_chunk_size(&line) else {
            return Err(io::Error::other("invalid chunk size"));
        };
        if size > 0 {
            self.framing = Framing::InChunk(usize::try_from(size).map_err(io::Error::other)?);
            return Ok(());
        }
        // Trailers follow the last chunk, up to an empty line.
        while !read_line(&mut self.connection)?.trim_ascii().is_empty() {}
        self.framing = Framing::Length(0);
        Ok(())
    }
}

impl BufRead for Body {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.skip_framing()?;
        match self.framing {
            Framing::Length(0) => Ok(&[]),
            Framing::Length(left) | Framing::InChunk(left) => match self.connection.fill_buf()? {
                [] => Err(closed()),
                bytes => Ok(&bytes[..left.min(bytes.len())]),
            },
            Framing::BeforeChunk | Framing::UntilClosed => self.connection.fill_buf(),
        }
    }

    fn consume(&mut self, count: usize) {
        self.connection.consume(count);
        if let Framing::Length(left) | Framing::InChunk(left) = &mut self.framing {
            *left -= count;
        }
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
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
