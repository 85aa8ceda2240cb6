//! The report of a *campaign*, which runs many seeds with the same options. A *shard* is the part
//! of the seeds that one process runs.
//!
//! A report is one JSON object. [`Report::merge`] adds the reports of shards, and refuses those of
//! different campaigns. It contains the trace hash of every seed: if two machines disagree about
//! one, the simulator is not deterministic.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::any_family::AnyFamily;
use crate::oracle::{Judged, Violation};
use crate::shrink;
use crate::subject::Subject;
use crate::swarm::{RunOptions, RunOptionsError};
use crate::world::{LIVENESS_ELECTIONS_MAX, Outcome, Recovery};

/// The figures of a campaign.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The protocol.
    pub protocol: String,
    /// The allowed faults.
    pub faults_allowed: String,
    /// The requested number of replicas; `None`: drawn for each seed.
    pub nodes: Option<u64>,
    /// The length of each safety phase, in seconds.
    pub safety_seconds: f64,
    /// Each seed and its trace hash.
    pub seeds: Vec<Seed>,
    /// The failed seeds.
    pub failures: Vec<Failure>,
    /// Time simulated, in seconds.
    pub simulated_seconds: f64,
    /// Counters by name.
    pub counts: BTreeMap<String, u64>,
    /// Injected faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// Partitions, by shape and number of replicas.
    #[serde(default)]
    pub partitions: BTreeMap<String, u64>,
    /// The passes and power failures at each crash point.
    pub crash_points: BTreeMap<String, CrashPoint>,
    /// The slowest recovery of a healed core, in election timeouts.
    pub worst_recovery_elections: f64,
    /// The sum of all recoveries, in election timeouts.
    pub recovery_elections: f64,
    /// The sum of the seeds' shares of time with progress: see [`Outcome::progress`].
    #[serde(default)]
    pub progress_shares: f64,
}

/// One seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The seed.
    pub seed: u64,
    /// The digest over all events, in hexadecimal.
    pub hash: String,
}

/// The statistics of one crash point: the moment before or after a kind of disk call or message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashPoint {
    /// How often it was passed. For a message, only the passes with a crash are counted.
    pub passed: u64,
    /// How often a crash was injected there.
    pub cut: u64,
}

/// A failed seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Which seed.
    pub seed: u64,
    /// The violated property.
    pub property: String,
    /// The evidence.
    pub what: String,
    /// The command that reproduces the failure.
    pub replay: String,
    /// The command that reproduces it with the fewest faults.
    pub smallest: String,
    /// The number of faults that remain after shrinking.
    pub faults_left: usize,
}

impl Failure {
    /// Shrinks a failed seed, and returns the commands to reproduce it.
    ///
    /// # Errors
    /// If the options are invalid.
    pub fn of<S: Subject>(
        family: &'static dyn AnyFamily,
        config: &S::Config,
        seed: u64,
        wishes: &RunOptions,
        violation: &Violation,
    ) -> Result<Failure, RunOptionsError> {
        let shrunk = shrink::shrink::<S>(family, config, seed, wishes, violation, || true)?;
        Ok(Failure {
            seed,
            property: violation.property.to_owned(),
            what: violation.what.clone(),
            replay: command(family.name(), seed, wishes),
            smallest: command(family.name(), seed, &shrunk.wishes),
            faults_left: shrunk.faults,
        })
    }
}

/// The command that runs a seed with these options.
#[must_use]
pub fn command(protocol: &str, seed: u64, wishes: &RunOptions) -> String {
    let mut line = format!("synod simulate --protocol {protocol} --seed {seed}");
    if let Some(nodes) = wishes.nodes {
        let _ = write!(line, " --nodes {nodes}");
    }
    let _ = write!(line, " --faults={} --seconds {}", wishes.faults, wishes.safety.as_secs());
    for (name, value) in &wishes.options {
        let _ = write!(line, " --option {name}={value}");
    }
    if wishes.has_witness {
        line.push_str(" --witness");
    }
    if let Some(liars) = wishes.liars {
        let _ = write!(line, " --liars {liars}");
    }
    if let Some(keep) = &wishes.keep {
        let numbers: Vec<String> = keep.iter().map(ToString::to_string).collect();
        let _ = write!(line, " --keep={}", numbers.join(","));
    }
    line
}

/// Why reports cannot be merged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MergeError {
    /// They belong to different campaigns.
    #[error("the reports differ in their {what}: `{one}` and `{other}`")]
    Different {
        /// The difference.
        what: &'static str,
        /// The first report's value.
        one: String,
        /// The other report's value.
        other: String,
    },
    /// A seed has different hashes in two reports.
    #[error(
        "seed {seed} has the trace hashes {one} and {other}: the same seed must happen alike everywhere"
    )]
    Hash {
        /// Which seed.
        seed: u64,
        /// The first report's hash.
        one: String,
        /// The other report's hash.
        other: String,
    },
    /// There are no reports.
    #[error("no reports")]
    Nothing,
}

impl Report {
    /// A report without seeds.
    #[must_use]
    pub fn new(protocol: &str, wishes: &RunOptions) -> Report {
        Report {
            protocol: protocol.to_owned(),
            faults_allowed: wishes.faults.to_string(),
            nodes: wishes.nodes,
            safety_seconds: wishes.safety.as_secs_f64(),
            ..Report::default()
        }
    }

    fn count(&mut self, name: &str, more: u64) {
        *self.counts.entry(name.to_owned()).or_default() += more;
    }

    /// Adds one seed.
    pub fn add<S: Subject>(&mut self, seed: u64, outcome: &Outcome<S>, failure: Option<Failure>) {
        self.seeds.push(Seed { seed, hash: format!("{:016x}", outcome.hash) });
        self.simulated_seconds += outcome.simulated.as_secs_f64();
        self.progress_shares += outcome.progress;
        let counts = &outcome.counts;
        for (name, more) in [
            ("events", counts.events),
            ("packets", counts.packets),
            ("frames refused", counts.frames_refused),
            ("starts", counts.starts),
            ("handshakes", counts.handshakes),
            ("membership requests granted", counts.changes_granted),
            ("removed members stopped", counts.departed),
            ("torn batches dropped", counts.torn),
            ("repairs of damaged files", counts.repaired),
            ("stops with a named error", counts.stopped),
            ("snapshots saved", counts.saved),
            ("snapshots received", counts.installed),
            ("acknowledged and revoked", counts.revoked),
            ("cannot follow in the end", counts.estranged),
            ("operations", outcome.operations),
            ("operations answered", outcome.answered),
            ("commands decided", outcome.decided),
            ("terms with a leader", outcome.leaders),
            ("histories judged", u64::from(outcome.judged == Some(Judged::Holds))),
            ("histories too hard", u64::from(outcome.judged == Some(Judged::Unknown))),
        ] {
            self.count(name, more);
        }
        for (kind, more) in &counts.faults {
            *self.faults.entry(kind.name().to_owned()).or_default() += more;
        }
        for ((shape, nodes), more) in &counts.partitions {
            *self.partitions.entry(format!("{shape} of {nodes}")).or_default() += more;
        }
        for (site, passed, cut) in &outcome.coverage.sites {
            let point = self.crash_points.entry(site.to_string()).or_default();
            point.passed += passed;
            point.cut += cut;
        }
        for ((moment, kind), cut) in &counts.send_crashes {
            let point = self.crash_points.entry(format!("{moment} sending {kind}")).or_default();
            point.passed += cut;
            point.cut += cut;
        }
        if let Recovery::After(took) = outcome.recovery {
            let elections = took.as_secs_f64() / outcome.election.as_secs_f64();
            self.count("recoveries", 1);
            self.recovery_elections += elections;
            self.worst_recovery_elections = self.worst_recovery_elections.max(elections);
        }
        self.failures.extend(failure);
    }

    /// Merges the reports of shards. A seed that is in several reports is counted each time.
    ///
    /// # Errors
    /// If there are no reports, or they belong to different campaigns, or disagree about a seed.
    pub fn merge(reports: impl IntoIterator<Item = Report>) -> Result<Report, MergeError> {
        let mut reports = reports.into_iter();
        let mut sum = reports.next().ok_or(MergeError::Nothing)?;
        let mut hashes: BTreeMap<u64, String> =
            sum.seeds.iter().map(|seed| (seed.seed, seed.hash.clone())).collect();
        for other in reports {
            sum.check_same_campaign(&other)?;
            for seed in &other.seeds {
                let previous = hashes.insert(seed.seed, seed.hash.clone());
                if let Some(known) = previous
                    && known != seed.hash
                {
                    return Err(MergeError::Hash {
                        seed: seed.seed,
                        one: known,
                        other: seed.hash.clone(),
                    });
                }
            }
            sum.add_report(other);
        }
        sum.seeds.sort_by_key(|seed| seed.seed);
        sum.failures.sort_by_key(|failure| failure.seed);
        Ok(sum)
    }

    /// Fails if the reports ran with different settings, because a sum of their figures would
    /// describe neither campaign.
    fn check_same_campaign(&self, other: &Report) -> Result<(), MergeError> {
        let nodes =
            |report: &Report| report.nodes.map_or("any".to_owned(), |nodes| nodes.to_string());
        for (what, ours, theirs) in [
            ("protocol", self.protocol.clone(), other.protocol.clone()),
            ("faults", self.faults_allowed.clone(), other.faults_allowed.clone()),
            ("number of replicas", nodes(self), nodes(other)),
            ("seconds", self.safety_seconds.to_string(), other.safety_seconds.to_string()),
        ] {
            if ours != theirs {
                return Err(MergeError::Different { what, one: ours, other: theirs });
            }
        }
        Ok(())
    }

    fn add_report(&mut self, other: Report) {
        self.seeds.extend(other.seeds);
        self.failures.extend(other.failures);
        self.simulated_seconds += other.simulated_seconds;
        self.progress_shares += other.progress_shares;
        self.recovery_elections += other.recovery_elections;
        self.worst_recovery_elections =
            self.worst_recovery_elections.max(other.worst_recovery_elections);
        for (name, more) in other.counts {
            *self.counts.entry(name).or_default() += more;
        }
        for (name, more) in other.faults {
            *self.faults.entry(name).or_default() += more;
        }
        for (name, more) in other.partitions {
            *self.partitions.entry(name).or_default() += more;
        }
        for (name, more) in other.crash_points {
            let point = self.crash_points.entry(name).or_default();
            point.passed += more.passed;
            point.cut += more.cut;
        }
    }

    /// All figures as a table, and the failures.
    #[must_use]
    pub fn table(&self) -> String {
        let mut out = String::new();
        let mut row = |name: &str, value: String| {
            let _ = writeln!(out, "  {name:<38}{value:>16}");
        };
        row("protocol", self.protocol.clone());
        row("seeds", self.seeds.len().to_string());
        row("failures", self.failures.len().to_string());
        row("simulated seconds", format!("{:.0}", self.simulated_seconds));
        let progress = 100.0 * self.progress_shares / self.seeds.len().max(1) as f64;
        row("time with progress under faults", format!("{progress:.0} %"));
        for (name, count) in &self.counts {
            row(name, count.to_string());
        }
        let recoveries = self.counts.get("recoveries").copied().unwrap_or_default();
        row(
            "recovery, mean (election timeouts)",
            format!("{:.2}", self.recovery_elections / recoveries.max(1) as f64),
        );
        row("recovery, worst (election timeouts)", format!("{:.2}", self.worst_recovery_elections));
        row("recovery, limit (election timeouts)", LIVENESS_ELECTIONS_MAX.to_string());
        row("faults", String::new());
        for (name, count) in &self.faults {
            row(&format!("  {name}"), count.to_string());
        }
        row("partitions", String::new());
        for (name, count) in &self.partitions {
            row(&format!("  {name}"), count.to_string());
        }
        let hit = self.crash_points.values().filter(|point| point.cut > 0).count();
        row("crash points hit", format!("{hit} of {}", self.crash_points.len()));
        let often = self.crash_points.values().filter(|point| point.cut >= 100).count();
        row("crash points hit a hundred times", often.to_string());
        for (name, point) in self.crash_points.iter().filter(|(_, point)| point.cut > 0) {
            row(&format!("  {name}"), point.cut.to_string());
        }
        out + &self.failures_text()
    }

    fn failures_text(&self) -> String {
        let mut out = String::new();
        for failure in &self.failures {
            let _ = writeln!(
                out,
                "\nseed {} violates {}: {}\n  replay:   {}\n  smallest: {}   ({} faults)",
                failure.seed,
                failure.property,
                failure.what,
                failure.replay,
                failure.smallest,
                failure.faults_left
            );
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(seed: u64, hash: &str) -> Report {
        let mut report = Report::new("raft", &RunOptions::default());
        report.seeds.push(Seed { seed, hash: hash.to_owned() });
        report.count("events", 2);
        report
    }

    /// Shards add up; a seed with different hashes on two machines is named, and so are different
    /// campaigns.
    #[test]
    fn shards_add_up() {
        let sum = Report::merge([report(2, "b"), report(1, "a")]).expect("they fit");
        assert_eq!((sum.seeds[0].seed, sum.counts["events"]), (1, 4));
        let broken = Report::merge([report(1, "a"), report(1, "b")]);
        assert!(matches!(broken, Err(MergeError::Hash { seed: 1, .. })));
        let other = Report { protocol: "pbft".to_owned(), ..report(3, "c") };
        assert!(matches!(
            Report::merge([report(1, "a"), other]),
            Err(MergeError::Different { what: "protocol", .. })
        ));
        assert_eq!(Report::merge([]), Err(MergeError::Nothing));
    }
}
