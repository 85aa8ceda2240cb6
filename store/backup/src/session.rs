//! What one leader uploads: changes at a fixed interval, and beside them bases and the retention.
//!
//! No lock and no conditional write is needed. Only committed commands are uploaded, and an object's name states its
//! content, so a stale leader can only add a second copy of the same history. The head is a hint: an old one costs a
//! repeated upload or a new base.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use synod_core::{Index, Machine, Wire};
use synod_kv::Store;
use synod_kv::snapshot::FrozenStore;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

use crate::envelope::{Compression, Links};
use crate::error::flatten;
use crate::health::Activity;
use crate::names::{BASES, HEAD, Head, Kind, Object, group};
use crate::{Backup, Bucket, Error, Position, Source, Timestamp, base, retention};

/// The time between uploads. It leaves the bucket 600 ms of the second that may be lost.
pub(crate) const INTERVAL: Duration = Duration::from_millis(400);
/// The head is written at least so often, so that an idle cluster notices a failing bucket too.
const HEAD_EVERY: Duration = Duration::from_secs(10);
/// The longest time between two checks of a backup's base and retention.
const UPKEEP_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The age of a backup's base at which any change causes a new one.
const BASE_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// From this age on, a base is replaced when the changes outweigh both it and `REPLAY_BYTES_MIN`.
const BASE_AGE_MIN: Duration = Duration::from_secs(600);
const REPLAY_BYTES_MIN: u64 = 256 << 20;
/// What one more request costs a restore, in bytes.
const REQUEST_BYTES: u64 = 32 << 10;
/// How far a backup's times may be ahead of the leader's clock before it continues with a new base.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(300);

pub(crate) struct Session<'a, S> {
    backup: &'a Backup,
    source: &'a S,
    bucket: Bucket,
    head: Head,
    links: Links,
    /// What the bucket's head says, and since when.
    saved: (Head, Links, Instant),
    /// Why the run cannot be continued.
    broken: Option<&'static str>,
    /// At most one task of each kind.
    base: JoinSet<Result<(Object, u64), Error>>,
    inspection: JoinSet<Result<(Object, Option<Timestamp>), Error>>,
    pruning: JoinSet<Result<(), Error>>,
    upkeep_at: Instant,
    /// Kept for its allocation.
    body: Vec<u8>,
}

impl<'a, S: Source> Session<'a, S> {
    /// Finds where the last leader stopped.
    pub(crate) async fn resume(backup: &'a Backup, source: &'a S, bucket: Bucket) -> Result<Self, Error> {
        let (found, bases) = tokio::join!(bucket.head(), bucket.objects(BASES));
        let bases = bases?;
        let (mut head, mut links) = match found {
            Err(error) if error.is_loss() => {
                let horizon = bases.first().map(|base| base.to.time).unwrap_or_default();
                (Head { horizon, ..Head::default() }, Links::default())
            }
            found => found?,
        };
        let saved = (head, links, Instant::now());
        let mut reached = BTreeSet::from([head.tip]);
        let recent = bucket.objects(&group(head.tip.time)).await?;
        for changes in &recent {
            if changes.run == head.run && reached.contains(&changes.start()) {
                reached.insert(changes.to);
                (head.tip, links.changes) = (changes.to, Some(*changes));
            }
        }
        links.base = links.base.filter(|base| bases.contains(base));
        let newest_run = bases.last().map_or(0, |base| base.run);
        let broken = if head.run == 0 || head.run < newest_run {
            Some("the head is missing or out of date")
        } else if links.changes.is_some_and(|last| !recent.contains(&last)) {
            Some("the last changes are missing")
        } else {
            (head.key != bucket.key.as_ref().map(|key| key.id)).then_some("the key has changed")
        };
        head.run = head.run.max(newest_run);
        // The last leader may have uploaded commands that this member had not applied yet.
        if source.confirm().await? != bucket.cluster {
            return Err(Error::Other("the backup ID has changed".to_owned()));
        }
        let ((base, inspection, pruning, body), upkeep_at) = (Default::default(), Instant::now());
        Ok(Session {
            backup,
            source,
            bucket,
            head,
            links,
            saved,
            broken,
            base,
            inspection,
            pruning,
            upkeep_at,
            body,
        })
    }

    /// Uploads until `ending`, and once more.
    pub(crate) async fn run(mut self, mut ending: watch::Receiver<bool>) -> Result<(), Error> {
        while !*ending.borrow() {
            let next = tokio::time::Instant::now() + INTERVAL;
            let outcome = self.step().await;
            self.backup.health.lock().record(Activity::Changes, outcome);
            // Also after a failure: a full bucket needs its retention most.
            self.upkeep().await;
            let _ = tokio::time::timeout_at(next, ending.changed()).await;
        }
        self.upload_changes(self.backup.journal.cut()).await?;
        if self.links.base.is_none() {
            self.finish_base().await;
        }
        // Otherwise the head is the next leader's.
        if self.broken.is_none() && self.source.deposed().now_or_never().is_none() {
            self.save_head().await?;
        }
        Ok(())
    }

    pub(crate) async fn step(&mut self) -> Result<(), Error> {
        if let Some(outcome) = self.base.try_join_next() {
            self.base_ended(outcome);
        }
        if self.head.tip.time.minus(CLOCK_SKEW_MAX) > Timestamp::now() {
            self.broken = Some("the clock went back");
        }
        let (started, before) = (Instant::now(), self.head.tip);
        self.upload_changes(self.backup.journal.cut()).await?;
        if let Some(reason) = self.broken {
            return self.begin_run(reason).await;
        }
        if self.links.base.is_some() {
            let mut health = self.backup.health.lock();
            (health.complete_at, health.revision) = (Some(started), self.head.tip.revision);
        }
        let (head, links, at) = self.saved;
        let has_paused = self.head.tip == before && self.head != head;
        if has_paused || links.base != self.links.base || at.elapsed() >= HEAD_EVERY {
            self.save_head().await?;
        }
        if self.base.is_empty() && self.is_base_due() {
            let (state, at) = self.source.freeze().await?;
            self.upload_changes(at).await?;
            if self.broken.is_none() {
                self.begin_base(state);
            }
        }
        Ok(())
    }

    async fn upload_changes(&mut self, until: Position) -> Result<(), Error> {
        while self.broken.is_none() {
            let from = self.head.tip;
            self.backup.journal.set_uploaded(Some(from.index));
            // The next leader lists only the group that the head names.
            if group(from.time) != group(self.saved.0.tip.time) {
                self.save_head().await?;
            }
            if from.matches(&until) {
                break;
            }
            let Some(to) = self.backup.journal.read(&from, &until, &mut self.body) else {
                self.broken = Some("this member does not have the changes since the last upload");
                break;
            };
            // Retention relies on times that never decrease within a run.
            let to = Position { time: to.time.max(from.time), ..to };
            let changes = Object { run: self.head.run, to, kind: Kind::Changes { from } };
            self.put(&changes.name(), self.links, &self.body).await?;
            (self.head.tip, self.links.changes) = (to, Some(changes));
            self.head.replay_bytes += self.body.len() as u64 + REQUEST_BYTES;
        }
        Ok(())
    }

    async fn put(&self, name: &str, links: Links, body: &[u8]) -> Result<(), Error> {
        let sealed = self.bucket.seal(name, links, body, Compression::Fast);
        let bytes = sealed.len() as u64;
        self.bucket.put(name, sealed).await?;
        self.backup.health.lock().uploaded_bytes += bytes;
        Ok(())
    }

    async fn save_head(&mut self) -> Result<(), Error> {
        self.put(HEAD, self.links, &self.head.to_bytes()).await?;
        self.saved = (self.head, self.links, Instant::now());
        Ok(())
    }

    /// Starts again from the current state.
    async fn begin_run(&mut self, reason: &str) -> Result<(), Error> {
        // A bucket that is slower than the writes would otherwise never get a whole base.
        self.finish_base().await;
        self.source.confirm().await?;
        let (is_first, start, now) = (self.head.run == 0, self.backup.journal.start(), Timestamp::now());
        let (state, mut tip) = match is_first && start.index == Index::ZERO {
            // The very first writes of a new cluster can be restored one by one, too.
            true => (Store::new().freeze(), start),
            false => self.source.freeze().await?,
        };
        tip.time = tip.time.min(now);
        let (run, key) = (now.0.max(self.head.run + 1), self.bucket.key.as_ref().map(|key| key.id));
        let head = Head { run, tip, key, horizon: self.head.horizon.min(tip.time), replay_bytes: 0 };
        self.put(HEAD, Links::default(), &head.to_bytes()).await?;
        if !is_first {
            let (after, before) = (self.head.tip.revision, tip.revision);
            tracing::warn!(reason, after, before, "the backup has a gap; continuing with a new base");
            self.backup.health.lock().gaps += 1;
        }
        (self.head, self.links, self.broken) = (head, Links::default(), None);
        self.saved = (head, self.links, Instant::now());
        self.begin_base(state);
        Ok(())
    }

    fn is_base_due(&self) -> bool {
        let Some(base) = self.links.base else { return true };
        let is_older = |age| base.to.time <= Timestamp::now().minus(age);
        let is_outweighed = self.head.replay_bytes > base.base_bytes().max(REPLAY_BYTES_MIN);
        let is_old = is_older(BASE_AGE_MAX.min(self.backup.options.retention / 2));
        base.to != self.head.tip && (is_old || (is_outweighed && is_older(BASE_AGE_MIN)))
    }

    /// `state` is the one at the tip.
    fn begin_base(&mut self, state: FrozenStore) {
        self.head.replay_bytes = 0;
        self.base.spawn(base::upload(self.bucket.clone(), self.head, self.links, state));
    }

    pub(crate) async fn finish_base(&mut self) {
        if let Some(outcome) = self.base.join_next().await {
            self.base_ended(outcome);
        }
    }

    fn base_ended(&mut self, outcome: Result<Result<(Object, u64), Error>, JoinError>) {
        let mut health = self.backup.health.lock();
        let Some((base, bytes)) = health.record(Activity::Base, flatten(outcome)) else {
            // It is still due.
            self.head.replay_bytes += self.links.base.map_or(0, |it| it.base_bytes()).max(REPLAY_BYTES_MIN);
            return;
        };
        tracing::info!(
            cluster = self.bucket.cluster,
            revision = base.to.revision,
            bytes,
            "uploaded a backup base"
        );
        health.uploaded_bytes += bytes;
        self.links.base = Some(base);
    }

    /// Checks from time to time that the base is still there, and then deletes what has expired.
    async fn upkeep(&mut self) {
        let record = |outcome| self.backup.health.lock().record(Activity::Retention, outcome);
        if let Some(outcome) = self.pruning.try_join_next() {
            record(flatten(outcome));
        }
        match self.inspection.try_join_next().map(flatten) {
            Some(Err(error)) => _ = record(Err(error)),
            Some(Ok((base, horizon))) if Some(base) == self.links.base => self.inspected(base, horizon).await,
            _ => {}
        }
        let is_due =
            Instant::now() >= self.upkeep_at && self.inspection.is_empty() && self.pruning.is_empty();
        if let Some(base) = self.links.base.filter(|_| is_due) {
            let (bucket, period) = (self.bucket.clone(), self.backup.options.retention);
            self.upkeep_at = Instant::now() + UPKEEP_INTERVAL_MAX.min(period / 4);
            let cutoff = Timestamp::now().minus(period);
            self.inspection
                .spawn(async move { Ok((base, retention::horizon(&bucket, base, cutoff).await?)) });
        }
    }

    async fn inspected(&mut self, base: Object, horizon: Option<Timestamp>) {
        let Some(horizon) = horizon else {
            self.broken = Some("the newest base has disappeared from the bucket");
            return;
        };
        if horizon > self.head.horizon {
            self.head.horizon = horizon;
            if self.broken.is_none() {
                // If the bucket is full, a later step saves it.
                let _ = self.save_head().await;
            }
        }
        self.pruning.spawn(retention::prune(self.bucket.clone(), base, horizon));
    }
}
