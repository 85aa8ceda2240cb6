//! The `endpoint` command: the status, health or hash of each endpoint, in etcdctl's words and
//! columns.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::Result;
use clap::Subcommand;
use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;

use super::address::Endpoint;
use super::cluster::{self, HashKv};
use super::connection::Connection;
use super::etcdctl_json::{array, object, string};
use super::print;
use super::selection::EndpointSelection;
use super::status::{self, StatusArgs};
use super::style::{Format, Style};

/// `synod endpoint`
#[derive(Subcommand)]
pub enum EndpointCommand {
    /// Print the status of each endpoint
    Status(StatusArgs),
    /// Check whether each endpoint can commit
    Health(StatusArgs),
    /// Print a hash of each endpoint's keys and their old revisions
    Hashkv(HashKv),
}

pub(super) async fn run(connection: &Connection, command: &EndpointCommand) -> Result<ExitCode> {
    match command {
        EndpointCommand::Status(asked) => status::of_endpoints(connection, asked).await,
        EndpointCommand::Health(asked) => health(connection, &asked.selection).await,
        EndpointCommand::Hashkv(hash) => cluster::hash_kv(connection, hash).await,
    }
}

/// The health of an endpoint.
struct Health {
    endpoint: String,
    took: String,
    /// Why the endpoint is unhealthy; `None` if it is healthy.
    error: Option<String>,
}

/// Runs `endpoint health`: checks all endpoints concurrently, and fails if any is unhealthy.
async fn health(connection: &Connection, selection: &EndpointSelection) -> Result<ExitCode> {
    let check = async |endpoint: Endpoint| {
        let begun = Instant::now();
        let error = commits(connection, &endpoint).await.err().map(|error| format!("{error:#}"));
        Health { endpoint: endpoint.to_string(), took: format!("{:?}", begun.elapsed()), error }
    };
    let all = join_all(selection.endpoints(connection).await?.into_iter().map(check)).await;
    let is_etcdctl = Style::get().is_etcdctl;
    let is_healthy = all.iter().all(|health| health.error.is_none());
    match (connection.format, Style::get().format) {
        (Format::Json, Format::Fields) => {
            for Health { endpoint, took, error } in &all {
                print::say(&format!(
                    "\"Endpoint\" : \"{endpoint}\"\n\"Health\" : {}\n\"Took\" : {took}\n\"Error\" : {}\n",
                    error.is_none(),
                    error.as_deref().unwrap_or_default()
                ));
            }
        }
        (Format::Json, _) => {
            let each = all.iter().map(|health| {
                let members = [
                    ("endpoint", string(&health.endpoint)),
                    ("health", health.error.is_none().to_string()),
                    ("took", string(&health.took)),
                ];
                object(
                    members
                        .into_iter()
                        .chain(health.error.iter().map(|error| ("error", string(error)))),
                )
            });
            print::say(&array(each));
        }
        (Format::Table, _) => {
            let row = |health: Health| {
                vec![
                    health.endpoint,
                    health.error.is_none().to_string(),
                    health.took,
                    health.error.unwrap_or_default(),
                ]
            };
            print::table(
                &["endpoint", "health", "took", "error"],
                all.into_iter().map(row).collect(),
            );
        }
        _ => {
            for Health { endpoint, took, error } in &all {
                let told = match error {
                    None => format!(
                        "{endpoint} is healthy: successfully committed proposal: took = {took}"
                    ),
                    Some(error) => {
                        format!("{endpoint} is unhealthy: failed to commit proposal: {error}")
                    }
                };
                if error.is_some() && is_etcdctl { eprintln!("{told}") } else { print::say(&told) }
            }
        }
    }
    anyhow::ensure!(is_healthy || !is_etcdctl, "unhealthy cluster");
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Checks that an endpoint could commit a write, without writing: it must serve a linearizable
/// read, which needs a quorum too, and must have no alarm.
async fn commits(connection: &Connection, endpoint: &Endpoint) -> Result<()> {
    let mut client = connection.connect_at(endpoint).await?;
    let read = pb::RangeRequest { key: "health".into(), ..pb::RangeRequest::default() };
    match connection.ask::<pb::RangeResponse>(&mut client, Method::Range, &read).await {
        // As in etcdctl, the member counts as healthy if the user may just not read this key.
        Err(error) if format!("{error:#}").contains("permission denied") => {}
        outcome => drop(outcome?),
    }
    let status: pb::StatusResponse =
        connection.ask(&mut client, Method::Status, &pb::StatusRequest {}).await?;
    let alarms: Vec<&str> = status
        .errors
        .iter()
        .filter_map(|error| error.split_once("alarm:"))
        .map(|(_, alarm)| alarm.trim())
        .collect();
    let list = if Style::get().is_etcdctl { alarms.join(" ") + " " } else { alarms.join(", ") };
    anyhow::ensure!(alarms.is_empty(), "Active Alarm(s): {list}");
    Ok(())
}
