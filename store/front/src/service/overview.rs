//! What the dashboard needs besides the API: the state of a login, and the members' reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::Service;
use crate::call::metadata::Metadata;
use crate::diagnosis::Observation;

/// A survey is reused for this long. The dashboard needs no login, so without this limit any client
/// could make the member flood its peers with connections.
const SURVEY_AGE_MAX: Duration = Duration::from_millis(500);

/// The latest survey of the members, with the time at which it ended. The lock is held during a
/// survey, so that concurrent requests share it.
pub(super) type LatestSurvey = tokio::sync::Mutex<Option<(Instant, Arc<[Observation]>)>>;

/// The state of the login that a request shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LoginState {
    /// Authentication is disabled.
    Needless,
    /// The request has no token.
    Missing,
    /// The token belongs to a user.
    Valid,
    /// The token has expired, or its user has changed.
    Ended,
}

impl Service {
    /// Checks the token of a request. It needs no quorum.
    pub(crate) async fn login_state(&self, metadata: &Metadata) -> LoginState {
        if !self.is_auth_enabled() {
            LoginState::Needless
        } else if metadata.credentials.token.is_none() {
            LoginState::Missing
        } else if self.identify(metadata).await.is_ok() {
            LoginState::Valid
        } else {
            LoginState::Ended
        }
    }

    /// The reports of all members, from a survey that has just ended.
    pub(crate) async fn recent_survey(&self) -> Arc<[Observation]> {
        let mut latest = self.latest_survey.lock().await;
        if let Some((ended, members)) = &*latest
            && ended.elapsed() < SURVEY_AGE_MAX
        {
            return members.clone();
        }
        let members: Arc<[Observation]> = self.backend.cluster_reports().await.into();
        *latest = Some((Instant::now(), members.clone()));
        members
    }
}
