//! A raw HTTP/2 client, for frames and orders of frames that no regular client sends.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{BufMut, BytesMut};
use synod_http2::frame::{
    FrameHeader, HEAD, PREFACE, flag, kind, put_head, put_ping, put_settings,
};
use synod_http2::hpack::put_literal;

use crate::common::PATIENCE;

/// A connection after the preface.
pub(crate) struct Wire {
    pub(crate) socket: TcpStream,
}

/// A received frame.
pub(crate) struct Came {
    pub(crate) head: FrameHeader,
    pub(crate) payload: Vec<u8>,
}

impl Wire {
    pub(crate) fn connect(port: u16, settings: &[(u16, u32)]) -> Wire {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("connected");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        socket.set_write_timeout(Some(PATIENCE)).expect("a timeout");
        let mut hello = BytesMut::from(&PREFACE[..]);
        put_settings(&mut hello, settings);
        socket.write_all(&hello).expect("a hello");
        Wire { socket }
    }

    /// Sends bytes; returns whether all were accepted. A peer that does not read or has closed the
    /// connection is no error here.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> bool {
        self.socket.write_all(bytes).is_ok()
    }

    /// The next frame; `None` at the end.
    pub(crate) fn next(&mut self) -> Option<Came> {
        let mut head = [0; HEAD];
        self.socket.read_exact(&mut head).ok()?;
        let head = FrameHeader::read(&head)?;
        let mut payload = vec![0; head.length];
        self.socket.read_exact(&mut payload).ok()?;
        if let (kind::PING, false, Ok(asked)) =
            (head.kind, head.has(flag::ACK), payload.clone().try_into())
        {
            // Answers PINGs.
            let mut out = BytesMut::new();
            put_ping(&mut out, asked, flag::ACK);
            self.send(&out);
        }
        Some(Came { head, payload })
    }

    /// Reads until GOAWAY; returns its error code and text.
    pub(crate) fn goaway(&mut self) -> (u32, String) {
        while let Some(Came { head, payload }) = self.next() {
            if head.kind == kind::GOAWAY {
                let reason = u32::from_be_bytes([payload[4], payload[5], payload[6], payload[7]]);
                return (reason, String::from_utf8_lossy(&payload[8..]).into_owned());
            }
        }
        panic!("the connection ended without a word");
    }

    /// Reads and discards everything on another thread until the connection closes.
    pub(crate) fn swallow(&self) -> std::thread::JoinHandle<()> {
        let mut socket = self.socket.try_clone().expect("a second handle");
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while matches!(socket.read(&mut buffer), Ok(1..)) {}
        })
    }
}

/// The headers of a gRPC call, as a header block.
pub(crate) fn call_block(path: &str) -> BytesMut {
    let mut block = BytesMut::new();
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    fields
        .iter()
        .for_each(|(name, value)| put_literal(&mut block, name.as_bytes(), value.as_bytes()));
    block
}

/// Appends HEADERS that start a call.
pub(crate) fn put_call(out: &mut BytesMut, stream: u32, path: &str) {
    let block = call_block(path);
    put_head(out, block.len(), kind::HEADERS, flag::END_HEADERS, stream);
    out.put_slice(&block);
}

/// Appends DATA with one message.
pub(crate) fn put_message(out: &mut BytesMut, stream: u32, message: &[u8], flags: u8) {
    put_head(out, message.len() + 5, kind::DATA, flags, stream);
    out.put_u8(0);
    out.put_u32(message.len() as u32);
    out.put_slice(message);
}
