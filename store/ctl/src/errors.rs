//! The errors of requests, each with its cause and the next step.

use std::time::Duration;

use anyhow::anyhow;
use synod_client::{CallError, is_no_quorum};

use super::style::Style;

/// A server's error response.
#[derive(Debug, thiserror::Error)]
#[error("{message}{advice}")]
pub(super) struct Refusal {
    pub(super) message: String,
    advice: String,
    /// Whether the same request may succeed later, or at another member.
    pub(super) is_transient: bool,
    /// Whether it was the login that failed.
    pub(super) is_of_login: bool,
}

/// No member has served a request within its time.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(super) struct Unserved {
    cause: String,
    /// Whether the request was refused for lack of a quorum, and so was certainly not executed.
    pub(super) was_refused: bool,
}

/// The server's message, if the error is its response.
pub(super) fn refusal(error: &anyhow::Error) -> Option<&str> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.message.as_str())
}

/// Explains the error of an endpoint that lacks one of Synod's own services; other errors pass
/// unchanged. `lack` completes "the endpoint ...", for example with "has no quotas".
pub(super) fn unless_supported(error: anyhow::Error, lack: &str) -> anyhow::Error {
    match refusal(&error) {
        Some(message) if message.contains("unknown service") => {
            error.context(format!("the endpoint {lack}: it is etcd, or an older release of Synod"))
        }
        _ => error,
    }
}

/// Turns the error of a call into a message with advice on the next step. `undecided` is added
/// where the request may have been executed; it is empty for reads.
pub(super) fn explain(error: CallError, undecided: &str) -> anyhow::Error {
    match error {
        CallError::Lost(error) => {
            let cause = format!("{error:#}");
            let advice = tls_advice(&cause)
                .unwrap_or("is a member still running there, and is that its client port?");
            anyhow!("the connection was lost ({cause}){undecided} ({advice})")
        }
        CallError::Refused(words) => {
            let (mut message, code) = words.split_once(" (gRPC code ").unwrap_or((&words, ""));
            let is_transient = is_transient(message, code);
            let mut advice = "";
            // Under the name etcdctl the message stays unchanged, because scripts may compare it.
            if !Style::get().is_etcdctl {
                // The command prints its own name first.
                message = message.strip_prefix("synod: ").unwrap_or(message);
                advice = advice_for(&words, undecided);
            }
            Refusal {
                message: message.to_owned(),
                advice: advice.to_owned(),
                is_transient,
                is_of_login: false,
            }
            .into()
        }
    }
}

/// Names the flags to set or correct, if `cause` shows that the client and the server disagree on
/// TLS.
pub(super) fn tls_advice(cause: &str) -> Option<&'static str> {
    if cause.contains("tls: certificate required") {
        Some("the server requires a client certificate: set --cert and --key")
    } else if cause.contains("signed by an unknown CA") {
        Some("set --cacert to the CA that signed the server's certificate")
    } else if cause.contains("tls: unknown certificate authority") {
        Some(
            "the server does not trust the CA of --cert: use a certificate from a CA that it trusts",
        )
    } else if cause.contains("this port speaks TLS") {
        Some("change the scheme in --endpoints, and set --cacert")
    } else if cause.contains("does not speak TLS") {
        Some("check the scheme in --endpoints")
    } else if cause.contains("the certificate is valid for") {
        Some("or use one of the certificate's hosts in --endpoints")
    } else {
        None
    }
}

/// Whether a refused request may succeed later. `code` is the text after "(gRPC code ", if any.
fn is_transient(message: &str, code: &str) -> bool {
    const REASONS: [&str; 4] = [
        "too many requests",
        "not supported for learner",
        "context deadline exceeded",
        "context canceled",
    ];
    // The codes are Canceled, DeadlineExceeded and Unavailable. There is no code after a stream
    // reset, an HTTP error, or a response without a status.
    matches!(code, "1)" | "4)" | "14)" | "")
        || REASONS.iter().any(|reason| message.contains(reason))
}

/// Returns the advice to append to a server's error message, which may be empty.
fn advice_for<'a>(message: &str, undecided: &'a str) -> &'a str {
    if is_no_quorum(message) {
        " (the member has no quorum: a majority of members must be running and reach each other)"
    } else if message.contains("does not give linearizable reads") {
        " (choose a weaker level, such as `--consistency eventual`)"
    } else if message.contains("has been compacted") {
        " (request a later revision, or omit --rev)"
    } else if message.contains("future revision") {
        " (the store has not reached that revision; is it from another cluster?)"
    } else if message.contains("lease not found") {
        " (it was revoked or has expired; `synod lease list` shows the leases)"
    } else if message.contains("member not found") {
        " (`synod member list` shows the members)"
    } else if message.contains("user name is empty") {
        " (authentication is enabled: set --user NAME, or the variables ETCDCTL_USER and ETCDCTL_PASSWORD)"
    } else if message.contains("request timed out") {
        undecided
    } else if message.contains("corrupt cluster") {
        " (a migration has stopped the writes, or a member's data differs from the others'; `synod alarm list` shows the alarm)"
    } else if message.contains("database space exceeded") {
        " (if `synod usage` shows a quota for the key's prefix, raise it, or delete there and compact. If the store is full: delete unneeded keys, compact, then `synod alarm disarm`; or start the members with a larger --quota-backend-bytes, unless their log says that the disk is full)"
    } else {
        ""
    }
}

/// Builds the error for a cluster that cannot be reached, or does not respond.
pub(super) fn timed_out(cause: String) -> anyhow::Error {
    in_style(Unserved { cause, was_refused: false })
}

/// Under the name etcdctl, logs the cause and returns etcdctl's timeout text, which scripts look
/// for. Otherwise returns the error unchanged.
fn in_style(error: Unserved) -> anyhow::Error {
    if !Style::get().is_etcdctl {
        return error.into();
    }
    eprintln!("{}", serde_json::json!({ "level": "warn", "msg": error.cause }));
    anyhow!("context deadline exceeded")
}

/// The error of a request that was refused for lack of a quorum until the timeout.
pub(crate) fn no_quorum(endpoint: &str, timeout: Duration) -> anyhow::Error {
    let cause = format!(
        "the member at {endpoint} has no quorum; the request was not carried out (retried for {timeout:?}). \
         Check that a majority of members is running and that they can reach each other"
    );
    in_style(Unserved { cause, was_refused: true })
}
