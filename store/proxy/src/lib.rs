//! `synod proxy`: an etcd endpoint for a PBFT cluster that trusts no single member.
//!
//! Of 3f + 1 members, up to f may be faulty or lie. So the proxy accepts an answer only if f + 1
//! members have signed the same answer: at least one of them is honest.
//!
//! The proxy runs on the client's machine. Each command gets a unique number (`synod_kv::once`) and
//! is sent to one member, and after a timeout to the next, so that f silent or lying members can
//! only delay it. Every member executes it once and signs the result. Reads are ordered like
//! commands, and so are linearizable. A watch is opened at all members, and `vote` finds the events
//! on which they agree. A member that contradicts f + 1 others is named in the log.
//!
//! | file | what |
//! |---|---|
//! | `vote` | agreement of f + 1 members |
//! | `link` | a connection to a member |
//! | `settings` | what the command line says |
//! | `state` | open requests and watches, and the members' answers |
//! | `event_queue` | the events that wait for a client |
//! | `backend` | the proxy as a backend of the services |
//! | `calls` | the calls that the proxy answers itself |
//! | [`testimony`] | the signed answers of members |
//! | [`keys`] | the key files |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests may block"))]

mod backend;
mod calls;
mod event_queue;
pub mod keys;
mod link;
mod settings;
mod state;
pub mod testimony;
pub mod vote;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use synod_kv::once::ClientId;
use synod_net::{Listener, TlsPort, listen, listen_unix};
use tokio::sync::watch;

use self::backend::ProxyBackend;
pub use self::settings::{Endpoint, Settings};
pub use self::state::Proxy;
use crate::keys::read_public;
use synod_front::contract::Contract;
use synod_front::flag_values::{ConfigError, Place};
use synod_front::http::{Front, Scope};
use synod_front::listener::{Port, check_system_clock, serve_listener};
use synod_front::metrics::{Detail, Metrics};
use synod_front::options::ConnectionLimits;
use synod_front::service;
use synod_front::service::Service;
use synod_front::tls::PlainText;
use synod_tls::server::ServerFiles;

/// How long requests in flight may take once the proxy was asked to stop. Their connections are
/// then closed.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Reads the public keys of all members, by name.
///
/// # Errors
/// If the file is invalid, has fewer than four keys (3f + 1 with f = 1), or does not have exactly
/// one key for each endpoint.
fn keys(file: &Path, endpoints: usize) -> Result<BTreeMap<String, [u8; 32]>, ConfigError> {
    let keys = read_public(file)?;
    if keys.len() < 4 {
        return Err(ConfigError::new(format!(
            "--pbft-peers-keys={}: it holds {} key(s); tolerating a Byzantine member takes four members or more",
            file.display(),
            keys.len()
        )));
    }
    if endpoints != keys.len() {
        return Err(ConfigError::new(format!(
            "--endpoints names {endpoints} member(s), --pbft-peers-keys={} has the keys of {}: every member must be named once",
            file.display(),
            keys.len()
        )));
    }
    Ok(keys)
}

/// Opens the ports on which the proxy serves clients.
fn open_ports(settings: &Settings) -> Result<Vec<Port>, ConfigError> {
    let tls = settings.clients_tls.clone().map(ServerFiles::open).transpose();
    let tls = tls.map_err(|wrong| ConfigError::new(wrong.to_string()))?;
    let tls = tls.map(|side| Arc::new(TlsPort::new(side, "client")));
    let mut listeners = Vec::new();
    for address in &settings.listen {
        let listener = match address.to_listen("listen-client-urls")? {
            Place::Tcp(socket) => listen(socket, false).map(Listener::Tcp),
            Place::Unix(path) => listen_unix(&path).map(Listener::Unix),
        };
        let listener = listener.map_err(|error| {
            ConfigError::new(format!("cannot listen on {address} (--listen-client-urls): {error}"))
        })?;
        let tls = match (address.scheme.is_tls(), &tls) {
            (false, _) => None,
            (true, Some(tls)) => Some(tls.clone()),
            (true, None) => {
                return Err(ConfigError::new(format!(
                    "--listen-client-urls: '{address}' needs a certificate: set --cert-file and --key-file"
                )));
            }
        };
        listeners.push(Port { listener, tls, plain: PlainText::Refused });
    }
    Ok(listeners)
}

/// Draws this process's id. Request numbers restart with the process, so with an earlier id,
/// members would mistake new requests for retries.
#[expect(clippy::disallowed_methods, reason = "it runs before the proxy is ready")]
fn random_client_id() -> Result<ClientId, ConfigError> {
    let mut bytes = [0; 16];
    std::fs::File::open("/dev/urandom")
        .and_then(|mut file| file.read_exact(&mut bytes))
        .map_err(|error| ConfigError::new(format!("cannot get random bytes: {error}")))?;
    Ok(ClientId(u128::from_le_bytes(bytes)))
}

/// Runs a proxy until it is stopped; `contract` has the guarantees of PBFT, and `ready` is called
/// when it serves.
///
/// # Errors
/// If the system clock, a key file or the TLS settings are invalid, a port cannot be opened, or f +
/// 1 members do not name the same cluster in time.
pub async fn run(
    settings: &Settings,
    contract: Contract,
    mut stop: watch::Receiver<bool>,
    ready: impl FnOnce(),
) -> Result<(), ConfigError> {
    check_system_clock().map_err(|error| ConfigError::new(error.to_string()))?;
    let keys = keys(&settings.keys, settings.endpoints.len())?;
    let listeners = open_ports(settings)?;
    let proxy = Proxy::new(random_client_id()?, &keys, settings)?;
    let _connections = proxy.clone().connect();
    // Response headers carry the cluster's id, so clients are served only once it is known.
    tokio::select! {
        known = proxy.clone().cluster_known() => known?,
        _ = stop.wait_for(|stop| *stop) => return Ok(()),
    }
    let backend = Arc::new(ProxyBackend::new(proxy.clone(), contract, stop.clone()));
    let options = service::Options {
        interceptor: settings.interceptor.clone(),
        ..service::Options::default()
    };
    let service = Service::new(backend, options, Arc::new(Metrics::new(Detail::Basic)));
    let front = Arc::new(Front {
        service,
        access: settings.access.clone(),
        limits: ConnectionLimits { drain: DRAIN_MAX, ..ConnectionLimits::default() },
        scope: Scope::Clients,
    });
    let mut serving = tokio::task::JoinSet::new();
    for listener in listeners {
        serving.spawn(serve_listener(front.clone(), listener, stop.clone()));
    }
    ready();
    // A dropped sender means stop, too.
    let _ = stop.wait_for(|stop| *stop).await;
    // Each listener drains its connections for `DRAIN_MAX`. The extra second lets it finish.
    let _ = tokio::time::timeout(DRAIN_MAX + Duration::from_secs(1), async {
        while serving.join_next().await.is_some() {}
    })
    .await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that are missing, malformed, too few, or do not match the number of endpoints are
    /// refused by name.
    #[test]
    fn keys_and_endpoints_must_fit() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("pbft.keys");
        let says = |endpoints| keys(&file, endpoints).expect_err("it is wrong").to_string();
        assert!(says(4).contains("synod keygen"));
        std::fs::write(&file, "m0 12\n").expect("written");
        assert!(says(4).contains("pbft.keys:1: a member's name and 64 hex digits"));
        let line = |place: u8| format!("m{place} {}\n", format!("{place:02x}").repeat(32));
        std::fs::write(&file, (1..4).map(line).collect::<String>()).expect("written");
        assert!(says(3).contains("it holds 3 key(s)"));
        std::fs::write(&file, (1..5).map(line).collect::<String>()).expect("written");
        assert!(
            says(3).contains("--endpoints names 3 member(s)")
                && says(5).contains("has the keys of 4")
        );
        assert_eq!(keys(&file, 4).expect("they fit").len(), 4);
    }
}
