//! The leader's checkpoints in the cluster's own log.
//!
//! Log entries have no time, and only a running leader sees them commit. While the backup is
//! behind, the leader therefore commits a checkpoint every second. A later leader takes the lag
//! from these checkpoints, and a restore the commit times. Otherwise checkpoints are rare. They are
//! uploaded like any change, which shows that an idle cluster's backup is alive. Under heavy writes
//! they also announce what is uploaded, so that the members can free their journals.

use std::cell::Cell;
use std::time::Duration;

use synod_core::{Index, mutant};

use crate::base::BasePause;
use crate::host::Source;
use crate::ledger::{BackupLedger, Checkpoint};
use crate::mutants::Mutant;
use crate::{Backup, Error};

/// The longest time between two uploads of an idle cluster's backup.
pub(crate) const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_secs(300);
/// How often the leader confirms its leadership, and considers a checkpoint.
const TICK: Duration = Duration::from_secs(1);
/// How long after a read barrier the time of applying a batch counts as its commit time. A leader
/// without a barrier for longer was paused or cut off, and may apply old commands.
const LEASE: Duration = Duration::from_millis(1500);

/// Commits the checkpoints of one period of leadership.
pub(crate) struct Tracker<'a, S> {
    pub(crate) backup: &'a Backup,
    pub(crate) source: &'a S,
    /// The lowest index at which a base can still lead to the newest state, after an audit has
    /// found an object lost; 0 if none was lost. Checkpoints pass it on to the next leader.
    pub(crate) hole: Cell<Index>,
    /// The pause after failed bases. It outlasts a session, which any error may end.
    pub(crate) base_pause: Cell<BasePause>,
    /// The cluster's age at the previous leader's last checkpoint.
    inherited_age: Duration,
    /// The host's uptime when this leader took over.
    started: Duration,
}

impl<'a, S: Source> Tracker<'a, S> {
    /// Continues from the last checkpoint.
    pub(crate) async fn take_over(backup: &'a Backup, source: &'a S) -> Result<Self, Error> {
        // The barrier applies the previous leader's last checkpoint.
        if let Err(error) = source.barrier().await {
            // A leader that cannot take over still reports the lag, as far as it knows it.
            inherit_lag(backup, source);
            return Err(error);
        }
        backup.journal.trust_clock(LEASE);
        inherit_lag(backup, source);
        let last = source.read(|store| BackupLedger::of(store).checkpoint());
        let Checkpoint { hole, age, .. } = last.unwrap_or_default();
        Ok(Tracker {
            backup,
            source,
            hole: Cell::new(hole),
            base_pause: Cell::default(),
            inherited_age: age,
            started: backup.host.uptime(),
        })
    }

    /// The cluster's age: the time for which it has had an uploader. It never advances faster than
    /// real time, so the retention can rely on it.
    pub(crate) fn age(&self) -> Duration {
        self.inherited_age + (self.backup.host.uptime() - self.started)
    }

    /// Commits checkpoints as they are needed, until the future is dropped.
    pub(crate) async fn run(&self) {
        loop {
            let next = self.backup.host.sleep(TICK);
            if let Err(error) = self.tick().await {
                tracing::debug!(%error, "cannot commit a checkpoint of the backup");
            }
            next.await;
        }
    }

    /// Confirms the leadership, and commits a checkpoint if a later leader or a restore needs one.
    async fn tick(&self) -> Result<(), Error> {
        let Backup { journal, host, options, .. } = self.backup;
        self.source.barrier().await?;
        journal.trust_clock(LEASE);
        let health = self.backup.health();
        let age = self.age();
        // Read together, so that the time belongs to exactly this index.
        let (time, index, revision, last) = self.source.read(|store| {
            (host.now(), store.applied(), store.revision(), BackupLedger::of(store).checkpoint())
        });

        // Checkpoints make no revision, so they do not keep a slow backup busy by themselves.
        let lacks_writes = revision.unsigned_abs() > health.revision;
        let is_slow = lacks_writes && health.lag() > options.interval + TICK;
        let is_behind = health.is_stuck() || is_slow;
        // If this leader fails now, the commit times of the writes that it has not uploaded are
        // known only from checkpoints.
        let needs_commit_times = is_behind && lacks_writes;
        // The next leader takes the lag from the last checkpoint, so each change between behind and
        // current needs one.
        let was_behind = last.is_some_and(|last| !last.lag.is_zero());
        let period = CHECKPOINT_INTERVAL_MAX.min(options.retention / 2);
        let is_overdue = last.is_none_or(|last| age >= last.age + period);
        // The next leader continues from the age in the last checkpoint. If no leader lasted for
        // a whole period, the age would stand still, and nothing would expire. So each leader
        // records at least half of its time, with checkpoints at doubling intervals.
        let tenure = age - self.inherited_age;
        let recorded =
            last.map_or(Duration::ZERO, |last| last.age.saturating_sub(self.inherited_age));
        let is_age_behind = tenure >= recorded * 2;

        let is_due = is_age_behind || is_overdue || was_behind != is_behind || needs_commit_times;
        if is_due || journal.needs_announcement() {
            // A stored lag of zero means that the backup keeps up.
            let lag =
                if is_behind { health.lag().max(Duration::from_millis(1)) } else { Duration::ZERO };
            let uploaded = journal.uploaded();
            let checkpoint = Checkpoint { time, index, lag, age, hole: self.hole.get(), uploaded };
            self.source.commit(BackupLedger::set_checkpoint_op(checkpoint)).await?;
        }
        Ok(())
    }
}

/// Continues the lag from the last checkpoint. If each leader counted from its own election, every
/// election would make a backup that has been failing for hours look current.
fn inherit_lag(backup: &Backup, source: &impl Source) {
    let last = source.read(|store| BackupLedger::of(store).checkpoint());
    mutant!(ForgetsLag => let last = None);
    let lag = last.map_or(Duration::ZERO, |last| {
        let since = backup.host.now().since(last.time);
        // A backup that kept up may have done so until the next checkpoint was due.
        if last.lag.is_zero() {
            since.saturating_sub(CHECKPOINT_INTERVAL_MAX)
        } else {
            last.lag + since
        }
    });
    backup.health.lock().raise_lag(backup.host.uptime(), lag);
}
