//! The settings and signature checks that clients and servers share.

use std::path::PathBuf;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error};

use crate::choices::Choices;
use crate::names::AllowedNames;
use crate::provider::PROVIDER;
use crate::{profile, x509};

/// The certificates that one side of a connection accepts, and the protocols that it offers.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// The file of trusted CAs. Without it, the CAs of this machine are trusted.
    pub authorities: Option<PathBuf>,
    /// The names that the other side's certificate must have.
    pub allowed: AllowedNames,
    /// Versions and cipher suites.
    pub choices: Choices,
    /// The application protocols, by their ALPN names. An empty list allows any.
    pub speaks: &'static [&'static str],
}

impl Rules {
    pub(crate) fn alpn(&self) -> Vec<Vec<u8>> {
        self.speaks.iter().map(|name| name.as_bytes().to_vec()).collect()
    }
}

/// Extracts a certificate's public key, and refuses a weak one. Handshake signatures are verified
/// with the bare key, because rustls parses only certificates of version 3.
fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let parsed = x509::parse(certificate)?;
    profile::check_key(&parsed)?;
    Ok(parsed.public_key().raw.to_vec().into())
}

pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = public_key(certificate)?;
    let key = webpki::RawPublicKeyEntity::try_from(&key).map_err(|_| x509::malformed())?;
    // In TLS 1.2 a scheme does not fix the curve, so it stands for several algorithms.
    let schemes = PROVIDER.signature_verification_algorithms.mapping.iter();
    let mut algorithms =
        schemes.filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, all)| *all);
    let is_valid = algorithms
        .any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok());
    if !is_valid {
        return Err(CertificateError::BadSignature.into());
    }
    Ok(HandshakeSignatureValid::assertion())
}

pub(crate) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let known = &PROVIDER.signature_verification_algorithms;
    rustls::crypto::verify_tls13_signature_with_raw_key(
        message,
        &public_key(certificate)?,
        signed,
        known,
    )
}

/// Defines the methods that check handshake signatures, which are the same in a client's and a
/// server's verifier.
macro_rules! checks_signatures {
    ($($version:ident)+) => {
        $( fn $version(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
            crate::rules::$version(message, certificate, signed)
        } )+

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            crate::provider::PROVIDER.signature_verification_algorithms.supported_schemes()
        }
    };
}
pub(crate) use checks_signatures;
