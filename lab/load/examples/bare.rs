//! An HTTP/2 server without a store, a log or peers: every call gets the same answer at once.
//!
//! What the generator reaches with it is the limit for any server on this machine. It is started as a member is, by
//! `synod bench compare --synod PROGRAM` or by `bench/stages`, and reads only the flags for its client port. It checks
//! nothing, and is for measurements on loopback alone.

use anyhow::{Context, Result};
use bytes::{Buf, BufMut, BytesMut};
use prost::Message;
use synod_api::etcdserverpb as pb;
use synod_http2::frame::{self, HEAD, Head, PREFACE, WINDOW, WINDOW_MAX, flag, kind, setting};
use synod_http2::hpack::{place, put_indexed, put_literal};
use synod_tls::Rules;
use synod_tls::server::ServerFiles;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

const READ_BYTES: usize = 32 << 10;

/// The frames of an answer: kind, flags and payload.
type Answer = [(u8, u8, BytesMut); 3];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let value = |name: &str| std::env::args().find_map(|flag| flag.strip_prefix(name).map(str::to_owned));
    let url = value("--listen-client-urls=").context("give --listen-client-urls=http://127.0.0.1:PORT")?;
    let listener = TcpListener::bind(url.split_once("://").context("the address is no URL")?.1).await?;
    let files = value("--cert-file=").zip(value("--key-file=")).map(|(certificate, key)| ServerFiles {
        certificate: certificate.into(),
        key: key.into(),
        asks_clients: false,
        revoked: None,
        rules: Rules { speaks: &["h2"], ..Rules::default() },
    });
    let tls = files.map(ServerFiles::open).transpose()?.map(|side| TlsAcceptor::from(side.current()));
    let answer: &Answer = Box::leak(Box::new(answer()?));
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        match tls.clone() {
            Some(tls) => tokio::spawn(async move { serve(tls.accept(socket).await?, answer).await }),
            None => tokio::spawn(serve(socket, answer)),
        };
    }
}

/// The status of a leader. It answers a put as well, whose client skips all fields but the header.
fn answer() -> Result<Answer> {
    let header = Some(pb::ResponseHeader { member_id: 1, ..pb::ResponseHeader::default() });
    let status = pb::StatusResponse { header, leader: 1, ..pb::StatusResponse::default() };
    let [mut head, mut message, mut trailers]: [BytesMut; 3] = Default::default();
    put_indexed(&mut head, place::OK);
    put_literal(&mut head, b"content-type", b"application/grpc");
    message.put_u8(0);
    message.put_u32(status.encoded_len().try_into()?);
    status.encode(&mut message)?;
    put_literal(&mut trailers, b"grpc-status", b"0");
    Ok([
        (kind::HEADERS, flag::END_HEADERS, head),
        (kind::DATA, 0, message),
        (kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, trailers),
    ])
}

async fn serve(mut socket: impl AsyncRead + AsyncWrite + Unpin, answer: &Answer) -> Result<()> {
    let (mut input, mut output) = (BytesMut::with_capacity(READ_BYTES), BytesMut::new());
    socket.read_exact(&mut [0; PREFACE.len()]).await?;
    frame::put_settings(&mut output, &[(setting::INITIAL_WINDOW_SIZE, WINDOW_MAX as u32)]);
    frame::put_settings_ack(&mut output);
    frame::put_window_update(&mut output, 0, (WINDOW_MAX - WINDOW) as u32);
    while socket.read_buf(&mut input).await? > 0 {
        let mut received = 0;
        while let Some(head) = Head::read(&input).filter(|head| input.len() >= HEAD + head.length) {
            input.advance(HEAD + head.length);
            if head.kind != kind::DATA {
                continue;
            }
            received += head.length as u32;
            if head.has(flag::END_STREAM) {
                for (kind, flags, payload) in answer {
                    frame::put_head(&mut output, payload.len(), *kind, *flags, head.stream);
                    output.put_slice(payload);
                }
            }
        }
        if received > 0 {
            frame::put_window_update(&mut output, 0, received);
        }
        socket.write_all_buf(&mut output).await?;
        socket.flush().await?;
        input.reserve(READ_BYTES);
    }
    Ok(())
}
