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
        let mut stream =
            connect_with(served.address, request("GET", path, &[&headers, more].concat(), "")).await;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(soon(stream.read_u8()).await.unwrap().into());
        }
        (Socket(stream), head)
    }

    async fn send(&mut self, kind: u8, text: &str) {
        self.0
            .write_all(&[&[kind, 0x80 | text.len() as u8, 0, 0, 0, 0], text.as_bytes()].concat())
            .await
            .unwrap();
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

/// Watches and keep-alives get a message for each response; pings, errors and the close are answered.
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

/// Hosts and origins are checked, and a token counts in each of its places, except in a foreign page's cookie.
#[tokio::test]
async fn access_is_checked() {
    let access = Access::new(vec!["localhost".to_owned()], vec!["http://friend".to_owned()]);
    let served = Served::with(Options::default(), access).await;
    for (header, status) in [(("origin", "http://stranger"), " 403 "), (("host", "other"), " 421 ")] {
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
            Socket::open(&served, "/v3/lease/keepalive", &[(name, value), ("origin", origin)]).await;
        lease.send(TEXT, r#"{"ID":5}"#).await;
        assert!(lease.expect(TEXT).await[field].is_object(), "{name} from {origin}");
    }
}
