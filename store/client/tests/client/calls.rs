//! The client against a scripted HTTP/2 server on loopback.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, Request, Response};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{CallError, Client, set_keep_alive, transport};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// A client of a server that runs `handle` for each call. The server sends GOAWAY if `is_stopping`.
async fn connect<F: Future<Output = ()> + Send + 'static>(
    is_stopping: bool,
    handle: impl Fn(Request<RecvStream>, SendResponse<Bytes>) -> F + Send + 'static,
) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        let (socket, _) = listener.accept().await.expect("a connection");
        socket.set_nodelay(true).expect("a TCP socket");
        let mut connection = h2::server::handshake(socket).await.expect("HTTP/2");
        while let Some(Ok((request, respond))) = connection.accept().await {
            tokio::spawn(handle(request, respond));
            if is_stopping {
                connection.graceful_shutdown();
            }
        }
    });
    Client::connect(&[address], Vec::new()).await.expect("a connection")
}

fn succeed(mut body: SendStream<Bytes>) {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    body.send_trailers(trailers).expect("an open stream");
}

/// Returns the request's bytes as the response.
async fn echo(request: Request<RecvStream>, mut respond: SendResponse<Bytes>) {
    let mut body = respond.send_response(Response::new(()), false).expect("an open stream");
    let mut request = request.into_body();
    while let Some(data) = request.data().await {
        let Ok(data) = data else { return };
        request.flow_control().release_capacity(data.len()).expect("received bytes");
        body.send_data(data, false).expect("an open stream");
    }
    succeed(body);
}

fn put(bytes: usize) -> pb::PutRequest {
    pb::PutRequest { value: vec![7; bytes].into(), ..pb::PutRequest::default() }
}

async fn call(client: &mut Client, bytes: usize) -> Result<pb::PutRequest, CallError> {
    client.call(Method::Put, &put(bytes)).await
}

/// Messages may be empty, or larger than the windows of both sides.
#[tokio::test]
async fn messages_of_any_size_arrive() {
    let mut client = connect(false, echo).await;
    for bytes in [0, 1, 70_000, 20 << 20, 1] {
        assert!(call(&mut client, bytes).await.expect("an echo") == put(bytes), "{bytes} bytes");
    }
    client.set_message_limit(100);
    assert!(matches!(call(&mut client, 200).await, Err(CallError::Lost(_))));
}

/// A refusal keeps its message and code, also if the server resets the rest of a large request.
#[tokio::test]
async fn a_status_is_reported() {
    let mut client = connect(false, async |_, mut respond| {
        let head = Response::builder()
            .header("grpc-status", 14)
            .header("grpc-message", "etcdserver:%20no leader");
        respond.send_response(head.body(()).expect("valid headers"), true).expect("an open stream");
    })
    .await;
    for bytes in [1, 1 << 20, 1] {
        let error = call(&mut client, bytes).await.expect_err("a refusal");
        assert_eq!(error.to_string(), "etcdserver: no leader (gRPC code 14)");
        assert!(error.is_no_quorum());
    }
}

/// Responses without a gRPC status are errors.
#[tokio::test]
async fn a_missing_status_is_an_error() {
    let mut client =
        connect(false, async |request, mut respond| match request.headers()["status"].as_bytes() {
            b"reset" => respond.send_reset(Reason::REFUSED_STREAM),
            status => {
                let head = Response::builder().status(status).body(()).expect("valid headers");
                respond.send_response(head, true).expect("an open stream");
            }
        })
        .await;
    for (status, expected) in [
        ("reset", "the server reset the stream (HTTP/2 error 7)"),
        ("502", "HTTP status 502"),
        ("200", "the response ended without a status"),
    ] {
        client.set_metadata(vec![("status".to_owned(), status.to_owned())]);
        assert_eq!(call(&mut client, 1).await.expect_err(status).to_string(), expected);
    }
}

/// Further requests are sent during a stream, and the connection is usable after the caller has
/// left it.
#[tokio::test]
async fn a_stream_goes_both_ways() {
    let mut client = connect(false, echo).await;
    let (sender, mut more) = mpsc::unbounded_channel();
    let mut sizes = Vec::new();
    let on = |echoed: pb::PutRequest| {
        sizes.push(echoed.value.len());
        sender.send(put(sizes.len())).expect("a receiver");
        if sizes.len() < 4 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    client.converse(Method::Watch, &put(0), &mut more, on).await.expect("a stream");
    assert_eq!(sizes, [0, 1, 2, 3]);
    assert_eq!(call(&mut client, 5).await.expect("an echo"), put(5));
}

/// Further requests that exceed the server's window arrive whole, and in order.
#[tokio::test]
async fn further_requests_wait_for_the_window() {
    let mut client = connect(false, echo).await;
    let (sender, mut more) = mpsc::unbounded_channel();
    for bytes in [3 << 20, 1, 100_000] {
        sender.send(put(bytes)).expect("a receiver");
    }
    let mut sizes = Vec::new();
    let on = |echoed: pb::PutRequest| {
        sizes.push(echoed.value.len());
        if sizes.len() < 4 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    client.converse(Method::Watch, &put(0), &mut more, on).await.expect("a stream");
    assert_eq!(sizes, [0, 3 << 20, 1, 100_000]);
}

/// Requests do not pile up without a limit for a server that reads none.
#[tokio::test]
async fn a_server_that_does_not_read_is_given_up() {
    let mut client = connect(false, async |request, respond| {
        let _open_call = (request, respond);
        std::future::pending::<()>().await;
    })
    .await;
    let (sender, mut more) = mpsc::unbounded_channel();
    let request = put(1 << 20);
    for _ in 0..257 {
        sender.send(request.clone()).expect("a receiver");
    }
    let on = |_: pb::PutRequest| ControlFlow::Continue(());
    let error =
        client.converse(Method::Watch, &put(0), &mut more, on).await.expect_err("an overflow");
    assert_eq!(error.to_string(), "the server does not read its requests");
}

/// A burst of small messages, as of a watch that catches up, does not count as a flood.
#[tokio::test]
async fn many_small_messages_arrive() {
    const COUNT: usize = 100_000;
    let mut client = connect(false, async |_, mut respond| {
        let mut body = respond.send_response(Response::new(()), false).expect("an open stream");
        let message = Bytes::from([vec![0, 0, 0, 0, 3], put(1).encode_to_vec()].concat());
        (0..COUNT).for_each(|_| body.send_data(message.clone(), false).expect("an open stream"));
        succeed(body);
    })
    .await;
    let mut count = 0;
    let on = |_: pb::PutRequest| {
        count += 1;
        ControlFlow::Continue(())
    };
    client.stream(Method::Snapshot, &put(0), on).await.expect("a stream");
    assert_eq!(count, COUNT);
}

/// When the server stops, a unary call completes, and an open-ended stream ends.
#[tokio::test]
async fn a_stopping_server_ends_streams() {
    assert_eq!(call(&mut connect(true, echo).await, 1).await.expect("an echo"), put(1));
    let (mut client, request) = (connect(true, echo).await, put(0));
    let watch =
        client.stream(Method::Watch, &request, |_: pb::PutRequest| ControlFlow::Continue(()));
    let ended = timeout(Duration::from_secs(60), watch).await.expect("the stream ends");
    std::assert_matches!(ended, Err(CallError::Lost(_)));
}

/// A closed connection fails this call and the next; a frozen server is detected by its unanswered
/// ping.
#[tokio::test]
async fn dead_servers_are_detected() {
    set_keep_alive(Duration::from_secs(2), Duration::from_secs(6));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let open = async || Client::new(address, transport::open(address).await?).await;
    let mut client = open().await.expect("a connection");
    drop(listener.accept().await);
    for _ in 0..2 {
        assert!(matches!(call(&mut client, 1).await, Err(CallError::Lost(_))));
    }
    let mut client = open().await.expect("a connection");
    let error = call(&mut client, 1).await.expect_err("no response");
    assert_eq!(error.to_string(), "the server did not answer a keepalive ping");
}
