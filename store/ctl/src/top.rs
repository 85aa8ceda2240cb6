//! The `top` command: a live view of members with roles, terms, indexes, rates, latencies, sync
//! times and watchers.
//!
//! Most data comes from the status call, the member list and the metrics page under etcd's names,
//! so the command works with etcd, too. Only Synod reports its clients, protocol and release. Rates
//! are differences between two polls. Read latency is measured here: each poll reads a key as a
//! client would.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use synod_api::etcdserverpb as pb;
use tokio::sync::{mpsc, watch};

use super::address::Endpoint;
use super::connection::Connection;
use super::poll::{self, PollResult, poll_all};
use super::print;
use super::screen::{self, Cells, HEAD, ROLE, ScreenContent};
use super::signals::{StopSignals, ended_by};
use super::style::Format;
use crate::{busiest, software};

/// The number of polls kept for a graph, which shows one poll per terminal column.
const POLLS_KEPT: usize = 500;

/// `synod top`
#[derive(Args)]
pub struct Top {
    /// Polling interval, in seconds
    #[arg(long, default_value_t = 1.0, value_parser = super::target::seconds, allow_negative_numbers = true)]
    every: f64,
    /// Poll twice, print a table, and exit
    #[arg(long)]
    once: bool,
}

pub(super) async fn run(connection: &Connection, top: &Top) -> Result<ExitCode> {
    if !(0.1..=3600.0).contains(&top.every) {
        bail!("--every={}: expected 0.1 to 3600 seconds", top.every);
    }
    let every = Duration::from_secs_f64(top.every);
    if top.once {
        let mut cluster = Cluster::default();
        cluster.poll(connection).await;
        tokio::time::sleep(every).await;
        let content = cluster.poll(connection).await;
        let silent = content.rows.iter().any(|row| row[ROLE] == "silent");
        write(connection, content);
        return Ok(if silent { ExitCode::FAILURE } else { ExitCode::SUCCESS });
    }
    if !std::io::stdout().is_terminal() {
        bail!("standard output is not a terminal; --once prints one table");
    }
    if std::env::var_os("TERM").is_none_or(|name| name == "dumb") {
        bail!(
            "this terminal does not support full-screen output (see TERM); --once prints one table"
        );
    }
    let mut signals = StopSignals::new()?;
    let mut terminal = ratatui::try_init().context("the terminal cannot be used")?;
    let outcome = show(connection, every, &mut terminal, &mut signals).await;
    ratatui::restore();
    outcome
}

/// Prints the tables, or a JSON object for each member.
fn write(connection: &Connection, content: ScreenContent) {
    let head = HEAD.map(|(name, _)| name);
    let client_head = busiest::COLUMNS.map(|(name, _)| name);
    let watch_head = busiest::WATCH_COLUMNS.map(|(name, _)| name);
    if connection.format != Format::Json {
        print::table(&head, content.rows.into_iter().map(Vec::from).collect());
        let summary = software::summary(content.software.iter().flatten());
        if !summary.is_empty() {
            print::say(&format!("Protocol {summary}"));
        }
        if !content.clients.is_empty() {
            print::say("Busiest clients:");
            print::table(&client_head, content.clients.into_iter().map(Vec::from).collect());
        } else {
            eprintln!(
                "No clients are listed: only Synod lists them, and with authentication only for root."
            );
        }
        if !content.watches.is_empty() {
            print::say("Most watches:");
            print::table(&watch_head, content.watches.into_iter().map(Vec::from).collect());
        }
        return;
    }
    let object = |head: &[&str], cells: &[String]| {
        serde_json::Value::from_iter(head.iter().copied().zip(cells.iter().cloned()))
    };
    for (place, row) in content.rows.iter().enumerate() {
        let clients = content.clients.iter().filter(|client| client[busiest::MEMBER] == row[0]);
        let mut member = object(&head, row);
        member["clients"] = clients.map(|client| object(&client_head, client)).collect();
        let holders = content.watches.iter().filter(|holder| holder[busiest::MEMBER] == row[0]);
        member["watch_holders"] = holders.map(|holder| object(&watch_head, holder)).collect();
        if let Some(Some(software)) = content.software.get(place) {
            member["protocol"] = software.protocol.as_str().into();
            member["release"] = software.release.as_str().into();
        }
        print::say(&member.to_string());
    }
}

/// Polls and draws until a key or a signal ends it. Keys work while members do not respond.
async fn show(
    connection: &Connection,
    every: Duration,
    terminal: &mut DefaultTerminal,
    signals: &mut StopSignals,
) -> Result<ExitCode> {
    let (sender, mut contents) = watch::channel(ScreenContent::default());
    let mut polling = pin!(async {
        let mut cluster = Cluster::default();
        loop {
            sender.send_replace(cluster.poll(connection).await);
            tokio::time::sleep(every).await;
        }
    });
    let (sender, mut events) = mpsc::channel(16);
    // The thread waits for keys until the program ends.
    std::thread::spawn(move || {
        while let Ok(event) = event::read() {
            if sender.blocking_send(event).is_err() {
                break;
            }
        }
    });
    let mut first = 0;
    loop {
        let content = contents.borrow_and_update().clone();
        let shown = screen::members_shown(terminal.size()?.height);
        first = first.min(content.rows.len().saturating_sub(shown));
        terminal.draw(|frame| screen::draw(frame, &content, first))?;
        tokio::select! {
            () = &mut polling => {}
            changed = contents.changed() => changed?,
            event = events.recv() => match event {
                // Any event but a quit key leads to a redraw, which also handles a resized
                // terminal.
                Some(event) if !is_end(&event) => first = scrolled(&event, first, shown),
                _ => return Ok(ExitCode::SUCCESS),
            },
            signal = signals.recv() => return Ok(ended_by(signal.as_raw())),
        }
    }
}

/// Whether the user has pressed a key that quits.
fn is_end(event: &Event) -> bool {
    let Event::Key(key) = event else { return false };
    let is_ctrl_c = key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
    is_ctrl_c || matches!(key.code, KeyCode::Char('q') | KeyCode::Esc)
}

/// The first member to show after a key.
fn scrolled(event: &Event, first: usize, shown: usize) -> usize {
    let Event::Key(key) = event else { return first };
    match key.code {
        KeyCode::Down => first + 1,
        KeyCode::Up => first.saturating_sub(1),
        KeyCode::PageDown => first + shown,
        KeyCode::PageUp => first.saturating_sub(shown),
        _ => first,
    }
}

/// The state kept between polls.
#[derive(Default)]
struct Cluster {
    members: Vec<pb::Member>,
    /// The member ids by endpoint.
    ids: BTreeMap<Endpoint, u64>,
    /// The results of the previous poll, from which rates are computed.
    polls: BTreeMap<Endpoint, PollResult>,
    /// Each endpoint's calls per second at the recent polls, oldest first.
    calls: BTreeMap<Endpoint, Vec<u64>>,
}

impl Cluster {
    /// Polls the endpoints of `--endpoints`, and then the members that those endpoints do not
    /// cover.
    async fn poll(&mut self, connection: &Connection) -> ScreenContent {
        let mut all = connection.endpoints.clone();
        let limit = poll::limit(connection, &self.polls);
        let mut polls = poll_all(connection, &all, limit).await;
        self.learn(&polls);
        let others = self
            .members
            .iter()
            .filter(|member| !all.iter().any(|at| self.id(at) == Some(member.id)));
        let endpoint_of = |member| Endpoint::of_member(member, connection.has_tls());
        let others: Vec<Endpoint> =
            others.filter_map(endpoint_of).filter(|at| !all.contains(at)).collect();
        polls.append(&mut poll_all(connection, &others, limit).await);
        all.extend(others);
        self.learn(&polls);
        for at in &all {
            let rate = polls
                .get(at)
                .and_then(|poll| rate(self.polls.get(at), poll, "grpc_server_handled_total"));
            let calls = self.calls.entry(at.clone()).or_default();
            calls.push(rate.map_or(0, |rate| rate.round() as u64));
            calls.drain(..calls.len().saturating_sub(POLLS_KEPT));
        }
        let calls = all.iter().map(|at| self.calls[at].clone()).collect();
        let rows = all.iter().map(|at| self.row(at, self.polls.get(at), polls.get(at)));
        // Members that never started are shown too, because they can already count for the
        // majority.
        let unstarted =
            self.members.iter().filter(|member| member.client_urls.is_empty()).map(unstarted);
        let rows: Vec<Cells> = rows.chain(unstarted).collect();
        let reports =
            all.iter().zip(&rows).filter_map(|(at, row)| Some((&*row[0], &polls.get(at)?.clients)));
        let clients = busiest::rows(reports.clone());
        let watches = busiest::watch_rows(reports);
        let errors: Vec<&str> =
            polls.values().flat_map(|poll| &poll.status.errors).map(String::as_str).collect();
        let errors = errors.join("; ");
        let software = all.iter().map(|at| polls.get(at)?.software.clone()).collect();
        self.polls = polls;
        ScreenContent { rows, calls, clients, watches, errors, software }
    }

    /// Remembers IDs and the member list, so that a member that stops responding keeps its name.
    fn learn(&mut self, polls: &BTreeMap<Endpoint, PollResult>) {
        self.ids.extend(polls.iter().map(|(endpoint, poll)| (endpoint.clone(), poll.id())));
        if let Some(poll) = polls.values().find(|poll| !poll.members.is_empty()) {
            self.members.clone_from(&poll.members);
        }
    }

    /// The id of the member at an endpoint: the one that responded there, or the one that lists it
    /// as its client URL.
    fn id(&self, endpoint: &Endpoint) -> Option<u64> {
        if let Some(id) = self.ids.get(endpoint) {
            return Some(*id);
        }
        let is_endpoint = |url: &String| Endpoint::parse(url).is_ok_and(|url| url == *endpoint);
        let member =
            self.members.iter().find(|member| member.client_urls.iter().any(is_endpoint))?;
        Some(member.id)
    }

    /// Builds an endpoint's row from its previous and current polls. A poll without a response is
    /// `None`.
    fn row(
        &self,
        endpoint: &Endpoint,
        before: Option<&PollResult>,
        now: Option<&PollResult>,
    ) -> Cells {
        let nothing = || "-".to_owned();
        let id = self.id(endpoint);
        let member = self.members.iter().find(|member| Some(member.id) == id);
        let name = member.map(|member| member.name.clone()).filter(|name| !name.is_empty());
        let name = name.unwrap_or_else(|| endpoint.to_string());
        let mut row = std::array::from_fn(|_| nothing());
        row[0] = name;
        row[1] = endpoint.to_string();
        row[2] = id.map_or_else(nothing, print::hex);
        let Some(poll) = now else {
            row[ROLE] = "silent".to_owned();
            return row;
        };
        let gained = |name: &str| gained(before, poll, name);
        let rate = |name: &str| rate(before, poll, name);
        let whole =
            |figure: Option<f64>| figure.map_or_else(nothing, |figure| format!("{figure:.0}"));
        let millis =
            |seconds: Option<f64>| seconds.map_or_else(nothing, |s| format!("{:.2} ms", s * 1e3));
        let is_miner = poll.figures.get("synod_is_miner").is_some_and(|gauge| *gauge > 0.0);
        let role = if poll.status.is_learner {
            "learns"
        } else if is_miner {
            "mines"
        } else if poll.status.leader == poll.id() {
            "leads"
        } else if poll.status.leader == 0 {
            "alone"
        } else {
            "follows"
        };
        let sync =
            gained("etcd_disk_wal_fsync_duration_seconds_count").filter(|syncs| *syncs > 0.0);
        let sync = sync
            .and_then(|syncs| Some(gained("etcd_disk_wal_fsync_duration_seconds_sum")? / syncs));
        let cells = [
            role.to_owned(),
            poll.status.raft_term.to_string(),
            poll.status.raft_index.to_string(),
            poll.status.raft_applied_index.to_string(),
            whole(rate("grpc_server_handled_total")),
            whole(rate("etcd_server_proposals_committed_total")),
            millis(poll.read.map(|read| read.as_secs_f64())),
            millis(sync),
            rate("etcd_network_peer_sent_bytes_total")
                .map_or_else(nothing, |rate| print::size(rate as i64)),
            whole(poll.figures.get("etcd_debugging_mvcc_watcher_total").copied()),
            print::size(poll.status.db_size),
            whole(poll.figures.get("etcd_debugging_mvcc_keys_total").copied()),
            poll.figures
                .get("process_resident_memory_bytes")
                .map_or_else(nothing, |bytes| print::size(*bytes as i64)),
            rate("process_cpu_seconds_total")
                .map_or_else(nothing, |share| format!("{:.1} %", share * 100.0)),
        ];
        row[ROLE..].clone_from_slice(&cells);
        row
    }
}

/// By how much a metric has grown since the previous poll; `None` without a previous poll, or if
/// the metric is missing. A counter that has fallen, as after a restart, gives 0.
fn gained(before: Option<&PollResult>, now: &PollResult, name: &str) -> Option<f64> {
    Some((now.figures.get(name)? - before?.figures.get(name)?).max(0.0))
}

/// Returns a metric's growth per second since the last poll.
fn rate(before: Option<&PollResult>, now: &PollResult, name: &str) -> Option<f64> {
    Some(gained(before, now, name)? / now.at.duration_since(before?.at).as_secs_f64())
}

/// The row of a member that was added but never started: only its peer URL is known.
fn unstarted(member: &pb::Member) -> Cells {
    let mut row = std::array::from_fn(|_| "-".to_owned());
    row[0] = member.peer_urls.join(",");
    row[2] = print::hex(member.id);
    row[ROLE] = "unstarted".to_owned();
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member that does not respond has a row that says so.
    #[test]
    fn unreachable_members_have_a_row() {
        let endpoint = Endpoint::parse("127.0.0.1:1").unwrap();
        let row = Cluster::default().row(&endpoint, None, None);
        assert_eq!((row[0].as_str(), row[ROLE].as_str()), ("127.0.0.1:1", "silent"));
    }
}
