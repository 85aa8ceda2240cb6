//! The trusted CAs, and the search for a valid path from a presented certificate to one of them.

use std::path::Path;

use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::profile::Purpose;
use crate::refusal::Refusal;
use crate::revocation::RevokedSerials;
use crate::validation::{Certificate, ParsedCertificate, keep_specific};
use crate::{TlsError, expiry, pem, x509};

/// Certificates that the other side of a connection may present; a longer chain is refused.
const CHAIN_MAX: usize = 16;

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// The subjects of `certificates`, in the same order.
    pub(crate) subjects: Vec<DistinguishedName>,
}

impl Trust {
    /// The certificates of a file; without one, those that this machine trusts.
    pub(crate) fn read(path: Option<&Path>) -> Result<Trust, TlsError> {
        let found = match path {
            Some(path) => {
                let found = pem::certificates(path)?;
                expiry::register(path, &found);
                found
            }
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut trust = Trust { certificates: Vec::new(), subjects: Vec::new() };
        for certificate in found {
            // Only the machine's list can have certificates that do not parse, and they are
            // skipped. A file with such a certificate was refused above.
            if let Ok(subject) =
                x509::parse(&certificate).map(|parsed| parsed.subject().as_raw().to_vec())
            {
                trust.subjects.push(subject.into());
                trust.certificates.push(certificate);
            }
        }
        if trust.certificates.is_empty() {
            return Err(TlsError::new(
                "this machine has no list of trusted CAs: name a file of CAs to trust",
            ));
        }
        Ok(trust)
    }

    /// Checks that `leaf` is trusted itself, or has a valid path to a trusted certificate.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        revoked: &RevokedSerials,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        self.verify_with::<ParsedCertificate<'_>>(leaf, intermediates, purpose, revoked, now)
    }

    /// Returns whether [`Trust::verify`] would refuse a chain as revoked. It searches for a path only
    /// if the lists name a certificate that the path may have.
    pub(crate) fn is_revoked(
        &self,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        revoked: &RevokedSerials,
        at: UnixTime,
    ) -> bool {
        let Some((leaf, intermediates)) = chain.split_first() else { return false };
        let mut all =
            chain.iter().chain(&self.certificates).filter_map(|der| x509::parse(der).ok());
        all.any(|certificate| revoked.has_serial(&certificate))
            && self.verify(leaf, intermediates, purpose, revoked, at) == Err(Refusal::Revoked)
    }

    /// As [`Trust::verify`] with the validator `C`, so that tests can compare the validators.
    fn verify_with<'a, C: Certificate<'a>>(
        &'a self,
        leaf: &'a CertificateDer<'a>,
        intermediates: &'a [CertificateDer<'a>],
        purpose: Purpose,
        revoked: &RevokedSerials,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        // The leaf counts towards the limit too.
        if intermediates.len() >= CHAIN_MAX {
            return Err(Refusal::Invalid(format!(
                "the certificate chain has more than {CHAIN_MAX} certificates"
            )));
        }
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let chain = std::iter::once(leaf).chain(intermediates).map(|der| C::new(der));
        let chain: Vec<C> = chain.collect::<Result<_, _>>()?;
        if chain.iter().any(|one| revoked.has_serial(one.fields())) {
            return Err(Refusal::Revoked);
        }
        if self.certificates.contains(leaf) {
            return chain[0].check_alone(purpose, now);
        }
        // Try each trusted certificate that the chain names as an issuer. One valid path is enough.
        let mut refusal = Refusal::UnknownIssuer;
        for (anchor, subject) in self.certificates.iter().zip(&self.subjects) {
            if !chain.iter().any(|one| one.fields().issuer().as_raw() == subject.as_ref()) {
                continue;
            }
            let outcome = C::new(anchor).and_then(|anchor| {
                C::search(&chain, &anchor, purpose, now)?;
                // Otherwise a client could hide a revoked intermediate CA that is trusted too, by
                // not sending it.
                if revoked.has_certificate(anchor.fields()) {
                    Err(Refusal::Revoked)
                } else {
                    Ok(())
                }
            });
            match outcome {
                Ok(()) => return Ok(()),
                Err(why) => keep_specific(&mut refusal, why),
            }
        }
        Err(refusal)
    }
}

#[cfg(test)]
#[path = "trust_tests.rs"]
mod tests;
