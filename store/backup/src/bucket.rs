//! One cluster's directory in an object store. Names are relative to it.

use bytes::Bytes;
use synod_core::{Index, Wire};

use crate::envelope::{self, Compression, Envelope, Links, Metadata};
use crate::host::{Entry, PAGE_ENTRIES};
use crate::names::{self, BASES, CHANGES, Format1Head, HEAD, Object};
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

/// The contents of the directory of bases.
pub(crate) struct BaseListing {
    /// The bases, oldest first. Their parts were not checked.
    pub(crate) bases: Vec<Object>,
    /// The retention's horizons, oldest first: log indexes before which objects have expired. Only
    /// the last one counts.
    pub(crate) horizons: Vec<Index>,
}

impl Bucket {
    /// The backups at the client's URL whose directory names contain `wanted`. The result is never
    /// empty.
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
        if names.is_empty() {
            return Err(Error::Other(
                "no backup at this URL: expected the same URL as the members' --backup-url, without a cluster's directory".to_owned(),
            ));
        }
        let found = names.join(", ");
        names.retain(|name| name.contains(&wanted.trim().to_lowercase()));
        if names.is_empty() {
            return Err(Error::Other(format!("no cluster {wanted}: the URL has only {found}")));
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
            let names: Vec<_> = all.iter().map(|bucket| bucket.cluster.as_str()).collect();
            let names = names.join(", ");
            Error::Other(format!(
                "the URL holds several clusters: {names}; see `synod backup list`, and choose with {flag}"
            ))
        })
    }

    /// The name relative to the URL, as messages show it.
    pub(crate) fn full_name(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster)
    }

    /// Returns the bytes to upload under `name`, encrypted if the backup has a key.
    pub(crate) fn seal(
        &self,
        name: &str,
        metadata: &Metadata,
        body: &[u8],
        level: Compression,
    ) -> Bytes {
        envelope::seal(&self.full_name(name), metadata, body, self.key.as_ref(), level)
    }

    /// Uploads a sealed object, and returns its size.
    pub(crate) async fn put(&self, name: &str, sealed: &Bytes) -> Result<u64, Error> {
        self.client.put(&self.full_name(name), sealed).await?;
        Ok(sealed.len() as u64)
    }

    /// Downloads an object and verifies its checksum, which needs no key.
    pub(crate) async fn get(&self, name: &str) -> Result<Envelope, Error> {
        let name = self.full_name(name);
        let bytes = self.client.get(&name).await?;
        Envelope::parse(name, bytes)
    }

    /// Downloads an object, and returns its decrypted and decompressed body.
    pub(crate) async fn body(&self, name: String) -> Result<Bytes, Error> {
        self.get(&name).await?.open(self.key.as_ref())
    }

    /// Reads the object `head`, which only a backup that began in format 1 has.
    pub(crate) async fn head(&self) -> Result<(Format1Head, Links), Error> {
        let envelope = self.get(HEAD).await?;
        let head = Format1Head::decode_all(envelope.open(None)?);
        let head = head.map_err(|why| Error::damaged(&self.full_name(HEAD), why))?;
        Ok((head, envelope.metadata.links))
    }

    /// Checks and returns `found`, the size of an object in a listing; `None` means that the object
    /// is missing. If the `uploaded` size is unknown, only a size that is too small for any object
    /// counts as damage.
    pub(crate) fn check_size(
        &self,
        name: &str,
        found: Option<u64>,
        uploaded: Option<u64>,
    ) -> Result<u64, Error> {
        let Some(bytes) = found else { return Err(Error::Missing(self.full_name(name))) };
        let is_plausible = match uploaded {
            Some(uploaded) => bytes == uploaded,
            None => bytes >= envelope::EMPTY_BYTES,
        };
        if !is_plausible {
            return Err(Error::damaged(&self.full_name(name), format!("it has {bytes} bytes")));
        }
        Ok(bytes)
    }

    /// One page of the objects below a directory whose names follow `after`. An empty `after` gives
    /// the first page.
    pub(crate) async fn page(&self, directory: &str, after: &str) -> Result<Vec<Entry>, Error> {
        let after = if after.is_empty() { String::new() } else { self.full_name(after) };
        let mut page = self.client.list(&self.full_name(directory), &after).await?;
        for entry in &mut page {
            // Strips the cluster's directory and the slash after it.
            entry.name.drain(..=self.cluster.len());
        }
        Ok(page)
    }

    /// Lists the objects below a directory whose names are strictly between `after` and `before`.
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

    /// Lists the changes and markers that end at an index in `from..=to`. `None` sets no upper
    /// bound.
    pub(crate) async fn changes(
        &self,
        from: Index,
        to: Option<Index>,
        progress: Progress<'_>,
    ) -> Result<Vec<Entry>, Error> {
        let before = to.map(|Index(to)| names::by_index(Index(to.saturating_add(1))));
        self.between(CHANGES, &names::by_index(from), before.as_deref(), progress).await
    }

    /// Lists the changes of format 1, which are grouped by their end time, from the group of the
    /// time `from` on.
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

    /// Lists the bases and the retention's horizons.
    pub(crate) async fn bases(&self) -> Result<BaseListing, Error> {
        let entries = self.list(BASES).await?;
        let horizons = entries.iter().filter_map(|entry| names::parse_horizon(&entry.name));
        Ok(BaseListing { bases: objects(&entries), horizons: horizons.collect() })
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
    let mut objects: Vec<_> =
        entries.iter().filter_map(|entry| Object::parse(&entry.name)).collect();
    objects.sort_unstable();
    objects
}

/// The size of an object in a listing, which must be sorted by name.
pub(crate) fn size_in(entries: &[Entry], name: &str) -> Option<u64> {
    let place = entries.binary_search_by(|entry| entry.name.as_str().cmp(name)).ok()?;
    Some(entries[place].bytes)
}
