//! Options of the client port.

use std::sync::Arc;
use std::time::Duration;

use crate::auth::AuthOptions;
use crate::intercept::Interceptor;

/// Options of the services.
#[derive(Clone, Debug)]
pub struct Options {
    /// The largest write request, in bytes (`--max-request-bytes`).
    pub request_bytes_max: usize,
    /// The most operations in a transaction (`--max-txn-ops`).
    pub txn_ops_max: usize,
    /// The memory limit of the process, in bytes; `usize::MAX` if it has none.
    pub memory_bytes: usize,
    /// The election timeout, which determines the shortest lease.
    pub election_timeout: Duration,
    /// Whether to refuse membership changes that leave too few running members
    /// (`--strict-reconfig-check`).
    pub strict_reconfig: bool,
    /// The interval of progress notifications on an idle watch.
    pub progress_interval: Duration,
    /// Concurrent calls of the JSON gateway; further ones wait. etcd's gateway is a gRPC client of
    /// its own server, so the limit is the number of streams of that client's connection.
    pub gateway_calls_max: u32,
    /// The most learners (`--max-learners`).
    pub learners_max: usize,
    /// Whether this member serves all calls while it is a learner (`--read-replica`).
    pub is_read_replica: bool,
    /// The etcd version to report; clients choose features by it.
    pub version: &'static str,
    /// Tokens and password hashes.
    pub auth: AuthOptions,
    /// The hook of `synod demo`; `None` everywhere else.
    pub interceptor: Option<Arc<dyn Interceptor>>,
}

/// The newest etcd release whose client-visible behaviour is implemented completely.
pub const ETCD_VERSION: &str = "3.7.5";

/// The budget for clients' buffers without a memory limit.
const BUFFER_BYTES_MAX: usize = 512 << 20;

impl Options {
    /// The size of the [budget](synod_kv::budget) for clients' buffers: a quarter of the memory
    /// limit, but enough for the largest request.
    #[must_use]
    pub fn buffer_bytes(&self) -> usize {
        (self.memory_bytes / 4)
            .max(self.response_bytes_max().saturating_mul(2))
            .min(BUFFER_BYTES_MAX)
    }

    /// The bytes that the memory limit allows for a response that is built as a whole. Its pairs are
    /// held several times: as they were read, as protobuf, and as JSON.
    pub(crate) fn response_bytes_max(&self) -> usize {
        // The event of the largest write must fit, with its previous value.
        (self.memory_bytes / 16).max(4 * self.request_bytes_max).max(4 << 20)
    }

    /// Returns `version` without its patch number, for example `3.7`.
    pub(crate) fn minor_version(&self) -> &'static str {
        self.version.rsplit_once('.').map_or(self.version, |(minor, _)| minor)
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            request_bytes_max: 1_572_864,
            txn_ops_max: 128,
            memory_bytes: usize::MAX,
            election_timeout: Duration::from_secs(1),
            strict_reconfig: true,
            progress_interval: Duration::from_secs(600),
            gateway_calls_max: u32::MAX,
            learners_max: 1,
            is_read_replica: false,
            version: ETCD_VERSION,
            auth: AuthOptions::default(),
            interceptor: None,
        }
    }
}

/// The limits of one connection and of all together.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Concurrent streams of an HTTP/2 connection (`--max-concurrent-streams`). `u32::MAX` means no
    /// limit.
    pub streams_max: u32,
    /// Open connections of a listener; further ones are closed at once.
    pub connections_max: usize,
    /// The time for requests in flight to finish on shutdown.
    pub drain: Duration,
    /// The time allowed for each of these: the TLS handshake, the first bytes of a connection, and
    /// the headers of an HTTP/1 request.
    pub header_timeout: Duration,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        ConnectionLimits {
            streams_max: u32::MAX,
            connections_max: 65_536,
            drain: Duration::from_secs(5),
            header_timeout: Duration::from_secs(30),
        }
    }
}
