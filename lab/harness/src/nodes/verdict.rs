//! Concludes a run: the verdict on a node that misbehaved or on the history, and the figures.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::{Map, json};

use super::history::Tally;
use super::node::{NodeProcess, Stage};
use super::output::LOG_BYTES_MAX;
use super::run::{ProgramRun, Step, Stop};
use crate::coverage::{self, Failover};
use crate::events::excerpt;
use crate::outcome::{Figure, Outcome, TrialVerdict, Validity, counted};
use crate::workloads::Audit;

/// From this many messages or log lines a second, on average, a node gets a warning for flooding.
const FLOOD_RATE: f64 = 10_000.0;

/// So many compare-and-sets cannot all find another value.
const CONCLUSIVE_MISMATCHES: u64 = 100;

impl NodeProcess {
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

impl ProgramRun<'_> {
    /// Ends the run because of a node or a client process. `what` continues a sentence that starts
    /// with the node's name.
    pub(super) fn misbehaved(&self, endpoint: usize, class: &'static str, what: &str) -> Stop {
        let verdict = TrialVerdict::new(
            Validity::Invalid(class),
            format!("{} {what}", self.endpoint(endpoint).name),
        );
        Stop::Misbehaved(endpoint, TrialVerdict { at: Some(self.now()), ..verdict })
    }

    pub(super) fn crashed(&self, node: usize, how: &str) -> Stop {
        let when =
            if self.nodes[node].stage == Stage::Starting { " before it answered init" } else { "" };
        let output = match self.nodes[node].partial_line() {
            [] => String::new(),
            partial => format!("; its last output: {}", excerpt(&String::from_utf8_lossy(partial))),
        };
        self.misbehaved(node, "crash", &format!("crashed: it {how}{when}{output}"))
    }

    /// Ends the run because a node does not answer, with a hint at the most likely mistake.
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
        let hint = match (node.partial_line(), &node.last_stray) {
            ([], _) if node.sent == 0 => {
                "; it has printed nothing (flush standard output after each message)".to_owned()
            }
            _ if node.sent > 0
                && self.now() < node.last_output + Duration::from_secs(1)
                && node.last_stray.is_empty() =>
            {
                format!(
                    "; it keeps printing, {} so far{}",
                    counted(node.sent, "message"),
                    node.last_message()
                )
            }
            ([], stray) if stray.is_empty() => String::new(),
            ([], stray) => {
                format!(
                    "; this reply of it matches no request (check \"dest\" and \"in_reply_to\"): {stray}"
                )
            }
            (partial, _) => {
                format!(
                    "; its output lacks a newline: {}",
                    excerpt(&String::from_utf8_lossy(partial))
                )
            }
        };
        self.misbehaved(number, "hang", &format!("hangs: it {what}{hint}"))
    }

    /// Stops the nodes and judges the run.
    pub(super) fn conclude(mut self, ending: Step<Option<String>>) -> anyhow::Result<Outcome> {
        let end = self.now();
        (0..self.nodes.len()).try_for_each(|node| self.stop_node(node))?;
        self.history.flush()?;
        let audit = self.audit();
        let mut verdict = match ending {
            Ok(incomplete) => self.judge(incomplete, &audit)?,
            Err(Stop::Error(error)) => return Err(error),
            Err(Stop::Misbehaved(node, verdict)) if self.servers.is_empty() => {
                TrialVerdict { evidence: self.nodes[node].log.quote(), ..verdict }
            }
            // With `--server` it is the client that has misbehaved, which says nothing about the
            // server.
            Err(Stop::Misbehaved(endpoint, verdict)) => {
                anyhow::bail!(
                    "the client of {}\n{}",
                    verdict.sentence,
                    self.endpoint(endpoint).log.quote()
                )
            }
        };
        if self.program.discards_valid_data && verdict.validity == Validity::Valid {
            self.nodes.iter().for_each(|node| _ = std::fs::remove_dir_all(&node.directory));
        }
        self.collect_warnings(end);
        // A reason that the verdict gives is not repeated, and neither is any other warning.
        self.warnings.retain(|warning| !verdict.sentence.contains(warning));
        let mut seen = HashSet::new();
        self.warnings.retain(|warning| seen.insert(warning.clone()));

        for (row, node) in self.nodes.iter().enumerate() {
            if let Some(since) = node.down_since {
                self.events.down(row, since, end);
            }
        }
        let unit = if self.servers.is_empty() { "message" } else { "packet" };
        let mut faults = self.nemesis.reports(end, unit);
        // Maelstrom's other workloads are mostly solved without a leader.
        let may_have_leader =
            !self.servers.is_empty() || self.program.workload.is_linearizable_register();
        let failover = if may_have_leader { Failover::Possible } else { Failover::NotExpected };
        coverage::assess(&mut faults, &self.events, self.nodes.len(), failover);
        if !self.servers.is_empty() && !verdict.is_invalid() {
            self.warnings.extend(coverage::warnings(&faults));
        }
        let mut figures = self.figures(end.as_secs_f64());
        if let Some(writes) = self.writes_figure(&audit) {
            if verdict.validity == Validity::Valid && !self.servers.is_empty() {
                verdict.sentence += &format!("; {}", writes.lines[0]);
            }
            figures.push(writes);
        }
        if let Some(exercise) = self.exercise_figure(&faults) {
            if verdict.validity == Validity::Valid {
                verdict.sentence += &format!("; {}", exercise.lines.join(", "));
            }
            figures.push(exercise);
        }
        Ok(Outcome { verdict, faults, figures, warnings: self.warnings, events: self.events })
    }

    /// Adds the warnings that can be given only once the run has ended, at `end`.
    fn collect_warnings(&mut self, end: Duration) {
        let seconds = end.as_secs_f64().max(1.0);
        let limit = FLOOD_RATE.max(10.0 * self.program.rate);
        for node in &self.nodes {
            let name = &node.name;
            let rate = node.sent as f64 / seconds;
            if rate > limit {
                let sent = node.sent;
                let last = node.last_message();
                self.warnings.push(format!(
                    "{name} floods the network with {sent} messages, {rate:.0} a second{last}"
                ));
            }
            if node.log.bytes > LOG_BYTES_MAX || node.log.lines as f64 / seconds > limit {
                // The very last line may be incomplete.
                let line = node.log.tail.iter().rev().nth(1).map_or("", String::as_str);
                let lines = counted(node.log.lines, "line");
                let size = node.log.bytes >> 20;
                let kept = LOG_BYTES_MAX >> 20;
                self.warnings.push(format!("{name} floods its standard error with {lines}, {size} MiB (the log keeps up to {kept}): {line}"));
            }
        }
        self.warnings.extend(self.workload.warning());
        self.warnings.extend(coverage::few_successes(&self.events));
        self.warnings.extend(self.disk_warnings());
        self.warnings.extend(self.overlap_warning());
        self.warnings.extend(self.durability_warning());
        self.warnings.extend(self.nemesis.misses.iter().map(|(_, reason)| reason.clone()));
        for (name, server) in self.program.nodes.iter().zip(&self.servers) {
            if let (count @ 1.., last) = &server.client_exits {
                self.warnings.push(format!(
                    "the client of {name} exited {} and was restarted: {last}",
                    counted(*count, "time")
                ));
            }
        }
    }

    /// Returns the first of the worst findings. The other findings that speak against the run
    /// become warnings.
    fn judge(&mut self, incomplete: Option<String>, audit: &Audit) -> anyhow::Result<TrialVerdict> {
        let mut findings: Vec<TrialVerdict> =
            self.server_failures.iter().map(|(_, failure)| failure.clone()).collect();
        if self.history.operations == 0 {
            if findings.is_empty() {
                findings.push(TrialVerdict::new(
                    Validity::Unknown,
                    "no request was sent; raise --rate",
                ));
            }
        } else {
            let mut checked = self.check_history(incomplete.is_none())?;
            if incomplete.is_none() && !checked.is_invalid() {
                checked = self.durability_objection(audit).unwrap_or(checked);
            }
            if let Some(losses) = self.describe_losses(audit) {
                checked.sentence += &format!("; {losses}");
            }
            findings.extend(self.objections(incomplete));
            if checked.is_invalid() {
                findings.insert(0, checked);
            } else {
                // A run that has found a violation has exercised enough.
                findings.extend(self.exercise_objections());
                findings.push(checked);
            }
        }
        findings.sort_by_key(|finding| !finding.is_invalid());
        let verdict = findings.remove(0);
        let hidden = findings.into_iter().filter(|finding| finding.validity != Validity::Valid);
        self.warnings.extend(hidden.map(|finding| finding.sentence));
        Ok(verdict)
    }

    /// Runs the workload's checker. A violation becomes "unknown" if a replica was still catching
    /// up, because the data that seems lost may only be late.
    fn check_history(&self, final_reads_are_complete: bool) -> anyhow::Result<TrialVerdict> {
        let all = self.history.operations;
        let succeeded = self.history.succeeded;
        let faults = &self.trial.schedule.0;
        let conditions = crate::workloads::Conditions {
            nodes_were_stopped: faults.iter().any(|fault| !fault.kind.is_of_network()),
            final_reads_are_complete,
        };
        let mut checked =
            self.program.workload.check(&self.history.path, &self.trial.directory, conditions)?;
        if checked.is_invalid() {
            if let Some(holders) = self.workload.locate_missing(&self.program.nodes) {
                checked.sentence += &format!("; {holders}");
            }
            if let Some(node) = self.catching_up {
                let name = &self.nodes[node].name;
                let sentence = format!(
                    "{name} was still catching up when the final reads began; raise --convergence-time"
                );
                return Ok(TrialVerdict {
                    evidence: checked.sentence,
                    ..TrialVerdict::new(Validity::Unknown, sentence)
                });
            }
        }
        let outcomes = match self.history.tallies.values().map(|tally| tally.mismatched).sum() {
            0 => self.share_of_successes(),
            refused => format!(
                "{} of {} succeeded, and {} found another value",
                succeeded - refused,
                counted(all, "operation"),
                counted(refused, "compare-and-set")
            ),
        };
        if checked.validity == Validity::Valid {
            checked.sentence = format!("{}; {outcomes}", checked.sentence);
        }
        Ok(checked)
    }

    fn share_of_successes(&self) -> String {
        format!(
            "{} of {} succeeded",
            self.history.succeeded,
            counted(self.history.operations, "operation")
        )
    }

    /// What speaks against the run besides its history and the failures of its servers.
    fn objections(&self, incomplete: Option<String>) -> Vec<TrialVerdict> {
        let all = self.history.operations;
        let succeeded = self.history.succeeded;
        let share = self.share_of_successes();
        let required = self
            .program
            .args
            .availability
            .filter(|required| (succeeded as f64) < required * all as f64);
        let unavailable = required.map(|required| {
            let errors =
                self.history.tallies.iter().filter(|(_, tally)| tally.failed + tally.unknown > 0);
            let evidence: Vec<String> =
                errors.map(|(kind, tally)| format!("{kind}: {}", tally.last_error)).collect();
            let sentence = format!(
                "not available enough: {share}, but --availability requires {} %",
                (required * 1e4).round() / 1e2
            );
            TrialVerdict {
                evidence: evidence.join("\n"),
                ..TrialVerdict::new(Validity::Invalid("availability"), sentence)
            }
        });
        let never = self
            .history
            .tallies
            .iter()
            .filter_map(|(kind, tally)| self.never_succeeded(kind, tally));
        let incomplete = incomplete.map(|reason| TrialVerdict::new(Validity::Unknown, reason));
        let failed_undos = self
            .nemesis
            .failed_undos
            .iter()
            .map(|reason| TrialVerdict::new(Validity::Unknown, reason));
        let objections = self.workload.objection().into_iter().chain(failed_undos);
        objections.chain(never).chain(unavailable).chain(incomplete).collect()
    }

    /// Why a run without a violation has not tested what it was meant to test.
    fn exercise_objections(&self) -> Vec<TrialVerdict> {
        let mut objections: Vec<TrialVerdict> = self.disk_objection().into_iter().collect();
        let mut reported = Vec::new();
        for (kind, reason) in &self.nemesis.misses {
            let mut faults = self.nemesis.started.iter().filter(|fault| fault.kind == *kind);
            if faults.all(|fault| fault.report.effect.is_none()) && !reported.contains(kind) {
                reported.push(*kind);
                let sentence = format!("no {} fault took effect: {reason}", kind.name());
                objections.push(TrialVerdict::new(Validity::Unknown, sentence));
            }
        }
        objections.extend(self.overlap_objection());
        let faults = self.nemesis.reports(self.now(), "packet");
        let has_missed = !faults.is_empty() && faults.iter().all(|fault| fault.effect.is_none());
        if has_missed && objections.is_empty() && !self.servers.is_empty() {
            let sentence = "no fault had any effect; network faults need several nodes that talk to each other, so raise \
                            --node-count, --rate or --time-limit, or choose another --nemesis";
            objections.push(TrialVerdict::new(Validity::Unknown, sentence));
        }
        objections
    }

    /// A program that refuses every request of a type has a consistent history, but has not passed
    /// the test.
    fn never_succeeded(&self, kind: &str, tally: &Tally) -> Option<TrialVerdict> {
        if tally.ok > 0 {
            return None;
        }
        let is_conclusive = match tally.mismatched {
            // It may as well be the fault of the server's client.
            _ if !self.servers.is_empty() => false,
            0 => self.trial.schedule.0.is_empty(),
            mismatched => mismatched >= CONCLUSIVE_MISMATCHES,
        };
        let validity =
            if is_conclusive { Validity::Invalid("no success") } else { Validity::Unknown };
        let requests = counted(tally.total(), &format!("{kind} request"));
        Some(TrialVerdict::new(
            validity,
            format!("none of {requests} succeeded; {}", tally.last_error),
        ))
    }

    fn figures(&self, seconds: f64) -> Vec<Figure> {
        let mut lines = Vec::new();
        let mut by_type = Map::new();
        for (kind, tally) in &self.history.tallies {
            let Tally { ok, unknown, latencies, .. } = tally;
            let failed = tally.failed + tally.mismatched;
            let latency = if latencies.is_empty() {
                String::new()
            } else {
                format!("; {}", latencies.text())
            };
            lines.push(format!("{kind}: {ok} ok, {failed} failed, {unknown} unknown{latency}"));
            by_type.insert(
                (*kind).to_owned(),
                json!({"ok": ok, "failed": failed, "unknown": unknown, "latency_ms": latencies.json()}),
            );
        }
        let traffic = &self.network.traffic;
        let servers = traffic.servers;
        let clients = traffic.clients;
        let operations = self.history.operations;
        let per_operation = (operations > 0).then(|| servers as f64 / operations as f64);
        let ratio =
            per_operation.map(|ratio| format!(" ({ratio:.2} per operation)")).unwrap_or_default();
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
