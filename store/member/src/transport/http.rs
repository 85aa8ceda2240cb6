//! HTTP on the peer port: `GET /version` and `GET /members` for tools, and `GET /synod/cluster` for joining members.

use std::io;
use std::sync::Once;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::{CONNECT_MAX, Inbound, STALL_MAX};

/// The page with a hash of this member's history, for the other members.
pub(crate) const HASH_PAGE: &str = "/members/hashkv";
/// Bytes of an HTTP request's head on the peer port.
const HEAD_BYTES_MAX: usize = 8 << 10;

/// Answers one request and closes the connection.
pub(super) async fn answer(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut head: BytesMut,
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
    let whole = timeout(CONNECT_MAX, reading).await??;
    let line = head[..].split(|byte| *byte == b'\r').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line).into_owned();
    let mut words = line.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let path = target.split('?').next().unwrap_or_default();
    if path.starts_with("/raft") {
        // etcd retries many times a second.
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!(
                "a member of etcd is connecting to the peer port: etcd and Synod cannot be mixed in one cluster; \
                 move the data with `synod migrate`"
            );
        });
    }
    let (status, body) = match (whole, method, path) {
        (false, _, _) => ("431 Request Header Fields Too Large", String::new()),
        (_, "GET" | "HEAD", "/version") => ("200 OK", inbound.version_json()),
        (_, "GET" | "HEAD", "/synod/cluster") => ("200 OK", inbound.cluster_json()),
        (_, "GET" | "HEAD", HASH_PAGE) => {
            let revision = target.split_once("revision=").and_then(|(_, number)| number.parse().ok());
            ("200 OK", inbound.hash_json(revision.unwrap_or(0)).await)
        }
        (_, "GET" | "HEAD", "/members") => ("200 OK", inbound.members_json()),
        (_, "GET" | "HEAD", _) => ("404 Not Found", "404 page not found\n".to_owned()),
        _ => ("405 Method Not Allowed", "Method Not Allowed\n".to_owned()),
    };
    let shown = if method == "HEAD" { "" } else { body.as_str() };
    let reply = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{shown}",
        body.len()
    );
    timeout(STALL_MAX, stream.write_all(reply.as_bytes())).await??;
    stream.shutdown().await
}
