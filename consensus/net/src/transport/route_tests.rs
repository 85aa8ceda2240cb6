//! A peer with several routes, each through a relay that can stop forwarding.

use std::net::SocketAddr;

use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::*;
use crate::PeerTls;
use crate::transport::dial::Route;
use crate::transport::probes::routes_of_name;

/// The directions in which a network delivers nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Nothing,
    ToPeer,
    FromPeer,
    Both,
}

/// A relay to the peer's port. Like a network that drops packets, it holds bytes back without
/// closing a connection.
struct Network {
    address: Address,
    loss: watch::Sender<Loss>,
    /// It has accepted this many connections.
    accepted: watch::Receiver<usize>,
    /// Dropping this closes the relay's port and its connections.
    relay: JoinSet<()>,
}

impl Network {
    async fn to(peer: &Address, loss: Loss) -> Network {
        let (port, address) = listener().await;
        let (loss, losses) = watch::channel(loss);
        let (count, accepted) = watch::channel(0);
        let target = peer.authority();
        let mut relay = JoinSet::new();
        relay.spawn(async move {
            let mut directions = JoinSet::new();
            loop {
                let (near, _) = port.accept().await.expect("a connection");
                count.send_modify(|count| *count += 1);
                let far = TcpStream::connect(&target).await.expect("the peer listens");
                near.set_nodelay(true).expect("an open socket");
                far.set_nodelay(true).expect("an open socket");
                let (from_near, to_near) = near.into_split();
                let (from_far, to_far) = far.into_split();
                directions.spawn(forward(from_near, to_far, Loss::ToPeer, losses.clone()));
                directions.spawn(forward(from_far, to_near, Loss::FromPeer, losses.clone()));
            }
        });
        Network { address: Address { scheme: peer.scheme, ..address }, loss, accepted, relay }
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    direction: Loss,
    mut loss: watch::Receiver<Loss>,
) -> std::io::Result<()> {
    let mut bytes = BytesMut::with_capacity(64 << 10);
    while from.read_buf(&mut bytes).await? > 0 {
        if loss.wait_for(|loss| *loss != direction && *loss != Loss::Both).await.is_err() {
            break;
        }
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}

/// Member 1, which reaches member 2 over several networks.
struct Site {
    networks: Vec<Network>,
    sender: Transport,
    sender_ear: Arc<Ear>,
    _receiver: Transport,
    receiver_ear: Arc<Ear>,
    _certificates: tempfile::TempDir,
}

impl Site {
    async fn start(scheme: Scheme, losses: &[Loss]) -> Site {
        let directory = tempfile::tempdir().unwrap();
        let tls = if scheme.is_tls() {
            liveness::certificates(directory.path())
        } else {
            PeerTls::default()
        };
        let (sender_port, sender_address) = listener().await;
        let (receiver_port, receiver_address) = listener().await;
        let sender_address = Address { scheme, ..sender_address };
        let receiver_address = Address { scheme, ..receiver_address };
        let security = || PeerSecurity::open(&tls).unwrap();
        let (sender, sender_ear) = start_with(1, 7, sender_port, &sender_address, security());
        let mut networks = Vec::new();
        for loss in losses {
            networks.push(Network::to(&receiver_address, *loss).await);
        }
        // The receiver must not advertise its own port, or the sender could bypass the relays.
        let (receiver, receiver_ear) =
            start_with(2, 7, receiver_port, &networks[0].address, security());
        let urls = networks.iter().map(|network| network.address.clone()).collect();
        let peers = BTreeMap::from([(NodeId(1), vec![sender_address]), (NodeId(2), urls)]);
        sender.set_peers(&peers);
        receiver.set_peers(&peers);
        Site {
            networks,
            sender,
            sender_ear,
            _receiver: receiver,
            receiver_ear,
            _certificates: directory,
        }
    }

    fn numbers(&self) -> Arc<PeerNumbers> {
        self.sender.numbers().remove(0).1
    }

    fn switches(&self) -> u64 {
        self.numbers().route_switches.load(Ordering::Relaxed)
    }

    async fn await_unreachable_routes(&self, count: u64) {
        until(|| self.numbers().unreachable_routes.load(Ordering::Relaxed) == count).await;
    }

    /// Repeats a message on each of these channels until it arrives, as a protocol would.
    async fn deliver(&self, channels: &[Channel], text: &str) {
        for channel in channels {
            let message = format!("{text} as {channel:?}");
            while !self.receiver_ear.heard.lock().iter().any(|(_, heard)| *heard == message) {
                self.sender
                    .send(NodeId(2), *channel, |out| out.extend_from_slice(message.as_bytes()));
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }

    /// Leaves only this network working, and waits until messages and beats use it.
    async fn keep_only(&self, kept: usize, loss: Loss, text: &str) {
        for (index, network) in self.networks.iter().enumerate() {
            network.loss.send_replace(if index == kept { Loss::Nothing } else { loss });
        }
        self.deliver(&[Channel::Messages, Channel::Beats], text).await;
    }

    fn has_reported_the_peer_gone(&self) -> bool {
        self.sender_ear.links.lock().contains(&(NodeId(2), LinkEvent::Gone))
    }
}

/// Each network fails in turn. The links move because of the probes, not after their own long
/// timeouts: those would count no switch, and would report the peer as gone.
#[test]
fn links_move_to_the_network_that_works() {
    for scheme in [Scheme::Http, Scheme::Https] {
        test(async {
            let site = Site::start(scheme, &[Loss::Nothing; 3]).await;
            site.keep_only(0, Loss::Both, "first").await;
            site.deliver(&[Channel::Bulk], "first").await;
            for kept in [2, 1] {
                let before = site.switches();
                site.keep_only(kept, Loss::Both, &format!("over network {kept}")).await;
                assert!(site.switches() > before);
            }
            site.deliver(&[Channel::Bulk], "last").await;
            site.await_unreachable_routes(2).await;
            assert!(!site.has_reported_the_peer_gone());
        });
    }
}

#[test]
fn a_loss_in_one_direction_moves_the_links() {
    for loss in [Loss::ToPeer, Loss::FromPeer] {
        test(async {
            let site = Site::start(Scheme::Http, &[Loss::Nothing, Loss::Both]).await;
            site.deliver(&[Channel::Messages], "before").await;
            site.networks[0].loss.send_replace(loss);
            site.networks[1].loss.send_replace(Loss::Nothing);
            until(|| site.switches() > 0).await;
            site.deliver(&[Channel::Messages], "after").await;
            assert!(!site.has_reported_the_peer_gone());
        });
    }
}

#[test]
fn a_network_that_is_dead_at_the_start_is_skipped_and_later_found() {
    test(async {
        let site = Site::start(Scheme::Http, &[Loss::Both, Loss::Nothing]).await;
        site.deliver(&[Channel::Messages, Channel::Beats, Channel::Bulk], "start").await;
        site.await_unreachable_routes(1).await;
        site.networks[0].loss.send_replace(Loss::Nothing);
        site.await_unreachable_routes(0).await;
    });
}

#[test]
fn a_network_that_rejects_connections_does_not_make_the_peer_look_dead() {
    test(async {
        let mut site = Site::start(Scheme::Http, &[Loss::Nothing, Loss::Both]).await;
        site.deliver(&[Channel::Messages], "before").await;
        site.networks[1].loss.send_replace(Loss::Nothing);
        site.await_unreachable_routes(0).await;
        site.networks[0].relay.shutdown().await;
        site.deliver(&[Channel::Messages], "after").await;
        assert!(!site.has_reported_the_peer_gone());
    });
}

/// The receiver and the relays share this thread, so blocking it delays all routes alike, as a
/// saturated member does.
#[test]
fn a_stall_of_all_routes_moves_nothing() {
    test(async {
        let site = Site::start(Scheme::Http, &[Loss::Nothing; 2]).await;
        site.deliver(&[Channel::Messages], "start").await;
        site.await_unreachable_routes(0).await;
        let before = site.switches();
        for round in 0..3 {
            std::thread::sleep(Duration::from_millis(400));
            site.deliver(&[Channel::Messages], &format!("round {round}")).await;
        }
        assert_eq!(site.switches(), before);
    });
}

#[test]
fn a_peer_with_one_route_is_not_probed() {
    test(async {
        let site = Site::start(Scheme::Http, &[Loss::Nothing]).await;
        site.deliver(&[Channel::Messages], "only").await;
        assert_eq!(*site.networks[0].accepted.borrow(), 1);
    });
}

#[test]
fn each_address_of_a_name_is_a_route() {
    let address = Address::parse("peer", "https://member.example:2380").unwrap();
    let routes = |sockets: &[&str]| {
        let sockets: Vec<SocketAddr> =
            sockets.iter().map(|socket| socket.parse().unwrap()).collect();
        routes_of_name(&address, &sockets).iter().map(Route::to_string).collect::<Vec<_>>()
    };
    assert_eq!(
        routes(&["10.0.1.1:2380", "[fd00::1]:2380"]),
        ["https://member.example:2380 (10.0.1.1)", "https://member.example:2380 (fd00::1)"]
    );
    assert_eq!(routes(&["10.0.1.1:2380"]), ["https://member.example:2380"]);
    assert_eq!(routes(&["[::1]:2380", "127.0.0.1:2380"]), ["https://member.example:2380"]);
}
