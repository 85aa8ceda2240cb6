//! A question to a peer, and its three outcomes: an answer, certain absence, or nothing known.
//!
//! Silence is not absence. A peer that has not answered may be far away, behind a slow name server,
//! or still opening its log. [`synod_node::start`] decides how long it is waited for.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use synod_net::http::{Connection, Request};
use synod_net::{Address, PeerSecurity, connect};
use tokio::time::Instant;

/// How long each step of a question to a peer may take: the connect, the TLS handshake and the
/// request. The peer then counts as silent, and is asked again.
pub const QUESTION_STEP_MAX: Duration = Duration::from_secs(10);
/// The pause before a peer is asked again.
pub const RETRY: Duration = Duration::from_millis(200);
/// The interval of the log line while a process waits.
pub const REPORT: Duration = Duration::from_secs(5);

/// The outcome of a question to one peer URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// A process has answered.
    Answer(T),
    /// No peer is there, for this reason, and waiting would not change that: the connection is
    /// refused or closed at once, or one side rejects the other's TLS.
    Absent(String),
    /// A peer may be there. The text names the step that has failed.
    Unknown(String),
}

impl<T> Outcome<T> {
    /// Interprets an answer, which may turn out to be none.
    pub fn and_then<U>(self, read: impl FnOnce(T) -> Outcome<U>) -> Outcome<U> {
        match self {
            Outcome::Answer(answer) => read(answer),
            Outcome::Absent(why) => Outcome::Absent(why),
            Outcome::Unknown(why) => Outcome::Unknown(why),
        }
    }

    /// The answer, or why there is none. This loses the difference between absence and silence, so
    /// it is only for a caller that does nothing without an answer.
    ///
    /// # Errors
    /// The reason of [`Outcome::Absent`] or [`Outcome::Unknown`].
    pub fn answer(self) -> Result<T, String> {
        match self {
            Outcome::Answer(answer) => Ok(answer),
            Outcome::Absent(why) | Outcome::Unknown(why) => Err(why),
        }
    }
}

/// Requests a page of a peer port. The answer is its body, or `None` if the server has no such
/// page. `limit` applies to each step.
pub async fn fetch(
    address: &Address,
    path: &str,
    security: &PeerSecurity,
    limit: Duration,
) -> Outcome<Option<String>> {
    let request = match Request::get(path).body(Bytes::new()) {
        Ok(request) => request,
        Err(error) => return Outcome::Unknown(error.to_string()),
    };
    // A late close shows no absence: a member, too, closes a connection that has stalled.
    let began = Instant::now();
    let is_closed_at_once = |error: &io::Error| is_closed(error) && began.elapsed() < limit / 2;
    let mut connection = match Connection::open(address, security, limit).await {
        Ok(connection) => connection,
        Err(error) if connect::proves_absence(&error) || is_closed_at_once(&error) => {
            return Outcome::Absent(error.to_string());
        }
        Err(error) => return classify_rest(&error),
    };
    match connection.send(request).await {
        Ok(response) => match response.status().as_u16() {
            200 => Outcome::Answer(Some(String::from_utf8_lossy(response.body()).into_owned())),
            504 => Outcome::Unknown("a proxy got no answer from it (HTTP 504)".to_owned()),
            _ => Outcome::Answer(None),
        },
        // A proxy accepts the connection, and closes it if its backend is down. But a server that
        // has completed a TLS handshake exists: it may only not know this member's name yet.
        Err(error) if is_closed_at_once(&error) && !security.has_tls_with(address) => {
            Outcome::Absent(error.to_string())
        }
        Err(error) => classify_rest(&error),
    }
}

/// Whether the other side has closed the connection.
fn is_closed(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

fn classify_rest<T>(error: &io::Error) -> Outcome<T> {
    // TLS reports a rejected certificate, and a port that speaks something else, as invalid data.
    if error.kind() == ErrorKind::InvalidData {
        Outcome::Absent(error.to_string())
    } else {
        Outcome::Unknown(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// What a port does with a connection decides between the three outcomes.
    #[tokio::test]
    async fn outcomes_of_real_ports() {
        let outcome = async |response: Option<&'static str>| {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = Address::from(listener.local_addr().unwrap());
            tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                let _ = stream.read(&mut [0; 1024]).await;
                match response {
                    Some(text) => stream.write_all(text.as_bytes()).await.unwrap(),
                    None => std::future::pending().await,
                }
            });
            let limit = if response.is_some() { QUESTION_STEP_MAX } else { RETRY };
            fetch(&address, "/page", &PeerSecurity::default(), limit).await
        };
        let page = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
        assert_eq!(outcome(Some(page)).await, Outcome::Answer(Some("ok".to_owned())));
        let missing = "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n";
        assert_eq!(outcome(Some(missing)).await, Outcome::Answer(None));
        assert!(matches!(outcome(Some("")).await, Outcome::Absent(_)));
        assert!(matches!(outcome(None).await, Outcome::Unknown(_)));
    }

    #[tokio::test]
    async fn a_late_close_is_no_absence() {
        let limit = Duration::from_secs(1);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::from(listener.local_addr().unwrap());
        tokio::spawn(async move {
            let _open = listener.accept().await.unwrap();
            tokio::time::sleep(limit * 2 / 3).await;
        });
        let outcome = fetch(&address, "/page", &PeerSecurity::default(), limit).await;
        std::assert_matches!(outcome, Outcome::Unknown(_));
    }

    /// A proxy without a backend closes at once. A member closes a handshake that has stalled.
    #[tokio::test]
    async fn only_an_early_close_of_a_handshake_is_absence() {
        let directory = tempfile::tempdir().unwrap();
        let [certificate, key] = ["certificate", "key"].map(|name| directory.path().join(name));
        let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        std::fs::write(&certificate, pair.cert.pem()).unwrap();
        std::fs::write(&key, pair.signing_key.serialize_pem()).unwrap();
        let settings = synod_net::PeerTls::new(&certificate, &key, &certificate);
        let security = PeerSecurity::dialling(&settings);

        let outcome = async |close_after: Duration, limit: Duration| {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("https://{}", listener.local_addr().unwrap());
            tokio::spawn(async move {
                let _open = listener.accept().await.unwrap();
                tokio::time::sleep(close_after).await;
            });
            fetch(&Address::parse("peer", &url).unwrap(), "/page", &security, limit).await
        };
        let early = outcome(Duration::ZERO, QUESTION_STEP_MAX).await;
        std::assert_matches!(early, Outcome::Absent(_));
        let limit = Duration::from_secs(1);
        let late = outcome(limit * 2 / 3, limit).await;
        std::assert_matches!(late, Outcome::Unknown(_));
    }
}
