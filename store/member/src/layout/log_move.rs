//! Moves the log from `member/wal` to `--wal-dir`, which may be on another file system.
//!
//! All segments are copied before the first is removed. So after a crash one directory has a subset
//! of the other's segments, with the same bytes, and the move can continue. Anything else is two
//! different logs, and is refused.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use super::files::{create_dir, failed, is_same, names, rename, sync_parent};
use crate::error::DataDirError;

/// The names of the log's segments in a directory, without temporary files.
pub(crate) fn segments(dir: &Path) -> Result<Vec<String>, DataDirError> {
    let mut names = names(dir, &["log-"])?;
    names.retain(|name| !name.ends_with(".tmp"));
    Ok(names)
}

/// Moves all segments. The caller must hold the lock of the `member/` directory.
///
/// # Errors
/// If `to` holds another log, or the disk fails.
pub(crate) fn run(from: &Path, to: &Path) -> Result<(), DataDirError> {
    let moving = segments(from)?;
    if moving.is_empty() || is_same(from, to) {
        return Ok(());
    }
    let there = segments(to)?;
    let (common, missing): (Vec<_>, Vec<_>) = moving.iter().partition(|name| there.contains(name));
    // A crash while copying leaves a subset in `to`; a crash while removing leaves a subset in
    // `from`.
    let source_is_subset = missing.is_empty();
    let target_is_subset = common.len() == there.len();
    let mut is_one_log = source_is_subset || target_is_subset;
    for name in common {
        is_one_log &= are_equal(&from.join(name), &to.join(name))
            .map_err(failed("comparing", &to.join(name)))?;
    }
    if !is_one_log {
        return Err(DataDirError::Mismatch(format!(
            "{} and --wal-dir={} hold different logs: after a restore, empty --wal-dir",
            from.display(),
            to.display()
        )));
    }
    create_dir(to)?;
    for name in missing {
        let part = to.join(format!("{name}.tmp"));
        let copied = fs::copy(from.join(name), &part).and_then(|_| File::open(&part)?.sync_all());
        copied.map_err(failed("writing", &part))?;
        rename(&part, &to.join(name))?;
    }
    for path in moving.iter().map(|name| from.join(name)) {
        fs::remove_file(&path).map_err(failed("removing", &path))?;
        sync_parent(&path)?;
    }
    // The log makes a new reserve on its own volume.
    _ = fs::remove_file(from.join(synod_wal::RESERVE));
    tracing::info!(wal_dir = %to.display(), "moved the log");
    Ok(())
}

/// Compares two files byte for byte.
fn are_equal(one: &Path, other: &Path) -> io::Result<bool> {
    let mut one = BufReader::new(File::open(one)?);
    let mut other = BufReader::new(File::open(other)?);
    loop {
        let left = one.fill_buf()?;
        let right = other.fill_buf()?;
        let length = left.len().min(right.len());
        if length == 0 || left[..length] != right[..length] {
            return Ok(left.is_empty() && right.is_empty());
        }
        one.consume(length);
        other.consume(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Moves a log between directories with these segments, each a number and its content.
    fn moved(from: &[(u8, &str)], to: &[(u8, &str)]) -> Result<Vec<String>, DataDirError> {
        let dirs = [from, to].map(|files| {
            let dir = tempfile::tempdir().expect("a directory");
            for (number, content) in files {
                fs::write(dir.path().join(format!("log-{number}")), content).expect("written");
            }
            dir
        });
        run(dirs[0].path(), dirs[1].path())?;
        assert!(segments(dirs[0].path())?.is_empty());
        let read = |name: &String| fs::read_to_string(dirs[1].path().join(name)).expect("readable");
        Ok(segments(dirs[1].path())?.iter().map(read).collect())
    }

    /// A move continues from every state that a crash leaves, and never merges two logs.
    #[test]
    fn only_one_log_is_moved() {
        let all = [(1, "a"), (2, "b")];
        for (from, to) in
            [(&all[..], &all[..0]), (&all, &all[..1]), (&all, &all), (&all[1..], &all)]
        {
            assert_eq!(moved(from, to).expect("moved"), ["a", "b"]);
        }
        for other in [&[(1, "ab")][..], &[(1, "a"), (2, "c")], &[(2, "b"), (3, "c")], &[(7, "a")]] {
            assert!(
                moved(&all, other).expect_err("two logs").to_string().contains("different logs")
            );
        }
    }
}
