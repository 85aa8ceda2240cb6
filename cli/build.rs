//! Sets `SYNOD_VERSION`: the package's version, and the commit if it is known.
//!
//! The commit is `SYNOD_COMMIT` if that is set, and otherwise git's answer at the last change of a
//! source file. Watching git's own files instead would rebuild the program and all its tests after
//! each commit.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-env-changed=SYNOD_COMMIT");
    let commit =
        env::var("SYNOD_COMMIT").ok().or_else(commit_from_git).filter(|commit| !commit.is_empty());
    let suffix = commit.map(|commit| format!(" (commit {commit})")).unwrap_or_default();
    println!("cargo::rustc-env=SYNOD_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

fn commit_from_git() -> Option<String> {
    // An unpacked archive may lie inside some other repository.
    if !Path::new("../.git").exists() {
        return None;
    }
    let crates = ["../consensus", "../store", "../lab"]
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    let sources =
        crates.map(|entry| entry.path().join("src")).chain(["src".into(), "../Cargo.lock".into()]);
    for path in sources.filter(|path| path.exists()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    let commit = git(&["rev-parse", "--short=8", "HEAD"])?;
    let is_clean = git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    Some(if is_clean { commit } else { format!("{commit}-dirty") })
}

/// A build must not lock the index, or a commit at the same moment would fail.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--no-optional-locks").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
