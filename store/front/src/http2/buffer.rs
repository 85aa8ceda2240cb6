//! Frames that wait for the socket, and writing them.
//!
//! [Some writes](super::offload) happen on a background thread, and the event loop serves other
//! clients meanwhile.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncWrite;

use super::offload;

/// The number of parts in one write: two megabytes in frames of the usual size, each with its head.
const PARTS_MAX: usize = 257;

/// What a connection does when a background thread has written its whole buffer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterWrite {
    Continue,
    /// It stays asleep until something else wakes it. Polling it only to find nothing would nearly
    /// double the event loop's time for a watch event. Every source of work must have its waker.
    Sleep,
}

/// Is pending once, without registering a waker.
async fn next_wake_up() {
    let mut is_woken = false;
    poll_fn(
        |_| if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending },
    )
    .await;
}

/// Complete frames, in the order in which they are sent.
#[derive(Default)]
pub(super) struct Buffer {
    /// The output that precedes `bytes`. Runs of copied frames alternate with long payloads, which
    /// are not copied.
    parts: VecDeque<Bytes>,
    /// The total length of `parts`.
    parts_bytes: usize,
    /// The last frames, to which more are appended.
    pub(super) bytes: BytesMut,
    is_stuck: bool,
    /// The largest capacity of `bytes`, which hides the part that was written but keeps its memory.
    kept_bytes: usize,
    /// Whether the memory budget is tight, so that the buffer keeps no memory between writes.
    pub(super) is_tight: bool,
}

impl Buffer {
    /// Returns the number of bytes that wait for the socket.
    pub(super) fn len(&self) -> usize {
        self.parts_bytes + self.bytes.len()
    }

    /// The memory that the buffer keeps beyond the frames in it.
    pub(super) fn spare_bytes(&self) -> usize {
        self.kept_bytes.max(self.bytes.capacity()) - self.bytes.len()
    }

    /// Frees an empty buffer that keeps more than `bytes_max`.
    pub(super) fn shrink(&mut self, bytes_max: usize) {
        if self.len() == 0 && self.spare_bytes() > bytes_max {
            self.bytes = BytesMut::new();
            self.kept_bytes = 0;
        }
    }

    /// Appends data without copying it.
    pub(super) fn push_long(&mut self, data: Bytes) {
        self.kept_bytes = self.kept_bytes.max(self.bytes.capacity());
        self.parts_bytes += self.bytes.len() + data.len();
        self.parts.extend([self.bytes.split().freeze(), data]);
    }

    /// Whether the socket did not take everything at the last attempt.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Writes what the socket takes without waiting, on a background thread; returns the socket.
    /// Cancelling the future loses the socket and the buffered frames.
    pub(super) async fn write_in_background<S: AsyncWrite + Unpin + Send + 'static>(
        &mut self,
        mut socket: S,
        after: AfterWrite,
    ) -> io::Result<S> {
        let mut buffer = std::mem::take(self);
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let writing = offload::submit(buffer.len(), move || {
            // Nobody waits here: the connection flushes the rest with its own waker.
            let flushed = buffer.poll_flush(&mut socket, &mut Context::from_waker(Waker::noop()));
            if !matches!(flushed, Poll::Ready(Ok(()))) {
                task.wake();
            }
            let _ = flushed?;
            io::Result::Ok((buffer, socket))
        });
        match after {
            AfterWrite::Sleep => next_wake_up().await,
            // Other tasks get their turn even if the write is over at once.
            AfterWrite::Continue if !writing.is_empty() => tokio::task::yield_now().await,
            AfterWrite::Continue => {}
        }
        let (unwritten, socket) = writing.await.map_err(io::Error::other)??;
        *self = unwritten;
        Ok(socket)
    }

    /// Writes as much as the socket takes, and is ready once the buffer is empty.
    pub(super) fn poll_flush(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.kept_bytes = self.kept_bytes.max(self.bytes.capacity());
        let flushed = self.poll_write(socket, context);
        self.is_stuck = flushed.is_pending();
        if self.is_tight {
            self.shrink(0);
        }
        flushed
    }

    fn poll_write(
        &mut self,
        socket: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.parts.is_empty() {
            let mut parts = [IoSlice::new(&[]); PARTS_MAX];
            let all = self.parts.iter().map(|part| &part[..]).chain([&self.bytes[..]]);
            let mut count = 0;
            for part in all.take(PARTS_MAX) {
                parts[count] = IoSlice::new(part);
                count += 1;
            }
            let written =
                ready!(Pin::new(&mut *socket).poll_write_vectored(context, &parts[..count]))?;
            self.remove_written(written)?;
        }
        while !self.bytes.is_empty() {
            let written = ready!(Pin::new(&mut *socket).poll_write(context, &self.bytes))?;
            self.remove_written(written)?;
        }
        // TLS has a buffer of its own. A plain socket has nothing to flush.
        Pin::new(socket).poll_flush(context)
    }

    /// Removes the bytes that the socket has taken.
    fn remove_written(&mut self, mut written: usize) -> io::Result<()> {
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while written > 0
            && let Some(part) = self.parts.front_mut()
        {
            let length = written.min(part.len());
            part.advance(length);
            if part.is_empty() {
                self.parts.pop_front();
            }
            self.parts_bytes -= length;
            written -= length;
        }
        self.bytes.advance(written);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// A buffer with a long write, and its bytes.
    fn long() -> (Buffer, Vec<u8>) {
        let (mut buffer, mut all) = (Buffer::default(), Vec::new());
        for number in 0..=PARTS_MAX {
            let (data, between) = (vec![number as u8; 8192], number.to_be_bytes());
            all.extend(data.iter().chain(&between));
            buffer.push_long(data.into());
            buffer.bytes.extend_from_slice(&between);
        }
        (buffer, all)
    }

    /// What the socket does not take in the background follows in order.
    #[tokio::test]
    async fn a_long_write_goes_on_where_the_socket_was_full() {
        for room in [1000, 1 << 20, 4 << 20] {
            let (mut buffer, all) = long();
            let (near, mut far) = tokio::io::duplex(room);
            let mut near = buffer.write_in_background(near, AfterWrite::Continue).await.unwrap();
            assert_eq!(buffer.len(), all.len().saturating_sub(room));
            assert_eq!(buffer.is_stuck(), room < all.len());
            let writing = async {
                poll_fn(|context| buffer.poll_flush(&mut near, context)).await.unwrap();
                drop(near);
            };
            let mut written = Vec::new();
            tokio::join!(writing, far.read_to_end(&mut written)).1.unwrap();
            assert!(written == all && !buffer.is_stuck());
        }
    }

    /// The connection learns that its peer is gone.
    #[tokio::test]
    async fn a_long_write_can_fail() {
        let (near, _) = tokio::io::duplex(1000);
        let failed = long().0.write_in_background(near, AfterWrite::Continue).await.unwrap_err();
        assert_eq!(failed.kind(), io::ErrorKind::BrokenPipe);
    }

    /// A sleeping connection is woken by a full socket and by an error, but not by a success.
    #[tokio::test]
    async fn only_an_incomplete_write_wakes_the_connection() {
        const WRITE_BYTES: usize = 20_000;
        let write_and_sleep = |socket| {
            tokio::spawn(async move {
                let mut buffer = Buffer::default();
                buffer.push_long(vec![7; WRITE_BYTES].into());
                buffer.write_in_background(socket, AfterWrite::Sleep).await?;
                io::Result::Ok(buffer.len())
            })
        };
        let (roomy, mut reader) = tokio::io::duplex(WRITE_BYTES);
        let complete = write_and_sleep(roomy);
        reader.read_exact(&mut vec![0; WRITE_BYTES]).await.unwrap();

        let (narrow, _deaf) = tokio::io::duplex(1000);
        assert_eq!(write_and_sleep(narrow).await.unwrap().unwrap(), WRITE_BYTES - 1000);

        let (closed, _) = tokio::io::duplex(1000);
        assert!(write_and_sleep(closed).await.unwrap().is_err());
        assert!(!complete.is_finished());
    }
}
