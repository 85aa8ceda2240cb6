//! Rebuilds the store at a revision or a time: the nearest base, then the commands after it.
//!
//! After every batch the store's digest is compared with the one that the cluster had. A lost object is bypassed where
//! an older base or another leader's copy allows it; the result is never older than what was asked for.

use std::fmt::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use synod_core::wire::Reader;
use synod_core::{Audience, Machine};
use synod_kv::Store;

use crate::catalog::{DOWNLOADS_MAX, predecessor};
use crate::journal::Batch;
use crate::names::Object;
use crate::{Catalog, Error, Position, Progress, Timestamp, base};

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest one that was uploaded.
    Newest,
    /// The last one with this revision: with the leases, users and compactions before the next revision.
    Revision(u64),
    /// The one at this time.
    Time(Timestamp),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Newest => f.write_str("the newest state"),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Time(time) => write!(f, "the state at {time}"),
        }
    }
}

impl Catalog {
    /// Returns the store and the time of its last change. Long values are in nameless files in `scratch`.
    ///
    /// # Errors
    /// If the bucket fails, the key is wrong, or the backup does not have that state: then with what it has.
    pub async fn restore(
        &mut self,
        target: Target,
        scratch: &Path,
        progress: Progress<'_>,
    ) -> Result<(Store, Timestamp), Error> {
        loop {
            let path = self.plan(target).ok_or_else(|| self.refusal(target))?;
            match self.replay(&path, target, scratch, progress).await {
                Ok(restored) => return Ok(restored),
                Err((object, error)) => self.lose(object, error)?,
            }
        }
    }

    /// A base, and the changes from there to the target.
    fn plan(&self, target: Target) -> Option<Vec<Object>> {
        let reachable = self.reachable();
        let newest = reachable.last()?;
        let is_complete = self.losses.keys().all(|it| (it.run, it.to.index) <= (newest.run, newest.to.index));
        let mut candidates = reachable.iter().rev();
        let last = match target {
            Target::Newest => is_complete.then_some(newest),
            Target::Revision(at) => {
                candidates.find(|it| (it.start().revision..=it.to.revision).contains(&at))
            }
            Target::Time(at) if at > newest.to.time => {
                (is_complete && self.stranded().is_none()).then_some(newest)
            }
            Target::Time(at) => candidates.find(|it| (it.start().time..=it.to.time).contains(&at)),
        };
        let before = |it: &Object| predecessor(&reachable, it).filter(|_| !it.is_base());
        let mut path: Vec<Object> = std::iter::successors(Some(*last?), before).collect();
        path.reverse();
        Some(path)
    }

    fn refusal(&self, target: Target) -> Error {
        let mut text = format!("{target} cannot be restored");
        for problem in self.problems() {
            let _ = write!(text, "\n  {problem}");
        }
        let ranges = self.ranges();
        for (from, to) in ranges.iter().map(|range| (range.from, range.to)) {
            let (first, last) = (from.revision, to.revision);
            let _ = write!(
                text,
                "\n  the backup has revisions {first} to {last}, from {} to {}",
                from.time, to.time
            );
        }
        Error::Other(match ranges.last().map(|range| range.to.revision) {
            Some(last) => {
                format!("{text}\n  the newest restorable revision is {last}: use --revision {last}")
            }
            None => format!("{text}\n  the backup has no complete base"),
        })
    }

    async fn replay(
        &self,
        path: &[Object],
        target: Target,
        scratch: &Path,
        progress: Progress<'_>,
    ) -> Result<(Store, Timestamp), (Object, Error)> {
        let (bucket, base, changes) = (&self.bucket, path[0], &path[1..]);
        let store = base::download(bucket, base, scratch, progress).await.map_err(|error| (base, error))?;
        let mut replay = Replay { store, time: base.to.time, target };
        let reads = stream::iter(changes).map(|it| async move { (*it, bucket.get(&it.name()).await) });
        let mut reads = reads.buffered(DOWNLOADS_MAX).enumerate();
        while let Some((done, (object, envelope))) = reads.next().await {
            let body = envelope.and_then(|it| it.open(bucket.key.as_ref()));
            let flow = body.and_then(|body| replay.apply(&bucket.full_name(&object.name()), body, object.to));
            if flow.map_err(|error| (object, error))?.is_break() {
                break;
            }
            progress("applying changes", done as u64 + 1, changes.len() as u64);
        }
        Ok((replay.store, replay.time))
    }
}

/// A store on its way to the target.
pub(crate) struct Replay {
    pub(crate) store: Store,
    pub(crate) time: Timestamp,
    pub(crate) target: Target,
}

impl Replay {
    /// Applies the body of the object `name`, which ends at `to`; breaks at the target.
    pub(crate) fn apply(&mut self, name: &str, body: Bytes, to: Position) -> Result<ControlFlow<()>, Error> {
        let (store, mut reader) = (&mut self.store, Reader::new(body));
        while store.applied() < to.index {
            let Batch { commands, end } =
                Batch::read(&mut reader).map_err(|why| Error::damaged(name, why))?;
            if end.index <= store.applied() {
                return Err(Error::damaged(name, "its batches are out of order"));
            }
            if matches!(self.target, Target::Time(at) if end.time.min(to.time) > at) {
                return Ok(ControlFlow::Break(()));
            }
            for (command, is_write) in &commands {
                if *is_write && self.target == Target::Revision(store.revision().unsigned_abs()) {
                    return Ok(ControlFlow::Break(()));
                }
                let reply = store.apply(end.index, command, Audience::None);
                if Store::is_unknown(&reply) {
                    return Err(Error::Other(format!("{name} needs a newer release of Synod")));
                }
                if Store::is_unreadable(&reply) {
                    return Err(Error::Other("a temporary file cannot be read; check the disk".to_owned()));
                }
                self.time = self.time.max(end.time);
            }
            // Compactions free memory and disk space, as they did in the cluster.
            while store.scrub(1 << 16) {}
            if let Some(reclaim) = store.take_reclaim() {
                store.reclaimed(&reclaim.run());
                // Space that is not freed now is freed at the end.
                let _ = store.files().map(|files| files.sweep());
            }
            if !Position::of(store, end.time).matches(&end) {
                return Err(Error::damaged(name, "its commands lead to another state than the cluster had"));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
