//! Request bodies that are read piece by piece, as for streaming calls and the JSON gateway.
//!
//! The connection writes received data, the reader takes it, and its length is returned to the
//! peer's windows. Unread data is thus limited by the stream's window, by the connection's, and by
//! the memory budget of all connections. Data is joined into one buffer, so that a client that
//! sends single bytes costs no more memory than its bytes.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use synod_http2::frame::reason;
use synod_kv::budget::Share;

/// The client reset the stream or disconnected.
#[derive(Debug, thiserror::Error)]
#[error("the client closed the stream before the request was complete")]
pub(crate) struct ClientGone;

/// Pairs of a stream ID and a number of bytes that the connection has yet to return to the windows.
pub(super) type BytesRead = Arc<Mutex<Vec<(u32, usize)>>>;

/// The connection's end of a request body.
pub(super) struct Upload {
    state: Mutex<State>,
    stream: u32,
    bytes_read: BytesRead,
}

struct State {
    /// The data that the reader has not taken.
    waiting: BytesMut,
    /// Counts `waiting` against the memory budget.
    share: Share,
    /// The length that the header `content-length` has announced, if any.
    content_length: Option<u64>,
    /// The bytes of all data so far.
    received: u64,
    /// Whether the client has sent the whole body.
    ended: bool,
    /// Whether the stream was reset.
    gone: bool,
    /// Whether the handler has dropped its end, so that further data is discarded.
    is_abandoned: bool,
    reader: Option<Waker>,
}

impl Upload {
    /// Creates both ends of a request body.
    pub(super) fn new(
        stream: u32,
        content_length: Option<u64>,
        bytes_read: &BytesRead,
        share: Share,
    ) -> (Arc<Upload>, UploadBody) {
        let waiting = BytesMut::new();
        let state = State {
            waiting,
            share,
            content_length,
            received: 0,
            ended: false,
            gone: false,
            is_abandoned: false,
            reader: None,
        };
        let upload =
            Arc::new(Upload { state: Mutex::new(state), stream, bytes_read: bytes_read.clone() });
        let body = UploadBody { upload: upload.clone() };
        (upload, body)
    }

    /// Adds the data of a frame. The reader never sees data that contradicts the content-length
    /// (RFC 9113, 8.1.1).
    ///
    /// # Errors
    /// The code to reset the stream with.
    pub(super) fn push(&self, piece: &[u8], is_last: bool) -> Result<(), u32> {
        let mut state = self.state.lock();
        if state.ended {
            return Err(reason::STREAM_CLOSED);
        }
        state.received += piece.len() as u64;
        if let Some(length) = state.content_length {
            let ends_early = is_last && state.received < length;
            if ends_early || state.received > length {
                return Err(reason::PROTOCOL_ERROR);
            }
        }
        if piece.is_empty() {
            return Ok(());
        }
        // Nobody would take this data, and the connection's window would shrink permanently.
        if state.is_abandoned {
            self.return_to_windows(piece.len());
            return Ok(());
        }
        let waiting = state.waiting.len() + piece.len();
        state.share.set(waiting).map_err(|_| reason::ENHANCE_YOUR_CALM)?;
        state.waiting.extend_from_slice(piece);
        wake(state);
        Ok(())
    }

    /// Whether all announced bytes have arrived.
    pub(super) fn is_complete(&self) -> bool {
        let state = self.state.lock();
        state.content_length.is_none_or(|length| length == state.received)
    }

    /// Notifies the reader that the body is complete.
    pub(super) fn end(&self) {
        self.change(|state| state.ended = true);
    }

    /// Notifies the reader that the stream was reset, so that it does not take a part for the whole
    /// body.
    pub(super) fn fail(&self) {
        self.change(|state| state.gone = true);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().ended
    }

    /// Lets the client send this many bytes again.
    fn return_to_windows(&self, bytes: usize) {
        self.bytes_read.lock().push((self.stream, bytes));
    }

    fn change(&self, how: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        how(&mut state);
        wake(state);
    }
}

/// Wakes the reader, after releasing the lock.
fn wake(mut state: MutexGuard<'_, State>) {
    let reader = state.reader.take();
    drop(state);
    if let Some(reader) = reader {
        reader.wake();
    }
}

/// The reader's end of a request body.
pub(crate) struct UploadBody {
    upload: Arc<Upload>,
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = ClientGone;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ClientGone>>> {
        let mut state = self.upload.state.lock();
        if !state.waiting.is_empty() {
            let piece = std::mem::take(&mut state.waiting).freeze();
            // Shrinking a share cannot fail.
            let _ = state.share.set(0);
            self.upload.return_to_windows(piece.len());
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if state.gone {
            return Poll::Ready(Some(Err(ClientGone)));
        }
        if state.ended {
            return Poll::Ready(None);
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }

    fn size_hint(&self) -> SizeHint {
        match self.upload.state.lock().content_length {
            Some(bytes) => SizeHint::with_exact(bytes),
            None => SizeHint::default(),
        }
    }
}

impl Drop for UploadBody {
    /// Unread data is returned to the windows, too.
    fn drop(&mut self) {
        let left = {
            let mut state = self.upload.state.lock();
            let _ = state.share.set(0);
            state.is_abandoned = true;
            std::mem::take(&mut state.waiting).len()
        };
        if left > 0 {
            self.upload.return_to_windows(left);
        }
    }
}
