//! The commands `defrag`, `move-leader`, `downgrade` and `version`.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use clap::{Args, Subcommand};
use futures_util::future::select_ok;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::downgrade_request::DowngradeAction;
use synod_front::service::ETCD_VERSION;

use super::change::change;
use super::connection::Connection;
use super::member_name::resolve;
use super::print;
use super::selection::EndpointSelection;
use super::style::Style;
use super::usage::{etcdctl_status, with_status};

/// `synod defrag`
#[derive(Args)]
pub struct Defrag {
    #[command(flatten)]
    selection: EndpointSelection,
}

pub(super) async fn defrag(connection: &Connection, defrag: &Defrag) -> Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for endpoint in defrag.selection.endpoints(connection).await? {
        let begun = Instant::now();
        let asked = async {
            let mut client = connection.connect_at(&endpoint).await?;
            let request = pb::DefragmentRequest {};
            connection
                .ask::<pb::DefragmentResponse>(&mut client, Method::Defragment, &request)
                .await
        };
        match asked.await {
            Ok(_) => print::say(&format!(
                "Finished defragmenting etcd member[{endpoint}]. took {:?}",
                begun.elapsed()
            )),
            Err(error) => {
                if Style::get().is_etcdctl {
                    eprintln!(
                        "Failed to defragment etcd member[{endpoint}]. took {:?}. ({error:#})",
                        begun.elapsed()
                    );
                } else {
                    print::complain(&error.context(format!("cannot defragment {endpoint}")));
                }
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}

/// `synod move-leader`
#[derive(Args)]
pub struct MoveLeader {
    /// The new leader's name, or its ID in hexadecimal
    #[arg(value_name = "MEMBER")]
    to: String,
}

pub(super) async fn move_leader(connection: &Connection, to: &MoveLeader) -> Result<ExitCode> {
    // Only the leader can transfer leadership, so look for it among the endpoints.
    let as_leader = async |endpoint| {
        let mut client = connection.connect_at(endpoint).await?;
        let status: pb::StatusResponse =
            connection.ask(&mut client, Method::Status, &pb::StatusRequest {}).await?;
        let member = status.header.map_or(0, |header| header.member_id);
        ensure!(status.leader == member, "{endpoint} is not the leader");
        Ok((client, member))
    };
    let asking = connection.endpoints.iter().map(|endpoint| Box::pin(as_leader(endpoint)));
    if let Ok(((mut client, leader), _)) = select_ok(asking).await {
        let target_id = resolve(connection, &mut client, &to.to).await?;
        let request = pb::MoveLeaderRequest { target_id };
        let done = |_: &pb::MoveLeaderResponse| {
            format!("Leadership transferred from {leader:x} to {target_id:x}")
        };
        change(connection, &mut client, Method::MoveLeader, &request, done).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let endpoints: Vec<String> = connection.endpoints.iter().map(ToString::to_string).collect();
    let advice = if Style::get().is_etcdctl { "" } else { ": --endpoints must include the leader" };
    let error = anyhow!("no leader endpoint given at [{}]{advice}", endpoints.join(" "));
    Err(with_status(etcdctl_status::BAD_ARGUMENTS, error))
}

/// `synod downgrade`
#[derive(Subcommand)]
pub enum Downgrade {
    /// Check whether the cluster can be downgraded to a version
    Validate {
        /// The version, like 3.6
        version: String,
    },
    /// Let members of an older version join
    Enable {
        /// The version, like 3.6
        version: String,
    },
    /// Cancel the downgrade
    Cancel,
}

pub(super) async fn downgrade(connection: &Connection, downgrade: &Downgrade) -> Result<ExitCode> {
    let (action, version, name) = match downgrade {
        Downgrade::Validate { version } => (DowngradeAction::Validate, version.clone(), "validate"),
        Downgrade::Enable { version } => (DowngradeAction::Enable, version.clone(), "enable"),
        Downgrade::Cancel => (DowngradeAction::Cancel, String::new(), "cancel"),
    };
    let mut client = connection.connect().await?;
    let request = pb::DowngradeRequest { action: action.into(), version };
    let done = |answer: &pb::DowngradeResponse| {
        format!("Downgrade {name} success, cluster version {}", answer.version)
    };
    change(connection, &mut client, Method::Downgrade, &request, done).await?;
    Ok(ExitCode::SUCCESS)
}

/// `version`: prints the version of the program and of the API that it speaks.
pub fn version(program_version: &str) -> ExitCode {
    let own = if Style::get().is_etcdctl {
        format!("etcdctl version: {ETCD_VERSION}")
    } else {
        format!("synod version: {program_version}")
    };
    print::say(&format!("{own}\nAPI version: {}", api_version()));
    ExitCode::SUCCESS
}

/// The major and minor version of etcd's API, without the patch number.
pub(super) fn api_version() -> &'static str {
    ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(api, _)| api)
}
