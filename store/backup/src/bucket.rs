//! One cluster's directory in an object store. Names are relative to it.

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use synod_core::Wire;

use crate::envelope::{self, Compression, Envelope, Links, OBJECT_BYTES_MAX};
use crate::names::{HEAD, Head, Object};
use crate::{Error, Key, Location};

/// The backup of one cluster.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    root: Path,
    /// The same directory, for a file URL.
    local: Option<PathBuf>,
    /// The directory's name: the cluster ID and the backup ID.
    pub cluster: String,
    pub(crate) key: Option<Key>,
}

impl Bucket {
    pub(crate) fn new(
        store: Arc<dyn ObjectStore>,
        location: &Location,
        cluster: &str,
        key: Option<Key>,
    ) -> Bucket {
        let (root, local) =
            (location.prefix.clone().join(cluster), location.directory().map(|it| it.join(cluster)));
        Bucket { store, root, local, cluster: cluster.to_owned(), key }
    }

    /// The backups of all clusters at a URL.
    ///
    /// # Errors
    /// If the URL cannot be listed.
    pub async fn all(location: &Location, key: Option<&Key>) -> Result<Vec<Bucket>, Error> {
        let store = location.client()?;
        let mut directories = store.list_with_delimiter(Some(&location.prefix)).await?.common_prefixes;
        directories.sort();
        let is_id = |id: &str| id.len() == 16 && u64::from_str_radix(id, 16).is_ok();
        let names = directories.iter().filter_map(Path::filename);
        let names = names.filter(|name| name.split_once('-').is_some_and(|(a, b)| is_id(a) && is_id(b)));
        Ok(names.map(|name| Bucket::new(store.clone(), location, name, key.cloned())).collect())
    }

    fn path(&self, name: &str) -> Path {
        self.root.parts().chain(Path::from(name).parts()).collect()
    }

    fn name_of(&self, path: &Path) -> String {
        path.prefix_match(&self.root).into_iter().flatten().collect::<Path>().into()
    }

    /// The name relative to the URL, as messages show it.
    pub(crate) fn full_name(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster)
    }

    pub(crate) fn seal(&self, name: &str, links: Links, body: &[u8], level: Compression) -> Bytes {
        envelope::seal(&self.full_name(name), links, body, self.key.as_ref().filter(|_| name != HEAD), level)
    }

    pub(crate) async fn put(&self, name: &str, sealed: Bytes) -> Result<(), Error> {
        if let Some(directory) = &self.local {
            // Values and password hashes are for the owner alone, as in the data directory.
            let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
            created.map_err(|why| Error::Bucket(format!("cannot create {}: {why}", directory.display())))?;
        }
        self.store.put(&self.path(name), sealed.into()).await?;
        Ok(())
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Envelope, Error> {
        let found = match self.store.get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => return Err(Error::Missing(self.full_name(name))),
            found => found?,
        };
        if !(1..=OBJECT_BYTES_MAX).contains(&found.meta.size) {
            return Err(Error::damaged(&self.full_name(name), format!("it has {} bytes", found.meta.size)));
        }
        Envelope::parse(self.full_name(name), found.bytes().await?)
    }

    pub(crate) async fn body(&self, name: String) -> Result<Bytes, Error> {
        self.get(&name).await?.open(self.key.as_ref())
    }

    pub(crate) async fn head(&self) -> Result<(Head, Links), Error> {
        let envelope = self.get(HEAD).await?;
        let head = Head::decode_all(envelope.open(None)?);
        Ok((head.map_err(|why| Error::damaged(&self.full_name(HEAD), why))?, envelope.links()))
    }

    /// The names and sizes of everything below a directory, in any order.
    pub(crate) fn list(&self, directory: &str) -> impl Stream<Item = Result<(String, u64), Error>> + use<'_> {
        let listing = self.store.list(Some(&self.path(directory)));
        listing.map_ok(|meta| (self.name_of(&meta.location), meta.size)).err_into()
    }

    pub(crate) async fn names(&self, directory: &str) -> Result<Vec<String>, Error> {
        self.list(directory).map_ok(|(name, _)| name).try_collect().await
    }

    /// The bases or changes below a directory, oldest first.
    pub(crate) async fn objects(&self, directory: &str) -> Result<Vec<Object>, Error> {
        let mut objects: Vec<_> =
            self.names(directory).await?.iter().filter_map(|it| Object::parse(it)).collect();
        objects.sort_unstable();
        Ok(objects)
    }

    pub(crate) async fn directories(&self, parent: &str) -> Result<Vec<String>, Error> {
        let listing = self.store.list_with_delimiter(Some(&self.path(parent))).await?;
        Ok(listing.common_prefixes.iter().map(|path| self.name_of(path)).collect())
    }

    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), Error> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut outcomes = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
