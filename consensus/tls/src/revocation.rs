//! Certificate revocation lists (`--client-crl-file`, `--peer-crl-file`).
//!
//! As in etcd, the file is trusted as it is: neither its signature nor its dates are checked.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use crate::{TlsError, pem};

/// The revoked serial numbers, each with the issuers that have revoked it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct RevokedSerials(HashMap<Vec<u8>, Vec<Arc<[u8]>>>);

impl RevokedSerials {
    pub(crate) fn read(path: &Path) -> Result<RevokedSerials, TlsError> {
        let mut revoked = RevokedSerials::default();
        let der = pem::revocation_lists(path)?;
        let mut rest = &der[..];
        while !rest.trim_ascii().is_empty() {
            let (next, list) = CertificateRevocationList::from_der(rest).map_err(|_| {
                TlsError::in_file(path, "the revocation list is damaged or truncated")
            })?;
            let issuer: Arc<[u8]> = list.issuer().as_raw().into();
            for entry in list.iter_revoked_certificates() {
                revoked.0.entry(entry.serial().to_bytes_be()).or_default().push(issuer.clone());
            }
            rest = next;
        }
        Ok(revoked)
    }

    /// Whether the certificate's serial number is listed, by any issuer. This is etcd's test.
    pub(crate) fn has_serial(&self, certificate: &X509Certificate<'_>) -> bool {
        self.0.contains_key(&certificate.serial.to_bytes_be())
    }

    /// Whether the certificate's own issuer lists it.
    pub(crate) fn has_certificate(&self, certificate: &X509Certificate<'_>) -> bool {
        let issuers = self.0.get(&certificate.serial.to_bytes_be());
        issuers
            .is_some_and(|all| all.iter().any(|issuer| **issuer == *certificate.issuer().as_raw()))
    }
}
