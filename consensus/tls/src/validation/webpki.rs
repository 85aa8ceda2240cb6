//! Path validation by webpki, for builds without AWS-LC.
//!
//! webpki takes only the name, key and name constraints of a trusted certificate, and ignores key
//! usage and policies. [`check_path`] adds those checks, so that no chain passes here that AWS-LC
//! refuses.

use std::cell::RefCell;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};
use x509_parser::prelude::{
    GeneralName, ParsedExtension, X509Certificate, X509Extension, X509Version,
};

use super::{CA_EXPIRED, CRITICAL_EXTENSION, Certificate, NOT_A_CA, NOT_YET_VALID, keep_specific};
use crate::profile::{self, Purpose};
use crate::provider::PROVIDER;
use crate::refusal::Refusal;
use crate::{constraints, x509};

pub(crate) struct ParsedCertificate<'a> {
    fields: X509Certificate<'a>,
    der: CertificateDer<'a>,
}

impl<'a> Certificate<'a> for ParsedCertificate<'a> {
    fn new(der: &'a [u8]) -> Result<Self, Refusal> {
        let fields = x509::parse(der)?;
        profile::check_encoding(&fields)?;
        Ok(ParsedCertificate { fields, der: der.into() })
    }

    fn fields(&self) -> &X509Certificate<'a> {
        &self.fields
    }

    fn check_alone(&self, purpose: Purpose, now: i64) -> Result<(), Refusal> {
        check_path(&[&self.fields], purpose, now)
    }

    fn search(chain: &[Self], anchor: &Self, purpose: Purpose, now: i64) -> Result<(), Refusal> {
        let leaf = &chain[0];
        // Check the leaf first, so that a later error about dates is known to concern a CA.
        leaf.check_alone(purpose, now)?;
        let end =
            EndEntityCert::try_from(&leaf.der).map_err(|error| reason(&error, &leaf.fields))?;
        let anchors = [webpki::anchor_from_trusted_cert(&anchor.der)
            .map_err(|error| reason(&error, &anchor.fields))?];
        let others: Vec<_> = chain[1..].iter().map(|one| one.der.clone()).collect();
        let refusal = RefCell::new(Refusal::UnknownIssuer);
        // After an error from here, webpki tries the next path.
        let check = |found: &VerifiedPath<'_>| {
            let mut path = vec![&leaf.fields];
            for ca in found.intermediate_certificates() {
                let presented = chain.iter().find(|one| one.der == ca.der());
                path.push(&presented.ok_or(Error::UnknownIssuer)?.fields);
            }
            path.push(&anchor.fields);
            check_path(&path, purpose, now).map_err(|why| {
                keep_specific(&mut refusal.borrow_mut(), why);
                Error::UnknownIssuer
            })
        };
        let time = UnixTime::since_unix_epoch(Duration::from_secs(now.try_into().unwrap_or(0)));
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        let outcome = end.verify_for_usage(
            algorithms,
            &anchors,
            &others,
            time,
            AnyPurpose,
            None,
            Some(&check),
        );
        let Err(error) = outcome else { return Ok(()) };
        let mut refusal = refusal.into_inner();
        keep_specific(&mut refusal, reason(&error, &leaf.fields));
        Err(refusal)
    }
}

/// Leaves the purposes to [`profile::check_path`], which also checks those of the trusted
/// certificate.
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, mut purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        purposes.try_for_each(|purpose| purpose.map(drop))
    }
}

/// Checks a path from the leaf to the trusted certificate, except for signatures and webpki's name
/// constraints.
fn check_path(path: &[&X509Certificate<'_>], purpose: Purpose, now: i64) -> Result<(), Refusal> {
    for (depth, certificate) in path.iter().enumerate() {
        let why = if now > certificate.validity().not_after.timestamp() {
            if depth == 0 {
                return Err(Refusal::Expired);
            }
            CA_EXPIRED
        } else if now < certificate.validity().not_before.timestamp() {
            NOT_YET_VALID
        } else if depth > 0 && !may_sign(certificate) {
            NOT_A_CA
        } else if let Some(why) = certificate.extensions().iter().find_map(objection) {
            why
        } else {
            continue;
        };
        return Err(x509::refuse(certificate, why));
    }
    profile::check_path(path, purpose)
}

fn may_sign(ca: &X509Certificate<'_>) -> bool {
    // Version 1 has no extensions, so such a root cannot declare that it is a CA.
    let is_old_root =
        ca.version() == X509Version::V1 && ca.subject().as_raw() == ca.issuer().as_raw();
    let is_ca = ca.is_ca() || is_old_root;
    let Ok(usage) = ca.key_usage() else { return false };
    is_ca && usage.is_none_or(|usage| usage.value.key_cert_sign())
}

/// The reason to refuse an extension, if it is inconsistent or sets a restriction that webpki would
/// not enforce.
fn objection(extension: &X509Extension<'_>) -> Option<&'static str> {
    match extension.parsed_extension() {
        ParsedExtension::PolicyConstraints(_) | ParsedExtension::PolicyMappings(_) => Some(
            "has policy constraints or mappings, which need a build with AWS-LC instead of ring",
        ),
        ParsedExtension::NameConstraints(limits) => {
            let mut subtrees =
                limits.permitted_subtrees.iter().chain(&limits.excluded_subtrees).flatten();
            let has_other_names = subtrees.any(|subtree| {
                !matches!(subtree.base, GeneralName::DNSName(_) | GeneralName::IPAddress(_))
            });
            has_other_names.then_some(
                "constrains names other than hosts, which needs a build with AWS-LC instead of ring",
            )
        }
        ParsedExtension::BasicConstraints(basic) => {
            let is_inconsistent = !basic.ca && basic.path_len_constraint.is_some();
            is_inconsistent.then_some("has a path length, but is not a CA: issue it again")
        }
        ParsedExtension::KeyUsage(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => None,
        _ => extension.critical.then_some(CRITICAL_EXTENSION),
    }
}

/// Translates webpki's error into a refusal that names `certificate`.
fn reason(error: &Error, certificate: &X509Certificate<'_>) -> Refusal {
    let why = match error {
        // A wrong signature means that another CA of the same name has signed the certificate.
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
            return Refusal::UnknownIssuer;
        }
        Error::NameConstraintViolation => return constraints::not_allowed(certificate),
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } => {
            "has an intermediate CA that has expired or is not yet valid: renew it, or correct the clock"
        }
        Error::CaUsedAsEndEntity => {
            "is a CA: issue it again with CA:FALSE, or build with AWS-LC instead of ring"
        }
        Error::UnsupportedCertVersion => {
            "or a CA above it is not of version 3: issue it again, or build with AWS-LC instead of ring"
        }
        _ => {
            "or a CA above it is invalid (see `openssl verify`), or needs a build with AWS-LC instead of ring"
        }
    };
    x509::refuse(certificate, why)
}
