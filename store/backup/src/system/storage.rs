//! [`Storage`] on the `object_store` crate.

use std::fs::{DirBuilder, File};
use std::future::ready;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{
    GetOptions, GetRange, GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt,
    ObjectStoreScheme as Scheme,
};

use super::location::Location;
use super::provider;
use crate::envelope::OBJECT_BYTES_MAX;
use crate::host::{Download, Entry, OBJECT_AT_URL, PAGE_ENTRIES, Response, Storage};
use crate::{Error, Timestamp};

struct Provider {
    store: Box<dyn ObjectStore>,
    location: Location,
}

impl Location {
    /// The object store at this URL. Sends no request.
    ///
    /// # Errors
    /// If the provider's variables are invalid.
    pub fn open(&self) -> Result<Arc<dyn Storage>, Error> {
        Ok(Arc::new(Provider { store: provider::client(self)?, location: self.clone() }))
    }

    /// The provider's client, without time limits or retries, and the URL's path in the bucket.
    ///
    /// # Errors
    /// If the provider's variables are invalid.
    pub fn bare_client(&self) -> Result<(Box<dyn ObjectStore>, Path), Error> {
        Ok((provider::client(self)?, self.prefix.clone()))
    }
}

impl Provider {
    /// The provider's path for a name that is relative to the backup URL.
    fn path(&self, name: &str) -> Path {
        let name = Path::parse(name).unwrap_or_else(|_| Path::from(name));
        self.location.prefix.parts().chain(name.parts()).collect()
    }

    /// The inverse of [`Provider::path`].
    fn name(&self, path: &Path) -> String {
        path.prefix_match(&self.location.prefix).into_iter().flatten().collect::<Path>().into()
    }

    fn entry(&self, meta: &ObjectMeta) -> Entry {
        let modified = Timestamp(meta.last_modified.timestamp_millis().try_into().unwrap_or(0));
        Entry { name: self.name(&meta.location), bytes: meta.size, modified }
    }

    /// Appends the objects whose names follow `after` to `page`, in order, until the page is full.
    /// It lists one directory at a time: file systems have no order, and WebDAV servers may refuse
    /// to list a tree.
    async fn walk(&self, directory: &str, after: &str, page: &mut Vec<Entry>) -> Result<(), Error> {
        let listing = self.store.list_with_delimiter(Some(&self.path(directory))).await?;
        let files = listing
            .objects
            .iter()
            .map(|meta| self.entry(meta))
            .map(|entry| (entry.name.clone(), Some(entry)));
        let directories = listing.common_prefixes.iter().map(|path| (self.name(path) + "/", None));
        let mut children: Vec<_> =
            files.chain(directories).filter(|(name, _)| name.starts_with(directory)).collect();
        children.sort_by(|a, b| a.0.cmp(&b.0));
        for (name, file) in children {
            match file {
                Some(entry) if *name > *after => page.push(entry),
                Some(_) => {}
                // Everything in this subdirectory precedes `after`.
                None if *name < *after && !after.starts_with(&name) => {}
                None if page.len() >= PAGE_ENTRIES => break,
                None => {
                    Box::pin(self.walk(&name, after, page)).await?;
                    if page.len() >= PAGE_ENTRIES {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Creates a directory and its missing parents. They get mode 0700, as the data directory does,
/// because a backup holds values and password hashes.
fn create_durably(directory: &std::path::Path) -> io::Result<()> {
    let missing = directory.ancestors().take_while(|path| !path.is_dir()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // A new directory's name is stored in its parent. Without these syncs, a power failure could
    // remove the directory with all objects that were reported as uploaded.
    for parent in directory.ancestors().skip(1).take(missing) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

fn or_missing<T>(name: &str, outcome: object_store::Result<T>) -> Result<T, Error> {
    match outcome {
        Err(object_store::Error::NotFound { .. }) => Err(Error::Missing(name.to_owned())),
        outcome => Ok(outcome?),
    }
}

impl Storage for Provider {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Response<'a, ()> {
        Box::pin(async move {
            if let Some(root) = self.location.local_path() {
                let directory = root.join(name.split_once('/').map_or("", |(cluster, _)| cluster));
                let create = move || {
                    create_durably(&directory).map_err(|why| {
                        Error::Bucket(format!("cannot create {}: {why}", directory.display()))
                    })
                };
                // A network file system may hang, which must not block the runtime's thread.
                tokio::task::spawn_blocking(create).await.map_err(|_| Error::Panicked)??;
            }
            self.store.put(&self.path(name), bytes.into()).await?;
            Ok(())
        })
    }

    fn get<'a>(&'a self, name: &'a str, offset: u64) -> Response<'a, Download> {
        Box::pin(async move {
            let options =
                GetOptions::new().with_range((offset > 0).then_some(GetRange::Offset(offset)));
            let found = or_missing(name, self.store.get_opts(&self.path(name), options).await)?;
            if name != OBJECT_AT_URL && !(1..=OBJECT_BYTES_MAX).contains(&found.meta.size) {
                return Err(Error::damaged(name, format!("it has {} bytes", found.meta.size)));
            }
            Ok(match found.payload {
                // A local file is read at once, because its stream changes threads for every 8 KiB.
                GetResultPayload::File(..) => {
                    stream::once(ready(Ok(found.bytes().await?))).boxed_local()
                }
                GetResultPayload::Stream(chunks) => chunks.err_into().boxed_local(),
            })
        })
    }

    fn size<'a>(&'a self, name: &'a str) -> Response<'a, u64> {
        Box::pin(async move { Ok(or_missing(name, self.store.head(&self.path(name)).await)?.size) })
    }

    fn list<'a>(&'a self, directory: &'a str, after: &'a str) -> Response<'a, Vec<Entry>> {
        Box::pin(async move {
            let mut page = Vec::new();
            if matches!(self.location.scheme, Scheme::Local | Scheme::Http) {
                return self.walk(directory, after, &mut page).await.map(|()| page);
            }
            let listing = if after.is_empty() {
                self.store.list(Some(&self.path(directory)))
            } else {
                self.store.list_with_offset(Some(&self.path(directory)), &self.path(after))
            };
            // Some servers ignore the offset.
            let is_wanted =
                |entry: &Entry| ready(*entry.name > *after && entry.name.starts_with(directory));
            page = listing
                .map_ok(|meta| self.entry(&meta))
                .try_filter(is_wanted)
                .take(PAGE_ENTRIES)
                .try_collect()
                .await?;
            // The next page starts after this page's last name, so it would skip objects of an
            // unordered listing.
            if page.len() == PAGE_ENTRIES && !page.is_sorted_by_key(|entry| &entry.name) {
                return Err(Error::Bucket(
                    "the bucket does not list names in order, which a backup needs".to_owned(),
                ));
            }
            page.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(page)
        })
    }

    fn directories(&self) -> Response<'_, Vec<String>> {
        Box::pin(async move {
            let listing = self.store.list_with_delimiter(Some(&self.location.prefix)).await?;
            Ok(listing.common_prefixes.iter().map(|path| self.name(path)).collect())
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Response<'a, ()> {
        Box::pin(async move {
            let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
            let mut outcomes = self.store.delete_stream(stream::iter(paths).boxed());
            while let Some(outcome) = outcomes.next().await {
                match outcome {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(())
        })
    }
}
