//! The commands `compact`, `hashkv`, `alarm` and `member`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{Args, Subcommand, value_parser};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_front::diagnosis::MIGRATION_MEMBER_ID;

use super::address::Endpoint;
use super::change::change;
use super::connection::Connection;
use super::member_name::resolve;
use super::print::{self, say};
use super::selection::{EndpointSelection, all_of, ask_each};
use super::style::{Format, Style};

/// `synod compact`
#[derive(Args)]
pub struct Compact {
    /// The oldest revision to keep
    #[arg(value_parser = value_parser!(i64).range(1..), allow_negative_numbers = true)]
    revision: i64,
    /// Wait until the compacted data is removed from memory
    #[arg(long)]
    physical: bool,
}

pub(super) async fn compact(connection: &Connection, compact: &Compact) -> Result<ExitCode> {
    let request = pb::CompactionRequest { revision: compact.revision, physical: compact.physical };
    let mut client = connection.connect().await?;
    let done = |_: &pb::CompactionResponse| format!("compacted revision {}", compact.revision);
    change(connection, &mut client, Method::Compact, &request, done).await?;
    Ok(ExitCode::SUCCESS)
}

/// `synod hashkv`
#[derive(Args)]
pub struct HashKv {
    /// Hash up to this revision; 0: the last one that all members have
    #[arg(long, default_value_t = 0, value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    rev: i64,
    #[command(flatten)]
    selection: EndpointSelection,
}

/// Prints each endpoint's hash of its key history, and fails if two comparable hashes differ. Under
/// the name etcdctl the hashes are only printed, as etcdctl does.
pub(super) async fn hash_kv(connection: &Connection, hash: &HashKv) -> Result<ExitCode> {
    let endpoints = hash.selection.endpoints(connection).await?;
    if Style::get().is_etcdctl {
        let (answers, error) = ask_each(
            connection,
            &endpoints,
            Method::HashKv,
            &pb::HashKvRequest { revision: hash.rev },
        )
        .await;
        print_hashes(connection, &answers, "hash revision", |answer| answer.hash_revision)?;
        return error.map_or(Ok(ExitCode::SUCCESS), Err);
    }
    // Hashes of different revisions are not comparable, and writes continue: find a revision that
    // all members have.
    let (statuses, _) = ask_each::<pb::StatusResponse>(
        connection,
        &endpoints,
        Method::Status,
        &pb::StatusRequest {},
    )
    .await;
    warn_of_several_clusters(&statuses);
    let members = statuses.iter().map(|(_, status)| status.header.map(|header| header.member_id));
    if hash.selection.cluster && BTreeSet::from_iter(members).len() < statuses.len() {
        bail!(
            "one member answers at the client URLs of several, so not all can be compared; \
             `synod status --cluster` names them"
        );
    }
    let revisions =
        statuses.iter().filter_map(|(_, answer)| Some(answer.header.as_ref()?.revision));
    let Some(revision) = revisions.min() else { return Ok(ExitCode::FAILURE) };
    let revision = if hash.rev == 0 { revision } else { hash.rev };
    // Endpoints without a response were reported above.
    let responsive: Vec<Endpoint> = endpoints
        .iter()
        .filter(|at| statuses.iter().any(|(name, _)| *name == at.to_string()))
        .cloned()
        .collect();
    let request = pb::HashKvRequest { revision };
    let (answers, _) = ask_each(connection, &responsive, Method::HashKv, &request).await;
    print_hashes(connection, &answers, "up to revision", |_| revision)?;
    if let Some((first, second)) = find_mismatch(&answers) {
        bail!(
            "{first} and {second} have different histories up to revision {revision}: one of them is damaged; compare with the others, \
            remove it and add it again with an empty data directory"
        );
    }
    Ok(all_of(answers.len(), &endpoints))
}

/// Warns if the endpoints belong to different clusters, whose hashes may agree only because one
/// cluster has few revisions. It is no error: a user may compare a restored copy with its source.
fn warn_of_several_clusters(statuses: &[(String, pb::StatusResponse)]) {
    let mut clusters = BTreeSet::new();
    let mut descriptions = Vec::new();
    for (endpoint, status) in statuses {
        let Some(header) = &status.header else { continue };
        clusters.insert(header.cluster_id);
        let cluster = print::hex(header.cluster_id);
        descriptions
            .push(format!("{endpoint} is in cluster {cluster}, at revision {}", header.revision));
    }
    if clusters.len() > 1 {
        eprintln!(
            "warning: the endpoints belong to different clusters: {}",
            descriptions.join("; ")
        );
    }
}

/// Returns two endpoints whose hashes prove that their histories differ.
fn find_mismatch(answers: &[(String, pb::HashKvResponse)]) -> Option<(&str, &str)> {
    for (index, (first, a)) in answers.iter().enumerate() {
        for (second, b) in &answers[index + 1..] {
            // Compacted revisions are not in the hash, so only hashes with the same compact
            // revision are comparable.
            if a.compact_revision == b.compact_revision && a.hash != b.hash {
                return Some((first.as_str(), second.as_str()));
            }
        }
    }
    None
}

fn print_hashes(
    connection: &Connection,
    answers: &[(String, pb::HashKvResponse)],
    revision_title: &str,
    revision: impl Fn(&pb::HashKvResponse) -> i64,
) -> Result<()> {
    if connection.format == Format::Json {
        return print::json_of_each("HashKV", Method::HashKv, answers);
    }
    let row = |(endpoint, answer): &(String, pb::HashKvResponse)| {
        vec![endpoint.clone(), answer.hash.to_string(), revision(answer).to_string()]
    };
    print::rows(
        connection.format,
        &["endpoint", "hash", revision_title],
        answers.iter().map(row).collect(),
    );
    Ok(())
}

/// `synod alarm`
#[derive(Subcommand)]
pub enum Alarm {
    /// List active alarms
    List,
    /// Clear all alarms; an alarm is raised again if its cause persists
    Disarm,
}

/// Prints the active alarms; `disarm` clears each of them first.
pub(super) async fn alarm(connection: &Connection, alarm: &Alarm) -> Result<ExitCode> {
    use pb::alarm_request::AlarmAction;
    let request = |action: AlarmAction, of: &pb::AlarmMember| pb::AlarmRequest {
        action: action.into(),
        member_id: of.member_id,
        alarm: of.alarm,
    };
    let mut client = connection.connect().await?;
    let all = request(AlarmAction::Get, &pb::AlarmMember::default());
    let mut answer: pb::AlarmResponse = connection.ask(&mut client, Method::Alarm, &all).await?;
    if let Alarm::Disarm = alarm {
        for raised in &answer.alarms {
            let disarm = request(AlarmAction::Deactivate, raised);
            connection.change::<pb::AlarmResponse>(&mut client, Method::Alarm, &disarm).await?;
        }
        // etcdctl assembles this response itself, so it has no header.
        if Style::get().is_etcdctl {
            answer.header = None;
        }
    }
    if connection.format == Format::Json {
        print::json(Method::Alarm, &answer)?;
        return Ok(ExitCode::SUCCESS);
    }
    if Style::get().is_etcdctl {
        let describe = |raised: &pb::AlarmMember| {
            format!("memberID:{}  alarm:{}", raised.member_id, raised.alarm().as_str_name())
        };
        answer.alarms.iter().for_each(|raised| print::say(&describe(raised)));
        return Ok(ExitCode::SUCCESS);
    }
    let row = |raised: &pb::AlarmMember| {
        vec![print::hex(raised.member_id), raised.alarm().as_str_name().to_owned()]
    };
    print::rows(connection.format, &["member", "alarm"], answer.alarms.iter().map(row).collect());
    let is_migrating = answer.alarms.iter().any(|raised| raised.member_id == MIGRATION_MEMBER_ID);
    if is_migrating && matches!(alarm, Alarm::List) {
        eprintln!(
            "note: `synod migrate` has raised the alarm of {} to stop writes; no data is damaged. \
             Disarm it only to cancel the migration, because later writes are not copied",
            print::hex(MIGRATION_MEMBER_ID)
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// `synod member`
#[derive(Subcommand)]
pub enum Member {
    /// List all members
    List {
        /// Linearizable (l) needs a quorum; serializable (s) returns the endpoint's local view
        #[arg(long, default_value = "l", value_parser = ["l", "linearizable", "s", "serializable"], hide_possible_values = true)]
        consistency: String,
    },
    /// Add a member, to be started with --initial-cluster-state=existing afterwards
    Add {
        /// Name of the member
        name: String,
        /// Its peer URLs
        #[arg(long, required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
        /// Add it as a learner, without a vote until it is promoted
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member
    Remove {
        /// The member's name, or its ID in hexadecimal
        member: String,
    },
    /// Change the peer URLs of a member
    Update {
        /// The member's name, or its ID in hexadecimal
        member: String,
        /// New peer URLs
        #[arg(long, required = true, value_delimiter = ',')]
        peer_urls: Vec<String>,
    },
    /// Promote a learner to a voting member
    Promote {
        /// The member's name, or its ID in hexadecimal
        member: String,
    },
}

pub(super) async fn member(connection: &Connection, member: &Member) -> Result<ExitCode> {
    let mut client = connection.connect().await?;
    match member {
        Member::List { consistency } => {
            let request = pb::MemberListRequest { linearizable: consistency.starts_with('l') };
            let answer: pb::MemberListResponse =
                connection.ask(&mut client, Method::MemberList, &request).await?;
            if connection.format == Format::Json {
                print::json(Method::MemberList, &answer)?;
            } else {
                print_members(connection.format, answer.members);
            }
        }
        Member::Add { name, peer_urls, learner } => {
            let request =
                pb::MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: *learner };
            let answer: pb::MemberAddResponse =
                connection.change(&mut client, Method::MemberAdd, &request).await?;
            if connection.format == Format::Json {
                print::json(Method::MemberAdd, &answer)?;
            } else {
                print_added(&answer, name, peer_urls)?;
            }
        }
        Member::Remove { member } => {
            let id = resolve(connection, &mut client, member).await?;
            let request = pb::MemberRemoveRequest { id };
            let done = |answer: &pb::MemberRemoveResponse| {
                changed(id, "removed from", &answer.header, "removed")
            };
            change(connection, &mut client, Method::MemberRemove, &request, done).await?;
        }
        Member::Update { member, peer_urls } => {
            let id = resolve(connection, &mut client, member).await?;
            let request = pb::MemberUpdateRequest { id, peer_urls: peer_urls.clone() };
            let done = |answer: &pb::MemberUpdateResponse| {
                changed(id, "updated in", &answer.header, "updated")
            };
            change(connection, &mut client, Method::MemberUpdate, &request, done).await?;
        }
        Member::Promote { member } => {
            let id = resolve(connection, &mut client, member).await?;
            let request = pb::MemberPromoteRequest { id };
            let done = |answer: &pb::MemberPromoteResponse| {
                changed(id, "promoted in", &answer.header, "promoted to voter")
            };
            change(connection, &mut client, Method::MemberPromote, &request, done).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print_members(format: Format, members: Vec<pb::Member>) {
    let row = |member: pb::Member| {
        // A member publishes its client URLs when it first starts.
        let started = if member.client_urls.is_empty() { "unstarted" } else { "started" };
        vec![
            print::hex(member.id),
            started.to_owned(),
            member.name,
            member.peer_urls.join(","),
            member.client_urls.join(","),
            member.is_learner.to_string(),
        ]
    };
    let head = if Style::get().is_etcdctl {
        ["id", "status", "name", "peer addrs", "client addrs", "is learner"]
    } else {
        ["id", "status", "name", "peers", "clients", "learner"]
    };
    print::rows(format, &head, members.into_iter().map(row).collect());
}

/// Prints the settings with which an added member must start: as flags, or under the name etcdctl
/// as the environment variables that etcdctl prints.
fn print_added(answer: &pb::MemberAddResponse, name: &str, peer_urls: &[String]) -> Result<()> {
    let Some(added) = &answer.member else { bail!("the response contains no member") };
    let cluster = initial_cluster(&answer.members, added.id, name);
    if Style::get().is_etcdctl {
        say(&format!(
            "Member {:16x} added{} to cluster {:16x}\n",
            added.id,
            if added.is_learner { " as learner" } else { "" },
            cluster_of(&answer.header)
        ));
        say(&format!("ETCD_NAME=\"{name}\""));
        say(&format!("ETCD_INITIAL_CLUSTER=\"{cluster}\""));
        say(&format!("ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{}\"", peer_urls.join(",")));
        say("ETCD_INITIAL_CLUSTER_STATE=\"existing\"");
        return Ok(());
    }
    say(&format!(
        "member {} added; start it with an empty data directory and these flags:",
        print::hex(added.id)
    ));
    say(&format!(
        "--name={name} --initial-advertise-peer-urls={} --initial-cluster-state=existing --initial-cluster={cluster}",
        added.peer_urls.join(",")
    ));
    Ok(())
}

fn cluster_of(header: &Option<pb::ResponseHeader>) -> u64 {
    header.as_ref().map_or(0, |header| header.cluster_id)
}

/// Formats the confirmation of a membership change. `theirs` is the verb in etcdctl's sentence, and
/// `ours` is the verb in Synod's.
fn changed(id: u64, theirs: &str, header: &Option<pb::ResponseHeader>, ours: &str) -> String {
    if Style::get().is_etcdctl {
        format!("Member {id:16x} {theirs} cluster {:16x}", cluster_of(header))
    } else {
        format!("member {} {ours}", print::hex(id))
    }
}

/// The value of `--initial-cluster` for the added member with the id `new`. The cluster does not
/// know that member's name yet, so `name` supplies it.
fn initial_cluster(members: &[pb::Member], new: u64, name: &str) -> String {
    let each = members.iter().flat_map(|member| {
        let name = if member.id == new { name } else { &member.name };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    each.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A first endpoint with another compact revision does not hide a mismatch between the others.
    #[test]
    fn all_comparable_hashes_are_compared() {
        let answer = |name: &str, compact_revision, hash| {
            (name.to_owned(), pb::HashKvResponse { compact_revision, hash, ..Default::default() })
        };
        let answers = [answer("a", 5, 1), answer("b", 7, 2), answer("c", 7, 2), answer("d", 7, 3)];
        assert_eq!(find_mismatch(&answers), Some(("b", "d")));
        assert_eq!(find_mismatch(&answers[..3]), None);
        assert_eq!(find_mismatch(&[]), None);
    }
}
