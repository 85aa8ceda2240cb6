//! Where the data is stored: `--data-dir`, `--wal-dir`, and the volume of a container image.
//!
//! A relative path, and so the default, would be in a container's own file system, which is deleted
//! with the container. So the image names its volume in a variable, and such paths go there.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::path::{Path, PathBuf};

use super::values::Values;
use crate::layout::has_member;

/// The variable in which an image names its volume.
const VOLUME_VARIABLE: &str = "SYNOD_VOLUME";
/// The default data directory in that volume. The image's own command and the chart use it too.
const IN_VOLUME: &str = "data";

/// The data directory. Without `--data-dir` it is `NAME.suffix`, or `data` in an image's volume.
#[must_use]
pub fn data_dir(values: &Values, suffix: &str) -> PathBuf {
    if let Some(given) = values.path("data-dir") {
        return place(&given, &given, has_member);
    }
    let default = |suffix| PathBuf::from(format!("{}.{suffix}", values.get("name")));
    // Data under the program's other name must not be left behind either.
    if ["etcd", "synod"].into_iter().any(|suffix| has_member(&default(suffix))) {
        return default(suffix);
    }
    place(&default(suffix), Path::new(IN_VOLUME), has_member)
}

/// The directory of the log; `None` if it is in the data directory.
pub(super) fn wal_dir(values: &Values) -> Option<PathBuf> {
    let given = values.path("wal-dir")?;
    let has_files = |path: &Path| path.read_dir().is_ok_and(|mut files| files.next().is_some());
    Some(place(&given, &given, has_files))
}

/// Chooses between `path` and `in_volume` below the image's volume. The place with data wins.
fn place(path: &Path, in_volume: &Path, has_data: impl Fn(&Path) -> bool) -> PathBuf {
    let volume = std::env::var_os(VOLUME_VARIABLE).filter(|volume| !volume.is_empty());
    let Some(volume) = volume.map(PathBuf::from) else { return path.to_owned() };
    let moved = volume.join(in_volume);
    if path.is_absolute() || has_data(path) || (!has_data(&moved) && is_mounted(path, &volume)) {
        return path.to_owned();
    }
    moved
}

/// Whether the user has mounted something for `path`, as compose files do at `/var/lib/etcd`. The
/// mounts above the image's volume, such as `/`, belong to the container.
fn is_mounted(path: &Path, volume: &Path) -> bool {
    let (Ok(directory), Ok(table)) = (std::env::current_dir(), std::fs::read("/proc/self/mounts"))
    else {
        return false;
    };
    let path = directory.join(path);
    let table = String::from_utf8_lossy(&table);
    let mut mounts = table.lines().filter_map(|line| line.split(' ').nth(1));
    mounts.any(|mount| {
        let mount = PathBuf::from(mount.replace("\\040", " "));
        path.starts_with(&mount) && (mount == volume || !volume.starts_with(&mount))
    })
}
