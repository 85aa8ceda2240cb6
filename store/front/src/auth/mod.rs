//! Authentication: passwords, and the tokens that clients get for them.
//!
//! Users, roles and permissions are in the store ([`synod_kv::auth`]). `service/caller.rs` checks
//! them for each call.

mod jwt;
mod keys;
mod password;

use std::sync::Arc;
use std::time::Duration;

pub use self::jwt::Jwt;
pub use self::password::{PASSWORD_BYTES_MAX, hash};
pub(crate) use self::password::{is_bcrypt, verify};

/// The default cost of bcrypt, as in etcd.
pub const BCRYPT_COST: u32 = 10;

/// How users authenticate (`--auth-token`, `--auth-token-ttl`, `--bcrypt-cost`,
/// `--client-cert-auth`).
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// The kind of tokens.
    pub tokens: TokenKind,
    /// The bcrypt cost of new password hashes. Each step doubles the time of a hash.
    pub bcrypt_cost: u32,
    /// Whether the common name of a client's certificate is its user.
    pub has_certificate_users: bool,
    /// Whether the member refuses to disable authentication (`--root-password`).
    pub is_required: bool,
}

/// The kind of tokens.
#[derive(Clone, Debug)]
pub enum TokenKind {
    /// A token is random text. Its digest is replicated, so every member accepts it.
    Simple {
        /// The duration without use after which a token expires.
        ttl: Duration,
    },
    /// Signed JSON Web Tokens.
    Jwt(Arc<Jwt>),
    /// No tokens are issued or accepted, so only certificates identify users.
    Disabled,
}

impl Default for AuthOptions {
    fn default() -> AuthOptions {
        AuthOptions {
            tokens: TokenKind::Simple { ttl: Duration::from_secs(300) },
            bcrypt_cost: BCRYPT_COST,
            has_certificate_users: false,
            is_required: false,
        }
    }
}
