//! The bytes of the handshake that members of other releases compare.
//!
//! These tests play a peer with literal bytes, so that they fail when both sides of the code change
//! together. Never edit a literal: a cluster of mixed releases would break during its upgrade.

use synod_core::{Level, Wire};

use super::*;

const PREAMBLE: &[u8] = b"\x93SYNOD\r\n";

/// The payload of a `Hello` from member 0x2b to member 1, in cluster 7.
const HELLO: &[u8] = b"\x01\x04raft\
    \x07\0\0\0\0\0\0\0\
    \x2b\0\0\0\0\0\0\0\
    \x01\0\0\0\0\0\0\0\
    \x00\
    \x03\
    \x12http://127.0.0.1:1\
    \x0dsynod-level=7\
    \x16\xffcredentials \x11\x12\x01\x00\x13\x01\x14\x15\x01";

/// The ID of the member that sends [`HELLO`].
const CALLER: NodeId = NodeId(0x2b);

const KIND_HELLO: u8 = 1;
const KIND_WELCOME: u8 = 2;
const KIND_REFUSED: u8 = 3;

/// Encodes a frame.
fn framed(kind: u8, payload: &[u8]) -> Vec<u8> {
    let body = [&[kind], payload].concat();
    let length = u32::try_from(body.len()).expect("a short frame");
    [&length.to_le_bytes()[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
}

/// Sends a `Hello` to this address, and returns the whole answer.
async fn answer_to_hello(address: &Address, hello: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address.authority()).await.expect("listening");
    stream.write_all(&[PREAMBLE, &framed(KIND_HELLO, hello)].concat()).await.expect("written");
    stream.shutdown().await.expect("closed for writing");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.expect("answered");
    answer
}

/// The address, the feature level and the credentials in a `Hello` are found, and are sent alike.
#[test]
fn a_pinned_hello_is_understood() {
    let credentials = Credentials {
        process: 0x11,
        directory: 0x12,
        has_history: true,
        is_restored: false,
        founders_digest: 0x13,
        expected_directory: Some(0x14),
        expected_name: 0x15,
        has_quorum: true,
        exchanges: None,
        is_out_of_touch: false,
    };
    let expected = Greeting {
        from: CALLER,
        addresses: vec!["http://127.0.0.1:1".to_owned()],
        level: Level(7),
        credentials: Some(credentials),
    };

    let hello = hello::Hello::decode_all(Bytes::from_static(HELLO)).expect("a valid hello");
    assert_eq!(hello.greeting(), expected);
    assert_eq!(hello.to_bytes(), HELLO);
    // A later release may append fields to the credentials.
    assert!(hello::presented(credentials).starts_with(&hello.addresses[2]));
}

/// A peer is welcomed with this release's feature level, and is refused with the wire text of the
/// reason.
#[test]
fn a_peer_gets_the_answers_that_it_knows() {
    test(async {
        let (listener, address) = listener().await;
        let (_transport, ear) = start(1, 7, listener, &address);

        let announcement = format!("synod-level={}", Level::CURRENT.0);
        assert_eq!(
            answer_to_hello(&address, HELLO).await,
            framed(KIND_WELCOME, announcement.as_bytes())
        );

        *ear.removed.lock() = Some(CALLER);
        let refusal = framed(KIND_REFUSED, b"member 2b was removed from this cluster");
        assert_eq!(answer_to_hello(&address, HELLO).await, refusal);
    });
}

/// Each answer of a peer reaches the node as the right event.
#[test]
fn the_answers_of_a_peer_are_understood() {
    let cases = [
        (KIND_WELCOME, "synod-level=7", LinkEvent::Up(Level(7))),
        (KIND_REFUSED, "member 2b was removed from this cluster", LinkEvent::Removed),
        (KIND_REFUSED, "another process is connected as member 2b", LinkEvent::Duplicate),
        (
            KIND_REFUSED,
            "member 2b belongs to a cluster that a restore has superseded",
            LinkEvent::Superseded,
        ),
    ];
    for (kind, text, event) in cases {
        test(async {
            let (own_listener, own_address) = listener().await;
            let (peer_listener, peer_address) = listener().await;
            let (transport, ear) = start(CALLER.0, 7, own_listener, &own_address);
            transport.set_peers(&BTreeMap::from([(NodeId(1), vec![peer_address])]));

            let (mut stream, _) = peer_listener.accept().await.expect("the member dials");
            let mut preamble = [0; PREAMBLE.len()];
            stream.read_exact(&mut preamble).await.expect("a preamble");
            assert_eq!(preamble, PREAMBLE);
            stream.write_all(&framed(kind, text.as_bytes())).await.expect("written");

            until(|| !ear.links.lock().is_empty()).await;
            assert_eq!(ear.links.lock()[0], (NodeId(1), event), "{text}");
        });
    }
}

/// A caller below the floor gets the remedy, which it logs.
#[test]
fn a_caller_below_the_floor_is_refused() {
    test(async {
        let (listener, address) = listener().await;
        let (_transport, _ear) = start(1, 7, listener, &address);
        let mut hello = hello::Hello::decode_all(Bytes::from_static(HELLO)).expect("a valid hello");
        hello.addresses[1] = Bytes::from_static(b"synod-level=6");

        let reason = "member 2b runs a release of Synod that is too old to be a peer (feature level 6, \
                      needed: 7); upgrade the cluster through Synod 0.6, or stop all members and \
                      upgrade them together";
        let answer = answer_to_hello(&address, &hello.to_bytes()).await;
        assert_eq!(answer, framed(KIND_REFUSED, reason.as_bytes()));
    });
}

/// A member closes its connection to a peer that welcomes it with a level below the floor, and the
/// node never sees that link.
#[test]
fn a_welcome_below_the_floor_is_refused() {
    for announcement in ["", "synod-level=6"] {
        test(async {
            let (own_listener, own_address) = listener().await;
            let (peer_listener, peer_address) = listener().await;
            let (transport, ear) = start(CALLER.0, 7, own_listener, &own_address);
            transport.set_peers(&BTreeMap::from([(NodeId(1), vec![peer_address])]));

            let (mut stream, _) = peer_listener.accept().await.expect("the member dials");
            stream
                .write_all(&framed(KIND_WELCOME, announcement.as_bytes()))
                .await
                .expect("written");
            stream.read_to_end(&mut Vec::new()).await.expect("closed");
            let links = ear.links.lock();
            assert!(!links.iter().any(|(_, event)| matches!(event, LinkEvent::Up(_))), "{links:?}");
        });
    }
}
