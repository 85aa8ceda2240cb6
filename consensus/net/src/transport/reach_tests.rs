//! Connections that fall silent or are only slow, and a peer that cannot be dialled.

use std::sync::atomic::AtomicBool;

use tokio::io::{AsyncRead, AsyncWrite, duplex, split};

use super::*;
use crate::PeerTls;

/// Repeats a message until it arrives, as a protocol would.
pub(super) async fn deliver(from: &Transport, to: u64, ear: &Ear, channel: Channel, text: &str) {
    let message = format!("{text} as {channel:?}");
    while !ear.heard.lock().iter().any(|(_, heard)| *heard == message) {
        from.send(NodeId(to), channel, |out| out.extend_from_slice(message.as_bytes()));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Member 2's URL is a closed port. All kinds of messages reach it nevertheless, it reports that,
/// and the report ends when the port opens.
#[test]
fn a_peer_that_cannot_be_dialled_calls_back() {
    for scheme in [Scheme::Http, Scheme::Https] {
        test(async {
            let directory = tempfile::tempdir().unwrap();
            let tls = if scheme.is_tls() {
                liveness::certificates(directory.path())
            } else {
                PeerTls::default()
            };
            let ((port_1, url_1), (port_2, hidden)) = (listener().await, listener().await);
            let closed = tokio::net::TcpSocket::new_v4().unwrap();
            closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
            let url_1 = Address { scheme, ..url_1 };
            let url_2 = Address { scheme, ..Address::from(closed.local_addr().unwrap()) };
            let (one, _) = start_with(1, 7, port_1, &url_1, PeerSecurity::open(&tls).unwrap());
            let (two, ear) = start_with(2, 7, port_2, &url_2, PeerSecurity::open(&tls).unwrap());
            let peers = BTreeMap::from([(NodeId(1), vec![url_1]), (NodeId(2), vec![url_2])]);
            one.set_peers(&peers);
            two.set_peers(&peers);
            for channel in [Channel::Messages, Channel::Bulk, Channel::Beats] {
                deliver(&one, 2, &ear, channel, "called back").await;
            }
            assert!(two.numbers()[0].1.cannot_dial() && !one.numbers()[0].1.cannot_dial());

            let opened = closed.listen(16).unwrap();
            tokio::spawn(async move {
                loop {
                    let (mut near, _) = opened.accept().await.unwrap();
                    let mut far = TcpStream::connect(hidden.authority()).await.unwrap();
                    tokio::spawn(async move {
                        tokio::io::copy_bidirectional(&mut near, &mut far).await
                    });
                }
            });
            until(|| !two.numbers()[0].1.cannot_dial()).await;
            deliver(&one, 2, &ear, Channel::Messages, "dialled").await;
        });
    }
}

/// A caller whose address is not in its certificate is not admitted. But a process without data
/// would learn of it, because that check also fails while the name servers are down.
#[test]
fn a_caller_is_noted_before_its_address_is_checked() {
    test(async {
        let directory = tempfile::tempdir().unwrap();
        let tls = PeerTls { checks_hosts: true, ..liveness::certificates(directory.path()) };
        let elsewhere = PeerTls { local: Some([127, 0, 0, 2].into()), ..tls.clone() };
        let ((port_1, url_1), (port_2, url_2)) = (listener().await, listener().await);
        let [url_1, url_2] = [url_1, url_2].map(|url| Address { scheme: Scheme::Https, ..url });
        let (one, one_ear) =
            start_with(1, 7, port_1, &url_1, PeerSecurity::open(&elsewhere).unwrap());
        let (_two, ear) = start_with(2, 7, port_2, &url_2, PeerSecurity::open(&tls).unwrap());
        one.set_peers(&BTreeMap::from([(NodeId(2), vec![url_2])]));
        until(|| ear.callers.lock().len() >= 3).await;
        assert_eq!(*one_ear.links.lock(), []);
    });
}

/// Copies 1 KiB every 10 ms. Once `is_forgotten` is set, it discards everything without an error.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    is_forgotten: Arc<AtomicBool>,
) {
    let mut bytes = [0; 1024];
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        if !is_forgotten.load(Ordering::Relaxed) && to.write_all(&bytes[..count]).await.is_err() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Member 1 sends to member 2 over slow streams of the application, with large buffers.
struct SlowPair {
    sender: Transport,
    sender_ear: Arc<Ear>,
    _receiver: Transport,
    receiver_ear: Arc<Ear>,
    /// One switch for each connection so far.
    forgotten: Arc<Mutex<Vec<Arc<AtomicBool>>>>,
}

impl SlowPair {
    async fn start() -> SlowPair {
        let forgotten: Arc<Mutex<Vec<_>>> = Arc::default();
        let receiving = Arc::new(Supplier::new(|_| Box::pin(std::future::pending())));
        let (switches, peer) = (forgotten.clone(), receiving.clone());
        let sending = Supplier::new(move |_| {
            let ((dialled, near), (far, accepted)) = (duplex(1 << 20), duplex(1 << 20));
            let (near, far) = (split(near), split(far));
            let switch = Arc::new(AtomicBool::new(false));
            switches.lock().push(switch.clone());
            tokio::spawn(forward(near.0, far.1, switch.clone()));
            tokio::spawn(forward(far.0, near.1, switch));
            peer.accept(Box::pin(accepted));
            Box::pin(async { Ok(Box::pin(dialled) as SuppliedStream) })
        });
        let ((port_1, url_1), (port_2, url_2)) = (listener().await, listener().await);
        let (sender, sender_ear) =
            start_with(1, 7, port_1, &url_1, PeerSecurity::supplied(Arc::new(sending)));
        let (receiver, receiver_ear) =
            start_with(2, 7, port_2, &url_2, PeerSecurity::supplied(receiving));
        let peers = BTreeMap::from([(NodeId(1), vec![url_1]), (NodeId(2), vec![url_2])]);
        sender.set_peers(&peers);
        receiver.set_peers(&peers);
        until(|| sender_ear.links.lock().contains(&(NodeId(2), LinkEvent::Answered))).await;
        SlowPair { sender, sender_ear, _receiver: receiver, receiver_ear, forgotten }
    }
}

/// A connection that delivers nothing more, without an error, is replaced.
#[test]
fn a_silent_connection_is_replaced() {
    test(async {
        let pair = SlowPair::start().await;
        pair.forgotten.lock().iter().for_each(|switch| switch.store(true, Ordering::Relaxed));
        deliver(&pair.sender, 2, &pair.receiver_ear, Channel::Messages, "again").await;
        assert!(pair.sender_ear.links.lock().contains(&(NodeId(2), LinkEvent::Down)));
    });
}

/// A founder that has lost its disk during an outage would not wait until the connection is replaced.
#[test]
fn a_silent_peer_is_hailed_before_its_connection_is_given_up() {
    test(async {
        let pair = SlowPair::start().await;
        pair.receiver_ear.callers.lock().clear();
        pair.forgotten.lock().iter().for_each(|switch| switch.store(true, Ordering::Relaxed));
        until(|| !pair.receiver_ear.callers.lock().is_empty()).await;
        assert!(!pair.sender_ear.links.lock().contains(&(NodeId(2), LinkEvent::Down)));
    });
}

/// The pings wait for over 8 s behind one message, and the connection is kept.
#[test]
fn a_slow_connection_is_kept() {
    test(async {
        let pair = SlowPair::start().await;
        pair.sender
            .send(NodeId(2), Channel::Messages, |out| out.resize(out.len() + (800 << 10), 0));
        let is_down = || pair.sender_ear.links.lock().contains(&(NodeId(2), LinkEvent::Down));
        until(|| !pair.receiver_ear.heard.lock().is_empty() || is_down()).await;
        assert!(!is_down());
    });
}
