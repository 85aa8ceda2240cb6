//! `--discovery-token`: members register with another cluster, and wait there until all have
//! registered.
//!
//! The keys are etcd's, so that `etcdctl put /_etcd/registry/TOKEN/_config/size 3` prepares a
//! token. As in etcd, a member retries without limit while that cluster is unavailable.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{CallError, Client};
use synod_front::flag_values::duration;
use synod_member::config::Values;
use tokio::time::{sleep, timeout};

use synod_ctl::security::Security;
use synod_ctl::target::{Endpoint, addresses};

/// The pause between two reads of the registered members, and after the first failure.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause between attempts to reach the discovery service doubles up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// A client of the discovery service.
struct Registry {
    /// The service's endpoints, never empty. The first is in use, and moves to the end when it
    /// fails.
    endpoints: Vec<String>,
    security: Security,
    client: Option<Client>,
    dial_timeout: Duration,
    request_timeout: Duration,
    /// The prefix of all keys of this discovery token.
    prefix: String,
}

/// A member's entry at the discovery service.
struct Registration {
    key: Vec<u8>,
    /// The member's part of `--initial-cluster`: `NAME=URL` for each peer URL.
    peer_urls: String,
}

/// Whether the service has refused a request because of its user.
fn is_access_denied(error: &anyhow::Error) -> bool {
    let Some(CallError::Refused(why)) = error.downcast_ref::<CallError>() else { return false };
    let denials = ["authentication failed", "permission denied", "user name is empty"];
    denials.iter().any(|denial| why.contains(denial))
}

impl Registry {
    /// Checks the `--discovery-*` flags, without connecting yet.
    fn new(values: &Values) -> Result<Registry> {
        let is_on = |flag| synod_front::flag_values::boolean(flag, values.get(flag));
        let security = Security::new(
            values.get("discovery-cacert"),
            values.get("discovery-cert"),
            values.get("discovery-key"),
            is_on("discovery-insecure-skip-tls-verify")?,
        );
        // Invalid files are reported at once, not retried.
        if security.is_wanted() {
            security.open()?;
        }
        let scheme = if is_on("discovery-insecure-transport")? { "" } else { "https://" };
        let words = values
            .get("discovery-endpoints")
            .split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty());
        let with_scheme = |word: &str| {
            if word.contains("://") { word.to_owned() } else { format!("{scheme}{word}") }
        };
        let endpoints: Vec<String> = words.map(with_scheme).collect();
        if endpoints.is_empty() {
            bail!("--discovery-endpoints must name the discovery service");
        }
        for endpoint in &endpoints {
            Endpoint::parse(endpoint).context("--discovery-endpoints")?;
        }
        // Without --discovery-password, the user may be given as NAME:PASSWORD.
        let (user, password) =
            match (values.get("discovery-user"), values.get("discovery-password")) {
                (user, "") => user.split_once(':').unwrap_or((user, "")),
                both => both,
            };
        if !user.is_empty() {
            synod_client::login::register(user, password);
        }
        // A timeout of 0 means no limit, for which a year stands.
        let limit = |flag| {
            duration(flag, values.get(flag)).map(|limit| {
                if limit.is_zero() { Duration::from_secs(365 * 86_400) } else { limit }
            })
        };
        Ok(Registry {
            endpoints,
            security,
            client: None,
            dial_timeout: limit("discovery-dial-timeout")?,
            request_timeout: limit("discovery-request-timeout")?,
            prefix: format!("/_etcd/registry/{}", values.get("discovery-token")),
        })
    }

    /// Sends an idempotent request until it succeeds, or the service refuses the user.
    async fn call<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let mut pause = PAUSE;
        loop {
            let is_new_connection = self.client.is_none();
            let error = match self.attempt(method, request).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // On an older connection, the token may only have expired.
            if is_new_connection && is_access_denied(&error) {
                bail!(
                    "the discovery service refuses access ({error}); check --discovery-user and --discovery-password"
                );
            }
            eprintln!("discovery: {}: {error:#}; retrying in {pause:?}", self.endpoints[0]);
            self.endpoints.rotate_left(1);
            sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(pause * 2);
        }
    }

    /// Sends a request once. The connection is kept only after a success, so that a retry connects
    /// and logs in again.
    async fn attempt<M: Message + Default>(
        &mut self,
        method: Method,
        request: &impl Message,
    ) -> Result<M> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => {
                let addresses = addresses(&self.endpoints[0], &self.security).await?;
                Client::connect_within(addresses, Vec::new(), self.dial_timeout, self.dial_timeout)
                    .await?
            }
        };
        let calling = timeout(self.request_timeout, client.call(method, request));
        let response = calling
            .await
            .map_err(|_| anyhow!("no response within --discovery-request-timeout"))??;
        self.client = Some(client);
        Ok(response)
    }

    /// Reads the number of members that the operator has configured for the token.
    async fn size(&mut self) -> Result<usize> {
        let key = format!("{}/_config/size", self.prefix);
        let request = pb::RangeRequest { key: key.clone().into(), ..Default::default() };
        let found: pb::RangeResponse = self.call(Method::Range, &request).await?;
        let value = found.kvs.first().ok_or_else(|| {
            anyhow!(
                "the token is not known: put the number of members into {key} at the discovery service first"
            )
        })?;
        let text = String::from_utf8_lossy(&value.value).trim().to_owned();
        text.parse()
            .ok()
            .filter(|size| *size > 0)
            .ok_or_else(|| anyhow!("{key} holds '{text}', not a number of members"))
    }

    /// The keys and values of the registered members, in the order of registration. As in etcd,
    /// values that are not `NAME=URL` are skipped.
    async fn members(&mut self) -> Result<Vec<Registration>> {
        let key = format!("{}/members/", self.prefix);
        // '0' follows '/' in ASCII, so the range covers exactly the keys with this prefix.
        let end = format!("{}/members0", self.prefix);
        let request =
            pb::RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        let mut found = self.call::<pb::RangeResponse>(Method::Range, &request).await?.kvs;
        found.retain(|pair| pair.value.contains(&b'='));
        found.sort_by_key(|pair| pair.create_revision);
        let text = |value: &[u8]| String::from_utf8_lossy(value).trim().to_owned();
        let registrations = found
            .into_iter()
            .map(|pair| Registration { key: pair.key.to_vec(), peer_urls: text(&pair.value) });
        Ok(registrations.collect())
    }
}

/// Registers this member, waits until all members have registered, and returns the value for
/// `--initial-cluster`.
///
/// # Errors
/// If the service refuses the user, does not know the token, or the cluster is complete without
/// this member.
pub(super) async fn join(values: &Values) -> Result<String> {
    let mut registry = Registry::new(values)?;
    let size = registry.size().await?;
    let urls = values.get("initial-advertise-peer-urls").split(',').map(str::trim);
    let own = urls.map(|url| format!("{}={url}", values.get("name"))).collect::<Vec<_>>().join(",");
    // The key depends on name and URLs only, so that a member that restarts finds its registration.
    let name: String = own.bytes().map(|byte| format!("{byte:02x}")).collect();
    let key = format!("{}/members/{name}", registry.prefix).into_bytes();
    let mut reported = 0;
    loop {
        let mut members = registry.members().await?;
        // If too many register, all of them choose the same founders: the earliest.
        members.truncate(size);
        let is_registered = members.iter().any(|member| member.key == key);
        if members.len() == size {
            if !is_registered {
                bail!(
                    "the cluster already has its {size} members, and this member is not one of them"
                );
            }
            let urls: Vec<String> = members.into_iter().map(|member| member.peer_urls).collect();
            return Ok(urls.join(","));
        }
        if !is_registered {
            let put = pb::PutRequest {
                key: key.clone().into(),
                value: own.clone().into(),
                ..Default::default()
            };
            registry.call::<pb::PutResponse>(Method::Put, &put).await?;
            continue;
        }
        if members.len() != reported {
            reported = members.len();
            eprintln!("discovery: {reported} of {size} members have registered");
        }
        sleep(PAUSE).await;
    }
}
