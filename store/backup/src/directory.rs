//! The directories at a backup's URL. Each cluster that has uploaded there has one.

use std::fmt;

use synod_kv::Store;

use crate::ledger::BackupLedger;
use crate::{Client, Error};

/// The name of one cluster's directory. Names are never encrypted, so reading them needs no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryName {
    /// The cluster ID.
    pub cluster: u64,
    /// The backup ID: a random number that distinguishes clusters with the same cluster ID.
    backup: u64,
}

impl DirectoryName {
    /// The directories of all clusters at the client's URL.
    ///
    /// # Errors
    /// If the URL cannot be listed.
    pub async fn list(client: &Client) -> Result<Vec<DirectoryName>, Error> {
        let names = client.directories().await?;
        Ok(names.iter().filter_map(|name| DirectoryName::parse(name)).collect())
    }

    /// The directory to which the cluster with this ID and this state uploads. `None` until a
    /// leader has chosen one.
    #[must_use]
    pub fn of(cluster: u64, store: &Store) -> Option<DirectoryName> {
        Some(DirectoryName { cluster, backup: BackupLedger::of(store).id()? })
    }

    fn parse(text: &str) -> Option<DirectoryName> {
        let (cluster, backup) = text.split_once('-')?;
        let name = DirectoryName {
            cluster: u64::from_str_radix(cluster, 16).ok()?,
            backup: u64::from_str_radix(backup, 16).ok()?,
        };
        // The URL may hold unrelated directories, such as `2024-01`.
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for DirectoryName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}", self.cluster, self.backup)
    }
}
