//! The gate that admits clients after a start.
//!
//! The client ports, `/readyz`, the log line `ready to serve client requests` and the notification
//! of systemd all wait for this one gate, so none of them says "ready" while clients are kept out.

use std::pin::pin;
use std::time::Duration;

use synod_front::backend::Backend;
use synod_net::PeerSecurity;
use synod_node::timers::REPORT_WAIT_AFTER;
use tokio::time::timeout;

use crate::config::Settings;
use crate::node::{Handle, corruption, root_user};
use crate::revisions::DueSkip;

/// How long a recovered cluster of one waits for its listed peers before it admits clients. Their
/// machines are usually dead.
const LISTED_PEERS_WAIT: Duration = Duration::from_millis(500);

/// Admits clients, once the node is open, a recovery is complete, and `--initial-corrupt-check` and
/// `--root-password` are satisfied. Returns false if the member stops first.
///
/// # Errors
/// If the check for corruption fails, or the member would serve beside another cluster.
pub(crate) async fn admit_clients(
    settings: &Settings,
    node: &Handle,
    security: &PeerSecurity,
    listed_peers_check: impl Future<Output = Result<(), String>>,
    skip: Option<DueSkip>,
) -> Result<bool, String> {
    // Clients have to wait until the state is no older than before the restart.
    if !wait_for("the replay of the log, and a quorum that confirms it", node.opened()).await {
        return Ok(false);
    }
    if let Some(skip) = skip {
        wait_for("a quorum that skips the revisions of the old cluster", skip.perform(node)).await;
    }
    timeout(LISTED_PEERS_WAIT, listed_peers_check).await.unwrap_or(Ok(()))?;
    if settings.upkeep.corruption.at_start {
        let check = corruption::check_first(node, security);
        wait_for("the members' hashes (--initial-corrupt-check)", check).await?;
    }
    // A restart invalidates login tokens, including those that the replay of the log has just
    // recreated.
    node.store().write().tokens_mut().clear();
    if let Some(password) = &settings.root_password {
        let cost = settings.serving.calls.auth.bcrypt_cost;
        let enabling = root_user::ensure_authentication(node, password, cost);
        wait_for("a quorum that enables authentication (--root-password)", enabling).await;
    }
    node.0.admits_clients.send_replace(true);
    Ok(true)
}

/// Waits until the cluster knows this member's name and URLs, which shows that it has a quorum.
/// Returns false if the member stops first.
pub(crate) async fn await_publication(node: &Handle) -> bool {
    let mut signals = node.engine().signals();
    let published = signals.wait_for(|signals| signals.is_published);
    wait_for("a quorum to which this member publishes itself", published).await.is_ok()
}

/// Runs one step of the start, and logs `what` it waits for if that takes long.
async fn wait_for<T>(what: &str, step: impl Future<Output = T>) -> T {
    let mut step = pin!(step);
    if let Ok(outcome) = timeout(REPORT_WAIT_AFTER, &mut step).await {
        return outcome;
    }
    tracing::info!("not ready yet; waiting for {what}");
    step.await
}
