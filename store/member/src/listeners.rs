//! Opens the ports for clients, metrics and peers.

use std::io::ErrorKind;
use std::sync::Arc;

use synod_front::flag_values::{Address, Place};
use synod_front::listener::Port;
use synod_front::tls::PlainText;
use synod_net::{Listener, PeerListener, TlsPort, listen, listen_unix};

use crate::config::Settings;
use crate::error::MemberError;

/// Binds the URLs of one flag. A port that is listed both with and without TLS is bound once, and
/// serves both. The caller must have passed [`check_schemes`].
pub(crate) fn listen_all(
    settings: &Settings,
    flag: &str,
    addresses: &[Address],
    tls: Option<&Arc<TlsPort>>,
) -> Result<Vec<Port>, MemberError> {
    // Finds the URL that names the same port with the other scheme, http:// or https://.
    let twin = |address: &Address| {
        let place = address.to_bind(flag).ok()?;
        let is_twin = |other: &&Address| {
            other.scheme.is_tls() != address.scheme.is_tls()
                && other.to_bind(flag).is_ok_and(|other_place| other_place == place)
        };
        addresses.iter().find(is_twin)
    };
    let listen = |address: &Address| {
        let listener = listen_at(settings, flag, address)?;
        let tls = if address.scheme.is_tls() { tls.cloned() } else { None };
        let plain = if twin(address).is_some() { PlainText::Served } else { PlainText::Refused };
        Ok(Port { listener, tls, plain })
    };
    // Of two twins, only the URL with TLS is bound.
    let own = addresses.iter().filter(|address| address.scheme.is_tls() || twin(address).is_none());
    own.map(listen).collect()
}

/// All URLs to listen on, each with its flag.
fn all(settings: &Settings) -> impl Iterator<Item = (&'static str, &Address)> {
    let lists = settings.ports.by_flag().into_iter();
    lists.flat_map(|(flag, addresses)| addresses.iter().map(move |address| (flag, address)))
}

/// Refuses a URL with TLS for clients or metrics if there is no certificate.
pub(crate) fn check_schemes(settings: &Settings) -> Result<(), MemberError> {
    for (flag, address) in all(settings).filter(|(flag, _)| *flag != "listen-peer-urls") {
        if address.scheme.is_tls() && settings.tls.clients.is_none() {
            return Err(MemberError::Options(format!(
                "{address} (--{flag}): client TLS key/cert (--cert-file, --key-file) must be \
                 provided for {} secure url",
                if flag == "listen-metrics-urls" { "metrics" } else { "client" }
            )));
        }
    }
    Ok(())
}

/// Binds each URL for a moment, and returns those that are in use, each with its flag.
pub(crate) fn taken(settings: &Settings) -> Result<Vec<(&'static str, &Address)>, MemberError> {
    let mut taken = Vec::new();
    for (flag, address) in all(settings) {
        match listen_at(settings, flag, address) {
            Err(MemberError::Listen { source, .. }) if source.kind() == ErrorKind::AddrInUse => {
                taken.push((flag, address));
            }
            bound => drop(bound?),
        }
    }
    Ok(taken)
}

fn listen_at(settings: &Settings, flag: &str, address: &Address) -> Result<Listener, MemberError> {
    let place = address.to_listen(flag).map_err(|wrong| MemberError::Options(wrong.to_string()))?;
    let listener = match place {
        Place::Tcp(socket) => listen(socket, settings.ports.reuse_port).map(Listener::Tcp),
        Place::Unix(path) => listen_unix(&path).map(Listener::Unix),
    };
    listener
        .map_err(|source| MemberError::Listen { address: format!("{address} (--{flag})"), source })
}

pub(crate) fn listen_peers(settings: &Settings) -> Result<Vec<PeerListener>, MemberError> {
    let listen = |address: &Address| {
        let listener = listen_at(settings, "listen-peer-urls", address)?;
        Ok(PeerListener { listener, is_tls: address.scheme.is_tls() })
    };
    settings.ports.peers.iter().map(listen).collect()
}
