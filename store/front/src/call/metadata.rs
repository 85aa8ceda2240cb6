//! Call metadata: gRPC metadata, or HTTP headers at the JSON gateway.
//!
//! The headers that begin with `synod-` are extensions. A gRPC call with any of them gets a session
//! token in its response; a stock etcd client sends none and pays nothing.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderValue};

use super::session::{self, Token};
use crate::call::origin::{Origin, Remote};
use crate::contract::Level;
use crate::flag_values;
use crate::spans::Parent;
use crate::status::{self, Code, Status};

/// The metadata that affects a call.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    /// The call's connection and user. The transport sets it after `Metadata::read`.
    pub(crate) origin: Origin,
    /// `hasleader: true`: fail the call, or end the stream, while there is no leader.
    pub leader_required: bool,
    /// The headers whose names begin with `synod-`.
    pub extensions: Extensions,
    /// `grpc-timeout`: the duration after which the client gives up.
    pub timeout: Option<Duration>,
    /// The client's proof of its user.
    pub credentials: Credentials,
    /// `traceparent`: the client's span. Boxed, because few calls have one.
    pub(crate) parent: Option<Box<Parent>>,
    client_version: ClientVersion,
}

/// The metadata that stock clients of etcd do not send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensions {
    /// `synod-consistency`: the level of a read, which overrides the request's `serializable`.
    pub consistency: Option<Level>,
    /// `synod-session`: the client's session tokens.
    pub session: Vec<Token>,
    /// `synod-session-name`: what the client calls its session. Only the history of `synod demo`
    /// uses it.
    pub session_name: Option<Box<HeaderValue>>,
    /// `synod-max-staleness`: how far the member may lag behind for a read that is not
    /// linearizable.
    pub staleness_max: Option<Duration>,
    /// Whether the call has any of these headers, even an empty `synod-session`. If so, the
    /// response carries a session token.
    pub wants_token: bool,
}

/// The token and the certificate by which a client can prove its user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    /// `token`, or else `authorization`. Marked as sensitive, so that it is not printed.
    pub token: Option<HeaderValue>,
    /// The common name in the certificate that the client has shown; over gRPC alone, as in etcd.
    pub certificate_name: Option<String>,
}

/// The beginning of `client-api-version`, used for metrics only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ClientVersion {
    bytes: [u8; CLIENT_VERSION_MAX],
    length: usize,
}

/// Characters of a client's version in the metrics; longer versions are cut.
const CLIENT_VERSION_MAX: usize = 16;

impl Metadata {
    /// Reads the headers in one pass and ignores unknown ones.
    ///
    /// # Errors
    /// For an invalid timeout, consistency level, session token, staleness bound or client version.
    pub fn read(headers: &HeaderMap) -> Result<Metadata, Status> {
        let mut metadata = Metadata::default();
        for (name, value) in headers {
            let name = name.as_str();
            // The JSON gateway passes gRPC metadata under this prefix.
            let name = name.strip_prefix("grpc-metadata-").unwrap_or(name);
            let is_extension = name.starts_with("synod-");
            match name {
                "hasleader" => metadata.leader_required = value == "true",
                // As in etcd, `token` takes precedence, in whichever order they come.
                "authorization" if metadata.credentials.token.is_some() => {}
                "token" | "authorization" => {
                    let mut token = value.clone();
                    token.set_sensitive(true);
                    metadata.credentials.token = Some(token);
                }
                "traceparent" => metadata.parent = Parent::parse(value.as_bytes()).map(Box::new),
                "grpc-timeout" => metadata.timeout = Some(parse_timeout(value.as_bytes())?),
                "client-api-version" => {
                    let version = std::str::from_utf8(value.as_bytes())
                        .map_err(|_| status::invalid_client_api_version())?;
                    let cut = version.floor_char_boundary(CLIENT_VERSION_MAX);
                    metadata.client_version.length = cut;
                    metadata.client_version.bytes[..cut]
                        .copy_from_slice(&version.as_bytes()[..cut]);
                }
                "synod-consistency" => {
                    metadata.extensions.consistency = Some(parse_consistency(value.as_bytes())?)
                }
                session::HEADER => {
                    session::read(value.as_bytes(), &mut metadata.extensions.session)?
                }
                session::NAME_HEADER => {
                    metadata.extensions.session_name = Some(Box::new(value.clone()))
                }
                "synod-max-staleness" => {
                    metadata.extensions.staleness_max = Some(parse_staleness(value.as_bytes())?)
                }
                _ => continue,
            }
            metadata.extensions.wants_token |= is_extension;
        }
        Ok(metadata)
    }

    /// Adds what a gRPC call inherits from its connection: the origin, and the name in the
    /// certificate.
    pub(crate) fn over_grpc(mut self, remote: Option<&Arc<Remote>>) -> Metadata {
        self.credentials.certificate_name =
            remote.and_then(|remote| remote.certificate_name.clone());
        self.origin = Origin::new(remote);
        self
    }

    /// The consistency level of a read; `serializable` is etcd's request field for a possibly stale
    /// read.
    #[must_use]
    pub fn level(&self, serializable: bool) -> Level {
        match self.extensions.consistency {
            Some(level) => level,
            // A bound on staleness implies that a stale read is acceptable.
            None if serializable || self.extensions.staleness_max.is_some() => Level::Eventual,
            None => Level::Linearizable,
        }
    }

    /// `client-api-version`, possibly cut.
    #[must_use]
    pub fn client_version(&self) -> Option<&str> {
        let version = &self.client_version;
        if version.length == 0 {
            None
        } else {
            std::str::from_utf8(&version.bytes[..version.length]).ok()
        }
    }
}

fn parse_consistency(value: &[u8]) -> Result<Level, Status> {
    Level::named(value).ok_or_else(|| {
        Status::new(
            Code::InvalidArgument,
            "synod: synod-consistency must be linearizable, sequential, causal or eventual",
        )
    })
}

fn parse_staleness(value: &[u8]) -> Result<Duration, Status> {
    let text = std::str::from_utf8(value).unwrap_or("?");
    flag_values::duration("synod-max-staleness", text).map_err(|_| {
        Status::new(
            Code::InvalidArgument,
            "synod: synod-max-staleness must be a duration such as 500ms, 2s or 1m",
        )
    })
}

/// Parses `grpc-timeout`, which gRPC defines as at most eight digits and a unit.
pub(crate) fn parse_timeout(value: &[u8]) -> Result<Duration, Status> {
    let wrong = || Status::new(Code::InvalidArgument, "malformed grpc-timeout");
    let (unit, digits) = value.split_last().ok_or_else(wrong)?;
    if digits.is_empty() || digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return Err(wrong());
    }
    let number = digits.iter().fold(0u64, |number, digit| number * 10 + u64::from(digit - b'0'));
    Ok(match unit {
        b'H' => Duration::from_secs(number * 3600),
        b'M' => Duration::from_secs(number * 60),
        b'S' => Duration::from_secs(number),
        b'm' => Duration::from_millis(number),
        b'u' => Duration::from_micros(number),
        b'n' => Duration::from_nanos(number),
        _ => return Err(wrong()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn read(name: &'static str, value: &[u8]) -> Result<Metadata, Status> {
        let mut headers = HeaderMap::new();
        headers.insert(name, HeaderValue::from_bytes(value).unwrap());
        Metadata::read(&headers)
    }

    /// Every unit is parsed, and anything else is refused.
    #[test]
    fn timeouts() {
        for (text, nanos) in [
            ("1H", 3_600_000_000_000u64),
            ("2M", 120_000_000_000),
            ("3S", 3_000_000_000),
            ("4m", 4_000_000),
            ("5u", 5_000),
            ("6n", 6),
            ("99999999n", 99_999_999),
        ] {
            assert_eq!(
                read("grpc-timeout", text.as_bytes()).unwrap().timeout,
                Some(Duration::from_nanos(nanos))
            );
        }
        for bad in ["", "S", "1", "1s", "-1S", "999999999S", "1.5S"] {
            assert_eq!(
                read("grpc-timeout", bad.as_bytes()).unwrap_err().code,
                Code::InvalidArgument,
                "{bad}"
            );
        }
    }

    /// Levels, tokens and durations are parsed or refused, never ignored; only calls with one get a
    /// token.
    #[test]
    fn levels_are_honoured_or_refused() {
        let level = |text: &str| read("synod-consistency", text.as_bytes());
        for wanted in Level::ALL {
            let metadata = level(wanted.name()).unwrap();
            assert_eq!(
                (metadata.extensions.consistency, metadata.extensions.wants_token),
                (Some(wanted), true)
            );
            assert_eq!(metadata.level(true), wanted, "who names a level means it");
        }
        assert_eq!(level("Linearizable").unwrap_err().code, Code::InvalidArgument);
        assert_eq!(read("synod-session", b"x").unwrap_err().code, Code::InvalidArgument);
        assert!(read("synod-session", b"").unwrap().extensions.wants_token);
        let bounded = read("synod-max-staleness", b"1s500ms").unwrap();
        assert_eq!(bounded.extensions.staleness_max, Some(Duration::from_millis(1500)));
        assert_eq!(bounded.level(false), Level::Eventual);
        for bad in ["", "5", "-1s", "soon", "\u{fc}"] {
            let wrong = read("synod-max-staleness", bad.as_bytes()).unwrap_err();
            assert_eq!(wrong.code, Code::InvalidArgument, "{bad}");
        }
        assert_eq!(
            read("client-api-version", b"\xff").unwrap_err(),
            status::invalid_client_api_version()
        );
        let stock = read("hasleader", b"true").unwrap();
        assert!(stock.leader_required && !stock.extensions.wants_token);
        assert_eq!((stock.level(false), stock.level(true)), (Level::Linearizable, Level::Eventual));
    }
}
