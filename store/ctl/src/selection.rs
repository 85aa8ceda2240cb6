//! The endpoints that a command asks.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use futures_util::future::join_all;
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::address::Endpoint;
use super::connection::Connection;
use super::print;
use super::style::Style;

/// The endpoints to ask.
#[derive(Args)]
pub(crate) struct EndpointSelection {
    /// Ask all members of the cluster, at their client URLs, instead of the endpoints
    #[arg(long)]
    pub(super) cluster: bool,
}

impl EndpointSelection {
    pub(super) async fn endpoints(&self, connection: &Connection) -> Result<Vec<Endpoint>> {
        if !self.cluster {
            return Ok(connection.endpoints.clone());
        }
        let members = connection.members().await?;
        if !Style::get().is_etcdctl {
            return Ok(endpoints_of(&members, connection));
        }
        // etcdctl asks at every URL of a member.
        members
            .iter()
            .flat_map(|member| &member.client_urls)
            .map(|url| Endpoint::parse(url))
            .collect()
    }
}

/// Returns one endpoint for each member. It warns of a member that has none, because the command
/// could otherwise report a healthy cluster without having asked that member.
fn endpoints_of(members: &[pb::Member], connection: &Connection) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for member in members {
        match Endpoint::of_member(member, connection.has_tls()) {
            Some(endpoint) => endpoints.push(endpoint),
            None => eprintln!(
                "warning: member {} is not asked, because it has not published a client URL; \
                 it may never have reached this cluster (see `synod member list`)",
                print::hex(member.id)
            ),
        }
    }
    endpoints
}

/// Sends a `Status` or `HashKV` request to all endpoints at once. Prints the error of an endpoint
/// that fails. Returns the responses with their endpoints, in order, and the last error.
pub(super) async fn ask_each<M: Message + Default>(
    connection: &Connection,
    endpoints: &[Endpoint],
    method: Method,
    request: &impl Message,
) -> (Vec<(String, M)>, Option<anyhow::Error>) {
    let what = if method == Method::HashKv { "hash" } else { "status" };
    let visit = async |endpoint| {
        connection.ask(&mut connection.connect_at(endpoint).await?, method, request).await
    };
    let outcomes = join_all(endpoints.iter().map(visit)).await;
    let mut answers = Vec::new();
    let mut last_error = None;
    for (endpoint, outcome) in endpoints.iter().zip(outcomes) {
        match outcome {
            Ok(answer) => answers.push((endpoint.to_string(), answer)),
            Err(error) => {
                if Style::get().is_etcdctl {
                    eprintln!("Failed to get the {what} of endpoint {endpoint} ({error:#})");
                } else {
                    print::complain(&error);
                }
                last_error = Some(error);
            }
        }
    }
    (answers, last_error)
}

/// Success if all endpoints responded.
pub(super) fn all_of(answers: usize, endpoints: &[Endpoint]) -> ExitCode {
    if answers == endpoints.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
