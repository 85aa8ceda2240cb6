//! A client's TLS configuration: the servers that it trusts, and the certificate that it presents.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, Error};

use crate::names::{self, AllowedNames};
use crate::profile::Purpose;
use crate::reload::{Checks, KEEPING_CERTIFICATES};
use crate::revocation_file::RevocationFile;
use crate::rules::{Rules, checks_signatures};
use crate::trust::Trust;
use crate::{Reloadable, TlsError, choices, identity};

/// The files and rules of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientFiles {
    /// The certificate and key that the client presents if the server asks.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Whether to skip the checks of the server's chain and host name. Anybody can then impersonate
    /// the server.
    pub trusts_everybody: bool,
    /// The trusted servers, and the TLS versions and protocols to offer.
    pub rules: Rules,
}

/// A client's TLS configuration, which is reloaded when its files change.
pub type ClientSide = Reloadable<ClientConfig>;

impl ClientFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// One sentence that names the file that cannot be used.
    pub fn open(self) -> Result<ClientSide, TlsError> {
        self.open_with_revocations(None)
    }

    /// As [`ClientFiles::open`], and refuses servers that this file of revocation lists names.
    ///
    /// # Errors
    /// One sentence that names the file that cannot be used.
    pub fn open_with_revocations(self, revoked: Option<PathBuf>) -> Result<ClientSide, TlsError> {
        let revoked = RevocationFile::open(revoked, Purpose::Server)?;
        let mut paths: Vec<PathBuf> = self.rules.authorities.iter().cloned().collect();
        if let Some((certificate, key)) = &self.identity {
            paths.extend([certificate.clone(), key.clone()]);
        }
        Reloadable::new(
            paths,
            Checks::AtHandshakes(revoked.source()),
            KEEPING_CERTIFICATES,
            move || self.config(&revoked),
        )
    }

    fn config(&self, revoked: &RevocationFile) -> Result<ClientConfig, TlsError> {
        let trust = if self.trusts_everybody {
            None
        } else {
            Some(revoked.read_trust(self.rules.authorities.as_deref())?)
        };
        let verifier =
            ServerVerifier { trust, revoked: revoked.clone(), allowed: self.rules.allowed.clone() };
        let builder = ClientConfig::builder_with_provider(self.rules.choices.provider.clone())
            .with_protocol_versions(self.rules.choices.versions())
            .map_err(choices::misfit)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                builder.with_client_cert_resolver(identity::read(certificate, key)?)
            }
        };
        config.alpn_protocols = self.rules.alpn();
        Ok(config)
    }
}

/// Checks servers' certificates.
#[derive(Debug)]
struct ServerVerifier {
    /// `None` skips the checks of chain, revocation and host name; `allowed` still applies.
    trust: Option<Arc<Trust>>,
    revoked: RevocationFile,
    allowed: AllowedNames,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _stapled: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trust) = &self.trust {
            trust.verify(
                certificate,
                intermediates,
                Purpose::Server,
                &*self.revoked.current()?,
                now,
            )?;
            names::check_host(certificate, &name.to_str())?;
        }
        self.allowed.check(certificate)?;
        Ok(ServerCertVerified::assertion())
    }

    checks_signatures! { verify_tls12_signature verify_tls13_signature }
}
