//! What operators see of the witness: a line of status, metrics, and the wait before a planned
//! stop.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use synod_core::NodeId;
use synod_net::metrics_page::Page;
use synod_net::unlabelled;
use synod_node::{WitnessObstacle, WitnessState};

use super::handle::Engine;

/// The interval at which a stopping member checks whether its peer has caught up.
const POLL_EVERY: Duration = Duration::from_millis(20);

impl<W: Send + 'static> Engine<W> {
    /// One line about the witness, if there is one. `name` returns the name of a member.
    pub fn describe_witness(&self, name: impl FnOnce(NodeId) -> String) -> Option<String> {
        let status = self.status().witness;
        let mut line = match status.state {
            WitnessState::Unconfigured => return None,
            WitnessState::Unused(obstacle) => format!("NOT IN USE: {obstacle}"),
            WitnessState::Alone(holder) if self.status().leader.is_none() => format!(
                "ALONE: {} has the only copy of the latest writes, and the cluster waits for it; if \
                 it is lost with its disk, see --force-new-cluster in docs/witness.md",
                name(holder)
            ),
            WitnessState::Alone(holder) => {
                format!(
                    "ALONE: {} decides alone, and the cluster stops if that member fails",
                    name(holder)
                )
            }
            WitnessState::Both if status.can_lose_member => {
                // While the witness is moved, this differs from the configured location.
                let location = &self.0.witness_outcome.lock().location;
                return Some(format!("OK: the cluster can lose either member (using {location})"));
            }
            WitnessState::Both if !status.is_reachable => {
                "UNREACHABLE: this member cannot continue without its peer".to_owned()
            }
            WitnessState::Both => {
                "AT RISK: the other member is down or behind, or cannot reach the witness"
                    .to_owned()
            }
        };
        if let Some(error) = &self.0.witness_outcome.lock().error {
            line = format!("{line} (last error: {error})");
        }
        Some(line)
    }

    /// Appends the witness's metrics for the member `me`. All are 0 without a witness.
    pub fn write_witness_metrics(&self, me: NodeId, page: &mut Page) {
        let status = self.status().witness;
        let counters = self.counters();
        let is_configured = status.state != WitnessState::Unconfigured;
        let is_needed =
            is_configured && status.state != WitnessState::Unused(WitnessObstacle::NotAPair);
        let is_pending = is_needed && matches!(status.state, WitnessState::Unused(_));
        let peer_holds = matches!(status.state, WitnessState::Alone(holder) if holder != me);
        unlabelled! { page;
            /// 1 if this member has a witness.
            gauge "synod_witness_configured" = u8::from(is_configured);
            /// 1 if the witness would let either member continue without the other now.
            gauge "synod_witness_can_lose_member" = u8::from(status.can_lose_member);
            /// 1 while the witness names this member as the one that decides alone.
            gauge "synod_witness_decides_alone" = u8::from(status.state == WitnessState::Alone(me));
            /// 1 while the witness names the other member as the one that decides alone.
            gauge "synod_witness_peer_decides_alone" = u8::from(peer_holds);
            /// 1 if this member's last request to its witness has failed.
            gauge "synod_witness_unreachable" = u8::from(is_needed && !status.is_reachable);
            /// 1 if the cluster has two voters and a witness that is not in use.
            gauge "synod_witness_pending" = u8::from(is_pending);
            /// Reads of the witness's object.
            counter "synod_witness_reads_total" = counters.witness_reads.load(Relaxed);
            /// Conditional writes of the witness's object.
            counter "synod_witness_writes_total" = counters.witness_writes.load(Relaxed);
            /// Requests to the witness that failed or timed out.
            counter "synod_witness_failures_total" = counters.witness_failures.load(Relaxed);
        }
    }

    /// Before a planned stop of the member `me`: waits up to `patience` until its peer could
    /// continue alone. Returns at once without a witness. Afterwards the member claims no more.
    pub async fn await_peer_before_stop(&self, me: NodeId, patience: Duration) {
        self.await_peer(me, patience).await;
        self.0.is_stopping.store(true, Relaxed);
    }

    async fn await_peer(&self, me: NodeId, patience: Duration) {
        // The holder also waits for a peer that is down, as it is in a rolling reboot.
        let is_needed = || {
            let status = self.status().witness;
            !self.0.inbox.is_closed()
                && (status.delays_stop || status.state == WitnessState::Alone(me))
        };
        if !is_needed() {
            return;
        }
        tracing::warn!(timeout = ?patience, "delaying the stop until the other member can continue alone");
        let start = Instant::now();
        while is_needed() {
            if start.elapsed() >= patience {
                tracing::warn!(
                    "stopping although the other member cannot continue alone; the cluster is unavailable until this member returns"
                );
                return;
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}
