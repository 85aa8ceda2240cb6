//! Private keys, and the handshake signatures of TLS 1.3 (RFC 8446, section 4.2.3).

use std::sync::Arc;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair};
use rustls::crypto::{KeyProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme as Scheme};
use webpki::aws_lc_rs as verifiers;

/// The algorithms for signatures in certificates (`all`), and in handshakes (`mapping`).
pub(super) static VERIFIERS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: webpki::ALL_VERIFICATION_ALGS,
    mapping: &[
        (Scheme::ECDSA_NISTP256_SHA256, &[verifiers::ECDSA_P256_SHA256]),
        (Scheme::ECDSA_NISTP384_SHA384, &[verifiers::ECDSA_P384_SHA384]),
        (Scheme::ECDSA_NISTP521_SHA512, &[verifiers::ECDSA_P521_SHA512]),
        (Scheme::ED25519, &[verifiers::ED25519]),
        (Scheme::RSA_PSS_SHA256, &[verifiers::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
    ],
};

#[derive(Debug)]
pub(super) struct Loader;

impl KeyProvider for Loader {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let (scheme, pair) =
            parse(der.secret_der()).ok_or_else(|| Error::General("unsupported key".to_owned()))?;
        Ok(Arc::new(Key { scheme, pair: Arc::new(pair) }))
    }
}

/// Reads PKCS #8, PKCS #1 or SEC 1.
fn parse(der: &[u8]) -> Option<(Scheme, Pair)> {
    for (scheme, curve) in [
        (Scheme::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_ASN1_SIGNING),
        (Scheme::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_ASN1_SIGNING),
        (Scheme::ECDSA_NISTP521_SHA512, &signature::ECDSA_P521_SHA512_ASN1_SIGNING),
    ] {
        if let Ok(pair) = EcdsaKeyPair::from_private_key_der(curve, der) {
            return Some((scheme, Pair::Ecdsa(pair)));
        }
    }
    if let Ok(pair) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
        return Some((Scheme::RSA_PSS_SHA256, Pair::Rsa(pair)));
    }
    Some((Scheme::ED25519, Pair::Ed25519(Ed25519KeyPair::from_pkcs8(der).ok()?)))
}

#[derive(Debug)]
enum Pair {
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    Rsa(RsaKeyPair),
}

/// A key, and the one scheme that it signs with.
#[derive(Clone, Debug)]
struct Key {
    scheme: Scheme,
    pair: Arc<Pair>,
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let der = match &*self.pair {
            Pair::Ecdsa(pair) => pair.public_key().as_der(),
            Pair::Ed25519(pair) => pair.public_key().as_der(),
            Pair::Rsa(pair) => pair.public_key().as_der(),
        };
        Some(der.ok()?.as_ref().to_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match *self.pair {
            Pair::Ecdsa(_) => SignatureAlgorithm::ECDSA,
            Pair::Ed25519(_) => SignatureAlgorithm::ED25519,
            Pair::Rsa(_) => SignatureAlgorithm::RSA,
        }
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signed = match &*self.pair {
            Pair::Ecdsa(pair) => {
                pair.sign(&random, message).map(|signature| signature.as_ref().to_vec())
            }
            Pair::Ed25519(pair) => {
                pair.try_sign(message).map(|signature| signature.as_ref().to_vec())
            }
            Pair::Rsa(pair) => {
                let mut bytes = vec![0; pair.public_modulus_len()];
                pair.sign(&signature::RSA_PSS_SHA256, &random, message, &mut bytes).map(|()| bytes)
            }
        };
        signed.map_err(|_| Error::General("cannot sign the handshake".to_owned()))
    }

    fn scheme(&self) -> Scheme {
        self.scheme
    }
}
