//! The endpoints of `--endpoints`: their syntax, and their resolution to addresses.

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use synod_api::etcdserverpb as pb;
use synod_client::{ServerAddress, tls, transport};
use synod_net::connect;

use super::security::Security;
use super::style::Style;

/// An endpoint: `HOST:PORT` or a Unix socket. A host name is resolved for each new connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    location: Location,
    /// The endpoint as the user typed it, for messages.
    given: String,
    /// Whether the scheme requires TLS or rules it out; `None` if the TLS flags decide.
    pub(super) tls: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    /// `HOST:PORT`.
    Tcp(String),
    /// The path of the socket.
    Unix(String),
}

impl Endpoint {
    /// Parses `HOST:PORT`, with or without `http://` or `https://`, or a path after `unix:` or
    /// `unixs:`.
    ///
    /// # Errors
    /// If it has another form.
    pub fn parse(word: &str) -> Result<Endpoint> {
        let word = word.trim();
        match word.split_once(':') {
            // As in etcdctl, `unix` does not rule out TLS.
            Some(("unix", rest)) => Endpoint::parse_unix(word, rest, None),
            Some(("unixs", rest)) => Endpoint::parse_unix(word, rest, Some(true)),
            _ => Endpoint::parse_tcp(word),
        }
    }

    /// Parses what follows the scheme. The two slashes are optional, and `NAME:PORT` is just the
    /// name of a file.
    fn parse_unix(word: &str, rest: &str, tls: Option<bool>) -> Result<Endpoint> {
        let path = rest.strip_prefix("//").unwrap_or(rest);
        ensure!(
            !path.is_empty(),
            "--endpoints: '{word}': the path of the socket is missing; expected unix:///ABSOLUTE/PATH or unix://PATH"
        );
        Ok(Endpoint { location: Location::Unix(path.to_owned()), given: word.to_owned(), tls })
    }

    fn parse_tcp(word: &str) -> Result<Endpoint> {
        let (tls, bare) = match word.split_once("://") {
            Some(("http", bare)) => (Some(false), bare),
            Some(("https", bare)) => (Some(true), bare),
            _ => (None, word),
        };
        let bare = bare.trim_end_matches('/');
        let wrong = |why: &str| {
            anyhow!("--endpoints: '{word}' is not HOST:PORT or http://HOST:PORT: {why}")
        };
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
        Ok(Endpoint { location: Location::Tcp(authority), given: word.to_owned(), tls })
    }

    /// The endpoint at which to ask a member; `None` if it has no valid client URL. A TCP port is
    /// preferred, because a Unix socket can only be reached on the member's own machine. A
    /// command that uses TLS prefers it at other members too, because it sends them its password.
    pub(super) fn of_member(member: &pb::Member, connection_has_tls: bool) -> Option<Endpoint> {
        let endpoints = member.client_urls.iter().filter_map(|url| Endpoint::parse(url).ok());
        endpoints.min_by_key(|endpoint| {
            let gives_up_tls = connection_has_tls && endpoint.tls == Some(false);
            (matches!(endpoint.location, Location::Unix(_)), gives_up_tls)
        })
    }

    /// The host that a certificate must be for. As in etcdctl, a socket's host is its file name
    /// without a port.
    pub(super) fn host(&self) -> &str {
        let authority = match &self.location {
            Location::Tcp(authority) => authority.as_str(),
            Location::Unix(path) => path.rsplit('/').next().unwrap_or_default(),
        };
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }

    /// The TCP port; `None` for a Unix socket.
    pub(super) fn port(&self) -> Option<u16> {
        let Location::Tcp(authority) = &self.location else { return None };
        let (_, port) = authority.rsplit_once(':')?;
        port.parse().ok()
    }

    /// Resolves the endpoint. A name may have several addresses, some without a listening member.
    pub(super) async fn addresses(&self) -> Result<Vec<ServerAddress>> {
        if let Location::Unix(path) = &self.location {
            return Ok(vec![ServerAddress::unix(Path::new(path))]);
        }
        let found = connect::lookup_or_earlier(self.host(), self.port().unwrap_or(0)).await?;
        Ok(found.into_iter().map(ServerAddress::Tcp).collect())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Tcp(authority) if !Style::get().is_etcdctl => out.write_str(authority),
            _ => out.write_str(&self.given),
        }
    }
}

/// Runs `work` to its end, whether or not the caller's thread has a runtime.
fn block_on<T: Send>(work: impl Future<Output = Result<T>> + Send) -> Result<T> {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    std::thread::scope(|scope| scope.spawn(run).join())
        .map_err(|_| anyhow!("a lookup has panicked"))?
}

async fn resolve(word: &str, security: &Security) -> Result<(Vec<ServerAddress>, Option<String>)> {
    let endpoint = Endpoint::parse(word)?;
    let is_tls = endpoint.tls.unwrap_or(security.is_wanted());
    let addresses =
        endpoint.addresses().await.with_context(|| format!("--endpoints: {endpoint}"))?;
    Ok((addresses, is_tls.then(|| endpoint.host().to_owned())))
}

/// The addresses of an endpoint, and with TLS the host that its certificate must be for. It blocks
/// while it resolves a name.
pub fn addresses_and_host(
    word: &str,
    security: &Security,
) -> Result<(Vec<ServerAddress>, Option<String>)> {
    block_on(resolve(word, security))
}

/// Resolves an endpoint. If it has TLS, also registers its addresses, so that all further
/// connections of this process to them use TLS.
pub async fn addresses(word: &str, security: &Security) -> Result<Vec<ServerAddress>> {
    let (addresses, certified_host) = resolve(word, security).await?;
    if let Some(host) = certified_host {
        tls::register(&addresses, &host, &security.open()?);
    }
    Ok(addresses)
}

/// As [`addresses`], for a caller that needs a single address: the one that accepts a connection,
/// or else the first. It blocks until it knows that.
pub fn address(word: &str, security: &Security) -> Result<ServerAddress> {
    block_on(async {
        let addresses = addresses(word, security).await?;
        if addresses.len() > 1
            && let Ok((alive, _)) = transport::connect_any(&addresses, transport::CONNECT_MAX).await
        {
            return Ok(alive);
        }
        Ok(addresses[0])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(word: &str) -> Endpoint {
        Endpoint::parse(word).unwrap()
    }

    /// A certificate is for the file name of a socket, and a host whose name starts with "unix" is
    /// still a host.
    #[test]
    fn sockets_have_hosts() {
        assert_eq!(parse("unixs:///run/m1.sock").host(), "m1.sock");
        assert_eq!(parse("unixs:///run/m1.example:2379").host(), "m1.example");
        assert_eq!(parse("unixbox:2379").location, Location::Tcp("unixbox:2379".to_owned()));
    }

    /// A member is asked at its first TCP port, and at a socket only if it has none.
    #[test]
    fn members_are_asked_over_tcp_first() {
        let chosen = |urls: &[&str]| {
            let client_urls = urls.iter().map(|url| (*url).to_owned()).collect();
            Endpoint::of_member(&pb::Member { client_urls, ..pb::Member::default() }, false)
        };
        assert_eq!(chosen(&["unix://a", "http://b:1", "http://c:1"]), Some(parse("http://b:1")));
        assert_eq!(chosen(&["unix://a", "unix://b"]), Some(parse("unix://a")));
        assert_eq!(chosen(&[]), None);
    }

    /// A command with TLS keeps it at a member that also has a plain port.
    #[test]
    fn tls_is_kept_at_other_members() {
        let client_urls = vec!["http://a:1".to_owned(), "https://a:2".to_owned()];
        let member = pb::Member { client_urls, ..pb::Member::default() };
        assert_eq!(Endpoint::of_member(&member, true), Some(parse("https://a:2")));
        assert_eq!(Endpoint::of_member(&member, false), Some(parse("http://a:1")));
    }
}
