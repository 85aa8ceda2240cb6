//! Gives the [repair of long values](synod_kv::repair) its clock, its messages and its threads.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_core::NodeId;
use synod_front::backend::Backend;
use synod_front::background::run_long;
use synod_kv::repair::{Effect, RepairReport, ValueRepair};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::Handle;

/// How often the member looks for files that were marked as damaged.
const EVERY: Duration = Duration::from_millis(200);
/// Messages about damaged values that wait; further ones are dropped, and asked for again.
pub(crate) const MESSAGES_MAX: usize = 16;

/// Runs until the member stops. `inbox` has the peers' messages. It is `None` under a protocol
/// without repair from peers, and they are then not asked for copies.
pub(crate) async fn run(node: Handle, mut inbox: Option<mpsc::Receiver<(NodeId, Bytes)>>) {
    let engine = node.engine();
    let values_lost = &node.0.values_lost;
    let asks_peers = inbox.is_some();
    let mut repair = ValueRepair::new(EVERY);
    let mut jobs = JoinSet::new();
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let is_peer = |id: &NodeId| asks_peers && *id != node.identity().member;
                let peers: Vec<NodeId> = engine.members().all().filter(is_peer).collect();
                repair.tick(engine.now(), &node.store().read(), &peers);
            }
            Some((from, bytes)) = async { inbox.as_mut()?.recv().await } => {
                let received = repair.receive(engine.now(), &mut node.store().write(), from, bytes);
                if let Err(error) = received {
                    tracing::warn!(
                        peer = %from,
                        %error,
                        "ignoring a peer's message that cannot be decoded"
                    );
                }
            }
            Some(ended) = jobs.join_next() => match ended {
                Ok(Ok(result)) => repair.finished(engine.now(), &mut node.store().write(), result),
                // A job has panicked, which the panic hook has reported. Its result will never
                // arrive, so the repair starts again.
                _ => {
                    repair = ValueRepair::new(EVERY);
                    jobs = JoinSet::new();
                }
            },
        }
        while let Some(effect) = repair.next_effect() {
            match effect {
                Effect::Send(to, message) => engine.send(to, message),
                Effect::Run(job) => _ = jobs.spawn(run_long(|| job.run())),
                Effect::RewriteFiles => engine.rewrite_files(),
                Effect::DamageFound => _ = engine.counters().damage_found.fetch_add(1, Relaxed),
                Effect::Report(report) => {
                    node.0.repair_awaits_peers.store(!report.silent.is_empty(), Relaxed);
                    values_lost.store(report.missing as u64, Relaxed);
                    log(&report, node.store().read().awaits_lost_value());
                }
            }
        }
        if !repair.is_active() {
            values_lost.store(0, Relaxed);
        }
    }
}

/// `is_awaited` says whether committed commands wait for one of the missing values.
fn log(report: &RepairReport, is_awaited: bool) {
    if report.moved > 0 {
        tracing::info!(values = report.moved, "repaired damaged values");
    }
    if let Some(error) = &report.failure {
        tracing::error!(%error, "cannot repair damaged values; keeping the log, and retrying");
    }
    if report.lacks_room {
        tracing::warn!(
            "not enough disk space to replace a damaged file of values; delete keys and compact, \
             or free some space"
        );
    }
    if report.missing > 0 {
        let advice = if !report.silent.is_empty() {
            "start the members that do not answer, which may have copies"
        } else if is_awaited {
            "a committed write needs one of them, so this member waits for a peer's later state. \
             If all members wait, put the file back from a copy, or use `synod recover`"
        } else {
            "put the file back from a copy, overwrite or delete the keys and compact, or restore a \
             backup"
        };
        let named = report
            .named
            .iter()
            .map(|(key, at)| format!("'{}' at revision {at}", key.escape_ascii()));
        tracing::error!(
            count = report.missing,
            values = named.collect::<Vec<_>>().join(", "),
            no_answer_from =
                report.silent.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", "),
            "no member has supplied an intact copy of these values, so reading them fails; {advice}"
        );
    }
}
