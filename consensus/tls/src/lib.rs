//! TLS for every port and every client: certificates from files, reloaded when they change.
//!
//! | module | what |
//! |---|---|
//! | [`choices`] | versions and cipher suites, by the names that etcd's flags have |
//! | [`pem`] | files of certificates, keys and revocation lists |
//! | `reload` | noticing that they have changed |
//! | `identity` | the certificate and key that one side presents |
//! | `expiry` | when the certificates in use expire |
//! | [`server`] | what a port shows, and whom it asks for a certificate |
//! | [`client`] | whom a client trusts, and what it shows |
//! | `x509` | reading a certificate |
//! | `names` | the names in a certificate |
//! | `trust` | the trusted CAs, and the search for a path to one |
//! | `aws_lc` | AWS-LC's path validation |
//! | `profile`, `constraints` | what etcd demands of certificates beyond that |
//! | `revocation` | revocation lists |
//! | `refusal` | why a handshake fails, in sentences |
//! | `rules` | what both decide alike |
//! | [`made`] | certificates that a member makes for itself (`--auto-tls`) |
//! | [`socket`] | a TCP or Unix socket that can move to another thread, and what TLS makes of it |
//! | [`pipe`] | a connection that several threads write to |
//! | [`handshake`] | handshakes, on a thread of their own |

mod aws_lc;
pub mod choices;
pub mod client;
mod constraints;
mod expiry;
pub mod handshake;
mod identity;
pub mod made;
mod names;
pub mod pem;
pub mod pipe;
mod profile;
mod refusal;
mod reload;
mod revocation;
mod rules;
pub mod server;
pub mod socket;
mod trust;
mod x509;

use std::path::Path;
use std::sync::{Arc, LazyLock};

pub use expiry::certificate_expiries;
pub use names::{AllowedNames, covers};
pub use reload::Reloadable;
pub use rules::Rules;
use rustls::crypto::CryptoProvider;
pub use rustls::{ClientConnection, Connection, ServerConnection};

/// Why TLS cannot be had: one sentence that names the file.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(crate) fn new(why: impl Into<String>) -> TlsError {
        TlsError(why.into())
    }

    pub(crate) fn in_file(path: &Path, why: impl std::fmt::Display) -> TlsError {
        TlsError(format!("{}: {why}", path.display()))
    }
}

/// The cryptography behind all of it. AES-128 comes first, as in Go: it is strong enough, and its handshakes use SHA-256,
/// for which processors have instructions, instead of SHA-384.
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !format!("{:?}", suite.suite()).contains("_AES_128_"));
    Arc::new(provider)
});
