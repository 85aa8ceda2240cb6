//! Where a call comes from: its connection and, once its token is checked, its user.
//!
//! Each user of a connection has an *account*, which counts its load and identifies it for fair
//! admission.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use synod_kv::watch::AudienceId;

use super::clients::{Account, ClientTable, Load};
use crate::fairness::ClientId;

/// Users of one connection whose accounts stay open between calls; a further one closes the oldest.
const CONNECTION_USERS_MAX: usize = 8;

/// The client's end of a connection.
pub(crate) struct Remote {
    /// The common name in the client's certificate.
    pub(crate) certificate_name: Option<String>,
    /// The account for calls without a valid token.
    default: Arc<Account>,
    /// The accounts of the connection's users, the oldest first.
    users: Mutex<Vec<Arc<Account>>>,
    /// Whether a watch of this connection has ever asked for progress notifications.
    wants_progress: AtomicBool,
}

impl Remote {
    pub(crate) fn new(
        clients: &Arc<ClientTable>,
        address: &str,
        certificate_name: Option<String>,
    ) -> Arc<Remote> {
        let default =
            Arc::new(clients.open(certificate_name.as_deref().unwrap_or_default(), address.into()));
        Arc::new(Remote {
            certificate_name,
            default,
            users: Mutex::default(),
            wants_progress: false.into(),
        })
    }

    /// Returns the account for work that belongs to no single call. The connection's newest user
    /// pays for it.
    pub(crate) fn account(&self) -> Arc<Account> {
        self.users.lock().last().unwrap_or(&self.default).clone()
    }

    /// Returns the account of a user on this connection, and opens it if necessary.
    fn account_of(&self, user: &str) -> Arc<Account> {
        let mut users = self.users.lock();
        if let Some(known) = users.iter().chain([&self.default]).find(|account| account.is_of(user))
        {
            return known.clone();
        }
        if users.len() == CONNECTION_USERS_MAX {
            users.remove(0);
        }
        let account = Arc::new(self.default.sibling(user));
        users.push(account.clone());
        account
    }
}

/// The origin of the calls with the same credentials on a connection. The default is the member
/// itself.
#[derive(Clone, Default)]
pub(crate) struct Origin(Option<Arc<Source>>);

struct Source {
    remote: Arc<Remote>,
    /// The user's account, once `Origin::identify` has been called.
    user: OnceLock<Arc<Account>>,
}

impl Origin {
    pub(crate) fn new(remote: Option<&Arc<Remote>>) -> Origin {
        Origin(
            remote.map(|remote| Arc::new(Source { remote: remote.clone(), user: OnceLock::new() })),
        )
    }

    /// Records the user, once its credentials are verified. Until then the calls count for the
    /// connection, so that no client can use up the share of another user.
    pub(crate) fn identify(&self, user: &str) {
        if let Some(source) = &self.0 {
            source.user.get_or_init(|| source.remote.account_of(user));
        }
    }

    /// Returns the user's account, or the connection's default account while the user is unknown.
    /// `None` for the member itself.
    pub(crate) fn account(&self) -> Option<&Account> {
        self.0.as_deref().map(|source| &**source.user.get().unwrap_or(&source.remote.default))
    }

    /// Returns the identity under which fair admission counts the calls.
    pub(crate) fn client(&self) -> ClientId {
        self.account().map(|account| account.id).unwrap_or_default()
    }

    pub(crate) fn add(&self, load: Load) {
        if let Some(account) = self.account() {
            account.add(load);
        }
    }

    /// Notes that a watch of this connection asks for progress, and returns the connection's
    /// audience at the hub.
    pub(crate) fn ask_for_progress(&self) -> Option<AudienceId> {
        self.0.as_ref()?.remote.wants_progress.store(true, Relaxed);
        self.audience()
    }

    /// The connection's audience, if a watch has asked for progress.
    pub(crate) fn audience(&self) -> Option<AudienceId> {
        let remote = &self.0.as_ref()?.remote;
        remote.wants_progress.load(Relaxed).then(|| remote.default.number)
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.account().map(|account| &account.name).fmt(f)
    }
}
