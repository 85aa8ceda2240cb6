//! Path validation by AWS-LC.
//!
//! AWS-LC validates paths, but tries only the first issuer that fits. So it is asked once for each
//! trusted certificate that could end the path, and once for each of several intermediate CAs with
//! the same name.

use aws_lc_sys as sys;
use x509_parser::prelude::X509Certificate;

use super::ffi::{self, Failure, Lookup, X509};
use super::{CA_EXPIRED, CRITICAL_EXTENSION, Certificate, NOT_A_CA, NOT_YET_VALID, keep_specific};
use crate::profile::{self, Purpose};
use crate::refusal::Refusal;
use crate::{constraints, x509};

/// A certificate, parsed both by `x509_parser` and by AWS-LC.
pub(crate) struct ParsedCertificate<'a> {
    fields: X509Certificate<'a>,
    x509: X509,
}

impl ParsedCertificate<'_> {
    fn subject(&self) -> &[u8] {
        self.fields.subject().as_raw()
    }
}

impl<'a> Certificate<'a> for ParsedCertificate<'a> {
    fn new(der: &'a [u8]) -> Result<Self, Refusal> {
        let fields = x509::parse(der)?;
        profile::check_encoding(&fields)?;
        Ok(ParsedCertificate { fields, x509: X509::parse(der).ok_or_else(x509::malformed)? })
    }

    fn fields(&self) -> &X509Certificate<'a> {
        &self.fields
    }

    fn check_alone(&self, purpose: Purpose, now: i64) -> Result<(), Refusal> {
        // The certificate is both the leaf and the trust anchor.
        profile::check_path(&validate(&[self, self], Lookup::NameAndKeyId, now)?, purpose)
    }

    fn search(chain: &[Self], anchor: &Self, purpose: Purpose, now: i64) -> Result<(), Refusal> {
        let leaf = &chain[0];
        // AWS-LC takes a leaf with the subject of its CA for self-signed, and looks no further.
        // Such pairs come from answering OpenSSL's questions twice in the same way. Without
        // constraints, only the signature links the two.
        if leaf.subject() == anchor.subject()
            && !profile::has_constraints(&leaf.fields)
            && !profile::has_constraints(&anchor.fields)
            && leaf.x509.is_signed_by(&anchor.x509)
        {
            validate(&[leaf, leaf], Lookup::NameAndKeyId, now)?;
            validate(&[anchor, anchor], Lookup::NameAndKeyId, now)?;
            return profile::check_path(&[&leaf.fields, &anchor.fields], purpose);
        }
        let repeats_a_name = |index: &usize| {
            chain[1..*index].iter().any(|one| one.subject() == chain[*index].subject())
        };
        let mut refusal = Refusal::UnknownIssuer;
        for lookup in [Lookup::NameAndKeyId, Lookup::Name] {
            for first in std::iter::once(1).chain((2..chain.len()).filter(repeats_a_name)) {
                let mut order: Vec<&ParsedCertificate<'_>> = chain.iter().chain([anchor]).collect();
                // Move this candidate directly behind the leaf, so that AWS-LC tries it first.
                order[1..=first].rotate_right(1);
                match validate(&order, lookup, now)
                    .and_then(|path| profile::check_path(&path, purpose))
                {
                    Ok(()) => return Ok(()),
                    Err(why) => keep_specific(&mut refusal, why),
                }
            }
        }
        // AWS-LC silently skips an issuer that may not sign certificates. Name it, instead of
        // reporting an unknown CA.
        let may_not_sign = |ca: &&ParsedCertificate<'_>| {
            let Ok(Some(usage)) = ca.fields.key_usage() else { return false };
            !usage.value.key_cert_sign()
        };
        if let Some(ca) = chain[1..].iter().chain([anchor]).find(may_not_sign) {
            keep_specific(
                &mut refusal,
                x509::refuse(&ca.fields, "may not sign others: its keyUsage lacks keyCertSign"),
            );
        }
        Err(refusal)
    }
}

/// Has AWS-LC find and validate a path from the first certificate to the last, which is trusted,
/// through any of those between them.
fn validate<'p, 'a>(
    certificates: &[&'p ParsedCertificate<'a>],
    lookup: Lookup,
    now: i64,
) -> Result<Vec<&'p X509Certificate<'a>>, Refusal> {
    let handles: Vec<&X509> = certificates.iter().map(|one| &one.x509).collect();
    match ffi::validate(&handles, lookup, now) {
        Ok(path) => Ok(path.into_iter().map(|index| &certificates[index].fields).collect()),
        Err(failure) => Err(reason(&failure, &certificates[failure.index].fields)),
    }
}

/// Translates AWS-LC's error about `certificate` into a refusal.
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
        sys::X509_V_ERR_CERT_HAS_EXPIRED => CA_EXPIRED,
        sys::X509_V_ERR_CERT_NOT_YET_VALID => NOT_YET_VALID,
        sys::X509_V_ERR_INVALID_CA => NOT_A_CA,
        sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => CRITICAL_EXTENSION,
        sys::X509_V_ERR_PERMITTED_VIOLATION | sys::X509_V_ERR_EXCLUDED_VIOLATION => {
            return constraints::not_allowed(certificate);
        }
        sys::X509_V_ERR_NO_EXPLICIT_POLICY => "lacks a certificate policy that its CA requires",
        _ => "or a CA above it has an invalid extension, name or key: `openssl verify` shows which",
    };
    x509::refuse(certificate, why)
}
