//! Answers an HTTP/1 client that closes its sending side after its request, as `nc -N` does.
//!
//! hyper takes the end of the input for a client that has left, and cancels its request. Watches and
//! locks depend on that. So the end is hidden from hyper only while a page is being made.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Decides whether a connection's reader sees the end of the input.
#[derive(Default)]
pub(crate) struct EndOfInput {
    is_hidden: AtomicBool,
    reader: AtomicWaker,
}

/// Hides the end of the input until it is dropped.
pub(crate) struct HiddenEnd<'a>(&'a EndOfInput);

impl EndOfInput {
    pub(crate) fn hide(&self) -> HiddenEnd<'_> {
        self.is_hidden.store(true, Relaxed);
        HiddenEnd(self)
    }
}

impl Drop for HiddenEnd<'_> {
    fn drop(&mut self) {
        self.0.is_hidden.store(false, Relaxed);
        self.0.reader.wake();
    }
}

/// A stream whose end of input can be hidden.
pub(crate) struct HalfClosable<S> {
    pub(crate) stream: S,
    pub(crate) end: Arc<EndOfInput>,
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfClosable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if buffer.filled().len() == before && self.end.is_hidden.load(Relaxed) {
            self.end.reader.register(context.waker());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfClosable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
