//! URLs (`http://host:port`, `unix://path`), and the socket addresses to listen on.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// The reason why a setting's value is invalid, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct ConfigError {
    sentence: String,
}

impl ConfigError {
    /// An error with this message.
    #[must_use]
    pub fn new(sentence: impl Into<String>) -> ConfigError {
        ConfigError { sentence: sentence.into() }
    }

    /// The same error, for a value that came from an environment variable.
    #[must_use]
    pub fn through(self, variable: &str) -> ConfigError {
        ConfigError { sentence: format!("{variable} in the environment: {}", self.sentence) }
    }
}

/// A URL `http://host:port` or `unix://path`.
///
/// Invariant: nothing follows the port. A parsed port is 0 only for a Unix socket, or from
/// [`Address::parse_with_any_port`].
///
/// Addresses are compared by value, but keep their spelling, because members' IDs are hashes of it.
#[derive(Clone)]
pub struct Address {
    /// A name, an IPv4 address, or an IPv6 address without brackets; the path of a Unix socket.
    pub host: String,
    /// The TCP port; 0 for a Unix socket.
    pub port: u16,
    /// The scheme.
    pub scheme: Scheme,
}

/// A URL's scheme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// Plain text over TCP.
    #[default]
    Http,
    /// TLS over TCP.
    Https,
    /// Plain text over a Unix socket.
    Unix,
    /// TLS over a Unix socket.
    Unixs,
}

impl Scheme {
    /// Whether the scheme means TLS.
    #[must_use]
    pub fn is_tls(self) -> bool {
        matches!(self, Scheme::Https | Scheme::Unixs)
    }

    fn name(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
            Scheme::Unix => "unix",
            Scheme::Unixs => "unixs",
        }
    }
}

/// Where to listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A TCP port.
    Tcp(SocketAddr),
    /// A Unix socket.
    Unix(PathBuf),
}

impl Address {
    /// Parses one URL of the flag `flag`.
    ///
    /// # Errors
    /// One sentence with the fault and the expected form.
    pub fn parse(flag: &str, text: &str) -> Result<Address, ConfigError> {
        Address::parse_url(text, 1).map_err(|why| invalid(&format!("--{flag}: "), text, why))
    }

    /// As [`Address::parse`], but allows port 0, which leaves the choice to the system.
    ///
    /// # Errors
    /// As [`Address::parse`].
    pub fn parse_with_any_port(flag: &str, text: &str) -> Result<Address, ConfigError> {
        Address::parse_url(text, 0).map_err(|why| invalid(&format!("--{flag}: "), text, why))
    }

    fn parse_url(text: &str, port_min: u16) -> Result<Address, &'static str> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return Err("the scheme is missing");
        };
        let schemes = [Scheme::Http, Scheme::Https, Scheme::Unix, Scheme::Unixs];
        let Some(scheme) =
            schemes.into_iter().find(|known| known.name().eq_ignore_ascii_case(scheme))
        else {
            return Err("unknown scheme (use http, https, unix or unixs)");
        };
        if matches!(scheme, Scheme::Unix | Scheme::Unixs) {
            return match rest {
                "" => Err("the path of the socket is missing"),
                path => Ok(Address { host: path.to_owned(), port: 0, scheme }),
            };
        }
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        if rest.contains(['/', '?', '#', '@']) {
            return Err("only a host and a port are allowed");
        }
        let (host, port) = match rest.strip_prefix('[') {
            Some(bracketed) => {
                let (host, port) = bracketed.split_once(']').ok_or("the ']' is missing")?;
                host.parse::<Ipv6Addr>().map_err(|_| "this is not an IPv6 address")?;
                (host, port.strip_prefix(':').ok_or("the port is missing")?)
            }
            None => {
                let (host, port) = rest.rsplit_once(':').ok_or("the port is missing")?;
                if host.contains(':') {
                    return Err("an IPv6 address needs brackets");
                }
                (host, port)
            }
        };
        if host.is_empty() {
            return Err("the host is missing");
        }
        if host.chars().any(|c| c.is_whitespace() || c.is_control()) {
            return Err("the host contains white space");
        }
        let is_all_digits = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        match port.parse::<u16>() {
            Ok(port) if is_all_digits && port >= port_min => {
                Ok(Address { host: host.to_owned(), port, scheme })
            }
            _ => Err("the port is out of range"),
        }
    }

    /// The socket address to listen on; `localhost` is the loopback address.
    ///
    /// # Errors
    /// For a Unix socket, and for any other host name: listening needs an IP address.
    pub fn to_bind(&self, flag: &str) -> Result<SocketAddr, ConfigError> {
        if let Some(path) = self.path() {
            return Err(ConfigError::new(format!(
                "--{flag}: a Unix socket ({}) cannot be used here: expected http://HOST:PORT",
                path.display()
            )));
        }
        if self.host == "localhost" {
            return Ok(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), self.port));
        }
        match self.host.parse::<IpAddr>() {
            Ok(ip) => Ok(SocketAddr::new(ip, self.port)),
            Err(_) => Err(ConfigError::new(format!(
                "--{flag}: '{self}': expected an IP address or localhost to listen on, not a name"
            ))),
        }
    }

    /// Whether this is the TCP port 0, which leaves the choice to the system and cannot be dialled.
    #[must_use]
    pub fn is_any_port(&self) -> bool {
        self.port == 0 && self.path().is_none()
    }

    /// Whether only this machine can dial the address: `localhost`, a loopback address or a Unix
    /// socket. No name is looked up.
    #[must_use]
    pub fn is_local(&self) -> bool {
        let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
        self.path().is_some()
            || self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse().is_ok_and(is_loopback)
    }

    /// Returns the address with `port` in place of the TCP port 0, which leaves the choice to the
    /// system.
    #[must_use]
    pub fn or_port(&self, port: u16) -> Address {
        Address { port: if self.is_any_port() { port } else { self.port }, ..self.clone() }
    }

    /// The normalized form by which addresses are compared and hashed. The scheme is last, because
    /// members' IDs depend on the order of addresses.
    fn value(&self) -> (String, u16, Scheme) {
        if self.path().is_some() {
            return (self.host.clone(), self.port, self.scheme);
        }
        let host = match self.host.parse::<IpAddr>() {
            Ok(ip) => ip.to_canonical().to_string(),
            Err(_) => self.host.to_ascii_lowercase(),
        };
        (host, self.port, self.scheme)
    }

    /// The path of a Unix socket.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs).then(|| Path::new(&self.host))
    }

    /// The host that a certificate must name. A Unix socket's is `localhost`, or what precedes the
    /// colon in the form `unixs://HOST:PORT`.
    #[must_use]
    pub fn certified_host(&self) -> &str {
        match self.path() {
            None => &self.host,
            Some(_) => match self.host.split_once(':') {
                Some((host, _)) if !host.is_empty() && !host.contains('/') => host,
                _ => "localhost",
            },
        }
    }

    /// Where to listen, over TCP or at a Unix socket.
    ///
    /// # Errors
    /// If the host is a name: listening needs an IP address.
    pub fn to_listen(&self, flag: &str) -> Result<Place, ConfigError> {
        match self.path() {
            Some(path) => Ok(Place::Unix(path.to_owned())),
            None => self.to_bind(flag).map(Place::Tcp),
        }
    }

    /// `host:port`, with brackets around an IPv6 address; the path of a Unix socket.
    #[must_use]
    pub fn authority(&self) -> String {
        if self.path().is_some() {
            self.host.clone()
        } else if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl PartialEq for Address {
    fn eq(&self, other: &Address) -> bool {
        self.value() == other.value()
    }
}

impl Eq for Address {}

impl PartialOrd for Address {
    fn partial_cmp(&self, other: &Address) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Address {
    fn cmp(&self, other: &Address) -> Ordering {
        self.value().cmp(&other.value())
    }
}

impl Hash for Address {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.value().hash(state);
    }
}

fn invalid(prefix: &str, text: &str, why: &str) -> ConfigError {
    ConfigError::new(format!(
        "{prefix}'{text}': {why}; expected http://HOST:PORT with a port from 1 to 65535"
    ))
}

/// Parses a URL, or `host:port` as plain TCP.
impl FromStr for Address {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Address, ConfigError> {
        let scheme = if text.contains("://") { "" } else { "http://" };
        Address::parse_url(&format!("{scheme}{text}"), 1).map_err(|why| invalid("", text, why))
    }
}

/// Plain TCP.
impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Address {
        Address { host: address.ip().to_string(), port: address.port(), scheme: Scheme::Http }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme.name(), self.authority())
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Valid URLs survive a round trip; invalid ones get an error that names the fault.
    #[test]
    fn addresses_good_and_bad() {
        for good in [
            "http://127.0.0.1:2379",
            "http://localhost:1",
            "http://[::1]:65535",
            "https://a.example:80",
            "unix:///run/synod.sock",
            "unixs://localhost:m1",
        ] {
            assert_eq!(Address::parse("f", good).unwrap().to_string(), good);
        }
        for (bad, why) in [
            ("127.0.0.1:2379", "scheme is missing"),
            ("ftp://a:1", "unknown scheme"),
            ("unix://", "the path of the socket is missing"),
            ("http://a", "port is missing"),
            ("http://a:0", "out of range"),
            ("http://a:65536", "out of range"),
            ("http://a:+1", "out of range"),
            ("http://:2379", "host is missing"),
            ("http://::1:2379", "brackets"),
            ("http://[::1:2379", "']' is missing"),
            ("http://[zz]:2379", "not an IPv6"),
            ("http://a:1/path", "only a host and a port"),
        ] {
            let wrong = Address::parse("f", bad).unwrap_err().to_string();
            assert!(wrong.contains(why), "{bad}: {wrong}");
        }
        assert!(Address::parse("f", "http://a.example:80").unwrap().to_bind("f").is_err());
        let socket = Address::parse("f", "unix:///s").unwrap();
        assert!(
            socket.to_bind("f").is_err()
                && socket.to_listen("f").unwrap() == Place::Unix("/s".into())
        );
        let certified = |url| Address::parse("f", url).unwrap().certified_host().to_owned();
        assert_eq!(certified("https://a.example:80"), "a.example");
        assert_eq!(certified("unixs://m1.example:80"), "m1.example");
        assert_eq!(certified("unixs:///run/m1:80"), "localhost");
    }

    #[test]
    fn only_loopback_and_unix_sockets_are_local() {
        let is_local = |url| Address::parse("f", url).unwrap().is_local();
        for url in ["http://LocalHost:1", "https://127.0.0.2:1", "http://[::1]:1", "unix:///s"] {
            assert!(is_local(url), "{url}");
        }
        for url in ["http://10.0.0.1:1", "http://0.0.0.0:1", "http://localhost.example:1"] {
            assert!(!is_local(url), "{url}");
        }
    }

    /// Without a flag, the scheme is optional, and errors name only the address.
    #[test]
    fn from_str_defaults_to_plain_tcp() {
        assert_eq!(
            "127.0.0.1:7000".parse::<Address>().unwrap().to_string(),
            "http://127.0.0.1:7000"
        );
        assert_eq!("https://a:1".parse::<Address>().unwrap().scheme, Scheme::Https);
        assert!(
            "a".parse::<Address>().unwrap_err().to_string().starts_with("'a': the port is missing")
        );
    }
}
