//! Connects to the first reachable endpoint of a cluster.

use std::io::ErrorKind;
use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures_util::stream::{FuturesUnordered, StreamExt};
use synod_client::{CallError, tls};
use synod_net::{PeerSecurity, PeerTls};
use synod_tls::client::ClientSide;

use super::address::Endpoint;
use super::errors::{Refusal, explain, no_quorum, timed_out, tls_advice};
use super::limits::Limits;
use super::style::Format;
use super::target::Target;
use super::usage::Usage;

/// The pause after all endpoints have failed.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// How long the first endpoint is dialled alone. A command then uses the member that is listed
/// first, and logs in only once, unless that member is slow or dead.
const HEAD_START: Duration = Duration::from_millis(300);

/// A client that knows which endpoints can take over from its member.
pub(crate) struct Client {
    pub(crate) inner: synod_client::Client,
    /// The endpoints in the order in which to try them next. The connected endpoint is the last.
    pub(crate) endpoints: Vec<Endpoint>,
}

impl Deref for Client {
    type Target = synod_client::Client;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

/// The validated settings with which a command connects. It holds no socket, and `endpoints` is
/// never empty.
pub(super) struct Connection {
    pub(super) endpoints: Vec<Endpoint>,
    /// The output format. `Json` also stands for `-w fields` and `-w protobuf`.
    pub(super) format: Format,
    /// The timeout of a request (`--command-timeout`).
    pub(super) timeout: Duration,
    /// Whether a request that is refused for lack of a quorum is repeated until the timeout.
    pub(super) waits_for_quorum: bool,
    /// The timeout for each step of connecting to an endpoint; `None` gives each an equal share of `timeout`.
    dial_timeout: Option<Duration>,
    /// How often the head start has passed. It grows with this number, or a near member without a
    /// quorum would overtake a distant member with one at every attempt.
    overtaken: AtomicU32,
    pub(super) limits: Limits,
    /// The TLS settings, if any endpoint needs them.
    side: Option<Arc<ClientSide>>,
    /// Whether endpoints without a scheme have TLS.
    prefers_tls: bool,
    /// The TLS settings for HTTP pages such as `/metrics`.
    pub(super) pages: PeerSecurity,
}

impl Connection {
    /// Validates the flags, and registers the user for the whole process, which may prompt for a
    /// password. Does not connect yet.
    pub(super) fn new(target: &Target) -> Result<Connection> {
        if !(0.001..=86_400.0).contains(&target.command_timeout) {
            let why = format!(
                "--command-timeout={}: expected 0.001 to 86400 seconds",
                target.command_timeout
            );
            return Err(Usage(why).into());
        }
        // A list that a script has joined often ends with a comma.
        let words = target.endpoints.iter().filter(|word| !word.trim().is_empty());
        let endpoints = words.map(|word| Endpoint::parse(word)).collect::<Result<Vec<_>>>();
        let endpoints = endpoints.map_err(|wrong| Usage(format!("{wrong:#}")))?;
        if endpoints.is_empty() {
            return Err(
                Usage("--endpoints is empty; give at least one HOST:PORT".to_owned()).into()
            );
        }
        target.login.register()?;
        Ok(Connection {
            format: target.write_out.of_rows(),
            dial_timeout: target
                .dial_timeout
                .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
                .filter(|timeout| !timeout.is_zero()),
            waits_for_quorum: true,
            overtaken: AtomicU32::new(0),
            limits: target.limits,
            side: side(target, &endpoints)?,
            prefers_tls: target.security.is_wanted(),
            pages: PeerSecurity::dialling(&PeerTls {
                dialled: target.security.files(&[])?,
                ..PeerTls::default()
            }),
            endpoints,
            timeout: Duration::from_secs_f64(target.command_timeout),
        })
    }

    /// Whether the flags or an endpoint ask for TLS.
    pub(super) fn has_tls(&self) -> bool {
        self.side.is_some()
    }

    /// Connects to the first reachable endpoint; all requests carry the given metadata.
    pub(super) async fn connect_with(&self, metadata: Vec<(String, String)>) -> Result<Client> {
        self.connect_to(&self.endpoints, metadata).await
    }

    /// Connects to the first reachable of these endpoints. Two failures are retried for a limited
    /// time: a login at a member without a quorum, and a server that is not listening yet.
    pub(super) async fn connect_to(
        &self,
        endpoints: &[Endpoint],
        metadata: Vec<(String, String)>,
    ) -> Result<Client> {
        let begun = Instant::now();
        loop {
            let mut reasons = Vec::new();
            if let Some(client) = self.try_each(endpoints, &metadata, &mut reasons).await? {
                return Ok(client);
            }
            if let Some(NoQuorum(endpoint)) =
                reasons.iter().find_map(|reason| reason.downcast_ref())
            {
                if begun.elapsed() >= self.timeout {
                    return Err(no_quorum(endpoint, self.timeout));
                }
            } else if !reasons.iter().any(is_not_listening)
                || begun.elapsed() >= self.limits.listener_wait
            {
                let all: Vec<String> = endpoints.iter().map(Endpoint::to_string).collect();
                let reasons: Vec<String> =
                    reasons.iter().map(|reason| format!("{reason:#}")).collect();
                let all = all.join(", ");
                let cause = reasons.join("; ");
                return Err(timed_out(match tls_advice(&cause) {
                    Some(advice) => format!("cannot connect to {all}: {cause} ({advice})"),
                    None => format!("is a member running at {all}? (see --endpoints): {cause}"),
                }));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Connects to one endpoint, and logs in. `limit` applies to each step, and not to the lookup,
    /// because a distant endpoint needs several round trips.
    async fn dial(
        &self,
        endpoint: &Endpoint,
        metadata: &[(String, String)],
        limit: Duration,
    ) -> Result<synod_client::Client> {
        self.limits.debug(|| format!("connecting to {endpoint}"));
        let addresses = endpoint.addresses().await?;
        if endpoint.tls.unwrap_or(self.prefers_tls) {
            let side =
                self.side.as_ref().ok_or_else(|| anyhow!("{endpoint} needs TLS: set --cacert"))?;
            tls::register(&addresses, endpoint.host(), side);
        }
        // A login is slow on a busy cluster, and slower if several run at once. One that hangs keeps
        // no other endpoint waiting, so it can have the whole timeout.
        let login_limit = self.dial_timeout.unwrap_or(self.timeout);
        synod_client::Client::connect_within(addresses, metadata.to_vec(), limit, login_limit).await
    }

    /// Tries each endpoint once, and returns the first client that connects, or `None`. `reasons`
    /// gets the error of each endpoint that fails. A failed login is returned as an error at once,
    /// unless the member only lacks a quorum.
    ///
    /// The endpoints are tried in their order until the head start has passed, and then all at once.
    pub(super) async fn try_each(
        &self,
        endpoints: &[Endpoint],
        metadata: &[(String, String)],
        reasons: &mut Vec<anyhow::Error>,
    ) -> Result<Option<Client>> {
        let limit = self.dial_timeout.unwrap_or(self.timeout / endpoints.len().max(1) as u32);
        let head_start = HEAD_START * (1 + self.overtaken.load(Relaxed));
        let mut head_start = pin!(tokio::time::sleep(head_start));
        let dial = |index: usize| async move {
            let endpoint = &endpoints[index];
            let dialling = async {
                let mut client = self.dial(endpoint, metadata, limit).await?;
                // With TLS, the handshake has shown already that the member runs.
                if endpoints.len() > 1 && !endpoint.tls.unwrap_or(self.prefers_tls) {
                    let step = format!("the first response of {endpoint}");
                    synod_net::connect::step(&step, limit, client.ping()).await?;
                }
                Ok(client)
            };
            let outcome: Result<synod_client::Client> = dialling.await;
            (index, outcome)
        };
        let mut waiting = 0..endpoints.len();
        let mut dialling = FuturesUnordered::new();
        loop {
            if dialling.is_empty() {
                dialling.extend(waiting.next().map(dial));
            }
            let (index, outcome) = tokio::select! {
                biased;
                done = dialling.next() => match done {
                    Some(done) => done,
                    None => return Ok(None),
                },
                () = &mut head_start, if !waiting.is_empty() => {
                    self.overtaken.fetch_add(1, Relaxed);
                    dialling.extend(waiting.by_ref().map(dial));
                    continue;
                }
            };
            let endpoint = &endpoints[index];
            match outcome {
                Ok(inner) => {
                    let mut endpoints = endpoints.to_vec();
                    endpoints.rotate_left(index + 1);
                    return Ok(Some(Client { inner, endpoints }));
                }
                Err(error) if error.downcast_ref().is_some_and(CallError::is_no_quorum) => {
                    reasons.push(NoQuorum(endpoint.to_string()).into());
                }
                // Another endpoint would refuse the user, too.
                Err(error) if error.is::<CallError>() => {
                    let mut error = explain(error.downcast()?, "");
                    if let Some(refusal) = error.downcast_mut::<Refusal>() {
                        refusal.is_of_login = true;
                    }
                    return Err(error);
                }
                Err(error) => {
                    self.limits.debug(|| format!("{endpoint}: {error:#}"));
                    reasons.push(error);
                }
            }
        }
    }

    /// Connects to this endpoint.
    pub(super) async fn connect_at(&self, endpoint: &Endpoint) -> Result<Client> {
        self.connect_to(std::slice::from_ref(endpoint), Vec::new()).await
    }

    pub(super) async fn connect(&self) -> Result<Client> {
        self.connect_with(Vec::new()).await
    }
}

/// The TLS settings, if any endpoint needs them.
fn side(target: &Target, endpoints: &[Endpoint]) -> Result<Option<Arc<ClientSide>>> {
    let wanted =
        target.security.is_wanted() || endpoints.iter().any(|endpoint| endpoint.tls == Some(true));
    if wanted { Ok(Some(target.security.open()?)) } else { Ok(None) }
}

/// Whether the server may just not have started yet. Its Unix socket does not exist before that.
fn is_not_listening(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| {
        matches!(cause.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound)
    })
}

/// The member at this endpoint cannot check a password, because it has no quorum.
#[derive(Debug, thiserror::Error)]
#[error("the member at {0} has no quorum")]
struct NoQuorum(String);
