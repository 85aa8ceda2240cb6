//! Certificates for the tests of TLS.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

/// An authority with its certificate in a file.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub(crate) file: PathBuf,
}

impl Authority {
    pub(crate) fn new(folder: &Path, name: &str) -> Authority {
        let mut asked = CertificateParams::new(Vec::new()).expect("no hosts");
        asked.distinguished_name.push(rcgen::DnType::CommonName, name);
        asked.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(asked, KeyPair::generate().expect("a key"))
            .expect("signed");
        let file = folder.join(format!("{name}.pem"));
        fs::write(&file, issuer.pem()).expect("written");
        Authority { issuer, file }
    }

    /// Writes `NAME.pem` and `NAME.key` for loopback; returns their paths.
    pub(crate) fn sign(&self, folder: &Path, name: &str) -> [String; 2] {
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut asked = CertificateParams::new(hosts).expect("good hosts");
        asked.distinguished_name.push(rcgen::DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let signed = asked.signed_by(&key, &self.issuer).expect("signed");
        let paths = ["pem", "key"].map(|kind| folder.join(format!("{name}.{kind}")));
        fs::write(&paths[0], signed.pem()).expect("written");
        fs::write(&paths[1], key.serialize_pem()).expect("written");
        paths.map(|path| path.display().to_string())
    }
}
