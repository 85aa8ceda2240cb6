//! HTTP/1 for a system clock that HTTP cannot express: before 1970 or after 9999.
//!
//! hyper's server formats the date whenever it is polled, even with its `Date` header off, and
//! panics on such a clock. This server keeps health checks, metrics and the JSON gateway available
//! until the clock is corrected. It answers one request on each connection, and needs a
//! `Content-Length` for a body.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};
use tokio::sync::mpsc;

use crate::backend::Backend;
use crate::body::Body;
use crate::call::origin::Remote;
use crate::http::{Front, route};

/// Bytes of a request's line and headers while the system clock is before 1970 or after 9999.
const HEAD_BYTES_MAX: u64 = 65_536;

/// Serves the first request of a connection.
pub(crate) async fn serve<B: Backend>(
    front: &Front<B>,
    stream: impl AsyncRead + AsyncWrite,
    remote: Arc<Remote>,
) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = BufReader::new(reader);
    let head = tokio::time::timeout(front.limits.header_timeout, read_head(&mut reader)).await??;
    let (mut request, length) = match parse(&head) {
        Ok(parsed) => parsed,
        Err(status) => {
            let mut refusal = Response::new(Body::empty());
            *refusal.status_mut() = status;
            return write_response(&mut writer, &Method::GET, refusal).await;
        }
    };
    request.extensions_mut().insert(remote);
    let (frames, mut received) = mpsc::channel(1);
    let body =
        StreamBody::new(futures_util::stream::poll_fn(move |context| received.poll_recv(context)));
    let responding = async {
        let method = request.method().clone();
        let response = route(front, request.map(|()| body)).await;
        write_response(&mut writer, &method, response).await
    };
    tokio::select! {
        outcome = responding => outcome,
        // A client that closes the connection cancels its request.
        outcome = forward_body(reader, length, frames) => outcome,
    }
}

/// Reads up to the empty line that ends the headers, or as much as there is.
async fn read_head(reader: impl AsyncBufRead + Unpin) -> io::Result<Vec<u8>> {
    let mut reader = reader.take(HEAD_BYTES_MAX);
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if reader.read_until(b'\n', &mut head).await? == 0 {
            break;
        }
    }
    Ok(head)
}

/// The request and the length of its body, or the status that refuses it.
fn parse(head: &[u8]) -> Result<(Request<()>, u64), StatusCode> {
    let mut headers = [httparse::EMPTY_HEADER; 100];
    let mut parsed = httparse::Request::new(&mut headers);
    if !parsed.parse(head).is_ok_and(|status| status.is_complete()) {
        return Err(StatusCode::BAD_REQUEST);
    }
    let mut request = Request::builder()
        .method(parsed.method.unwrap_or_default())
        .uri(parsed.path.unwrap_or_default());
    for header in parsed.headers {
        request = request.header(header.name, header.value);
    }
    let request = request.body(()).map_err(|_| StatusCode::BAD_REQUEST)?;
    if request.headers().contains_key(header::TRANSFER_ENCODING) {
        return Err(StatusCode::LENGTH_REQUIRED);
    }
    let lengths: Vec<_> = request.headers().get_all(header::CONTENT_LENGTH).iter().collect();
    let length = match lengths[..] {
        [] => Some(0),
        [length] => length.to_str().ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    Ok((request, length.ok_or(StatusCode::BAD_REQUEST)?))
}

/// Passes the body to its handler; returns when the client has closed the connection.
async fn forward_body(
    mut reader: impl AsyncBufRead + Unpin,
    length: u64,
    frames: mpsc::Sender<Result<Frame<Bytes>, Infallible>>,
) -> io::Result<()> {
    let mut body = (&mut reader).take(length);
    while body.limit() > 0 {
        let data = Bytes::copy_from_slice(body.fill_buf().await?);
        if data.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        body.consume(data.len());
        // The handler may not need the body.
        let _ = frames.send(Ok(Frame::data(data))).await;
    }
    drop(frames);
    tokio::io::copy_buf(&mut reader, &mut tokio::io::sink()).await?;
    Ok(())
}

/// Sends a response. A body of unknown length ends with the connection.
async fn write_response(
    writer: &mut (impl AsyncWrite + Unpin),
    method: &Method,
    response: Response<Body>,
) -> io::Result<()> {
    let (mut parts, mut body) = response.into_parts();
    if let Some(length) = body.size_hint().exact() {
        parts.headers.insert(header::CONTENT_LENGTH, length.into());
    }
    let mut head = format!("HTTP/1.1 {}\r\nconnection: close\r\n", parts.status).into_bytes();
    for (name, value) in &parts.headers {
        head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend(b"\r\n");
    writer.write_all(&head).await?;
    while method != Method::HEAD
        && let Some(Ok(frame)) = body.frame().await
    {
        if let Some(data) = frame.data_ref() {
            writer.write_all(data).await?;
            writer.flush().await?;
        }
    }
    writer.shutdown().await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request is refused unless its head is complete and the length of its body is unambiguous.
    #[test]
    fn the_length_of_a_body_must_be_known() {
        for (headers, expected) in [
            ("\r\n", Ok(0)),
            ("Content-Length: 7\r\n\r\n", Ok(7)),
            ("Content-Length: 7\r\n", Err(StatusCode::BAD_REQUEST)),
            ("Content-Length: -7\r\n\r\n", Err(StatusCode::BAD_REQUEST)),
            ("Content-Length: 7\r\nContent-Length: 8\r\n\r\n", Err(StatusCode::BAD_REQUEST)),
            ("Transfer-Encoding: chunked\r\n\r\n", Err(StatusCode::LENGTH_REQUIRED)),
        ] {
            let head = format!("POST /v3/kv/put HTTP/1.1\r\n{headers}");
            assert_eq!(parse(head.as_bytes()).map(|(_, length)| length), expected, "{headers}");
        }
    }
}
