//! Rebuilds the store at a revision or a time: the nearest base, then the commands after it.
//!
//! Only that part of the backup is listed at first. A lost object is bypassed where an older base
//! or another leader's copy allows it; the result is never older than what was asked for.

use std::fmt;
use std::path::Path;

use futures_util::{StreamExt, stream};
use synod_core::{Index, mutant};
use synod_kv::Store;

use crate::catalog::Scope;
use crate::mutants::Mutant;
use crate::names::{Object, StoredState};
use crate::replay::Replay;
use crate::tracker::CHECKPOINT_INTERVAL_MAX;
use crate::{Bucket, Catalog, Error, Position, Progress, Range, Timestamp, base};

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest state that was uploaded.
    Newest,
    /// The last state with this revision. It includes the changes to leases and users, and the
    /// compactions, before the next revision.
    Revision(u64),
    /// The state at this time.
    Time(Timestamp),
    /// The state that [`Restore::choose`] has returned.
    Point(RestorePoint),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Newest => f.write_str("the newest state"),
            Target::Revision(revision) | Target::Point(RestorePoint { revision, .. }) => {
                write!(f, "revision {revision}")
            }
            Target::Time(time) => write!(f, "the state at {time}"),
        }
    }
}

impl Target {
    /// Whether a restore of this target can start from `base`, which follows the base `previous`.
    fn is_at_or_after(self, base: &Position, previous: &Position) -> bool {
        match self {
            Target::Newest => true,
            Target::Revision(revision) => base.revision <= revision,
            // A clock that was set back must not hide the earlier bases.
            Target::Time(time) => (previous.time..=time).contains(&base.time),
            Target::Point(point) => base.index <= point.last.start().index,
        }
    }
}

/// One exact state, which later uploads do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// The last object that a restore of this state reads.
    last: Object,
    /// The last batch to apply. The replay stops earlier if a write would pass `revision`.
    index: Index,
    /// The store's revision in this state.
    pub revision: u64,
}

/// The members of a new cluster exchange this text when they agree on the state to restore, so it
/// must never change.
impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.revision, self.index.0, self.last.name())
    }
}

impl RestorePoint {
    /// Reads what `to_string` has written.
    #[must_use]
    pub fn parse(text: &str) -> Option<RestorePoint> {
        let [revision, index, last] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(RestorePoint {
            last: Object::parse(last)?,
            index: Index(index.parse().ok()?),
            revision: revision.parse().ok()?,
        })
    }
}

/// A request for a state.
#[derive(Clone, Copy)]
pub struct Restore<'a> {
    /// The backup.
    pub bucket: &'a Bucket,
    /// The state.
    pub target: Target,
    /// The [`Branch`](crate::Branch), if copies of the cluster have written to the backup.
    pub branch: Option<&'a str>,
    /// Receives the progress.
    pub progress: Progress<'a>,
}

/// The outcome of a restore.
pub struct Restored {
    /// The state.
    pub store: Store,
    /// The time of its last change.
    pub time: Timestamp,
    /// Lost objects that were bypassed, and doubts about `time`.
    pub warnings: Vec<String>,
}

impl Restore<'_> {
    /// Decides which state the target means now, without reading a base.
    ///
    /// # Errors
    /// If the bucket fails, or the backup does not have that state or has several branches there.
    /// The error then lists the choices. A target that is a time also needs the right key.
    pub async fn choose(self) -> Result<RestorePoint, Error> {
        self.widening(async |catalog| catalog.choose(self.target).await).await
    }

    /// Rebuilds the store, which keeps its long values in temporary files in the directory
    /// `scratch`.
    ///
    /// # Errors
    /// As [`Restore::choose`], and if the key is wrong.
    pub async fn run(self, scratch: &Path) -> Result<Restored, Error> {
        self.widening(async |catalog| catalog.restore(self.target, scratch, self.progress).await)
            .await
    }

    /// Runs `attempt` on ever larger parts of the backup, because a listing of all objects is slow:
    /// from the nearest base on, then from the base before it, and then on everything.
    async fn widening<T>(
        self,
        attempt: impl AsyncFn(&mut Catalog) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut scope = Scope {
            is_early: &|base, previous| self.target.is_at_or_after(base, previous),
            spare: 0,
        };
        // A restore by time starts with one more base, because a wrong clock shows only in
        // comparison with the neighbouring bases.
        scope.spare = usize::from(matches!(self.target, Target::Time(_)));
        loop {
            let mut catalog = Catalog::read_scope(self.bucket, scope, self.progress).await?;
            let outcome = async {
                if let Some(branch) = self.branch {
                    catalog.keep_branch(branch)?;
                }
                attempt(&mut catalog).await
            };
            scope.spare = match (outcome.await, scope.spare) {
                (Err(Error::Unrestorable(_)), 0) => 1,
                (Err(Error::Unrestorable(_)), 1) => usize::MAX,
                (outcome, _) => return outcome,
            };
        }
    }
}

impl Catalog {
    /// Rebuilds the target. If an object turns out to be lost, it records that and tries another
    /// path, until none is left.
    async fn restore(
        &mut self,
        target: Target,
        scratch: &Path,
        progress: Progress<'_>,
    ) -> Result<Restored, Error> {
        let Replay { store, mut time, is_time_exact, .. } = loop {
            let point = self.choose(target).await?;
            let path = self.path_to(&point.last).ok_or_else(|| self.refusal(target))?;
            match self.replay(&path, point, scratch, progress).await {
                Ok(replay) => break replay,
                Err((object, error)) => self.record_loss(object, error)?,
            }
        };
        let mut warnings = self.problems();
        if !is_time_exact && matches!(target, Target::Revision(_)) {
            warnings.push(format!(
                "the commit time of {target} is unknown; it was at or before {time}"
            ));
        }
        if let Target::Time(at) = target {
            // A batch that a member applied late, as after a restart, has a later time than its
            // commit.
            time = time.min(at);
            if self.objects.last().is_some_and(|last| last.to.time < at) {
                warnings.push(format!("the backup has no change after {time}"));
            }
        }
        Ok(Restored { store, time, warnings })
    }

    /// Turns a target into one exact state, or explains why the backup does not have it.
    async fn choose(&self, target: Target) -> Result<RestorePoint, Error> {
        let found = match target {
            Target::Point(point) => return Ok(point),
            Target::Newest => self.newest(),
            Target::Revision(revision) => self.at_revision(revision),
            Target::Time(at) => {
                self.check_coverage(at)?;
                self.at_time(at).await?
            }
        };
        let found = found.ok_or_else(|| self.refusal(target))?;
        let Position { index, revision, .. } = found.position;
        let point = RestorePoint { last: found.object, index, revision };
        mutant!(IgnoresBranches => return Ok(point));

        // Nothing in the bucket says which copy of the cluster is production. The longer log may be
        // that of a test, so the operator must choose.
        let branches = self.branches().await?;
        if branches.iter().any(|branch| index >= branch.common) {
            let lines: String = branches.iter().map(|branch| format!("\n  {branch}")).collect();
            return Err(Error::Unrestorable(format!(
                "{target} cannot be restored: copies of the cluster have written different histories; choose one with \
                 --branch{lines}"
            )));
        }
        Ok(point)
    }

    /// Fails if the backup had stopped before this time. Its last state may then lack writes.
    fn check_coverage(&self, at: Timestamp) -> Result<(), Error> {
        let Some(last) = self.objects.iter().map(|object| object.to).max_by_key(|to| to.time)
        else {
            return Ok(());
        };
        // Even an idle cluster uploads its checkpoints.
        if at.since(last.time) <= CHECKPOINT_INTERVAL_MAX * 2 {
            return Ok(());
        }
        Err(Error::Unrestorable(format!(
            "the state at {at} cannot be restored: the backup ends at {}, and lacks any later \
             writes. For its last state, use --revision {}",
            last.time, last.revision
        )))
    }

    /// The newest state that was uploaded; `None` if it cannot be restored.
    fn newest(&self) -> Option<StoredState> {
        let reachable = self.reachable();
        mutant!(NewestByRun => return reachable.iter().max_by_key(|o| o.run).map(Object::end));
        // If the bucket shows later changes than can be reached, the last reachable state would
        // silently lack writes. The operator must ask for it by its revision.
        let has_later_changes = self.stranded().is_some();
        mutant!(IgnoresStranded => let has_later_changes = false);
        if has_later_changes {
            return None;
        }
        // The log index decides, not the run: a deposed leader may have begun the last run.
        reachable.last().map(Object::end)
    }

    /// The last state with this revision. Its index is only an upper bound: the end of its object.
    fn at_revision(&self, revision: u64) -> Option<StoredState> {
        let covers =
            |object: &Object| (object.start().revision..=object.to.revision).contains(&revision);
        let object = self.reachable().into_iter().rfind(covers)?;
        Some(StoredState { object, position: Position { revision, ..object.to } })
    }

    /// The error for a target that cannot be restored: what is lost, and what is left.
    fn refusal(&self, target: Target) -> Error {
        let mut lines = vec![format!("{target} cannot be restored")];
        lines.extend(self.problems().into_iter().chain(self.stranded()));
        let ranges = self.ranges();
        for Range { from, to, .. } in &ranges {
            let first = from.revision;
            let last = to.revision;
            lines.push(format!(
                "the backup has revisions {first} to {last}, from {} to {}",
                from.time, to.time
            ));
        }
        // The newest state would include the change that the operator wants to undo.
        if let Some(Range { from, .. }) = ranges.first() {
            let first = from.revision;
            let is_before_backup = match target {
                Target::Time(time) => time < from.time,
                Target::Revision(revision) => revision < first,
                Target::Newest | Target::Point(_) => false,
            };
            if is_before_backup {
                lines.push(format!(
                    "the oldest restorable revision is {first}: use --revision {first}"
                ));
                return Error::Unrestorable(lines.join("\n  "));
            }
        }
        lines.push(match ranges.last().map(|range| range.to.revision) {
            Some(last) => {
                format!("the newest restorable revision is {last}: use --revision {last}")
            }
            None => "the backup has no complete base".to_owned(),
        });
        Error::Unrestorable(lines.join("\n  "))
    }

    /// Downloads the base that `path` begins with, and applies the changes after it up to the
    /// restore point. An error comes with the object that has caused it.
    #[expect(clippy::result_large_err, reason = "the error is rare, and `Replay` is larger")]
    async fn replay(
        &self,
        path: &[Object],
        RestorePoint { index, revision, .. }: RestorePoint,
        scratch: &Path,
        progress: Progress<'_>,
    ) -> Result<Replay, (Object, Error)> {
        let bucket = &self.bucket;
        let base = path[0];
        let changes = &path[1..];
        let store =
            base::download(bucket, base, scratch, progress).await.map_err(|error| (base, error))?;
        let mut replay = Replay { store, time: base.to.time, is_time_exact: true, index, revision };
        let reads = stream::iter(changes)
            .map(|object| async move { (*object, bucket.get(&object.name()).await) });
        let mut reads = reads.buffered(self.downloads(changes)).enumerate();
        while let Some((done, (object, envelope))) = reads.next().await {
            let body = envelope.and_then(|envelope| envelope.open(bucket.key.as_ref()));
            let flow = body
                .and_then(|body| replay.apply(&bucket.full_name(&object.name()), body, object.to));
            if flow.map_err(|error| (object, error))?.is_break() {
                break;
            }
            progress("applying changes", done as u64 + 1, changes.len() as u64);
        }
        if replay.store.revision().unsigned_abs() != revision {
            let last = path[path.len() - 1];
            let name = bucket.full_name(&last.name());
            let error = Error::damaged(&name, "it holds other revisions than its name says");
            return Err((last, error));
        }
        Ok(replay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restore point has the text that founders send to each other.
    #[test]
    fn the_text_of_a_restore_point_never_changes() {
        let text =
            "2 9 bases/1798541990919_1798541990916-9-2-b62a2aa39de97e97_17696894011786098562_312";
        let point = RestorePoint::parse(text).expect("a restore point");
        assert_eq!(point.revision, 2);
        assert_eq!(point.index, Index(9));
        assert_eq!(point.to_string(), text);
    }
}
