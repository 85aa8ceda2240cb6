//! The leader's check that the bucket still has what it reports, and that no copy of the cluster
//! writes there.
//!
//! Each round compares the names and sizes of the whole chain, and reads a few objects. Providers
//! charge for requests, so the pause after a round grows with its cost.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Index, Managed};
use tokio::sync::watch;

use crate::base::Base;
use crate::bucket::{objects, size_in};
use crate::chain::Chain;
use crate::error::unless_lost;
use crate::health::Activity;
use crate::host::{Entry, PAGE_ENTRIES, Source};
use crate::mutants::Mutant;
use crate::names::{Kind, Object};
use crate::tracker::Tracker;
use crate::{Bucket, Error, QUIET, Timestamp, branches, catalog};

/// The pause after the audit of a small backup.
const PERIOD: Duration = Duration::from_secs(60);
/// The price of a listing, and what one period may cost, in reads. On S3 that is $0.42 a month.
const LISTING_COST: u32 = 13;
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

pub(crate) struct Audit<'a, S> {
    tracker: &'a Tracker<'a, S>,
    bucket: &'a Bucket,
    chain: &'a RefCell<Chain>,
    /// The cost of the current round.
    cost: Cell<u32>,
    /// The objects of the last listing, which are all on this cluster's history.
    known: RefCell<BTreeSet<Object>>,
    /// The file that is read next, and the bytes that were read ahead of the pace.
    cursor: Cell<usize>,
    debt: Cell<u64>,
    passes: watch::Sender<Option<(Object, Timestamp)>>,
}

impl<'a, S: Source> Audit<'a, S> {
    pub(crate) fn new(
        tracker: &'a Tracker<'a, S>,
        bucket: &'a Bucket,
        chain: &'a RefCell<Chain>,
    ) -> Self {
        // Otherwise short leaderships would all read the same objects.
        let cursor = Cell::new(tracker.backup.host.random() as usize);
        let (cost, known, debt, passes) = Default::default();
        Audit { tracker, bucket, chain, cost, known, cursor, debt, passes }
    }

    /// Waits for the next round without a finding. Returns the base, and a recent time of the
    /// bucket's clock.
    pub(crate) async fn passed(&self) -> (Object, Timestamp) {
        let mut passes = self.passes.subscribe();
        passes.changed().await.expect("the audit has the sender");
        passes.borrow().expect("a round has passed")
    }

    /// Returns when the directory must be left.
    pub(crate) async fn run(&self) -> Result<(), Error> {
        let backup = self.tracker.backup;
        let period = PERIOD.min(backup.options.retention / 4).max(Duration::from_millis(250));
        let mut pause = period / 2;
        loop {
            backup.host.sleep(pause).await;
            let outcome = self.round().await;
            if outcome == Err(Error::SharedDirectory) {
                return outcome;
            }
            let cost = self.cost.take().max(PERIOD_COST);
            self.debt
                .update(|it| it.saturating_sub(SCRUB_BYTES_MAX * u64::from(cost / PERIOD_COST)));
            pause = backup
                .record(Activity::Audit, outcome)
                .map_or(period / 12, |()| period * cost / PERIOD_COST);
        }
    }

    async fn round(&self) -> Result<(), Error> {
        // Taken before the listing, which need not have what is uploaded meanwhile.
        let Some(base) = self.chain.borrow().base.clone() else { return Ok(()) };
        let of_base = base.files.iter().cloned().map(|(name, bytes)| File {
            owner: base.object,
            name,
            bytes,
        });
        let of_changes =
            |&(owner, bytes): &(Object, u64)| File { owner, name: owner.name(), bytes };
        let files: Vec<_> =
            of_base.chain(self.chain.borrow().changes.iter().map(of_changes)).collect();

        let mut entries =
            self.paid(self.bucket.changes(catalog::floor(&base.object), None, QUIET).await?);
        if files.iter().any(|it| matches!(it.owner.kind, Kind::GroupedChanges { .. })) {
            entries
                .extend(self.paid(self.bucket.grouped_changes(base.object.to.time, QUIET).await?));
        }
        self.check_writers(objects(&entries)).await?;
        let bucket_time = entries.iter().map(|it| it.modified).max().unwrap_or_default();
        entries.extend(self.list_base(&base).await?);
        entries.sort_by(|a, b| a.name.cmp(&b.name));

        let differs = |it: &&File| size_in(&entries, &it.name) != Some(it.bytes);
        let suspects = files.iter().rev().filter(differs);
        // A suspect may be intact: listings can lag, and another leader can write the same name.
        for file in suspects.chain(self.sample(&files)).filter(|_| !Mutant::NoAudit.is_on()) {
            self.cost.update(|it| it + 1);
            match self.bucket.body(file.name.clone()).await {
                Err(error) if error.is_loss() || matches!(error, Error::Key(_)) => {
                    self.report_loss(file.owner, &error);
                    return Ok(());
                }
                outcome => _ = outcome?,
            }
        }
        self.passes.send_replace(Some((base.object, bucket_time)));
        Ok(())
    }

    fn paid(&self, listing: Vec<Entry>) -> Vec<Entry> {
        self.cost.update(|it| it + LISTING_COST * (1 + listing.len() / PAGE_ENTRIES) as u32);
        listing
    }

    /// A few sizes cost less than a listing.
    async fn list_base(&self, base: &Base) -> Result<Vec<Entry>, Error> {
        let (mut entries, others) = match base.files.len() > LISTING_COST as usize {
            true => {
                (self.paid(self.bucket.list(&base.object.directory()).await?), &base.files[..1])
            }
            false => (Vec::new(), &base.files[..]),
        };
        for (name, _) in others {
            self.cost.update(|it| it + 1);
            let found = unless_lost(self.bucket.client.size(&self.bucket.full_name(name)).await)?;
            entries.extend(found.map(|bytes| Entry {
                name: name.clone(),
                bytes,
                modified: Timestamp(0),
            }));
        }
        Ok(entries)
    }

    async fn check_writers(&self, listed: Vec<Object>) -> Result<(), Error> {
        let own: BTreeSet<_> = self.chain.borrow().changes.iter().map(|(it, _)| it.to).collect();
        let is_new = |it: &Object| !own.contains(&it.to) && !self.known.borrow().contains(it);
        let others: Vec<_> = listed.iter().copied().filter(is_new).collect();
        if !others.is_empty() {
            check_history(self.tracker, self.bucket, &others).await?;
        }
        self.known.replace(listed.into_iter().collect());
        Ok(())
    }

    /// The files whose turn it is to be read.
    fn sample<'f>(&'f self, files: &'f [File]) -> impl Iterator<Item = &'f File> {
        let count = if Mutant::NoScrub.is_on() { 0 } else { SCRUB_OBJECTS_MAX.min(files.len()) };
        (0..count).take_while(|_| self.debt.get() < SCRUB_BYTES_MAX).map(|_| {
            // Backwards, because the chain may grow faster than it is read.
            let place =
                self.cursor.get().checked_sub(1).map_or(files.len() - 1, |it| it % files.len());
            self.cursor.set(place);
            self.debt.update(|it| it + files[place].bytes);
            &files[place]
        })
    }

    /// Gives up the base, so that a new one is due.
    fn report_loss(&self, lost: Object, error: &Error) {
        let (backup, mut chain) = (self.tracker.backup, self.chain.borrow_mut());
        let hole = Index(lost.to.index.0 + u64::from(lost.is_base()));
        // Otherwise a newer base has made it unnecessary, and it may have expired.
        if chain.base.take_if(|base| base.object.to.index < hole).is_some() {
            tracing::error!(%error, "the backup has lost an object; uploading a new base");
            self.tracker.hole.update(|it| it.max(hole));
            let mut health = backup.health.lock();
            health.set_lost(error);
            health.raise_lag(backup.host.uptime(), backup.host.now().since(lost.start().time));
        }
    }
}

/// Checks that these sorted objects are on this cluster's history. If not, the next session uses a
/// new directory.
pub(crate) async fn check_history(
    tracker: &Tracker<'_, impl Source>,
    bucket: &Bucket,
    listed: &[Object],
) -> Result<(), Error> {
    let Tracker { backup, source, .. } = *tracker;
    source.barrier().await?;
    for tip in branches::tips(listed).into_iter().filter(|_| !Mutant::SharesDirectory.is_on()) {
        let is_foreign = match backup.journal.has_passed(&tip.to) {
            Some(has_passed) => !has_passed,
            None => {
                let head =
                    unless_lost(bucket.get(&tip.name()).await)?.and_then(|it| it.metadata.head);
                source.read(|store| {
                    tip.to.index > store.applied()
                        || store
                            .lineage()
                            .zip(head)
                            .is_some_and(|(own, theirs)| own.contradicts(&theirs))
                })
            }
        };
        if is_foreign {
            tracing::error!(object = bucket.full_name(&tip.name()), "{}", Error::SharedDirectory);
            backup.health.lock().conflicts += 1;
            backup.leave_directory();
            return Err(Error::SharedDirectory);
        }
    }
    Ok(())
}
