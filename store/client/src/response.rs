//! Reads the response of a call: headers, length-prefixed messages, and the status.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use anyhow::anyhow;
use bytes::{Buf, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::ResponseFuture;
use http::{HeaderMap, StatusCode};
use percent_encoding::percent_decode;

use crate::CallError;

/// Bytes before each message: the compression flag and the length.
pub(crate) const PREFIX: usize = 5;

/// A response that is being received.
pub(crate) struct Response {
    head: ResponseFuture,
    /// The headers and the body, once `head` has completed. The headers hold the status if there is
    /// no body.
    body: Option<(HeaderMap, RecvStream)>,
    buffer: BytesMut,
    message_bytes_max: usize,
    /// Set whenever headers or data arrive. The client clears it, and takes it as proof that the
    /// server is alive.
    pub(crate) has_received: bool,
}

impl Response {
    pub(crate) fn new(head: ResponseFuture, message_bytes_max: usize) -> Response {
        Response {
            head,
            body: None,
            buffer: BytesMut::new(),
            message_bytes_max,
            has_received: false,
        }
    }

    /// The next message; `None` once the call has succeeded.
    pub(crate) fn poll_message(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, CallError>> {
        loop {
            if let Some(message) = self.take_message()? {
                return Poll::Ready(Ok(Some(message)));
            }
            let Some((headers, body)) = &mut self.body else {
                let (head, body) = ready!(Pin::new(&mut self.head).poll(context))?.into_parts();
                if head.status != StatusCode::OK {
                    return Poll::Ready(Err(CallError::Refused(format!(
                        "HTTP status {}",
                        head.status.as_u16()
                    ))));
                }
                self.body = Some((head.headers, body));
                self.has_received = true;
                continue;
            };
            let trailers = match ready!(body.poll_data(context)) {
                Some(Ok(data)) => {
                    // Fails only if the stream is closed, which the next poll reports.
                    let _ = body.flow_control().release_capacity(data.len());
                    self.buffer.extend_from_slice(&data);
                    self.has_received = true;
                    continue;
                }
                Some(Err(error)) => Err(error),
                None => ready!(body.poll_trailers(context)),
            };
            match trailers {
                Ok(Some(trailers)) => status(&trailers)?,
                // After a status in the headers, the server may reset the stream to stop the rest
                // of the request.
                Err(error) if !headers.contains_key("grpc-status") => {
                    return Poll::Ready(Err(error.into()));
                }
                _ => status(headers)?,
            }
            if self.buffer.is_empty() {
                return Poll::Ready(Ok(None));
            }
            let truncated = anyhow!("the response ends in the middle of a message");
            return Poll::Ready(Err(CallError::Lost(truncated)));
        }
    }

    /// The session token in the headers, once they have arrived.
    pub(crate) fn session_token(&self) -> Option<&str> {
        let (headers, _) = self.body.as_ref()?;
        headers.get("synod-session")?.to_str().ok()
    }

    /// Removes the first message from the buffer; `None` if it has not arrived completely.
    fn take_message(&mut self) -> Result<Option<Bytes>, CallError> {
        let Some(&[compression, ref length @ ..]) = self.buffer.first_chunk::<PREFIX>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        let max = self.message_bytes_max;
        if compression != 0 {
            return Err(CallError::Lost(anyhow!(
                "the response is compressed, which was not requested"
            )));
        }
        if length > max {
            return Err(CallError::Lost(anyhow!(
                "the response has {length} bytes; the limit is {max}"
            )));
        }
        if self.buffer.len() - PREFIX < length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }
}

/// The outcome of a call, from its last header block.
fn status(fields: &HeaderMap) -> Result<(), CallError> {
    match fields.get("grpc-status").and_then(|code| code.to_str().ok()?.parse::<u32>().ok()) {
        Some(0) => Ok(()),
        Some(code) => {
            let message = fields.get("grpc-message").map_or(&[][..], |message| message.as_bytes());
            let message = percent_decode(message).decode_utf8_lossy();
            Err(CallError::Refused(format!("{message} (gRPC code {code})")))
        }
        None => Err(CallError::Refused("the response ended without a status".to_owned())),
    }
}
