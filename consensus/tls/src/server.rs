//! A port's TLS configuration: the certificate that it presents, and the clients that it accepts.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error, ServerConfig};

use crate::names::AllowedNames;
use crate::profile::Purpose;
use crate::reload::{Checks, KEEPING_CERTIFICATES};
use crate::revocation_file::RevocationFile;
use crate::rules::{Rules, checks_signatures};
use crate::trust::Trust;
use crate::{Reloadable, TlsError, choices, identity};

/// The files and rules of a port.
#[derive(Clone, Debug)]
pub struct ServerFiles {
    /// The port's certificate, followed by its intermediate CAs.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// Whether clients must show a certificate.
    pub asks_clients: bool,
    /// The file of certificate revocation lists.
    pub revoked: Option<PathBuf>,
    /// The accepted clients, and the TLS versions and protocols to offer.
    pub rules: Rules,
}

/// A port's TLS configuration, which is reloaded when its files change.
pub type ServerSide = Reloadable<ServerConfig>;

impl ServerFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// One sentence that names the file that cannot be used.
    pub fn open(self) -> Result<ServerSide, TlsError> {
        let mut paths = vec![self.certificate.clone(), self.key.clone()];
        paths.extend(self.rules.authorities.clone());
        let revoked = RevocationFile::open(self.revoked.clone(), Purpose::Client)?;
        Reloadable::new(
            paths,
            Checks::AtHandshakes(revoked.source()),
            KEEPING_CERTIFICATES,
            move || self.config(&revoked),
        )
    }

    fn config(&self, revoked: &RevocationFile) -> Result<ServerConfig, TlsError> {
        let identity = identity::read(&self.certificate, &self.key)?;
        let builder = ServerConfig::builder_with_provider(self.rules.choices.provider.clone())
            .with_protocol_versions(self.rules.choices.versions())
            .map_err(choices::misfit)?;
        let builder = if self.asks_clients {
            builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                trust: revoked.read_trust(self.rules.authorities.as_deref())?,
                revoked: revoked.clone(),
                allowed: self.rules.allowed.clone(),
            }))
        } else {
            builder.with_no_client_auth()
        };
        let mut config = builder.with_cert_resolver(identity);
        config.alpn_protocols = self.rules.alpn();
        // Session resumption is off. It skips the certificate check, so a client whose certificate
        // has been revoked or has expired could return with a ticket.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }
}

/// Checks clients' certificates.
#[derive(Debug)]
struct ClientVerifier {
    trust: Arc<Trust>,
    revoked: RevocationFile,
    allowed: AllowedNames,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(
            certificate,
            intermediates,
            Purpose::Client,
            &*self.revoked.current()?,
            now,
        )?;
        self.allowed.check(certificate)?;
        Ok(ClientCertVerified::assertion())
    }

    checks_signatures! { verify_tls12_signature verify_tls13_signature }
}
