//! TLS for every port and every client: certificates from files, reloaded when they change.
//!
//! | module | what |
//! |---|---|
//! | [`choices`] | versions and cipher suites, by the names that etcd's flags have |
//! | [`pem`] | files of certificates, keys and revocation lists |
//! | `reload`, `reloader`, `fingerprint` | reloading changed files, on other threads |
//! | `identity` | the certificate and key that one side presents |
//! | `expiry` | when the certificates in use expire |
//! | [`server`] | a port's configuration, and its check of client certificates |
//! | [`client`] | a client's configuration, and its check of server certificates |
//! | `x509` | reading a certificate |
//! | `names` | the names in a certificate |
//! | `trust` | the trusted CAs, and the search for a path to one |
//! | `validation` | path validation, by AWS-LC or webpki |
//! | `provider`, `direct` | the crypto provider; one that needs no provider feature of rustls |
//! | `profile`, `constraints` | what etcd demands of certificates beyond that |
//! | `revocation`, `revocation_file`, `revocable` | revocation lists; their file; the open connections that a revocation ends |
//! | `refusal` | why a handshake fails, in sentences |
//! | `rules` | the settings and signature checks that clients and servers share |
//! | [`made`] | self-signed certificates (`--auto-tls`) |
//! | [`socket`] | a TCP or Unix socket that can move to another thread, and its TLS stream |
//! | [`pipe`] | a connection that several threads write to |
//! | [`handshake`] | handshakes, on a thread of their own |

#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

pub mod choices;
pub mod client;
mod constraints;
#[cfg(all(feature = "aws-lc", any(test, not(feature = "aws-lc-rs"))))]
mod direct;
mod expiry;
mod fingerprint;
pub mod handshake;
mod identity;
pub mod made;
mod names;
pub mod pem;
pub mod pipe;
mod profile;
mod provider;
mod refusal;
mod reload;
mod reloader;
mod revocable;
mod revocation;
mod revocation_file;
mod rules;
pub mod server;
pub mod socket;
mod trust;
mod validation;
mod x509;

use std::path::Path;

pub use expiry::certificate_expiries;
pub use names::{AllowedNames, covers};
pub use refusal::{RefusedCertificate, is_plain_text, refused_certificate};
pub use reload::Reloadable;
pub use rules::Rules;
pub use rustls::{ClientConnection, Connection, ServerConnection};

/// The reason why TLS cannot be set up, in one sentence that names the file or flag.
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
