//! Finds the histories in a directory: a store of Jepsen or Maelstrom, one of its runs, or a
//! directory of files.
//!
//! Both tools write `store/TEST/TIME/` with the history as `history.edn`, as `history.txt`, and
//! within `jepsen.log`; the first of these that exists is read, compressed (`.gz`) or not. The
//! links `latest` and `current` are skipped, because they point to other runs.

use std::path::{Path, PathBuf};

use anyhow::Context;

/// The file names of a run's history, in order of preference.
const HISTORIES: [&str; 3] = ["history.edn", "history.txt", "jepsen.log"];

/// The file extensions of other histories.
const ENDINGS: [&str; 7] = ["edn", "json", "jsonl", "ndjson", "log", "txt", "hist"];

/// The depth at which runs are found: `store/TEST/TIME`, and a directory around them.
const DEPTH_MAX: usize = 4;

/// The histories of a directory, each with a name for the report.
pub(super) fn histories(directory: &Path) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let mut found = Vec::new();
    runs(directory, DEPTH_MAX, &mut found)?;
    if found.is_empty() {
        found = entries(directory)?;
        found.retain(|path| {
            let ending = uncompressed(path)
                .extension()
                .map(|ending| ending.to_string_lossy().to_lowercase());
            path.is_file() && ending.is_some_and(|ending| ENDINGS.contains(&&*ending))
        });
    }
    let named = found.into_iter().map(|file| {
        let of_run = uncompressed(&file)
            .file_name()
            .is_some_and(|name| HISTORIES.iter().any(|known| *known == name));
        let shown = if of_run { file.parent().unwrap_or(&file) } else { &file };
        let inside = shown.strip_prefix(directory).unwrap_or(shown);
        let name = if inside.as_os_str().is_empty() {
            shown.file_name().unwrap_or_default()
        } else {
            inside.as_os_str()
        };
        let name = name.to_string_lossy().into_owned();
        (file, name)
    });
    Ok(named.collect())
}

/// The path without a final `.gz`.
fn uncompressed(path: &Path) -> PathBuf {
    let is_gzip = path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("gz"));
    if is_gzip { path.with_extension("") } else { path.to_path_buf() }
}

fn entries(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let cannot = || format!("cannot read {}", directory.display());
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(cannot)? {
        paths.push(entry.with_context(cannot)?.path());
    }
    paths.sort();
    Ok(paths)
}

fn runs(directory: &Path, depth: usize, found: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let mut candidates = HISTORIES
        .iter()
        .flat_map(|name| [directory.join(name), directory.join(format!("{name}.gz"))]);
    if let Some(history) = candidates.find(|path| path.is_file()) {
        found.push(history);
        return Ok(());
    }
    if depth == 0 {
        return Ok(());
    }
    for path in entries(directory)? {
        if path.is_dir() && !path.is_symlink() {
            runs(&path, depth - 1, found)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each run is found once, by its preferred file, and named by test and time.
    #[test]
    fn a_store_is_its_runs() {
        let store = tempfile::tempdir().expect("a directory");
        let run = |name: &str, files: &[&str]| {
            let directory = store.path().join(name);
            std::fs::create_dir_all(&directory).expect("a directory");
            for file in files {
                std::fs::write(directory.join(file), "").expect("a file");
            }
        };
        run("lin-kv/20210226T1", &["history.edn", "history.txt", "jepsen.log", "results.edn"]);
        run("lin-kv/20210226T2", &["history.txt.gz", "jepsen.log"]);
        run("broadcast/20210226T3/node-logs", &["n1.log"]);
        run("broadcast/20210226T3", &["jepsen.log"]);
        #[cfg(unix)]
        std::os::unix::fs::symlink(
            store.path().join("lin-kv/20210226T2"),
            store.path().join("latest"),
        )
        .expect("a link");
        let found = histories(store.path()).expect("readable");
        let found: Vec<(&str, &str)> = found
            .iter()
            .map(|(file, name)| {
                (file.file_name().and_then(|name| name.to_str()).unwrap_or_default(), &**name)
            })
            .collect();
        assert_eq!(
            found,
            [
                ("jepsen.log", "broadcast/20210226T3"),
                ("history.edn", "lin-kv/20210226T1"),
                ("history.txt.gz", "lin-kv/20210226T2")
            ]
        );
        let one = histories(&store.path().join("lin-kv/20210226T1")).expect("readable");
        assert_eq!(one[0].1, "20210226T1");
    }
}
