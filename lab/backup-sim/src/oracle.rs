//! What must hold. Each check runs the shipped restore, while the simulated world stands still.
//!
//! Nobody can know of a lost object at once. So after a loss a restore may fail until the audit has
//! had its time; it must still not return an older state, unless nothing later is left in the
//! bucket.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use synod_backup::{Catalog, Error, Key, Options, QUIET, Range, Restore, Target, Timestamp};
use synod_kv::Store;

use crate::bucket::{Bucket, Link, Quality};
use crate::cluster::Cluster;
use crate::scheduler::Scheduler;

/// The error of a commit time, and of the lag, that a change of the leader may cause.
const TOLERANCE: Duration = Duration::from_secs(3);

/// A time so shortly before a jump may be taken for one within it.
const CLOCK_MARGIN: Duration = Duration::from_secs(25);

/// The result of a check; the error describes the violation.
pub(crate) type CheckResult = Result<(), String>;

/// Reads a bucket on a scheduler of its own, so that a check uses neither the time nor the random
/// numbers of the run.
pub(crate) struct Reader {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) link: Arc<Link>,
    bucket: Result<synod_backup::Bucket, Error>,
}

impl Reader {
    pub(crate) fn new(
        bucket: &Arc<Mutex<Bucket>>,
        directory: &str,
        key: Option<&Key>,
        quality: Quality,
    ) -> Reader {
        let scheduler = Scheduler::new(bucket.lock().machine.scheduler.true_time().0);
        let link = Link::new(&scheduler, bucket, quality);
        let bucket = scheduler.block_on(synod_backup::Bucket::all(&link.client(), key, directory));
        Reader { scheduler, link, bucket: bucket.map(|mut all| all.remove(0)) }
    }

    pub(crate) fn restore(
        &self,
        target: Target,
        branch: Option<&str>,
        scratch: &Path,
    ) -> Result<Store, Error> {
        let restore = Restore { bucket: &self.bucket.clone()?, target, branch, progress: QUIET };
        Ok(self.scheduler.block_on(restore.run(scratch))?.store)
    }

    /// Restores without naming a branch. Values are short, so it needs no scratch directory.
    fn state(&self, target: Target) -> Result<Store, Error> {
        self.restore(target, None, Path::new(""))
    }

    fn catalog(&self) -> Result<Catalog, Error> {
        self.scheduler.block_on(Catalog::read(&self.bucket.clone()?, QUIET))
    }

    /// Restores the target on each branch that has it.
    fn states(&self, target: Target) -> Vec<Store> {
        let branches = self
            .catalog()
            .and_then(|catalog| self.scheduler.block_on(catalog.branches()))
            .unwrap_or_default();
        branches
            .iter()
            .filter_map(|branch| self.restore(target, Some(&branch.id()), Path::new("")).ok())
            .collect()
    }
}

/// The checks, and the faults so far that excuse a restore from some of them.
pub(crate) struct Oracle {
    pub(crate) bucket: Arc<Mutex<Bucket>>,
    pub(crate) options: Options,
    /// The highest revision that a member has reported, by directory.
    pub(crate) reported: BTreeMap<String, u64>,
    /// Whether an object was ever lost or damaged.
    pub(crate) has_losses: bool,
    /// Whether there is a loss that the audit may not have found yet.
    pub(crate) has_recent_loss: bool,
    /// Whether the newest object of changes is among those recent losses.
    pub(crate) has_lost_tail: bool,
    /// When the first clock jumped.
    pub(crate) first_jump: Option<Timestamp>,
    /// Whether a copy of the cluster has ever run, so that the bucket may hold two histories.
    pub(crate) has_copy: bool,
}

fn require(holds: bool, violation: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(violation()) }
}

fn revision(store: &Store) -> u64 {
    store.revision().unsigned_abs()
}

fn covers(ranges: &[Range], revision: u64) -> bool {
    ranges.iter().any(|range| (range.from.revision..=range.to.revision).contains(&revision))
}

/// Whether the cluster has been in this state.
fn is_state_of(cluster: &Cluster, store: &Store) -> bool {
    // Every cluster begins with the empty state.
    let Some(position) = (store.applied().0 as usize).checked_sub(1) else { return true };
    cluster.log.borrow().get(position).is_some_and(|commit| commit.digest == store.digest())
}

/// Whether the store has the cluster's keys and values at this revision.
fn has_revision(cluster: &Cluster, store: &Store, wanted: u64) -> bool {
    let hash = |store: &Store| store.view().hash_kv(wanted as i64).ok().map(|result| result.hash);
    revision(store) >= wanted && hash(store) == hash(&cluster.leader().store.borrow())
}

/// Whether the store has the cluster's keys and values at this revision, and nothing later.
fn is_at_revision(cluster: &Cluster, store: &Store, wanted: u64) -> bool {
    revision(store) == wanted && has_revision(cluster, store, wanted)
}

impl Oracle {
    fn reader(&self, directory: &str, quality: Quality) -> Reader {
        Reader::new(&self.bucket, directory, self.options.key.as_ref(), quality)
    }

    fn now(&self) -> Timestamp {
        self.bucket.lock().machine.scheduler.true_time()
    }

    /// Notes and returns the directory and revision that each member reports as backed up.
    pub(crate) fn observe(&mut self, cluster: &Cluster) -> Vec<(String, u64)> {
        let mut reports = Vec::new();
        for member in &cluster.members {
            let Some(process) = member.process() else { continue };
            let health = process.backup.health();
            if health.revision > 0 {
                let highest = self.reported.entry(health.cluster.clone()).or_default();
                *highest = health.revision.max(*highest);
                reports.push((health.cluster, health.revision));
            }
        }
        reports
    }

    /// Every reported revision can be restored, and a restore without options gives the newest of
    /// them or fails.
    pub(crate) fn check_reports(&mut self, cluster: &Cluster) -> CheckResult {
        for (directory, wanted) in self.observe(cluster) {
            let reader = self.reader(&directory, Quality::Good);
            let highest = self.reported[&directory];
            if let Ok(newest) = reader.state(Target::Newest) {
                // A restore cannot notice a loss that leaves a bucket which looks complete.
                let may_look_complete = self.has_lost_tail || self.has_copy;
                let is_hidden = self.has_recent_loss && may_look_complete;
                require(is_hidden || has_revision(cluster, &newest, highest), || {
                    format!(
                        "revision {highest} was reported, but the newest state lacks it, and has revision {}",
                        revision(&newest)
                    )
                })?;
                require(self.has_copy || is_state_of(cluster, &newest), || {
                    "the restored state never existed".to_owned()
                })?;
                if revision(&newest) == wanted {
                    continue;
                }
            }
            if self.has_recent_loss {
                continue;
            }
            let target = Target::Revision(wanted);
            let is_right = |store: &Store| is_at_revision(cluster, store, wanted);
            match reader.state(target) {
                Ok(store) => require(is_right(&store), || {
                    format!("revision {wanted} is restored with other contents")
                })?,
                Err(_) if self.has_copy && reader.states(target).iter().any(is_right) => {}
                Err(error) => {
                    return Err(format!("a member reports revision {wanted}, but: {error}"));
                }
            }
        }
        Ok(())
    }

    /// The leader's lag covers the oldest write that is in no object, once a leader has had the
    /// time to notice it.
    pub(crate) fn check_lag(&self, cluster: &Cluster, missing_since: Timestamp) -> CheckResult {
        let health = cluster.leader().backup.health();
        let age = self.now().since(missing_since);
        require(self.first_jump.is_some() || health.lag() + TOLERANCE >= age, || {
            format!("the backup has lacked a write for {age:?}, but the status is: {health}")
        })
    }

    /// A restore by time gives the state at that time, or fails. Returns whether it has succeeded.
    pub(crate) fn check_time(&self, cluster: &Cluster, at: Timestamp) -> Result<bool, String> {
        let reader = self.reader(&cluster.leader().backup.health().cluster, Quality::Good);
        let Ok(store) = reader.state(Target::Time(at)) else { return Ok(false) };
        let revision_at = |time| {
            cluster
                .log
                .borrow()
                .iter()
                .rfind(|commit| commit.time <= time)
                .map_or(1, |commit| commit.revision)
        };
        let found = revision(&store);
        let expected = revision_at(at);
        // If only the objects of a slow clock are left, the time seems to be after their end; the
        // restore warns of that.
        if self.first_jump.is_some() && found == cluster.revision() {
            return Ok(false);
        }
        let is_right = (revision_at(at.minus(TOLERANCE))..=expected).contains(&found)
            && is_state_of(cluster, &store);
        let has_wrong_clock = self.first_jump.is_some_and(|jump| jump.minus(CLOCK_MARGIN) < at);
        require(is_right || has_wrong_clock || self.has_copy, || {
            format!("at {at} the revision was {expected}, but {found} is restored")
        })?;
        Ok(true)
    }

    /// A revision that a listing shows is restored exactly, also from the middle of a batch.
    pub(crate) fn check_revision(&self, cluster: &Cluster, wanted: u64) -> CheckResult {
        let reader = self.reader(&cluster.leader().backup.health().cluster, Quality::Good);
        match reader.state(Target::Revision(wanted)) {
            Ok(store) => require(self.has_copy || is_at_revision(cluster, &store, wanted), || {
                format!("revision {wanted} is restored with other contents")
            }),
            Err(error) => {
                let is_listed =
                    reader.catalog().is_ok_and(|catalog| covers(&catalog.ranges(), wanted));
                require(!is_listed || self.has_losses || self.has_copy, || {
                    format!("it is listed, but {error}")
                })
            }
        }
    }

    /// The deletions since the last call have cost no revision of the retention period.
    pub(crate) fn check_retention(&self, cluster: &Cluster) -> CheckResult {
        let deleted = std::mem::take(&mut self.bucket.lock().deleted);
        let Some((directory, _)) = deleted.keys().next().and_then(|name| name.split_once('/'))
        else {
            return Ok(());
        };
        let before = Bucket::new(&self.bucket.lock().machine.scheduler);
        before.lock().objects =
            deleted.clone().into_iter().chain(self.bucket.lock().objects.clone()).collect();
        let [before, after] = [&before, &self.bucket].map(|bucket| {
            Reader::new(bucket, directory, None, Quality::Good)
                .catalog()
                .map(|catalog| catalog.ranges())
                .unwrap_or_default()
        });
        let start = self.now().minus(self.options.retention.saturating_sub(TOLERANCE));
        for commit in cluster.log.borrow().iter().filter(|commit| commit.time >= start) {
            let wanted = commit.revision;
            require(self.has_copy || !covers(&before, wanted) || covers(&after, wanted), || {
                format!("the retention has deleted revision {wanted}, which is within its period")
            })?;
        }
        Ok(())
    }

    /// Nothing can be restored from an encrypted backup without its key.
    pub(crate) fn check_encryption(&self, cluster: &Cluster) -> CheckResult {
        let directory = cluster.leader().backup.health().cluster;
        let is_readable = || {
            Reader::new(&self.bucket, &directory, None, Quality::Good).state(Target::Newest).is_ok()
        };
        require(self.options.key.is_none() || !is_readable(), || {
            "the backup has plain text".to_owned()
        })
    }

    /// After a time without faults, the backup is complete and says so.
    pub(crate) fn check_recovery(&self, cluster: &Cluster) -> CheckResult {
        let health = cluster.leader().backup.health();
        let wanted = cluster.revision();
        let is_ok = health.revision == wanted && health.error().is_none();
        require(is_ok, || {
            format!("without faults, at revision {wanted}, the status stays: {health}")
        })?;
        let reader = self.reader(&health.cluster, Quality::Flaky);
        let newest = reader
            .state(Target::Newest)
            .map_err(|error| format!("the status is \"{health}\", but: {error}"))?;
        require(revision(&newest) == wanted && is_state_of(cluster, &newest), || {
            format!(
                "the status is \"{health}\", but another state is restored, with revision {}",
                revision(&newest)
            )
        })?;
        require(self.has_copy || self.reported.len() == 1, || {
            "the directory has changed without a copy".to_owned()
        })?;
        let problems = reader.catalog().map_err(|error| error.to_string())?.problems();
        require(self.has_losses || problems.is_empty(), || {
            format!("nothing was lost, but: {}", problems.join("; "))
        })
    }
}
