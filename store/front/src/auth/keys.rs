//! The keys and signature algorithms of JSON Web Tokens (RFC 7518, section 3; RFC 8037).

#![expect(clippy::disallowed_methods, reason = "it runs before a server is ready")]

use std::path::Path;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self as algorithms, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair,
    ParsedPublicKey, RsaEncoding, RsaKeyPair, RsaParameters, VerificationAlgorithm,
};
use aws_lc_rs::{hmac, rsa};
use synod_tls::pem;

/// The values of `sign-method`, for messages.
pub(super) const METHODS: &str = "HS, RS, PS and ES with 256, 384 or 512, and EdDSA";

/// A value of `sign-method`.
#[derive(Clone, Copy)]
pub(super) enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static RsaParameters),
    /// The algorithm, and the name of its curve for error messages.
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static str),
    Ed25519,
}

impl Method {
    pub(super) fn named(name: &str) -> Option<Method> {
        use algorithms::*;
        Some(match name {
            "HS256" => Method::Hmac(hmac::HMAC_SHA256),
            "HS384" => Method::Hmac(hmac::HMAC_SHA384),
            "HS512" => Method::Hmac(hmac::HMAC_SHA512),
            "RS256" => Method::Rsa(&RSA_PKCS1_SHA256, &RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Method::Rsa(&RSA_PKCS1_SHA384, &RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Method::Rsa(&RSA_PKCS1_SHA512, &RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Method::Rsa(&RSA_PSS_SHA256, &RSA_PSS_2048_8192_SHA256),
            "PS384" => Method::Rsa(&RSA_PSS_SHA384, &RSA_PSS_2048_8192_SHA384),
            "PS512" => Method::Rsa(&RSA_PSS_SHA512, &RSA_PSS_2048_8192_SHA512),
            "ES256" => Method::Ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING, "P-256"),
            "ES384" => Method::Ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING, "P-384"),
            "ES512" => Method::Ecdsa(&ECDSA_P521_SHA512_FIXED_SIGNING, "P-521"),
            "EdDSA" => Method::Ed25519,
            _ => return None,
        })
    }

    /// Returns the error for a file with another kind of key than the method needs.
    fn misfit(self, path: &Path) -> String {
        let needed = match self {
            Method::Hmac(_) => "a shared secret".to_owned(),
            Method::Rsa(..) => {
                "an RSA key with 2048 to 8192 bits (`openssl genrsa 2048` creates one)".to_owned()
            }
            Method::Ecdsa(_, curve) => format!("an ECDSA key on the curve {curve}"),
            Method::Ed25519 => "an Ed25519 key".to_owned(),
        };
        format!("{}: this sign-method needs {needed}", path.display())
    }

    /// Reads `priv-key`. The error names the file, and never contains the key.
    pub(super) fn signer(self, path: &Path) -> Result<Signer, String> {
        let private = || pem::private_key(path).map_err(|error| error.to_string());
        let signer = match self {
            Method::Hmac(algorithm) => {
                let secret =
                    std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
                if secret.trim_ascii().is_empty() {
                    return Err(format!("{}: the shared secret is empty", path.display()));
                }
                Ok(Signer::Hmac(hmac::Key::new(algorithm, &secret)))
            }
            Method::Rsa(padding, _) => {
                let key = private()?;
                let pair = RsaKeyPair::from_pkcs8(key.secret_der())
                    .or_else(|_| RsaKeyPair::from_der(key.secret_der()));
                pair.map(|pair| Signer::Rsa(pair, padding))
            }
            Method::Ecdsa(algorithm, _) => {
                EcdsaKeyPair::from_private_key_der(algorithm, private()?.secret_der())
                    .map(Signer::Ecdsa)
            }
            Method::Ed25519 => Ed25519KeyPair::from_pkcs8_maybe_unchecked(private()?.secret_der())
                .map(Signer::Ed25519),
        };
        signer.map_err(|_| self.misfit(path))
    }

    /// Reads `pub-key`.
    pub(super) fn verifier(self, path: &Path) -> Result<Verifier, String> {
        let key = pem::public_key(path).map_err(|error| error.to_string())?;
        self.parse_public(&key).ok_or_else(|| self.misfit(path))
    }

    /// The verifier for a signer's own tokens.
    pub(super) fn verifier_of(self, signer: &Signer) -> Option<Verifier> {
        match signer {
            Signer::Hmac(key) => Some(Verifier::Hmac(key.clone())),
            Signer::Rsa(pair, _) => self.parse_public(pair.public_key().as_ref()),
            Signer::Ecdsa(pair) => self.parse_public(pair.public_key().as_ref()),
            Signer::Ed25519(pair) => self.parse_public(pair.public_key().as_ref()),
        }
    }

    /// Parses a public key. Returns `None` if it does not fit this method, and always for HMAC,
    /// which has no public key.
    fn parse_public(self, key: &[u8]) -> Option<Verifier> {
        let algorithm: &'static dyn VerificationAlgorithm = match self {
            Method::Hmac(_) => return None,
            Method::Rsa(_, parameters) => {
                // The library checks the size only when it verifies. A key of the wrong size would
                // then refuse every token, instead of failing at startup.
                let key = rsa::PublicKey::from_der(key).ok()?;
                let bits = RsaParameters::public_modulus_len(key.as_ref()).ok()?;
                if bits < parameters.min_modulus_len() || bits > parameters.max_modulus_len() {
                    return None;
                }
                parameters
            }
            Method::Ecdsa(algorithm, _) => &**algorithm,
            Method::Ed25519 => &algorithms::ED25519,
        };
        ParsedPublicKey::new(algorithm, key).ok().map(Verifier::Public)
    }
}

/// A private key, or a shared secret.
pub(super) enum Signer {
    Hmac(hmac::Key),
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl Signer {
    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        Some(match self {
            Signer::Hmac(key) => hmac::sign(key, message).as_ref().to_vec(),
            Signer::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*padding, &SystemRandom::new(), message, &mut signature).ok()?;
                signature
            }
            Signer::Ecdsa(pair) => pair.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec(),
            Signer::Ed25519(pair) => pair.try_sign(message).ok()?.as_ref().to_vec(),
        })
    }
}

/// A public key, or a shared secret.
pub(super) enum Verifier {
    Hmac(hmac::Key),
    Public(ParsedPublicKey),
}

impl Verifier {
    pub(super) fn accepts(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Verifier::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
            Verifier::Public(key) => key.verify_sig(message, signature).is_ok(),
        }
    }
}
