//! Keeps a recovered cluster from using a revision twice.
//!
//! A restore or a forced start may lose writes that clients have seen. If new writes got the same
//! revisions, a resumed watch would miss them, and a stale compare-and-swap could win. So the
//! recovered cluster skips ahead and compacts, before it serves anybody.
//!
//! A fixed amount would repeat revisions when one snapshot is restored twice. The new revision is
//! therefore the time in microseconds, which no earlier cluster has reached. Members that are
//! restored one by one cannot agree on a time, so the skip is a command in their log. The file
//! `member/skip-revisions` says that it is still due. It holds the revision that the store must
//! reach, or nothing if the store's revision was unknown when the file was written.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use synod_front::backend::Backend;
use synod_kv::op::Op;

use crate::error::DataDirError;
use crate::layout::Paths;
use crate::node::Handle;

const FILE: &str = "skip-revisions";
/// The least number of revisions to skip. It matters if the clock is wrong.
const SKIP_MIN: i64 = 1_000_000_000;
/// The pause after a proposal has failed.
const RETRY: Duration = Duration::from_millis(200);

/// What a recovery does with the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revisions {
    /// It skips all revisions that an earlier cluster can have used.
    Skip,
    /// It adds this amount and compacts, as etcd's `--bump-revision` does.
    Bump(u64),
}

impl Revisions {
    /// The revision and the history stay as they are: for a drill, or if no write can be missing.
    pub const KEEP: Revisions = Revisions::Bump(0);
}

/// Records durably that the skip is due. `revision` is that of the recovered store, if it is known.
pub(crate) fn plan_skip(paths: &Paths, revision: Option<i64>) -> Result<(), DataDirError> {
    let path = paths.state.join(FILE);
    let text = revision.map_or_default(|revision| format!("{}\n", revision + SKIP_MIN));
    let write = || {
        let mut file = File::create(&path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        File::open(&paths.state)?.sync_all()
    };
    write().map_err(|source| DataDirError::Io { path: path.clone(), action: "writing", source })
}

/// A skip that a recovery has planned, and that this member has not seen committed.
pub(crate) struct DueSkip {
    file: PathBuf,
    target: Option<i64>,
}

impl DueSkip {
    pub(crate) fn read(paths: &Paths) -> Result<Option<DueSkip>, DataDirError> {
        let file = paths.state.join(FILE);
        match fs::read(&file) {
            Ok(bytes) => {
                let target = String::from_utf8_lossy(&bytes).trim().parse().ok();
                Ok(Some(DueSkip { file, target }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(DataDirError::Io { path: file, action: "reading", source }),
        }
    }

    /// Returns once this member's store has skipped the revisions, which needs a quorum.
    pub(crate) async fn perform(self, node: &Handle) {
        while node.read_barrier().await.is_err() {
            tokio::time::sleep(RETRY).await;
        }
        let revision = || node.store().read().revision();
        let from = revision();
        let if_below = self.target.unwrap_or(from + SKIP_MIN);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let to = if_below.max(now.as_micros() as i64);
        while revision() < if_below {
            match node.propose(Op::SkipRevisions { if_below, to }).await {
                Ok(_) => break,
                Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
        tracing::info!(
            from,
            to = revision(),
            "skipped the revisions that clients may have seen before the recovery; their watches \
             end as compacted"
        );
        if let Err(error) = fs::remove_file(&self.file) {
            tracing::warn!(%error, file = %self.file.display(), "cannot delete the file; the next start may skip again");
        }
    }
}
