//! Reading an X.509 certificate, and naming it in a refusal.

use std::net::{IpAddr, Ipv6Addr};

use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

use crate::refusal::Refusal;

/// Parses exactly one certificate.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Refusal> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(malformed()),
    }
}

pub(crate) fn malformed() -> Refusal {
    Refusal::Invalid("a certificate is not valid X.509: issue it again".to_owned())
}

/// A refusal that names the certificate at fault. `why` continues "the certificate 'NAME' ...".
pub(crate) fn refuse(certificate: &X509Certificate<'_>, why: &str) -> Refusal {
    Refusal::Invalid(format!("the certificate '{}' {why}", label(certificate)))
}

/// How messages name a certificate. The other side chooses the text, so it is escaped and cut.
fn label(certificate: &X509Certificate<'_>) -> String {
    let parts: Vec<String> = certificate.subject().iter_attributes().filter_map(text).collect();
    parts.join(", ").escape_debug().take(200).collect()
}

/// The text of a part of a subject; `None` if it is not valid for its string type.
pub(crate) fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.attr_value().data;
    let latin1 = |is_allowed: fn(&u8) -> bool| {
        bytes.iter().map(|byte| is_allowed(byte).then_some(char::from(*byte))).collect()
    };
    match attribute.attr_value().tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString => {
            latin1(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte))
        }
        Tag::NumericString => latin1(|byte| byte.is_ascii_digit() || *byte == b' '),
        Tag::Ia5String => latin1(u8::is_ascii),
        Tag::T61String => latin1(|_| true),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks::<2>() else { return None };
            units.iter().map(|unit| char::from_u32(u16::from_be_bytes(*unit).into())).collect()
        }
        _ => None,
    }
}

/// Reads an IP address; `None` if it is malformed. That includes an IPv4 address in the form of
/// IPv6, because a name constraint in one form does not apply to the other.
pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
        return Some(v4.into());
    }
    let v6 = Ipv6Addr::from_octets(bytes.try_into().ok()?);
    v6.to_ipv4_mapped().is_none().then_some(v6.into())
}

/// The host of a URI, without user and port.
pub(crate) fn uri_host(uri: &str) -> Option<&str> {
    let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
    authority.rsplit('@').next()?.split(':').next()
}
