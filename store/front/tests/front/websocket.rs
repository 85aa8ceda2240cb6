//! The gateway's streams over WebSocket, with frames written by hand.

use serde_json::Value;
use synod_front::http::Access;
use synod_front::service::Options;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::client::{connect_with, post, request, soon};
use crate::fake::Served;

const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const PING: u8 = 0x89;
const PONG: u8 = 0x8a;
const BINARY: u8 = 0x82;
/// The first fragment of a text, a further fragment, and the last one.
const TEXT_START: u8 = 0x01;
const MIDDLE: u8 = 0x00;
const END: u8 = 0x80;

/// A client's frame, with a mask of zeros.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![kind];
    if payload.len() < 126 {
        frame.push(0x80 | payload.len() as u8);
    } else if let Ok(length) = u16::try_from(payload.len()) {
        frame.push(0x80 | 126);
        frame.extend(length.to_be_bytes());
    } else {
        frame.push(0x80 | 127);
        frame.extend((payload.len() as u64).to_be_bytes());
    }
    frame.extend([0; 4]);
    frame.extend(payload);
    frame
}

/// Sends a request, and returns the connection and the head of the response.
async fn exchange_heads(served: &Served, request: String) -> (TcpStream, String) {
    let mut stream = connect_with(served.address, request).await;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(soon(stream.read_u8()).await.unwrap().into());
    }
    (stream, head)
}

struct Socket(TcpStream);

impl Socket {
    /// The connection, and the head of the response.
    async fn open(served: &Served, path: &str, more: &[(&str, &str)]) -> (Socket, String) {
        let headers = [
            ("connection", "keep-alive, Upgrade"),
            ("upgrade", "WebSocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
        ];
        let (stream, head) =
            exchange_heads(served, request("GET", path, &[&headers, more].concat(), "")).await;
        (Socket(stream), head)
    }

    async fn send(&mut self, kind: u8, text: &str) {
        self.0.write_all(&frame(kind, text.as_bytes())).await.unwrap();
    }

    /// Reads a close frame, answers it, and waits for the end of the connection. Returns the close
    /// code.
    async fn expect_close(&mut self) -> Option<u16> {
        assert_eq!(soon(self.0.read_u8()).await.unwrap(), CLOSE);
        let mut payload = vec![0; self.0.read_u8().await.unwrap().into()];
        self.0.read_exact(&mut payload).await.unwrap();
        // The server waits only briefly for the answer, so it may have closed the connection.
        let _ = self.0.write_all(&frame(CLOSE, b"")).await;
        assert!(soon(self.0.read_u8()).await.is_err(), "nothing follows a close frame");
        Some(u16::from_be_bytes(*payload.first_chunk()?))
    }

    async fn expect(&mut self, kind: u8) -> Value {
        assert_eq!(soon(self.0.read_u8()).await.unwrap(), kind);
        let length = match self.0.read_u8().await.unwrap() {
            126 => self.0.read_u16().await.unwrap(),
            short => short.into(),
        };
        let mut payload = vec![0; length.into()];
        self.0.read_exact(&mut payload).await.unwrap();
        serde_json::from_slice(&payload).unwrap_or_default()
    }
}

/// Watches and keep-alives get a message for each response; pings, errors and the close are
/// answered.
#[tokio::test]
async fn streams_work() {
    let served = Served::start().await;
    let (mut watch, head) = Socket::open(&served, "/v3beta/watch", &[]).await;
    assert!(head.contains(" 101 ") && head.contains("ICX+Yqv66kxgM0FcWaLWlFLwTAI="), "{head}");
    watch.send(TEXT, r#"{"create_request":{"key":"YQ=="}}"#).await;
    assert_eq!(watch.expect(TEXT).await["result"]["created"], true);
    post(served.address, "/v3/kv/put", r#"{"key":"YQ=="}"#).await;
    assert_eq!(watch.expect(TEXT).await["result"]["events"][0]["kv"]["key"], "YQ==");
    watch.send(PING, "7").await;
    assert_eq!(watch.expect(PONG).await, 7);
    watch.send(CLOSE, "").await;
    watch.expect(CLOSE).await;

    post(served.address, "/v3/lease/grant", r#"{"ID":5,"TTL":600}"#).await;
    for renewals in [0, 2] {
        let (mut lease, _) = Socket::open(&served, "/v3/lease/keepalive", &[]).await;
        for _ in 0..renewals {
            lease.send(TEXT, r#"{"ID":5}"#).await;
            assert_eq!(lease.expect(TEXT).await["result"]["TTL"], "600");
        }
        lease.send(TEXT, "nonsense").await;
        assert!(lease.expect(TEXT).await["error"]["message"].is_string());
        lease.expect(CLOSE).await;
    }
}

/// Hosts and origins are checked, and a token counts in each of its places, except in a foreign
/// page's cookie.
#[tokio::test]
async fn access_is_checked() {
    let access = Access::new(vec!["localhost".to_owned()], vec!["http://friend".to_owned()]);
    let served = Served::with(Options::default(), access).await;
    for (header, status) in [(("origin", "http://stranger"), " 403 "), (("host", "other"), " 421 ")]
    {
        assert!(Socket::open(&served, "/v3/watch", &[header]).await.1.contains(status));
    }
    let root = r#"{"name":"root","password":"p","user":"root","role":"root"}"#;
    for path in ["user/add", "user/grant", "enable"] {
        assert_eq!(post(served.address, &format!("/v3/auth/{path}"), root).await.status, 200);
    }
    let login = post(served.address, "/v3/auth/authenticate", root).await.json();
    let token = login["token"].as_str().unwrap();
    for (name, value, origin, field) in [
        ("authorization", token, "http://localhost", "result"),
        ("sec-websocket-protocol", &format!("Bearer, {token}"), "http://friend", "result"),
        ("cookie", &format!("a=b; token={token}"), "http://localhost", "result"),
        ("cookie", &format!("token={token}"), "http://friend", "error"),
    ] {
        let (mut lease, _) =
            Socket::open(&served, "/v3/lease/keepalive", &[(name, value), ("origin", origin)])
                .await;
        lease.send(TEXT, r#"{"ID":5}"#).await;
        assert!(lease.expect(TEXT).await[field].is_object(), "{name} from {origin}");
    }
}

/// Each rule of RFC 6455, 4.2.1 is checked.
#[tokio::test]
async fn handshakes_are_checked() {
    const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
    let served = Served::start().await;
    let valid = format!(
        "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {KEY}\r\n\r\n"
    );
    let two_keys = format!("{KEY}\r\nSec-WebSocket-Key: {KEY}");
    for (part, replacement, status) in [
        (KEY, KEY, 101),
        (KEY, "AAAAAAAAAAAAAAAAAAAAAB==", 101),
        (KEY, "", 400),
        (KEY, "AAAAAAAAAAAAAAAAAAAAAA", 400),
        (KEY, "AAAAAAAAAAAAAAAAAAAAAAA=", 400),
        (KEY, "??????????????????????==", 400),
        (KEY, two_keys.as_str(), 400),
        ("Sec-WebSocket-Key", "Other", 400),
        ("Version: 13", "Version: 8", 426),
        ("Sec-WebSocket-Version", "Other", 400),
        ("Connection: Upgrade", "Connection: keep-alive", 400),
        ("Host", "Other", 400),
        ("HTTP/1.1", "HTTP/1.0", 400),
        ("GET", "PUT", 405),
        // This is no handshake, and the gateway does not support GET.
        ("Upgrade: websocket", "Upgrade: other", 501),
    ] {
        let (_, head) = exchange_heads(&served, valid.replace(part, replacement)).await;
        assert!(head.contains(&format!(" {status} ")), "{replacement} instead of {part}: {head}");
        assert!(status != 426 || head.contains("sec-websocket-version: 13"), "{head}");
    }
}

/// Each violation of the protocol gets its close code, and a client's close code is echoed.
#[tokio::test]
async fn close_codes_name_the_reason() {
    let served = Served::start().await;
    let close =
        |code: u16, reason: &[u8]| frame(CLOSE, &[&code.to_be_bytes()[..], reason].concat());
    let fragments =
        |first: &[u8], last: &[u8]| [frame(TEXT_START, first), frame(END, last)].concat();
    let cases = [
        ("no mask", vec![TEXT, 0], Some(1002)),
        ("a reserved bit", frame(TEXT | 0x40, b"{}"), Some(1002)),
        ("a reserved data opcode", frame(0x83, b""), Some(1002)),
        ("a reserved control opcode", frame(0x8b, b""), Some(1002)),
        ("a fragmented ping", frame(PING & 0x0f, b""), Some(1002)),
        ("a long ping", frame(PING, &[0; 126]), Some(1002)),
        ("a continuation without a start", frame(END, b"{}"), Some(1002)),
        (
            "a message within a message",
            [frame(TEXT_START, b"{"), frame(TEXT, b"{}")].concat(),
            Some(1002),
        ),
        ("invalid UTF-8", frame(TEXT, b"\xff"), Some(1007)),
        ("invalid UTF-8 across fragments", fragments(b"\xc3", b"a"), Some(1007)),
        ("an incomplete character", fragments(b"\xc3", b""), Some(1007)),
        ("a long frame", frame(BINARY, &vec![b' '; 70_000]), Some(1009)),
        ("a long message", fragments(&vec![b' '; 40_000], &vec![b' '; 40_000]), Some(1009)),
        ("a close with one byte", frame(CLOSE, b"x"), Some(1002)),
        ("a close code that is too low", close(999, b""), Some(1002)),
        ("a reserved close code", close(1005, b""), Some(1002)),
        ("a close reason that is no text", close(1000, b"\xff"), Some(1007)),
        ("an application's close code", close(4000, b"bye"), Some(4000)),
        ("a close without a code", frame(CLOSE, b""), None),
    ];
    for (name, bytes, code) in cases {
        let (mut socket, _) = Socket::open(&served, "/v3/watch", &[]).await;
        socket.0.write_all(&bytes).await.unwrap();
        assert_eq!(socket.expect_close().await, code, "{name}");
    }
}

/// A request arrives whole wherever it is split, also within a character and with a ping between
/// its fragments.
#[tokio::test]
async fn fragments_are_joined() {
    let served = Served::start().await;
    let (mut watch, _) = Socket::open(&served, "/v3/watch", &[]).await;
    watch.0.set_nodelay(true).unwrap();
    let request = r#"{"unknown":"é€","create_request":{"key":"YQ=="}}"#.as_bytes();
    for split in 0..=request.len() {
        let (first, last) = request.split_at(split);
        let frames =
            [frame(TEXT_START, first), frame(PING, b"7"), frame(MIDDLE, b""), frame(END, last)];
        watch.0.write_all(&frames.concat()).await.unwrap();
        assert_eq!(watch.expect(PONG).await, 7);
        assert_eq!(watch.expect(TEXT).await["result"]["created"], true, "split at {split}");
    }
}

/// A call that reads only one request still sees a close that follows many more.
#[tokio::test]
async fn surplus_requests_do_not_hide_a_close() {
    let served = Served::start().await;
    let (mut observer, _) = Socket::open(&served, "/v3/election/observe", &[]).await;
    for _ in 0..20 {
        observer.send(TEXT, r#"{"name":"YQ=="}"#).await;
    }
    observer.0.write_all(&frame(CLOSE, &1000_u16.to_be_bytes())).await.unwrap();
    assert_eq!(observer.expect_close().await, Some(1000));
}

/// At shutdown, a stream gets its error and then the close code for a server that goes away.
#[tokio::test]
async fn shutdown_says_going_away() {
    let served = Served::start().await;
    let (mut watch, _) = Socket::open(&served, "/v3/watch", &[]).await;
    watch.send(TEXT, r#"{"create_request":{"key":"YQ=="}}"#).await;
    watch.expect(TEXT).await;
    served.stop();
    assert_eq!(watch.expect(TEXT).await["error"]["message"], "etcdserver: server stopped");
    assert_eq!(watch.expect_close().await, Some(1001));
}
