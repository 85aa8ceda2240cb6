//! The flags for serving clients, and for metrics and traces of their calls.

use std::time::Duration;

use synod_front::flag_values::{Address, ConfigError};
use synod_front::http::Access;
use synod_front::metrics::Detail;
use synod_front::service;
use synod_front::spans::TraceOptions;

use super::auth;
use super::values::{Values, one_of};
use crate::memory;

/// The largest `--max-request-bytes`: the request must fit into a message to a peer.
const REQUEST_BYTES_MAX: i64 = 64 << 20;

/// The limits and access rules for clients.
#[derive(Clone, Debug)]
pub struct Serving {
    /// The limits of calls, and their authentication.
    pub calls: service::Options,
    /// The hosts and origins that may use the gateway.
    pub access: Access,
    /// Whether the JSON gateway is served.
    pub has_gateway: bool,
}

/// The settings of metrics, traces, and warnings about slow work.
#[derive(Clone, Debug)]
pub struct Observability {
    /// The level of detail of `/metrics`.
    pub metrics: Detail,
    /// Applying that takes longer than this is logged.
    pub slow_apply: Duration,
    /// Unary requests that take longer are logged.
    pub slow_unary: Duration,
    /// The collector for traces of calls; `None` if tracing is off.
    pub tracing: Option<TraceOptions>,
}

impl Serving {
    /// Reads the flags.
    ///
    /// # Errors
    /// For the first invalid value.
    pub(super) fn read(
        values: &Values,
        election_timeout: Duration,
    ) -> Result<Serving, ConfigError> {
        let progress_interval = values.duration("watch-progress-notify-interval")?;
        if progress_interval < Duration::from_millis(100) {
            return Err(ConfigError::new(
                "--watch-progress-notify-interval: expected at least 100ms",
            ));
        }
        let calls = service::Options {
            auth: auth::options(values)?,
            txn_ops_max: values.integer("max-txn-ops", 1, 1 << 20)? as usize,
            request_bytes_max: values.size("max-request-bytes", 1, REQUEST_BYTES_MAX)? as usize,
            gateway_calls_max: values.integer("max-concurrent-streams", 1, u32::MAX.into())? as u32,
            learners_max: values.integer("max-learners", 0, 31)? as usize,
            is_read_replica: values.boolean("read-replica")?,
            strict_reconfig: values.boolean("strict-reconfig-check")?,
            memory_bytes: memory::limit().map_or(usize::MAX, |bytes| bytes as usize),
            progress_interval,
            election_timeout,
            ..service::Options::default()
        };
        let access = Access::new(values.words("host-whitelist"), values.words("cors"));
        Ok(Serving { calls, access, has_gateway: values.boolean("enable-grpc-gateway")? })
    }
}

impl Observability {
    /// Reads the flags.
    ///
    /// # Errors
    /// For the first invalid value.
    pub(super) fn read(values: &Values) -> Result<Observability, ConfigError> {
        let metrics = match values.get("metrics") {
            "basic" => Detail::Basic,
            "extensive" => Detail::Extensive,
            other => return Err(one_of("metrics", other, "basic or extensive")),
        };
        let slow_apply = values.duration("warning-apply-duration")?;
        let slow_unary = values.duration("warning-unary-request-duration")?;
        Ok(Observability { metrics, slow_apply, slow_unary, tracing: tracing(values)? })
    }
}

fn tracing(values: &Values) -> Result<Option<TraceOptions>, ConfigError> {
    const ADDRESS: &str = "distributed-tracing-address";
    const RATE: &str = "distributed-tracing-sampling-rate";
    if !values.boolean("enable-distributed-tracing")? {
        return Ok(None);
    }
    let collector = values.get(ADDRESS);
    // The collector is given without a scheme, which the parser of addresses needs.
    if collector.contains("://") || Address::parse(ADDRESS, &format!("http://{collector}")).is_err()
    {
        return Err(ConfigError::new(format!("--{ADDRESS}={collector}: expected HOST:PORT")));
    }
    Ok(Some(TraceOptions {
        collector: collector.to_owned(),
        service: values.get("distributed-tracing-service-name").to_owned(),
        instance: values.get("distributed-tracing-instance-id").to_owned(),
        per_million: values.integer(RATE, 0, 1_000_000)? as u32,
    }))
}
