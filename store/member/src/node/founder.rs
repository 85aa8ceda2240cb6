//! `--initial-cluster-founder`: distinguishes a new cluster from one that has grown, where both get
//! the same flags.
//!
//! A StatefulSet gives every pod the list of all pods. After `replicas` is raised, the new pods can
//! be a majority of that list, and would create a second, empty cluster. So a member without data
//! does nothing until the founder has said which cluster it belongs to.

use std::time::Duration;

use synod_core::NodeId;
use synod_net::PeerSecurity;
use tokio::time::{Instant, sleep};

use super::cluster_page;
use crate::config::Settings;
use crate::identity_file::Membership;

/// The pause between two attempts to reach the founder.
const RETRY: Duration = Duration::from_millis(250);
/// The interval of the log line while the founder does not answer.
const REPORT: Duration = Duration::from_secs(10);

/// Whether this member without data must join a cluster, because its flags do not describe that
/// cluster's creation.
pub(super) async fn must_join(settings: &Settings, security: &PeerSecurity) -> bool {
    let Some(founder) = &settings.founding.founder else { return false };
    let configured = Membership::from_flags(settings);
    let differs = |(cluster, members): (u64, Vec<NodeId>)| {
        cluster != configured.cluster || !members.contains(&configured.member)
    };
    let is_founder = *founder == settings.name;
    // The founder cannot wait for the others, who wait for it. It asks them once, in case it has
    // lost its data.
    let listed = settings.founding.cluster.members.iter();
    let asked: Vec<_> = listed
        .filter(|(name, _)| if is_founder { *name != founder } else { *name == founder })
        .flat_map(|(_, urls)| urls)
        .collect();
    let mut report_at = Instant::now() + RETRY;
    loop {
        let asking = asked.iter().map(|address| cluster_page::members_at(address, security));
        let answers: Vec<_> =
            futures_util::future::join_all(asking).await.into_iter().flatten().collect();
        if is_founder || !answers.is_empty() {
            return answers.into_iter().any(differs);
        }
        if Instant::now() >= report_at {
            tracing::warn!(
                founder,
                "waiting for the founder; if it no longer exists, start with \
                 --initial-cluster-state=existing"
            );
            report_at = Instant::now() + REPORT;
        }
        sleep(RETRY).await;
    }
}
