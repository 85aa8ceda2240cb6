//! The `history` command. It prints each revision as it arrives, and keeps none.

use std::io::IsTerminal;
use std::ops::RangeInclusive;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, value_parser};
use serde::Serialize;
use synod_backup::{Changelog, Commit, Since, Timestamp};
use synod_kv::view::REVISION_FIRST;
use synod_member::config::time;

use super::backup::{self, BackupFlags};
use super::cluster::{Cluster, is_refused_with};
use super::feed::Completion;
use super::report::count_keys;
use super::revision::{Change, ChangeKind, Content, KeyRange, Revision};
use crate::connection::Connection;
use crate::kv::Keys;
use crate::style::{Format, Style};
use crate::usage::Usage;
use crate::{print, response};

/// The first revision that can change a key.
const FIRST_WRITE: i64 = REVISION_FIRST + 1;
/// A revision with more changes than this is printed as one line.
const LISTED_CHANGES: usize = 5;
/// Output for a file or a pipe is written in pieces of this size.
const OUTPUT_BYTES: usize = 32 << 10;

/// `synod history`
#[derive(Args)]
#[command(after_help = "Examples:\n  synod history /routes/ --prefix\n  \
    synod history /routes/ --prefix --backup s3://backups/prod --since '1h ago'")]
pub struct History {
    #[command(flatten)]
    keys: Keys,
    /// Start at this revision [default: the oldest one that is available]
    #[arg(long, alias = "rev", value_name = "N", value_parser = value_parser!(i64).range(0..), allow_negative_numbers = true)]
    from_rev: Option<i64>,
    /// End with this revision [default: the current one]
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..), allow_negative_numbers = true)]
    to_rev: Option<i64>,
    /// Start at this time: 2026-03-01T14:30:00Z, '2026-03-01 16:30 +02:00', or '10m ago'; needs
    /// --backup
    #[arg(long, value_name = "T", value_parser = time, conflicts_with = "from_rev")]
    since: Option<Timestamp>,
    /// End at this time; needs --backup
    #[arg(long, value_name = "T", value_parser = time, conflicts_with = "to_rev")]
    until: Option<Timestamp>,
    /// List every key with its new value, and its overwritten or deleted one
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    backup: BackupFlags,
}

impl History {
    fn check_span(&self, has_backup: bool) -> Result<(), Usage> {
        let is_reversed = self.from_rev.zip(self.to_rev).is_some_and(|(from, to)| from > to)
            || self.since.zip(self.until).is_some_and(|(since, until)| since > until);
        if is_reversed {
            return Err(Usage("the span ends before it starts; swap its two ends".to_owned()));
        }
        if !has_backup && (self.since.is_some() || self.until.is_some()) {
            let why = "--since and --until need --backup URL, because only a backup has the times; or use --from-rev and --to-rev";
            return Err(Usage(why.to_owned()));
        }
        Ok(())
    }
}

pub(crate) async fn run(connection: &Connection, history: &History) -> Result<ExitCode> {
    let backup = history.backup.check()?;
    history.check_span(backup.is_some())?;
    let (key, end) = history.keys.range()?;
    let mut cluster = Cluster::open(connection, KeyRange { key, end }).await?;
    let current = cluster.revision_at_start;
    let mut first = history.from_rev.unwrap_or(0).max(FIRST_WRITE);
    let mut last = history.to_rev.unwrap_or(current).min(current);
    // A script that continues after its last listing asks for the next revision.
    ensure!(first <= current + 1, "--from-rev={first}: the cluster is only at revision {current}");

    let mut changelog = None;
    if let Some(backup) = backup {
        let since = history.since.map_or(Since::Revision(first.unsigned_abs()), Since::Time);
        let opened = backup.open(&mut cluster, since, last).await?;
        if let Some(time) = history.since {
            first = first.max(opened.first_since(time).await? as i64);
        }
        if let Some(time) = history.until
            && let Some(after) = opened.first_after(time).await?
        {
            last = last.min(after as i64 - 1);
        }
        changelog = Some(opened);
    }

    let mut output = Output {
        is_json: connection.format == Format::Json,
        is_terminal: std::io::stdout().is_terminal(),
        shows_values: history.values,
        shows_commits: changelog.is_some(),
        text: String::new(),
    };
    let listed = list(&mut cluster, changelog.as_ref(), first..=last, &mut output).await;
    output.flush();
    let gaps = listed?;
    if cluster.completion == Completion::Silence {
        eprintln!(
            "synod: warning: this release of etcd cannot confirm that the list is complete, unless the user may read all keys"
        );
    }
    if gaps.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let spans: Vec<_> =
        gaps.iter().map(|gap| format!("{} to {}", gap.start(), gap.end())).collect();
    let remedy = match changelog {
        Some(_) => "this cluster's own backup does not have them",
        None => "add --backup URL to read them from a backup",
    };
    let message = format!("revisions {} are compacted; {remedy}", spans.join(", "));
    // Nearly every cluster is compacted, so only revisions that were asked for are an error.
    if history.from_rev.is_some() || history.to_rev.is_some() {
        bail!(message);
    }
    eprintln!("synod: warning: {message}");
    Ok(ExitCode::SUCCESS)
}

/// Prints a span of revisions. Returns its parts that neither the cluster nor the backup has.
async fn list(
    cluster: &mut Cluster<'_>,
    changelog: Option<&Changelog>,
    span: RangeInclusive<i64>,
    output: &mut Output,
) -> Result<Vec<RangeInclusive<i64>>> {
    let (mut next, last) = span.into_inner();
    let mut gaps = Vec::new();
    // The cluster may be compacted further during a replay.
    while next <= last {
        let compacted = next..=last.min(cluster.first_available(next).await? - 1);
        if compacted.is_empty() {
            break;
        }
        if let Some(changelog) = changelog {
            for part in backup::available(changelog, &compacted) {
                gaps.push(next..=part.start() - 1);
                next = part.end() + 1;
                let print = |revision, commit| output.add(&revision, Some(&commit));
                backup::replay(changelog, part, &cluster.keys, print).await?;
            }
        }
        gaps.push(next..=*compacted.end());
        next = compacted.end() + 1;
    }
    gaps.retain(|gap| !gap.is_empty());

    let mut commits = changelog.map(Changelog::commits);
    // An old etcd is watched at all keys, and takes minutes for the values of a large deletion.
    let has_values_in_events = output.shows_values && cluster.completion == Completion::Progress;
    let mut feed = cluster.feed(next, has_values_in_events);
    loop {
        let mut revision = match feed.next(last).await {
            Ok(Some(revision)) => revision,
            Ok(None) => break,
            // A member limits the size of a revision's events, so the values are read apart.
            Err(error) if feed.has_former_values && is_refused_with(&error, "too large") => {
                feed = cluster.feed(next, false);
                continue;
            }
            Err(error) => return Err(error),
        };
        next = revision.number + 1;
        if output.shows_values {
            cluster.add_former_values(&mut revision).await?;
        }
        let commit = match &mut commits {
            Some(commits) => commits.get(revision.number.unsigned_abs()).await?,
            None => None,
        };
        output.add(&revision, commit.as_ref());
    }
    Ok(gaps)
}

struct Output {
    is_json: bool,
    is_terminal: bool,
    shows_values: bool,
    /// Whether the lines have the columns for the time and the user.
    shows_commits: bool,
    /// Whole lines that were not written yet.
    text: String,
}

/// A line of `-w json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RevisionJson<'a> {
    revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_is_exact: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_lease: Option<i64>,
    changes: Vec<ChangeJson>,
}

/// A change in `-w json`. As in the other commands, keys and values are in base64.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ChangeJson {
    r#type: &'static str,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_value: Option<String>,
}

impl Output {
    fn add(&mut self, revision: &Revision, commit: Option<&Commit>) {
        if self.is_json {
            self.add_json(revision, commit);
        } else {
            self.add_text(revision, commit);
        }
        if self.is_terminal || self.text.len() >= OUTPUT_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if let Some(lines) = self.text.strip_suffix('\n') {
            print::say(lines);
        }
        self.text.clear();
    }

    fn add_json(&mut self, revision: &Revision, commit: Option<&Commit>) {
        let value = |content: &Option<Content>| {
            let content = content.as_ref().filter(|_| self.shows_values)?;
            Some(STANDARD.encode(&content.value))
        };
        let change = |change: &Change| ChangeJson {
            r#type: change.kind.name(),
            key: STANDARD.encode(&change.key),
            value: value(&change.after),
            prev_value: value(&change.before),
        };
        let line = RevisionJson {
            revision: revision.number,
            time: commit.map(|commit| commit.time.to_string()),
            time_is_exact: commit.map(|commit| commit.is_time_exact),
            user: commit.and_then(|commit| commit.user.as_deref()),
            ended_lease: commit.and_then(|commit| commit.ended_lease),
            changes: revision.changes.iter().map(change).collect(),
        };
        self.text += &serde_json::to_string(&line).expect("strings and numbers");
        self.text.push('\n');
    }

    fn add_text(&mut self, revision: &Revision, commit: Option<&Commit>) {
        let mut start = format!("{}  ", revision.number);
        if self.shows_commits {
            start += &time_and_user(commit);
        }
        let end = match commit.and_then(|commit| commit.ended_lease) {
            Some(lease) => format!(" (lease {lease:x} ended)\n"),
            None => "\n".to_owned(),
        };
        if revision.changes.len() > LISTED_CHANGES && !self.shows_values {
            self.text.extend([&start, &summary(&revision.changes), &end].map(String::as_str));
            return;
        }
        for change in &revision.changes {
            self.text.extend([&start, change.kind.name(), " ", &print::prefix(&change.key)]);
            if self.shows_values {
                self.text += &values(change);
            }
            self.text += &end;
        }
    }
}

/// The two columns that a backup adds. A dash stands for what is unknown.
fn time_and_user(commit: Option<&Commit>) -> String {
    let Some(commit) = commit else { return "-  -  ".to_owned() };
    let bound = if commit.is_time_exact { "" } else { "<=" };
    let user = match commit.user.as_deref() {
        None => "-".to_owned(),
        Some(name) if name.chars().all(|c| c.is_alphanumeric() || "-_.@:".contains(c)) => {
            name.to_owned()
        }
        Some(name) => response::quoted(name.as_bytes()),
    };
    format!("{bound}{}  {user}  ", commit.time)
}

/// The counts of a large revision, and the prefix that all its keys share.
fn summary(changes: &[Change]) -> String {
    let mut counts = Vec::new();
    for kind in ChangeKind::ALL {
        let count = changes.iter().filter(|change| change.kind == kind).count();
        if count > 0 {
            counts.push(format!("{} {}", kind.name(), count_keys(count)));
        }
    }
    let mut shared = &changes[0].key[..];
    for change in changes {
        shared = &shared[..shared.iter().zip(&change.key).take_while(|(a, b)| a == b).count()];
    }
    if shared.is_empty() {
        return counts.join(", ");
    }
    format!("{} with the prefix {}", counts.join(", "), print::prefix(shared))
}

fn values(change: &Change) -> String {
    let show = |content: &Content| {
        if Style::get().hex {
            response::hexadecimal(&content.value)
        } else {
            response::quoted(&content.value)
        }
    };
    match (change.before.as_ref().map(show), change.after.as_ref().map(show)) {
        (Some(before), Some(after)) => format!(" = {after}, was {before}"),
        (Some(before), None) => format!(", was {before}"),
        (None, Some(after)) => format!(" = {after}"),
        (None, None) => String::new(),
    }
}
