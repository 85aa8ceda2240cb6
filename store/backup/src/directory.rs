//! The directories at a backup's URL. Each cluster that has uploaded there has one.

use std::fmt;

use crate::catalog::Scope;
use crate::{Bucket, Catalog, Client, Error, QUIET};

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

    /// The one of these directories that has the latest change, by the leaders' clocks.
    ///
    /// # Errors
    /// If a directory cannot be listed.
    pub async fn written_last(
        client: &Client,
        directories: &[DirectoryName],
    ) -> Result<Option<DirectoryName>, Error> {
        let mut times = Vec::new();
        for directory in directories {
            let bucket =
                Bucket { client: client.clone(), cluster: directory.to_string(), key: None };
            let catalog = Catalog::read_scope(&bucket, Scope::newest(0), QUIET).await?;
            let last = catalog.objects.iter().map(|object| object.to.time).max();
            times.extend(last.map(|time| (time, *directory)));
        }
        Ok(times.into_iter().max_by_key(|(time, _)| *time).map(|(_, directory)| directory))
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
