//! The users of this process's connections.
//!
//! As with TLS, the command line says it once, before the first connection.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_api::etcdserverpb as pb;

/// A token is used for new connections for so long: servers forget one that is not used for minutes.
const TOKEN_AGE_MAX: Duration = Duration::from_secs(60);

struct User {
    /// The endpoints at which this user logs in; `None`: at all others.
    at: Option<Vec<SocketAddr>>,
    name: String,
    password: String,
    token: Option<(String, Instant)>,
    /// Whether the token was given, and there is no password to get another.
    is_token_given: bool,
}

static USERS: Mutex<Vec<User>> = Mutex::new(Vec::new());

fn users() -> MutexGuard<'static, Vec<User>> {
    USERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn with_user<T>(endpoint: SocketAddr, act: impl FnOnce(&mut User) -> T) -> Option<T> {
    let mut users = users();
    let is_here = |user: &User| user.at.as_ref().is_some_and(|at| at.contains(&endpoint));
    let place = users.iter().position(is_here).or_else(|| users.iter().position(|user| user.at.is_none()))?;
    Some(act(&mut users[place]))
}

fn add(user: User) {
    let mut users = users();
    users.retain(|known| known.at != user.at);
    users.push(user);
}

/// Makes all further connections of this process in this user's name.
pub fn register(name: &str, password: &str) {
    let (name, password) = (name.to_owned(), password.to_owned());
    add(User { at: None, name, password, token: None, is_token_given: false });
}

/// The same for connections to these endpoints only.
pub fn register_at(endpoints: Vec<SocketAddr>, name: &str, password: &str) {
    let (name, password) = (name.to_owned(), password.to_owned());
    add(User { at: Some(endpoints), name, password, token: None, is_token_given: false });
}

/// Shows this token on all further connections.
pub fn register_token(token: String) {
    let token = Some((token, Instant::now()));
    add(User { at: None, name: String::new(), password: String::new(), token, is_token_given: true });
}

/// Forgets the tokens after a server has refused one.
pub fn forget_tokens() {
    users().iter_mut().filter(|user| !user.is_token_given).for_each(|user| user.token = None);
}

/// Whether there is a password to get a new token with.
#[must_use]
pub fn can_log_in() -> bool {
    users().iter().any(|user| !user.is_token_given)
}

/// What a new connection shows.
pub(crate) struct Login {
    pub(crate) request: pb::AuthenticateRequest,
    /// A token that is still fresh, in place of the request.
    pub(crate) token: Option<String>,
}

/// The login at an endpoint, if there is a user for it.
pub(crate) fn at(endpoint: SocketAddr) -> Option<Login> {
    with_user(endpoint, |user| {
        let is_fresh = |since: &Instant| user.is_token_given || since.elapsed() < TOKEN_AGE_MAX;
        let fresh = user.token.as_ref().filter(|(_, since)| is_fresh(since));
        let request = pb::AuthenticateRequest { name: user.name.clone(), password: user.password.clone() };
        Login { request, token: fresh.map(|(token, _)| token.clone()) }
    })
}

/// Keeps a token for further connections.
pub(crate) fn keep_token(endpoint: SocketAddr, token: String) {
    with_user(endpoint, |user| user.token = Some((token, Instant::now())));
}
