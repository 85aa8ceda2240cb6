//! What is wrong with a cluster, for `synod status --cluster`: turns the members' answers into the
//! input of [`synod_front::diagnosis`], and prints its result.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures_util::future::select_ok;
use serde_json::Value;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::{Client, transport};
use synod_front::diagnosis::{AlarmReport, Answer, Diagnosis, MemberReport, Severity};
use synod_front::service::StatusExtension;

use super::address::Endpoint;
use super::connection::Connection;
use super::errors::refusal;
use super::print::{self, Colour};
use super::style::Format;

/// The time for the second question to a member that has not sent its status.
const PROBE_MAX: Duration = Duration::from_secs(1);
/// The time for a member's own diagnosis, which waits several seconds for its silent peers.
const SURVEY_MAX: Duration = Duration::from_secs(10);

/// What a failed request for a member's status says about that member. With users, the request
/// needs a login, which a member cannot check if it is cut off or behind.
///
/// # Errors
/// The given error, if the user may not ask for the status.
pub(super) async fn explain_failure(
    endpoint: Option<&Endpoint>,
    error: anyhow::Error,
) -> Result<Answer> {
    let says = |words| refusal(&error).is_some_and(|message| message.contains(words));
    if says("permission denied") || says("user name is empty") {
        return Err(error);
    }
    let probe = async { refuses_for_lack_of_a_leader(endpoint?).await.ok() };
    let report = if tokio::time::timeout(PROBE_MAX, probe).await == Ok(Some(true)) {
        MemberReport { has_leader: false, ..MemberReport::default() }
    } else if says("invalid auth token") {
        MemberReport { has_leader: true, is_behind: true, ..MemberReport::default() }
    } else {
        return Ok(Answer::Silent(format!("{error:#}")));
    };
    Ok(Answer::Report(Box::new(report)))
}

/// Makes a call that requires a leader. A member checks that before the login.
async fn refuses_for_lack_of_a_leader(endpoint: &Endpoint) -> Result<bool> {
    let mut client = connect_without_login(endpoint).await?;
    client.set_metadata(vec![("hasleader".to_owned(), "true".to_owned())]);
    let status = client.call::<pb::StatusResponse>(Method::Status, &pb::StatusRequest {}).await;
    Ok(status.is_err_and(|error| error.to_string().contains("no leader")))
}

async fn connect_without_login(endpoint: &Endpoint) -> Result<Client> {
    let (address, _) = transport::connect_any(&endpoint.addresses().await?, PROBE_MAX).await?;
    Client::new(address, transport::open(address).await?).await
}

/// Prints the diagnosis that a member gives without a login, which needs a quorum. It lacks the
/// causes of the faults. Prints nothing if no endpoint has one.
pub(super) async fn print_without_login(connection: &Connection) {
    let fetch = async |endpoint| -> Result<(String, Value)> {
        let (_, body) = connect_without_login(endpoint).await?.get("/dashboard/cluster").await?;
        let page: Value = serde_json::from_slice(&body)?;
        Ok((page["headline"].as_str().context("no headline")?.to_owned(), page))
    };
    let first = select_ok(connection.endpoints.iter().map(|endpoint| Box::pin(fetch(endpoint))));
    let Ok(Ok(((headline, page), _))) = tokio::time::timeout(SURVEY_MAX, first).await else {
        return;
    };
    let faults = page["faults"].as_array().into_iter().flatten();
    let faults = faults.filter_map(|fault| fault["text"].as_str());
    if connection.format == Format::Json {
        return faults.for_each(|fault| print::complain(&anyhow!("{fault}")));
    }
    print::inked(Colour::Red, headline.as_bytes());
    faults.for_each(|fault| print::plain(format!("- {fault}").as_bytes()));
}

/// A member's report. etcd and older releases send none, so theirs is derived from their status.
pub(super) fn report_of(status: &pb::StatusResponse, extension: &StatusExtension) -> MemberReport {
    if let Ok(report) = serde_json::from_str(&extension.report) {
        return report;
    }
    let header = status.header.unwrap_or_default();
    MemberReport {
        has_leader: !status.errors.iter().any(|error| error.contains("no leader")),
        is_leader: status.leader == header.member_id,
        term: status.raft_term,
        applied: status.raft_applied_index,
        revision: header.revision,
        size: status.db_size.try_into().unwrap_or(0),
        quota: status.db_size_quota.try_into().unwrap_or(0),
        alarms: status.errors.iter().filter_map(|error| alarm_in(error)).collect(),
        backup: extension.backup.clone(),
        witness: extension.witness.clone(),
        ..MemberReport::default()
    }
}

/// Parses an error such as `memberID:12 alarm:NOSPACE`. It is in protobuf's text format, whose
/// spacing varies, and which omits an ID of 0.
fn alarm_in(error: &str) -> Option<AlarmReport> {
    let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
    Some(AlarmReport { member: print::hex(member), kind: field("alarm:")?.to_owned() })
}

/// Prints the headline, and a line for each fault.
pub(super) fn print(diagnosis: &Diagnosis) {
    let colour = if diagnosis.severity == Severity::Ok { Colour::Green } else { Colour::Red };
    print::inked(colour, diagnosis.headline.as_bytes());
    for fault in &diagnosis.faults {
        print::plain(format!("- {}", fault.message).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The errors in etcd's status become alarms and a missing leader.
    #[test]
    fn a_report_from_etcds_status() {
        let errors = ["etcdserver: no leader", "memberID:255  alarm:NOSPACE ", "alarm:CORRUPT"];
        let status =
            pb::StatusResponse { errors: errors.map(str::to_owned).into(), ..Default::default() };
        let report = report_of(&status, &StatusExtension::default());
        let alarms: Vec<_> =
            report.alarms.iter().map(|alarm| (&*alarm.member, &*alarm.kind)).collect();
        assert_eq!(alarms, [("ff", "NOSPACE"), ("0", "CORRUPT")]);
        assert!(!report.has_leader);
    }
}
