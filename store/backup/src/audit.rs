//! The leader's check that the bucket still has the state that the leader reports as restorable,
//! and that no copy of the cluster writes there.
//!
//! A successful upload is not enough: a lifecycle rule or an operator can delete an object later.
//! All changes after it would then be useless, while the status still said "ok".
//!
//! Each round compares the names and sizes of the whole chain (the newest base and the changes
//! after it), and reads a few objects. Providers charge for requests, so the pause after a round
//! grows with the round's cost.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Index, Managed, mutant};
use tokio::sync::watch;

use crate::base::{Base, BaseFile};
use crate::bucket::{objects, size_in};
use crate::chain::Chain;
use crate::error::unless_lost;
use crate::health::Activity;
use crate::host::{Entry, PAGE_ENTRIES, Source};
use crate::mutants::Mutant;
use crate::names::{Kind, Object};
use crate::tracker::Tracker;
use crate::{Bucket, Error, QUIET, Timestamp, branches, catalog};

/// The pause after a round that costs at most `PERIOD_COST`.
const PERIOD: Duration = Duration::from_secs(60);
/// The price of one page of a listing, in reads.
const LISTING_COST: u32 = 13;
/// What one period may cost, in reads. On S3 that is $0.42 a month.
const PERIOD_COST: u32 = 24;
/// Objects of a backup whose contents one audit reads.
const SCRUB_OBJECTS_MAX: usize = 8;
/// Bytes of a backup that audits read in a minute, on average.
const SCRUB_BYTES_MAX: u64 = 1 << 20;

/// An object in the bucket, with the base or changes that it belongs to.
struct File {
    owner: Object,
    name: String,
    bytes: u64,
}

/// The audits of one session.
pub(crate) struct Audit<'a, S> {
    tracker: &'a Tracker<'a, S>,
    bucket: &'a Bucket,
    chain: &'a RefCell<Chain>,
    /// The cost of the current round, in reads.
    cost: Cell<u32>,
    /// The objects of the last listing, which are all on this cluster's history.
    known: RefCell<BTreeSet<Object>>,
    /// The position among the chain's files of the last one that was sampled.
    cursor: Cell<usize>,
    /// The bytes that sampling has read ahead of its pace of [`SCRUB_BYTES_MAX`] per period.
    debt: Cell<u64>,
    /// The result of the last round without a finding; see [`Audit::passed`].
    passes: watch::Sender<Option<(Object, Timestamp)>>,
}

impl<'a, S: Source> Audit<'a, S> {
    pub(crate) fn new(
        tracker: &'a Tracker<'a, S>,
        bucket: &'a Bucket,
        chain: &'a RefCell<Chain>,
    ) -> Self {
        // The start is random, or leaders that last only briefly would all read the same objects.
        let cursor = Cell::new(tracker.backup.host.random() as usize);
        Audit {
            tracker,
            bucket,
            chain,
            cost: Cell::new(0),
            known: RefCell::default(),
            cursor,
            debt: Cell::new(0),
            passes: watch::Sender::default(),
        }
    }

    /// Waits for the next round that finds nothing wrong. Returns the base that it checked, and the
    /// time of the newest changes by the bucket's clock.
    pub(crate) async fn passed(&self) -> (Object, Timestamp) {
        let mut passes = self.passes.subscribe();
        passes.changed().await.expect("the audit has the sender");
        passes.borrow().expect("a round has passed")
    }

    /// Runs one round after another. Returns only when a copy of the cluster has written to the
    /// directory, which the session must then leave.
    pub(crate) async fn run(&self) -> Result<(), Error> {
        let backup = self.tracker.backup;
        // Expired objects are deleted only after a round, so a short retention needs more rounds.
        let period = PERIOD.min(backup.options.retention / 4).max(Duration::from_millis(250));
        let mut pause = period / 2;
        loop {
            backup.host.sleep(pause).await;
            let outcome = self.round().await;
            if outcome == Err(Error::SharedDirectory) {
                return outcome;
            }
            let cost = self.cost.take().max(PERIOD_COST);
            let periods = u64::from(cost / PERIOD_COST);
            self.debt.update(|debt| debt.saturating_sub(SCRUB_BYTES_MAX * periods));
            pause = match backup.record(Activity::Audit, outcome) {
                Some(()) => period * cost / PERIOD_COST,
                // The round has failed, so it is repeated early.
                None => period / 12,
            };
        }
    }

    /// Checks the chain once. A lost object is reported to the session, and is not an error here.
    async fn round(&self) -> Result<(), Error> {
        // The chain is copied before the listing, which need not show what is uploaded meanwhile.
        let Some(base) = self.chain.borrow().base.clone() else { return Ok(()) };
        let files = self.expected_files(&base);

        let mut entries = self.bucket.changes(catalog::floor(&base.object), None, QUIET).await?;
        self.count_listing(&entries);
        if files.iter().any(|file| matches!(file.owner.kind, Kind::GroupedChanges { .. })) {
            let grouped = self.bucket.grouped_changes(base.object.to.time, QUIET).await?;
            self.count_listing(&grouped);
            entries.extend(grouped);
        }
        self.check_writers(objects(&entries)).await?;
        let bucket_time = entries.iter().map(|entry| entry.modified).max().unwrap_or_default();
        entries.extend(self.list_base(&base).await?);
        entries.sort_by(|a, b| a.name.cmp(&b.name));

        let differs = |file: &&File| size_in(&entries, &file.name) != Some(file.bytes);
        // Newest first, because the next base must come after the last loss.
        let suspects = files.iter().rev().filter(differs);
        // A suspect is read before it counts as lost: listings can lag, and another leader can
        // write the same name.
        for file in suspects.chain(self.sample(&files)) {
            mutant!(NoAudit => continue);
            self.cost.update(|cost| cost + 1);
            match self.bucket.body(file.name.clone()).await {
                Ok(_) => {}
                Err(error) if error.is_loss() || matches!(error, Error::Key(_)) => {
                    self.report_loss(file.owner, &error);
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
        self.passes.send_replace(Some((base.object, bucket_time)));
        Ok(())
    }

    /// The files that a restore of the newest state needs, oldest first.
    fn expected_files(&self, base: &Base) -> Vec<File> {
        let mut files = Vec::new();
        for file in &base.files {
            files.push(File { owner: base.object, name: file.name.clone(), bytes: file.bytes });
        }
        for &(owner, bytes) in &self.chain.borrow().changes {
            files.push(File { owner, name: owner.name(), bytes });
        }
        files
    }

    /// Adds the price of a listing to the cost of the round.
    fn count_listing(&self, listing: &[Entry]) {
        let pages = (1 + listing.len() / PAGE_ENTRIES) as u32;
        self.cost.update(|cost| cost + LISTING_COST * pages);
    }

    /// Returns the files of a base that the bucket has. For a small base, asking for each file's
    /// size costs less than a listing.
    async fn list_base(&self, base: &Base) -> Result<Vec<Entry>, Error> {
        let mut entries = Vec::new();
        let mut unlisted = &base.files[..];
        if base.files.len() > LISTING_COST as usize {
            entries = self.bucket.list(&base.object.directory()).await?;
            self.count_listing(&entries);
            // The base's own object is not in the directory of its parts.
            unlisted = &base.files[..1];
        }
        for BaseFile { name, .. } in unlisted {
            self.cost.update(|cost| cost + 1);
            let size = self.bucket.client.size(&self.bucket.full_name(name)).await;
            if let Some(bytes) = unless_lost(size)? {
                entries.push(Entry { name: name.clone(), bytes, modified: Timestamp(0) });
            }
        }
        Ok(entries)
    }

    /// Checks the listed objects that are neither on the chain nor known from the last round. They
    /// may come from a deposed leader, which is harmless, or from a copy of the cluster.
    async fn check_writers(&self, listed: Vec<Object>) -> Result<(), Error> {
        let own: BTreeSet<_> =
            self.chain.borrow().changes.iter().map(|(object, _)| object.to).collect();
        let is_new =
            |object: &Object| !own.contains(&object.to) && !self.known.borrow().contains(object);
        let others: Vec<_> = listed.iter().copied().filter(is_new).collect();
        if !others.is_empty() {
            check_history(self.tracker, self.bucket, &others).await?;
        }
        self.known.replace(listed.into_iter().collect());
        Ok(())
    }

    /// The files whose turn it is to be read, because a listing does not show a changed byte. A
    /// file uses up its turn only when the iterator yields it.
    fn sample<'f>(&'f self, files: &'f [File]) -> impl Iterator<Item = &'f File> {
        let count = SCRUB_OBJECTS_MAX.min(files.len());
        mutant!(NoScrub => let count = 0);
        std::iter::from_fn(move || self.next_sample(files)).take(count)
    }

    /// Moves the cursor to the next file, unless sampling is ahead of its pace.
    fn next_sample<'f>(&self, files: &'f [File]) -> Option<&'f File> {
        if self.debt.get() >= SCRUB_BYTES_MAX {
            return None;
        }
        // The cursor moves backwards. The chain may grow faster than it is read, so moving forwards
        // it would never return to the base.
        let place = match self.cursor.get() {
            0 => files.len() - 1,
            cursor => (cursor - 1) % files.len(),
        };
        self.cursor.set(place);
        self.debt.update(|debt| debt + files[place].bytes);
        Some(&files[place])
    }

    /// Takes the base out of the chain, if the chain needs the lost object. That makes a new base
    /// due.
    fn report_loss(&self, lost: Object, error: &Error) {
        let backup = self.tracker.backup;
        let mut chain = self.chain.borrow_mut();
        // The hole is the lowest index at which a base can still lead to the newest state. A base
        // at the end of lost changes does not need them. For a lost base the hole is one higher, so
        // that no leader adopts that base again.
        let hole = Index(lost.to.index.0 + u64::from(lost.is_base()));
        let is_needed = chain.base.as_ref().is_some_and(|base| base.object.to.index < hole);
        if !is_needed {
            // A newer base was completed during the round, and the object may just have expired.
            return;
        }
        chain.base = None;
        tracing::error!(%error, "the backup has lost an object; uploading a new base");
        self.tracker.hole.update(|known| known.max(hole));
        let mut health = backup.health.lock();
        health.set_lost(error);
        health.raise_lag(backup.host.uptime(), backup.host.now().since(lost.start().time));
    }
}

/// Checks that these sorted objects are on this cluster's history. If not, the next session uses a
/// new directory.
///
/// A cluster that was started from copies of the disks has the same backup ID. If both kept writing
/// to one directory, each one's retention could delete what the other needs.
pub(crate) async fn check_history(
    tracker: &Tracker<'_, impl Source>,
    bucket: &Bucket,
    listed: &[Object],
) -> Result<(), Error> {
    let Tracker { backup, source, .. } = *tracker;
    // Only committed commands are uploaded. So after the barrier, this member has applied
    // everything that any leader of its own cluster has put into the listing.
    source.barrier().await?;
    mutant!(SharesDirectory => return Ok(()));
    for tip in branches::tips(listed) {
        if is_foreign(tracker, bucket, tip).await? {
            tracing::error!(object = bucket.full_name(&tip.name()), "{}", Error::SharedDirectory);
            backup.health.lock().conflicts += 1;
            backup.leave_directory();
            return Err(Error::SharedDirectory);
        }
    }
    Ok(())
}

/// Whether `tip`, an object that no changes continue, certainly ends in a state that this cluster
/// has never had. The caller must have passed a read barrier after it listed `tip`.
async fn is_foreign(
    tracker: &Tracker<'_, impl Source>,
    bucket: &Bucket,
    tip: Object,
) -> Result<bool, Error> {
    if let Some(has_passed) = tracker.backup.journal.has_passed(&tip.to) {
        return Ok(!has_passed);
    }
    // The index is outside the journal: either ahead of this cluster, or so old that only the
    // store's lineage (a summary of its history) can show a difference.
    let envelope = unless_lost(bucket.get(&tip.name()).await)?;
    let head = envelope.and_then(|envelope| envelope.metadata.head);
    Ok(tracker.source.read(|store| {
        let is_ahead = tip.to.index > store.applied();
        is_ahead || store.lineage().zip(head).is_some_and(|(own, theirs)| own.contradicts(&theirs))
    }))
}
