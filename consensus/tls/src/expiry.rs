//! When the certificates that this process has loaded expire, for its metrics.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustls::pki_types::CertificateDer;

use crate::x509;

/// Loads a file again; `None` if it cannot be used.
type Load = Box<dyn Fn(&Path) -> Option<Vec<CertificateDer<'static>>> + Send>;

/// A file of certificates that is in use.
struct CertificateFile {
    /// The earliest expiry in its last usable content, in seconds since 1970.
    expiry: i64,
    load: Load,
}

static FILES: Mutex<BTreeMap<PathBuf, CertificateFile>> = Mutex::new(BTreeMap::new());

/// The earliest expiry in seconds since 1970; 0 if no certificate can be parsed.
fn earliest(certificates: &[CertificateDer<'_>]) -> i64 {
    let ends = certificates
        .iter()
        .filter_map(|der| Some(x509::parse(der).ok()?.validity().not_after.timestamp()));
    ends.min().unwrap_or_default()
}

/// Notes that these certificates of a file are in use.
pub(crate) fn register(file: &Path, certificates: &[CertificateDer<'_>], load: Load) {
    FILES
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(file.to_owned(), CertificateFile { expiry: earliest(certificates), load });
}

/// The files of certificates and CAs in use, each with the earliest expiry in it, in seconds
/// since 1970.
///
/// Reads the files, so that a renewal shows before the next handshake. An unusable file keeps its
/// previous time, as a handshake keeps its previous certificate.
pub fn certificate_expiries() -> Vec<(PathBuf, i64)> {
    let mut files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    for (path, file) in files.iter_mut() {
        if let Some(certificates) = (file.load)(path) {
            file.expiry = earliest(&certificates);
        }
    }
    files.iter().map(|(path, file)| (path.clone(), file.expiry)).collect()
}
