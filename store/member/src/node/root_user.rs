//! Enables authentication for `--root-password`, before the member serves its first client.
//!
//! The member proposes the commands that an operator would send, so no new feature level
//! is needed. Several members may do this at once, and each may crash halfway. The commands
//! carry no user, so the store refuses them once authentication is enabled: a member that lags
//! behind cannot reset a password that has been changed since.

use std::sync::atomic::Ordering;
use std::time::Duration;

use synod_front::audit::AuditLine;
use synod_front::auth;
use synod_front::backend::Backend;
use synod_front::status::Status;
use synod_kv::OpError;
use synod_kv::auth::{AuthOp, ROOT};
use synod_kv::op::Op;

use super::Handle;
use crate::config::RootPassword;

/// The pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(1);

/// How often the member checks that authentication is still enabled.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Returns once authentication is enabled in this member's store. Enabling it needs a quorum.
pub(crate) async fn ensure_authentication(node: &Handle, password: &RootPassword, cost: u32) {
    let is_enabled = || node.store().read().is_guarded();
    while !is_enabled() {
        let outcome = enable(node, password, cost).await;
        if is_enabled() {
            tracing::info!(
                "authentication is enabled; root has the password of the member that enabled it"
            );
            return;
        }
        if let Err(status) = outcome {
            tracing::warn!(error = %status.message, "cannot enable authentication yet; clients wait");
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Warns whenever authentication is disabled, which a member without a root password allows. It never
/// returns.
pub(crate) async fn warn_when_disabled(node: &Handle) {
    let is_enabled = node.store().read().auth_switch();
    let mut was_enabled = true;
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let is_enabled = is_enabled.load(Ordering::Relaxed);
        if was_enabled && !is_enabled {
            tracing::warn!(
                "authentication was disabled through a member without a root password, so this \
                 member serves everybody; run `synod auth enable`, and give every member the root \
                 password"
            );
        }
        was_enabled = is_enabled;
    }
}

async fn enable(node: &Handle, password: &RootPassword, cost: u32) -> Result<(), Status> {
    node.read_barrier().await?;
    let hash = auth::hash(password.0.clone(), cost).await?;
    let root = || ROOT.to_owned();

    // A user that was added with `--no-password` can never get one.
    let refuses_passwords =
        node.store().read().auth().state().users.get(ROOT).is_some_and(|user| user.no_password);
    if refuses_passwords {
        propose(node, AuthOp::UserDelete { name: root() }).await?;
    }
    for change in [
        AuthOp::UserAdd { name: root(), password: hash.clone(), no_password: false },
        // While the cluster was open, anybody could have added the user with another password.
        AuthOp::UserPassword { name: root(), password: hash },
        AuthOp::RoleAdd { role: root() },
        AuthOp::UserGrant { name: root(), role: root() },
        AuthOp::Enable,
    ] {
        propose(node, change).await?;
    }
    Ok(())
}

/// Proposes one step. It is no error if another member has taken that step already.
async fn propose(node: &Handle, change: AuthOp) -> Result<(), Status> {
    let line = AuditLine::of_auth(&change).by_flag("--root-password");
    let result = node.propose(Op::Auth(change)).await?.result;
    if result.is_ok() {
        line.log();
    }
    match result {
        Ok(_) | Err(OpError::UserExists | OpError::RoleExists) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
