//! Decompresses the messages of a request with `grpc-encoding: gzip` (gRPC's "Compression"
//! specification; RFC 1952).
//!
//! A few kilobytes can expand to megabytes. So decompression stops at the size limit, only short
//! messages are decompressed on the event loop, and the result counts against the memory budget.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use synod_kv::budget::{MemoryBudget, Share};
use tokio::sync::oneshot;

use crate::background::{self, AT_ONCE_BYTES};
use crate::status::{Code, Status};

/// The decompressor of one call. It works on one message at a time.
pub(super) struct Decompressor {
    message_max: usize,
    budget: Arc<MemoryBudget>,
    /// The result of the background work on a long message. It is kept here, so that a cancelled
    /// wait loses no message.
    pending: Option<oneshot::Receiver<Result<(Bytes, Share), Status>>>,
    /// Counts the last long message, which the call's handler may hold for as long as it waits.
    last_share: Option<Share>,
}

impl Decompressor {
    /// A decompressor that refuses messages which expand to more than `message_max` bytes.
    pub(super) fn new(message_max: usize, budget: Arc<MemoryBudget>) -> Decompressor {
        Decompressor { message_max, budget, pending: None, last_share: None }
    }

    /// Decompresses a message. If this call is cancelled, [`Decompressor::finish`] returns the
    /// result.
    ///
    /// # Errors
    /// For invalid data, a too long message, or an exhausted memory budget.
    pub(super) async fn decompress(&mut self, compressed: Bytes) -> Result<Bytes, Status> {
        let message_max = self.message_max;
        if compressed.len() <= AT_ONCE_BYTES
            && let Some(message) = inflate(&compressed, AT_ONCE_BYTES.min(message_max))?
        {
            return Ok(message);
        }
        let mut share = self.budget.share();
        share.set(compressed.len())?;
        let (sender, receiver) = oneshot::channel();
        self.pending = Some(receiver);
        drop(background::run_short(move || {
            // A client that cancels its calls must not leave a backlog of work.
            if !sender.is_closed() {
                let _ = sender.send(inflate_counted(&compressed, message_max, share));
            }
        }));
        Ok(self.finish().await?.expect("a message is pending"))
    }

    /// Waits for the message that is being decompressed, and returns `None` if there is none. The
    /// previous message no longer counts against the budget. Cancel-safe.
    ///
    /// # Errors
    /// As [`Decompressor::decompress`].
    pub(super) async fn finish(&mut self) -> Result<Option<Bytes>, Status> {
        self.last_share = None;
        let Some(pending) = &mut self.pending else { return Ok(None) };
        let outcome = pending.await;
        self.pending = None;
        let (message, share) = outcome.map_err(background::failed)??;
        self.last_share = Some(share);
        Ok(Some(message))
    }
}

/// Decompresses a message, and changes `share` to its size.
fn inflate_counted(
    compressed: &[u8],
    message_max: usize,
    mut share: Share,
) -> Result<(Bytes, Share), Status> {
    let Some(message) = inflate(compressed, message_max)? else {
        return Err(Status::new(
            Code::ResourceExhausted,
            format!("grpc: received message after decompression larger than max {message_max}"),
        ));
    };
    share.set(message.len())?;
    Ok((message, share))
}

/// Decompresses a message. Returns `None` as soon as it exceeds `bytes_max`.
fn inflate(compressed: &[u8], bytes_max: usize) -> Result<Option<Bytes>, Status> {
    let mut message = Vec::new();
    let mut decoder = MultiGzDecoder::new(compressed).take(bytes_max as u64 + 1);
    decoder.read_to_end(&mut message).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: failed to decompress the message: {error}"))
    })?;
    if message.len() > bytes_max {
        return Ok(None);
    }
    // The budget counts the length, so the spare capacity is given back.
    message.shrink_to_fit();
    Ok(Some(message.into()))
}
