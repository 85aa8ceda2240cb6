//! The mount that holds a directory, and whether it has gone.

#![expect(clippy::disallowed_methods, reason = "the start and the snapshot thread use it")]

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Where a directory is stored. It names no device, because a new disk in place of the old one is
/// no reason to refuse a start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Volume {
    /// The mount point at or above the directory.
    pub(super) mount_point: PathBuf,
    /// The directory's path from the root of its file system.
    path_within: PathBuf,
}

impl Volume {
    /// The volume of a directory, or of its nearest ancestor that exists. `None` on a system
    /// without Linux's table of mounts.
    pub(super) fn of(directory: &Path) -> Option<Volume> {
        let existing = directory.ancestors().find_map(|path| path.canonicalize().ok())?;
        let table = std::fs::read("/proc/self/mountinfo").ok()?;
        Volume::in_table(&String::from_utf8_lossy(&table), &existing)
    }

    fn in_table(table: &str, directory: &Path) -> Option<Volume> {
        let volumes = table.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(3).map(unescape);
            let root = fields.next()?;
            let mount_point = fields.next()?;
            let rest = directory.strip_prefix(&mount_point).ok()?;
            Some(Volume { path_within: root.join(rest), mount_point })
        });
        // Of several mounts at one point, the last one hides the others.
        volumes.max_by_key(|volume| volume.mount_point.components().count())
    }

    /// Whether a missing mount would leave `directory` in another place. A sandbox that binds a
    /// directory of the root file system to its own path has no such mount.
    pub(super) fn can_be_absent(&self, directory: &Path) -> bool {
        self.mount_point.parent().is_some() && self.path_within != directory
    }

    /// Whether a directory that was on this volume is `now` on the file system below it.
    pub(super) fn is_absent(&self, now: &Volume) -> bool {
        if now.path_within == self.path_within {
            return false;
        }
        if now.mount_point != self.mount_point {
            return self.mount_point.starts_with(&now.mount_point);
        }
        // A container has its bind mount either way. It then shows the host's mount point, and not
        // the root of the volume.
        now.path_within.ends_with(self.path_within.strip_prefix("/").unwrap_or(&self.path_within))
    }
}

/// Reverses the octal escapes of the table of mounts.
fn unescape(field: &str) -> PathBuf {
    let spaced = field.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n");
    spaced.replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: &str = "/var/lib/my etcd/data";

    /// The directory's volume, if a mount with this root and this mount point lies above the root
    /// file system.
    fn volume(mount: &str) -> Volume {
        let table = format!("1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 {mount} rw - xfs /dev/b rw");
        Volume::in_table(&table, Path::new(DIRECTORY)).expect("the root holds everything")
    }

    /// A volume is absent only if the directory has fallen through to the file system below it.
    #[test]
    fn only_a_missing_mount_is_absent() {
        let unmounted = "/ /elsewhere";
        let mounted = r"/ /var/lib/my\040etcd";
        let bound_to_itself = r"/var/lib/my\040etcd /var/lib/my\040etcd";
        for (before, now, is_absent) in [
            (mounted, unmounted, true),
            (mounted, "/ /var", true),
            (mounted, bound_to_itself, true),
            (r"/srv/etcd /var/lib/my\040etcd", unmounted, true),
            (mounted, mounted, false),
            (mounted, r"/ /var/lib/my\040etcd/data", false),
            (bound_to_itself, unmounted, false),
            (r"/volumes/a /var/lib/my\040etcd", r"/volumes/b /var/lib/my\040etcd", false),
        ] {
            assert_eq!(volume(before).is_absent(&volume(now)), is_absent, "{before}, then {now}");
        }
        for (mount, can_be_absent) in
            [(mounted, true), (unmounted, false), (bound_to_itself, false)]
        {
            assert_eq!(volume(mount).can_be_absent(Path::new(DIRECTORY)), can_be_absent, "{mount}");
        }
    }
}
