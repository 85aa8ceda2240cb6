//! TLS in a cluster: a CA, and one certificate that all members and clients use.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use synod_tls::Rules;
use synod_tls::client::{ClientFiles, ClientSide};

/// The host that the certificate is for.
pub(crate) const HOST: &str = "127.0.0.1";

/// How the client and peer ports are protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// Not at all.
    None,
    /// They are encrypted, but nobody verifies a certificate.
    Server,
    /// All sides present the certificate and verify it.
    Mutual,
}

/// The PEM files of a certificate for 127.0.0.1, for servers and clients.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The CA's certificate.
    pub authority: PathBuf,
    /// The certificate.
    pub file: PathBuf,
    /// Its key, in PKCS #8.
    pub key: PathBuf,
}

impl Certificate {
    fn create(directory: &Path) -> Result<Certificate> {
        let mut authority = CertificateParams::default();
        authority.distinguished_name.push(DnType::CommonName, "rig CA");
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        // Also for a machine whose clock was never set.
        authority.not_before = rcgen::date_time_ymd(1970, 1, 1);
        let not_before = authority.not_before;
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;

        let mut leaf = CertificateParams::new([HOST.to_owned()])?;
        leaf.not_before = not_before;
        leaf.distinguished_name.push(DnType::CommonName, "rig");
        // This group makes the holder an administrator of a Kubernetes API server in front of the
        // cluster.
        leaf.distinguished_name.push(DnType::OrganizationName, "system:masters");
        leaf.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let leaf = leaf.signed_by(&key, &authority)?;

        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let files = Certificate {
            authority: directory.join("ca.pem"),
            file: directory.join("cert.pem"),
            key: directory.join("key.pem"),
        };
        fs::write(&files.authority, authority.pem())?;
        fs::write(&files.file, leaf.pem())?;
        fs::write(&files.key, key.serialize_pem())?;
        Ok(files)
    }
}

/// The TLS settings of a cluster's members and of its clients.
pub(crate) struct Security {
    pub(crate) certificate: Certificate,
    pub(crate) flags: Vec<String>,
    pub(crate) grpc: Arc<ClientSide>,
    pub(crate) http: Arc<rustls::ClientConfig>,
}

impl Security {
    /// Writes the files into `directory`, unless there is no TLS.
    pub(crate) fn create(tls: Tls, directory: &Path) -> Result<Option<Security>> {
        if tls == Tls::None {
            return Ok(None);
        }
        let certificate = Certificate::create(directory)
            .with_context(|| format!("cannot create a certificate in {}", directory.display()))?;
        let identity = |side: &str| {
            [
                format!("--{side}cert-file={}", certificate.file.display()),
                format!("--{side}key-file={}", certificate.key.display()),
            ]
        };
        let mut flags = identity("").to_vec();
        let mut client = ClientFiles::default();
        if tls == Tls::Mutual {
            flags.extend(identity("peer-"));
            for side in ["", "peer-"] {
                flags.push(format!("--{side}trusted-ca-file={}", certificate.authority.display()));
                flags.push(format!("--{side}client-cert-auth"));
            }
            client.identity = Some((certificate.file.clone(), certificate.key.clone()));
            client.rules.authorities = Some(certificate.authority.clone());
        } else {
            flags.push("--peer-auto-tls".to_owned());
            client.trusts_everybody = true;
        }
        let open = |speaks| {
            ClientFiles { rules: Rules { speaks, ..client.rules.clone() }, ..client.clone() }.open()
        };
        let grpc = Arc::new(open(&["h2"])?);
        let http = open(&["http/1.1"])?.current();
        Ok(Some(Security { certificate, flags, grpc, http }))
    }
}
