//! Login tokens.
//!
//! A simple token is a random string that a member returns to a user after a check of the password.
//! The login goes through the log, so that every member knows the token, but only as a digest:
//! neither the log nor a snapshot contains a usable token. Tokens are not replicated state, and do
//! not survive a restart. Each member expires them by its own clock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The SHA-256 of a token.
pub type Digest = [u8; 32];

/// Logins that are remembered; beyond it, the least recently used one expires.
pub const TOKENS_MAX: usize = 65_536;

#[derive(Debug)]
struct Login {
    name: String,
    /// When the token was last used, in seconds of this member's clock. It is 0 until the first use
    /// or sweep, because applying a login has no clock.
    used: AtomicU64,
}

/// The logins that a member knows.
#[derive(Debug, Default)]
pub struct Tokens(BTreeMap<Digest, Login>);

impl Tokens {
    /// Adds a login. If the table is full, drops the least recently used one; logins without a time
    /// count as the newest.
    pub(crate) fn add(&mut self, token: Digest, name: &str) {
        if self.0.len() >= TOKENS_MAX {
            let oldest = self.0.iter().min_by_key(|(_, login)| match login.used.load(Relaxed) {
                0 => u64::MAX,
                used => used,
            });
            if let Some(oldest) = oldest.map(|(token, _)| *token) {
                self.0.remove(&oldest);
            }
        }
        self.0.insert(token, Login { name: name.to_owned(), used: AtomicU64::new(0) });
    }

    /// Ends a user's logins, as etcd does when the user is deleted or its password changes.
    pub(crate) fn forget_user(&mut self, name: &str) {
        self.0.retain(|_, login| login.name != name);
    }

    /// Drops all logins.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the user of a token that has not expired. As in etcd, each use restarts the token's
    /// time to live, on this member only. `now` and `ttl` are in seconds, and `now` must not be 0.
    #[must_use]
    pub fn user(&self, token: &Digest, now: u64, ttl: u64) -> Option<&str> {
        let login = self.0.get(token)?;
        let used = login.used.load(Relaxed);
        if used != 0 && now.saturating_sub(used) >= ttl {
            return None;
        }
        login.used.store(now, Relaxed);
        Some(&login.name)
    }

    /// Drops expired logins, and starts the time to live of those that were never used. `now` and
    /// `ttl` are in seconds, and `now` must not be 0.
    pub fn sweep(&mut self, now: u64, ttl: u64) {
        self.0.retain(|_, login| {
            let used = login.used.get_mut();
            if *used == 0 {
                *used = now;
            }
            now.saturating_sub(*used) < ttl
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A token lives as long as it is used, independent of sweeps in between; it ends with its
    /// user.
    #[test]
    fn tokens_end() {
        let mut tokens = Tokens::default();
        let known = |tokens: &Tokens, token: u8, now| {
            tokens.user(&[token; 32], now, 300).map(str::to_owned)
        };
        for (token, name) in [(1, "a"), (2, "b"), (3, "a")] {
            tokens.add([token; 32], name);
        }
        tokens.sweep(10, 300);
        assert_eq!(known(&tokens, 1, 309).as_deref(), Some("a"));
        assert_eq!(known(&tokens, 2, 310), None, "never used");
        assert_eq!(known(&tokens, 1, 608).as_deref(), Some("a"), "used meanwhile");
        tokens.sweep(609, 300);
        assert_eq!(tokens.0.len(), 1);
        tokens.forget_user("a");
        assert_eq!(known(&tokens, 1, 609), None);
    }

    /// Memory is bounded for any number of logins, and active users stay logged in.
    #[test]
    fn tokens_are_bounded() {
        let mut tokens = Tokens::default();
        let token = |number: usize| {
            let mut token = [0; 32];
            token[..8].copy_from_slice(&number.to_le_bytes());
            token
        };
        for number in 0..TOKENS_MAX {
            tokens.add(token(number), "a");
        }
        assert!(
            tokens.user(&token(0), 9, 300).is_some() && tokens.user(&token(7), 5, 300).is_some()
        );
        tokens.add(token(TOKENS_MAX), "b");
        assert_eq!(tokens.0.len(), TOKENS_MAX);
        assert!(
            tokens.user(&token(0), 9, 300).is_some() && tokens.user(&token(7), 9, 300).is_none()
        );
    }
}
