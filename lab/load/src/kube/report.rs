//! The results of the Kubernetes load, as text and JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use serde_json::{Value, json};

use super::costs::Costs;
use super::lister::Lister;
use super::plan::Plan;
use super::watcher::Events;
use super::writer::Writes;
use crate::measure::Meter;
use crate::report::{latencies, percentiles};
use crate::units::{each_second, micros, short};

/// What the clients have measured.
pub(super) struct Load {
    pub(super) writes: Writes,
    /// The consistent reads from the caches.
    pub(super) reads: Meter,
    pub(super) events: Events,
    pub(super) lister: Lister,
    /// The pods that a list had read when the run ended.
    pub(super) unfinished_list: Option<u64>,
    /// Why the run ended early, or the restart failed.
    pub(super) failure: Option<String>,
}

/// Below this share of the requested rate, the servers did not keep up.
const KEPT_UP: f64 = 0.98;

/// A run with its parameters and its cost.
pub struct Report {
    pub(super) plan: Plan,
    /// How long it took to create the objects.
    pub(super) creating: Duration,
    pub(super) load: Load,
    pub(super) generator_cpu: Option<Duration>,
    pub(super) costs: Option<Costs>,
}

fn mebibytes(of_members: &[u64]) -> String {
    of_members.iter().map(|bytes| (bytes >> 20).to_string()).collect::<Vec<_>>().join(", ") + " MiB"
}

impl Report {
    /// Whether the run was complete and every list and event correct. Slow servers do not make it
    /// fail.
    #[must_use]
    pub fn is_good(&self) -> bool {
        let Load { writes, events, lister, failure, .. } = &self.load;
        let is_correct =
            events.lost + events.wrong == 0 && events.errors.is_empty() && lister.errors.is_empty();
        is_correct && failure.is_none() && writes.all.succeeded() > 0
    }

    fn rate(&self) -> f64 {
        self.load.writes.all.succeeded() as f64 / self.load.writes.elapsed.as_secs_f64().max(1e-9)
    }

    fn rate_wanted(&self) -> f64 {
        self.plan.pod_rate + self.plan.lease_rate()
    }

    fn has_kept_up(&self) -> bool {
        self.rate() >= KEPT_UP * self.rate_wanted()
    }

    fn per_write(&self, cpu: Duration) -> Duration {
        cpu.div_f64(self.load.writes.all.succeeded().max(1) as f64)
    }

    fn amplification(&self, costs: &Costs) -> f64 {
        costs.written as f64 / self.load.writes.bytes.max(1) as f64
    }

    /// The median duration of the complete lists.
    fn list_time(&self) -> Option<Duration> {
        let mut times = self.load.lister.times.clone();
        times.sort_unstable();
        times.get(times.len() / 2).copied()
    }

    fn errors(&self) -> BTreeMap<String, u64> {
        let Load { writes, reads, events, lister, .. } = &self.load;
        let mut errors = BTreeMap::new();
        let mut add = |kind: &str, why: &String, count: u64| {
            *errors.entry(format!("{kind}: {why}")).or_default() += count
        };
        writes.all.errors.iter().for_each(|(why, count)| add("write", why, *count));
        reads.errors.iter().for_each(|(why, count)| add("read", why, *count));
        lister.compactions.errors.iter().for_each(|(why, count)| add("compaction", why, *count));
        lister.errors.iter().for_each(|why| add("list", why, 1));
        events.errors.iter().for_each(|why| add("watch", why, 1));
        errors
    }

    /// Text for a terminal.
    #[must_use]
    pub fn text(&self) -> String {
        let (plan, Load { writes, reads, events, lister, unfinished_list, failure }) =
            (&self.plan, &self.load);
        let mut out = format!(
            "kube: {} nodes, {} pods of {} {}bytes updated at {}, {} watchers\n  {} writes in {:.2} s: {}\n",
            plan.nodes,
            plan.pods,
            plan.pod_bytes,
            if plan.is_random { "random " } else { "" },
            each_second(plan.pod_rate),
            plan.watchers,
            writes.all.succeeded(),
            writes.elapsed.as_secs_f64(),
            each_second(self.rate()),
        );
        if !self.has_kept_up() {
            let (wanted, dropped) = (each_second(self.rate_wanted()), writes.all.dropped);
            let _ = writeln!(
                out,
                "  the requested {wanted} were not reached; {dropped} writes were due but not sent"
            );
        }
        latencies(&mut out, "latency", &writes.all);
        latencies(&mut out, "during lists", &writes.during_list);
        latencies(&mut out, "reads through the watch caches", reads);
        let median =
            self.list_time().map(|time| format!(", median {}", short(time))).unwrap_or_default();
        let unfinished = unfinished_list
            .map(|pods| format!(", one unfinished after {pods} pods"))
            .unwrap_or_default();
        let compactions =
            if plan.compacts { lister.compactions.count.to_string() } else { "off".to_owned() };
        let _ = writeln!(
            out,
            "  lists: {}{median}{unfinished}; compactions: {compactions}",
            lister.times.len()
        );
        let _ = writeln!(
            out,
            "  events: {} received, {} lost, {} not delivered by the end, {} out of order",
            events.received, events.lost, events.undelivered, events.wrong
        );
        if let Some(costs) = &self.costs {
            let _ = writeln!(
                out,
                "  CPU time per write, all members: {}",
                short(self.per_write(costs.cpu))
            );
            let (peak, creating) =
                (mebibytes(&costs.anonymous), mebibytes(&costs.anonymous_creating));
            let _ = writeln!(
                out,
                "  peak anonymous memory: {peak}; while creating the objects: {creating}"
            );
            let (disk, amplification) = (mebibytes(&costs.disk), self.amplification(costs));
            let _ =
                writeln!(out, "  on disk: {disk}; {amplification:.1} bytes written per byte put");
            if let Some((time, memory)) = costs.restart {
                let _ = writeln!(
                    out,
                    "  restart after kill -9: {}, then {} of memory",
                    short(time),
                    mebibytes(&[memory])
                );
            }
        }
        if let Some(cpu) = self.generator_cpu {
            let _ = writeln!(
                out,
                "  CPU time per write, this generator: {}",
                short(self.per_write(cpu))
            );
        }
        for (what, count) in self.errors() {
            let _ = writeln!(out, "  failed: {count} x {what}");
        }
        if let Some(why) = failure {
            let _ = writeln!(out, "  ended early: {why}");
        }
        out
    }

    /// JSON: rates per second, times in microseconds, sizes in bytes. What was not measured is
    /// null.
    #[must_use]
    pub fn json(&self) -> Value {
        let (plan, Load { writes, reads, events, lister, unfinished_list, failure }) =
            (&self.plan, &self.load);
        let costs = self.costs.as_ref();
        let restart = costs.and_then(|costs| costs.restart);
        let latency = |meter: &Meter| (meter.succeeded() > 0).then(|| percentiles(meter));
        let parameters = json!({
            "nodes": plan.nodes,
            "pods": plan.pods,
            "pod_bytes": plan.pod_bytes,
            "pod_rate": plan.pod_rate,
            "watchers": plan.watchers,
            "period_seconds": plan.period.as_secs_f64(),
            "random": plan.is_random,
            "scattered": plan.is_scattered,
        });
        json!({
            "load": parameters,
            "creating_seconds": self.creating.as_secs_f64(),
            "seconds": writes.elapsed.as_secs_f64(),
            "rate_wanted": self.rate_wanted(),
            "rate": self.rate(),
            "kept_up": self.has_kept_up(),
            "succeeded": writes.all.succeeded(),
            "failed": writes.all.failed(),
            "dropped": writes.all.dropped,
            "errors": self.errors(),
            "ended_early": failure,
            "latency_us": latency(&writes.all),
            "latency_max_us": writes.all.latencies.max() as f64 / 1e3,
            "latency_during_list_us": latency(&writes.during_list),
            "read_latency_us": latency(reads),
            "lists": lister.times.len(),
            "list_us": self.list_time().map(micros),
            "unfinished_list_pods": unfinished_list,
            "compactions": lister.compactions.count,
            "events": events.received,
            "events_lost": events.lost,
            "events_undelivered": events.undelivered,
            "events_wrong": events.wrong,
            "generator_cpu_us_per_write": self.generator_cpu.map(|cpu| micros(self.per_write(cpu))),
            "server_cpu_us_per_write": costs.map(|costs| micros(self.per_write(costs.cpu))),
            "anonymous_bytes": costs.map(|costs| &costs.anonymous),
            "anonymous_bytes_creating": costs.map(|costs| &costs.anonymous_creating),
            "disk_bytes": costs.map(|costs| &costs.disk),
            "written_per_byte": costs.map(|costs| self.amplification(costs)),
            "restart_us": restart.map(|(time, _)| micros(time)),
            "anonymous_bytes_restarted": restart.map(|(_, memory)| memory),
        })
    }
}
