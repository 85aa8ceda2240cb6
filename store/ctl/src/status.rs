//! The status of each endpoint: `synod status`, and `endpoint status` with all of etcdctl's
//! columns.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use futures_util::future::join_all;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_backup::STANDBY;
use synod_front::diagnosis::{self, Diagnosis, Observation, diagnose};
use synod_front::service::{StatusExtension, StatusRequestExtension};

use super::address::Endpoint;
use super::connection::Connection;
use super::errors::Unserved;
use super::selection::{EndpointSelection, all_of, ask_each};
use super::software::Software;
use super::style::{Format, Style};
use super::{faults, print, response};

/// The endpoints to ask.
#[derive(Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub(super) selection: EndpointSelection,
}

/// An endpoint and its response.
type Answer = (String, pb::StatusResponse);

/// An endpoint's status, with what Synod adds to it.
type FullAnswer = (Answer, StatusExtension);

/// The command `status`.
pub(super) async fn run(connection: &Connection, asked: &StatusArgs) -> Result<ExitCode> {
    if !asked.selection.cluster {
        let asking =
            connection.endpoints.iter().map(|at| status_at(connection, at, Detail::Software));
        let mut found = Vec::new();
        for outcome in join_all(asking).await {
            found.extend(outcome.inspect_err(print::complain));
        }
        let code = all_of(found.len(), &connection.endpoints);
        print_all(connection, found, None).await?;
        return Ok(code);
    }
    let members = connection.members().await;
    if let Err(error) = &members
        && let Some(Unserved { was_refused: true, .. }) = error.downcast_ref()
    {
        faults::print_without_login(connection).await;
    }
    let members = members?;
    let observed = join_all(members.into_iter().map(|member| observe(connection, member))).await;
    let (observations, found): (Vec<_>, Vec<_>) = observed.into_iter().collect::<Result<_>>()?;
    let diagnosis = diagnose(&observations);
    print_all(connection, found.into_iter().flatten().collect(), Some(&diagnosis)).await?;
    Ok(if diagnosis.faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What to ask a member for, beyond etcd's status.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Software,
    /// Also its report, which takes two seconds at a member that is behind.
    Report,
}

async fn status_at(
    connection: &Connection,
    endpoint: &Endpoint,
    detail: Detail,
) -> Result<FullAnswer> {
    let mut client = connection.connect_at(endpoint).await?;
    let status = connection.ask(&mut client, Method::Status, &pb::StatusRequest {}).await?;
    let request = StatusRequestExtension {
        wants_software: true,
        wants_report: detail == Detail::Report,
        ..Default::default()
    };
    let extension = connection.ask(&mut client, Method::Status, &request).await?;
    Ok(((endpoint.to_string(), status), extension))
}

/// Asks a member at its client URL. Fails only if the user may not ask.
async fn observe(
    connection: &Connection,
    listed: pb::Member,
) -> Result<(Observation, Option<FullAnswer>)> {
    let endpoint = Endpoint::of_member(&listed, connection.has_tls());
    let asking = async {
        let Some(endpoint) = &endpoint else {
            bail!("it has not published a client URL, and may never have reached this cluster")
        };
        let found = status_at(connection, endpoint, Detail::Report).await?;
        // Members that advertise one URL, such as the default, would all seem to be alive.
        let ((_, status), _) = &found;
        let other = member(status);
        ensure!(other == listed.id, "member {other:x} answers at its client URL {endpoint}");
        Ok(found)
    };
    let (answer, found) = match asking.await {
        Ok(found) => {
            let report = faults::report_of(&found.0.1, &found.1);
            (diagnosis::Answer::Report(Box::new(report)), Some(found))
        }
        Err(error) => (faults::explain_failure(endpoint.as_ref(), error).await?, None),
    };
    let pb::Member { id, name, client_urls, is_learner, .. } = listed;
    Ok((Observation::new(id, &name, client_urls, is_learner, answer), found))
}

/// Prints the diagnosis, if there is one, and then the answers.
async fn print_all(
    connection: &Connection,
    found: Vec<FullAnswer>,
    diagnosis: Option<&Diagnosis>,
) -> Result<()> {
    let (answers, extensions): (Vec<_>, Vec<_>) = found.into_iter().unzip();
    let backup = backup(connection, &answers, &extensions).await;
    if connection.format == Format::Json {
        // Standard output has only the members that answer, and so nothing if none does.
        for fault in diagnosis.iter().flat_map(|diagnosis| &diagnosis.faults) {
            print::complain(&anyhow!("{}", fault.message));
        }
        return print_json(&answers, &extensions, backup.as_deref(), diagnosis);
    }
    let is_simple = connection.format == Format::Simple;
    let is_for_script = is_simple && !io::stdout().is_terminal();
    // A script that reads the rows of a healthy cluster gets nothing else.
    if let Some(diagnosis) = diagnosis.filter(|it| !is_for_script || !it.faults.is_empty()) {
        faults::print(diagnosis);
    }
    let software = extensions.iter().map(Software::named_in).collect();
    if is_simple && !is_for_script {
        print_for_person(connection, &answers, software).await;
    } else {
        // New columns go to the end, because scripts select columns by their position.
        let head = [
            "endpoint", "id", "version", "db size", "leads", "learner", "term", "index", "applied",
            "errors", "protocol", "release",
        ];
        let rows =
            answers.iter().zip(software).map(|(answer, software)| status_row(answer, software));
        print::rows(connection.format, &head, rows.collect());
    }
    if let Some(backup) = backup {
        print::say(&format!("backup: {backup}"));
    }
    let witness: Vec<String> = extensions.into_iter().map(|extension| extension.witness).collect();
    print_witness(&answers, &witness);
    Ok(())
}

/// Prints a table with the members' names. It has only the columns that fit a terminal, and the
/// errors below it; `-w table` has the others.
async fn print_for_person(
    connection: &Connection,
    answers: &[Answer],
    software: Vec<Option<Software>>,
) {
    let Some((first, _)) = answers.first() else { return };
    let members = members_at(connection, first).await.unwrap_or_default();
    let mut rows = Vec::new();
    let mut errors = Vec::new();
    for ((endpoint, answer), software) in answers.iter().zip(software) {
        let id = member(answer);
        let known = members.iter().find(|member| member.id == id && !member.name.is_empty());
        let name = known.map_or_else(|| print::hex(id), |member| member.name.clone());
        let role = if answer.leader == id {
            "leader"
        } else if answer.is_learner {
            "learner"
        } else {
            "voter"
        };
        errors.extend(answer.errors.iter().map(|error| format!("{name}: {error}")));
        rows.push(vec![
            name,
            endpoint.clone(),
            role.to_owned(),
            answer.raft_term.to_string(),
            answer.raft_applied_index.to_string(),
            print::size(answer.db_size),
            software.map_or("-".to_owned(), |it| format!("{} {}", it.protocol, it.release)),
        ]);
    }
    print::table(&["name", "endpoint", "role", "term", "applied", "db size", "runs"], rows);
    for error in errors {
        print::plain(error.as_bytes());
    }
}

/// The members that one endpoint knows. It needs no quorum for that.
async fn members_at(connection: &Connection, endpoint: &str) -> Option<Vec<pb::Member>> {
    let mut client = connection.connect_at(&Endpoint::parse(endpoint).ok()?).await.ok()?;
    let request = pb::MemberListRequest { linearizable: false };
    let list: pb::MemberListResponse =
        connection.ask(&mut client, Method::MemberList, &request).await.ok()?;
    Some(list.members)
}

/// Prints what the endpoints say about their witness: once if they agree. Empty lines stand for
/// none.
fn print_witness(answers: &[Answer], lines: &[String]) {
    let all_agree = lines.iter().all(|line| *line == lines[0]);
    for ((endpoint, _), line) in answers.iter().zip(lines).filter(|(_, line)| !line.is_empty()) {
        if all_agree {
            return print::say(&format!("witness: {line}"));
        }
        print::say(&format!("witness: {line} [at {endpoint}]"));
    }
}

fn status_row((endpoint, answer): &Answer, software: Option<Software>) -> Vec<String> {
    let mut row = vec![
        endpoint.clone(),
        print::hex(member(answer)),
        answer.version.clone(),
        print::size(answer.db_size),
    ];
    row.extend(raft_columns(answer));
    row.push(answer.errors.join(" "));
    match software {
        Some(Software { protocol, release }) => row.extend([protocol, release]),
        None => row.extend(["-".to_owned(), "-".to_owned()]),
    }
    row
}

/// Prints the answers for a program. Only JSON has room for what Synod adds. Scripts expect an
/// array of members, so each entry repeats the backup's state and the diagnosis.
fn print_json(
    answers: &[Answer],
    extensions: &[StatusExtension],
    backup: Option<&str>,
    diagnosis: Option<&Diagnosis>,
) -> Result<()> {
    if Style::get().is_etcdctl || Style::get().format != Format::Json {
        return print::json_of_each("Status", Method::Status, answers);
    }
    let written = response::written_of_each("Status", Method::Status, answers)?;
    let mut entries: Vec<serde_json::Value> = serde_json::from_slice(&written)?;
    for (entry, extension) in entries.iter_mut().zip(extensions) {
        for (name, text) in [
            ("Witness", extension.witness.as_str()),
            ("Protocol", &extension.protocol),
            ("Release", &extension.release),
            ("Backup", backup.unwrap_or_default()),
        ] {
            if !text.is_empty() {
                entry[name] = text.into();
            }
        }
        if let Some(diagnosis) = diagnosis {
            entry["Cluster"] = serde_json::to_value(diagnosis)?;
        }
    }
    print::say(&serde_json::Value::from(entries).to_string());
    Ok(())
}

/// The state of the continuous backup, if there is one. The leader knows it, and need not be among
/// the endpoints.
async fn backup(
    connection: &Connection,
    answers: &[Answer],
    extensions: &[StatusExtension],
) -> Option<String> {
    let lines: Vec<String> = extensions.iter().map(|extension| extension.backup.clone()).collect();
    let is_of_uploader = |line: &String| !line.is_empty() && line != STANDBY;
    if let Some(line) = lines.iter().find(|line| is_of_uploader(line)) {
        return Some(line.clone());
    }
    if lines.iter().all(String::is_empty) {
        return None;
    }
    let ask = async |url: &str| {
        let (_, extension) =
            status_at(connection, &Endpoint::parse(url).ok()?, Detail::Software).await.ok()?;
        Some(extension.backup)
    };
    // Only members that do not upload (standby) have answered. Ask their leader, or every member if
    // one of them knows no leader (id 0).
    let may_upload = |id| answers.iter().any(|(_, answer)| [0, id].contains(&answer.leader));
    let members = connection.members().await.unwrap_or_default();
    for url in
        members.iter().filter(|member| may_upload(member.id)).flat_map(|member| &member.client_urls)
    {
        if let Some(line) = ask(url).await.filter(is_of_uploader) {
            return Some(line);
        }
    }
    Some(
        "UNKNOWN: no reachable member uploads; check that there is a leader, and that it has --backup-url"
            .to_owned(),
    )
}

/// The command `endpoint status`.
pub(super) async fn of_endpoints(connection: &Connection, asked: &StatusArgs) -> Result<ExitCode> {
    let head = [
        "endpoint",
        "id",
        "version",
        "storage version",
        "db size",
        "in use",
        "percentage not in use",
        "quota",
        "is leader",
        "is learner",
        "raft term",
        "raft index",
        "raft applied index",
        "errors",
        "downgrade target version",
        "downgrade enabled",
    ];
    let row = |(endpoint, answer): Answer| {
        let unused = match answer.db_size {
            0 => 0,
            size => (100 - answer.db_size_in_use * 100 / size).max(0),
        };
        let mut row = vec![endpoint, print::hex(member(&answer))];
        row.extend([answer.version.clone(), answer.storage_version.clone()]);
        row.extend([answer.db_size, answer.db_size_in_use].map(print::size));
        row.extend([format!("{unused}%"), print::size(answer.db_size_quota)]);
        row.extend(raft_columns(&answer));
        let downgrade = answer.downgrade_info.unwrap_or_default();
        row.extend([
            answer.errors.join(", "),
            downgrade.target_version,
            downgrade.enabled.to_string(),
        ]);
        row
    };
    let (answers, code) = ask(connection, asked).await?;
    if Style::get().format == Format::Fields {
        answers.iter().for_each(|(endpoint, answer)| print::say(&status_fields(endpoint, answer)));
    } else {
        show(connection.format, answers, &head, row)?;
    }
    Ok(code)
}

/// The id of the member that answered.
fn member(answer: &pb::StatusResponse) -> u64 {
    answer.header.as_ref().map_or(0, |header| header.member_id)
}

/// Returns the columns "is leader", "is learner", "raft term", "raft index" and "raft applied
/// index".
fn raft_columns(answer: &pb::StatusResponse) -> [String; 5] {
    let leads = answer.leader == member(answer);
    let numbers = [answer.raft_term, answer.raft_index, answer.raft_applied_index];
    let [term, index, applied] = numbers.map(|number| number.to_string());
    [leads.to_string(), answer.is_learner.to_string(), term, index, applied]
}

/// Requests the status of each endpoint. Returns the responses, and an exit status that is a
/// success only if all endpoints have answered.
async fn ask(connection: &Connection, asked: &StatusArgs) -> Result<(Vec<Answer>, ExitCode)> {
    let endpoints = asked.selection.endpoints(connection).await?;
    let (answers, _) =
        ask_each(connection, &endpoints, Method::Status, &pb::StatusRequest {}).await;
    let code = all_of(answers.len(), &endpoints);
    Ok((answers, code))
}

fn show(
    format: Format,
    answers: Vec<Answer>,
    head: &[&str],
    row: fn(Answer) -> Vec<String>,
) -> Result<()> {
    if format == Format::Json {
        return print::json_of_each("Status", Method::Status, &answers);
    }
    print::rows(format, head, answers.into_iter().map(row).collect());
    Ok(())
}

/// Formats a status for `-w fields`, in etcdctl's order of fields, which differs from the
/// protocol's.
fn status_fields(endpoint: &str, answer: &pb::StatusResponse) -> String {
    let header = answer.header.unwrap_or_default();
    let downgrade = answer.downgrade_info.clone().unwrap_or_default();
    let id = |id: u64| {
        if Style::get().hex && Style::get().is_etcdctl { print::hex(id) } else { id.to_string() }
    };
    let fields = [
        ("ClusterID", id(header.cluster_id)),
        ("MemberID", id(header.member_id)),
        ("Revision", header.revision.to_string()),
        ("RaftTerm", header.raft_term.to_string()),
        ("Version", response::quoted(answer.version.as_bytes())),
        ("StorageVersion", response::quoted(answer.storage_version.as_bytes())),
        ("DBSize", answer.db_size.to_string()),
        ("DBSizeInUse", answer.db_size_in_use.to_string()),
        ("DBSizeQuota", answer.db_size_quota.to_string()),
        ("Leader", answer.leader.to_string()),
        ("IsLearner", answer.is_learner.to_string()),
        ("RaftIndex", answer.raft_index.to_string()),
        ("RaftAppliedIndex", answer.raft_applied_index.to_string()),
        ("Errors", format!("[{}]", answer.errors.join(" "))),
        ("Endpoint", response::quoted(endpoint.as_bytes())),
        ("DowngradeTargetVersion", response::quoted(downgrade.target_version.as_bytes())),
        ("DowngradeEnabled", downgrade.enabled.to_string()),
    ];
    fields.map(|(name, value)| format!("\"{name}\" : {value}\n")).concat()
}
