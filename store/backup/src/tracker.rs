//! The leader's checkpoints in the cluster's own log.
//!
//! Log entries have no time, and only a running leader sees them commit. While the backup is
//! behind, it therefore commits a checkpoint every second: a member that replays the log later has
//! the lag and the commit times from them. Otherwise checkpoints are rare. They are uploaded like
//! any change, which shows that an idle cluster's backup is alive.

use std::cell::Cell;
use std::time::Duration;

use synod_core::Index;
use synod_kv::Store;

use crate::host::Source;
use crate::ledger::Checkpoint;
use crate::mutants::Mutant;
use crate::{Backup, Error};

/// The longest time between two uploads of an idle cluster's backup.
const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_secs(300);
const TICK: Duration = Duration::from_secs(1);
/// A leader without a read barrier for so long was paused or cut off, and may apply commands that
/// were committed long ago.
const LEASE: Duration = Duration::from_millis(1500);

/// One period of leadership.
pub(crate) struct Tracker<'a, S> {
    pub(crate) backup: &'a Backup,
    pub(crate) source: &'a S,
    /// See [`Checkpoint::hole`].
    pub(crate) hole: Cell<Index>,
    inherited_age: Duration,
    started: Duration,
}

impl<'a, S: Source> Tracker<'a, S> {
    /// Continues from the last checkpoint.
    pub(crate) async fn take_over(backup: &'a Backup, source: &'a S) -> Result<Self, Error> {
        source.barrier().await.inspect_err(|_| inherit_lag(backup, source))?;
        backup.journal.trust_clock(LEASE);
        inherit_lag(backup, source);
        let Checkpoint { hole, age, .. } = source.read(Checkpoint::last).unwrap_or_default();
        Ok(Tracker {
            backup,
            source,
            hole: Cell::new(hole),
            inherited_age: age,
            started: backup.host.uptime(),
        })
    }

    /// See [`Checkpoint::age`]. It never advances faster than real time.
    pub(crate) fn age(&self) -> Duration {
        self.inherited_age + (self.backup.host.uptime() - self.started)
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        loop {
            let next = self.backup.host.sleep(TICK);
            if let Err(error) = self.tick().await {
                tracing::debug!(%error, "cannot commit a checkpoint of the backup");
            }
            next.await;
        }
    }

    async fn tick(&self) -> Result<(), Error> {
        let Backup { journal, host, options, .. } = self.backup;
        self.source.barrier().await?;
        journal.trust_clock(LEASE);
        let (health, age, hole) = (self.backup.health(), self.age(), self.hole.get());
        let observe = |store: &Store| {
            (host.now(), store.applied(), store.revision(), Checkpoint::last(store))
        };
        let (time, index, revision, last) = self.source.read(observe);
        // Checkpoints make no revision, so they do not keep a slow backup busy by themselves.
        let lacks_writes = revision.unsigned_abs() > health.revision;
        let is_behind =
            health.is_stuck() || (lacks_writes && health.lag() > options.interval + TICK);
        let period = CHECKPOINT_INTERVAL_MAX.min(options.retention / 2);
        let is_news =
            |last: Checkpoint| last.lag.is_zero() == is_behind || age >= last.age + period;
        let is_first = age - self.inherited_age < TICK;
        if is_first || (is_behind && lacks_writes) || last.is_none_or(is_news) {
            let lag =
                if is_behind { health.lag().max(Duration::from_millis(1)) } else { Duration::ZERO };
            self.source.commit(Checkpoint { time, index, lag, age, hole }.op()).await?;
        }
        Ok(())
    }
}

fn inherit_lag(backup: &Backup, source: &impl Source) {
    let last = source.read(Checkpoint::last).filter(|_| !Mutant::ForgetsLag.is_on());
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
