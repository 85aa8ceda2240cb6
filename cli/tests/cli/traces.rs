//! Distributed tracing: a collector on loopback receives one span for each call.

use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};

use prost::Message;

use crate::common::{Cluster, PATIENCE, SYNOD, ended, free_ports};

/// What OTLP sends, as far as it is read here.
#[derive(Message)]
struct Export {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(Clone, PartialEq, Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(fixed64, tag = "7")]
    begun: u64,
    #[prost(fixed64, tag = "8")]
    ended: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(string, tag = "1")]
    text: String,
    #[prost(int64, tag = "3")]
    number: i64,
}

fn text<'a>(attributes: &'a [KeyValue], key: &str) -> &'a str {
    let found = attributes.iter().find(|attribute| attribute.key == key);
    found.and_then(|attribute| attribute.value.as_ref()).map_or("", |value| &value.text)
}

/// Takes every connection and request, and passes them on.
fn collector() -> (u16, Receiver<Export>) {
    let (sender, exports) = channel();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    listener.set_nonblocking(true).expect("a socket");
    std::thread::spawn(move || {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener).expect("a socket");
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(collect(stream, sender.clone()));
            }
        });
    });
    (port, exports)
}

async fn collect(stream: tokio::net::TcpStream, sender: Sender<Export>) {
    let mut connection = h2::server::handshake(stream).await.expect("HTTP/2");
    while let Some(Ok((request, mut answer))) = connection.accept().await {
        assert_eq!(
            request.uri().path(),
            "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
        );
        let sender = sender.clone();
        tokio::spawn(async move {
            let mut body = request.into_body();
            let mut bytes = Vec::new();
            while let Some(data) = body.data().await {
                let data = data.expect("the whole request");
                body.flow_control().release_capacity(data.len()).expect("a window");
                bytes.extend_from_slice(&data);
            }
            let length = u32::from_be_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize;
            assert_eq!((bytes[0], length), (0, bytes.len() - 5));
            let head = http::Response::builder()
                .header("content-type", "application/grpc")
                .body(())
                .expect("a head");
            let mut stream = answer.send_response(head, false).expect("sent");
            stream.send_data(vec![0; 5].into(), false).expect("sent");
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
            stream.send_trailers(trailers).expect("sent");
            // The test may be over.
            let _ = sender.send(Export::decode(&bytes[5..]).expect("OTLP"));
        });
    }
}

/// Every call is a span with etcd's name for it; a traced client's trace goes on, and its choice
/// counts. A member that stops sends what it has.
#[test]
fn calls_are_traced() {
    let (port, exports) = collector();
    let address = format!("--distributed-tracing-address=127.0.0.1:{port}");
    let flags = [
        "--enable-distributed-tracing",
        &address,
        "--experimental-distributed-tracing-service-name=store",
        "--distributed-tracing-instance-id=m0",
        "--distributed-tracing-sampling-rate=1000000",
    ];
    let cluster = Cluster::start(1, &flags);
    for _ in 0..3 {
        let (status, said) =
            ended(Command::new(SYNOD).args(["put", "a", "b", "--endpoints", &cluster.endpoints()]));
        assert!(status.success(), "{said}");
    }
    let traced = |flag| {
        let parent = format!("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-{flag}");
        cluster.members[0].client().with_header("traceparent", &parent)
    };
    traced("00").call("/v3/lease/grant", &serde_json::json!({ "TTL": 60 })).expect("a lease");
    traced("01").read("a").expect("a read");
    assert!(cluster.members[0].terminate().success());

    // Spans are sent in order, and the read was the last call.
    let mut spans: Vec<Span> = Vec::new();
    while !spans.iter().any(|span| span.name == "etcdserverpb.KV/Range") {
        let export = exports.recv_timeout(PATIENCE).expect("more spans");
        for part in export.resources {
            let resource = part.resource.expect("a resource").attributes;
            assert_eq!(text(&resource, "service.name"), "store");
            assert_eq!(text(&resource, "service.instance.id"), "m0");
            spans.extend(part.scopes.into_iter().flat_map(|scope| scope.spans));
        }
    }
    let named = |name: &str| spans.iter().filter(|span| span.name == name).collect::<Vec<_>>();
    let puts = named("etcdserverpb.KV/Put");
    assert_eq!(puts.len(), 3, "{spans:?}");
    for put in &puts {
        assert!(
            put.parent.is_empty()
                && put.trace.len() == 16
                && put.id.len() == 8
                && put.begun < put.ended
        );
        assert_eq!(text(&put.attributes, "rpc.system"), "grpc");
        assert_eq!(text(&put.attributes, "rpc.response.status_code"), "OK");
    }
    assert_ne!(puts[0].trace, puts[1].trace);
    let [range] = named("etcdserverpb.KV/Range")[..] else { panic!("{spans:?}") };
    assert_eq!(
        (range.trace[0], range.trace[15], range.parent[0], range.parent[7]),
        (0x0a, 0x9c, 0xb7, 0x31)
    );
    assert!(named("etcdserverpb.Lease/LeaseGrant").is_empty(), "its client is not traced");
}

/// Calls and the stop of a member do not wait for a collector that is not there; a rate beyond a
/// million is refused.
#[test]
fn nobody_waits_for_the_collector() {
    let address = format!("--distributed-tracing-address=127.0.0.1:{}", free_ports(1)[0]);
    let flags =
        ["--enable-distributed-tracing", &address, "--distributed-tracing-sampling-rate=1000000"];
    let cluster = Cluster::start(1, &flags);
    let mut client = cluster.members[0].client();
    for number in 0..3000 {
        client.put("a", &number.to_string()).expect("a put");
    }
    assert!(cluster.members[0].terminate().success());
    let log = cluster.members[0].log();
    assert!(log.contains("traces could not be sent"), "{log}");
    let (status, said) =
        cluster.members[0].run_to_the_end("--distributed-tracing-sampling-rate=1000001");
    assert!(!status.success() && said.contains("--distributed-tracing-sampling-rate"), "{said}");
}
