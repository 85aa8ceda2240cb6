//! The writer of an outgoing connection: the queue of its link, and a ping every second.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::BytesMut;
use synod_core::link::timers::PING_EVERY;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::MissedTickBehavior;

use super::notices::Notices;
use super::stream::{self, PeerStream, PeerWriter};
use super::{Channel, SILENCE_MAX};

/// A buffer larger than this is freed after it was written; when the link is idle, any buffer is.
const BUFFER_KEPT_MAX: usize = 8 << 20;

/// Why a connection has ended.
pub(super) enum LinkEnd {
    /// An idle bulk connection was closed.
    Idle,
    /// The connection broke.
    Lost(io::Error),
}

/// Writes the queue and sends pings until the connection ends.
pub(super) async fn pump(notices: &Notices<'_>, stream: PeerStream) -> LinkEnd {
    let link = notices.link;
    let (reader, writer) = match stream::split(stream) {
        Ok(both) => both,
        Err(error) => return LinkEnd::Lost(error),
    };
    let writer = Arc::new(writer);
    let failure = notices.read(reader);
    tokio::pin!(failure);
    let mut pings = tokio::time::interval(PING_EVERY);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_write = notices.opened;
    let mut buffer = BytesMut::new();
    loop {
        buffer.clear();
        if buffer.capacity() > BUFFER_KEPT_MAX {
            buffer = BytesMut::new();
        }
        // Messages queued before the connection was made, or during the last write, are sent at
        // once.
        link.take(&mut buffer, &writer);
        tokio::select! {
            biased;
            error = &mut failure => return LinkEnd::Lost(error),
            _ = pings.tick() => {
                if link.channel == Channel::Bulk && buffer.is_empty() && last_write.elapsed() > SILENCE_MAX {
                    return LinkEnd::Idle;
                }
                let clock = notices.opened.elapsed().as_nanos() as u64;
                link.queue_ping(clock);
                if buffer.is_empty() {
                    // An idle link frees its buffers: this one now, the queue's at the next ping.
                    buffer = BytesMut::new();
                    continue;
                }
            }
            () = std::future::ready(()), if !buffer.is_empty() || writer.has_unsent() => last_write = Instant::now(),
            () = link.ready.notified() => continue,
        }
        // A closed or silent connection is also noticed while a write waits for room.
        tokio::select! {
            biased;
            result = write(notices, &writer, &buffer) => if let Err(error) = result {
                return LinkEnd::Lost(error);
            },
            error = &mut failure => return LinkEnd::Lost(error),
        }
    }
}

/// Writes all bytes, however slowly the peer takes them. The writer is shared, which excludes
/// `AsyncWrite`.
async fn write(notices: &Notices<'_>, writer: &PeerWriter, mut bytes: &[u8]) -> io::Result<()> {
    if let PeerWriter::Supplied(stream) = writer {
        return write_supplied(notices, &mut *stream.lock().await, bytes).await;
    }
    while !bytes.is_empty() || writer.has_unsent() {
        match writer.try_write(bytes) {
            Ok(0) if !bytes.is_empty() => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                notices.link.numbers.sent_bytes.fetch_add(written as u64, Ordering::Relaxed);
                bytes = &bytes[written..];
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => writer.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// As [`write()`], for a stream of the application, which may buffer bytes until it is flushed.
async fn write_supplied(
    notices: &Notices<'_>,
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = stream.write(bytes).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        notices.link.numbers.sent_bytes.fetch_add(written as u64, Ordering::Relaxed);
        bytes = &bytes[written..];
    }
    stream.flush().await
}
