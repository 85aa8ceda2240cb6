//! Lookups of host names, which all connections of the process share.
//!
//! The system's resolver blocks, and takes 5 s for each name server that is down. So a lookup runs
//! on a thread of its own, to its end, even if nobody waits for it any more. Callers that want the
//! same name meanwhile share it.
//!
//! The resolver does not report how long an answer is valid. An answer stays *current* for twice
//! the time that it took: a fast resolver is asked for every connection, and a slow one less often.
//! After that its addresses are *earlier* ones, which are dialled only while a new lookup is slow
//! or fails (as in RFC 8767). A failure is never kept, because the name server may be back.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};
use parking_lot::Mutex;
use synod_core::link::timers::EARLIER_ADDRESSES_AFTER;
use tokio::sync::watch;
use tokio::time::timeout;

use super::with_port;
use crate::Throttle;

/// The longest time for which the answer of a slow lookup is used without a new lookup.
const CURRENT_MAX: Duration = Duration::from_secs(10);
/// A lookup that takes longer is logged.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// Names whose last answer is kept; beyond it, all that are not being resolved are forgotten.
const NAMES_MAX: usize = 1024;

/// Why a name has no addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The resolver says that the name does not exist, or has no address. It reports only the last
    /// source that it has tried, so it may say this although no name server has answered.
    #[error("the name {host} does not exist")]
    NoSuchName {
        /// The name.
        host: String,
    },
    /// No name server has given an answer, so the name may well exist.
    #[error("the lookup of {host} failed: {reason}")]
    Failed {
        /// The name.
        host: String,
        /// The resolver's message.
        reason: String,
    },
}

impl From<LookupError> for io::Error {
    fn from(error: LookupError) -> io::Error {
        io::Error::other(error)
    }
}

/// The addresses of a name, with port 0, in the resolver's order of preference.
type Answer = Result<Vec<SocketAddr>, LookupError>;

/// What is known of one name.
#[derive(Default)]
struct Name {
    /// Receives the answer of the last lookup.
    last: Option<watch::Receiver<Option<Answer>>>,
    /// Until when that answer is current; `None` while the lookup runs.
    current_until: Option<Instant>,
    /// The addresses of the last successful lookup, unless the name was deleted since.
    earlier: Vec<SocketAddr>,
}

/// The names that a resolver was asked for.
struct Names {
    resolve: Box<dyn Fn(&str) -> Answer + Send + Sync>,
    names: Mutex<BTreeMap<String, Name>>,
    slow: Throttle,
}

/// The addresses to connect to.
pub(super) struct Found {
    pub(super) addresses: Vec<SocketAddr>,
    /// False for earlier addresses, which the host may have left.
    pub(super) is_current: bool,
}

static SYSTEM: std::sync::LazyLock<Arc<Names>> =
    std::sync::LazyLock::new(|| Names::new(ask_system));

/// The current addresses of a host, which is a name or an IP address.
///
/// # Errors
/// If the name does not exist, or the resolver fails.
pub async fn lookup(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    Ok(with_port(&SYSTEM.current(host).await?, port))
}

/// As [`lookup`], but returns the name's earlier addresses if the resolver is slow or fails.
///
/// # Errors
/// As [`lookup`].
pub async fn lookup_or_earlier(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    Ok(with_port(&current_or_earlier(host).await?.addresses, port))
}

/// As [`lookup`], on the caller's thread. It is for code that runs before any runtime.
///
/// # Errors
/// As [`lookup`].
pub fn lookup_blocking(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    let addresses = literal(host).unwrap_or_else(|| ask_system(host))?;
    Ok(with_port(&addresses, port))
}

/// Whether `ip` is a current address of the host. An earlier address may belong to anybody by now.
///
/// # Errors
/// As [`lookup`].
pub async fn has_address(host: &str, ip: IpAddr) -> Result<bool, LookupError> {
    Ok(lookup(host, 0).await?.iter().any(|address| address.ip().to_canonical() == ip))
}

pub(super) async fn current_or_earlier(host: &str) -> Result<Found, LookupError> {
    SYSTEM.current_or_earlier(host).await
}

/// The answer for a host that is an IP address.
fn literal(host: &str) -> Option<Answer> {
    let ip: IpAddr = host.parse().ok()?;
    Some(Ok(vec![SocketAddr::new(ip, 0)]))
}

fn failed(host: &str, reason: impl ToString) -> LookupError {
    LookupError::Failed { host: host.to_owned(), reason: reason.to_string() }
}

/// Calls `getaddrinfo`. The standard library would hide whether the name does not exist.
fn ask_system(host: &str) -> Answer {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let no_such_name = || LookupError::NoSuchName { host: host.to_owned() };
    let found = dns_lookup::getaddrinfo(Some(host), None, Some(hints));
    let found = found.map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => no_such_name(),
        _ => {
            let text = io::Error::from(error).to_string();
            failed(host, text.trim_start_matches("failed to lookup address information: "))
        }
    })?;
    let addresses: Vec<SocketAddr> = found.flatten().map(|entry| entry.sockaddr).collect();
    if addresses.is_empty() { Err(no_such_name()) } else { Ok(addresses) }
}

impl Names {
    fn new(resolve: impl Fn(&str) -> Answer + Send + Sync + 'static) -> Arc<Names> {
        Arc::new(Names {
            resolve: Box::new(resolve),
            names: Mutex::default(),
            slow: Throttle::default(),
        })
    }

    async fn current(self: &Arc<Self>, host: &str) -> Answer {
        if let Some(answer) = literal(host) {
            return answer;
        }
        let mut lookup = self.share_or_start(host)?;
        let answer = lookup.wait_for(Option::is_some).await;
        let answer = answer.ok().and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err(failed(host, "its thread has panicked")))
    }

    async fn current_or_earlier(self: &Arc<Self>, host: &str) -> Result<Found, LookupError> {
        let earlier = self.names.lock().get(host).map(|name| name.earlier.clone());
        let Some(earlier) = earlier.filter(|addresses| !addresses.is_empty()) else {
            return Ok(Found { addresses: self.current(host).await?, is_current: true });
        };
        match timeout(EARLIER_ADDRESSES_AFTER, self.current(host)).await {
            Ok(Ok(addresses)) => Ok(Found { addresses, is_current: true }),
            Ok(Err(gone @ LookupError::NoSuchName { .. })) => Err(gone),
            Ok(Err(LookupError::Failed { .. })) | Err(_) => {
                Ok(Found { addresses: earlier, is_current: false })
            }
        }
    }

    /// Returns the lookup that is running or current, or else starts one.
    fn share_or_start(
        self: &Arc<Self>,
        host: &str,
    ) -> Result<watch::Receiver<Option<Answer>>, LookupError> {
        let mut names = self.names.lock();
        if names.len() >= NAMES_MAX {
            names.retain(|_, name| name.last.is_some() && name.current_until.is_none());
        }
        let name = names.entry(host.to_owned()).or_default();
        if let Some(last) = &name.last
            && name.current_until.is_none_or(|until| Instant::now() < until)
        {
            return Ok(last.clone());
        }
        let (sender, receiver) = watch::channel(None);
        let table = self.clone();
        let owned_host = host.to_owned();
        let work = move || drop(sender.send_replace(Some(table.resolve_and_keep(&owned_host))));
        std::thread::Builder::new()
            .name("synod-lookup".to_owned())
            .spawn(work)
            .map_err(|error| failed(host, format!("cannot start a thread: {error}")))?;
        name.last = Some(receiver.clone());
        name.current_until = None;
        Ok(receiver)
    }

    /// The body of a lookup's thread.
    fn resolve_and_keep(&self, host: &str) -> Answer {
        let began = Instant::now();
        let answer = (self.resolve)(host);
        let took = began.elapsed();
        if took >= SLOW_LOOKUP
            && let Some(others) = self.slow.event()
        {
            let took_ms = took.as_millis() as u64;
            tracing::warn!(host, took_ms, others, "a lookup was slow; check the name servers");
        }
        let mut names = self.names.lock();
        let name = names.entry(host.to_owned()).or_default();
        let current_for = if answer.is_ok() { CURRENT_MAX.min(took * 2) } else { Duration::ZERO };
        name.current_until = Some(Instant::now() + current_for);
        match &answer {
            Ok(addresses) => name.earlier.clone_from(addresses),
            Err(LookupError::NoSuchName { .. }) => name.earlier.clear(),
            Err(LookupError::Failed { .. }) => {}
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const HOST: &str = "member.test";

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], 0).into()]
    }

    /// A resolver whose lookups each wait for the next answer that the test sends.
    fn resolver() -> (Arc<Names>, mpsc::Sender<Answer>) {
        let (answers, next) = mpsc::channel();
        let next = Mutex::new(next);
        (Names::new(move |host| next.lock().recv().map_err(|end| failed(host, end))?), answers)
    }

    fn expire(names: &Names) {
        names.names.lock().get_mut(HOST).unwrap().current_until = Some(Instant::now());
    }

    /// A caller that gives up does not end the lookup: later callers share it, and one answer
    /// serves them all.
    #[tokio::test]
    async fn a_late_answer_is_shared_and_kept() {
        let (names, answers) = resolver();
        assert!(timeout(Duration::from_millis(500), names.current(HOST)).await.is_err());
        let answer = async move { answers.send(Ok(at(1))).unwrap() };
        let (first, second, ()) = tokio::join!(names.current(HOST), names.current(HOST), answer);
        assert_eq!([first, second], [Ok(at(1)), Ok(at(1))]);
        assert_eq!(names.current_or_earlier(HOST).await.unwrap().addresses, at(1));
    }

    /// The first lookup after a slow failure asks the name server again.
    #[tokio::test]
    async fn a_failure_is_not_kept() {
        let (names, answers) = resolver();
        let fail_late = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            answers.send(Err(failed(HOST, "no server"))).unwrap();
        };
        assert!(tokio::join!(names.current(HOST), fail_late).0.is_err());
        answers.send(Ok(at(1))).unwrap();
        assert_eq!(names.current(HOST).await, Ok(at(1)));
    }

    /// Earlier addresses bridge a resolver that hangs or fails, but not a name that was deleted.
    #[tokio::test]
    async fn earlier_addresses_bridge_an_outage() {
        let (names, answers) = resolver();
        answers.send(Ok(at(1))).unwrap();
        assert_eq!(names.current(HOST).await, Ok(at(1)));

        expire(&names);
        let during_hang = names.current_or_earlier(HOST).await.unwrap();
        assert_eq!((during_hang.addresses, during_hang.is_current), (at(1), false));
        let fail = async { answers.send(Err(failed(HOST, "no server"))).unwrap() };
        assert!(tokio::join!(biased; names.current(HOST), fail).0.is_err());
        answers.send(Err(failed(HOST, "no server"))).unwrap();
        assert_eq!(names.current_or_earlier(HOST).await.unwrap().addresses, at(1));

        expire(&names);
        let deleted = LookupError::NoSuchName { host: HOST.to_owned() };
        answers.send(Err(deleted.clone())).unwrap();
        answers.send(Err(deleted.clone())).unwrap();
        assert_eq!(names.current(HOST).await, Err(deleted.clone()));
        assert_eq!(names.current_or_earlier(HOST).await.err(), Some(deleted));
    }
}
