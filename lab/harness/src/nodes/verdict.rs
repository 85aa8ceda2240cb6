//! Concludes a run: the verdict on a node that misbehaved or on the history, and the figures.

use std::time::Duration;

use serde_json::{Map, json};

use super::history::Tally;
use super::node::{Node, Stage};
use super::output::LOG_BYTES_MAX;
use super::run::{Run, Step, Stop};
use crate::events::excerpt;
use crate::outcome::{Figure, Outcome, Validity, Verdict, counted};

/// From this many messages or log lines a second, on average, a node gets a warning for flooding.
const FLOOD_RATE: f64 = 10_000.0;

/// So many compare-and-sets cannot all find another value.
const CONCLUSIVE_MISMATCHES: u64 = 100;

impl Node {
    /// "; its last line: ...", if it has printed one.
    pub(super) fn last_message(&self) -> String {
        match self.last_line.trim_ascii() {
            [] => String::new(),
            line => format!("; its last line: {}", excerpt(&String::from_utf8_lossy(line))),
        }
    }

    pub(super) fn unanswered_request(&self) -> String {
        let (since, request) = self.unanswered.clone().unwrap_or_default();
        format!("has answered no request since this one at {:.2} s: {request}", since.as_secs_f64())
    }
}

impl Run<'_> {
    /// Ends the run because of a node. `what` continues a sentence that starts with its name.
    pub(super) fn misbehaved(&self, node: usize, class: &'static str, what: &str) -> Stop {
        let verdict = Verdict::new(Validity::Invalid(class), format!("{} {what}", self.nodes[node].name));
        Stop::Misbehaved(node, Verdict { at: Some(self.now()), ..verdict })
    }

    pub(super) fn crashed(&self, node: usize, how: &str) -> Stop {
        let when = if self.nodes[node].stage == Stage::Starting { " before it answered init" } else { "" };
        let output = match self.nodes[node].partial_line() {
            [] => String::new(),
            partial => format!("; its last output: {}", excerpt(&String::from_utf8_lossy(partial))),
        };
        self.misbehaved(node, "crash", &format!("crashed: it {how}{when}{output}"))
    }

    pub(super) fn hangs(&self, number: usize) -> Stop {
        let node = &self.nodes[number];
        let what = match (node.stage, &node.unanswered) {
            (Stage::Starting | Stage::Initialized, Some((_, request))) => {
                format!(
                    "did not answer within {} s (--init-timeout): {request}",
                    self.program.init_timeout.as_secs_f64()
                )
            }
            _ => node.unanswered_request(),
        };
        let hint = match (node.partial_line(), &node.strays.1) {
            ([], _) if node.sent == 0 => {
                "; it has printed nothing (flush standard output after each message)".to_owned()
            }
            _ if node.sent > 0
                && self.now() < node.last_output + Duration::from_secs(1)
                && node.strays.1.is_empty() =>
            {
                format!(
                    "; it keeps printing, {} so far{}",
                    counted(node.sent, "message"),
                    node.last_message()
                )
            }
            ([], stray) if stray.is_empty() => String::new(),
            ([], stray) => {
                format!("; this reply of it matches no request (check \"dest\" and \"in_reply_to\"): {stray}")
            }
            (partial, _) => {
                format!("; its output lacks a newline: {}", excerpt(&String::from_utf8_lossy(partial)))
            }
        };
        self.misbehaved(number, "hang", &format!("hangs: it {what}{hint}"))
    }

    /// Stops the nodes and judges the run.
    pub(super) fn conclude(mut self, ending: Step<Option<String>>) -> anyhow::Result<Outcome> {
        let end = self.now();
        (0..self.nodes.len()).try_for_each(|node| self.stop_node(node))?;
        self.history.flush()?;
        let verdict = match ending {
            Ok(incomplete) => self.judge(incomplete)?,
            Err(Stop::Error(error)) => return Err(error),
            Err(Stop::Misbehaved(node, verdict)) if self.servers.is_empty() => {
                Verdict { evidence: self.nodes[node].log.quote(), ..verdict }
            }
            Err(Stop::Misbehaved(node, verdict)) => {
                anyhow::bail!("the client of {}\n{}", verdict.sentence, self.nodes[node].log.quote())
            }
        };
        if self.program.discards_valid_data && verdict.validity == Validity::Valid {
            self.nodes.iter().for_each(|node| _ = std::fs::remove_dir_all(&node.directory));
        }
        let (seconds, limit) = (end.as_secs_f64().max(1.0), FLOOD_RATE.max(10.0 * self.program.rate));
        for node in &self.nodes {
            let (name, rate) = (&node.name, node.sent as f64 / seconds);
            if rate > limit {
                let (sent, last) = (node.sent, node.last_message());
                self.warnings.push(format!(
                    "{name} floods the network with {sent} messages, {rate:.0} a second{last}"
                ));
            }
            if node.log.bytes > LOG_BYTES_MAX || node.log.lines as f64 / seconds > limit {
                // The very last line may be incomplete.
                let line = node.log.tail.iter().rev().nth(1).map_or("", String::as_str);
                let (lines, size, kept) =
                    (counted(node.log.lines, "line"), node.log.bytes >> 20, LOG_BYTES_MAX >> 20);
                self.warnings.push(format!("{name} floods its standard error with {lines}, {size} MiB (the log keeps up to {kept}): {line}"));
            }
        }
        self.warnings.extend(self.workload.warning());
        self.warnings.extend(self.disk_warning().filter(|warning| *warning != verdict.sentence));
        let hidden = self.server_failure.take().filter(|failure| failure.sentence != verdict.sentence);
        self.warnings.extend(hidden.map(|failure| failure.sentence));
        for (name, server) in self.program.nodes.iter().zip(&self.servers) {
            if let (count @ 1.., last) = &server.client_exits {
                self.warnings.push(format!(
                    "the client of {name} exited {} and was restarted: {last}",
                    counted(*count, "time")
                ));
            }
        }
        for (row, node) in self.nodes.iter().enumerate() {
            node.down_since.into_iter().for_each(|since| self.events.down(row, since, end));
        }
        let unit = if self.servers.is_empty() { "message" } else { "packet" };
        let (faults, figures) = (self.nemesis.reports(end, unit), self.figures(end.as_secs_f64()));
        Ok(Outcome { verdict, faults, figures, warnings: self.warnings, events: self.events })
    }

    fn judge(&self, incomplete: Option<String>) -> anyhow::Result<Verdict> {
        let (all, succeeded) = (self.history.operations, self.history.succeeded);
        if all == 0 {
            let idle = Verdict::new(Validity::Unknown, "no request was sent; raise --rate");
            return Ok(self.server_failure.clone().unwrap_or(idle));
        }
        let faults = &self.trial.schedule.0;
        let conditions = crate::workloads::Conditions {
            nodes_were_stopped: faults.iter().any(|fault| !fault.kind.is_of_network()),
            final_reads_are_complete: incomplete.is_none(),
        };
        let mut checked =
            self.program.workload.check(&self.history.path, &self.trial.directory, conditions)?;
        if checked.is_invalid() {
            return Ok(checked);
        }
        let share = format!("{succeeded} of {} succeeded", counted(all, "operation"));
        let outcomes = match self.history.tallies.values().map(|tally| tally.mismatched).sum() {
            0 => share.clone(),
            refused => format!(
                "{} of {} succeeded, and {} found another value",
                succeeded - refused,
                counted(all, "operation"),
                counted(refused, "compare-and-set")
            ),
        };
        let required =
            self.program.args.availability.filter(|required| (succeeded as f64) < required * all as f64);
        let unavailable = required.map(|required| {
            let errors = self.history.tallies.iter().filter(|(_, tally)| tally.failed + tally.unknown > 0);
            let evidence: Vec<String> =
                errors.map(|(kind, tally)| format!("{kind}: {}", tally.last_error)).collect();
            let sentence = format!(
                "not available enough: {share}, but --availability requires {} %",
                (required * 1e4).round() / 1e2
            );
            Verdict {
                evidence: evidence.join("\n"),
                ..Verdict::new(Validity::Invalid("availability"), sentence)
            }
        });
        let never = self.history.tallies.iter().filter_map(|(kind, tally)| self.never_succeeded(kind, tally));
        let incomplete = incomplete.map(|reason| Verdict::new(Validity::Unknown, reason));
        let mut objections: Vec<Verdict> = self
            .server_failure
            .clone()
            .into_iter()
            .chain(self.workload.objection())
            .chain(never)
            .chain(unavailable)
            .chain(incomplete)
            .chain(self.disk_objection())
            .collect();
        objections.sort_by_key(|verdict| !verdict.is_invalid());
        if checked.validity == Validity::Valid {
            checked.sentence = format!("{}; {outcomes}", checked.sentence);
        }
        Ok(objections.into_iter().next().unwrap_or(checked))
    }

    /// A program that refuses every request of a type has a consistent history, but has not passed the test.
    fn never_succeeded(&self, kind: &str, tally: &Tally) -> Option<Verdict> {
        if tally.ok > 0 {
            return None;
        }
        let is_conclusive = match tally.mismatched {
            // It may as well be the fault of the server's client.
            _ if !self.servers.is_empty() => false,
            0 => self.trial.schedule.0.is_empty(),
            mismatched => mismatched >= CONCLUSIVE_MISMATCHES,
        };
        let validity = if is_conclusive { Validity::Invalid("no success") } else { Validity::Unknown };
        let requests = counted(tally.total(), &format!("{kind} request"));
        Some(Verdict::new(validity, format!("none of {requests} succeeded; {}", tally.last_error)))
    }

    fn figures(&self, seconds: f64) -> Vec<Figure> {
        let (mut lines, mut by_type) = (Vec::new(), Map::new());
        for (kind, tally) in &self.history.tallies {
            let Tally { ok, unknown, latencies, .. } = tally;
            let failed = tally.failed + tally.mismatched;
            let latency =
                if latencies.is_empty() { String::new() } else { format!("; {}", latencies.text()) };
            lines.push(format!("{kind}: {ok} ok, {failed} failed, {unknown} unknown{latency}"));
            by_type.insert(
                (*kind).to_owned(),
                json!({"ok": ok, "failed": failed, "unknown": unknown, "latency_ms": latencies.json()}),
            );
        }
        let traffic = &self.network.traffic;
        let (servers, clients, operations) = (traffic.servers, traffic.clients, self.history.operations);
        let per_operation = (operations > 0).then(|| servers as f64 / operations as f64);
        let ratio = per_operation.map(|ratio| format!(" ({ratio:.2} per operation)")).unwrap_or_default();
        let rate = (traffic.delivered as f64 / seconds).round();
        let unit = if self.servers.is_empty() { "" } else { " packets" };
        let messages = Figure {
            name: "messages",
            lines: vec![format!(
                "{servers}{unit} between servers{ratio}, {clients} with clients; {rate} delivered a second"
            )],
            json: json!({"servers": servers, "per_operation": per_operation, "clients": clients, "delivered": traffic.delivered, "per_second": rate}),
        };
        [Figure { name: "requests", lines, json: by_type.into() }, messages]
            .into_iter()
            .chain(self.workload.figure())
            .chain(self.load_figure.clone())
            .collect()
    }
}
