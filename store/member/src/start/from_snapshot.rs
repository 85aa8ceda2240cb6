//! Reads the snapshot file that `--restore-url` names, of Synod or of etcd.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use synod_backup::host::OBJECT_AT_URL;
use synod_backup::{Client, Error};
use synod_kv::Store;
use synod_kv::values::Files;

use crate::config::RestoreOptions;
use crate::restore::{Hash, Image, ImageError};

/// The copy of a remote file in the data directory. The name is fixed, so that the next attempt
/// overwrites what a crash has left.
const DOWNLOAD: &str = "downloaded-snapshot.db";

/// Returns the file's store, which must have the `digest` if there is one.
pub(super) async fn read(
    client: &Client,
    options: &RestoreOptions,
    data_dir: &Path,
    digest: Option<u64>,
) -> Result<Store, Error> {
    if let Some(flag) = options.backup_only_flag {
        return Err(Error::Other(format!(
            "this is a snapshot file, and --{flag} is only for a continuous backup"
        )));
    }
    let image = match options.location.local_path() {
        Some(path) => Image::open(&path, Hash::Checked).map_err(unusable)?,
        None => {
            let path = data_dir.join(DOWNLOAD);
            let image = download(client, &path).await;
            // The image keeps the file open.
            let _ = fs::remove_file(&path);
            image?
        }
    };
    let (store, _) = image.read_into(Files::scratch(data_dir)).map_err(unusable)?;
    if digest.is_some_and(|digest| digest != store.digest()) {
        let why = "another member has restored a different snapshot; all need the same file. If the other \
                   member has the wrong one, correct it and delete that member's data";
        return Err(Error::Other(why.to_owned()));
    }
    Ok(store)
}

async fn download(client: &Client, path: &Path) -> Result<Image, Error> {
    let failed = |why: io::Error| Error::Other(format!("cannot write {}: {why}", path.display()));
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let file = file.map_err(failed)?;
    let write = |offset, chunk: &[u8]| file.write_all_at(chunk, offset).map_err(failed);
    client.download(OBJECT_AT_URL, write).await?;
    Image::open(path, Hash::Checked).map_err(unusable)
}

fn unusable(error: ImageError) -> Error {
    Error::Other(error.to_string())
}
