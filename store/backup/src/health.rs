//! How a member's backup is doing, for metrics, `synod status` and the log.

use std::fmt;
use std::time::Duration;

use crate::Error;

/// The status of a member that does not upload.
pub const STANDBY: &str = "standby";
/// From this lag on, beyond the interval, the status calls the backup behind.
const BEHIND: Duration = Duration::from_secs(3);

/// The activities that fail and recover independently.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Activity {
    Changes,
    Base,
    /// From the loss of an object until the next base.
    Repair,
    Audit,
    Retention,
}

/// The state of a member's backup.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// While this member uploads: a time of the monotonic clock, and the lag at that time.
    lag: Option<(Duration, Duration)>,
    /// The least time between two uploads.
    pub interval: Duration,
    /// The newest revision that this member knows to be restorable; 0: none.
    pub revision: u64,
    /// Bytes uploaded.
    pub uploaded_bytes: u64,
    /// Operations that failed.
    pub failures: u64,
    /// How often the changes could not be continued.
    pub gaps: u64,
    /// How often an object that the newest state needs was missing or damaged.
    pub losses: u64,
    /// How often the directory held another history.
    pub conflicts: u64,
    /// The cluster's directory under the URL.
    pub cluster: String,
    /// The uploaded bytes of a base in progress.
    pub(crate) base_bytes: Option<u64>,
    misconfiguration: Option<Error>,
    errors: [Option<Error>; 5],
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

    /// The time since the backup was known to be complete; zero on other members than the uploader.
    #[must_use]
    pub fn lag(&self) -> Duration {
        self.lag.map(|(_, lag)| lag).unwrap_or_default()
    }

    /// The current failure.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.misconfiguration.iter().chain(self.errors.iter().flatten()).next()
    }

    /// Whether a failure keeps new changes from becoming restorable.
    pub(crate) fn is_stuck(&self) -> bool {
        [Activity::Changes, Activity::Repair].iter().any(|it| self.errors[*it as usize].is_some())
    }

    pub(crate) fn advance(&mut self, uptime: Duration) {
        self.lag = self.lag.map(|(at, lag)| (uptime, lag + uptime.saturating_sub(at)));
    }

    pub(crate) fn raise_lag(&mut self, uptime: Duration, lag: Duration) {
        self.advance(uptime);
        self.lag = Some((uptime, self.lag().max(lag)));
    }

    /// `complete_at` is the time at which that was the newest state, if it is known.
    pub(crate) fn set_restorable(&mut self, revision: u64, complete_at: Option<Duration>) {
        self.record(Activity::Repair, Ok(()));
        (self.revision, self.lag) =
            (revision, complete_at.map(|at| (at, Duration::ZERO)).or(self.lag));
    }

    pub(crate) fn set_lost(&mut self, error: &Error) {
        (self.revision, self.losses, self.gaps) = (0, self.losses + 1, self.gaps + 1);
        self.errors[Activity::Repair as usize] =
            Some(Error::Other(format!("{error}; uploading a new base")));
    }

    pub(crate) fn end_session(&mut self, error: Error) {
        (self.revision, self.base_bytes) = (0, None);
        self.errors[Activity::Base as usize..].fill(None);
        self.record::<()>(Activity::Changes, Err(error));
    }

    pub(crate) fn stand_by(&mut self) {
        (self.lag, self.revision, self.base_bytes, self.errors) = Default::default();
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
        let (Health { revision, cluster, .. }, lag) = (self, self.lag().as_secs_f64());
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
        self.base_bytes
            .map_or(Ok(()), |bytes| write!(f, "; {} MiB of a new base uploaded", bytes >> 20))
    }
}
