//! How a member's backup is doing, for metrics, `synod status` and the log.

use std::fmt;
use std::time::{Duration, Instant};

use crate::Error;

/// The status of a member that does not upload.
pub const STANDBY: &str = "standby";
/// From this lag on, the status calls the backup behind.
const BEHIND: Duration = Duration::from_secs(3);

/// The activities that fail and recover independently.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Activity {
    Changes,
    Base,
    Retention,
}

/// The state of a member's backup.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// While this member uploads: when the backup last had everything, or else when it took over.
    pub(crate) complete_at: Option<Instant>,
    /// The newest revision that this member knows to be restorable; 0: none.
    pub revision: u64,
    /// Bytes uploaded.
    pub uploaded_bytes: u64,
    /// Operations that failed.
    pub failures: u64,
    /// How often the changes could not be continued.
    pub gaps: u64,
    /// The cluster's directory under the URL.
    pub(crate) cluster: String,
    pub(crate) errors: [Option<Error>; 3],
}

impl Health {
    /// Whether this member is the one that uploads.
    #[must_use]
    pub fn is_uploader(&self) -> bool {
        self.complete_at.is_some()
    }

    /// The time since the backup was known to be complete; zero on other members than the uploader.
    #[must_use]
    pub fn lag(&self) -> Duration {
        self.complete_at.map(|at| at.elapsed()).unwrap_or_default()
    }

    /// The current failure.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.errors.iter().flatten().next()
    }

    /// Records an outcome. Only the start and the end of an outage are logged.
    pub(crate) fn record<T>(&mut self, activity: Activity, outcome: Result<T, Error>) -> Option<T> {
        let last = &mut self.errors[activity as usize];
        match (&last, &outcome) {
            (None, Err(error)) => tracing::warn!(?activity, %error, "the backup is failing; retrying"),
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
            _ if !self.is_uploader() => f.write_str(STANDBY),
            Some(error) => write!(f, "FAILING, {lag:.0} s behind: {error}"),
            None if *revision == 0 => write!(f, "starting, {lag:.0} s behind"),
            None if self.lag() >= BEHIND => write!(f, "SLOW, {lag:.0} s behind, at revision {revision}"),
            None => write!(f, "ok, at revision {revision}, cluster {cluster}"),
        }
    }
}
