//! The parameters of the load of Kubernetes, and the times of a run.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;

use crate::connect::call;
use crate::objects::prefix_end;

/// A node renews its lease this often, in seconds.
const LEASE_PERIOD: f64 = 10.0;
/// How long responses are awaited after the end, and then events.
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Updates, watchers and lists are spread over these; the objects are created at the first.
    pub endpoints: Vec<ServerAddress>,
    /// All keys begin with this; it ends with a slash.
    pub prefix: String,
    /// The number of nodes, each with a lease object.
    pub nodes: u64,
    /// The number of pods.
    pub pods: u64,
    /// The length of a pod.
    pub pod_bytes: usize,
    /// Updates of pods per second.
    pub pod_rate: f64,
    /// API servers, each of which watches all objects.
    pub watchers: usize,
    /// The duration of the updates.
    pub duration: Duration,
    /// How much longer they continue while a list is in progress.
    pub overtime: Duration,
    /// The interval of lists and compactions.
    pub period: Duration,
    /// Whether the store's history is compacted, including that of other keys.
    pub compacts: bool,
    /// Whether values are incompressible.
    pub is_random: bool,
    /// Whether objects are written in random order, instead of one group after the other.
    pub is_scattered: bool,
}

impl Plan {
    /// Validates the plan.
    ///
    /// # Errors
    /// One sentence about the first invalid parameter.
    pub fn check(&self) -> Result<()> {
        let Plan { nodes, pods, pod_bytes, pod_rate, watchers, .. } = *self;
        ensure!(nodes <= 10_000_000, "{nodes} nodes: expected 0 to 10000000");
        ensure!((1..=100_000_000).contains(&pods), "{pods} pods: expected 1 to 100000000");
        ensure!(
            (100..=1_000_000).contains(&pod_bytes),
            "pods of {pod_bytes} bytes: expected 100 to 1000000"
        );
        ensure!(
            (0.1..=1e6).contains(&pod_rate),
            "{pod_rate} updates of pods a second: expected 0.1 to 1000000"
        );
        ensure!(watchers <= 100, "{watchers} watchers: expected 0 to 100");
        ensure!(!self.duration.is_zero(), "the duration must be greater than 0");
        ensure!(
            self.period >= Duration::from_millis(100),
            "the period must be at least 0.1 seconds"
        );
        Ok(())
    }

    pub(super) fn pods_prefix(&self) -> String {
        format!("{}pods/", self.prefix)
    }

    pub(super) fn leases_prefix(&self) -> String {
        format!("{}leases/", self.prefix)
    }

    pub(super) fn lease_rate(&self) -> f64 {
        self.nodes as f64 / LEASE_PERIOD
    }

    /// Deletes the objects.
    ///
    /// # Errors
    /// The server's message.
    pub async fn delete_objects(&self) -> Result<()> {
        let (key, range_end) = (self.prefix.clone().into(), prefix_end(&self.prefix));
        let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        call::<()>(self.endpoints[0], Method::DeleteRange, &request).await
    }
}

/// What the writer and the lister share.
pub(super) struct Clock {
    pub(super) begin: Instant,
    /// No update is due after this. A list may postpone it.
    pub(super) end: Cell<Instant>,
    /// When the latest list ended; in the future while it is in progress.
    pub(super) list_end: Cell<Option<Instant>>,
    /// The pods that the list in progress has read.
    pub(super) listed: Cell<Option<u64>>,
}
