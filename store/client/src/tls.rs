//! The endpoints that are reached over TLS.
//!
//! The command line names them before the first connection, for the whole process; so they are
//! registered once instead of being passed to every caller.

use std::sync::{Arc, PoisonError, RwLock};

use synod_tls::client::ClientSide;

use crate::ServerAddress;

/// The endpoints with TLS, each with the host that its certificate must be for.
static ENDPOINTS: RwLock<Vec<(ServerAddress, String, Arc<ClientSide>)>> = RwLock::new(Vec::new());

/// Uses TLS for all further connections to these addresses of `host`.
pub fn register(addresses: &[impl Into<ServerAddress> + Copy], host: &str, side: &Arc<ClientSide>) {
    let mut known = ENDPOINTS.write().unwrap_or_else(PoisonError::into_inner);
    for &address in addresses {
        let address: ServerAddress = address.into();
        known.retain(|(other, _, _)| *other != address);
        known.push((address, host.to_owned(), side.clone()));
    }
}

/// Stops using TLS for connections to this address: another server may get its port.
pub fn forget(address: impl Into<ServerAddress>) {
    let address: ServerAddress = address.into();
    ENDPOINTS
        .write()
        .unwrap_or_else(PoisonError::into_inner)
        .retain(|(other, _, _)| *other != address);
}

/// The host name and the settings for an address, if it has TLS.
#[must_use]
pub fn registered(address: ServerAddress) -> Option<(String, Arc<ClientSide>)> {
    let known = ENDPOINTS.read().unwrap_or_else(PoisonError::into_inner);
    let found = known.iter().find(|(other, _, _)| *other == address);
    found.map(|(_, host, side)| (host.clone(), side.clone()))
}

#[cfg(test)]
mod tests {
    use synod_tls::client::ClientFiles;
    use tokio::net::TcpListener;
    use tokio_util::either::Either;

    use super::*;

    /// A server without TLS may get the port of one that had it.
    #[tokio::test]
    async fn a_port_can_be_used_again() -> anyhow::Result<()> {
        let server = TcpListener::bind("127.0.0.1:0").await?;
        let address = server.local_addr()?;
        let side = ClientFiles { trusts_everybody: true, ..ClientFiles::default() }.open();
        register(&[address], "127.0.0.1", &Arc::new(side.expect("no files are needed")));
        forget(address);
        assert!(matches!(crate::transport::open(address).await?, Either::Left(_)));
        Ok(())
    }
}
