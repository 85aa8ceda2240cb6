//! The errors of `object_store`: which are worth a retry, and their text without secrets.

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

use crate::Error;

/// Characters of an object store's error that are shown.
const MESSAGE_CHARS_MAX: usize = 600;

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Error {
        let mut text = error.to_string();
        let causes =
            || std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
        if let Some(cause) =
            causes().last().map(ToString::to_string).filter(|cause| !text.contains(cause))
        {
            text = format!("{text}: {cause}");
        }
        let text = redact(&text);
        let reply = causes().find_map(|cause| cause.downcast_ref::<RetryError>());
        let status = reply.and_then(RetryError::status).map(|status| status.as_u16());
        let code = reply.and_then(RetryError::body).and_then(error_code);
        let transport =
            causes().find_map(|cause| cause.downcast_ref::<HttpError>()).map(HttpError::kind);
        match (status, transport) {
            // WebDAV answers 423 while another upload of the object is in progress. S3 reports a
            // failure that comes after its headers in the body, under status 200.
            (Some(200 | 408 | 423 | 429 | 500 | 502..), _) => Error::Unavailable(text),
            (Some(400), _) if code == Some("RequestTimeout") => Error::Unavailable(text),
            (Some(_), _) | (_, Some(HttpErrorKind::InvalidRequest)) => Error::Bucket(text),
            _ if causes().any(is_bad_certificate) => Error::Bucket(format!(
                "{text}; name the server's CA in SSL_CERT_FILE. The server's own certificate must not be a CA"
            )),
            (_, Some(HttpErrorKind::Connect)) => Error::Unreachable(text),
            (_, Some(_)) => Error::Unavailable(text),
            (None, None) => Error::Bucket(text),
        }
    }
}

fn is_bad_certificate(cause: &(dyn std::error::Error + 'static)) -> bool {
    // The chain of sources skips the error that an `io::Error` wraps.
    match cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        Some(wrapped) => is_bad_certificate(wrapped),
        None => matches!(cause.downcast_ref(), Some(rustls::Error::InvalidCertificate(_))),
    }
}

/// The error code in an XML response.
fn error_code(response: &str) -> Option<&str> {
    response.split_once("<Code>")?.1.split('<').next()
}

/// Shortens an error to one line without secrets. It drops the queries of URLs, which may be
/// signed. Of an XML response, which may repeat the request, it keeps only the error code.
fn redact(text: &str) -> String {
    let (request, response) = text.split_once('<').unwrap_or((text, ""));
    let code = error_code(response);
    let words: Vec<_> =
        request.split_whitespace().filter_map(|word| word.split('?').next()).chain(code).collect();
    words.join(" ").chars().take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;

    /// Neither a refused URL nor a server's response brings a secret into a message.
    #[test]
    fn messages_have_no_secrets() {
        for url in [
            "s3://id:hush@bucket/x",
            "az://c/x?sig=hush",
            "ftp://a:hush@b",
            "file://hush/x",
            "memory:///",
        ] {
            assert!(!url.parse::<Location>().unwrap_err().contains("hush"), "{url}");
        }
        let error = "PUT https://b/x?sig=hush 403:\n<Error><Code>ExpiredToken</Code><Token-0>hush</Token-0></Error>";
        assert_eq!(redact(error), "PUT https://b/x 403: ExpiredToken");
    }
}
