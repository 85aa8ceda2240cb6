//! The first start after `synod migrate`.
//!
//! The source refuses writes until the new cluster serves, so every moment counts. The new member
//! can therefore be started while etcd still runs: it waits for etcd's ports, instead of failing.
//!
//! If the source takes a write meanwhile, its alarm was disarmed, and the copy lacks that write. The
//! member then never serves.
//!
//! The file `member/migrated` marks such a start. Its first line has the time at which the source's
//! writes were stopped, and the source's last revision. The member appends the time at which it has
//! first served, or the word `outdated`. Times are in milliseconds since 1970.

#![expect(
    clippy::disallowed_methods,
    reason = "it runs in commands, before the member is ready, or in the background"
)]

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_engine::joining::question::{QUESTION_STEP_MAX, REPORT};
use synod_front::background::run_long;
use synod_net::http::{Connection, Request};
use synod_net::{Address, PeerSecurity};

use crate::config::Settings;
use crate::error::{DataDirError, MemberError};
use crate::layout::Paths;
use crate::listeners;

/// The pause between two attempts to bind the ports.
const RETRY: Duration = Duration::from_millis(20);
/// The pause between two questions to the source.
const ASK_EVERY: Duration = Duration::from_millis(100);
const OUTDATED: &str = "outdated";

/// What is wrong in the state [`Progress::Outdated`].
pub const OUTDATED_MESSAGE: &str = "the migration was cancelled: the source has taken writes that this copy lacks. \
    Keep the source or start it again; to migrate, delete the new data directories first";

/// How far the migration into a data directory has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The member has not served yet. Its copy has this revision.
    Prepared(i64),
    /// The source has taken writes after the copy.
    Outdated,
    /// The member has served. Writes were paused for this long.
    Served(Duration),
}

fn path(data_dir: &Path) -> PathBuf {
    Paths::of(data_dir).state.join("migrated")
}

fn millis(time: SystemTime) -> u128 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
}

fn append(data_dir: &Path, line: &str) -> io::Result<()> {
    File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path(data_dir))?
        .write_all(format!("{line}\n").as_bytes())
}

/// Marks a new data directory as the copy of a cluster whose writes were stopped at this time and
/// revision.
///
/// # Errors
/// If the file cannot be written.
pub fn mark(data_dir: &Path, stopped_at: SystemTime, revision: i64) -> io::Result<()> {
    append(data_dir, &format!("{} {revision}", millis(stopped_at)))
}

/// Reads the progress; `None` if no migration from a running cluster has prepared the directory.
#[must_use]
pub fn progress(data_dir: &Path) -> Option<Progress> {
    let text = fs::read_to_string(path(data_dir)).ok()?;
    let mut lines = text.lines();
    let time = |text: &str| text.parse().ok().map(Duration::from_millis);
    let (stopped_at, revision) = lines.next()?.split_once(' ')?;
    Some(match lines.next() {
        None => Progress::Prepared(revision.parse().ok()?),
        Some(OUTDATED) => Progress::Outdated,
        Some(served_at) => Progress::Served(time(served_at)?.saturating_sub(time(stopped_at)?)),
    })
}

/// Waits until all ports are free, if this is the first start after a migration. Fails if the source
/// takes a write before that.
pub(crate) async fn take_over(
    settings: &Settings,
    security: &PeerSecurity,
) -> Result<(), MemberError> {
    match progress(&settings.data_dir) {
        None | Some(Progress::Served(_)) => return Ok(()),
        Some(Progress::Outdated) => {}
        Some(Progress::Prepared(revision)) => {
            tokio::select! {
                biased;
                free = await_ports(settings) => return free,
                () = await_later_write(&settings.founding.advertised, security, revision) => {}
            }
            // Otherwise a service manager's restart would take over once the source has stopped.
            append(&settings.data_dir, OUTDATED).map_err(MemberError::Start)?;
        }
    }
    Err(DataDirError::Mismatch(OUTDATED_MESSAGE.to_owned()).into())
}

/// Returns once an etcd at one of these peer URLs has passed the revision.
async fn await_later_write(addresses: &[Address], security: &PeerSecurity, revision: i64) {
    loop {
        for address in addresses {
            if has_revision(address, security, revision + 1).await.unwrap_or(false) {
                return;
            }
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Asks etcd's peer port, which needs no login, for the hash up to a revision. etcd refuses that at
/// once for a future revision.
async fn has_revision(
    address: &Address,
    security: &PeerSecurity,
    revision: i64,
) -> io::Result<bool> {
    let body = Bytes::from(format!(r#"{{"revision":{revision}}}"#));
    let request = Request::get("/members/hashkv").body(body).map_err(io::Error::other)?;
    let response =
        Connection::open(address, security, QUESTION_STEP_MAX).await?.send(request).await?;
    let text = String::from_utf8_lossy(response.body());
    Ok(text.contains(r#""hash":"#) || text.contains("has been compacted"))
}

async fn await_ports(settings: &Settings) -> Result<(), MemberError> {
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
        if !matches!(progress(&data_dir), Some(Progress::Prepared(_))) {
            return;
        }
        if let Err(error) = append(&data_dir, &millis(now).to_string()) {
            tracing::warn!(%error, "cannot record the end of the migration");
        }
        if let Some(Progress::Served(pause)) = progress(&data_dir) {
            tracing::info!(pause_seconds = pause.as_secs_f64(), "the migration is complete");
        }
    };
    // It fails only by a panic, which the panic hook reports.
    let _ = run_long(record).await;
}
