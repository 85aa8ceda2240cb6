//! `table`: how long the followers' clients wait when the leader is killed, is paused, or has a
//! hanging disk.

use std::num::NonZeroU32;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::json;
use synod_rig::{Cluster, Member};

use crate::options::Options;
use crate::report::{Report, count, millis};
use crate::store::{Leader, Store};
use crate::time::{now_us, positive_duration, sleep, timestamp};
use crate::waits::WARM_UP;
use crate::workload::{Outcome, POLL_INTERVAL, Workload};

#[derive(Args)]
pub(crate) struct Settings {
    /// Trials of each fault in each store
    #[arg(long, default_value = "50")]
    trials: NonZeroU32,
    /// A fault ends after this long, even if clients still wait
    #[arg(long, default_value = "4s", value_parser = positive_duration)]
    lasts: Duration,
    /// Clusters of Synod that run trials side by side; more distort waits of milliseconds
    #[arg(long, default_value = "1")]
    clusters: NonZeroU32,
    /// Clusters of etcd that run trials side by side; its waits are timeouts
    #[arg(long, default_value = "5")]
    etcd_clusters: NonZeroU32,
    /// The faults, separated by commas
    #[arg(long, default_value = "kill,pause,disk", value_delimiter = ',')]
    faults: Vec<Fault>,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Fault {
    Kill,
    Pause,
    Disk,
}

impl Fault {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn title(self) -> &'static str {
        match self {
            Fault::Kill => "is killed",
            Fault::Pause => "is paused",
            Fault::Disk => "has a hanging disk",
        }
    }

    /// Only requests that begin this long after the fault show that clients are served again.
    fn minimum_us(self) -> i64 {
        match self {
            Fault::Kill => 50_000,
            // Synod counts a silence shorter than the election timeout as a false suspicion, and is
            // slower in later trials.
            Fault::Pause => 1_500_000,
            // Synod's leader keeps committing on its followers' disks, and steps down after 2 s.
            // That must be measured too.
            Fault::Disk => 2_500_000,
        }
    }

    /// The fault is in effect for as long as `during` runs. Fails if it has had no effect.
    fn inject(self, leader: &Member, during: impl FnOnce() -> Result<()>) -> Result<()> {
        match self {
            Fault::Kill => {
                ensure!(leader.kill(), "the leader was not running when it was to be killed");
                during()?;
                leader.start()?;
            }
            Fault::Pause => {
                leader.pause();
                during()?;
                ensure!(leader.status().is_err(), "the paused leader still answers");
                leader.resume();
            }
            Fault::Disk => {
                let hanging = leader.slow_disk(Duration::from_secs(60))?;
                during()?;
                ensure!(hanging.has_delayed_a_sync(), "no sync of the leader was delayed");
            }
        }
        Ok(())
    }
}

/// The trials of one fault in one store.
#[derive(Serialize)]
struct Series {
    store: &'static str,
    fault: Fault,
    median_ms: f64,
    worst_ms: f64,
    failed_requests: u64,
    trials: Vec<Trial>,
}

#[derive(Serialize)]
struct Trial {
    #[serde(flatten)]
    outcome: Outcome,
    fault_at: String,
    /// How far the term (or view) advanced.
    terms: u64,
}

/// Runs the trials of each fault in each store, and reports one row for each pair.
pub(crate) fn measure(settings: &Settings, options: &Options) -> Result<Report> {
    let stores = options.stores()?;
    let mut all = Vec::new();
    for &fault in &settings.faults {
        for store in &stores {
            let series = settings.run_series(store, fault, &options.client);
            all.push(series.with_context(|| format!("{}, {}", store.name, fault.name()))?);
        }
    }

    let mut report = Report::new(&["the leader", "store"], &["median", "worst", "failed requests"]);
    for series in &all {
        let Series { store, fault, median_ms, worst_ms, failed_requests, trials } = series;
        let cells = [
            fault.title(),
            store,
            &millis(*median_ms),
            &millis(*worst_ms),
            &count(*failed_requests),
        ];
        report.add_row(&cells, &[json!(series)]);
        for trial in trials {
            report.add_violations(&format!("{store}, {}", fault.name()), &trial.outcome.violations);
        }
    }
    Ok(report)
}

impl Settings {
    fn clusters_of(&self, store: &Store) -> u32 {
        let clusters = if store.program.is_synod() { self.clusters } else { self.etcd_clusters };
        clusters.min(self.trials).get()
    }

    fn run_series(&self, store: &Store, fault: Fault, client: &Path) -> Result<Series> {
        let mut trials = Vec::new();
        thread::scope(|scope| {
            let spawn =
                |worker| scope.spawn(move || self.run_cluster(store, fault, client, worker));
            let workers: Vec<_> = (0..self.clusters_of(store)).map(spawn).collect();
            for worker in workers {
                trials.extend(worker.join().expect("a trial does not panic")?);
            }
            anyhow::Ok(())
        })?;
        let mut longest: Vec<f64> =
            trials.iter().map(|trial| trial.outcome.waits.longest_wait_ms).collect();
        longest.sort_by(f64::total_cmp);
        let last = longest.len() - 1;
        Ok(Series {
            store: store.name,
            fault,
            median_ms: f64::midpoint(longest[last / 2], longest[longest.len() / 2]),
            worst_ms: longest[last],
            failed_requests: trials.iter().map(|trial| trial.outcome.waits.failed_requests).sum(),
            trials,
        })
    }

    /// Runs the share of the trials that falls to one of the clusters.
    fn run_cluster(
        &self,
        store: &Store,
        fault: Fault,
        client: &Path,
        worker: u32,
    ) -> Result<Vec<Trial>> {
        let clusters = self.clusters_of(store);
        // Staggered, so that one cluster's restart does not always meet another's fault.
        sleep(WARM_UP * worker / clusters)?;
        let cluster = store.start(&format!("{}-{worker}", fault.name()), None)?;
        let mut trials = Vec::new();
        for number in (worker + 1..=self.trials.get()).step_by(clusters as usize) {
            let trial = self.run_trial(&cluster, fault, client)?;
            eprintln!("{}, {}, trial {number}: {}", store.name, fault.name(), trial.outcome.waits);
            trials.push(trial);
        }
        Ok(trials)
    }

    /// Injects the fault into the leader while clients call the followers. The fault ends when the
    /// clients are served again, or after `--lasts`.
    fn run_trial(&self, cluster: &Cluster, fault: Fault, client: &Path) -> Result<Trial> {
        let leader = Leader::wait_for(cluster)?;
        let mut workload = Workload::start(client, cluster, &leader.follower_endpoints(cluster))?;
        // Synod's failure timeout adapts after ten heartbeats. The random part spreads the faults
        // over one more.
        sleep(Duration::from_micros(fastrand::u64(1_200_000..1_300_000)))?;
        if Leader::wait_for(cluster)?.number != leader.number {
            eprintln!("the leader changed before the fault; repeating the trial");
            drop(workload);
            return self.run_trial(cluster, fault, client);
        }

        workload.end_warm_up();
        let fault_at = timestamp(now_us());
        let member = cluster.member(leader.number);
        fault.inject(&member, || {
            let deadline = Instant::now() + self.lasts;
            let earliest_us = now_us() + fault.minimum_us();
            while !workload.is_served_since(earliest_us) && Instant::now() < deadline {
                sleep(POLL_INTERVAL)?;
            }
            workload.stop();
            Ok(())
        })?;
        let outcome = workload.verify()?;
        member.await_ready()?;
        Ok(Trial { outcome, fault_at, terms: Leader::wait_for(cluster)?.term - leader.term })
    }
}
