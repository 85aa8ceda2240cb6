//! Versions and cipher suites, by the names that etcd's flags have.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{CipherSuite, SupportedProtocolVersion, version};

use crate::TlsError;
use crate::provider::PROVIDER;

/// The TLS versions and cipher suites that one side of a connection offers.
#[derive(Clone, Debug)]
pub struct Choices {
    versions: Vec<&'static SupportedProtocolVersion>,
    pub(crate) provider: Arc<CryptoProvider>,
    /// The requested suites that are not offered, because they are weak.
    pub left_out: Vec<String>,
}

/// Suites that other implementations know and this one does not, because they lack forward secrecy
/// or authenticated encryption.
const WEAK: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

impl Default for Choices {
    fn default() -> Self {
        Choices {
            versions: vec![&version::TLS13, &version::TLS12],
            provider: PROVIDER.clone(),
            left_out: Vec::new(),
        }
    }
}

impl Choices {
    /// Parses the values of `--tls-min-version`, `--tls-max-version` and `--cipher-suites`. An
    /// empty value sets no restriction.
    ///
    /// # Errors
    /// One sentence: which value, and what is allowed.
    pub fn parse(oldest: &str, newest: &str, suites: &str) -> Result<Choices, TlsError> {
        let minor_version = |flag: &str, text: &str, empty: u8| match text {
            "" => Ok(empty),
            "TLS1.2" => Ok(2),
            "TLS1.3" => Ok(3),
            other => Err(TlsError::new(format!("--{flag}={other}: expected TLS1.2 or TLS1.3"))),
        };
        let from = minor_version("tls-min-version", oldest, 2)?;
        let to = minor_version("tls-max-version", newest, 3)?;
        if from > to {
            return Err(TlsError::new(format!(
                "--tls-min-version={oldest} is above --tls-max-version={newest}"
            )));
        }
        let mut choices = Choices::default();
        choices.versions.retain(|version| {
            let number = if **version == version::TLS13 { 3 } else { 2 };
            (from..=to).contains(&number)
        });
        let wanted: Vec<String> = suites
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .map(full_name)
            .collect();
        if wanted.is_empty() {
            return Ok(choices);
        }
        if from == 3 {
            return Err(TlsError::new(
                "--cipher-suites: those of TLS 1.3 cannot be chosen, and --tls-min-version=TLS1.3 leaves no others",
            ));
        }
        let mut provider = (*choices.provider).clone();
        let is_tls13 = |suite: CipherSuite| format!("{suite:?}").starts_with("TLS13_");
        for name in &wanted {
            let known = provider.cipher_suites.iter().any(|suite| name_of(suite.suite()) == *name);
            if known {
                continue;
            }
            if !WEAK.contains(&name.as_str()) {
                let names: Vec<_> =
                    provider.cipher_suites.iter().map(|suite| name_of(suite.suite())).collect();
                return Err(TlsError::new(format!(
                    "--cipher-suites: unknown suite '{name}'; known suites: {}",
                    names.join(", ")
                )));
            }
            // A list that was written for etcd stays usable, without its weak suites.
            choices.left_out.push(name.clone());
        }
        // The suites of TLS 1.3 are always enabled, as in etcd.
        provider
            .cipher_suites
            .retain(|suite| is_tls13(suite.suite()) || wanted.contains(&name_of(suite.suite())));
        // TLS 1.2 cannot be offered if none of its suites is left.
        if provider.cipher_suites.iter().all(|suite| is_tls13(suite.suite())) {
            if to == 2 {
                return Err(TlsError::new(format!(
                    "--cipher-suites={suites}: none of these is supported, because they are weak"
                )));
            }
            choices.versions.retain(|version| **version == version::TLS13);
        }
        choices.provider = Arc::new(provider);
        Ok(choices)
    }

    pub(crate) fn versions(&self) -> &[&'static SupportedProtocolVersion] {
        &self.versions
    }
}

/// The error for cipher suites of which none suits the chosen TLS versions.
pub(crate) fn misfit(_: rustls::Error) -> TlsError {
    TlsError::new(
        "--cipher-suites has no suite for the versions of --tls-min-version and --tls-max-version",
    )
}

/// Completes Go's older names for two suites, which leave out the hash.
fn full_name(name: &str) -> String {
    if name.ends_with("_CHACHA20_POLY1305") { format!("{name}_SHA256") } else { name.to_owned() }
}

/// The name of a suite in etcd's `--cipher-suites`.
fn name_of(suite: CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}

#[cfg(all(test, feature = "aws-lc-rs"))]
mod tests {
    use super::*;

    /// Names are etcd's, weak suites are left out and told, and what leaves nothing is refused.
    #[test]
    fn choices_good_and_bad() {
        let count = |choices: &Choices| choices.provider.cipher_suites.len();
        let all = Choices::parse("", "", "").expect("the defaults");
        assert_eq!((all.versions.len(), count(&all)), (2, 9));
        assert_eq!(Choices::parse("TLS1.3", "", "").expect("one").versions.len(), 1);
        let old = Choices::parse("TLS1.2", "TLS1.2", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305")
            .expect("Go's old name");
        assert_eq!((count(&old), old.left_out.len()), (4, 0));
        let some = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_RSA_WITH_AES_128_GCM_SHA256";
        let some = Choices::parse("TLS1.2", "TLS1.2", some).expect("one of two");
        assert_eq!((count(&some), some.left_out.len()), (4, 1));
        for (from, to, suites, why) in [
            ("TLS1.1", "", "", "expected TLS1.2 or TLS1.3"),
            ("TLS1.3", "TLS1.2", "", "is above"),
            ("", "", "AES", "unknown suite 'AES'"),
            ("", "TLS1.2", "TLS_RSA_WITH_AES_128_CBC_SHA", "weak"),
            ("TLS1.3", "", "TLS_AES_128_GCM_SHA256", "cannot be chosen"),
        ] {
            let wrong = Choices::parse(from, to, suites).expect_err(why).to_string();
            assert!(wrong.contains(why), "{wrong}");
        }
    }
}
