//! The target cluster of a command, and the connections to it.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{CallError, is_no_quorum, tls};
use synod_tls::client::ClientSide;

use super::failover::{Client, Failover, no_quorum};
use super::limits::Limits;
use super::login::Login;
use super::security::Security;
use super::style::{Format, Style};
use super::usage::Usage;

/// The pause after all endpoints have failed.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// The options for cluster and output.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Endpoints of the cluster; the first reachable one is used
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379",
        env = "ETCDCTL_ENDPOINTS",
        help_heading = "Cluster"
    )]
    pub endpoints: Vec<String>,
    /// Timeout of a request: 10, 10s or 500ms
    #[arg(
        long,
        global = true,
        value_parser = seconds,
        default_value = "10",
        env = "ETCDCTL_COMMAND_TIMEOUT",
        value_name = "SECONDS",
        allow_negative_numbers = true,
        help_heading = "Cluster"
    )]
    pub command_timeout: f64,
    /// Output format
    #[arg(
        short = 'w',
        long,
        global = true,
        value_enum,
        default_value = "simple",
        env = "ETCDCTL_WRITE_OUT",
        help_heading = "Cluster"
    )]
    pub write_out: Format,
    /// Print bytes and IDs in hexadecimal
    #[arg(long, global = true, env = "ETCDCTL_HEX", help_heading = "Cluster")]
    pub hex: bool,
    /// Timeout for connecting to each endpoint [default: an equal share of --command-timeout]
    #[arg(long, global = true, value_parser = seconds, env = "ETCDCTL_DIAL_TIMEOUT", value_name = "SECONDS", help_heading = "Cluster")]
    pub dial_timeout: Option<f64>,
    /// The TLS flags.
    #[command(flatten)]
    pub security: Security,
    /// The flags for the user.
    #[command(flatten)]
    pub login: Login,
    #[arg(skip)]
    pub(super) limits: Limits,
}

/// Parses seconds, or a duration with a unit as etcdctl accepts it.
pub(super) fn seconds(word: &str) -> Result<f64, String> {
    let plain = word.parse().ok().filter(|seconds: &f64| seconds.is_finite());
    let seconds = plain.or_else(|| Some(synod_front::values::duration("", word).ok()?.as_secs_f64()));
    seconds.ok_or_else(|| "expected a duration such as 10, 10s, 500ms or 1m".to_owned())
}

/// An endpoint `HOST:PORT`. The host name is resolved for each new connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    authority: String,
    given: String,
    /// Whether the scheme says that it has TLS; `None` without a scheme.
    tls: Option<bool>,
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
    fn host(&self) -> &str {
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

/// The TLS settings, if any endpoint needs them.
fn side(target: &Target, endpoints: &[Endpoint]) -> Result<Option<Arc<ClientSide>>> {
    let wanted = target.security.is_wanted() || endpoints.iter().any(|endpoint| endpoint.tls == Some(true));
    wanted.then(|| target.security.open()).transpose()
}

/// A validated target.
pub(super) struct Connection {
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) format: Format,
    pub(super) timeout: Duration,
    dial_timeout: Option<Duration>,
    pub(super) limits: Limits,
    /// For endpoints with TLS.
    side: Option<Arc<ClientSide>>,
    /// Whether endpoints without a scheme have TLS.
    prefers_tls: bool,
}

impl Connection {
    pub(super) fn new(target: &Target) -> Result<Connection> {
        if !(0.001..=86_400.0).contains(&target.command_timeout) {
            let why =
                format!("--command-timeout={}: expected 0.001 to 86400 seconds", target.command_timeout);
            return Err(Usage(why).into());
        }
        // A list that a script has joined often ends with a comma.
        let words = target.endpoints.iter().filter(|word| !word.trim().is_empty());
        let endpoints = words.map(|word| Endpoint::parse(word)).collect::<Result<Vec<_>>>();
        let endpoints = endpoints.map_err(|wrong| Usage(format!("{wrong:#}")))?;
        if endpoints.is_empty() {
            return Err(Usage("--endpoints is empty; give at least one HOST:PORT".to_owned()).into());
        }
        target.login.register()?;
        Ok(Connection {
            format: target.write_out.of_rows(),
            dial_timeout: target
                .dial_timeout
                .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
                .filter(|timeout| !timeout.is_zero()),
            limits: target.limits,
            side: side(target, &endpoints)?,
            prefers_tls: target.security.is_wanted(),
            endpoints,
            timeout: Duration::from_secs_f64(target.command_timeout),
        })
    }

    /// Connects to the first reachable endpoint; all requests carry the given metadata.
    pub(super) async fn connect_with(&self, metadata: Vec<(String, String)>) -> Result<Client> {
        self.connect_to(&self.endpoints, metadata).await
    }

    /// Connects to the first reachable of these endpoints.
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
            if let Some(NoQuorum(endpoint)) = reasons.iter().find_map(|reason| reason.downcast_ref()) {
                if begun.elapsed() >= self.timeout {
                    return Err(no_quorum(endpoint, self.timeout));
                }
            } else if !reasons.iter().any(is_not_listening) || begun.elapsed() >= self.limits.listener_wait {
                let all: Vec<String> = endpoints.iter().map(Endpoint::to_string).collect();
                let reasons: Vec<String> = reasons.iter().map(|reason| format!("{reason:#}")).collect();
                return Err(timed_out(format!(
                    "is a member running at {}? (see --endpoints): {}",
                    all.join(", "),
                    reasons.join("; ")
                )));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Tries each endpoint once; `reasons` gets the error of each that fails.
    pub(super) async fn try_each(
        &self,
        endpoints: &[Endpoint],
        metadata: &[(String, String)],
        reasons: &mut Vec<anyhow::Error>,
    ) -> Result<Option<Client>> {
        // Each endpoint gets a share of the timeout, so that one that drops packets does not exclude the others.
        let part = self.dial_timeout.unwrap_or(self.timeout / endpoints.len().max(1) as u32);
        for (index, endpoint) in endpoints.iter().enumerate() {
            let connecting = async {
                let addresses = endpoint.addresses().await?;
                if endpoint.tls.unwrap_or(self.prefers_tls) {
                    let side =
                        self.side.as_ref().ok_or_else(|| anyhow!("{endpoint} needs TLS: set --cacert"))?;
                    tls::register(&addresses, endpoint.host(), side);
                }
                synod_client::Client::connect(&addresses, metadata.to_vec()).await
            };
            self.limits.debug(|| format!("connecting to {endpoint}"));
            match tokio::time::timeout(part, connecting).await {
                Ok(Ok(inner)) => {
                    let mut endpoints = endpoints.to_vec();
                    endpoints.rotate_left(index + 1);
                    return Ok(Some(Client { inner, endpoints }));
                }
                Ok(Err(error)) if error.downcast_ref().is_some_and(CallError::is_no_quorum) => {
                    reasons.push(NoQuorum(endpoint.to_string()).into());
                }
                // Another endpoint would refuse the user, too.
                Ok(Err(error)) if error.is::<CallError>() => {
                    let mut error = explain(error.downcast()?, "");
                    if let Some(refusal) = error.downcast_mut::<Refusal>() {
                        refusal.is_of_login = true;
                    }
                    return Err(error);
                }
                Ok(Err(error)) => {
                    self.limits.debug(|| format!("{endpoint}: {error:#}"));
                    reasons.push(error);
                }
                Err(_) => reasons.push(anyhow!("{endpoint} does not accept connections")),
            }
        }
        Ok(None)
    }

    /// Connects to this endpoint.
    pub(super) async fn connect_at(&self, endpoint: &Endpoint) -> Result<Client> {
        self.connect_to(std::slice::from_ref(endpoint), Vec::new()).await
    }

    pub(super) async fn connect(&self) -> Result<Client> {
        self.connect_with(Vec::new()).await
    }

    /// A read, or another idempotent request.
    pub(super) async fn ask<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let answer: M =
            self.call(client, method, request, "").await?.ok_or_else(|| no_answer(client, self.timeout))?;
        self.limits.check_answer(answer.encoded_len()).map(|()| answer)
    }

    /// A request that changes the store: without a response, it may have been executed.
    pub(super) async fn change<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        const UNDECIDED: &str = "; whether it was carried out is unknown: read before you try again";
        let answer = self.call(client, method, request, UNDECIDED).await?;
        answer.ok_or_else(|| {
            timed_out(format!("no answer from {} in {:?}{UNDECIDED}", client.endpoint(), self.timeout))
        })
    }

    /// Sends a request, again while members have no quorum; `None` if it times out.
    async fn call<M: Message + Default>(
        &self,
        client: &mut Client,
        method: Method,
        request: &impl Message,
        undecided: &str,
    ) -> Result<Option<M>> {
        self.limits.check_request(request.encoded_len())?;
        let mut failover = Failover::new(self);
        loop {
            match tokio::time::timeout_at(failover.deadline, client.call(method, request)).await {
                Ok(Err(error)) if error.is_no_quorum() => failover.next(client).await?,
                Ok(answer) => return answer.map(Some).map_err(|error| explain(error, undecided)),
                Err(_) => return Ok(None),
            }
        }
    }

    /// All members with known client URLs.
    pub(super) async fn members(&self) -> Result<Vec<pb::Member>> {
        let mut client = self.connect().await?;
        // The member's local view, so that a cluster without a majority can be inspected.
        let request = pb::MemberListRequest { linearizable: false };
        Ok(self.ask::<pb::MemberListResponse>(&mut client, Method::MemberList, &request).await?.members)
    }
}

/// The error of a read that has timed out.
pub(super) fn no_answer(client: &Client, limit: Duration) -> anyhow::Error {
    timed_out(format!(
        "no answer from {} in {limit:?}: the member may have no quorum; check that a majority of members is running, or raise --command-timeout",
        client.endpoint()
    ))
}

/// The cluster cannot be reached, or does not respond. Under the name etcdctl the error has etcdctl's text, which scripts
/// look for, and the cause is logged before it.
pub(super) fn timed_out(cause: String) -> anyhow::Error {
    if !Style::get().is_etcdctl {
        return anyhow!(cause);
    }
    eprintln!("{}", serde_json::json!({ "level": "warn", "msg": cause }));
    anyhow!("context deadline exceeded")
}

fn is_not_listening(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| cause.kind() == std::io::ErrorKind::ConnectionRefused)
}

/// The member at this endpoint cannot check a password, because it has no quorum.
#[derive(Debug, thiserror::Error)]
#[error("the member at {0} has no quorum")]
struct NoQuorum(String);

/// A server's error response.
#[derive(Debug, thiserror::Error)]
#[error("{message}{advice}")]
pub(super) struct Refusal {
    pub(super) message: String,
    advice: String,
    /// Whether the same request may succeed later, or at another member.
    pub(super) is_transient: bool,
    /// Whether it was the login that failed.
    pub(super) is_of_login: bool,
}

/// The server's message, if the error is its response.
pub(super) fn refusal(error: &anyhow::Error) -> Option<&str> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.message.as_str())
}

/// Explains an error and the next step.
pub(super) fn explain(error: CallError, undecided: &str) -> anyhow::Error {
    match error {
        CallError::Lost(error) => anyhow!(
            "the connection was lost ({error:#}){undecided} (is a member still running there, and is that its client port?)"
        ),
        CallError::Refused(words) => {
            let next = match () {
                // Scripts may compare what etcdctl says.
                () if Style::get().is_etcdctl => "",
                () if is_no_quorum(&words) => {
                    " (the member has no quorum: a majority of members must be running and reach each other)"
                }
                () if words.contains("has been compacted") => " (request a later revision, or omit --rev)",
                () if words.contains("future revision") => {
                    " (the store has not reached that revision; is it from another cluster?)"
                }
                () if words.contains("lease not found") => {
                    " (it was revoked or has expired; `synod lease list` shows the leases)"
                }
                () if words.contains("member not found") => " (`synod member list` shows the members)",
                () if words.contains("user name is empty") => {
                    " (authentication is enabled: set --user NAME, or the variables ETCDCTL_USER and ETCDCTL_PASSWORD)"
                }
                () if words.contains("request timed out") => undecided,
                () if words.contains("database space exceeded") => {
                    " (delete unneeded keys, compact, then `synod alarm disarm`; or start the members with a larger --quota-backend-bytes)"
                }
                () => "",
            };
            let (message, code) = words.split_once(" (gRPC code ").unwrap_or((&words, ""));
            // Canceled, DeadlineExceeded and Unavailable; without a code, the stream was reset or a proxy answered.
            let is_transient = matches!(code, "1)" | "4)" | "14)" | "")
                || [
                    "too many requests",
                    "not supported for learner",
                    "context deadline exceeded",
                    "context canceled",
                ]
                .iter()
                .any(|reason| message.contains(reason));
            Refusal { message: message.to_owned(), advice: next.to_owned(), is_transient, is_of_login: false }
                .into()
        }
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
