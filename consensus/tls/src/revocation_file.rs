//! The file of revocation lists, for handshakes and for open connections.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::profile::Purpose;
use crate::refusal::Refusal;
use crate::reload::{Checks, Revocations};
use crate::revocable::OpenConnections;
use crate::revocation::RevokedSerials;
use crate::trust::Trust;
use crate::{Reloadable, TlsError};

/// How often the file is checked for the sake of open connections.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A file of revocation lists, or none. It is reloaded separately from the certificates, so that a
/// broken key file cannot delay a revocation.
#[derive(Clone)]
pub(crate) struct RevocationFile {
    file: Option<Arc<Reloadable<Arc<RevokedSerials>>>>,
    enforcer: Arc<Enforcer>,
}

/// Applies the latest lists to the open connections.
struct Enforcer {
    /// The role of the other side of those connections.
    purpose: Purpose,
    connections: Arc<OpenConnections>,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    revoked: Arc<RevokedSerials>,
    trust: Option<Arc<Trust>>,
}

impl Enforcer {
    /// Applies a change of the lists or of the trusted CAs. `change` returns whether it has changed
    /// anything.
    fn update(&self, change: impl FnOnce(&mut Latest) -> bool) {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if !change(&mut latest) {
            return;
        }
        let Some(trust) = latest.trust.clone() else { return };
        let revoked = latest.revoked.clone();
        let purpose = self.purpose;
        self.connections
            .apply(Box::new(move |chain, at| trust.is_revoked(chain, purpose, &revoked, at)));
    }
}

impl RevocationFile {
    /// `purpose` is the role of the side whose certificates the lists apply to.
    pub(crate) fn open(
        path: Option<PathBuf>,
        purpose: Purpose,
    ) -> Result<RevocationFile, TlsError> {
        let enforcer =
            Arc::new(Enforcer { purpose, connections: Arc::default(), latest: Mutex::default() });
        let Some(path) = path else { return Ok(RevocationFile { file: None, enforcer }) };
        let warning = "the changed revocation list cannot be used; refusing all certificates";
        let shared = enforcer.clone();
        // A file that cannot be read is no evidence of a revocation, so it ends no open connection.
        let file =
            Reloadable::new(vec![path.clone()], Checks::Every(CHECK_EVERY), warning, move || {
                let revoked = Arc::new(RevokedSerials::read(&path)?);
                shared.update(|latest| {
                    std::mem::replace(&mut latest.revoked, revoked.clone()) != revoked
                });
                Ok(revoked)
            })?;
        Ok(RevocationFile { file: Some(Arc::new(file)), enforcer })
    }

    /// Reads the trusted CAs, and keeps them for the checks of open connections: the lists may revoke
    /// one of them.
    pub(crate) fn read_trust(&self, path: Option<&Path>) -> Result<Arc<Trust>, TlsError> {
        let trust = Arc::new(Trust::read(path)?);
        if self.file.is_some() {
            self.enforcer.update(|latest| {
                latest.trust = Some(trust.clone());
                true
            });
        }
        Ok(trust)
    }

    /// The file, for the configurations whose handshakes must have it checked.
    pub(crate) fn source(&self) -> Option<Revocations> {
        let file = self.file.as_ref()?.source.clone();
        Some(Revocations { file, connections: self.enforcer.connections.clone() })
    }

    /// The serial numbers that the file listed at its last check. If that check has failed, every
    /// certificate is refused, because any of them may have been revoked. A check that hangs shows
    /// no change of the file, so the previous list stays in force.
    pub(crate) fn current(&self) -> Result<Arc<RevokedSerials>, Refusal> {
        let Some(file) = &self.file else { return Ok(Arc::default()) };
        file.latest().map(Arc::unwrap_or_clone).map_err(|error| {
            Refusal::Invalid(format!(
                "no certificate is accepted until the revocation list is repaired: {error}"
            ))
        })
    }
}

impl std::fmt::Debug for RevocationFile {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("RevocationFile").field(&self.file).finish()
    }
}
