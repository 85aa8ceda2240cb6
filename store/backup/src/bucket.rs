//! One cluster's directory in an object store. Names are relative to it.

use bytes::Bytes;
use synod_core::{Index, Wire};

use crate::envelope::{self, Compression, Envelope, Links, Metadata};
use crate::host::{Entry, PAGE_ENTRIES};
use crate::names::{self, BASES, CHANGES, HEAD, Head, Object};
use crate::{Client, Error, Key, Progress, QUIET, Timestamp};

/// Objects of one cluster's backup that a command reads: three months of uninterrupted writes.
pub(crate) const OBJECTS_MAX: usize = 20_000_000;

/// The backup of one cluster.
#[derive(Clone)]
pub struct Bucket {
    pub(crate) client: Client,
    /// The directory's name: the cluster ID and the backup ID.
    pub cluster: String,
    pub(crate) key: Option<Key>,
}

impl Bucket {
    /// The backups of all clusters at a URL whose names contain `wanted`: at least one.
    ///
    /// # Errors
    /// If the URL cannot be listed, or has no such backup.
    pub async fn all(
        client: &Client,
        key: Option<&Key>,
        wanted: &str,
    ) -> Result<Vec<Bucket>, Error> {
        let mut names = client.directories().await?;
        let is_id = |id: &str| id.len() == 16 && u64::from_str_radix(id, 16).is_ok();
        names.retain(|name| name.split_once('-').is_some_and(|(a, b)| is_id(a) && is_id(b)));
        names.sort();
        let found = names.join(", ");
        names.retain(|name| name.contains(&wanted.trim().to_lowercase()));
        if names.is_empty() {
            return Err(Error::Other(match found.is_empty() {
                true => {
                    "no backup at this URL: expected the same URL as the members' --backup-url, without a cluster's directory".to_owned()
                }
                false => format!("no cluster {wanted}: the URL has only {found}"),
            }));
        }
        Ok(names
            .into_iter()
            .map(|cluster| Bucket { client: client.clone(), cluster, key: key.cloned() })
            .collect())
    }

    /// The only one of these backups.
    ///
    /// # Errors
    /// If there are several, of which the user must choose one with `flag`.
    pub fn only(buckets: Vec<Bucket>, flag: &str) -> Result<Bucket, Error> {
        <[Bucket; 1]>::try_from(buckets).map(|[only]| only).map_err(|all| {
            let names = all.iter().map(|it| it.cluster.as_str()).collect::<Vec<_>>().join(", ");
            Error::Other(format!(
                "the URL holds several clusters: {names}; see `synod backup list`, and choose with {flag}"
            ))
        })
    }

    /// The name relative to the URL, as messages show it.
    pub(crate) fn full_name(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster)
    }

    pub(crate) fn seal(
        &self,
        name: &str,
        metadata: &Metadata,
        body: &[u8],
        level: Compression,
    ) -> Bytes {
        envelope::seal(&self.full_name(name), metadata, body, self.key.as_ref(), level)
    }

    /// Returns the object's size.
    pub(crate) async fn put(&self, name: &str, sealed: &Bytes) -> Result<u64, Error> {
        self.client.put(&self.full_name(name), sealed).await?;
        Ok(sealed.len() as u64)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Envelope, Error> {
        let name = self.full_name(name);
        let bytes = self.client.get(&name).await?;
        Envelope::parse(name, bytes)
    }

    pub(crate) async fn body(&self, name: String) -> Result<Bytes, Error> {
        self.get(&name).await?.open(self.key.as_ref())
    }

    pub(crate) async fn head(&self) -> Result<(Head, Links), Error> {
        let envelope = self.get(HEAD).await?;
        let head = Head::decode_all(envelope.open(None)?);
        Ok((
            head.map_err(|why| Error::damaged(&self.full_name(HEAD), why))?,
            envelope.metadata.links,
        ))
    }

    /// Compares the size of an object in a listing with the one that was uploaded, if that is
    /// known.
    pub(crate) fn check_size(
        &self,
        name: &str,
        found: Option<u64>,
        uploaded: Option<u64>,
    ) -> Result<u64, Error> {
        match found {
            None => Err(Error::Missing(self.full_name(name))),
            Some(bytes) if uploaded.map_or(bytes >= envelope::EMPTY_BYTES, |it| it == bytes) => {
                Ok(bytes)
            }
            Some(bytes) => {
                Err(Error::damaged(&self.full_name(name), format!("it has {bytes} bytes")))
            }
        }
    }

    /// One page of the objects below a directory. An empty `after` is its start.
    pub(crate) async fn page(&self, directory: &str, after: &str) -> Result<Vec<Entry>, Error> {
        let after = if after.is_empty() { String::new() } else { self.full_name(after) };
        let mut page = self.client.list(&self.full_name(directory), &after).await?;
        page.iter_mut().for_each(|entry| drop(entry.name.drain(..=self.cluster.len())));
        Ok(page)
    }

    async fn between(
        &self,
        directory: &str,
        after: &str,
        before: Option<&str>,
        progress: Progress<'_>,
    ) -> Result<Vec<Entry>, Error> {
        let mut entries: Vec<Entry> = Vec::new();
        loop {
            let mut page =
                self.page(directory, entries.last().map_or(after, |last| &last.name)).await?;
            page.retain(|entry| before.is_none_or(|end| *entry.name < *end));
            let is_last = page.len() < PAGE_ENTRIES;
            entries.append(&mut page);
            if is_last {
                return Ok(entries);
            }
            if entries.len() > OBJECTS_MAX {
                return Err(Error::Other(format!(
                    "more than {OBJECTS_MAX} objects; lower --backup-retention"
                )));
            }
            progress("listing objects", entries.len() as u64, 0);
        }
    }

    /// Everything below a directory.
    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<Entry>, Error> {
        self.between(directory, "", None, QUIET).await
    }

    /// The changes that end from one index up to another, or up to the newest.
    pub(crate) async fn changes(
        &self,
        from: Index,
        to: Option<Index>,
        progress: Progress<'_>,
    ) -> Result<Vec<Entry>, Error> {
        let before = to.map(|it| names::by_index(Index(it.0.saturating_add(1))));
        self.between(CHANGES, &names::by_index(from), before.as_deref(), progress).await
    }

    /// The changes of format 1 that end at or after a time.
    pub(crate) async fn grouped_changes(
        &self,
        from: Timestamp,
        progress: Progress<'_>,
    ) -> Result<Vec<Entry>, Error> {
        self.between(
            CHANGES,
            &names::before_group(from),
            Some(&names::by_index(Index::ZERO)),
            progress,
        )
        .await
    }

    /// The bases and the retention's horizons, both oldest first.
    pub(crate) async fn bases(&self) -> Result<(Vec<Object>, Vec<Index>), Error> {
        let entries = self.list(BASES).await?;
        Ok((
            objects(&entries),
            entries.iter().filter_map(|it| names::parse_horizon(&it.name)).collect(),
        ))
    }

    pub(crate) async fn delete(&self, names: impl Iterator<Item = String>) -> Result<(), Error> {
        let names: Vec<_> = names.map(|name| self.full_name(&name)).collect();
        // Some providers need a request for each object, and the whole call has one time limit.
        for names in names.chunks(250) {
            self.client.delete(names).await?;
        }
        Ok(())
    }
}

/// The objects of a backup among these entries, oldest first.
pub(crate) fn objects(entries: &[Entry]) -> Vec<Object> {
    let mut objects: Vec<_> = entries.iter().filter_map(|it| Object::parse(&it.name)).collect();
    objects.sort_unstable();
    objects
}

/// The size of an object in a listing.
pub(crate) fn size_in(entries: &[Entry], name: &str) -> Option<u64> {
    entries.binary_search_by(|it| it.name.as_str().cmp(name)).ok().map(|place| entries[place].bytes)
}
