//! The contents of `/metrics` and `/debug/vars`. Names are etcd's, so that its dashboards and
//! alerts work.

use std::sync::atomic::Ordering::Relaxed;

use synod_net::descriptors::descriptor_limit;
use synod_net::unlabelled;
use tokio::sync::Semaphore;

use super::{Service, process, tenants};
use crate::background::run_long;
use crate::metrics::{Kind, Page};
use crate::status::Status;

/// Lets one scrape at a time read the process metrics, so that many scrapes need only one thread.
static PROCESS_METRICS: Semaphore = Semaphore::const_new(1);

impl Service {
    /// Returns the metrics page. The process metrics are read on a background thread, because the
    /// operating system lists every open socket for them. They stay out of the pool for short work,
    /// for which clients wait.
    ///
    /// # Errors
    /// If that thread panics, which is a bug.
    pub async fn metrics_page(&self) -> Result<String, Status> {
        let turn = PROCESS_METRICS.acquire().await;
        let mut page = run_long(move || {
            let _turn = turn;
            let mut page = Page::default();
            process::write_metrics(&mut page);
            page
        })
        .await?;
        crate::metrics::write_certificates(&mut page).await;
        crate::metrics::write_connections(&mut page);
        crate::metrics::write_logging(&mut page);
        self.write_metrics(&mut page);
        Ok(page.into_text())
    }

    fn write_metrics(&self, page: &mut Page) {
        self.metrics.write(page);
        let version = [("server_version", self.options.version)];
        page.family("etcd_server_version", Kind::Gauge, "Which version is running.");
        page.sample("etcd_server_version", &version, 1);
        let cluster = self.options.minor_version();
        page.family("etcd_cluster_version", Kind::Gauge, "Which version is running.");
        page.sample("etcd_cluster_version", &[("cluster_version", cluster)], 1);
        let identity = self.backend.identity();
        let id = format!("{:x}", identity.member.0);
        page.family("etcd_server_id", Kind::Gauge, "Server or member ID in hexadecimal format.");
        page.sample("etcd_server_id", &[("server_id", &id)], 1);
        self.write_store_metrics(page);
        self.backend.write_metrics(page);
    }

    fn write_store_metrics(&self, page: &mut Page) {
        let mut store = self.backend.store().write();
        let census = store.hub().census();
        page.gauge(
            "etcd_server_quota_backend_bytes",
            "Current backend storage quota size in bytes.",
            store.quota(),
        );
        page.gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Bytes that are logically in use.",
            store.size(),
        );
        page.gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "Bytes that are allocated.",
            store.size_held().max(store.size()),
        );
        page.gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", store.keys());
        page.gauge(
            "etcd_debugging_mvcc_current_revision",
            "The current revision of store.",
            store.revision(),
        );
        page.gauge(
            "etcd_debugging_mvcc_compact_revision",
            "The revision of the last compaction.",
            store.compacted(),
        );
        let counts = store.counts();
        unlabelled! { page;
            /// Total number of ranges seen by this member.
            counter "etcd_mvcc_range_total" = counts.ranges.load(Relaxed);
            /// Total number of puts seen by this member.
            counter "etcd_mvcc_put_total" = counts.puts.load(Relaxed);
            /// Total number of deletes seen by this member.
            counter "etcd_mvcc_delete_total" = counts.deletes.load(Relaxed);
            /// Total number of txns with more than one operation seen by this member.
            counter "etcd_mvcc_txn_total" = counts.txns.load(Relaxed);
            /// The total number of granted leases.
            counter "etcd_debugging_lease_granted_total" = counts.leases_granted.load(Relaxed);
            /// The number of renewed leases seen by the leader.
            counter "etcd_debugging_lease_renewed_total" = counts.leases_renewed.load(Relaxed);
            /// The total number of revoked leases.
            counter "etcd_debugging_lease_revoked_total" = counts.leases_revoked.load(Relaxed);
            /// The number of leases that exist.
            gauge "synod_leases" = store.leases().len();
        }
        tenants::write_quota_metrics(&store, page);
        drop(store);
        page.gauge(
            "etcd_debugging_mvcc_watch_stream_total",
            "Total number of watch streams.",
            census.streams,
        );
        page.gauge(
            "etcd_debugging_mvcc_watcher_total",
            "Total number of watchers.",
            census.watchers,
        );
        page.gauge(
            "etcd_debugging_mvcc_slow_watcher_total",
            "Total number of unsynced slow watchers.",
            census.slow_watchers,
        );
        page.gauge(
            "synod_watch_queued_bytes",
            "Bytes of events that wait for watchers.",
            census.queued_bytes,
        );
    }

    /// The content of `/debug/vars`.
    #[must_use]
    pub fn variables(&self) -> serde_json::Value {
        let status = self.backend.status();
        let command = crate::flag_values::for_strangers(std::env::args());
        serde_json::json!({
            "cmdline": command,
            "raft.status": {
                "id": format!("{:x}", self.backend.identity().member.0),
                "term": status.term,
                "lead": status.leader.map(|leader| format!("{:x}", leader.0)),
                "raftState": format!("{:?}", status.role),
                "commit": status.decided,
                "applied": status.applied,
            },
            "file_descriptor_limit": descriptor_limit(),
        })
    }
}
