//! What the tests share: a thin layer on `synod-rig` that panics on errors, clients, and checks of
//! the machine.

// Only the laboratory's tests use some of it.
#![cfg_attr(not(feature = "lab"), allow(dead_code, unused_imports))]

pub(crate) mod authority;
pub(crate) mod browser;
mod client;
mod cluster;
pub(crate) mod grpc;
pub(crate) mod load;
mod log;
pub(crate) mod memory_limit;
mod process;
pub(crate) mod relay;
pub(crate) mod shell;
mod wait;

use std::fs;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{Mode, OFlags};
pub(crate) use synod_rig::Signal;
pub(crate) use synod_rig::http::{CallError, base64, number};

pub(crate) use self::client::Client;
pub(crate) use self::cluster::{Cluster, Member, Profile, SLOW_HEARTBEAT, free_ports};
pub(crate) use self::log::complete_log;
pub(crate) use self::process::{Process, SYNOD, ended, quiet, synod};
pub(crate) use self::wait::{PATIENCE, eventually, until};

/// Whether tests run all their cases, as in the gate of `just prove`, which sets `SYNOD_FULL`.
pub(crate) fn is_full_run() -> bool {
    std::env::var_os("SYNOD_FULL").is_some()
}

/// All cases in a [full run](is_full_run), and otherwise every fifth.
pub(crate) fn sample<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().step_by(if is_full_run() { 1 } else { 5 })
}

/// Compares a text with a committed file. `SYNOD_UPDATE=1` writes the file instead.
pub(crate) fn assert_recorded(path: &Path, text: &str) {
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        fs::write(path, text).expect("the file can be written");
    }
    let committed = fs::read_to_string(path).unwrap_or_default();
    let difference = committed.lines().zip(text.lines()).find(|(old, new)| old != new);
    assert!(text == committed, "{} is out of date: {difference:#?}", path.display());
}

/// Opens the controlling side of a new pseudo-terminal, which child processes do not inherit.
pub(crate) fn open_terminal() -> OwnedFd {
    // `posix_openpt` of macOS has no flag for close-on-exec.
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    rustix::fs::open("/dev/ptmx", flags, Mode::empty()).expect("a terminal")
}

/// The directory of etcd 3.7's programs, for the tests of the long run.
pub(crate) fn etcd_directory() -> PathBuf {
    std::env::var_os("SYNOD_ETCD")
        .expect("SYNOD_ETCD names the directory of etcd's programs")
        .into()
}

/// Reports that a test cannot run on this machine. CI sets `SYNOD_NO_SKIP`, which makes that a
/// failure.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("SYNOD_NO_SKIP").is_none(), "SYNOD_NO_SKIP is set, but {reason}");
    // `eprintln!` would be captured, and hidden because the test passes.
    let line = format!("skipped {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("standard error");
}

/// Whether this machine can run the slow profile. If not, the test is reported as [skipped](skip).
#[track_caller]
pub(crate) fn has_slow_profile() -> bool {
    let support = synod_rig::slow::check_support();
    if let Err(error) = &support {
        skip(&format!("{error:#}"));
    }
    support.is_ok()
}

/// Whether a program can be started. If not, the test is reported as [skipped](skip).
#[track_caller]
pub(crate) fn installed_or_skip(program: &str, argument: &str) -> bool {
    let status =
        Command::new(program).arg(argument).stdout(Stdio::null()).stderr(Stdio::null()).status();
    if status.is_err() {
        skip(&format!("{program} is not installed"));
    }
    status.is_ok()
}
