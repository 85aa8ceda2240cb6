//! Tests with two and three transports on loopback.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::Scheme;

#[path = "liveness_tests.rs"]
mod liveness;
#[path = "move_tests.rs"]
mod moves;
#[path = "pinned_tests.rs"]
mod pinned;
#[path = "reach_tests.rs"]
mod reach;
#[path = "route_tests.rs"]
mod routes;

/// A test that takes longer than this hangs.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Ear {
    heard: Mutex<Vec<(NodeId, Bytes)>>,
    links: Mutex<Vec<(NodeId, LinkEvent)>>,
    removed: Mutex<Option<NodeId>>,
    callers: Mutex<Vec<NodeId>>,
}

impl Transport {
    fn connected(&self) -> usize {
        self.numbers()
            .iter()
            .filter(|(_, numbers)| numbers.connected.load(Ordering::Relaxed))
            .count()
    }
}

impl Inbound for Ear {
    fn admit(&self, greeting: Greeting, answer: oneshot::Sender<Result<(), Rejection>>) {
        let is_removed = *self.removed.lock() == Some(greeting.from);
        let _ =
            answer.send(if is_removed { Err(Rejection::Removed(greeting.from)) } else { Ok(()) });
    }
    fn intercept(&self, caller: &Call) -> bool {
        self.callers.lock().push(caller.greeting.from);
        false
    }
    fn link(&self, peer: NodeId, event: LinkEvent) {
        self.links.lock().push((peer, event));
    }
    fn deliver(&self, from: NodeId, messages: &mut Vec<Bytes>) {
        self.heard.lock().extend(messages.drain(..).map(|message| (from, message)));
    }
    fn page(&self, path: &str, query: &str) -> Option<PageFuture> {
        let body = format!("[{query}]");
        (path == "/echo").then(|| Box::pin(async { body }) as PageFuture)
    }
}

async fn listener() -> (TcpListener, Address) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    (listener, Address { host: "127.0.0.1".to_owned(), port, scheme: Scheme::Http })
}

fn start(me: u64, cluster: u64, listener: TcpListener, address: &Address) -> (Transport, Arc<Ear>) {
    start_with(me, cluster, listener, address, PeerSecurity::default())
}

fn start_with(
    me: u64,
    cluster: u64,
    listener: TcpListener,
    address: &Address,
    security: PeerSecurity,
) -> (Transport, Arc<Ear>) {
    let ear = Arc::new(Ear::default());
    let identity = Identity {
        me: NodeId(me),
        cluster,
        protocol: "raft",
        addresses: vec![address.clone()],
        security: Arc::new(security),
    };
    let listener =
        PeerListener { listener: Listener::Tcp(listener), is_tls: address.scheme.is_tls() };
    (Transport::start(identity, vec![listener], ear.clone()), ear)
}

fn test(story: impl Future<Output = ()>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime
        .block_on(async { tokio::time::timeout(PATIENCE, story).await.expect("the test hangs") });
}

async fn until(mut happened: impl FnMut() -> bool) {
    while !happened() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Members 1 and 2 of a cluster, connected to each other.
struct Two {
    one: (Transport, Arc<Ear>),
    other: (Transport, Arc<Ear>),
    peers: BTreeMap<NodeId, Vec<Address>>,
}

/// Members 1 and 2, of cluster 7 and of this one, and their addresses.
async fn strangers(cluster: u64) -> [((Transport, Arc<Ear>), Address); 2] {
    let ((la, a), (lb, b)) = (listener().await, listener().await);
    [(start(1, 7, la, &a), a), (start(2, cluster, lb, &b), b)]
}

async fn two() -> Two {
    let [(one, a), (other, b)] = strangers(7).await;
    let peers = BTreeMap::from([(NodeId(1), vec![a]), (NodeId(2), vec![b])]);
    one.0.set_peers(&peers);
    other.0.set_peers(&peers);
    until(|| one.0.connected() == 1 && other.0.connected() == 1).await;
    Two { one, other, peers }
}

/// Messages arrive once, complete and in order, for both purposes and in both directions; a
/// restarted peer is connected again.
#[test]
fn members_talk() {
    test(async {
        let Two { one: (ta, ear_a), other: (tb, ear_b), peers } = two().await;
        let b = peers[&NodeId(2)][0].clone();
        for i in 0u32..1000 {
            ta.send(NodeId(2), Channel::Messages, |out| out.extend_from_slice(&i.to_le_bytes()));
        }
        tb.send(NodeId(1), Channel::Bulk, |out| out.extend_from_slice(&[7; 300_000]));
        until(|| ear_b.heard.lock().len() == 1000 && ear_a.heard.lock().len() == 1).await;
        for (i, (from, message)) in ear_b.heard.lock().iter().enumerate() {
            assert_eq!((*from, &message[..]), (NodeId(1), &(i as u32).to_le_bytes()[..]));
        }
        assert_eq!(ear_a.heard.lock()[0].1.len(), 300_000);

        drop(tb);
        until(|| ta.connected() == 0).await;
        ta.send(NodeId(2), Channel::Messages, |out| out.extend_from_slice(b"lost"));
        let again = loop {
            match TcpListener::bind(b.authority()).await {
                Ok(listener) => break listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        let (tb, ear_b) = start(2, 7, again, &b);
        tb.set_peers(&peers);
        until(|| ta.connected() == 1).await;
        ta.send(NodeId(2), Channel::Messages, |out| out.extend_from_slice(b"back"));
        until(|| !ear_b.heard.lock().is_empty()).await;
        assert_eq!(ear_b.heard.lock()[0].1, Bytes::from_static(b"back"));
        let failures = ta.numbers()[0].1.send_failures.load(Ordering::Relaxed);
        assert_eq!(failures, 1, "what was said while the link was down is counted");
    });
}

/// Messages of low priority are sent before the next message, or on request.
#[test]
fn a_message_of_low_priority_goes_with_the_next() {
    test(async {
        let Two { one: (ta, _), other: (_tb, ear), .. } = two().await;
        let heard =
            || ear.heard.lock().iter().map(|(_, message)| message.clone()).collect::<Vec<_>>();

        ta.send_low_priority(NodeId(2), |out| out.extend_from_slice(b"notice"));
        assert!(ta.dispatch(), "it stays");
        ta.send_with_the_turn(NodeId(2), |out| out.extend_from_slice(b"append"));
        assert!(!ta.dispatch(), "both have left");
        until(|| heard().len() == 2).await;
        assert_eq!(heard(), [&b"notice"[..], b"append"]);

        ta.send_low_priority(NodeId(2), |out| out.extend_from_slice(b"late"));
        ta.hurry();
        until(|| heard().len() == 3).await;
        assert_eq!(heard()[2], &b"late"[..]);
    });
}

/// Two threads write to one connection, more than its socket buffer: every message arrives
/// complete, and those of each thread in order.
#[test]
fn frames_of_several_threads_do_not_mix() {
    const EACH: u32 = 300;
    test(async {
        let Two { one: (ta, _), other: (_tb, ear), .. } = two().await;
        let write = |who: u8, number: u32, out: &mut BytesMut| {
            out.extend_from_slice(&[who]);
            out.extend_from_slice(&number.to_le_bytes());
            out.resize(out.len() + 50_000 * (number % 5) as usize, who);
        };
        let prepared: Vec<_> = (0..EACH)
            .map(|number| ta.prepare(NodeId(2), |out| write(b'd', number, out)).expect("a peer"))
            .collect();
        let disk = std::thread::spawn(move || prepared.into_iter().for_each(PreparedMessage::send));
        for number in 0..EACH {
            ta.send_with_the_turn(NodeId(2), |out| write(b'm', number, out));
            ta.dispatch();
            tokio::task::yield_now().await;
        }
        until(|| ear.heard.lock().len() == 2 * EACH as usize).await;
        disk.join().expect("no panic");
        let heard = ear.heard.lock();
        for who in *b"dm" {
            let of_one = heard.iter().filter(|(_, message)| message[0] == who);
            for (number, (_, message)) in of_one.enumerate() {
                assert_eq!(message[1..5], (number as u32).to_le_bytes());
                assert_eq!(message.len(), 5 + 50_000 * (number % 5));
                assert!(
                    message[5..].iter().all(|byte| *byte == who),
                    "nothing of another message is in it"
                );
            }
        }
    });
}

/// A member of another cluster is refused, and its messages are not delivered.
#[test]
fn another_cluster_is_refused() {
    test(async {
        let [((ta, ear_a), a), ((tb, _ear), b)] = strangers(8).await;
        let peers = BTreeMap::from([(NodeId(1), vec![a.clone()]), (NodeId(2), vec![b])]);
        ta.set_peers(&peers);
        tb.set_peers(&peers);
        let mut stream = TcpStream::connect(a.authority()).await.expect("listening");
        let hello = hello::Hello {
            version: 1,
            protocol: Bytes::from_static(b"raft"),
            from: hello::Origin { cluster: 8, member: NodeId(2) },
            to: NodeId(1),
            channel: Channel::Messages,
            addresses: Vec::new(),
        };
        let mut out = BytesMut::from(&hello::PREAMBLE[..]);
        frame::encode(&mut out, frame::Kind::Hello, |out| synod_core::Wire::encode(&hello, out));
        stream.write_all(&out).await.expect("written");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.expect("answered");
        assert!(
            String::from_utf8_lossy(&answer)
                .contains("cluster ID mismatch: the peer has 8, this member has 7")
        );
        assert_eq!((ta.connected(), tb.connected(), ear_a.heard.lock().len()), (0, 0, 0));
    });
}

/// The node learns the level of a peer. A member that is removed loses its connection, and is told
/// why.
#[test]
fn a_former_member_is_told() {
    test(async {
        let Two { one: (ta, ear_a), other: (_tb, ear_b), .. } = two().await;
        assert_eq!(ear_b.links.lock()[0], (NodeId(1), LinkEvent::Up(synod_core::Level::CURRENT)));
        *ear_a.removed.lock() = Some(NodeId(2));
        ta.set_peers(&BTreeMap::new());
        until(|| ear_b.links.lock().contains(&(NodeId(1), LinkEvent::Removed))).await;
    });
}

/// The peer port answers HTTP requests, and closes the connection on invalid data.
#[test]
fn http_on_the_peer_port() {
    test(async {
        let (la, a) = listener().await;
        let (_transport, _ear) = start(1, 7, la, &a);
        let cases: [(&[u8], &str); 5] = [
            (b"GET /echo?a=1 HTTP/1.1\r\nHost: x\r\n\r\n", "[a=1]"),
            (b"GET /echo HTTP/1.1\r\n\r\n", "[]"),
            (b"GET /nowhere HTTP/1.1\r\n\r\n", "404"),
            (b"POST /echo HTTP/1.1\r\n\r\n", "405"),
            (b"\x93nonsense that is no preamble", ""),
        ];
        for (request, expected) in cases {
            let mut stream = TcpStream::connect(a.authority()).await.expect("listening");
            stream.write_all(request).await.expect("written");
            let mut answer = Vec::new();
            // Closing with unread bytes may appear as a reset, which is fine.
            let _ = stream.read_to_end(&mut answer).await;
            let answer = String::from_utf8_lossy(&answer).into_owned();
            assert!(
                answer.contains(expected) && (answer.is_empty() == expected.is_empty()),
                "{answer}"
            );
        }
    });
}
