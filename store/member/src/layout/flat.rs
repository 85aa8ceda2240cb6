//! The upgrade from the flat layout, in which `DATA/member` was the identity file and all other
//! files lay next to it.
//!
//! The identity file is first rewritten in the current format, which older releases refuse. Then
//! the files move into a staging directory one by one, the identity file last, and that directory
//! becomes `member/`. Every step is one durable rename, and the next start continues after a crash
//! at any of them. No data is copied.

use std::fs;
use std::path::{Path, PathBuf};

use synod_wal::RealDisk;

use super::files::{create_dir, is_same, names, rename};
use super::paths::{MEMBER, Paths, UPGRADING};
use crate::error::{DataDirError, MemberError};
use crate::identity_file::Membership;

/// The name prefixes of snapshots, and of snapshots that are being received.
const STATE: [&str; 2] = ["snapshot-", "incoming-"];
/// Other files, with their new names.
const OTHERS: [(&str, &str); 3] =
    [("applied", "applied"), ("etcd-member", "etcd"), ("lock", "lock")];

/// Whether the data directory has the flat layout, in which `member` is a regular file.
pub(super) fn is_flat(data_dir: &Path) -> bool {
    fs::symlink_metadata(data_dir.join(MEMBER)).is_ok_and(|found| found.is_file())
}

pub(super) fn paths(data_dir: &Path) -> Paths {
    Paths { identity: data_dir.join(MEMBER), state: data_dir.to_owned(), log: data_dir.to_owned() }
}

pub(super) fn upgrade(data_dir: &Path) -> Result<(), MemberError> {
    // An older release that still runs holds this lock.
    let _locked = RealDisk::open(data_dir)?;
    for (from, to) in prepare(data_dir)? {
        rename(&from, &to)?;
    }
    tracing::info!(data_dir = %data_dir.display(), "moved the member's files into member/");
    Ok(())
}

/// Shuts out older releases, creates the staging directory, and returns the renames that remain, in
/// order.
fn prepare(data_dir: &Path) -> Result<Vec<(PathBuf, PathBuf)>, DataDirError> {
    let old = paths(data_dir);
    let staged = Paths::within(data_dir.join(UPGRADING));
    if staged.identity.exists() {
        return Err(DataDirError::Mismatch(format!(
            "{} and {} each hold a member: an older release was started during an upgrade; keep \
             the second one, and move everything else out of the data directory",
            old.identity.display(),
            staged.state.display()
        )));
    }
    // Saving writes the current format, which older releases refuse.
    if let Some(membership) = Membership::read(&old)? {
        membership.save()?;
    }
    staged.create()?;
    create_dir(&staged.log)?;
    let mut renames = Vec::new();
    for (prefixes, to) in [(&["log-"][..], &staged.log), (&STATE, &staged.state)] {
        renames.extend(
            names(data_dir, prefixes)?.iter().map(|name| (data_dir.join(name), to.join(name))),
        );
    }
    let others = OTHERS.iter().map(|(from, to)| (data_dir.join(from), staged.state.join(to)));
    renames.extend(others.filter(|(from, _)| from.exists()));
    // Moving the identity file frees the name `member` for the directory.
    renames.push((old.identity.clone(), staged.identity));
    renames.push((staged.state, old.identity));
    Ok(renames)
}

/// Reports files of the flat layout that stayed behind when an operator replaced or deleted
/// `member`. With a wrong flag they may be a member's only data, so the message does not advise
/// deleting them.
pub(crate) fn warn_of_leftovers(data_dir: &Path, log_dir: &Path) {
    let prefixes: &[&str] =
        if is_same(data_dir, log_dir) { &["snapshot-0"] } else { &["log-0", "snapshot-0"] };
    let files = names(data_dir, prefixes).unwrap_or_default();
    if !files.is_empty() {
        let data_dir = data_dir.display();
        let files = files.join(", ");
        tracing::warn!(
            %data_dir,
            files,
            "ignoring files outside member/: an earlier member has left them, or --data-dir or \
             --wal-dir is wrong"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::{LayoutLock, has_member, settle};
    use super::*;

    const FILES: [(&str, &str); 5] = [
        ("log-0000000000000001", "member/wal/log-0000000000000001"),
        ("log-0000000000000002", "member/wal/log-0000000000000002"),
        ("snapshot-0000000000000009", "member/snapshot-0000000000000009"),
        ("applied", "member/applied"),
        ("pbft.key", "pbft.key"),
    ];

    fn flat_directory() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        let text = "synod-member 1\ncluster 5\nmember 7\nprotocol raft\nnumber 1\nfounder 7 http://h:1 a\n";
        let text = format!("{text}sum {:08x}\n", crc32c::crc32c(text.as_bytes()));
        fs::write(dir.path().join(MEMBER), text).expect("written");
        FILES.iter().for_each(|(name, _)| fs::write(dir.path().join(name), name).expect("written"));
        dir
    }

    /// After a crash at any step, an older release finds no identity that it accepts, and the next
    /// start has all files.
    #[test]
    fn an_upgrade_continues_after_a_crash_at_any_step() {
        let steps = prepare(flat_directory().path()).expect("prepared").len();
        assert_eq!(steps, 6);
        for done in 0..=steps {
            let dir = flat_directory();
            let dir = dir.path();
            for (from, to) in &prepare(dir).expect("prepared")[..done] {
                rename(from, to).expect("renamed");
            }
            let old = fs::read_to_string(dir.join(MEMBER)).unwrap_or_default();
            assert!(has_member(dir) && !old.starts_with("synod-member 1"), "after {done} steps");
            settle(dir, &LayoutLock::take(dir).expect("locked")).expect("upgraded");
            for (name, place) in FILES {
                assert_eq!(
                    fs::read_to_string(dir.join(place)).expect(place),
                    name,
                    "after {done} steps"
                );
            }
            assert_eq!(
                Membership::read(&Paths::of(dir)).expect("intact").expect("a member").cluster,
                5
            );
            assert_eq!(
                names(dir, &[""]).expect("listed"),
                [MEMBER, "pbft.key"],
                "after {done} steps"
            );
        }
    }

    #[test]
    fn a_member_directory_is_no_data_directory() {
        let (ours, etcds) = (flat_directory(), tempfile::tempdir().expect("a directory"));
        upgrade(ours.path()).expect("upgraded");
        fs::create_dir_all(etcds.path().join("member/snap")).expect("created");
        fs::write(etcds.path().join("member/snap/db"), "").expect("written");
        for dir in [ours.path().join(MEMBER), etcds.path().join(MEMBER)] {
            let error =
                settle(&dir, &LayoutLock::take(&dir).expect("locked")).expect_err("refused");
            assert!(error.to_string().contains("--data-dir must name"), "{error}");
        }
    }

    /// Nothing moves while an older release has the directory open.
    #[test]
    fn a_running_member_is_not_upgraded() {
        let dir = flat_directory();
        let _running = RealDisk::open(dir.path()).expect("locked");
        assert!(upgrade(dir.path()).expect_err("in use").to_string().contains("in use"));
        assert!(is_flat(dir.path()) && !dir.path().join(UPGRADING).exists());
    }
}
