//! `cut`: each member in turn is cut off from its peers, while one client has all endpoints.

use std::num::NonZeroU32;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::json;
use synod_rig::{Cluster, Latency, Member, http, wait_for};

use crate::options::Options;
use crate::report::{Report, count, millis};
use crate::store::{Leader, Store, all_endpoints};
use crate::time::{now_us, positive_duration, sleep, timestamp};
use crate::waits::WARM_UP;
use crate::workload::Workload;

/// How long clients continue after a cut, because the member's return can disturb them too.
const AFTER_CUT: Duration = Duration::from_secs(3);

#[derive(Args)]
#[group(skip)]
pub(crate) struct Settings {
    /// Duration of a cut
    #[arg(long, default_value = "12s", value_parser = positive_duration)]
    lasts: Duration,
    /// How often each member is cut off
    #[arg(long, default_value = "1")]
    rounds: NonZeroU32,
}

/// The member that is cut off.
#[derive(Serialize)]
pub(crate) struct Target {
    #[serde(skip)]
    pub(crate) number: usize,
    store: &'static str,
    member: String,
    pub(crate) role: &'static str,
    at: String,
}

impl Target {
    pub(crate) fn label(&self) -> String {
        format!("{}, {} ({}) cut off", self.store, self.member, self.role)
    }
}

impl Settings {
    /// Visits each member in each round: the followers first, because cutting the leader changes
    /// the roles.
    pub(crate) fn each_member(
        &self,
        store: &Store,
        cluster: &Cluster,
        mut visit: impl FnMut(&Target) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..self.rounds.get() {
            let first = Leader::wait_for(cluster)?;
            for number in first.followers(cluster).into_iter().chain([first.number]) {
                let role =
                    if Leader::wait_for(cluster)?.number == number { "leader" } else { "follower" };
                let member = cluster.member(number).name.clone();
                let target =
                    Target { number, store: store.name, member, role, at: timestamp(now_us()) };
                visit(&target).with_context(|| target.label())?;
            }
        }
        Ok(())
    }

    /// Cuts a member off, and returns when it serves again. In the middle of the cut, calls
    /// `halfway` with its end.
    pub(crate) fn cut_off<T>(
        &self,
        cluster: &Cluster,
        number: usize,
        halfway: impl FnOnce(Instant) -> T,
    ) -> Result<T> {
        let member = cluster.member(number);
        cluster.isolate(number);
        let end = Instant::now() + self.lasts;
        sleep(self.lasts / 2)?;
        let result = thread::scope(|scope| {
            // A read that succeeds proves that the cut leaks, or that the member serves stale data
            // as current.
            let leak = scope.spawn(|| answers_linearizable_read(&member, self.lasts / 2));
            let result = halfway(end);
            let has_leaked = leak.join().expect("a read does not panic");
            ensure!(!has_leaked, "the member answered a linearizable read during the cut");
            Ok(result)
        })?;
        sleep(end.saturating_duration_since(Instant::now()))?;
        cluster.heal();
        sleep(AFTER_CUT)?;
        wait_for("the member to serve again", || {
            answers_linearizable_read(&member, AFTER_CUT).then_some(())
        })?;
        Ok(result)
    }
}

fn answers_linearizable_read(member: &Member, timeout: Duration) -> bool {
    member
        .http()
        .with_timeout(timeout)
        .call("/v3/kv/range", &json!({"key": http::base64("ready")}))
        .is_ok()
}

pub(crate) fn measure(settings: &Settings, options: &Options) -> Result<Report> {
    let mut report = Report::new(
        &["store", "cut off"],
        &["longest wait", "failed requests", "serializable read there", "snapshot there"],
    );
    for store in options.stores()? {
        let cluster = store.start("cut", Some(Latency::default()))?;
        settings.each_member(&store, &cluster, |target| {
            let workload = Workload::start(&options.client, &cluster, &[all_endpoints(&cluster)])?;
            sleep(WARM_UP)?;
            workload.end_warm_up();
            let probe =
                |command, end| match workload.probe(command, &cluster.member(target.number), end) {
                    Ok(()) => "works".to_owned(),
                    Err(error) => error.to_string(),
                };
            let probes = |end| [probe("serializable-read", end), probe("snapshot", end)];
            let [serializable_read, snapshot] =
                &settings.cut_off(&cluster, target.number, probes)?;
            let outcome = &workload.verify()?;

            eprintln!("{}: {}", target.label(), outcome.waits);
            let longest = millis(outcome.waits.longest_wait_ms);
            let failed = count(outcome.waits.failed_requests);
            let cells = [store.name, target.role, &longest, &failed, serializable_read, snapshot];
            let probed = json!({"serializable_read": serializable_read, "snapshot": snapshot});
            report.add_row(&cells, &[json!(target), json!(outcome), probed]);
            report
                .add_violations(&format!("{}, {}", store.name, target.member), &outcome.violations);
            Ok(())
        })?;
    }
    Ok(report)
}
