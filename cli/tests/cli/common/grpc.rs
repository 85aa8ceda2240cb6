//! Blocking gRPC calls with `synod-client`, also of messages that the generated types cannot
//! express.

use std::net::SocketAddr;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, encode_key, encode_varint, skip_field};
use prost::{DecodeError, Message};
use synod_api::Method;
use synod_client::{CallError, Client};

use super::wait::PATIENCE;

/// Runs `calls` on a new connection, whose requests carry `metadata`.
pub(crate) fn with_client<T>(
    port: u16,
    metadata: Vec<(String, String)>,
    calls: impl AsyncFnOnce(&mut Client) -> T,
) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let endpoint = SocketAddr::from(([127, 0, 0, 1], port));
        let mut client = Client::connect(&[endpoint], metadata).await.expect("a connection");
        tokio::time::timeout(PATIENCE, calls(&mut client)).await.expect("a response in time")
    })
}

/// The code and the message of a call's status: 0 and nothing for a success.
pub(crate) fn status(outcome: Result<(), CallError>) -> (i64, String) {
    match outcome {
        Ok(()) => (0, String::new()),
        Err(CallError::Refused(text)) => {
            let (message, code) = text.rsplit_once(" (gRPC code ").expect(&text);
            (code.trim_end_matches(')').parse().expect("a code"), message.to_owned())
        }
        Err(CallError::Lost(error)) => panic!("no response: {error:#}"),
    }
}

/// Makes a unary call for each message, over several connections; returns each [`status`], in
/// order.
pub(crate) fn call_all(port: u16, method: Method, messages: &[Vec<u8>]) -> Vec<(i64, String)> {
    const CONNECTIONS: usize = 20;
    let call_in_turn = |messages: &[Vec<u8>]| {
        with_client(port, Vec::new(), async |client| {
            let mut statuses = Vec::new();
            for message in messages {
                statuses.push(status(client.call(method, &Encoded(message)).await));
            }
            statuses
        })
    };
    std::thread::scope(|scope| {
        let parts = messages.chunks(messages.len().div_ceil(CONNECTIONS));
        let threads: Vec<_> = parts.map(|part| scope.spawn(move || call_in_turn(part))).collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("every call is answered"))
            .collect()
    })
}

/// Makes one unary call; returns its [`status`].
pub(crate) fn call(port: u16, method: Method, message: Vec<u8>) -> (i64, String) {
    call_all(port, method, &[message]).remove(0)
}

/// The tag and the length of a protobuf field of bytes, or of a message.
pub(crate) fn field_head(number: u32, length: usize) -> Vec<u8> {
    let mut head = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut head);
    encode_varint(length as u64, &mut head);
    head
}

/// A protobuf field of bytes, or of a message.
pub(crate) fn field(number: u32, value: &[u8]) -> Vec<u8> {
    [&field_head(number, value.len()), value].concat()
}

/// A message that is encoded already.
struct Encoded<'a>(&'a [u8]);

impl Message for Encoded<'_> {
    fn encode_raw(&self, out: &mut impl BufMut) {
        out.put_slice(self.0);
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        from: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, from, context)
    }

    fn clear(&mut self) {
        self.0 = &[];
    }
}
