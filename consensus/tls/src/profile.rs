//! What etcd demands of a certificate beyond AWS-LC's path validation: a strict encoding, strong
//! algorithms, and a purpose.
//!
//! These rules only refuse. `cli/tests/cli/tls/matrix.rs` compares the result with etcd's.

use std::collections::HashSet;

use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{GeneralName, ParsedExtension, X509Certificate, X509Extension};
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;

use crate::constraints;
use crate::refusal::Refusal;
use crate::x509::{self, malformed, refuse, uri_host};

/// The sizes of RSA keys that rustls verifies signatures with.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// What to use in place of a key that is not supported.
pub(crate) const SUPPORTED_KEYS: &str = if cfg!(feature = "aws-lc") {
    "RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519"
} else {
    "RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, or Ed25519"
};

/// The side of the handshake that a certificate is presented for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Client,
    Server,
}

/// Checks a certificate that was presented, whether or not the path needs it.
pub(crate) fn check_encoding(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    let mut attributes =
        certificate.subject().iter_attributes().chain(certificate.issuer().iter_attributes());
    let why = if certificate.raw_serial().first().is_none_or(|first| first & 0x80 != 0) {
        "a negative serial number".to_owned()
    } else if certificate.signature != certificate.signature_algorithm {
        "two different signature algorithms".to_owned()
    } else if attributes.any(|attribute| x509::text(attribute).is_none()) {
        "a subject or issuer with characters that its string type does not allow".to_owned()
    } else if let Some(wrong) = first_invalid_extension(certificate.extensions()) {
        format!("a malformed or repeated extension ({})", wrong.oid)
    } else if key_bits(certificate).is_none() && has_rsa_or_ec_key(certificate) {
        "a key with unusual parameters".to_owned()
    } else {
        return Ok(());
    };
    Err(refuse(certificate, &format!("has {why}: issue it again")))
}

/// The first extension that repeats an earlier one or is malformed.
fn first_invalid_extension<'e, 'a>(
    extensions: &'e [X509Extension<'a>],
) -> Option<&'e X509Extension<'a>> {
    let mut seen = HashSet::new();
    for extension in extensions {
        let is_new = seen.insert(&extension.oid);
        if !is_new || is_malformed(extension) {
            return Some(extension);
        }
    }
    None
}

/// Whether etcd would refuse to parse a certificate with this extension.
fn is_malformed(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        // Of the extensions that the parser knows, etcd reads those of RFC 5280, 4.2.1 and 4.2.2.1.
        ParsedExtension::ParseError { .. } => {
            // The bytes 0x55 0x1d encode 2.5.29, the common prefix of the standard extensions.
            matches!(
                extension.oid.as_bytes(),
                [0x55, 0x1d, 14 | 15 | 17 | 19 | 30..=33 | 35..=37 | 54]
            ) || extension.oid == oids::OID_PKIX_AUTHORITY_INFO_ACCESS
        }
        ParsedExtension::SubjectAlternativeName(listed) => {
            listed.general_names.iter().any(|name| match name {
                GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => !text.is_ascii(),
                GeneralName::URI(text) => !is_uri(text),
                GeneralName::IPAddress(bytes) => x509::address(bytes).is_none(),
                GeneralName::Invalid(..) => true,
                _ => false,
            })
        }
        ParsedExtension::NameConstraints(limits) => !constraints::are_well_formed(limits),
        // RFC 5280 requires these three to be non-critical.
        ParsedExtension::SubjectKeyIdentifier(_)
        | ParsedExtension::AuthorityKeyIdentifier(_)
        | ParsedExtension::AuthorityInfoAccess(_) => extension.critical,
        _ => false,
    }
}

/// Whether a URI has only visible characters, and its host, if any, no empty label.
fn is_uri(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
        && uri_host(text).is_none_or(|host| host.is_empty() || !host.split('.').any(str::is_empty))
}

fn has_rsa_or_ec_key(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = &certificate.public_key().algorithm.algorithm;
    [oids::OID_PKCS1_RSAENCRYPTION, oids::OID_KEY_TYPE_EC_PUBLIC_KEY].contains(algorithm)
}

/// The size in bits of an RSA key with the usual parameters and an exponent below 2^31, or of an
/// ECDSA key on a supported curve; `None` for any other key.
fn key_bits(certificate: &X509Certificate<'_>) -> Option<usize> {
    let key = certificate.public_key();
    let parameters = key.algorithm.parameters.as_ref()?;
    match key.parsed().ok()? {
        PublicKey::RSA(rsa) => {
            let is_usual =
                parameters.tag() == Tag::Null && i32::try_from(rsa.try_exponent().ok()?).is_ok();
            let first = rsa.modulus.iter().position(|byte| *byte != 0)?;
            if !is_usual {
                return None;
            }
            Some(8 * (rsa.modulus.len() - first) - rsa.modulus[first].leading_zeros() as usize)
        }
        // Only uncompressed points are accepted; their first byte is 4.
        PublicKey::EC(point) if point.data().first() == Some(&4) => {
            let curve = Oid::try_from(parameters).ok()?;
            let curves = [
                (oids::OID_EC_P256, 256),
                (oids::OID_NIST_EC_P384, 384),
                (oids::OID_NIST_EC_P521, 521),
            ];
            curves.into_iter().find(|(known, _)| *known == curve).map(|(_, bits)| bits)
        }
        _ => None,
    }
}

/// Refuses a weak key, and one of an unknown kind.
pub(crate) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    let algorithm = &certificate.public_key().algorithm.algorithm;
    let key = match key_bits(certificate) {
        Some(bits) if *algorithm == oids::OID_PKCS1_RSAENCRYPTION && !RSA_BITS.contains(&bits) => {
            format!("an RSA key of {bits} bits")
        }
        Some(_) => return Ok(()),
        None if *algorithm == oids::OID_SIG_ED25519 => return Ok(()),
        None => "a key of an unsupported kind".to_owned(),
    };
    Err(refuse(
        certificate,
        &format!("has {key}: issue it again with a new key ({SUPPORTED_KEYS})"),
    ))
}

/// Whether a certificate is signed with SHA-256 or better, or with Ed25519.
fn has_strong_signature(certificate: &X509Certificate<'_>) -> bool {
    let signature = &certificate.signature_algorithm;
    if signature.algorithm != oids::OID_PKCS1_RSASSAPSS {
        return [
            oids::OID_PKCS1_SHA256WITHRSA,
            oids::OID_PKCS1_SHA384WITHRSA,
            oids::OID_PKCS1_SHA512WITHRSA,
            oids::OID_SIG_ECDSA_WITH_SHA256,
            oids::OID_SIG_ECDSA_WITH_SHA384,
            oids::OID_SIG_ECDSA_WITH_SHA512,
            oids::OID_SIG_ED25519,
        ]
        .contains(&signature.algorithm);
    }
    let Some(Ok(pss)) = signature.parameters.as_ref().map(RsaSsaPssParams::try_from) else {
        return false;
    };
    // One hash for the message and the mask, and a salt as long as that hash.
    let hashes = [
        (oids::OID_NIST_HASH_SHA256, 32),
        (oids::OID_NIST_HASH_SHA384, 48),
        (oids::OID_NIST_HASH_SHA512, 64),
    ];
    let hash = pss.hash_algorithm_oid();
    hashes.iter().any(|(known, salt)| known == hash && *salt == pss.salt_length())
        && pss.mask_gen_algorithm().is_ok_and(|mask| mask.hash == *hash)
}

/// Whether an extension is critical, and understood by AWS-LC but not by etcd.
fn is_unhandled(extension: &X509Extension<'_>) -> bool {
    let is_known = |name: &GeneralName<'_>| {
        use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
        matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
    };
    if !extension.critical {
        return false;
    }
    match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(listed) => {
            !listed.general_names.iter().any(is_known)
        }
        ParsedExtension::NameConstraints(limits) => {
            let mut subtrees =
                limits.permitted_subtrees.iter().chain(&limits.excluded_subtrees).flatten();
            !subtrees.all(|subtree| is_known(&subtree.base))
        }
        _ => extension.oid == oids::OID_X509_EXT_CERT_TYPE,
    }
}

/// Whether a certificate has name constraints or policy constraints.
#[cfg(feature = "aws-lc")]
pub(crate) fn has_constraints(certificate: &X509Certificate<'_>) -> bool {
    let constraints = [oids::OID_X509_EXT_NAME_CONSTRAINTS, oids::OID_X509_EXT_POLICY_CONSTRAINTS];
    certificate.extensions().iter().any(|extension| constraints.contains(&extension.oid))
}

/// Checks a validated path, from the leaf to the trusted certificate.
pub(crate) fn check_path(path: &[&X509Certificate<'_>], purpose: Purpose) -> Result<(), Refusal> {
    for (depth, certificate) in path.iter().enumerate() {
        check_key(certificate)?;
        check_purpose(certificate, purpose)?;
        constraints::check(path, depth)?;
        if let Some(extension) = certificate.extensions().iter().find(|one| is_unhandled(one)) {
            return Err(refuse(
                certificate,
                &format!("has an unsupported critical extension ({})", extension.oid),
            ));
        }
        // The path length limits the CAs between this one and the leaf. Unlike RFC 5280, etcd
        // counts self-issued certificates.
        let limit = certificate
            .basic_constraints()
            .ok()
            .flatten()
            .and_then(|basic| basic.value.path_len_constraint);
        if limit.is_some_and(|limit| depth.saturating_sub(1) > limit as usize) {
            return Err(too_deep(certificate));
        }
        check_issuance(certificate, &path[depth + 1..])?;
    }
    Ok(())
}

/// Checks how a certificate was issued. `above` is the rest of the path, beginning with its issuer.
fn check_issuance(
    certificate: &X509Certificate<'_>,
    above: &[&X509Certificate<'_>],
) -> Result<(), Refusal> {
    // The last certificate is trusted as it is, however it was signed.
    let Some(issuer) = above.first() else { return Ok(()) };
    let subject = certificate.subject().as_raw();
    let why = if !has_strong_signature(certificate) {
        "is signed with a weak or unsupported algorithm, such as SHA-1: sign it again with SHA-256"
    } else if certificate.issuer().as_raw() != issuer.subject().as_raw() {
        "spells or encodes the name of its issuer differently than the CA does: issue it again"
    } else if above.iter().any(|ca| {
        ca.subject().as_raw() == subject && ca.public_key().raw == certificate.public_key().raw
    }) {
        "has the subject and the key of a CA above it: trust this certificate itself"
    } else {
        return Ok(());
    };
    Err(refuse(certificate, why))
}

pub(crate) fn too_deep(ca: &X509Certificate<'_>) -> Refusal {
    refuse(ca, "has more intermediate CAs below it than its path length (pathlen) allows")
}

/// Checks that the extended key usage, if there is one, allows `purpose`. CAs are checked too,
/// because their purposes limit all certificates below them. AWS-LC's own check would refuse
/// `anyExtendedKeyUsage`.
fn check_purpose(certificate: &X509Certificate<'_>, purpose: Purpose) -> Result<(), Refusal> {
    let Some(listed) = certificate.extended_key_usage().map_err(|_| malformed())? else {
        return Ok(());
    };
    let (is_listed, name) = match purpose {
        Purpose::Client => (listed.value.client_auth, "clientAuth"),
        Purpose::Server => (listed.value.server_auth, "serverAuth"),
    };
    if is_listed || listed.value.any {
        return Ok(());
    }
    Err(refuse(
        certificate,
        &format!("has an incompatible key usage: add {name} to its extendedKeyUsage"),
    ))
}
