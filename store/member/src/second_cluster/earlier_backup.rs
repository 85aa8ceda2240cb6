//! Keeps a founder from creating an empty cluster while `--backup-url` holds the backup of that
//! cluster.
//!
//! If all members lose their disks, no peer remembers the cluster, and their flags create it again
//! without any data. Only the backup shows that the cluster has existed. The name of its directory
//! begins with the cluster ID, which follows from the founders' peer URLs and the token.
//!
//! A cluster must be able to start during an outage of its bucket. So a founder waits only a limited
//! time for the listing. If the listing arrives later and shows an earlier backup, the member keeps
//! running, logs an error, and raises the alert on `synod_history_conflicts_total`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_backup::{Client, DirectoryName, Error, Location, System};
use synod_front::backend::Backend;
use synod_node::timers::REPORT_WAIT_AFTER;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::config::{InitialCluster, Settings};
use crate::error::MemberError;
use crate::node::Handle;

/// The pause after a listing has failed.
const LISTING_RETRY: Duration = Duration::from_secs(10);
/// The pause before a read barrier is requested again.
const RETRY: Duration = Duration::from_millis(500);
/// Members of `--initial-cluster` up to which a founder also looks for the backup of a cluster that
/// has grown to that list.
const GROWN_MEMBERS_MAX: usize = 9;

/// The bits of a cluster ID that a restore does not change: see `Membership::beginning_with`.
const BITS_KEPT_BY_RESTORE: u64 = 0xffff_0000_0000_ffff;

/// A check that had no listing when the member started.
pub(crate) struct PendingCheck {
    listing: oneshot::Receiver<Vec<DirectoryName>>,
    cluster_ids: ClusterIds,
}

/// The result of a look at the backup.
#[derive(Default)]
pub(crate) struct BackupCheck {
    /// The directories with a backup of this cluster.
    found: Vec<DirectoryName>,
    /// The URL that was listed.
    location: String,
    /// The rest of the check, if the bucket has not answered.
    pub(crate) pending: Option<PendingCheck>,
}

/// Lists the backup before a founder's first start, and waits at most `limit` for the result.
///
/// # Errors
/// If no thread can be started.
pub(crate) async fn check(
    settings: &Settings,
    limit: Duration,
) -> Result<BackupCheck, MemberError> {
    let Some(Ok(backup)) = &settings.backup else { return Ok(BackupCheck::default()) };
    let cluster_ids = ClusterIds::of(&settings.founding.cluster);
    let mut listing = start_listing(backup.location.clone())?;
    let unreported = limit.min(REPORT_WAIT_AFTER);
    let mut listed = timeout(unreported, &mut listing).await;
    if listed.is_err() {
        tracing::warn!(url = %backup.location, "waiting for the bucket before creating the cluster");
        listed = timeout(limit - unreported, &mut listing).await;
    }
    let Ok(Ok(directories)) = listed else {
        tracing::warn!(
            url = %backup.location,
            "cannot check whether --backup-url holds an earlier backup of this cluster; starting, \
             and checking again later"
        );
        let pending = Some(PendingCheck { listing, cluster_ids });
        return Ok(BackupCheck { pending, ..BackupCheck::default() });
    };
    let found = cluster_ids.select(directories);
    Ok(BackupCheck { found, location: backup.location.to_string(), pending: None })
}

impl BackupCheck {
    pub(crate) fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    /// The error of a founder that does not start because of what was found.
    pub(crate) fn refusal(&self, settings: &Settings) -> MemberError {
        let BackupCheck { found, location, .. } = self;
        let data_dir = settings.data_dir.display();
        MemberError::Founding(format!(
            "{data_dir} is empty, but --backup-url holds a backup of this cluster ({}), so this \
             member does not create an empty one. If its volume is not mounted, mount it. If other \
             members have the data, start them first. If all data is lost, start all members with \
             --restore-url={location} (`synod backup list` shows the values for \
             --restore-cluster). To create a new cluster on purpose, use another --backup-url or \
             another --initial-cluster-token",
            names(found)
        ))
    }
}

impl PendingCheck {
    /// Waits for the listing, and raises the alert if it shows a backup of this cluster that this
    /// cluster has not written.
    pub(crate) async fn finish(self, node: Handle) {
        let Ok(directories) = self.listing.await else { return };
        let mut found = self.cluster_ids.select(directories);
        if found.is_empty() {
            return;
        }
        // A leader commits the name of its directory before it uploads, so after a barrier this
        // member knows that name.
        while node.read_barrier().await.is_err() {
            sleep(RETRY).await;
        }
        let own = DirectoryName::of(node.identity().cluster, &node.store().read());
        found.retain(|directory| Some(*directory) != own);
        if found.is_empty() {
            return;
        }
        node.count_history_conflict();
        tracing::error!(
            directories = names(&found),
            "this cluster was created empty, but --backup-url holds an earlier backup of it. If \
             its data was lost, stop all members, move their data directories away, and start them \
             with --restore-url and --restore-cluster"
        );
    }
}

/// The IDs that the cluster of these flags may have had.
struct ClusterIds(Vec<u64>);

impl ClusterIds {
    /// A cluster keeps its ID when it grows, but its flags may get the longer list, as with the
    /// Helm chart. So any subset of the listed members may have been the founders.
    fn of(listed: &InitialCluster) -> ClusterIds {
        let count = listed.members.len();
        if count > GROWN_MEMBERS_MAX {
            return ClusterIds(vec![listed.cluster_id()]);
        }
        let mut ids = Vec::new();
        for subset in 1..1_u32 << count {
            let mut members = BTreeMap::new();
            for (place, (name, urls)) in listed.members.iter().enumerate() {
                if subset & (1 << place) != 0 {
                    members.insert(name.clone(), urls.clone());
                }
            }
            ids.push(InitialCluster { token: listed.token.clone(), members }.cluster_id());
        }
        ClusterIds(ids)
    }

    /// Whether this is one of the IDs, or what a restore makes of one.
    fn contains(&self, cluster: u64) -> bool {
        self.0.iter().any(|id| id & BITS_KEPT_BY_RESTORE == cluster & BITS_KEPT_BY_RESTORE)
    }

    fn select(&self, mut directories: Vec<DirectoryName>) -> Vec<DirectoryName> {
        directories.retain(|directory| self.contains(directory.cluster));
        directories
    }
}

/// Lists the URL on another thread, until that succeeds or the receiver is dropped.
fn start_listing(location: Location) -> Result<oneshot::Receiver<Vec<DirectoryName>>, MemberError> {
    let (mut sender, receiver) = oneshot::channel();
    let work = async move || {
        let directories = tokio::select! {
            directories = list_with_retries(&location) => directories,
            () = sender.closed() => return,
        };
        // The member may have stopped.
        let _ = sender.send(directories);
    };
    System::start("backup-check", work)
        .map_err(|error| MemberError::Start(std::io::Error::other(error)))?;
    Ok(receiver)
}

async fn list_with_retries(location: &Location) -> Vec<DirectoryName> {
    let mut is_logged = false;
    loop {
        match list(location).await {
            Ok(directories) => return directories,
            Err(error) if !is_logged => {
                tracing::warn!(url = %location, %error, "cannot list --backup-url; retrying");
                is_logged = true;
            }
            Err(_) => {}
        }
        sleep(LISTING_RETRY).await;
    }
}

async fn list(location: &Location) -> Result<Vec<DirectoryName>, Error> {
    let client = Client::new(location.open()?, Arc::new(System));
    DirectoryName::list(&client).await
}

fn names(directories: &[DirectoryName]) -> String {
    directories.iter().map(DirectoryName::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "a=http://a:2380,b=http://b:2380,c=http://c:2380";

    fn cluster(list: &str, token: &str) -> InitialCluster {
        InitialCluster::parse(list, token).expect("a valid list")
    }

    /// A cluster is recognized after it has grown, but not under another token or with another
    /// founder.
    #[test]
    fn a_cluster_is_known_by_its_founders_and_its_token() {
        let ids = ClusterIds::of(&cluster(THREE, "prod"));
        for (list, token, is_known) in [
            (THREE, "prod", true),
            ("a=http://a:2380", "prod", true),
            ("b=http://b:2380,c=http://c:2380", "prod", true),
            (THREE, "test", false),
            ("a=http://a:2380,d=http://d:2380", "prod", false),
        ] {
            assert_eq!(ids.contains(cluster(list, token).cluster_id()), is_known, "{list} {token}");
        }
    }
}
