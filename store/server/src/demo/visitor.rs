//! The reads and writes that a visitor makes on the dashboard.
//!
//! They go to a member's client port like those of any client without a session, so they meet the
//! faults, and the history records them.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::Deserialize;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::Client;
use synod_ctl::demo_link::PROXY_NAME;
use synod_front::contract::{Call, Level};
use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, LEVEL_HEADER, socket};
use super::faults::name;
use super::history::shown;
use super::messages::Reply;

/// How long the demo's dashboard waits for a read; then it reports that the member does not answer.
const READ_MAX: Duration = Duration::from_secs(25);
/// How long the demo's dashboard waits for a write; then it reports that the outcome is unknown.
const WRITE_MAX: Duration = Duration::from_secs(120);

/// A call at one member, or at the proxy.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase", tag = "call")]
pub(super) enum VisitorCall {
    Write { member: String, key: String, value: String },
    Read { member: String, key: String, level: String },
}

/// Makes the call, and describes its result.
pub(super) async fn perform(cluster: &Cluster, call: VisitorCall) -> Result<Reply> {
    let (VisitorCall::Write { member: server, key, .. }
    | VisitorCall::Read { member: server, key, .. }) = &call;
    ensure!(!key.is_empty(), "The key is empty. Enter a key, such as seat.");
    let member = (0..cluster.size()).find(|member| name(*member) == *server);
    let faults = cluster.current_faults();
    let port = match member {
        Some(member) if faults.members[member].is_stopped => bail!("{server} is stopped."),
        Some(member) => cluster.ports.clients[member],
        None if server == PROXY_NAME && cluster.has_proxy() => cluster.ports.proxy,
        None => bail!("No member is called '{}'.", shown(server.as_bytes())),
    };
    let outcome = match &call {
        VisitorCall::Write { value, .. } => write(port, key, value).await,
        VisitorCall::Read { level, .. } => read(cluster, port, key, level).await,
    };
    let error = match outcome {
        Ok(result) => {
            let mut reply = Reply::default();
            reply.say(format!("{server} {result}."));
            return Ok(reply);
        }
        Err(error) => error,
    };
    match member {
        Some(member)
            if faults.lacks_quorum(member) && synod_client::is_no_quorum(&error.to_string()) =>
        {
            let (kind, advice) = match call {
                VisitorCall::Write { .. } => {
                    ("write", "Write at a member that reaches a quorum, or heal first.")
                }
                VisitorCall::Read { .. } => {
                    ("read", "An eventual read needs no quorum, but may be stale.")
                }
            };
            bail!(
                "{server} refuses this {kind}: it reaches {} of the {} members, too few for a quorum. {advice}",
                faults.reached_by(member).len(),
                cluster.size()
            )
        }
        _ => bail!("The call at {server} failed: {error:#}"),
    }
}

async fn write(port: u16, key: &str, value: &str) -> Result<String> {
    let request = pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    let mut client = Client::connect(&[socket(port)], Vec::new()).await?;
    let began = Instant::now();
    let _: pb::PutResponse =
        timeout(WRITE_MAX, client.call(Method::Put, &request)).await.map_err(|_| {
            anyhow!("no answer within {WRITE_MAX:?}; the write may still take effect")
        })??;
    Ok(format!(
        "has acknowledged the write {} = {}, after {:.2} s",
        shown(key.as_bytes()),
        shown(value.as_bytes()),
        began.elapsed().as_secs_f64()
    ))
}

async fn read(cluster: &Cluster, port: u16, key: &str, level: &str) -> Result<String> {
    let level = Level::named(level.as_bytes())
        .context("the level must be linearizable, sequential, causal or eventual")?;
    if let Err(refusal) = cluster.contract.check(Call::Read, level) {
        bail!("{}", refusal.message.trim_start_matches("synod: "));
    }
    let level = level.name();
    let request = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let metadata = vec![(LEVEL_HEADER.to_owned(), level.to_owned())];
    let mut client = Client::connect(&[socket(port)], metadata).await?;
    let response: pb::RangeResponse = timeout(READ_MAX, client.call(Method::Range, &request))
        .await
        .map_err(|_| anyhow!("no answer within {READ_MAX:?}"))??;
    let key = shown(key.as_bytes());
    Ok(match response.kvs.first() {
        Some(pair) => format!("answers the {level} read: {key} = {}", shown(&pair.value)),
        None => format!("answers the {level} read: {key} does not exist"),
    })
}
