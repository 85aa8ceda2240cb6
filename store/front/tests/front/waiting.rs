//! What may overtake on a busy connection, which waits for its turn or for its socket. The tests
//! hold the turn themselves, so none of them depends on timing.

use bytes::{Bytes, BytesMut};
use prost::Message;
use synod_api::{Method, etcdserverpb as pb};
use synod_front::backend::Backend;
use synod_front::fairness::{ClientId, Turn};
use synod_http2::frame::{self, FrameHeader, flag, kind};
use synod_http2::hpack;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::calls::{put, range};
use crate::client::{Grpc, connect_with, framed, next_frame, preface, put_call, soon};
use crate::fake::Served;
use crate::watching::create;

const GRPC: &str = "application/grpc";
const JSON: &str = "application/json";

/// More calls than a connection starts in a row.
const BURST_CALLS: usize = 300;

const LEASE: i64 = 5;

fn header_block(path: &str, content_type: &str) -> BytesMut {
    let mut block = BytesMut::new();
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "localhost"),
        ("content-type", content_type),
    ];
    for (name, value) in fields {
        hpack::put_remembered(&mut block, name.as_bytes(), value.as_bytes());
    }
    block
}

/// The same header block as the last one, from the server's table. It keeps a burst within one TCP
/// segment.
fn repeated_header_block() -> BytesMut {
    let mut block = BytesMut::new();
    for index in [66, 65, 64, 63, 62] {
        hpack::put_indexed(&mut block, index);
    }
    block
}

fn encoded(message: &impl Message) -> Bytes {
    framed(&message.encode_to_vec())
}

/// An HTTP/2 client that decides which frames share a write.
struct Client {
    socket: TcpStream,
    received: BytesMut,
    next_stream: u32,
}

impl Client {
    async fn connect(served: &Served) -> Client {
        let mut greeting = preface(&[]);
        frame::put_window_update(&mut greeting, 0, 1 << 30);
        let socket = connect_with(served.address, greeting).await;
        socket.set_nodelay(true).unwrap();
        Client { socket, received: BytesMut::new(), next_stream: 1 }
    }

    fn new_stream(&mut self) -> u32 {
        self.next_stream += 2;
        self.next_stream - 2
    }

    /// Sends a call so many times in one write. Returns the last stream.
    async fn call(&mut self, method: Method, message: &impl Message, times: usize) -> u32 {
        let mut block = header_block(method.path(), GRPC);
        let mut out = BytesMut::new();
        let mut stream = 0;
        for _ in 0..times {
            stream = self.new_stream();
            put_call(&mut out, stream, &block, &encoded(message));
            block = repeated_header_block();
        }
        self.socket.write_all(&out).await.unwrap();
        stream
    }

    async fn open(&mut self, path: &str, content_type: &str) -> u32 {
        let stream = self.new_stream();
        self.send_frame(
            kind::HEADERS,
            flag::END_HEADERS,
            stream,
            &header_block(path, content_type),
        )
        .await;
        stream
    }

    async fn send_frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let mut out = BytesMut::new();
        frame::put_head(&mut out, payload.len(), kind, flags, stream);
        out.extend_from_slice(payload);
        self.socket.write_all(&out).await.unwrap();
    }

    async fn await_frame(&mut self, is_wanted: impl Fn(&FrameHeader) -> bool) {
        while !is_wanted(&soon(next_frame(&mut self.socket, &mut self.received)).await) {}
    }

    async fn await_message(&mut self, stream: u32) {
        self.await_frame(|head| {
            head.kind == kind::DATA && head.stream == stream && head.length > 0
        })
        .await;
    }

    /// Sends a request on an open stream, and waits for its response.
    async fn exchange(&mut self, stream: u32, request: &[u8]) {
        self.send_frame(kind::DATA, 0, stream, request).await;
        self.await_message(stream).await;
    }

    async fn ping(&mut self) {
        self.send_frame(kind::PING, 0, 0, b"anybody?").await;
        self.await_frame(|head| head.kind == kind::PING && head.has(flag::ACK)).await;
    }
}

/// A server with a lease, whose turn for busy connections is taken.
async fn start() -> (Served, Grpc, Turn) {
    let (served, grpc) = Grpc::start().await;
    let grant = pb::LeaseGrantRequest { id: LEASE, ttl: 3600 };
    let _: pb::LeaseGrantResponse = grpc.call(Method::LeaseGrant, &grant).await.one();
    let turn = served.service.busy_turn(ClientId::default()).await;
    (served, grpc, turn)
}

/// Makes the connection busy, and sends a put that has to wait for the turn. Returns the stream of
/// that put.
async fn make_busy(client: &mut Client) -> u32 {
    client.call(Method::Range, &range("absent", ""), BURST_CALLS).await;
    // Two round trips, because the first PING may be read together with the burst.
    client.ping().await;
    client.ping().await;
    client.call(Method::Put, &put("deferred", "value"), 1).await
}

/// PINGs, renewals and events pass on a busy connection, on old and new streams. Its other calls
/// wait for the turn.
#[tokio::test]
async fn renewals_events_and_pings_do_not_wait_for_the_turn() {
    let (served, other, turn) = start().await;
    let renewal = encoded(&pb::LeaseKeepAliveRequest { id: LEASE });
    let mut client = Client::connect(&served).await;
    let old_renewals = client.open(Method::LeaseKeepAlive.path(), GRPC).await;
    client.exchange(old_renewals, &renewal).await;
    let old_watch = client.open(Method::Watch.path(), GRPC).await;
    client.exchange(old_watch, &encoded(&create("old", ""))).await;

    let deferred = make_busy(&mut client).await;
    client.ping().await;
    client.exchange(old_renewals, &renewal).await;
    let new_renewals = client.open(Method::LeaseKeepAlive.path(), GRPC).await;
    client.exchange(new_renewals, &renewal).await;
    let new_watch = client.open(Method::Watch.path(), GRPC).await;
    client.exchange(new_watch, &encoded(&create("new", ""))).await;
    for (key, watch) in [("old", old_watch), ("new", new_watch)] {
        let _: pb::PutResponse = other.call(Method::Put, &put(key, "value")).await.one();
        client.await_message(watch).await;
    }

    assert_eq!(served.backend.store().read().keys(), 2, "the busy connection's put still waits");
    drop(turn);
    client.await_message(deferred).await;
    assert_eq!(served.backend.store().read().keys(), 3);
}

/// The same holds for renewals and watches of the JSON gateway over HTTP/2.
#[tokio::test]
async fn streams_of_the_gateway_do_not_wait_for_the_turn() {
    let (served, other, _turn) = start().await;
    let mut client = Client::connect(&served).await;
    make_busy(&mut client).await;

    let renewals = client.open("/v3/lease/keepalive", JSON).await;
    client.exchange(renewals, format!(r#"{{"ID": {LEASE}}}"#).as_bytes()).await;
    let watch = client.open("/v3/watch", JSON).await;
    client.exchange(watch, br#"{"create_request": {"key": "a2V5"}}"#).await;
    let _: pb::PutResponse = other.call(Method::Put, &put("key", "value")).await.one();
    client.await_message(watch).await;
    assert_eq!(served.backend.store().read().keys(), 1, "the busy connection's put still waits");
}

/// A client with one small call at a time never needs a turn, even if its calls are slow.
#[tokio::test]
async fn a_stalled_call_does_not_make_its_connection_busy() {
    let (served, grpc, _turn) = start().await;
    // A reader that holds the store's lock stalls the event loop in the middle of a put, as
    // preemption does.
    let store = served.backend.store().clone();
    for _ in 0..3 {
        let (locked, is_locked) = std::sync::mpsc::channel();
        let store = store.clone();
        let holder = std::thread::spawn(move || {
            let _guard = store.read();
            locked.send(()).unwrap();
            std::thread::sleep(std::time::Duration::from_millis(50));
        });
        is_locked.recv().unwrap();
        let _: pb::PutResponse = grpc.call(Method::Put, &put("key", "value")).await.one();
        holder.join().unwrap();
    }
}

/// An event overtakes most of a large response that has begun on the same connection.
#[tokio::test]
async fn an_event_overtakes_a_large_response() {
    const VALUE_BYTES: usize = 1 << 20;
    const VALUES: usize = 64;
    let (served, other) = Grpc::start().await;
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..VALUES {
        let request = put(&format!("large/{number}"), &value);
        let _: pb::PutResponse = other.call(Method::Put, &request).await.one();
    }
    let mut client = Client::connect(&served).await;
    let watch = client.open(Method::Watch.path(), GRPC).await;
    client.exchange(watch, &encoded(&create("watched", ""))).await;
    let list = client.call(Method::Range, &range("large/", "large0"), 1).await;
    client.send_frame(kind::WINDOW_UPDATE, 0, list, &(1u32 << 30).to_be_bytes()).await;
    client.await_message(list).await;

    let _: pb::PutResponse = other.call(Method::Put, &put("watched", "value")).await.one();
    let mut bytes_ahead = 0;
    loop {
        let head = soon(next_frame(&mut client.socket, &mut client.received)).await;
        if head.kind == kind::DATA && head.stream == watch {
            break;
        }
        bytes_ahead += head.length;
    }
    // The kernel's buffers and one write are ahead of the event.
    assert!(bytes_ahead < VALUES * VALUE_BYTES / 4, "{bytes_ahead} bytes");
}
