//! Looks at `--backup-url` for the backup of the cluster that a founder is about to create.
//!
//! If all members lose their disks, no peer remembers the cluster, and their flags create it again
//! without any data. Only the backup shows that the cluster has existed. The name of its directory
//! begins with the cluster ID, which follows from the founders' peer URLs and the token.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_backup::{Client, DirectoryName, Error, Location, System};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::config::{InitialCluster, Settings};
use crate::error::MemberError;

/// The pause after a listing has failed.
const LISTING_RETRY: Duration = Duration::from_secs(2);
/// Members of `--initial-cluster` up to which a founder also looks for the backup of a cluster that
/// has grown to that list.
const GROWN_MEMBERS_MAX: usize = 9;

/// The bits of a cluster ID that a restore does not change: see `Membership::beginning_with`.
const BITS_KEPT_BY_RESTORE: u64 = 0xffff_0000_0000_ffff;

/// A search that continues in the background until the bucket answers, or until it is dropped.
#[derive(Default)]
pub(crate) struct BackupCheck {
    answer: Option<oneshot::Receiver<Vec<DirectoryName>>>,
    /// The directories with a state of this cluster that the start would not bring back.
    found: Vec<DirectoryName>,
}

impl BackupCheck {
    /// Waits for the bucket, and returns whether it has such a directory. A call that is cancelled
    /// can be repeated.
    ///
    /// # Errors
    /// If no thread can be started.
    pub(crate) async fn has_found(&mut self, settings: &Settings) -> Result<bool, MemberError> {
        let answer = match &mut self.answer {
            Some(answer) => answer,
            None => self.answer.insert(Search::of(settings).start()?),
        };
        let panicked = |_| MemberError::Panicked("the check of the backup has failed".to_owned());
        self.found = answer.await.map_err(panicked)?;
        Ok(!self.found.is_empty())
    }

    /// The error of a founder that does not start because of what was found.
    pub(crate) fn refusal(&self, settings: &Settings) -> MemberError {
        let data_dir = settings.data_dir.display();
        let location = backup_location(settings);
        let names = Vec::from_iter(self.found.iter().map(DirectoryName::to_string)).join(", ");
        let on_purpose = "use another --backup-url or another --initial-cluster-token";
        MemberError::Founding(if settings.restore.is_some() {
            format!(
                "{data_dir} is empty, but this cluster was restored before, and --backup-url holds \
                 its later writes, so this member does not restore older data. If its volume is not \
                 mounted, mount it. To get the newest data, start all members with \
                 --restore-url={location} --restore-cluster={names} as their only --restore flags. \
                 To restore other data on purpose, {on_purpose}"
            )
        } else {
            format!(
                "{data_dir} is empty, but --backup-url holds a backup of this cluster ({names}), so \
                 this member does not create an empty one. If its volume is not mounted, mount it. \
                 If other members have the data, start them first. If all data is lost, start all \
                 members with --restore-url={location} (`synod backup list` shows the values for \
                 --restore-cluster). To create a new cluster on purpose, {on_purpose}"
            )
        })
    }
}

/// Says why a founder does not start yet.
pub(crate) fn log_wait(settings: &Settings) {
    tracing::warn!(
        url = %backup_location(settings),
        "waiting for the bucket before creating the cluster, because it may hold this cluster's data"
    );
}

fn backup_location(settings: &Settings) -> &Location {
    let Some(Ok(backup)) = &settings.backup else { panic!("only a backup is checked") };
    &backup.location
}

/// What to look for.
struct Search {
    location: Location,
    cluster_ids: ClusterIds,
    restore: Option<RestoreSource>,
}

/// Where a start gets its data.
enum RestoreSource {
    /// The directory at `--backup-url` whose name contains this text.
    Directory(String),
    /// A snapshot file, or another cluster's backup.
    Elsewhere,
}

impl Search {
    fn of(settings: &Settings) -> Search {
        let location = backup_location(settings).clone();
        let restore = settings.restore.as_ref().map(|restore| {
            // The same place may have two URLs, but the name of a directory is unique.
            if restore.location == location || !restore.cluster.is_empty() {
                RestoreSource::Directory(restore.cluster.to_lowercase())
            } else {
                RestoreSource::Elsewhere
            }
        });
        Search { location, cluster_ids: ClusterIds::of(&settings.founding.cluster), restore }
    }

    /// Searches on another thread, until that succeeds or the receiver is dropped.
    fn start(self) -> Result<oneshot::Receiver<Vec<DirectoryName>>, MemberError> {
        let (mut sender, receiver) = oneshot::channel();
        let work = async move || {
            let directories = tokio::select! {
                directories = self.run_with_retries() => directories,
                () = sender.closed() => return,
            };
            // The member may have stopped.
            let _ = sender.send(directories);
        };
        System::start("backup-check", work)
            .map_err(|error| MemberError::Start(std::io::Error::other(error)))?;
        Ok(receiver)
    }

    async fn run_with_retries(&self) -> Vec<DirectoryName> {
        let mut is_logged = false;
        loop {
            match self.run().await {
                Ok(directories) => return directories,
                Err(error) if !is_logged => {
                    tracing::warn!(url = %self.location, %error, "cannot list --backup-url; retrying");
                    is_logged = true;
                }
                Err(_) => {}
            }
            sleep(LISTING_RETRY).await;
        }
    }

    async fn run(&self) -> Result<Vec<DirectoryName>, Error> {
        let client = Client::new(self.location.open()?, Arc::new(System));
        let client =
            client.on_retry(|error| tracing::warn!(%error, "cannot list --backup-url; retrying"));
        let own = self.cluster_ids.select(DirectoryName::list(&client).await?);
        let Some(source) = &self.restore else { return Ok(own) };
        // Flags for a restore can be left over only if the cluster's newest backup is that of a
        // restored cluster. A restore of that very backup loses nothing by mistake.
        let newest = DirectoryName::written_last(&client, &own).await?;
        let is_hidden = |directory: &DirectoryName| {
            let is_source = matches!(source, RestoreSource::Directory(part) if directory.to_string().contains(part));
            self.cluster_ids.is_restored(directory.cluster) && !is_source
        };
        Ok(Vec::from_iter(newest.filter(is_hidden)))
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

    /// Whether a restore has changed this ID, which must be one of this cluster's.
    fn is_restored(&self, cluster: u64) -> bool {
        !self.0.contains(&cluster)
    }

    fn select(&self, mut directories: Vec<DirectoryName>) -> Vec<DirectoryName> {
        directories.retain(|directory| self.contains(directory.cluster));
        directories
    }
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
