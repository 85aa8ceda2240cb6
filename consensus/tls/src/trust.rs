//! The trusted CAs, and the search for a valid path from a presented certificate to one of them.
//!
//! AWS-LC validates paths, but tries only the first issuer that fits. So it is asked once for each trusted certificate
//! that could end the path, and once for each of several intermediate CAs with the same name.

use std::path::Path;

use aws_lc_sys as sys;
use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::X509Certificate;

use crate::aws_lc::{self, Failure, Lookup, X509};
use crate::profile::{self, Purpose};
use crate::refusal::Refusal;
use crate::revocation::Revoked;
use crate::{TlsError, constraints, pem};
use crate::{expiry, x509};

/// Certificates that the other side of a connection may present; a longer chain is refused.
const CHAIN_MAX: usize = 16;

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// The subject of each of them.
    pub(crate) subjects: Vec<DistinguishedName>,
}

/// A certificate, as both libraries have parsed it.
struct Parsed<'a> {
    fields: X509Certificate<'a>,
    x509: X509,
}

impl Parsed<'_> {
    fn new(der: &[u8]) -> Result<Parsed<'_>, Refusal> {
        let fields = x509::parse(der)?;
        profile::check_encoding(&fields)?;
        Ok(Parsed { fields, x509: X509::parse(der).ok_or_else(x509::malformed)? })
    }

    fn subject(&self) -> &[u8] {
        self.fields.subject().as_raw()
    }
}

impl Trust {
    /// The certificates of a file; without one, those that this machine trusts.
    pub(crate) fn read(path: Option<&Path>) -> Result<Trust, TlsError> {
        let found = match path {
            Some(path) => {
                let found = pem::certificates(path)?;
                expiry::register(path, &found, Box::new(|file| pem::certificates(file).ok()));
                found
            }
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut trust = Trust { certificates: Vec::new(), subjects: Vec::new() };
        for certificate in found {
            // Only the machine's list can have others: those of a file were parsed when it was read.
            if let Ok(subject) = x509::parse(&certificate).map(|it| it.subject().as_raw().to_vec()) {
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
        revoked: &Revoked,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        if intermediates.len() >= CHAIN_MAX {
            return Err(Refusal::Invalid(format!(
                "the certificate chain has more than {CHAIN_MAX} certificates"
            )));
        }
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let chain = std::iter::once(leaf).chain(intermediates).map(|der| Parsed::new(der));
        let chain: Vec<Parsed<'_>> = chain.collect::<Result<_, _>>()?;
        if chain.iter().any(|one| revoked.has_serial(&one.fields)) {
            return Err(Refusal::Revoked);
        }
        if self.certificates.contains(leaf) {
            return profile::check_path(
                &validate(&[&chain[0], &chain[0]], Lookup::NameAndKeyId, now)?,
                purpose,
            );
        }
        let mut refusal = Refusal::UnknownIssuer;
        for (anchor, subject) in self.certificates.iter().zip(&self.subjects) {
            if !chain.iter().any(|one| one.fields.issuer().as_raw() == subject.as_ref()) {
                continue;
            }
            let outcome = Parsed::new(anchor).and_then(|anchor| {
                search(&chain, &anchor, purpose, now)?;
                // Otherwise a client could hide a revoked intermediate CA that is trusted too, by not sending it.
                if revoked.has_certificate(&anchor.fields) { Err(Refusal::Revoked) } else { Ok(()) }
            });
            match outcome {
                Ok(()) => return Ok(()),
                Err(why) => keep_specific(&mut refusal, why),
            }
        }
        Err(refusal)
    }
}

/// Keeps the first reason that says more than that no issuer was found.
fn keep_specific(refusal: &mut Refusal, next: Refusal) {
    if *refusal == Refusal::UnknownIssuer {
        *refusal = next;
    }
}

/// Looks for a valid path from the first certificate of `chain` to `anchor`.
fn search(chain: &[Parsed<'_>], anchor: &Parsed<'_>, purpose: Purpose, now: i64) -> Result<(), Refusal> {
    let leaf = &chain[0];
    // AWS-LC takes a leaf with the subject of its CA for self-signed, and looks no further. Such pairs come from
    // answering OpenSSL's questions twice in the same way. Without constraints, only the signature links the two.
    if leaf.subject() == anchor.subject()
        && !profile::has_constraints(&leaf.fields)
        && !profile::has_constraints(&anchor.fields)
        && leaf.x509.is_signed_by(&anchor.x509)
    {
        validate(&[leaf, leaf], Lookup::NameAndKeyId, now)?;
        validate(&[anchor, anchor], Lookup::NameAndKeyId, now)?;
        return profile::check_path(&[&leaf.fields, &anchor.fields], purpose);
    }
    let repeats_a_name =
        |index: &usize| chain[1..*index].iter().any(|one| one.subject() == chain[*index].subject());
    let mut refusal = Refusal::UnknownIssuer;
    for lookup in [Lookup::NameAndKeyId, Lookup::Name] {
        for first in std::iter::once(1).chain((2..chain.len()).filter(repeats_a_name)) {
            let mut order: Vec<&Parsed<'_>> = chain.iter().chain([anchor]).collect();
            order[1..=first].rotate_right(1);
            match validate(&order, lookup, now).and_then(|path| profile::check_path(&path, purpose)) {
                Ok(()) => return Ok(()),
                Err(why) => keep_specific(&mut refusal, why),
            }
        }
    }
    // AWS-LC skips such an issuer without saying so.
    let may_not_sign =
        |ca: &&Parsed<'_>| matches!(ca.fields.key_usage(), Ok(Some(it)) if !it.value.key_cert_sign());
    if let Some(ca) = chain[1..].iter().chain([anchor]).find(may_not_sign) {
        keep_specific(
            &mut refusal,
            x509::refuse(&ca.fields, "may not sign others: its keyUsage lacks keyCertSign"),
        );
    }
    Err(refusal)
}

/// The path from the first certificate to the last, which is trusted.
fn validate<'p, 'a>(
    certificates: &[&'p Parsed<'a>],
    lookup: Lookup,
    now: i64,
) -> Result<Vec<&'p X509Certificate<'a>>, Refusal> {
    let handles: Vec<&X509> = certificates.iter().map(|one| &one.x509).collect();
    match aws_lc::validate(&handles, lookup, now) {
        Ok(path) => Ok(path.into_iter().map(|index| &certificates[index].fields).collect()),
        Err(failure) => Err(reason(&failure, &certificates[failure.index].fields)),
    }
}

fn reason(failure: &Failure, certificate: &X509Certificate<'_>) -> Refusal {
    let why = match failure.code {
        sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
        // Signed by another CA of the same name.
        | sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => return Refusal::UnknownIssuer,
        sys::X509_V_ERR_CERT_HAS_EXPIRED if failure.index == 0 => return Refusal::Expired,
        sys::X509_V_ERR_PATH_LENGTH_EXCEEDED => return profile::too_deep(certificate),
        sys::X509_V_ERR_CERT_HAS_EXPIRED => "of a CA has expired: renew it, or correct the clock",
        sys::X509_V_ERR_CERT_NOT_YET_VALID => "is not yet valid: check the clocks",
        sys::X509_V_ERR_INVALID_CA => "may not sign others: it needs basicConstraints CA:TRUE and keyCertSign",
        sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => "has an unsupported critical extension",
        sys::X509_V_ERR_PERMITTED_VIOLATION | sys::X509_V_ERR_EXCLUDED_VIOLATION => {
            return constraints::not_allowed(certificate);
        }
        sys::X509_V_ERR_NO_EXPLICIT_POLICY => "lacks a certificate policy that its CA requires",
        _ => "or a CA above it has an invalid extension, name or key: `openssl verify` shows which",
    };
    x509::refuse(certificate, why)
}
