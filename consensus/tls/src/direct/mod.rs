//! A crypto provider that calls AWS-LC directly, and so needs no provider feature of rustls.
//!
//! rustls panics in `ClientConfig::builder()` if both of its provider features are on. A library
//! that enables one therefore breaks the programs that enable the other. These adapters have only
//! what nodes negotiate with each other: TLS 1.3 with one cipher suite.

mod exchange;
mod keys;
mod suite;
#[cfg(all(test, feature = "aws-lc-rs"))]
mod tests;

use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom};

pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![(&suite::AES_128_GCM_SHA256).into()],
        // A peer that was built with ring supports only X25519.
        kx_groups: vec![&exchange::Hybrid, &exchange::X25519],
        signature_verification_algorithms: keys::VERIFIERS,
        secure_random: &Random,
        key_provider: &keys::Loader,
    }
}

#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        aws_lc_rs::rand::fill(bytes).map_err(|_| GetRandomFailed)
    }
}
