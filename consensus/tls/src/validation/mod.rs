//! Certification path validation (RFC 5280, section 6): by AWS-LC if it is linked, and otherwise by
//! webpki.

#[cfg(feature = "aws-lc")]
pub(crate) mod aws_lc;
#[cfg(feature = "aws-lc")]
mod ffi;
#[cfg(any(test, not(feature = "aws-lc")))]
pub(crate) mod webpki;

use x509_parser::prelude::X509Certificate;

#[cfg(feature = "aws-lc")]
pub(crate) use self::aws_lc::ParsedCertificate;
#[cfg(not(feature = "aws-lc"))]
pub(crate) use self::webpki::ParsedCertificate;
use crate::profile::Purpose;
use crate::refusal::Refusal;

// Each of these texts continues "the certificate 'NAME' ...".
const CA_EXPIRED: &str = "of a CA has expired: renew it, or correct the clock";
const NOT_YET_VALID: &str = "is not yet valid: check the clocks";
const NOT_A_CA: &str = "may not sign others: it needs basicConstraints CA:TRUE and keyCertSign";
const CRITICAL_EXTENSION: &str = "has an unsupported critical extension";

/// A certificate in the form that a validator needs. `now` is in seconds since 1970.
pub(crate) trait Certificate<'a>: Sized {
    /// Parses a certificate, and refuses an encoding that etcd would refuse.
    fn new(der: &'a [u8]) -> Result<Self, Refusal>;

    fn fields(&self) -> &X509Certificate<'a>;

    /// Checks a leaf that is trusted itself.
    fn check_alone(&self, purpose: Purpose, now: i64) -> Result<(), Refusal>;

    /// Looks for a valid path from the leaf to the trusted certificate `anchor`. `chain` must begin
    /// with the leaf; the rest are the presented intermediate CAs.
    fn search(chain: &[Self], anchor: &Self, purpose: Purpose, now: i64) -> Result<(), Refusal>;
}

/// Replaces `refusal` if it is still `UnknownIssuer`. After several failed paths, the first
/// specific reason is then reported.
pub(crate) fn keep_specific(refusal: &mut Refusal, next: Refusal) {
    if *refusal == Refusal::UnknownIssuer {
        *refusal = next;
    }
}
