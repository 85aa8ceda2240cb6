//! Distributed tracing: one span for each call, sent to an OpenTelemetry collector.
//!
//! A call with a `traceparent` header continues the client's trace, and is recorded if the client
//! has sampled that trace. Other calls are sampled at the rate [`TraceOptions::per_million`]. Names
//! and attributes are those of Go's `otelgrpc`, which etcd uses. Recorded spans wait in a bounded
//! queue for the exporter's thread. When the collector is slow or unreachable, spans are lost, and
//! no call waits.

mod export;
mod otlp;

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use synod_api::Method;
use synod_net::Throttle;
use tokio::sync::{mpsc, oneshot};

use crate::status::Code;

/// Spans that wait for the exporter; further ones are lost. As in OpenTelemetry's libraries.
const QUEUE_MAX: usize = 2048;

/// Where spans go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceOptions {
    /// The collector, `host:port`, which takes OTLP over gRPC in plain text.
    pub collector: String,
    /// The service's name in the traces.
    pub service: String,
    /// The member's name in the traces; empty for none.
    pub instance: String,
    /// The number of calls that are recorded, per million calls without a `traceparent` header.
    pub per_million: u32,
}

/// A client's span, from the header `traceparent` (W3C Trace Context).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    trace: u128,
    span: u64,
    /// Whether the client has set the flag `sampled`.
    is_recorded: bool,
}

impl Parent {
    /// Parses `VERSION-TRACE-SPAN-FLAGS`. An invalid header gives `None`, and must not fail the
    /// call.
    pub(crate) fn parse(text: &[u8]) -> Option<Parent> {
        let text = std::str::from_utf8(text).ok()?;
        let mut parts = text.split('-');
        let mut hex = |digits: usize| {
            let part = parts.next()?;
            let is_hex = part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            if part.len() == digits && is_hex { u128::from_str_radix(part, 16).ok() } else { None }
        };
        let version = hex(2)?;
        let trace = hex(32)?;
        let span = hex(16)? as u64;
        let flags = hex(2)?;
        // Only later versions may append further parts.
        let has_more_parts = parts.next().is_some();
        if version == 0 && has_more_parts {
            return None;
        }
        // The standard declares these values invalid.
        if version == 0xff || trace == 0 || span == 0 {
            return None;
        }
        Some(Parent { trace, span, is_recorded: flags & 1 == 1 })
    }
}

/// A call that is recorded.
#[derive(Debug)]
pub(crate) struct Span {
    method: Method,
    trace: u128,
    id: u64,
    /// The ID of the client's span, or 0 if there is none.
    parent: u64,
    begun: SystemTime,
    /// The start on the monotonic clock, so that a change of the system clock does not falsify the
    /// duration.
    clock: Instant,
}

/// A recorded call that has ended.
#[derive(Debug)]
struct FinishedSpan {
    span: Span,
    took: Duration,
    code: Code,
}

/// A message to the exporter's thread.
enum ExporterMessage {
    Span(FinishedSpan),
    /// Asks the exporter to send the current batch at once, and to confirm that.
    Flush(oneshot::Sender<()>),
}

/// Records calls.
#[derive(Debug)]
pub struct Tracer {
    /// The sampling rate, scaled to 2^63. A new trace is recorded if 63 random bits of its ID are
    /// below this.
    bound: u64,
    /// The state of the generator of IDs.
    random: AtomicU64,
    queue: mpsc::Sender<ExporterMessage>,
    lost: Throttle,
}

impl Tracer {
    /// Starts the thread that sends spans. The collector need not be reachable yet.
    ///
    /// # Errors
    /// If the thread or its runtime cannot be created.
    pub fn start(options: TraceOptions) -> io::Result<Tracer> {
        let (queue, messages) = mpsc::channel(QUEUE_MAX);
        let bound = ((u128::from(options.per_million) << 63) / 1_000_000) as u64;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let work = move || runtime.block_on(export::run(options, messages));
        std::thread::Builder::new().name("traces".to_owned()).spawn(work)?;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let random = AtomicU64::new(RandomState::new().hash_one(now));
        Ok(Tracer { bound, random, queue, lost: Throttle::new() })
    }

    /// Returns a random number (SplitMix64). It is never 0, which is invalid as the ID of a span or
    /// a trace.
    fn number(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut number = self.random.fetch_add(STEP, Relaxed).wrapping_add(STEP);
        number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (number ^ (number >> 31)).max(1)
    }

    /// Begins a call's span, if the call is recorded.
    pub(crate) fn begin(&self, method: Method, parent: Option<&Parent>) -> Option<Box<Span>> {
        let (trace, parent) = match parent {
            Some(parent) if parent.is_recorded => (parent.trace, parent.span),
            Some(_) => return None,
            None => {
                let low = self.number();
                if low >> 1 >= self.bound {
                    return None;
                }
                (u128::from(self.number()) << 64 | u128::from(low), 0)
            }
        };
        let begun = SystemTime::now();
        let clock = Instant::now();
        Some(Box::new(Span { method, trace, id: self.number(), parent, begun, clock }))
    }

    /// Ends a span. It is lost if too many wait already.
    pub(crate) fn end(&self, span: Span, code: Code) {
        let took = span.clock.elapsed();
        let queued = self.queue.try_send(ExporterMessage::Span(FinishedSpan { span, took, code }));
        if queued.is_err()
            && let Some(others) = self.lost.event()
        {
            tracing::warn!(others, "dropped a trace: the collector is too slow or unreachable");
        }
    }

    /// Sends the queued spans, and waits for that at most for the duration `within`.
    pub async fn flush(&self, within: Duration) {
        let flushing = async {
            let (done, is_done) = oneshot::channel();
            if self.queue.send(ExporterMessage::Flush(done)).await.is_ok() {
                let _ = is_done.await;
            }
        };
        let _ = tokio::time::timeout(within, flushing).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The header is taken as the standard says, and ignored if it is malformed.
    #[test]
    fn parents() {
        const GOOD: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let parent = Parent::parse(GOOD.as_bytes()).expect("it is valid");
        assert_eq!(parent.trace, 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c);
        assert_eq!((parent.span, parent.is_recorded), (0xb7ad_6b71_6920_3331, true));
        let read = |text: &str| Parent::parse(text.as_bytes());
        assert!(!read(&GOOD.replace("-01", "-00")).expect("valid").is_recorded);
        assert_eq!(read(&GOOD.replacen("00-", "cc-", 1).replace("-01", "-01-later")), Some(parent));
        for bad in [
            "",
            "00-0af7-b7ad6b7169203331-01",
            &GOOD.to_uppercase(),
            &GOOD.replacen("00-", "ff-", 1),
            &GOOD.replace("-01", "-01-more"),
            &GOOD.replace("b7ad6b7169203331", "0000000000000000"),
            &GOOD.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
        ] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }

    /// About as many calls are recorded as asked; clients decide for theirs.
    #[test]
    fn a_part_is_recorded() {
        let tracer = |per_million| {
            let (queue, _told) = mpsc::channel(1);
            let bound = ((u128::from(per_million as u32) << 63) / 1_000_000) as u64;
            Tracer { bound, random: AtomicU64::new(7), queue, lost: Throttle::new() }
        };
        let count = |per_million: i32| {
            let tracer = tracer(per_million);
            (0..100_000).filter(|_| tracer.begin(Method::Put, None).is_some()).count()
        };
        assert_eq!((count(0), count(1_000_000)), (0, 100_000));
        assert!((9_000..11_000).contains(&count(100_000)), "{}", count(100_000));
        let parent = |is_recorded| Parent { trace: 5, span: 6, is_recorded };
        let span = tracer(0).begin(Method::Put, Some(&parent(true))).expect("its client is traced");
        assert_eq!((span.trace, span.parent), (5, 6));
        assert!(tracer(1_000_000).begin(Method::Put, Some(&parent(false))).is_none());
    }
}
