//! The errors of a call.

use std::io::ErrorKind;

use anyhow::anyhow;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The server ended the call with an error. The text is its message, followed by
    /// ` (gRPC code N)`, or else describes a stream reset, an HTTP error or a missing status. A
    /// write may still have been executed, for example after "request timed out".
    #[error("{0}")]
    Refused(String),
    /// The connection was lost, or the response is invalid; a write may have been executed.
    #[error("{0:#}")]
    Lost(anyhow::Error),
}

impl CallError {
    /// Whether the server refused the call for lack of a quorum; see [`is_no_quorum`].
    #[must_use]
    pub fn is_no_quorum(&self) -> bool {
        matches!(self, CallError::Refused(message) if is_no_quorum(message))
    }

    pub(crate) fn closed() -> CallError {
        CallError::Lost(anyhow!("the server closed the connection"))
    }
}

impl From<h2::Error> for CallError {
    fn from(error: h2::Error) -> CallError {
        match (error.reason(), error.get_io().map(std::io::Error::kind)) {
            (Some(reason), _) if error.is_reset() && error.is_remote() => CallError::Refused(
                format!("the server reset the stream (HTTP/2 error {})", u32::from(reason)),
            ),
            (Some(reason), _) if error.is_go_away() && error.is_remote() => {
                // `h2` gives access to the server's explanation only in its own text.
                let text = error.to_string();
                let explanation =
                    text.split_once("(b\"").and_then(|(_, rest)| rest.strip_suffix("\")"));
                CallError::Lost(anyhow!(
                    "the server is closing the connection: {}",
                    explanation.unwrap_or(reason.description())
                ))
            }
            (Some(reason), _) if error.is_library() => {
                CallError::Lost(anyhow!("the response is not valid HTTP/2: {reason}"))
            }
            (_, Some(ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof)) => CallError::closed(),
            _ => CallError::Lost(error.into()),
        }
    }
}

/// Whether a server's message asks for a new login: the token has expired, or users have changed
/// since it was issued, or authentication was enabled after the connection was opened.
#[must_use]
pub fn is_token_refusal(message: &str) -> bool {
    ["invalid auth token", "revision of auth store is old", "user name is empty"]
        .iter()
        .any(|reason| message.contains(reason))
}

/// Whether a server's message says that the member has no quorum. The request was certainly not
/// executed, so even a write can be sent again.
#[must_use]
pub fn is_no_quorum(message: &str) -> bool {
    ["there is no connection available", "etcdserver: no leader"]
        .iter()
        .any(|reason| message.starts_with(reason))
}
