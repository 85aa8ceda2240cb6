//! Peers whose URLs change, and what answers at a URL instead of a peer.

use std::sync::atomic::AtomicUsize;

use super::dial::Route;
use super::reach::deliver;
use super::*;
use crate::connect::StepLimit;

fn with_tls(address: &Address) -> Address {
    Address { scheme: Scheme::Https, ..address.clone() }
}

fn list(one: &Address, two: &Address) -> BTreeMap<NodeId, Vec<Address>> {
    BTreeMap::from([(NodeId(1), vec![one.clone()]), (NodeId(2), vec![two.clone()])])
}

/// Accepts and closes connections, and counts them.
fn count_connections(port: TcpListener) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let shared = count.clone();
    tokio::spawn(async move {
        while port.accept().await.is_ok() {
            shared.fetch_add(1, Ordering::Relaxed);
        }
    });
    count
}

/// Both members get new URLs before either moves. They stay connected, and then use the new URLs.
#[test]
fn all_members_are_updated_before_they_move() {
    test(async {
        let Two { one: (one, one_ear), other: (two, two_ear), .. } = two().await;
        deliver(&one, 2, &two_ear, Channel::Messages, "before").await;
        deliver(&two, 1, &one_ear, Channel::Messages, "before").await;
        let ((port_1, url_1), (port_2, url_2)) = (listener().await, listener().await);
        let attempts = count_connections(port_1);
        one.set_peers(&list(&url_1, &url_2));
        two.set_peers(&list(&url_1, &url_2));
        until(|| attempts.load(Ordering::Relaxed) > 0).await;
        deliver(&one, 2, &two_ear, Channel::Messages, "updated").await;
        deliver(&two, 1, &one_ear, Channel::Messages, "updated").await;

        drop(two);
        let (two, two_ear) = start(2, 7, port_2, &url_2);
        two.set_peers(&list(&url_1, &url_2));
        deliver(&one, 2, &two_ear, Channel::Bulk, "moved").await;
        deliver(&two, 1, &one_ear, Channel::Bulk, "called back").await;
    });
}

/// Neither a former URL nor one that the peer greets with is dialled.
#[test]
fn only_listed_urls_are_dialled() {
    test(async {
        let ((port_1, url_1), (port_2, _)) = (listener().await, listener().await);
        let (former_port, former) = listener().await;
        let (greeted_port, greeted) = listener().await;
        let (listed_port, listed) = listener().await;
        let [at_former, at_greeted, at_listed] =
            [former_port, greeted_port, listed_port].map(count_connections);
        let (one, _) = start(1, 7, port_1, &url_1);
        one.set_peers(&list(&url_1, &former));
        until(|| at_former.load(Ordering::Relaxed) > 0).await;
        one.set_peers(&list(&url_1, &listed));
        let (two, ear) = start(2, 7, port_2, &greeted);
        two.set_peers(&list(&url_1, &listed));
        deliver(&one, 2, &ear, Channel::Messages, "called back").await;

        let former_before = at_former.load(Ordering::Relaxed);
        let listed_before = at_listed.load(Ordering::Relaxed);
        drop(two);
        until(|| at_listed.load(Ordering::Relaxed) >= listed_before + 6).await;
        assert_eq!(at_former.load(Ordering::Relaxed), former_before);
        assert_eq!(at_greeted.load(Ordering::Relaxed), 0);
    });
}

/// A process that only listens at a peer's URL loses its connection when that URL changes.
#[test]
fn a_stranger_at_a_former_url_is_disconnected() {
    test(async {
        let [((one, _), url_1), ((stranger, ear), former)] = strangers(7).await;
        let nowhere = listener().await.1;
        stranger.set_peers(&list(&nowhere, &former));
        one.set_peers(&list(&url_1, &former));
        deliver(&one, 2, &ear, Channel::Messages, "before").await;
        one.set_peers(&list(&url_1, &nowhere));
        until(|| one.connected() == 0).await;
    });
}

/// A member with TLS gives up plain text as soon as the peer's URL has TLS. The peer has not
/// restarted yet, so it calls back.
#[test]
fn a_member_with_tls_keeps_no_plain_connection() {
    test(async {
        let directory = tempfile::tempdir().unwrap();
        let tls = liveness::certificates(directory.path());
        let ((port_1, url_1), (port_2, plain)) = (listener().await, listener().await);
        let url_1 = with_tls(&url_1);
        let (one, _) = start_with(1, 7, port_1, &url_1, PeerSecurity::open(&tls).unwrap());
        let (two, ear) = start_with(2, 7, port_2, &plain, PeerSecurity::open(&tls).unwrap());
        one.set_peers(&list(&url_1, &plain));
        two.set_peers(&list(&url_1, &plain));
        until(|| one.connected() == 1 && two.connected() == 1).await;
        one.set_peers(&list(&url_1, &with_tls(&plain)));
        until(|| two.numbers()[0].1.cannot_dial()).await;
        deliver(&one, 2, &ear, Channel::Messages, "over TLS").await;
    });
}

/// The error of a handshake with whatever listens at a URL.
async fn handshake_error(url: &Address) -> String {
    let (port, own) = listener().await;
    let (one, ear) = start(1, 7, port, &own);
    let urls = watch::Sender::new(vec![url.clone()]);
    let dialler = Dialler {
        identity: one.shared.identity.clone(),
        inbound: ear,
        to: NodeId(2),
        listed: urls.subscribe(),
        call_backs: Arc::default(),
        call_back_orders: one.call_back_orders.clone(),
    };
    let route = Route::to_host(url);
    let outcome = dialler.dial(&route, dial::Purpose::Probe, &mut StepLimit::default()).await;
    outcome.err().expect("no member answers").to_string()
}

/// Only a member's TLS port leads to the advice to use https://, and not an HTTP proxy.
#[test]
fn an_http_answer_is_explained() {
    assert_eq!(crate::PLAIN_TEXT_REFUSAL, "this port speaks TLS: use https://");
    test(async {
        let (port, proxy) = listener().await;
        tokio::spawn(async move {
            let (mut stream, _) = port.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
            stream.read_to_end(&mut Vec::new()).await
        });
        let error = handshake_error(&proxy).await;
        assert!(error.contains("a proxy must forward TCP"), "{error}");

        let directory = tempfile::tempdir().unwrap();
        let security = PeerSecurity::open(&liveness::certificates(directory.path())).unwrap();
        let (port, plain) = listener().await;
        let _peer = start_with(2, 7, port, &with_tls(&plain), security);
        let error = handshake_error(&plain).await;
        assert!(error.contains("must begin with https://"), "{error}");
    });
}
