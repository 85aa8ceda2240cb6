//! Key exchange: X25519, alone or with the post-quantum ML-KEM-768 (X25519MLKEM768).
//!
//! In the hybrid's key shares and in its secret, the part of ML-KEM comes first.

use aws_lc_rs::agreement::{self, PrivateKey, UnparsedPublicKey};
use aws_lc_rs::kem::{DecapsulationKey, EncapsulationKey, ML_KEM_768};
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

const BAD_SHARE: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

fn no_key<E>(_: E) -> Error {
    Error::General("cannot generate a key share".to_owned())
}

#[derive(Debug)]
pub(super) struct X25519;

impl SupportedKxGroup for X25519 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let key = PrivateKey::generate(&agreement::X25519).map_err(no_key)?;
        Ok(Box::new(CurveExchange { share: key.compute_public_key().map_err(no_key)?, key }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

struct CurveExchange {
    key: PrivateKey,
    share: agreement::PublicKey,
}

impl ActiveKeyExchange for CurveExchange {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        // AWS-LC would also take a key in DER, which TLS does not allow.
        let ([], share) = split(share)? else { return Err(BAD_SHARE) };
        let share = UnparsedPublicKey::new(&agreement::X25519, share);
        agreement::agree(&self.key, share, BAD_SHARE, |secret| Ok(secret.into()))
    }

    fn pub_key(&self) -> &[u8] {
        self.share.as_ref()
    }

    fn group(&self) -> NamedGroup {
        X25519.name()
    }
}

#[derive(Debug)]
pub(super) struct Hybrid;

impl SupportedKxGroup for Hybrid {
    /// Begins the client's side: generates both key pairs.
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let kem = DecapsulationKey::generate(&ML_KEM_768).map_err(no_key)?;
        let curve = X25519.start()?;
        let public = kem.encapsulation_key().and_then(|key| key.key_bytes()).map_err(no_key)?;
        let share = [public.as_ref(), curve.pub_key()].concat();
        Ok(Box::new(HybridExchange { kem, curve, share }))
    }

    /// Performs the server's side: answers the client's key share, and derives the secret.
    fn start_and_complete(&self, share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (kem, curve) = split(share)?;
        let kem = EncapsulationKey::new(&ML_KEM_768, kem).map_err(|_| BAD_SHARE)?;
        let (ciphertext, secret) = kem.encapsulate().map_err(|_| BAD_SHARE)?;
        let curve = X25519.start_and_complete(curve)?;
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [ciphertext.as_ref(), &curve.pub_key].concat(),
            secret: [secret.as_ref(), curve.secret.secret_bytes()].concat().into(),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }
}

struct HybridExchange {
    kem: DecapsulationKey,
    curve: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl ActiveKeyExchange for HybridExchange {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, curve) = split(share)?;
        let secret = self.kem.decapsulate(ciphertext.into()).map_err(|_| BAD_SHARE)?;
        Ok([secret.as_ref(), self.curve.complete(curve)?.secret_bytes()].concat().into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        Hybrid.name()
    }
}

/// Splits a key share into its ML-KEM part and the 32 bytes of X25519 at its end.
fn split(share: &[u8]) -> Result<(&[u8], &[u8; 32]), Error> {
    share.split_last_chunk().ok_or(BAD_SHARE)
}
