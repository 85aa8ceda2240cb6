//! Metrics for `/metrics`, in the Prometheus text format, under etcd's names.
//!
//! A registry of our own, for two reasons: etcd has gauges whose names end in `_total`, which
//! client libraries refuse or rename; and a counter on the hot path is one relaxed addition to an
//! array, without a lookup of labels. The node writes its own metrics (disk, peers, protocol) to
//! the same [`Page`].

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::Mutex;
use synod_api::Method;
use synod_net::Histogram;
use synod_net::descriptors::PortKind;
pub use synod_net::metrics_page::{Kind, Page};
use synod_net::unlabelled;

use crate::call::durations::RequestDurations;
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::Payload;
use crate::call::record::Record;
use crate::spans::{Span, Tracer};
use crate::status::{CODES, Code, Status};

/// Writes the connections, their limit and the refusals for each kind of port.
pub(crate) fn write_connections(page: &mut Page) {
    let mut family = |name, kind, help, value: &dyn Fn(PortKind) -> u64| {
        page.family(name, kind, help);
        for port in PortKind::ALL {
            page.sample(name, &[("port", port.name())], value(port));
        }
    };
    family("synod_connections_open", Kind::Gauge, "Accepted connections that are open.", &|port| {
        port.open() as u64
    });
    family(
        "synod_connections_limit",
        Kind::Gauge,
        "Connections that the limit of open files allows.",
        &|port| port.limit() as u64,
    );
    family(
        "synod_connections_refused_total",
        Kind::Counter,
        "Connections closed because the limit was reached.",
        &|port| port.refused(),
    );
}

/// The log lines that this process has dropped. The logger counts them here.
pub static LOG_LINES_DROPPED: AtomicU64 = AtomicU64::new(0);

/// Writes the metrics of logging.
pub(crate) fn write_logging(page: &mut Page) {
    unlabelled! { page;
        /// Log lines dropped because their output was too slow, counted for each output.
        counter "synod_log_lines_dropped_total" = LOG_LINES_DROPPED.load(Relaxed);
    }
}

/// Writes when the certificates in use expire.
pub(crate) async fn write_certificates(page: &mut Page) {
    let name = "synod_certificate_expiry_timestamp_seconds";
    page.family(
        name,
        Kind::Gauge,
        "When the first certificate in a file expires, in seconds since 1970.",
    );
    for (file, expiry) in synod_tls::certificate_expiries().await {
        page.sample(name, &[("file", &file.to_string_lossy())], expiry);
    }
}

/// Distinct client versions in the metrics; further ones share one label.
const CLIENT_VERSIONS_MAX: usize = 32;

/// With `Detail::Basic`, one in this many calls of a method counts in the fine histograms of
/// reads and writes.
const SAMPLED_EVERY: u64 = 8;

/// The number of calls of one kind, such as `unary`, from clients of one version.
struct VersionCount {
    kind: &'static str,
    version: Box<str>,
    count: u64,
}

/// The metrics of the client port.
pub struct Metrics {
    /// The calls that have started, by method.
    started: Box<[AtomicU64]>,
    /// The calls that have ended, by method and status code.
    handled: Box<[[AtomicU64; CODES]]>,
    /// Latencies by method, with `--metrics=extensive`.
    handling: Option<Box<[Histogram]>>,
    /// Latencies of the reads and writes that were sampled.
    read_latency: Histogram,
    write_latency: Histogram,
    request_durations: RequestDurations,
    /// Unary calls that take at least this many milliseconds are logged as slow
    /// (`--warning-unary-request-duration`). The default, `u32::MAX`, logs none.
    pub slow_unary_ms: u32,
    /// Records calls as spans (`--enable-distributed-tracing`).
    pub tracer: Option<std::sync::Arc<Tracer>>,
    /// The calls by client version. There are few enough entries for a linear search.
    client_versions: Mutex<Vec<VersionCount>>,
    /// Bytes of the request messages of calls and streams. JSON counts as protobuf, as in etcd.
    pub received_bytes: AtomicU64,
    /// Bytes of the response messages of calls and streams. JSON counts as protobuf, as in etcd.
    pub sent_bytes: AtomicU64,
    /// Successful `/health` checks.
    pub health_successes: AtomicU64,
    /// Failed `/health` checks.
    pub health_failures: AtomicU64,
    /// The numbers of failures and of successes, by page (`livez`, `readyz`) and name of the check.
    checks: Mutex<HashMap<(&'static str, &'static str), [u64; 2], RandomState>>,
    /// Read barriers refused or timed out.
    pub read_barriers_failed: AtomicU64,
    /// Proposals in flight.
    pub proposals_pending: AtomicU64,
    /// Proposals that were refused or failed without a reply from the store.
    pub proposals_failed: AtomicU64,
}

impl Metrics {
    /// Creates the metrics, with a latency histogram for each method if `detail` is extensive.
    #[must_use]
    pub fn new(detail: Detail) -> Metrics {
        let handling = match detail {
            Detail::Basic => None,
            Detail::Extensive => Some(
                Method::ALL
                    .iter()
                    .map(|_| Histogram::doubling(Duration::from_micros(100), 17))
                    .collect(),
            ),
        };
        Metrics {
            started: Method::ALL.iter().map(|_| AtomicU64::new(0)).collect(),
            handled: Method::ALL
                .iter()
                .map(|_| std::array::from_fn(|_| AtomicU64::new(0)))
                .collect(),
            handling,
            read_latency: Histogram::doubling(Duration::from_micros(25), 20),
            write_latency: Histogram::doubling(Duration::from_micros(25), 20),
            request_durations: RequestDurations::new(),
            slow_unary_ms: u32::MAX,
            tracer: None,
            client_versions: Mutex::default(),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            health_successes: AtomicU64::new(0),
            health_failures: AtomicU64::new(0),
            checks: Mutex::default(),
            read_barriers_failed: AtomicU64::new(0),
            proposals_pending: AtomicU64::new(0),
            proposals_failed: AtomicU64::new(0),
        }
    }

    /// As [`Metrics::start`]. It also records the call's origin, and begins its span if it is
    /// traced.
    pub(crate) fn start_call(
        self: &std::sync::Arc<Self>,
        method: Method,
        metadata: &Metadata,
    ) -> Tally {
        let mut tally = self.start(method, metadata.client_version());
        tally.record.origin = metadata.origin.clone();
        if let Some(tracer) = &self.tracer {
            tally.span = tracer.begin(method, metadata.parent.as_deref());
        }
        tally
    }

    /// Counts a call as started; the returned tally counts it as handled.
    pub fn start(
        self: &std::sync::Arc<Self>,
        method: Method,
        client_version: Option<&str>,
    ) -> Tally {
        let number = self.started[method as usize].fetch_add(1, Relaxed);
        self.count_client(method, client_version.unwrap_or("unknown"));
        let is_sampled = self.handling.is_some() || number.is_multiple_of(SAMPLED_EVERY);
        Tally {
            metrics: self.clone(),
            record: Record::new(method, Origin::default()),
            begun: Instant::now(),
            is_sampled,
            code: Code::Canceled,
            span: None,
        }
    }

    /// Counts a health check. `kind` is its page: `livez` or `readyz`.
    pub fn count_check(&self, kind: &'static str, name: &'static str, ok: bool) {
        self.checks.lock().entry((kind, name)).or_default()[usize::from(ok)] += 1;
    }

    fn count_client(&self, method: Method, version: &str) {
        let kind = method.shape().name();
        let mut versions = self.client_versions.lock();
        // Bounds the memory for versions, which are client input.
        let full = versions.len() >= CLIENT_VERSIONS_MAX;
        let version = if full && !versions.iter().any(|known| &*known.version == version) {
            "other"
        } else {
            version
        };
        match versions.iter_mut().find(|known| known.kind == kind && &*known.version == version) {
            Some(known) => known.count += 1,
            None => versions.push(VersionCount { kind, version: version.into(), count: 1 }),
        }
    }

    /// Writes these metrics to the page.
    pub fn write(&self, page: &mut Page) {
        self.write_calls(page);
        self.write_operations(page);
        self.request_durations.write(page);
        self.write_traffic(page);
        self.write_health(page);
    }

    /// Writes the started and the handled calls. Dashboards take their difference as the number of
    /// open streams.
    fn write_calls(&self, page: &mut Page) {
        page.family(
            "grpc_server_started_total",
            Kind::Counter,
            "Total number of RPCs started on the server.",
        );
        for &method in Method::ALL {
            let started = self.started[method as usize].load(Relaxed);
            page.sample("grpc_server_started_total", &labels(method), started);
        }
        page.family(
            "grpc_server_handled_total",
            Kind::Counter,
            "Total number of RPCs completed on the server.",
        );
        for &method in Method::ALL {
            for code in Code::ALL {
                let handled = self.handled[method as usize][code as usize].load(Relaxed);
                if handled > 0 {
                    let [name, service, kind] = labels(method);
                    let labels = [("grpc_code", code.name()), name, service, kind];
                    page.sample("grpc_server_handled_total", &labels, handled);
                }
            }
        }
    }

    /// Writes the latencies of operations.
    fn write_operations(&self, page: &mut Page) {
        unlabelled! { page;
            /// The latency of a sample of Range calls, and of Txn calls that only read.
            histogram "synod_read_duration_seconds" = &self.read_latency;
            /// The latency of a sample of Put and DeleteRange calls, and of Txn calls that write.
            histogram "synod_write_duration_seconds" = &self.write_latency;
        }
        if let Some(handling) = &self.handling {
            page.family(
                "grpc_server_handling_seconds",
                Kind::Histogram,
                "Response latency of RPCs.",
            );
            for &method in Method::ALL {
                page.histogram_samples(
                    "grpc_server_handling_seconds",
                    &labels(method),
                    &handling[method as usize],
                );
            }
        }
    }

    fn write_traffic(&self, page: &mut Page) {
        let name = "etcd_server_client_requests_total";
        page.family(name, Kind::Counter, "The total number of client requests per client version.");
        for VersionCount { kind, version, count } in self.client_versions.lock().iter() {
            page.sample(name, &[("client_api_version", version), ("type", kind)], count);
        }
        unlabelled! { page;
            /// The total number of bytes received from grpc clients.
            counter "etcd_network_client_grpc_received_bytes_total" = self.received_bytes.load(Relaxed);
            /// The total number of bytes sent to grpc clients.
            counter "etcd_network_client_grpc_sent_bytes_total" = self.sent_bytes.load(Relaxed);
        }
    }

    fn write_health(&self, page: &mut Page) {
        unlabelled! { page;
            /// The total number of successful health checks.
            counter "etcd_server_health_success" = self.health_successes.load(Relaxed);
            /// The total number of failed health checks.
            counter "etcd_server_health_failures" = self.health_failures.load(Relaxed);
        }
        let checks = self.checks.lock().clone();
        page.family("etcd_server_healthchecks_total", Kind::Counter, "Health checks by outcome.");
        for ((kind, name), [failed, passed]) in &checks {
            for (status, count) in [("success", passed), ("error", failed)] {
                let labels = [("name", *name), ("status", status), ("type", *kind)];
                page.sample("etcd_server_healthchecks_total", &labels, count);
            }
        }
        unlabelled! { page;
            /// The total number of failed read indexes seen.
            counter "etcd_server_read_indexes_failed_total" = self.read_barriers_failed.load(Relaxed);
            /// The current number of pending proposals to commit.
            gauge "etcd_server_proposals_pending" = self.proposals_pending.load(Relaxed);
            /// The total number of failed proposals seen.
            counter "etcd_server_proposals_failed_total" = self.proposals_failed.load(Relaxed);
        }
    }
}

/// The level of detail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detail {
    /// Counters, and the latencies of a sample of reads and writes.
    #[default]
    Basic,
    /// In addition, the sample has every call, and each method has a latency histogram.
    Extensive,
}

/// Returns the labels of a method, sorted by name as Go's library writes them. Scripts compare
/// whole lines.
fn labels(method: Method) -> [(&'static str, &'static str); 3] {
    [
        ("grpc_method", method.name()),
        ("grpc_service", method.service()),
        ("grpc_type", method.shape().name()),
    ]
}

/// A call in progress. Dropping it counts and logs the call, as cancelled unless one of the `end`
/// methods has set another code.
pub struct Tally {
    metrics: std::sync::Arc<Metrics>,
    pub(crate) record: Record,
    begun: Instant,
    /// Whether the call counts in the histograms that take only a sample.
    is_sampled: bool,
    code: Code,
    span: Option<Box<Span>>,
}

impl Tally {
    /// The metrics that count this call.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Ends the call with a status code.
    pub fn end(mut self, code: Code) {
        self.code = code;
    }

    /// Ends the call with the status code of its response.
    pub fn end_with(self, answer: &Result<Payload, Status>) {
        self.end_with_length(answer.as_ref().map(Payload::len));
    }

    /// Ends the call with the length of its response.
    pub(crate) fn end_with_length(mut self, answer: Result<usize, &Status>) {
        self.metrics.sent_bytes.fetch_add(answer.unwrap_or(0) as u64, Relaxed);
        self.record.response_bytes = answer.unwrap_or(0) as u32;
        self.code = answer.map_or_else(|status| status.code, |_| Code::Ok);
        if let Err(status) = answer
            && status.code == Code::ResourceExhausted
        {
            self.record.log_refusal(status);
        }
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        if let (Some(span), Some(tracer)) = (self.span.take(), &self.metrics.tracer) {
            tracer.end(*span, self.code);
        }
        self.metrics.handled[self.record.method as usize][self.code as usize].fetch_add(1, Relaxed);
        let took = self.begun.elapsed();
        self.metrics.request_durations.observe(&self.record, self.code, took);
        if self.is_sampled {
            if let Some(handling) = &self.metrics.handling {
                handling[self.record.method as usize].observe(took);
            }
            match self.record.method {
                Method::Range => self.metrics.read_latency.observe(took),
                Method::Txn if self.record.is_read_only_txn => {
                    self.metrics.read_latency.observe(took)
                }
                Method::Put | Method::DeleteRange | Method::Txn => {
                    self.metrics.write_latency.observe(took)
                }
                _ => {}
            }
        }
        let took = u32::try_from(took.as_millis()).unwrap_or(u32::MAX);
        self.record.end(self.code, took);
        if took >= self.metrics.slow_unary_ms {
            self.record.log_slow(self.code, took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    /// A duration counts in the first bucket whose bound is not below it, and in the sum.
    #[test]
    fn histogram_buckets() {
        let histogram = Histogram::of_disk();
        for micros in [1, 1000, 1001, 2000, 8_192_000, 8_192_001] {
            histogram.observe(Duration::from_micros(micros));
        }
        let mut page = Page::default();
        page.histogram("h", "help", &histogram);
        let text = page.into_text();
        for line in [
            "# TYPE h histogram",
            "h_bucket{le=\"0.001\"} 2",
            "h_bucket{le=\"0.002\"} 4",
            "h_bucket{le=\"8.192\"} 5",
            "h_bucket{le=\"+Inf\"} 6",
            "h_count 6",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} in\n{text}");
        }
    }

    /// A call counts as started at once and as handled at its end; a dropped one counts as
    /// cancelled.
    #[test]
    fn calls_are_tallied() {
        let metrics = Arc::new(Metrics::new(Detail::Basic));
        metrics.start(Method::Put, Some("3.6")).end(Code::Ok);
        let watch = metrics.start(Method::Watch, None);
        let text = |metrics: &Metrics| {
            let mut page = Page::default();
            metrics.write(&mut page);
            page.into_text()
        };
        let watch_labels =
            "grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"";
        let before = text(&metrics);
        assert!(before.contains(&format!("grpc_server_started_total{{{watch_labels}}} 1")));
        assert!(!before.contains("grpc_code=\"Canceled\""));
        drop(watch);
        assert!(
            text(&metrics)
                .contains(&format!("handled_total{{grpc_code=\"Canceled\",{watch_labels}}} 1"))
        );
        assert!(before.contains("grpc_code=\"OK\",grpc_method=\"Put\""));
        assert!(before.contains(
            "etcd_server_client_requests_total{client_api_version=\"3.6\",type=\"unary\"} 1"
        ));
    }

    /// Reads and writes are timed by sample, or all of them with extensive metrics.
    #[test]
    fn latencies_are_sampled() {
        for (detail, writes) in [(Detail::Basic, 3), (Detail::Extensive, 17)] {
            let metrics = Arc::new(Metrics::new(detail));
            for method in [Method::Range, Method::Status].into_iter().chain([Method::Put; 17]) {
                metrics.start(method, None).end(Code::Ok);
            }
            let count =
                |histogram: &Histogram| histogram.buckets().map(|(_, count)| count).sum::<u64>();
            assert_eq!((count(&metrics.read_latency), count(&metrics.write_latency)), (1, writes));
        }
    }

    /// The number of distinct client versions is bounded.
    #[test]
    fn client_versions_are_bounded() {
        let metrics = Arc::new(Metrics::new(Detail::Basic));
        for number in 0..1000 {
            metrics.start(Method::Put, Some(&number.to_string())).end(Code::Ok);
        }
        assert!(metrics.client_versions.lock().len() <= CLIENT_VERSIONS_MAX + 3);
    }
}
