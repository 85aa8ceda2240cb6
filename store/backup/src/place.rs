//! Checks that a `file://` URL still leads to the place with the backup.
//!
//! If the share is not mounted, or another member has a local directory under the same path,
//! uploads succeed, and the real backup stops. So the first leader leaves an empty *identity file*
//! at the URL, and records that in the cluster. From then on, no leader uploads without that file.

use bytes::Bytes;

use crate::host::Source;
use crate::ledger::BackupLedger;
use crate::{Backup, Client, Error};

/// Creates the identity file, unless the cluster has done that at this URL before.
pub(crate) async fn mark(
    backup: &Backup,
    client: &Client,
    source: &impl Source,
) -> Result<(), Error> {
    let url = &backup.options.url;
    if !is_directory(backup) || source.read(|store| BackupLedger::of(store).is_marked(url)) {
        return Ok(());
    }
    client.put(&identity_file(source), &Bytes::new()).await?;
    source.commit(BackupLedger::set_marked_op(url)).await
}

/// Fails if the identity file is missing.
pub(crate) async fn check(
    backup: &Backup,
    client: &Client,
    source: &impl Source,
) -> Result<(), Error> {
    if !is_directory(backup) {
        return Ok(());
    }
    let name = identity_file(source);
    match client.size(&name).await {
        Err(Error::Missing(_)) => Err(Error::Other(format!(
            "{} has no file {name}, so it is not the directory with the backup: mount it, on all \
             members. If you have emptied it on purpose, create that file again, empty",
            backup.options.url
        ))),
        outcome => outcome.map(drop),
    }
}

fn is_directory(backup: &Backup) -> bool {
    backup.options.url.starts_with("file:")
}

fn identity_file(source: &impl Source) -> String {
    format!(".synod-{:016x}", source.cluster())
}
