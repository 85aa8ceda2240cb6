//! The parts of a run's report that do not change its verdict: figures and warnings.
//!
//! Each figure has a name, lines for the terminal and a value for `results.json`.
//! [`super::verdict`] puts the figures into the outcome.

use std::time::Duration;

use serde_json::{Map, json};

use super::history::Tally;
use super::node::NodeProcess;
use super::output::{LOG_BYTES_MAX, Log};
use super::run::ProgramRun;
use crate::coverage;
use crate::outcome::{Figure, counted};

/// A node that sends more messages a second than this, on average, gets a warning for flooding. The
/// same applies to its log lines.
const FLOOD_RATE: f64 = 10_000.0;

/// A high `--rate` raises the threshold for that warning to this many messages or log lines for
/// each request, because a busy node is not flooding. Both numbers are rules of thumb.
const FLOOD_PER_REQUEST: f64 = 10.0;

impl ProgramRun<'_> {
    /// The figures that every run has, for a run that took so many seconds.
    pub(super) fn figures(&self, seconds: f64) -> Vec<Figure> {
        let mut figures = vec![self.requests_figure(), self.messages_figure(seconds)];
        figures.extend(self.workload.figure());
        figures.extend(self.load_figure.clone());
        figures
    }

    /// The outcomes and latencies of each type of request.
    fn requests_figure(&self) -> Figure {
        let mut lines = Vec::new();
        let mut by_type = Map::new();
        for (kind, tally) in &self.history.tallies {
            let Tally { ok, unknown, latencies, .. } = tally;
            // A mismatch is a compare-and-set that found another value. The history has it as
            // failed too.
            let failed = tally.failed + tally.mismatched;
            let latency = if latencies.is_empty() {
                String::new()
            } else {
                format!("; {}", latencies.text())
            };
            lines.push(format!("{kind}: {ok} ok, {failed} failed, {unknown} unknown{latency}"));
            let counts = json!({
                "ok": ok,
                "failed": failed,
                "unknown": unknown,
                "latency_ms": latencies.json(),
            });
            by_type.insert((*kind).to_owned(), counts);
        }
        Figure { name: "requests", lines, json: by_type.into() }
    }

    /// The traffic of a run that took `seconds`. Its `per_operation` is the measure that Maelstrom,
    /// the test tool whose protocol the nodes speak, calls `msgs-per-op` among the servers. As in
    /// Maelstrom, "servers" here means all nodes and services, also without `--server`.
    fn messages_figure(&self, seconds: f64) -> Figure {
        let traffic = &self.network.traffic;
        let servers = traffic.servers;
        let clients = traffic.clients;
        let operations = self.history.operations;
        let per_operation =
            if operations > 0 { Some(servers as f64 / operations as f64) } else { None };
        let ratio = match per_operation {
            Some(ratio) => format!(" ({ratio:.2} per operation)"),
            None => String::new(),
        };
        let rate = (traffic.delivered as f64 / seconds).round();
        // Real servers exchange packets, which must not be mistaken for messages.
        let unit = if self.servers.is_empty() { "" } else { " packets" };
        let line = format!(
            "{servers}{unit} between servers{ratio}, {clients} with clients; {rate} delivered a second"
        );
        let json = json!({
            "servers": servers,
            "per_operation": per_operation,
            "clients": clients,
            "delivered": traffic.delivered,
            "per_second": rate,
        });
        Figure { name: "messages", lines: vec![line], json }
    }

    /// Adds the warnings that can be given only once the run has ended, at `end`.
    pub(super) fn collect_warnings(&mut self, end: Duration) {
        // In a run that ends at once, a few lines would look like a high rate.
        let seconds = end.as_secs_f64().max(1.0);
        let flood_rate = FLOOD_RATE.max(FLOOD_PER_REQUEST * self.program.rate);
        for (index, node) in self.nodes.iter().enumerate() {
            self.warnings.extend(message_flood_warning(node, seconds, flood_rate));
            // With `--bin`, a node has one process. With `--server`, it has several client
            // processes. Their messages are all counted in `node`, but each has its own log.
            let processes = self.endpoints_of_node(index).map(|endpoint| self.endpoint(endpoint));
            let log_warning = log_flood_warning(processes, seconds, flood_rate);
            self.warnings.extend(log_warning);
            if let Some(server) = self.servers.get(index) {
                self.warnings.extend(truncated_log_warning(&node.name, &server.log));
            }
        }
        self.warnings.extend(self.workload.warning());
        self.warnings.extend(coverage::few_successes(&self.events));
        self.warnings.extend(self.disk_warnings());
        self.warnings.extend(self.overlap_warning());
        self.warnings.extend(self.durability_warning());
        // Without a warning of a miss, the user would think that the fault was tested.
        self.warnings.extend(self.nemesis.misses.iter().map(|(_, reason)| reason.clone()));
        // A client program that exits is not the server's fault, so the run restarts it and
        // continues. The user still needs to know, because the exit has interrupted its requests.
        for (name, server) in self.program.nodes.iter().zip(&self.servers) {
            if server.client_exits > 0 {
                let times = counted(server.client_exits, "time");
                let last_words = &server.client_last_words;
                self.warnings.push(format!(
                    "the client of {name} exited {times} and was restarted: {last_words}"
                ));
            }
        }
    }
}

/// Warns of a node that has sent more than `flood_rate` messages a second, over so many seconds.
fn message_flood_warning(node: &NodeProcess, seconds: f64, flood_rate: f64) -> Option<String> {
    let sent = node.sent_messages;
    let rate = sent as f64 / seconds;
    if rate <= flood_rate {
        return None;
    }
    let name = &node.name;
    let last = node.quote_last_line();
    Some(format!("{name} floods the network with {sent} messages, {rate:.0} a second{last}"))
}

/// Warns of the first of a node's processes that has logged more than `flood_rate` lines a second,
/// over so many seconds, or more than its log file keeps.
fn log_flood_warning<'a>(
    mut processes: impl Iterator<Item = &'a NodeProcess>,
    seconds: f64,
    flood_rate: f64,
) -> Option<String> {
    let is_flood = |log: &Log| log.bytes > LOG_BYTES_MAX || log.lines as f64 / seconds > flood_rate;
    let node = processes.find(|process| is_flood(&process.log))?;
    let name = &node.name;
    // The line before the last is quoted, because the very last line may be incomplete.
    let line = node.log.tail.iter().rev().nth(1).map_or("", String::as_str);
    let lines = counted(node.log.lines, "line");
    let size = node.log.bytes >> 20;
    let kept = LOG_BYTES_MAX >> 20;
    Some(format!(
        "{name} floods its standard error with {lines}, {size} MiB (the log keeps up to {kept}): {line}"
    ))
}

/// Warns of a server that has printed more than its log file keeps. The user would otherwise take
/// the end of the file for the server's last output.
fn truncated_log_warning(name: &str, log: &Log) -> Option<String> {
    if log.bytes <= LOG_BYTES_MAX {
        return None;
    }
    let kept = LOG_BYTES_MAX >> 20;
    Some(format!(
        "the log of {name} is truncated after {kept} MiB; lower the server's log level to keep all of it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A flood gets a warning even if it is not in the log of the node's first process.
    #[test]
    fn an_extra_client_may_flood_its_log() {
        let run = tempfile::tempdir().unwrap();
        let mut processes = ["n1.client", "n1.client2"].map(|name| {
            NodeProcess::create("n1", Log::create(name, run.path()).unwrap(), run.path()).unwrap()
        });
        assert_eq!(log_flood_warning(processes.iter(), 1.0, FLOOD_RATE), None);
        processes[1].log.bytes = LOG_BYTES_MAX + 1;
        let warning = log_flood_warning(processes.iter(), 1.0, FLOOD_RATE).unwrap();
        assert!(warning.starts_with("n1 floods its standard error"), "{warning}");
    }

    #[test]
    fn a_truncated_server_log_gets_a_warning() {
        let run = tempfile::tempdir().unwrap();
        let mut log = Log::create("n1", run.path()).unwrap();
        log.bytes = LOG_BYTES_MAX;
        assert_eq!(truncated_log_warning("n1", &log), None);
        log.bytes += 1;
        let warning = truncated_log_warning("n1", &log).unwrap();
        assert!(warning.starts_with("the log of n1 is truncated after 64 MiB"), "{warning}");
    }
}
