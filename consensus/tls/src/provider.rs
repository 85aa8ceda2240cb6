//! The crypto provider that the cargo features select. It is never installed as the process's
//! default.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

/// AES-128 comes first, as in Go: it is strong enough, and its handshakes use SHA-256, for which
/// processors have instructions, instead of SHA-384.
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    // AWS-LC supports more keys than ring, so an added feature never makes a certificate unusable.
    #[allow(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but the program has chosen it"
    )]
    let mut provider: CryptoProvider = cfg_select! {
        feature = "aws-lc-rs" => rustls::crypto::aws_lc_rs::default_provider(),
        feature = "aws-lc" => crate::direct::provider(),
        feature = "ring" => rustls::crypto::ring::default_provider(),
        _ => compile_error!("synod-tls needs one of the features aws-lc, aws-lc-rs and ring"),
    };
    provider
        .cipher_suites
        .sort_by_key(|suite| !format!("{:?}", suite.suite()).contains("_AES_128_"));
    Arc::new(provider)
});
