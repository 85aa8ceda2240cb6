//! Closes a connection without losing the responses that were written to it.
//!
//! The kernel answers data for a closed socket with a reset, and discards what the peer has not
//! received yet. An HTTP/2 client sends WINDOW_UPDATE and PING while it reads. So the server closes
//! its sending side first, and discards input until the client has closed its own (RFC 9112, 9.6
//! describes the same for HTTP/1).

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

/// The time that a closing connection waits for a silent client that has little left to read.
const IDLE_MAX: Duration = Duration::from_millis(100);
/// The time that a closing connection waits for a silent client after long responses, and for any
/// client after an error.
pub(super) const LINGER_MAX: Duration = Duration::from_secs(1);

/// A client may need some time to read a write of this size.
const LONG_BYTES: usize = 16 * 1024;
/// After this time, a long write counts as read.
const READ_AFTER: Duration = Duration::from_secs(2);
/// Bytes of one read of discarded input.
const DISCARDED_BYTES: usize = 16 * 1024;

/// Estimates whether the client still has much to read.
#[derive(Clone, Copy, Default)]
pub(super) struct LingeringClose {
    /// The time of the last write of at least `LONG_BYTES`.
    last_long_write: Option<Instant>,
}

impl LingeringClose {
    /// Notes that `bytes` are about to be written.
    pub(super) fn note_write(&mut self, bytes: usize) {
        if bytes >= LONG_BYTES {
            self.last_long_write = Some(Instant::now());
        }
    }

    /// Closes the socket once the client has closed it or is silent, and at `deadline` if it keeps
    /// sending.
    pub(super) async fn close(
        self,
        mut socket: impl AsyncRead + AsyncWrite + Unpin,
        deadline: Instant,
    ) {
        let is_reading = self.last_long_write.is_some_and(|at| at.elapsed() < READ_AFTER);
        let silence = if is_reading { LINGER_MAX } else { IDLE_MAX };
        // Even if the deadline has passed, the client gets a moment to close its side.
        let deadline = deadline.max(Instant::now() + IDLE_MAX);
        let next_timeout = || deadline.min(Instant::now() + silence);
        let shutdown = timeout_at(next_timeout(), socket.shutdown()).await;
        if !matches!(shutdown, Ok(Ok(()))) {
            return;
        }
        let mut discarded = vec![0; DISCARDED_BYTES];
        while Instant::now() < deadline
            && let Ok(Ok(1..)) = timeout_at(next_timeout(), socket.read(&mut discarded)).await
        {
            // The connection's task is exempt from Tokio's cooperative scheduling.
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: Duration = Duration::from_secs(3600);

    /// The client sees the end of the output, may still send, and ends the wait by closing.
    #[tokio::test]
    async fn input_is_accepted_until_the_client_closes() {
        let (near, mut far) = tokio::io::duplex(16);
        let client = async move {
            assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
            far.write_all(&[0; 64]).await.unwrap();
        };
        let mut closing = LingeringClose::default();
        closing.note_write(LONG_BYTES);
        tokio::join!(closing.close(near, Instant::now() + FAR), client);
    }

    /// Neither a silent client nor one that never stops sending keeps the connection open.
    #[tokio::test]
    async fn the_wait_is_bounded() {
        let (near, _silent) = tokio::io::duplex(16);
        LingeringClose::default().close(near, Instant::now() + FAR).await;
        let endless = tokio::io::join(tokio::io::repeat(0), tokio::io::sink());
        LingeringClose::default().close(endless, Instant::now()).await;
    }
}
