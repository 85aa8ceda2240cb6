//! The users of this process's connections.
//!
//! As with TLS, the command line names them once, before the first connection.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_api::Method;
use synod_api::etcdserverpb as pb;

use crate::{CallError, Client, ServerAddress, transport};

/// New connections reuse a token up to this age: servers forget one that is not used for minutes.
const TOKEN_AGE_MAX: Duration = Duration::from_secs(60);

struct User {
    /// The endpoints at which this user logs in. `None` marks the default user, for all endpoints
    /// without a user of their own.
    at: Option<Vec<ServerAddress>>,
    name: String,
    password: String,
    /// The cached token, and when it was received.
    token: Option<(String, Instant)>,
    /// Whether the token was given, and there is no password to get another.
    is_token_given: bool,
}

static USERS: Mutex<Vec<User>> = Mutex::new(Vec::new());

fn users() -> MutexGuard<'static, Vec<User>> {
    USERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Calls `act` with the user that is registered for this endpoint, or else with the default user.
/// Returns `None` if there is neither.
fn with_user<T>(endpoint: ServerAddress, act: impl FnOnce(&mut User) -> T) -> Option<T> {
    let mut users = users();
    let is_here = |user: &User| user.at.as_ref().is_some_and(|at| at.contains(&endpoint));
    let place = users
        .iter()
        .position(is_here)
        .or_else(|| users.iter().position(|user| user.at.is_none()))?;
    Some(act(&mut users[place]))
}

/// Registers a user, in place of an earlier user for the same endpoints.
fn add(user: User) {
    let mut users = users();
    users.retain(|known| known.at != user.at);
    users.push(user);
}

/// Logs all further connections of this process in as this user.
pub fn register(name: &str, password: &str) {
    let name = name.to_owned();
    let password = password.to_owned();
    add(User { at: None, name, password, token: None, is_token_given: false });
}

/// Logs further connections to these endpoints in as this user, instead of the user of
/// [`register`].
pub fn register_at(endpoints: Vec<ServerAddress>, name: &str, password: &str) {
    let name = name.to_owned();
    let password = password.to_owned();
    add(User { at: Some(endpoints), name, password, token: None, is_token_given: false });
}

/// Sends this token on all further connections.
pub fn register_token(token: String) {
    let token = Some((token, Instant::now()));
    add(User {
        at: None,
        name: String::new(),
        password: String::new(),
        token,
        is_token_given: true,
    });
}

/// Drops the cached tokens, so that the next connection logs in again. Call it when a token was
/// refused, or a server may have restarted. A token from `register_token` is kept.
pub fn forget_tokens() {
    for user in users().iter_mut() {
        if !user.is_token_given {
            user.token = None;
        }
    }
}

/// Whether there is a password to get a new token with.
#[must_use]
pub fn can_log_in() -> bool {
    users().iter().any(|user| !user.is_token_given)
}

/// The token for requests to an endpoint, if it needs one. Logs in on a connection of its own if
/// none is cached.
///
/// # Errors
/// If the endpoint is unreachable; [`CallError`] if the login fails.
pub async fn token(endpoint: impl Into<ServerAddress>) -> anyhow::Result<Option<String>> {
    let endpoint: ServerAddress = endpoint.into();
    match credentials(endpoint) {
        None => Ok(None),
        Some(Credentials::Token(token)) => Ok(Some(token)),
        Some(Credentials::Password(_)) => {
            let socket = transport::open(endpoint).await?;
            let mut client = Client::new(endpoint, socket).await?;
            Ok(log_in(&mut client).await?)
        }
    }
}

/// Returns the token for a new connection, and logs in on `client` unless a usable token is cached.
/// Returns `None` if there is no user, or the server has authentication disabled.
pub(crate) async fn log_in(client: &mut Client) -> Result<Option<String>, CallError> {
    let request = match credentials(client.address()) {
        None => return Ok(None),
        Some(Credentials::Token(token)) => return Ok(Some(token)),
        Some(Credentials::Password(request)) => request,
    };
    match client.call(Method::Authenticate, &request).await {
        Ok(pb::AuthenticateResponse { token, .. }) => {
            with_user(client.address(), |user| user.token = Some((token.clone(), Instant::now())));
            Ok(Some(token))
        }
        // The command then runs without a user, as with etcdctl.
        Err(CallError::Refused(message)) if message.contains("authentication is not enabled") => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

enum Credentials {
    /// A cached token that is still fresh, or a token from `register_token`.
    Token(String),
    Password(pb::AuthenticateRequest),
}

/// The credentials for an endpoint, if there is a user for it.
fn credentials(endpoint: ServerAddress) -> Option<Credentials> {
    with_user(endpoint, |user| match &user.token {
        Some((token, since)) if user.is_token_given || since.elapsed() < TOKEN_AGE_MAX => {
            Credentials::Token(token.clone())
        }
        _ => Credentials::Password(pb::AuthenticateRequest {
            name: user.name.clone(),
            password: user.password.clone(),
        }),
    })
}
