//! Hedged uploads against a WebDAV server on loopback that accepts only one of the concurrent
//! attempts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{Location, System};
use crate::{Client, Error};

const OBJECT: &[u8] = b"an object";

/// How the server fails an attempt.
#[derive(Clone, Copy, Debug)]
enum Failure {
    Status(u16),
    ClosedConnection,
}

const FAILURES: [Failure; 6] = [
    Failure::Status(503),
    Failure::Status(429),
    Failure::Status(423),
    Failure::Status(409),
    Failure::Status(403),
    Failure::ClosedConnection,
];

/// The server. It handles one request on each connection.
struct Server {
    listener: TcpListener,
    /// Whether the object exists.
    has_object: bool,
}

impl Server {
    /// A server, and a client of it that never retries: only its concurrent attempts can succeed.
    async fn start() -> (Server, Client) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let location: Location =
            format!("http://{}/bucket", listener.local_addr().unwrap()).parse().unwrap();
        let client =
            Client::new(location.open().unwrap(), Arc::new(System)).retry_for(Duration::ZERO);
        (Server { listener, has_object: false }, client)
    }

    /// Answers other requests until an upload arrives; returns its connection, without a response.
    async fn next_upload(&self) -> TcpStream {
        loop {
            let (mut socket, _) = self.listener.accept().await.unwrap();
            match read_request(&mut socket).await.as_str() {
                "PUT" => return socket,
                "HEAD" if self.has_object => respond(socket, 200, OBJECT.len()).await,
                "HEAD" => respond(socket, 404, 0).await,
                _ => respond(socket, 201, 0).await,
            }
        }
    }

    /// Fails an upload. After a 409 the client creates the directory and uploads again, within the
    /// same attempt.
    async fn fail(&self, upload: TcpStream, failure: Failure) {
        let Failure::Status(status) = failure else { return drop(upload) };
        respond(upload, status, 0).await;
        if status == 409 {
            respond(self.next_upload().await, status, 0).await;
        }
    }

    /// Completes an upload once the client's next hedge shows that it is still waiting.
    async fn complete(&self, upload: TcpStream) {
        let _hedge = self.next_upload().await;
        respond(upload, 201, 0).await;
        self.stall().await;
    }

    /// Answers no further upload.
    async fn stall(&self) {
        loop {
            self.next_upload().await;
        }
    }
}

/// Reads a whole request, and returns its method.
async fn read_request(socket: &mut TcpStream) -> String {
    let mut reader = BufReader::new(socket);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head).await.unwrap() == 0 {
            break;
        }
    }
    if head.starts_with("PUT") {
        reader.read_exact(&mut [0; OBJECT.len()]).await.unwrap();
    }
    head.split(' ').next().unwrap().to_owned()
}

async fn respond(mut socket: TcpStream, status: u16, length: usize) {
    let head = format!(
        "HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}\r\n\
         last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n"
    );
    socket.write_all(head.as_bytes()).await.unwrap();
}

/// Uploads the object while the server runs its script.
async fn upload(client: &Client, script: impl Future<Output = ()>) -> Result<(), Error> {
    let object = Bytes::from_static(OBJECT);
    tokio::select! {
        outcome = client.put("object", &object) => outcome,
        () = script => unreachable!("a script ends by stalling"),
    }
}

/// The first attempt completes although its hedge has failed, with whatever error.
#[tokio::test]
async fn an_upload_survives_the_failure_of_its_hedge() {
    let trial = async |failure| {
        let (server, client) = Server::start().await;
        let script = async {
            let first = server.next_upload().await;
            let hedge = server.next_upload().await;
            server.fail(hedge, failure).await;
            server.complete(first).await;
        };
        assert_eq!(upload(&client, script).await, Ok(()), "{failure:?}");
    };
    join_all(FAILURES.map(trial)).await;
}

/// The hedge completes although the first attempt has failed, with whatever error.
#[tokio::test]
async fn a_hedge_survives_the_failure_of_the_first_attempt() {
    let trial = async |failure| {
        let (server, client) = Server::start().await;
        let script = async {
            let first = server.next_upload().await;
            let hedge = server.next_upload().await;
            server.fail(first, failure).await;
            server.complete(hedge).await;
        };
        assert_eq!(upload(&client, script).await, Ok(()), "{failure:?}");
    };
    join_all(FAILURES.map(trial)).await;
}

/// If all attempts fail, an error that is worth a retry wins over a permanent one.
#[tokio::test]
async fn a_transient_error_is_reported_first() {
    let trial = async |statuses: [u16; 2]| {
        let (server, client) = Server::start().await;
        let script = async {
            let first = server.next_upload().await;
            let hedge = server.next_upload().await;
            respond(hedge, statuses[0], 0).await;
            respond(first, statuses[1], 0).await;
            server.stall().await;
        };
        let outcome = upload(&client, script).await;
        assert!(matches!(outcome, Err(Error::Unavailable(_))), "{statuses:?}: {outcome:?}");
    };
    join_all([[503, 403], [403, 503]].map(trial)).await;
}

/// A write-once bucket refuses the hedge of an upload whose reply was lost. The object is there, so
/// that is a success.
#[tokio::test]
async fn a_refused_hedge_finds_the_object() {
    let (mut server, client) = Server::start().await;
    server.has_object = true;
    let script = async {
        let _unanswered = server.next_upload().await;
        respond(server.next_upload().await, 403, 0).await;
        server.stall().await;
    };
    assert_eq!(upload(&client, script).await, Ok(()));
}
