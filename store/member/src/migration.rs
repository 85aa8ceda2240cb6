//! The first start after `synod migrate`.
//!
//! The source refuses writes until the new cluster serves, so every moment counts. The new member
//! can therefore be started while etcd still runs: it waits for etcd's ports, instead of failing.
//!
//! The file `member/migrated` marks such a start. Its first line is the time at which the source's
//! writes were stopped. The member appends the time at which it has first served. Both are in
//! milliseconds since 1970.

#![expect(
    clippy::disallowed_methods,
    reason = "it runs in commands, before the member is ready, or in the background"
)]

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use synod_engine::joining::question::REPORT;
use synod_front::background::run_long;

use crate::config::Settings;
use crate::error::MemberError;
use crate::layout::Paths;
use crate::listeners;

/// The pause between two attempts to bind the ports.
const RETRY: Duration = Duration::from_millis(20);

/// How far the migration into a data directory has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The member has not served yet.
    Prepared,
    /// The member has served. Writes were paused for this long.
    Served(Duration),
}

fn path(data_dir: &Path) -> PathBuf {
    Paths::of(data_dir).state.join("migrated")
}

fn append(data_dir: &Path, time: SystemTime) -> io::Result<()> {
    let line = format!("{}\n", time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis());
    File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path(data_dir))?
        .write_all(line.as_bytes())
}

/// Marks a new data directory as the copy of a cluster whose writes were stopped at this time.
///
/// # Errors
/// If the file cannot be written.
pub fn mark(data_dir: &Path, stopped_at: SystemTime) -> io::Result<()> {
    append(data_dir, stopped_at)
}

/// Reads the progress; `None` if no migration from a running cluster has prepared the directory.
#[must_use]
pub fn progress(data_dir: &Path) -> Option<Progress> {
    let text = fs::read_to_string(path(data_dir)).ok()?;
    let mut times = text.lines().map_while(|line| line.parse().ok().map(Duration::from_millis));
    let stopped_at = times.next()?;
    Some(match times.next() {
        Some(served_at) => Progress::Served(served_at.saturating_sub(stopped_at)),
        None => Progress::Prepared,
    })
}

/// Waits until all ports are free, if this is the first start after a migration.
pub(crate) async fn await_ports(settings: &Settings) -> Result<(), MemberError> {
    if progress(&settings.data_dir) != Some(Progress::Prepared) {
        return Ok(());
    }
    let mut reported_at: Option<Instant> = None;
    while let Some((_, address)) = listeners::taken(settings)?.first() {
        if reported_at.is_none_or(|at| at.elapsed() >= REPORT) {
            reported_at = Some(Instant::now());
            tracing::info!(%address, "waiting for a port that is in use; stop the source of the migration now");
        }
        tokio::time::sleep(RETRY).await;
    }
    Ok(())
}

/// Records and logs the end of the pause, if this is the first start after a migration.
pub(crate) async fn complete(settings: &Settings) {
    let now = SystemTime::now();
    let data_dir = settings.data_dir.clone();
    let record = move || {
        if progress(&data_dir) != Some(Progress::Prepared) {
            return;
        }
        if let Err(error) = append(&data_dir, now) {
            tracing::warn!(%error, "cannot record the end of the migration");
        }
        if let Some(Progress::Served(pause)) = progress(&data_dir) {
            tracing::info!(pause_seconds = pause.as_secs_f64(), "the migration is complete");
        }
    };
    // It fails only by a panic, which the panic hook reports.
    let _ = run_long(record).await;
}
