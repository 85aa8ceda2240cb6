//! HTTP on the peer port: serves the JSON pages of [`Inbound::page`].

use std::io;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::{Inbound, OPENING_MAX, STALL_MAX};
use crate::browser;

/// Bytes of an HTTP request's head on the peer port.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// The path on the peer port that changes the members, and so takes `POST` instead of `GET`.
pub const MEMBERSHIP_PATH: &str = "/synod/membership";

tokio::task_local! {
    /// The remote address of the request that this task answers.
    static CALLER: String;
}

/// The remote address of an HTTP request on the peer port, for the log. It is `None` outside the
/// future of that request's page.
#[must_use]
pub fn page_caller() -> Option<String> {
    CALLER.try_with(String::clone).ok()
}

/// Returns the value of a header in the head of a request.
fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    fields.find(|(field, _)| field.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// Answers one request and closes the connection. `head` has the bytes that were read already.
pub(super) async fn answer(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut head: BytesMut,
    remote: &str,
    inbound: &dyn Inbound,
) -> io::Result<()> {
    let reading = async {
        while !head.windows(4).any(|four| four == b"\r\n\r\n") {
            if head.len() > HEAD_BYTES_MAX {
                return Ok(false);
            }
            if stream.read_buf(&mut head).await? == 0 {
                return Ok(false);
            }
        }
        Ok::<bool, io::Error>(true)
    };
    let is_complete = timeout(OPENING_MAX, reading).await??;
    let head = String::from_utf8_lossy(&head);
    let line = head.split('\r').next().unwrap_or_default();
    let mut words = line.split(' ');
    let method = words.next().unwrap_or_default();
    let target = words.next().unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let is_from_a_page = browser::is_from_a_page(method, |name| header(&head, name));
    let (status, body) = match (is_complete, method, inbound.page(path, query)) {
        (false, _, _) => ("431 Request Header Fields Too Large", String::new()),
        _ if is_from_a_page => ("403 Forbidden", "Forbidden\n".to_owned()),
        (_, "POST", Some(page)) if path == MEMBERSHIP_PATH => {
            ("200 OK", CALLER.scope(remote.to_owned(), page).await)
        }
        (_, "GET" | "HEAD", Some(page)) if path != MEMBERSHIP_PATH => ("200 OK", page.await),
        (_, "GET" | "HEAD", None) => ("404 Not Found", "404 page not found\n".to_owned()),
        _ => ("405 Method Not Allowed", "Method Not Allowed\n".to_owned()),
    };
    let shown = if method == "HEAD" { "" } else { body.as_str() };
    let reply = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{shown}",
        body.len()
    );
    timeout(STALL_MAX, stream.write_all(reply.as_bytes())).await??;
    timeout(STALL_MAX, stream.flush()).await??;
    stream.shutdown().await
}
