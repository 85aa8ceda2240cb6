//! TLS in a cluster: a CA, and one certificate that all members and clients use. In the slow
//! profile each machine has its own.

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

/// The host that every certificate is for.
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
    /// The flags with which a command of Synod or etcdctl uses it.
    #[must_use]
    pub fn client_flags(&self) -> [String; 3] {
        [("cacert", &self.authority), ("cert", &self.file), ("key", &self.key)]
            .map(|(flag, file)| format!("--{flag}={}", file.display()))
    }
}

/// The CA of a cluster.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn create() -> Result<Authority> {
        let mut authority = parameters(&[], "rig CA")?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority(CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?))
    }

    /// Writes a certificate for these hosts into `directory`.
    fn certify(&self, hosts: &[&str], directory: &Path) -> Result<Certificate> {
        let mut leaf = parameters(hosts, "rig")?;
        // This group makes the holder an administrator of a Kubernetes API server in front of the
        // cluster.
        leaf.distinguished_name.push(DnType::OrganizationName, "system:masters");
        leaf.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let leaf = leaf.signed_by(&key, &self.0)?;

        let files = Certificate {
            authority: directory.join("ca.pem"),
            file: directory.join("cert.pem"),
            key: directory.join("key.pem"),
        };
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            fs::write(&files.authority, self.0.pem())?;
            fs::write(&files.file, leaf.pem())?;
            fs::write(&files.key, key.serialize_pem())
        };
        write()
            .with_context(|| format!("cannot create a certificate in {}", directory.display()))?;
        Ok(files)
    }
}

fn parameters(hosts: &[&str], common_name: &str) -> Result<CertificateParams> {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut parameters = CertificateParams::new(hosts)?;
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    // Also for a machine whose clock was never set.
    parameters.not_before = rcgen::date_time_ymd(1970, 1, 1);
    Ok(parameters)
}

/// The TLS settings of a cluster's members and of its clients.
pub(crate) struct Security {
    pub(crate) certificate: Certificate,
    pub(crate) grpc: Arc<ClientSide>,
    pub(crate) http: Arc<rustls::ClientConfig>,
    tls: Tls,
    authority: Authority,
    /// The hosts that `certificate` is for.
    hosts: Vec<String>,
}

impl Security {
    /// Writes the files into `directory`, unless there is no TLS. The certificate is for `hosts`.
    pub(crate) fn create(tls: Tls, hosts: &[&str], directory: &Path) -> Result<Option<Security>> {
        if tls == Tls::None {
            return Ok(None);
        }
        let authority = Authority::create()?;
        let certificate = authority.certify(hosts, directory)?;
        let mut client = ClientFiles::default();
        if tls == Tls::Mutual {
            client.identity = Some((certificate.file.clone(), certificate.key.clone()));
            client.rules.authorities = Some(certificate.authority.clone());
        } else {
            client.trusts_everybody = true;
        }
        let open = |speaks| {
            ClientFiles { rules: Rules { speaks, ..client.rules.clone() }, ..client.clone() }.open()
        };
        let grpc = Arc::new(open(&["h2"])?);
        let http = open(&["http/1.1"])?.current();
        let hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
        Ok(Some(Security { certificate, grpc, http, tls, authority, hosts }))
    }

    /// Writes a further certificate into `directory`, which is also for this host name.
    pub(crate) fn certify(&self, name: &str, directory: &Path) -> Result<Certificate> {
        self.authority.certify(&[name, HOST], directory)
    }

    /// Replaces the cluster's certificate and key. As with most tools, the two files change one
    /// after the other.
    pub(crate) fn rotate(&self) -> Result<()> {
        let hosts: Vec<&str> = self.hosts.iter().map(String::as_str).collect();
        let Certificate { file, key, .. } = &self.certificate;
        let new = self.authority.certify(&hosts, &file.with_file_name("next"))?;
        let replace = || fs::rename(&new.key, key).and_then(|()| fs::rename(&new.file, file));
        replace().with_context(|| format!("cannot replace {}", file.display()))
    }

    /// The flags of a member with this certificate.
    pub(crate) fn flags(&self, certificate: &Certificate) -> Vec<String> {
        let identity = |side: &str| {
            [
                format!("--{side}cert-file={}", certificate.file.display()),
                format!("--{side}key-file={}", certificate.key.display()),
            ]
        };
        let mut flags = identity("").to_vec();
        if self.tls == Tls::Mutual {
            flags.extend(identity("peer-"));
            for side in ["", "peer-"] {
                flags.push(format!("--{side}trusted-ca-file={}", certificate.authority.display()));
                flags.push(format!("--{side}client-cert-auth"));
            }
        } else {
            flags.push("--peer-auto-tls".to_owned());
        }
        flags
    }
}
