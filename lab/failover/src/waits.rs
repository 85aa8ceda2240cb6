//! How long callers waited. A caller sends one request at a time, and retries at once after an
//! error.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::timestamp;

/// How long callers run before their waits count.
pub(crate) const WARM_UP: Duration = Duration::from_secs(2);

/// A request with all its attempts. Points in time are those of [`crate::time::now_us`].
#[derive(Default, Deserialize)]
pub(crate) struct Request {
    pub(crate) caller: usize,
    pub(crate) began_us: i64,
    /// From the first attempt until the success.
    pub(crate) wait_us: u64,
    /// When the successful attempt began; `None` if the request was given up.
    pub(crate) served_us: Option<i64>,
    /// The first error.
    pub(crate) error: Option<String>,
}

#[derive(Default, Serialize)]
pub(crate) struct Waits {
    pub(crate) longest_wait_ms: f64,
    /// When that wait began, to find it in the logs.
    longest_wait_at: String,
    pub(crate) requests: u64,
    /// Requests with at least one error.
    pub(crate) failed_requests: u64,
    /// The first error of each failed request, counted by message.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    errors: BTreeMap<String, u64>,
}

impl Waits {
    pub(crate) fn add(&mut self, request: Request) {
        self.requests += 1;
        let wait_ms = request.wait_us as f64 / 1000.0;
        if wait_ms > self.longest_wait_ms {
            self.longest_wait_ms = wait_ms;
            self.longest_wait_at = timestamp(request.began_us);
        }
        if let Some(error) = request.error {
            self.failed_requests += 1;
            *self.errors.entry(error).or_default() += 1;
        }
    }

    /// Forgets the waits so far, which include connecting. Errors still count.
    pub(crate) fn end_warm_up(&mut self) {
        self.longest_wait_ms = 0.0;
    }
}

impl fmt::Display for Waits {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(
            formatter,
            "{:.0} ms, {} failed requests",
            self.longest_wait_ms, self.failed_requests
        )
    }
}
