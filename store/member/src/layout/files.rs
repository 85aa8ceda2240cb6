//! File system operations of a data directory. Those that change it are durable when they return.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use crate::error::DataDirError;

/// Creates the data directory if it is missing.
pub(crate) fn create_data_dir(data_dir: &Path) -> Result<(), DataDirError> {
    match fs::metadata(data_dir) {
        Ok(found) if !found.is_dir() => Err(DataDirError::Mismatch(format!(
            "--data-dir={}: not a directory",
            data_dir.display()
        ))),
        Ok(found) => {
            let mode = found.permissions().mode() & 0o7777;
            // As in `RealDisk::open`, the group of a directory with the setgid bit is trusted.
            let unwanted = if mode & 0o2000 == 0 { 0o022 } else { 0o002 };
            if mode & unwanted != 0 {
                tracing::warn!(
                    folder = %data_dir.display(),
                    mode = format!("{mode:o}"),
                    "other users can write to the data directory: it should have mode 700"
                );
            }
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_with_ancestors(data_dir, "creating the data directory")
        }
        Err(error) => Err(failed("inspecting the data directory", data_dir)(error)),
    }
}

/// Converts the error of an operation on a path.
pub(super) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    move |source| DataDirError::Io { path: path.to_owned(), action, source }
}

/// Returns whether two paths name the same place, also through symbolic links.
pub(super) fn is_same(one: &Path, other: &Path) -> bool {
    if one == other {
        return true;
    }
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// The names in a directory that start with one of the prefixes, sorted. A missing directory counts
/// as empty.
pub(super) fn names(dir: &Path, prefixes: &[&str]) -> Result<Vec<String>, DataDirError> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries
            .and_then(Iterator::collect::<io::Result<Vec<_>>>)
            .map_err(failed("listing", dir))?,
    };
    let mut names: Vec<_> =
        entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    names.sort();
    Ok(names)
}

/// Makes the name of a file durable.
pub(super) fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    let parent =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent).and_then(|dir| dir.sync_all()).map_err(failed("syncing", parent))
}

/// Creates a private directory durably, unless it exists.
pub(super) fn create_dir(dir: &Path) -> Result<(), DataDirError> {
    if dir.is_dir() {
        return Ok(());
    }
    create_with_ancestors(dir, "creating")
}

/// Creates a private directory and its missing ancestors. Each new name is synced, or a power
/// failure could remove it with all that is below it.
fn create_with_ancestors(dir: &Path, action: &'static str) -> Result<(), DataDirError> {
    let missing: Vec<&Path> =
        dir.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed(action, dir))?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Renames durably.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), DataDirError> {
    fs::rename(from, to).map_err(failed("renaming", from))?;
    sync_parent(to)?;
    sync_parent(from)
}
