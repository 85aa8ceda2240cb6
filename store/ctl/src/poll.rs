//! The data that `synod top` polls from a member: status, member list, read latency, clients, and
//! metrics page.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::synod::{ClientsRequest, ClientsResponse};
use synod_client::{Client, ServerAddress, tls};
use synod_net::{Address, Scheme, http};

use super::address::Endpoint;
use super::connection::Connection;
use super::software::Software;

/// The timeout of a poll, and of the read in it.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The result of one poll of a member.
pub(super) struct PollResult {
    pub(super) at: Instant,
    pub(super) status: pb::StatusResponse,
    pub(super) software: Option<Software>,
    pub(super) members: Vec<pb::Member>,
    /// The latency of a linearizable read; `None` if the read failed or timed out.
    pub(super) read: Option<Duration>,
    /// The metrics by name; samples with different labels are added up.
    pub(super) figures: BTreeMap<String, f64>,
    /// The load by client. Empty for etcd, and for a user other than root.
    pub(super) clients: ClientsResponse,
}

impl PollResult {
    pub(super) fn id(&self) -> u64 {
        self.status.header.as_ref().map_or(0, |header| header.member_id)
    }
}

/// Polls all endpoints concurrently; those that do not respond are missing in the result.
pub(super) async fn poll_all(
    connection: &Connection,
    endpoints: &[Endpoint],
) -> BTreeMap<Endpoint, PollResult> {
    let polls = endpoints
        .iter()
        .map(|at| async move { Some((at.clone(), poll_one(connection, at).await.ok()?)) });
    join_all(polls).await.into_iter().flatten().collect()
}

async fn poll_one(connection: &Connection, endpoint: &Endpoint) -> Result<PollResult> {
    let polling = async {
        let client =
            connection.try_each(std::slice::from_ref(endpoint), &[], &mut Vec::new()).await?;
        let mut client = client.context("no connection")?;
        let status = client.call(Method::Status, &pb::StatusRequest {}).await?;
        let software = Software::of(&mut client).await;
        // The member's local view, which needs no majority.
        let list = pb::MemberListRequest { linearizable: false };
        let members =
            client.call::<pb::MemberListResponse>(Method::MemberList, &list).await?.members;
        // A member may serve its metrics at another URL; the rest is still useful.
        let figures =
            page(connection, &client).await.map(|page| figures(&page)).unwrap_or_default();
        let clients = client.call(Method::Clients, &ClientsRequest {}).await.unwrap_or_default();
        Ok::<_, anyhow::Error>((
            client,
            PollResult {
                at: Instant::now(),
                status,
                software,
                members,
                read: None,
                figures,
                clients,
            },
        ))
    };
    let (mut client, poll) = tokio::time::timeout(ANSWER_MAX, polling).await??;
    // The read has its own timeout, so that a member without a quorum still shows its status.
    let request = pb::RangeRequest { key: "health".into(), ..pb::RangeRequest::default() };
    let asked = Instant::now();
    let reading = client.call::<pb::RangeResponse>(Method::Range, &request);
    let answered =
        tokio::time::timeout(ANSWER_MAX, reading).await.is_ok_and(|answer| answer.is_ok());
    Ok(PollResult { read: answered.then(|| asked.elapsed()), ..poll })
}

/// Fetches `/metrics`.
async fn page(connection: &Connection, client: &Client) -> Result<String> {
    let mut address = Address::from(client.address());
    if let Some((host, _)) = tls::registered(client.address()) {
        address = match client.address() {
            ServerAddress::Tcp(_) => Address { host, scheme: Scheme::Https, ..address },
            ServerAddress::Unix(_) => Address { scheme: Scheme::Unixs, ..address },
        };
    }
    let (_, page) = http::get(&address, "/metrics", &connection.pages).await?;
    Ok(String::from_utf8_lossy(&page).into_owned())
}

/// Fetches the metrics of the member that `client` is connected to, by name.
pub(super) async fn figures_of(
    connection: &Connection,
    client: &Client,
) -> Result<BTreeMap<String, f64>> {
    Ok(figures(&page(connection, client).await?))
}

/// Parses a metrics page. Samples with the same name are added up, and histogram buckets ignored.
fn figures(page: &str) -> BTreeMap<String, f64> {
    let mut figures = BTreeMap::new();
    for line in page.lines().filter(|line| !line.starts_with('#') && !line.contains("_bucket{")) {
        let Some((name, value)) = line.rsplit_once(' ') else { continue };
        let name = name.split('{').next().unwrap_or_default();
        if let Ok(value) = value.parse::<f64>() {
            *figures.entry(name.to_owned()).or_default() += value;
        }
    }
    figures
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples with labels are added up, and buckets ignored.
    #[test]
    fn figures_of_a_page() {
        let page =
            "# HELP a b\na{x=\"1\"} 2\na{x=\"2\"} 3\nb_bucket{le=\"1\"} 9\nb_sum 0.5\nnothing\n";
        let figures = figures(page);
        assert_eq!((figures["a"], figures["b_sum"]), (5.0, 0.5));
        assert!(!figures.contains_key("b_bucket"));
    }
}
