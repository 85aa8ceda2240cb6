//! The witness in a node's configuration.

use std::sync::Arc;
use std::time::Duration;

use synod_core::ProtocolType;
use synod_net::{PeerSecurity, PeerTls};

use crate::BoxError;
use synod_engine::witness::Stores;

/// What the `witness` methods of [`Config`](crate::Config) have set.
#[derive(Clone, Debug, Default)]
pub(crate) struct WitnessOptions {
    pub(crate) location: Option<String>,
    /// The program's own stores.
    pub(crate) stores: Stores,
    pub(crate) tls: Option<PeerTls>,
    pub(crate) stop_timeout: Option<Duration>,
    pub(crate) ignores_holder: bool,
}

impl WitnessOptions {
    /// Validates the options, and returns the stores for the engine.
    pub(crate) fn open(&self, protocol: &ProtocolType) -> Result<Stores, BoxError> {
        let mut stores = self.stores.clone();
        if let Some(tls) = &self.tls {
            stores.security = Arc::new(PeerSecurity::open(tls)?);
        }
        let Some(location) = &self.location else { return Ok(stores) };
        if protocol.properties.name != "raft" {
            return Err(format!("a witness needs Raft, not {}", protocol.properties.name).into());
        }
        if self.tls.is_some() && location.to_lowercase().starts_with("http://") {
            return Err("`witness_tls` needs https:// in the witness's URL".into());
        }
        stores.open(location)?;
        Ok(stores)
    }

    /// How long a shutdown waits until the peer can continue alone.
    pub(crate) fn stop_timeout(&self) -> Duration {
        self.stop_timeout.unwrap_or(Duration::from_secs(20))
    }
}
