//! Warns when the only founder of a cluster that has grown could found that cluster again.
//!
//! Its flags list no peer that it could ask. After the loss of its disk it listens briefly, and if
//! no member dials it in that time, it creates an empty cluster. Only
//! `--initial-cluster-state=existing` rules that out.

use std::time::Duration;

use synod_front::backend::Backend;

use crate::config::{ClusterState, Settings};
use crate::node::Handle;

/// How often a cluster of one is checked for further members.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Logs the warning once, as soon as the cluster has a second member.
pub(crate) fn warn_when_grown(
    settings: &Settings,
    node: Handle,
) -> impl Future<Output = ()> + use<> {
    let founding = &settings.founding;
    let would_found =
        founding.state != ClusterState::Existing && founding.cluster.members.len() == 1;
    async move {
        if !would_found || !node.opened().await {
            return;
        }
        while node.members().len() < 2 {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        tracing::warn!(
            "the cluster has grown, but --initial-cluster lists only this member; set \
             --initial-cluster-state=existing, or this member may create a new, empty cluster \
             after losing its disk"
        );
    }
}
