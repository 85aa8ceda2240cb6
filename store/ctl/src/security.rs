//! The flags for TLS to a cluster, as etcdctl has them.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use clap::Args;
use synod_tls::Rules;
use synod_tls::client::{ClientFiles, ClientSide};

use super::usage::Usage;

/// TLS for the connections; the flags are etcdctl's.
#[derive(Args, Clone, Debug, Default)]
pub struct Security {
    /// Verify server certificates with these CAs [default: the system's CAs]
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_CACERT",
        value_name = "FILE",
        help_heading = "Cluster"
    )]
    cacert: Option<PathBuf>,
    /// Client certificate
    #[arg(id = "tls-cert", long = "cert", global = true)]
    #[arg(env = "ETCDCTL_CERT", value_name = "FILE", help_heading = "Cluster")]
    cert: Option<PathBuf>,
    /// The key of --cert
    #[arg(id = "tls-key", long = "key", global = true)]
    #[arg(env = "ETCDCTL_KEY", value_name = "FILE", help_heading = "Cluster")]
    key: Option<PathBuf>,
    /// Do not verify server certificates; anyone can then impersonate the cluster
    #[arg(long, global = true, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", help_heading = "Cluster")]
    insecure_skip_tls_verify: bool,
    /// TLS is wanted, although no other flag asks for it.
    #[arg(skip)]
    pub(super) is_forced: bool,
}

impl Security {
    /// Builds the settings from file paths. An empty path counts as not given.
    pub fn new(cacert: &str, cert: &str, key: &str, insecure_skip_tls_verify: bool) -> Security {
        let path = |text: &str| Some(text).filter(|text| !text.is_empty()).map(PathBuf::from);
        Security {
            cacert: path(cacert),
            cert: path(cert),
            key: path(key),
            insecure_skip_tls_verify,
            is_forced: false,
        }
    }

    /// Whether any of the flags is set: then endpoints without a scheme have TLS.
    pub fn is_wanted(&self) -> bool {
        self.cacert.is_some()
            || self.cert.is_some()
            || self.key.is_some()
            || self.insecure_skip_tls_verify
            || self.is_forced
    }

    /// Returns these settings as flags for a printed command. The paths are absolute, so that the
    /// command works in any directory.
    pub(super) fn flags(&self) -> impl Iterator<Item = String> {
        let files = [("cacert", &self.cacert), ("cert", &self.cert), ("key", &self.key)];
        let files = files.into_iter().filter_map(|(flag, path)| {
            Some(format!("--{flag}={}", std::path::absolute(path.as_ref()?).ok()?.display()))
        });
        files.chain(self.insecure_skip_tls_verify.then(|| "--insecure-skip-tls-verify".to_owned()))
    }

    /// Loads the certificates and the key.
    ///
    /// # Errors
    /// If a file is missing or invalid.
    pub fn open(&self) -> Result<Arc<ClientSide>> {
        Ok(Arc::new(self.files(&["h2"])?.open()?))
    }

    /// Returns the TLS settings without reading the files. `speaks` lists the ALPN protocols; an
    /// empty list allows any.
    pub(super) fn files(&self, speaks: &'static [&'static str]) -> Result<ClientFiles> {
        let identity = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => Some((cert.clone(), key.clone())),
            (None, None) => None,
            _ => {
                return Err(Usage("--cert and --key must be set together".to_owned()).into());
            }
        };
        Ok(ClientFiles {
            identity,
            trusts_everybody: self.insecure_skip_tls_verify,
            rules: Rules { authorities: self.cacert.clone(), speaks, ..Rules::default() },
        })
    }
}
