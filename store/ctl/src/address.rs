//! The endpoints of `--endpoints`: their syntax, and their resolution to addresses.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};

use anyhow::{Context, Result, anyhow, bail};
use synod_client::tls;

use super::security::Security;
use super::style::Style;

/// An endpoint `HOST:PORT`. The host name is resolved for each new connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    authority: String,
    given: String,
    /// Whether the scheme says that it has TLS; `None` without a scheme.
    pub(super) tls: Option<bool>,
}

impl Endpoint {
    /// Parses `HOST:PORT`, with or without `http://` or `https://`.
    ///
    /// # Errors
    /// If it has another form.
    pub fn parse(word: &str) -> Result<Endpoint> {
        let word = word.trim();
        if word.starts_with("unix") {
            bail!(
                "--endpoints: {word}: Unix sockets are not supported here; give HOST:PORT or http://HOST:PORT"
            );
        }
        let (tls, bare) = match word.split_once("://") {
            Some(("http", bare)) => (Some(false), bare),
            Some(("https", bare)) => (Some(true), bare),
            _ => (None, word),
        };
        let bare = bare.trim_end_matches('/');
        let wrong = |why: &str| anyhow!("--endpoints: '{word}' is not HOST:PORT or http://HOST:PORT: {why}");
        if bare.contains('/') {
            return Err(wrong("it has another scheme, or a path"));
        }
        let (host, port) = match bare.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
            Some(_) => return Err(wrong("an IPv6 address needs brackets")),
            None => return Err(wrong("the port is missing; etcd's own is 2379")),
        };
        if !port.parse::<u16>().is_ok_and(|port| port > 0) {
            return Err(wrong("a port is a number from 1 to 65535"));
        }
        // As in etcd's tools, an empty host is this machine.
        let authority = format!("{}:{port}", if host.is_empty() { "localhost" } else { host });
        Ok(Endpoint { authority, given: word.to_owned(), tls })
    }

    /// The endpoint as the user wrote it, with its scheme.
    pub(super) fn as_given(&self) -> &str {
        &self.given
    }

    /// The host that a certificate must be for.
    pub(super) fn host(&self) -> &str {
        let host = self.authority.rsplit_once(':').map_or("", |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }

    /// Resolves the endpoint. A name may have several addresses, some without a listening member.
    pub(super) async fn addresses(&self) -> Result<Vec<SocketAddr>> {
        let found = tokio::net::lookup_host(&self.authority).await;
        Ok(found.with_context(|| format!("the host of {self} is unknown"))?.collect())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if Style::get().is_etcdctl { self.as_given() } else { &self.authority })
    }
}

/// The address of an endpoint, and with TLS the host that its certificate must be for.
pub fn address_and_host(word: &str, security: &Security) -> Result<(SocketAddr, Option<String>)> {
    let endpoint = Endpoint::parse(word)?;
    let is_tls = endpoint.tls.unwrap_or(security.is_wanted());
    let found = resolve(&endpoint, word)?;
    Ok((found, is_tls.then(|| endpoint.host().to_owned())))
}

fn resolve(endpoint: &Endpoint, word: &str) -> Result<SocketAddr> {
    let mut found = endpoint
        .authority
        .to_socket_addrs()
        .with_context(|| format!("--endpoints: the host of {endpoint} is unknown"))?;
    found.next().ok_or_else(|| anyhow!("--endpoints: {word} has no address"))
}

/// The address of `HOST:PORT`, with or without `http://`.
pub fn address(word: &str, security: &Security) -> Result<SocketAddr> {
    let endpoint = Endpoint::parse(word)?;
    let found = resolve(&endpoint, word)?;
    if endpoint.tls.unwrap_or(security.is_wanted()) {
        tls::register(&[found], endpoint.host(), &security.open()?);
    }
    Ok(found)
}
