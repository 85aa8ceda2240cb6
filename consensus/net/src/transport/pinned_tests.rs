//! The bytes of the handshake that members of other releases compare.
//!
//! These tests play a peer of release 0.3 with literal bytes, so that they fail when both sides of
//! today's code change together. Never edit a literal: a cluster of mixed releases would break
//! during its upgrade.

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
    \x0dsynod-level=5\
    \x16\xffcredentials \x11\x12\x01\x00\x13\x01\x14\x15\x01";

/// The ID of the member that sends [`HELLO`].
const CALLER: NodeId = NodeId(0x2b);

const KIND_HELLO: u8 = 1;
const KIND_WELCOME: u8 = 2;
const KIND_REFUSED: u8 = 3;

/// A frame as release 0.3 encodes it.
fn framed(kind: u8, payload: &[u8]) -> Vec<u8> {
    let body = [&[kind], payload].concat();
    let length = u32::try_from(body.len()).expect("a short frame");
    [&length.to_le_bytes()[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
}

/// Sends [`HELLO`] to this address, and returns the whole answer.
async fn answer_to_hello(address: &Address) -> Vec<u8> {
    let mut stream = TcpStream::connect(address.authority()).await.expect("listening");
    stream.write_all(&[PREAMBLE, &framed(KIND_HELLO, HELLO)].concat()).await.expect("written");
    stream.shutdown().await.expect("closed for writing");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.expect("answered");
    answer
}

/// The address, the feature level and the credentials in a `Hello` of release 0.3 are found, and
/// are sent alike.
#[test]
fn a_hello_of_release_0_3_is_understood() {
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
        level: Level(5),
        credentials: Some(credentials),
    };

    let hello = hello::Hello::decode_all(Bytes::from_static(HELLO)).expect("a valid hello");
    assert_eq!(hello.greeting(), expected);
    assert_eq!(hello.to_bytes(), HELLO);
    // A later release may append fields to the credentials.
    assert!(hello::presented(credentials).starts_with(&hello.addresses[2]));
}

/// A peer of release 0.3 is welcomed with this release's feature level, and is refused with the
/// wire text of the reason.
#[test]
fn a_peer_of_release_0_3_gets_the_answers_that_it_knows() {
    test(async {
        let (listener, address) = listener().await;
        let (_transport, ear) = start(1, 7, listener, &address);

        let announcement = format!("synod-level={}", Level::CURRENT.0);
        assert_eq!(answer_to_hello(&address).await, framed(KIND_WELCOME, announcement.as_bytes()));

        *ear.removed.lock() = Some(CALLER);
        let refusal = framed(KIND_REFUSED, b"member 2b was removed from this cluster");
        assert_eq!(answer_to_hello(&address).await, refusal);
    });
}

/// Each answer of a peer of release 0.3 reaches the node as the right event.
#[test]
fn the_answers_of_a_peer_of_release_0_3_are_understood() {
    let cases = [
        (KIND_WELCOME, "synod-level=5", LinkEvent::Up(Level(5))),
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
