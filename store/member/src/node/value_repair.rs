//! Runs the [repair of long values](synod_kv::repair): asks peers for those that cannot be read, and answers theirs.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{NodeId, Wire};
use synod_front::backend::Backend;
use synod_front::background::run_long;
use synod_kv::repair::{RunRepair, ValueMessage};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::Handle;

/// How often the member looks for files that were marked as damaged.
const EVERY: Duration = Duration::from_millis(200);
/// How long a peer may take to supply values for a repair.
const SUPPLY_MAX: Duration = Duration::from_secs(2);
/// The pause between attempts at values without a copy doubles up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Messages about damaged values that wait; further ones are dropped, and asked for again.
pub(crate) const MESSAGES_MAX: usize = 16;
/// The lost values that a line of the log names.
const VALUES_SHOWN: usize = 20;

/// Peers' messages.
pub(crate) type Inbox<T> = mpsc::Receiver<(NodeId, T)>;

/// Runs until the member stops. Without an inbox peers are not asked: their revisions may differ, or they may lie.
pub(crate) async fn run(node: Handle, inbox: Option<Inbox<Bytes>>) {
    let (sender, responses) = mpsc::channel(MESSAGES_MAX);
    match inbox {
        Some(inbox) => _ = tokio::join!(answer(&node, inbox, sender), repair(&node, Some(responses))),
        None => repair(&node, None).await,
    }
}

async fn answer(node: &Handle, mut inbox: Inbox<Bytes>, responses: mpsc::Sender<(NodeId, ValueMessage)>) {
    while let Some((from, bytes)) = inbox.recv().await {
        match ValueMessage::decode_all(bytes) {
            Ok(ValueMessage::Fetch(wanted)) => {
                let view = node.store().write().freeze_view();
                if let Ok(copies) = run_long(move || view.supply(&wanted).to_bytes()).await {
                    node.engine().send(from, copies);
                }
            }
            Ok(copies) => _ = responses.try_send((from, copies)),
            Err(error) => {
                tracing::warn!(peer = %from, %error, "ignoring a peer's message that cannot be decoded")
            }
        }
    }
}

async fn repair(node: &Handle, mut responses: Option<Inbox<ValueMessage>>) {
    let (findings, mut pause) = (&node.0.findings, EVERY);
    node.opened().await;
    loop {
        if node.store().read().values().has_damage() {
            findings.damage.fetch_add(u64::from(pause == EVERY), Relaxed);
            let is_done = attempt(node, &mut responses).await == Some(0);
            pause = if is_done { EVERY } else { (pause * 2).min(RETRY_PAUSE_MAX) };
        } else {
            findings.values_lost.store(0, Relaxed);
            pause = EVERY;
        }
        sleep(pause).await;
    }
}

/// Repairs every damaged run of which all values can be had, and returns the number of those that cannot.
async fn attempt(node: &Handle, responses: &mut Option<Inbox<ValueMessage>>) -> Option<usize> {
    let view = node.store().write().freeze_view();
    let mut peers: Vec<NodeId> =
        node.engine().members().all().filter(|id| *id != node.identity().member).collect();
    let (mut repaired, mut lost, mut shown, mut silent) = (0, 0, Vec::new(), Vec::new());
    for mut run in run_long(|| view.repairs()).await.ok()? {
        let salvaging = run_long(move || {
            run.salvage();
            run
        });
        let mut run = salvaging.await.ok()?;
        for peer in peers.clone() {
            let Some(responses) = responses else { break };
            if fetch(node, &mut run, peer, responses).await.is_none() {
                peers.retain(|other| *other != peer);
                silent.push(peer.to_string());
            }
        }
        if run.missing().len() > 0 {
            lost += run.missing().len();
            let names = run
                .missing()
                .map(|(key, revision)| format!("'{}' at revision {revision}", key.escape_ascii()));
            shown.extend(names.take(VALUES_SHOWN - shown.len()));
            continue;
        }
        let written = run_long(|| run.write()).await.ok()?;
        let rewritten =
            written.inspect_err(|error| tracing::error!(%error, "cannot write repaired values")).ok()?;
        node.store().write().repaired(&rewritten);
        repaired += 1;
    }
    if repaired > 0 {
        tracing::info!(runs = repaired, "repaired damaged values");
        // The snapshot still names the damaged files.
        node.engine().rewrite_files();
    }
    if lost > 0 {
        tracing::error!(
            count = lost,
            values = shown.join(", "),
            no_answer_from = silent.join(", "),
            "no member has supplied an intact copy of these values, so reading them fails; overwrite or delete the keys \
             and compact, or restore a backup"
        );
    }
    node.0.findings.values_lost.store(lost as u64, Relaxed);
    Some(lost)
}

/// Takes all that one peer has of the missing values; `None` if it does not answer.
async fn fetch(
    node: &Handle,
    run: &mut RunRepair,
    peer: NodeId,
    responses: &mut Inbox<ValueMessage>,
) -> Option<()> {
    while let Some(request) = run.request() {
        // Late responses to earlier requests would be taken for this one's.
        while responses.try_recv().is_ok() {}
        node.engine().send(peer, request.to_bytes());
        let (_, ValueMessage::Copies(copies)) = timeout(SUPPLY_MAX, responses.recv()).await.ok()?? else {
            break;
        };
        if !run.accept(copies) {
            break;
        }
    }
    Some(())
}
