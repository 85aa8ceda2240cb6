//! The followers' lag and the node's counters.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_net::metrics_page::{Kind, Page};
use synod_net::unlabelled;

use super::handle::Node;
use crate::DiskStateMachine;

/// The leader's view of another member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Follower {
    /// Its ID.
    pub id: u64,
    /// The committed entries that its log or its state machine lacks, as of its last heartbeat. An
    /// entry may have many commands.
    pub lag: u64,
    /// The time since its last message to this leader.
    pub silent_for: Option<Duration>,
    /// Whether it is being sent a snapshot, or its state machine is installing one.
    pub receives_snapshot: bool,
    /// Why the last attempt has failed, while it waits for a snapshot. The leader keeps trying.
    pub snapshot_error: Option<String>,
}

impl<S: DiskStateMachine> Node<S> {
    /// The replication progress of each other member; empty unless this node is the leader.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// for follower in node.followers().await {
    ///     println!("node {} is {} entries behind", follower.id, follower.lag);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn followers(&self) -> Vec<Follower> {
        let engine = &self.shared().engine;
        let committed = engine.status().decided;
        let snapshot_error = |peer: &synod_core::Peer| {
            // Another leader may have sent the snapshot since.
            if !peer.snapshotting && peer.matched.0 >= engine.status().snapshot {
                return None;
            }
            self.shared().state.send_failures.lock().get(&peer.id.0)?.last_error.clone()
        };
        let mut followers = Vec::new();
        for (peer, machine) in engine.peers_with_progress().await {
            let reached =
                machine.map_or(peer.matched.0, |machine| machine.applied.min(peer.matched.0));
            let is_installing = machine.is_some_and(|machine| machine.is_installing);
            followers.push(Follower {
                id: peer.id.0,
                lag: committed.saturating_sub(reached),
                silent_for: peer.silent,
                receives_snapshot: peer.snapshotting || is_installing,
                snapshot_error: snapshot_error(&peer),
            });
        }
        followers
    }

    /// The node's metrics in the Prometheus text format. All names begin with `synod_`.
    ///
    /// # Example
    /// ```no_run
    #[doc = example_setup!()]
    /// assert!(node.metrics().await.contains("synod_has_leader"));
    /// # Ok(()) }
    /// ```
    pub async fn metrics(&self) -> String {
        let followers = self.followers().await;
        let status = self.status();
        let shared = self.shared();
        let engine = &shared.engine;
        let node = engine.status();
        let counters = engine.counters();
        let disk = engine.disk_numbers();
        let mut page = Page::default();
        unlabelled! { page;
            /// 1 until the node stops.
            gauge "synod_running" = u8::from(status.stopped.is_none());
            /// 1 if it knows a leader.
            gauge "synod_has_leader" = u8::from(status.leader.is_some());
            /// 1 if it is the leader.
            gauge "synod_is_leader" = u8::from(status.leader == Some(status.id));
            /// Its term.
            gauge "synod_term" = status.term;
            /// The last entry that it knows to be committed.
            gauge "synod_committed_index" = node.decided.max(status.applied);
            /// The last entry that its state machine has applied.
            gauge "synod_applied_index" = status.applied;
            /// The last entry in its snapshot.
            gauge "synod_snapshot_index" = node.snapshot;
            /// The highest feature level that all members know.
            gauge "synod_feature_level" = status.feature_level;
            /// The memory of committed commands that wait for the state machine.
            gauge "synod_apply_backlog_bytes" = shared.state.jobs.load();
            /// 1 while its disk completes no write.
            gauge "synod_disk_stalled" = u8::from(node.is_disk_stalled);
            /// 1 while its log waits for disk space.
            gauge "synod_disk_full" = u8::from(node.is_disk_full);
            /// 1 while it has damage that is not repaired yet.
            gauge "synod_damaged" = u8::from(node.is_repairing || counters.is_log_damaged.load(Relaxed));
            /// Commands that were proposed at this node, and committed.
            counter "synod_proposals_committed_total" = shared.committed.load(Relaxed);
            /// Commands that were proposed at this node, and were refused or timed out.
            counter "synod_proposals_failed_total" = shared.failed.load(Relaxed);
            /// The leaders that it has seen.
            counter "synod_leader_changes_total" = counters.leader_changes.load(Relaxed);
            /// Snapshots that could not be taken, so that the log grows.
            counter "synod_snapshot_failures_total" = shared.snapshot_failures();
            /// Processes of peers that it has found on another history.
            counter "synod_history_conflicts_total" = counters.history_conflicts.load(Relaxed);
            /// How often its data directory was found to be an older copy.
            counter "synod_rollbacks_total" = counters.rollbacks.load(Relaxed);
            /// How often a majority was rolled back, and it has continued from the newest copy
            /// without the later commands.
            counter "synod_rollback_losses_total" = counters.accepted_losses.load(Relaxed);
            /// How often it has found damage in its files.
            counter "synod_damage_found_total" = counters.damage_found.load(Relaxed) + counters.repairs.load(Relaxed);
            /// Completed passes of the scrub.
            counter "synod_scrub_passes_total" = counters.scrub_passes.load(Relaxed);
            /// Bytes written to the log.
            counter "synod_log_bytes_total" = disk.log_bytes.load(Relaxed);
            /// The duration of a write to the log, with its sync.
            histogram "synod_log_sync_seconds" = &disk.log_sync;
            /// The duration of saving a snapshot.
            histogram "synod_snapshot_save_seconds" = &disk.snapshot_save;
        }
        engine.write_witness_metrics(synod_core::NodeId(status.id), &mut page);
        let mut by_peer = |name, kind, help, values: Vec<(u64, u64)>| {
            page.family(name, kind, help);
            for (id, value) in values {
                page.sample(name, &[("peer", &id.to_string())], value);
            }
        };
        let lags = followers.iter().map(|follower| (follower.id, follower.lag)).collect();
        by_peer(
            "synod_follower_lag_entries",
            Kind::Gauge,
            "On the leader: committed entries that a peer lacks.",
            lags,
        );
        by_peer(
            "synod_snapshot_send_failures_total",
            Kind::Counter,
            "Copies of the state that could not be created for a peer, or did not reach it.",
            shared
                .state
                .send_failures
                .lock()
                .iter()
                .map(|(id, failures)| (*id, failures.count))
                .collect(),
        );
        let peers = engine.peer_numbers();
        let connected =
            peers.iter().map(|(id, link)| (id.0, link.connected.load(Relaxed).into())).collect();
        by_peer(
            "synod_peer_connected",
            Kind::Gauge,
            "1 while it is connected to a peer.",
            connected,
        );
        by_peer(
            "synod_peer_cannot_dial",
            Kind::Gauge,
            "1 while a peer cannot dial this node, which has called it back.",
            peers.iter().map(|(id, link)| (id.0, link.cannot_dial().into())).collect(),
        );
        let sent = peers.iter().map(|(id, link)| (id.0, link.sent_bytes.load(Relaxed))).collect();
        by_peer("synod_peer_sent_bytes_total", Kind::Counter, "Bytes sent to a peer.", sent);
        page.into_text()
    }
}
