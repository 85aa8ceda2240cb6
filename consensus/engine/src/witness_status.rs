//! What operators see of the witness: a line of status, metrics, and the wait before a planned
//! stop.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use synod_core::NodeId;
use synod_net::metrics_page::Page;
use synod_net::unlabelled;
use synod_node::{HolderActivity, WitnessFault, WitnessObstacle, WitnessState, WitnessStatus};

use super::handle::Engine;

/// The interval at which a stopping member checks whether its peer has caught up.
const POLL_EVERY: Duration = Duration::from_millis(20);

impl<W: Send + 'static> Engine<W> {
    /// One line about the witness, if there is one. `name` returns the name of a member.
    pub fn describe_witness(&self, name: impl FnOnce(NodeId) -> String) -> Option<String> {
        let status = self.status().witness;
        let mut line = describe_state(&status, name)?;
        let outcomes = self.0.witness_outcomes.lock();
        let is_unused = matches!(status.state, WitnessState::Unused(_));
        let shows_write = status.fault == Some(WitnessFault::Unwritable)
            || outcomes.write.number > outcomes.read.number;
        let last = match (is_unused && status.awaits_setup, shows_write) {
            (true, _) => &outcomes.setup,
            (false, true) => &outcomes.write,
            (false, false) => &outcomes.read,
        };
        if status.can_lose_member {
            // While the witness is moved, this differs from the configured location.
            line = format!("{line} (using {})", last.location);
        } else if let Some(error) = &last.error {
            line = format!("{line} (last error: {error})");
        }
        if status.awaits_setup
            && !is_unused
            && let Some(error) = &outcomes.setup.error
        {
            line = format!(
                "{line}; the new witness {} fails its test: {error}",
                outcomes.setup.location
            );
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
        let is_pending =
            is_needed && (status.awaits_setup || matches!(status.state, WitnessState::Unused(_)));
        let peer_holds = matches!(status.state, WitnessState::Alone(holder) if holder != me);
        unlabelled! { page;
            /// 1 if this member has a witness.
            gauge "synod_witness_configured" = u8::from(is_configured);
            /// 1 if the witness would let either member continue without the other now.
            gauge "synod_witness_can_lose_member" = u8::from(status.can_lose_member);
            /// 1 while the witness names this member as the only one that may decide alone.
            gauge "synod_witness_decides_alone" = u8::from(status.state == WitnessState::Alone(me));
            /// 1 while the witness names the other member as the only one that may decide alone.
            gauge "synod_witness_peer_decides_alone" = u8::from(peer_holds);
            /// 1 if this member's last request to its witness has failed.
            gauge "synod_witness_unreachable" = u8::from(is_needed && !status.is_reachable);
            /// 1 if the cluster has two voters and a witness that is not in use.
            gauge "synod_witness_pending" = u8::from(is_pending);
            /// 1 if the witness's object is copied, missing or closed, or cannot be written.
            gauge "synod_witness_faulty" = u8::from(status.fault.is_some());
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

fn describe_state(status: &WitnessStatus, name: impl FnOnce(NodeId) -> String) -> Option<String> {
    Some(match (status.state, status.fault) {
        (WitnessState::Unconfigured, _) => return None,
        (WitnessState::Unused(_), Some(fault)) => format!("NOT IN USE: {fault}"),
        (WitnessState::Unused(obstacle), None) => format!("NOT IN USE: {obstacle}"),
        (WitnessState::Alone(holder), Some(fault)) if status.decides_alone => format!(
            "ALONE: {} decides alone; do not restart it while its peer is away, because {fault}",
            name(holder)
        ),
        (WitnessState::Alone(holder), _) => {
            format!("ALONE: {} {}", name(holder), describe_holder(status))
        }
        (WitnessState::Both, Some(fault)) => format!("UNREACHABLE: {fault}"),
        (WitnessState::Both, None) => {
            let line = if status.can_lose_member {
                "OK: the cluster can lose either member"
            } else if status.is_reachable {
                "AT RISK: the other member is down or behind, or the members have not seen each \
                 other's writes to the witness"
            } else {
                "UNREACHABLE: this member cannot continue without its peer"
            };
            line.to_owned()
        }
    })
}

/// Completes a sentence that begins with the holder's name. It mentions a forced start only if the
/// holder is silent.
fn describe_holder(status: &WitnessStatus) -> String {
    let mut text = match (status.holder, status.fault) {
        (None, _) if status.decides_alone => {
            "decides alone, and the cluster stops if that member fails".to_owned()
        }
        (None, Some(fault)) => format!("cannot let its peer continue alone, because {fault}"),
        (None, None) => {
            "is the only member that may continue alone, until its peer has caught up".to_owned()
        }
        (Some(HolderActivity::Writing(seconds)), _) => format!(
            "decides alone, and last wrote to the witness {seconds} s ago; this member cannot reach it"
        ),
        (Some(HolderActivity::Unknown), _) => {
            "has the only copy of the latest writes; this member \
            cannot reach it, and cannot tell whether it still serves"
                .to_owned()
        }
        (Some(HolderActivity::Silent(seconds)), _) => format!(
            "has the only copy of the latest writes, and last wrote to the witness at least \
             {seconds} s ago; if it is lost with its disk, see --force-new-cluster in docs/witness.md"
        ),
    };
    if status.is_behind_learner {
        text += "; a read replica or learner has newer data than this member";
    }
    text
}
