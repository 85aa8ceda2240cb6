//! Beats, and the report of a closed connection.

use std::path::Path;
use std::time::Instant;

use synod_core::link::timers::PING_EVERY;

use super::*;
use crate::PeerTls;

const HEARTBEAT: Duration = Duration::from_millis(20);

/// Mutual TLS with a new CA and a certificate for 127.0.0.1.
pub(super) fn certificates(directory: &Path) -> PeerTls {
    let mut ca = rcgen::CertificateParams::default();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    ca.distinguished_name.push(rcgen::DnType::CommonName, "CA");
    let ca = rcgen::CertifiedIssuer::self_signed(ca, rcgen::KeyPair::generate().unwrap()).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let member = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])
        .unwrap()
        .signed_by(&key, &ca)
        .unwrap();
    let file = |name: &str, pem: String| {
        std::fs::write(directory.join(name), pem).unwrap();
        directory.join(name)
    };
    PeerTls::new(
        file("member.crt", member.pem()),
        file("member.key", key.serialize_pem()),
        file("ca.crt", ca.pem()),
    )
}

/// Member 1 on the test's runtime, connected to member 2 on another thread, which exits when this
/// is dropped.
struct Pair {
    sender: Transport,
    sender_ear: Arc<Ear>,
    receiver_ear: Arc<Ear>,
    stop_receiver: oneshot::Sender<()>,
    _certificates: tempfile::TempDir,
}

async fn pair(scheme: Scheme) -> Pair {
    let directory = tempfile::tempdir().unwrap();
    let tls = if scheme.is_tls() { certificates(directory.path()) } else { PeerTls::default() };
    let ((la, a), (lb, b)) = (listener().await, listener().await);
    let (a, b, lb) = (Address { scheme, ..a }, Address { scheme, ..b }, lb.into_std().unwrap());
    let peers = BTreeMap::from([(NodeId(1), vec![a.clone()]), (NodeId(2), vec![b.clone()])]);
    let (sender, sender_ear) = start_with(1, 7, la, &a, PeerSecurity::open(&tls).unwrap());
    sender.set_peers(&peers);
    let ((started, ear), (stop_receiver, stopped)) = (oneshot::channel(), oneshot::channel());
    std::thread::spawn(move || {
        test(async {
            let lb = TcpListener::from_std(lb).unwrap();
            let (receiver, ear) = start_with(2, 7, lb, &b, PeerSecurity::open(&tls).unwrap());
            receiver.set_peers(&peers);
            let _ = started.send(ear);
            let _ = stopped.await;
        });
    });
    let receiver_ear = ear.await.unwrap();
    until(|| sender.connected() == 1).await;
    Pair { sender, sender_ear, receiver_ear, stop_receiver, _certificates: directory }
}

fn beat(transport: &Transport, text: &[u8]) {
    transport.send_beat(NodeId(2), |out| out.extend_from_slice(text));
}

/// Waits without letting the runtime's tasks run.
fn block_until(mut happened: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !happened() {
        assert!(Instant::now() < deadline, "it did not happen while the runtime was blocked");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The last beat is repeated while the sender's runtime is blocked, but only until the limit.
#[test]
fn beats_continue_while_the_runtime_is_blocked() {
    const LIMIT_BEATS: u32 = 5;
    for scheme in [Scheme::Http, Scheme::Https] {
        test(async {
            let pair = pair(scheme).await;
            let count = |text| {
                pair.receiver_ear.heard.lock().iter().filter(|(_, beat)| beat == text).count()
            };
            beat(&pair.sender, b"first");
            until(|| count("first") > 0).await;

            // Nothing is awaited from here on, so the sender's tasks do not run.
            pair.sender.repeat_beats(HEARTBEAT, PATIENCE);
            beat(&pair.sender, b"repeated");
            block_until(|| count("repeated") >= 5);

            pair.sender.repeat_beats(HEARTBEAT, HEARTBEAT * LIMIT_BEATS);
            beat(&pair.sender, b"limited");
            // Time for too many beats. A slow machine sends fewer, so it cannot fail the test.
            std::thread::sleep(HEARTBEAT * LIMIT_BEATS * 5);
            assert!(count("limited") <= 1 + LIMIT_BEATS as usize, "{} beats", count("limited"));
        });
    }
}

/// A beat arrives although earlier messages are stuck behind a full socket buffer.
#[test]
fn a_beat_overtakes_queued_messages() {
    test(async {
        let pair = pair(Scheme::Http).await;
        let heard = || {
            pair.receiver_ear
                .heard
                .lock()
                .iter()
                .map(|(_, message)| message.len())
                .collect::<Vec<_>>()
        };
        beat(&pair.sender, b"1");
        until(|| heard() == [1]).await;

        pair.sender.send(NodeId(2), Channel::Messages, |out| out.resize(out.len() + (48 << 20), 0));
        // The link's task fills the socket buffer, and then does not run until the next await.
        tokio::task::yield_now().await;
        beat(&pair.sender, b"22");
        block_until(|| heard().len() >= 2);
        assert_eq!(heard(), [1, 2]);
        until(|| heard() == [1, 2, 48 << 20]).await;
        let ups = pair
            .sender_ear
            .links
            .lock()
            .iter()
            .filter(|(_, event)| matches!(event, LinkEvent::Up(_)))
            .count();
        assert_eq!(ups, 1, "the link for beats reports no event");
    });
}

/// Without a connection only the newest beat is kept, and a failed dial drops it.
#[test]
fn stale_beats_are_dropped() {
    test(async {
        let [((ta, _), a), ((tb, ear), b)] = strangers(7).await;
        let peers = BTreeMap::from([(NodeId(1), vec![a]), (NodeId(2), vec![b])]);
        *ear.removed.lock() = Some(NodeId(1));
        ta.set_peers(&peers);
        tb.set_peers(&peers);
        beat(&ta, b"refused");
        until(|| ta.shared.peers.read()[&NodeId(2)].beats.link.is_queue_empty()).await;

        *ear.removed.lock() = None;
        beat(&ta, b"old");
        beat(&ta, b"new");
        until(|| !ear.heard.lock().is_empty()).await;
        assert_eq!(*ear.heard.lock(), [(NodeId(1), Bytes::from_static(b"new"))]);
    });
}

/// The time from the close of a connection, just after a ping was answered, to its report.
async fn time_to_report_a_close(scheme: Scheme) -> Duration {
    let Pair { sender: _sender, sender_ear, stop_receiver, _certificates, .. } = pair(scheme).await;
    let has = |event| sender_ear.links.lock().contains(&(NodeId(2), event));
    until(|| has(LinkEvent::Answered)).await;
    let closed = Instant::now();
    drop(stop_receiver);
    until(|| has(LinkEvent::Down) && has(LinkEvent::Gone)).await;
    closed.elapsed()
}

/// A closed connection is reported without any write to it, well before the next ping.
#[test]
fn a_closed_connection_is_reported_at_once() {
    for scheme in [Scheme::Http, Scheme::Https] {
        // A busy machine delays some attempts. If only a ping revealed the close, all would be
        // late, and this would not end.
        test(async { while time_to_report_a_close(scheme).await > PING_EVERY / 3 {} });
    }
}
