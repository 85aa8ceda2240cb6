//! How a member's backup is doing, for metrics, `synod status` and the log.

use std::fmt;
use std::time::Duration;

use crate::Error;

/// The status of a member that does not upload.
pub const STANDBY: &str = "standby";
/// The status says `SLOW` once the lag exceeds the upload interval by this much.
const BEHIND: Duration = Duration::from_secs(3);

/// The activities that fail and recover independently.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Activity {
    /// Uploads of changes, and the session as a whole. `end_session` needs it to come first.
    Changes,
    /// From the failure of a base until a whole base is uploaded. It must come second.
    Base,
    /// The upload of one file of a base.
    Part,
    /// From the loss of an object until the next base.
    Repair,
    Audit,
    Retention,
}

/// The lag at one moment. It grows with the clock until the next measurement.
#[derive(Clone, Copy, Debug)]
struct LagSample {
    uptime: Duration,
    lag: Duration,
}

/// The state of a member's backup.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// `None` unless this member is the uploader.
    lag: Option<LagSample>,
    /// The least time between two uploads.
    pub interval: Duration,
    /// The newest revision that this member knows to be restorable; 0: none.
    pub revision: u64,
    /// Bytes uploaded.
    pub uploaded_bytes: u64,
    /// Operations that failed.
    pub failures: u64,
    /// How often the changes could not be continued or an object was lost, so that a new base was
    /// needed.
    pub gaps: u64,
    /// How often an object that the newest state needs was missing or damaged.
    pub losses: u64,
    /// How often the directory held another history.
    pub conflicts: u64,
    /// The cluster's directory under the URL.
    pub cluster: String,
    /// The uploaded bytes of a base in progress.
    pub(crate) base_bytes: Option<u64>,
    /// Why the bucket's client could not be created. Only a restart clears it.
    misconfiguration: Option<Error>,
    /// The current failure of each [`Activity`], in the order of its variants.
    errors: [Option<Error>; 6],
}

impl Health {
    pub(crate) fn new(interval: Duration, misconfiguration: Option<Error>) -> Health {
        Health { interval, misconfiguration, ..Health::default() }
    }

    /// Whether this member is the one that uploads.
    #[must_use]
    pub fn is_uploader(&self) -> bool {
        self.lag.is_some()
    }

    /// The time since the backup was last known to have the newest state; zero unless this member
    /// is the uploader.
    #[must_use]
    pub fn lag(&self) -> Duration {
        self.lag.map(|sample| sample.lag).unwrap_or_default()
    }

    /// The current failure.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.misconfiguration.iter().chain(self.errors.iter().flatten()).next()
    }

    /// Whether a failure keeps new changes from becoming restorable.
    pub(crate) fn is_stuck(&self) -> bool {
        self.errors[Activity::Changes as usize].is_some()
            || self.errors[Activity::Repair as usize].is_some()
    }

    /// Adds the time since the last sample to the lag.
    pub(crate) fn advance(&mut self, uptime: Duration) {
        if let Some(sample) = &mut self.lag {
            sample.lag += uptime.saturating_sub(sample.uptime);
            sample.uptime = uptime;
        }
    }

    /// Records that this member is the uploader, and that the lag is at least `lag`.
    pub(crate) fn raise_lag(&mut self, uptime: Duration, lag: Duration) {
        self.advance(uptime);
        self.lag = Some(LagSample { uptime, lag: self.lag().max(lag) });
    }

    /// Records that `revision` can be restored. `complete_at` is the uptime at which that was the
    /// newest state, if it is known; the lag counts from there.
    pub(crate) fn set_restorable(&mut self, revision: u64, complete_at: Option<Duration>) {
        self.record(Activity::Repair, Ok(()));
        self.revision = revision;
        if let Some(uptime) = complete_at {
            self.lag = Some(LagSample { uptime, lag: Duration::ZERO });
        }
    }

    /// Records the loss of an object. No revision counts as restorable until the next base.
    pub(crate) fn set_lost(&mut self, error: &Error) {
        self.revision = 0;
        self.losses += 1;
        self.gaps += 1;
        self.errors[Activity::Repair as usize] =
            Some(Error::Other(format!("{error}; uploading a new base")));
    }

    /// Records the error that has ended a session. The session's other activities have ended with
    /// it, so their errors are cleared. A base that has failed is still missing.
    pub(crate) fn end_session(&mut self, error: Error) {
        self.revision = 0;
        self.base_bytes = None;
        self.errors[Activity::Part as usize..].fill(None);
        self.record::<()>(Activity::Changes, Err(error));
    }

    /// Records that the upload of a base has ended. Returns how many bytes it has uploaded.
    pub(crate) fn end_base(&mut self) -> u64 {
        self.errors[Activity::Part as usize] = None;
        self.base_bytes.take().unwrap_or(0)
    }

    /// Records that this member is no longer the uploader. The counters stay.
    pub(crate) fn stand_by(&mut self) {
        self.lag = None;
        self.revision = 0;
        self.base_bytes = None;
        self.errors.fill(None);
    }

    /// Records an outcome. Only the start and the end of an outage are logged.
    pub(crate) fn record<T>(&mut self, activity: Activity, outcome: Result<T, Error>) -> Option<T> {
        let last = &mut self.errors[activity as usize];
        match (&last, &outcome) {
            (None, Err(error)) => {
                tracing::warn!(?activity, %error, "the backup is failing; retrying")
            }
            (Some(_), Ok(_)) => tracing::info!(?activity, "the backup works again"),
            _ => {}
        }
        *last = outcome.as_ref().err().cloned();
        self.failures += u64::from(outcome.is_err());
        outcome.ok()
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Health { revision, cluster, .. } = self;
        let lag = self.lag().as_secs_f64();
        match self.error() {
            Some(error) if !self.is_uploader() => write!(f, "FAILING: {error}"),
            None if !self.is_uploader() => f.write_str(STANDBY),
            Some(error) => write!(f, "FAILING, {lag:.0} s behind: {error}"),
            None if *revision == 0 => write!(f, "starting, {lag:.0} s behind"),
            None if self.lag() >= self.interval + BEHIND => {
                write!(f, "SLOW, {lag:.0} s behind, at revision {revision}")
            }
            None => write!(f, "ok, at revision {revision}, cluster {cluster}"),
        }?;
        if let Some(bytes) = self.base_bytes {
            write!(f, "; {} MiB of a new base uploaded", bytes >> 20)?;
        }
        Ok(())
    }
}
