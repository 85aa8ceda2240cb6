//! Why a handshake fails, in sentences for the log and as alerts for the other side.

use std::io;
use std::net::IpAddr;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

/// Why the other side's certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    UnknownIssuer,
    Expired,
    Revoked,
    /// Any other reason, as a sentence.
    Invalid(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error::InvalidCertificate(match refusal {
            Refusal::UnknownIssuer => CertificateError::UnknownIssuer,
            Refusal::Expired => CertificateError::Expired,
            Refusal::Revoked => CertificateError::Revoked,
            // The only error of rustls that carries a text and sends the alert `bad_certificate`,
            // as etcd does. `expected` is a placeholder, and `sentence` extracts the text again.
            Refusal::Invalid(why) => CertificateError::NotValidForNameContext {
                expected: ServerName::from(IpAddr::from([0; 4])),
                presented: vec![why],
            },
        })
    }
}

/// Replaces an error of rustls, or an unexpected end of the stream, by a sentence. Other errors
/// pass unchanged.
pub(crate) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(known) => io::Error::new(error.kind(), sentence(known)),
        // rustls' text for this is a link to its manual.
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            io::Error::new(error.kind(), "the other side has closed the connection")
        }
        None => error,
    }
}

/// The sentence for an answer that is not TLS.
const PLAIN_TEXT: &str = "the other side does not speak TLS: is its port plain text (http://)?";

/// Whether a handshake has failed because the other side does not speak TLS.
#[must_use]
pub fn is_plain_text(error: &io::Error) -> bool {
    error.to_string() == PLAIN_TEXT
}

/// Whose certificate was refused in a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusedCertificate {
    /// The other side has refused this side's certificate.
    Own,
    /// This side has refused the other side's certificate.
    Remote,
}

/// Whose certificate the error of a TLS connection blames, if any. It takes the error's text,
/// because HTTP libraries keep nothing else of it.
#[must_use]
pub fn refused_certificate(error: &str) -> Option<RefusedCertificate> {
    if !error.contains("certificate") {
        return None;
    }
    Some(if error.contains(ALERT) { RefusedCertificate::Own } else { RefusedCertificate::Remote })
}

/// The start of the sentence for an alert from the other side.
const ALERT: &str = "remote error: tls:";

/// What an error of rustls means.
pub(crate) fn sentence(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(wrong) => match wrong {
            CertificateError::NotValidForNameContext { presented, .. } => {
                return presented.concat();
            }
            CertificateError::UnknownIssuer => {
                "the certificate is signed by an unknown CA: trust that CA, or send the intermediate CAs with the certificate"
            }
            CertificateError::Expired => {
                "the certificate has expired: renew it, or correct the clock"
            }
            CertificateError::Revoked => "the certificate, or a CA above it, was revoked",
            _ => "the handshake is not signed with the key of the certificate",
        },
        // In the words of Go's library, which etcd logs and alerting rules look for.
        Error::AlertReceived(alert) => return format!("{ALERT} {}", alert_text(*alert)),
        Error::NoCertificatesPresented => "the client sent no certificate",
        Error::NoApplicationProtocol => {
            "the other side offers no protocol (ALPN) that this port serves"
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => {
            "the two sides have no TLS version in common: see --tls-min-version and --tls-max-version"
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "the two sides have no cipher suite in common: see --cipher-suites"
        }
        Error::PeerIncompatible(_) => {
            "the two sides have no TLS version, key exchange or signature algorithm in common"
        }
        Error::InvalidMessage(_) => PLAIN_TEXT,
        Error::DecryptError => "a TLS record cannot be decrypted: it was modified in transit",
        _ => "the other side has violated the TLS protocol",
    };
    text.to_owned()
}

fn alert_text(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        AlertDescription::InternalError => "internal error",
        _ => "the handshake was refused",
    }
}
