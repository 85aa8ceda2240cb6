//! Background tasks of a member: the quota, its alarm, automatic compaction, and noticing a disk
//! that hangs.
//!
//! The first three propose commands as clients do, and retry after failures. The quota and compaction are left
//! to the *coordinator*: the leader, or the member that stands in for one in a leaderless protocol.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_core::NodeId;
use synod_front::backend::Backend;
use synod_front::outcome::Failure;
use synod_kv::op::{AlarmAction, Op};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::Handle;
use crate::config::AutoCompaction;

/// The pause before a retry.
const RETRY: Duration = Duration::from_millis(500);
/// A disk counts as stalled after two election timeouts. After this further time, a write has
/// reached the request timeout.
const HUNG_AFTER: Duration = Duration::from_secs(5);

/// Sets the cluster's quota to `bytes` (0: no limit) whenever this member becomes the coordinator.
pub(crate) async fn keep_quota(node: Handle, bytes: u64) {
    let me = node.identity().member;
    let mut coordinator = node.coordinator();
    while coordinator.wait_for(|coordinator| *coordinator == Some(me)).await.is_ok() {
        let in_force = match node.read_barrier().await {
            Ok(()) | Err(Failure::Unsupported(_)) => node.store().read().quota(),
            Err(Failure::Stopped) => return,
            Err(_) => {
                sleep(RETRY).await;
                continue;
            }
        };
        if in_force != bytes {
            let has_failed = node.propose(Op::SetQuota { bytes }).await.is_err();
            if has_failed {
                sleep(RETRY).await;
                continue;
            }
        }
        if coordinator.wait_for(|coordinator| *coordinator != Some(me)).await.is_err() {
            return;
        }
    }
}

/// Disarms this member's NOSPACE alarm whenever a write has raised it needlessly. The quota is
/// checked before a write runs, so the alarm is also raised by a write that would have failed
/// anyway, or by a transaction's branch that would not have run.
pub(crate) async fn disarm_needless_alarms(node: Handle) {
    loop {
        node.0.needless_alarm.notified().await;
        loop {
            match disarm_needless_alarm(&node).await {
                Ok(()) => break,
                Err(Failure::Stopped) => return,
                Err(_) => sleep(RETRY).await,
            }
        }
    }
}

async fn disarm_needless_alarm(node: &Handle) -> Result<(), Failure> {
    // A member that replays its log meets alarms that were disarmed long ago.
    match node.read_barrier().await {
        Ok(()) | Err(Failure::Unsupported(_)) => {}
        Err(failure) => return Err(failure),
    }
    let Some(alarm) = node.store().read().needless_alarm(node.identity().member) else {
        return Ok(());
    };
    let op = node.store().read().by_member(Op::Alarm(AlarmAction::Deactivate(alarm)));
    if node.propose(op).await?.result.is_ok() {
        tracing::info!(
            "disarmed the NOSPACE alarm: the write that raised it would not have filled the store"
        );
    }
    Ok(())
}

/// The interval of automatic compaction in revision mode.
const REVISION_EVERY: Duration = Duration::from_secs(300);
/// The longest interval between automatic compactions in periodic mode.
const PERIOD_MAX: Duration = Duration::from_secs(3600);
/// How often periodic mode samples the revision within a period.
const SAMPLES: u32 = 10;

/// Compacts automatically while this member is the coordinator.
pub(crate) async fn compact(node: Handle, mode: AutoCompaction) {
    match mode {
        AutoCompaction::Off => {}
        AutoCompaction::Revision(keep) => {
            let mut ticks = ticking(REVISION_EVERY);
            loop {
                ticks.tick().await;
                let revision = node.store().read().revision() - keep;
                compact_to(&node, revision).await;
            }
        }
        AutoCompaction::Periodic(keep) => {
            let period = keep.min(PERIOD_MAX);
            let mut ticks = ticking(period / SAMPLES);
            let mut window = Window { keep, samples: VecDeque::new() };
            let mut compacted_at = Instant::now();
            loop {
                let now = ticks.tick().await;
                window.note(now, node.store().read().revision());
                if now.duration_since(compacted_at) >= period
                    && let Some(revision) = window.oldest_kept(now)
                {
                    compacted_at = now;
                    compact_to(&node, revision).await;
                }
            }
        }
    }
}

fn ticking(every: Duration) -> tokio::time::Interval {
    let mut ticks = interval(every.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Recent revisions with their times.
struct Window {
    keep: Duration,
    samples: VecDeque<(Instant, i64)>,
}

impl Window {
    fn note(&mut self, now: Instant, revision: i64) {
        self.samples.push_back((now, revision));
    }

    /// Drops the samples that are older than the retention period, and returns the newest of their
    /// revisions; `None` if there are none.
    fn oldest_kept(&mut self, now: Instant) -> Option<i64> {
        let mut oldest = None;
        while let Some((at, revision)) = self.samples.front().copied() {
            if now.duration_since(at) < self.keep {
                break;
            }
            oldest = Some(revision);
            self.samples.pop_front();
        }
        oldest
    }
}

/// Proposes a compaction up to `revision`, if this member is the coordinator and there is something
/// to compact.
async fn compact_to(node: &Handle, revision: i64) {
    let is_coordinator = node.status().coordinator == Some(node.identity().member)
        && node.identity().member != NodeId(0);
    let compacted = node.store().read().compacted();
    if !is_coordinator || revision <= compacted.max(0) {
        return;
    }
    tracing::info!(revision, "starting auto compaction");
    let op = node.store().read().by_member(Op::Compact { revision });
    match node.propose(op).await {
        Ok(reply) if reply.result.is_ok() => tracing::info!(revision, "completed auto compaction"),
        outcome => tracing::warn!(revision, ?outcome, "failed auto compaction"),
    }
}

/// Notes when the log's disk has stalled for so long that every write times out. A full disk does
/// not count: its operator needs reads to find what can be deleted.
pub(crate) async fn watch_disk(node: Handle) {
    let mut working_at = Instant::now();
    loop {
        sleep(HUNG_AFTER / 10).await;
        if !node.is_disk_stalled() || node.is_disk_full() {
            working_at = Instant::now();
        }
        node.0.is_disk_hung.store(working_at.elapsed() >= HUNG_AFTER, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window returns the newest revision that is old enough, and nothing before it covers the
    /// retention period.
    #[test]
    fn the_window_keeps_what_is_young() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut window = Window { keep: Duration::from_secs(10), samples: VecDeque::new() };
        for second in 0..8 {
            window.note(after(second), second as i64 * 100);
        }
        assert_eq!(window.oldest_kept(after(9)), None);
        assert_eq!(window.oldest_kept(after(15)), Some(500));
        assert_eq!(window.oldest_kept(after(15)), None, "once is enough");
        assert_eq!(window.oldest_kept(after(100)), Some(700));
    }
}
