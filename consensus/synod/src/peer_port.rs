//! A library node's way to its peers: a socket of its own, or the application's transport.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use synod_net::{Address, Identity, Listener, PeerListener, PeerSecurity, connect};
use tokio::net::TcpListener;

use crate::{Cause, Config, StartError};
use synod_engine::joining::question::{Outcome, QUESTION_STEP_MAX, RETRY, fetch};
use synod_engine::{ArrivalPort, entropy};

/// How long the only founder of a cluster tries to reach itself through the application's
/// transport. Its start then fails.
const SELF_TEST_MAX: Duration = Duration::from_secs(5);

/// Opens the certificates, or selects the application's transport.
pub(crate) fn security(config: &Config) -> Result<Arc<PeerSecurity>, StartError> {
    let Some(transport) = &config.transport else {
        let opened = PeerSecurity::open(&config.tls.clone().unwrap_or_default());
        let failed = |error| StartError::Config { cause: Cause::new("cannot use TLS", error) };
        let security = opened.map_err(failed)?;
        // A cluster that has run without TLS has stored its addresses with http://.
        return Ok(Arc::new(if config.tls.is_some() { security.tls_only() } else { security }));
    };
    if config.tls.is_some() || config.listen.is_some() {
        return Err(StartError::config(
            "`tls` and `listen` configure the node's own port, and cannot be used with `transport`",
        ));
    }
    Ok(Arc::new(PeerSecurity::supplied(transport.supplier.clone())))
}

/// Binds the peer port: at `config.listen` if that is set, and otherwise at the node's own address.
/// With the application's transport there is no such port.
pub(crate) async fn listen(
    config: &Config,
    own: &Address,
) -> Result<Vec<PeerListener>, StartError> {
    if config.transport.is_some() {
        return Ok(Vec::new());
    }
    let shown = config.listen.map_or(own.authority(), |address| address.to_string());
    let sockets = match config.listen {
        Some(socket) => Ok(vec![socket]),
        None => connect::lookup(&own.host, own.port).await.map_err(io::Error::from),
    };
    let listener = sockets.and_then(|sockets| listen_at_first(&sockets));
    let listener = listener.map_err(|error| {
        let cause = Cause::new(format_args!("cannot listen on {shown}"), error);
        StartError::Listen { address: shown, cause }
    })?;
    Ok(vec![PeerListener { listener: Listener::Tcp(listener), is_tls: config.tls.is_some() }])
}

/// Binds the first of a name's addresses that this machine has.
fn listen_at_first(sockets: &[SocketAddr]) -> io::Result<TcpListener> {
    let mut outcome = Err(io::ErrorKind::AddrNotAvailable.into());
    for socket in sockets {
        outcome = synod_net::listen(*socket, false);
        if !outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable) {
            break;
        }
    }
    outcome
}

/// Checks that the application hands over the connections to this node's address.
///
/// An only founder that has lost its disk learns of its cluster from the members that dial it. If
/// the application opened its port only after the start, the founder would create a second cluster.
pub(crate) async fn check_reachable(
    config: &Config,
    identity: &Identity,
    own: &Address,
) -> Result<(), StartError> {
    if config.transport.is_none() {
        return Ok(());
    }
    // No other process has a page at this path.
    let path = format!("/synod/self-test/{:x}", entropy());
    let port = ArrivalPort::with_page(
        identity.clone(),
        Vec::new(),
        path.clone(),
        String::new(),
        Vec::new(),
    );
    let began = std::time::Instant::now();
    loop {
        let why = match fetch(own, &path, &identity.security, QUESTION_STEP_MAX).await {
            Outcome::Answer(Some(_)) => break,
            Outcome::Answer(None) => "another process answers there".to_owned(),
            Outcome::Absent(why) | Outcome::Unknown(why) => why,
        };
        if began.elapsed() >= SELF_TEST_MAX {
            return Err(StartError::config(format!(
                "this node cannot reach itself at {} through its transport ({why}); pass \
                 connections to `Transport::accept` before you call `Node::start`",
                own.authority()
            )));
        }
        tokio::time::sleep(RETRY).await;
    }
    port.close().await;
    Ok(())
}
