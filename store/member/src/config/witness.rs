//! The flags of the witness, which breaks the tie in a cluster of two members.

use std::sync::Arc;
use std::time::Duration;

use synod_backup::Location;
use synod_engine::BoxError;
use synod_engine::witness::{Bucket, Store, Stores};
use synod_front::flag_values::ConfigError;
use synod_net::{PeerSecurity, PeerTls};
use synod_tls::Rules;
use synod_tls::client::ClientFiles;

use super::values::Values;
use crate::protocol::ServedProtocol;

const EXPECTED: &str = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX without \
    credentials or options, or https://HOST:PORT of a `synod witness`; a file system cannot be a witness";

/// The `--witness-...` flags. All but the URL also apply to a witness that is being removed.
#[derive(Clone, Debug)]
pub struct WitnessOptions {
    /// The witness's URL, which holds no credentials.
    pub url: Option<String>,
    /// The store at that URL, and the means to open others.
    pub stores: Stores,
    /// How long a planned stop waits until the peer can continue alone.
    pub stop_timeout: Duration,
    /// Whether a forced start skips its check that the holder has stopped.
    pub ignores_holder: bool,
}

impl WitnessOptions {
    pub(super) fn read(
        values: &Values,
        protocol: &ServedProtocol,
        remarks: &mut Vec<String>,
    ) -> Result<WitnessOptions, ConfigError> {
        let security = Arc::new(read_tls(values)?);
        let mut stores = Stores { security, opener: Some(open_bucket), ..Stores::default() };
        let stop_timeout = values.duration("witness-stop-timeout")?;
        let ignores_holder = values.boolean("witness-ignore-holder")?;
        if ignores_holder && !values.boolean("force-new-cluster")? {
            remarks.push(
                "--witness-ignore-holder has no effect without --force-new-cluster; remove it"
                    .to_owned(),
            );
        }
        let url = values.get("witness-url").trim();
        if url.is_empty() {
            return Ok(WitnessOptions { url: None, stores, stop_timeout, ignores_holder });
        }
        if protocol.row.name != "raft" {
            return Err(ConfigError::new(format!(
                "--witness-url needs --protocol=raft, not {}",
                protocol.row.name
            )));
        }
        stores.open(url).map_err(|why| ConfigError::new(format!("--witness-url: {why}")))?;
        Ok(WitnessOptions { url: Some(url.to_owned()), stores, stop_timeout, ignores_holder })
    }
}

fn read_tls(values: &Values) -> Result<PeerSecurity, ConfigError> {
    let identity = match (values.path("witness-cert-file"), values.path("witness-key-file")) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => {
            return Err(ConfigError::new(
                "--witness-cert-file and --witness-key-file need each other",
            ));
        }
    };
    let rules = Rules { authorities: values.path("witness-trusted-ca-file"), ..Rules::default() };
    let dialled = ClientFiles { identity, trusts_everybody: false, rules };
    if dialled.identity.is_some() || dialled.rules.authorities.is_some() {
        if values.get("witness-url").trim().to_lowercase().starts_with("http://") {
            return Err(ConfigError::new(
                "the witness's certificates need https:// in --witness-url",
            ));
        }
        // A file that cannot be used stops the start, instead of every later request.
        dialled
            .clone()
            .open()
            .map_err(|why| ConfigError::new(format!("the witness's certificates: {why}")))?;
    }
    Ok(PeerSecurity::dialling(&PeerTls { dialled, ..PeerTls::default() }))
}

/// Opens a bucket as the backup does. Returns `None` for the URL of a server.
fn open_bucket(url: &str) -> Result<Option<Arc<dyn Store>>, BoxError> {
    let location = match url.parse::<Location>() {
        Ok(location) if location.is_cloud() => location,
        _ if url.parse::<synod_net::Address>().is_ok() => return Ok(None),
        _ => return Err(EXPECTED.into()),
    };
    let (client, prefix) = location.bare_client()?;
    // The backup's errors have no secrets.
    let bucket =
        Bucket::new(client, prefix).map_errors(|error| synod_backup::Error::from(error).into());
    Ok(Some(Arc::new(bucket)))
}
