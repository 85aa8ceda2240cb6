//! The load of a Kubernetes control plane: guarded updates of pods and node leases at fixed rates,
//! API servers that watch both and read from their caches, and a compaction and a list of all pods every period.
//!
//! All clients share one task, in which each reads a bounded amount at a turn, so that none delays
//! the others for long.

mod costs;
mod lister;
mod plan;
mod reads;
mod report;
mod watcher;
mod writer;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use synod_rig::usage::usage;
use tokio::task::unconstrained;

use self::costs::Costs;
use self::lister::Lister;
pub use self::plan::Plan;
use self::plan::{Clock, GRACE};
use self::report::Load;
pub use self::report::Report;
use self::watcher::{Events, Watcher};
use self::writer::{Resource, Writer};
use crate::cluster::{Cluster, QUOTED_LINES, settle};
use crate::compact::revision;
use crate::measure::Meter;
use crate::objects::Objects;
use crate::units::short;

/// The length of a node's lease object.
const LEASE_BYTES: usize = 500;
/// The interval of memory samples and of the check for the end.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
/// The interval of progress messages.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// Creates the objects and runs the load. With a `cluster`, its costs are measured too. `say` gets
/// progress messages.
///
/// # Errors
/// If the plan is invalid, or the objects or watches cannot be created. Later failures are part of
/// the report.
pub async fn run(plan: &Plan, cluster: Option<&Cluster>, say: impl Fn(&str)) -> Result<Report> {
    plan.check()?;
    ensure!(!plan.endpoints.is_empty(), "no endpoint is given");
    let pids = cluster.map(Cluster::pids).unwrap_or_default();
    let mut costs = Costs::default();
    let started = Instant::now();
    let resources = create(plan, &pids, &mut costs.anonymous_creating, &say).await?;
    let creating = started.elapsed();
    say(&format!("created {} pods and {} leases in {}", plan.pods, plan.nodes, short(creating)));
    if let Some(cluster) = cluster {
        settle(cluster).await?;
    }
    let first = revision(plan.endpoints[0], &plan.prefix).await?;
    let mut watchers = Vec::new();
    for endpoint in plan.endpoints.iter().cycle().take(plan.watchers) {
        for (kind, prefix) in [plan.pods_prefix(), plan.leases_prefix()].iter().enumerate() {
            watchers.push(Watcher::open(*endpoint, kind, prefix, first).await?);
        }
    }
    let writer = Writer::new(resources, &plan.endpoints, first).await?;
    let before = cluster.map(costs::counters).transpose()?;
    let own_cpu = || usage(&[std::process::id()]).ok().map(|used| used.cpu);
    let own_before = own_cpu();
    let sample = || costs::sample(&pids, &mut costs.anonymous);
    let mut load = unconstrained(load(plan, writer, watchers, sample, &say)).await;
    let generator_cpu = own_cpu().zip(own_before).map(|(after, before)| after - before);
    let (Some(cluster), Some(before)) = (cluster, before) else {
        return Ok(Report { plan: plan.clone(), creating, load, generator_cpu, costs: None });
    };
    let after = costs::counters(cluster)?;
    costs.cpu = after.0.saturating_sub(before.0);
    costs.written = after.1.saturating_sub(before.1);
    costs.disk =
        (0..pids.len()).map(|at| costs::disk_bytes(&cluster.rig.member(at).data)).collect();
    if let Some(at) = (0..pids.len()).find(|at| cluster.rig.member(*at).take_exit().is_some()) {
        let log = cluster.rig.member(at).log_tail(QUOTED_LINES);
        load.failure = Some(format!("member {at} has exited; its log ends:\n{log}"));
    } else {
        say("restarting a member");
        match costs::restart(cluster).await {
            Ok(restart) => costs.restart = Some(restart),
            Err(error) => load.failure = load.failure.or(Some(format!("{error:#}"))),
        }
    }
    Ok(Report { plan: plan.clone(), creating, load, generator_cpu, costs: Some(costs) })
}

/// Creates the pods and the node leases. `peaks` gets the highest memory use of each of the `pids`.
async fn create(
    plan: &Plan,
    pids: &[u32],
    peaks: &mut Vec<u64>,
    say: &impl Fn(&str),
) -> Result<[Resource; 2]> {
    let resource = |prefix, count, bytes, rate| {
        Resource::new(Objects::new(prefix, bytes, plan.is_random), count, rate, plan.is_scattered)
    };
    let mut pods = resource(plan.pods_prefix(), plan.pods, plan.pod_bytes, plan.pod_rate);
    let mut leases = resource(plan.leases_prefix(), plan.nodes, LEASE_BYTES, plan.lease_rate());
    let mut sampled = Instant::now();
    let mut reported = Instant::now();
    for (resource, name, count) in
        [(&mut pods, "pods", plan.pods), (&mut leases, "leases", plan.nodes)]
    {
        let progress = |done| {
            if sampled.elapsed() >= SAMPLE_EVERY {
                sampled = Instant::now();
                costs::sample(pids, peaks);
            }
            if reported.elapsed() >= PROGRESS_EVERY {
                reported = Instant::now();
                say(&format!("created {done} of {count} {name}"));
            }
        };
        let creating = resource.create(plan.endpoints[0], progress);
        creating.await.with_context(|| format!("cannot create the {name}"))?;
    }
    costs::sample(pids, peaks);
    Ok([pods, leases])
}

/// Runs the updates, watchers and lists for the plan's duration, and then lets the watchers catch
/// up.
async fn load(
    plan: &Plan,
    writer: Writer,
    mut watchers: Vec<Watcher>,
    mut sample: impl FnMut(),
    say: &impl Fn(&str),
) -> Load {
    let begin = Instant::now();
    let clock = Clock {
        begin,
        end: Cell::new(begin + plan.duration),
        list_end: Cell::new(None),
        listed: Cell::new(None),
    };
    let writer = RefCell::new(writer);
    let mut lister = Lister::default();
    let mut reads = Meter::default();
    let mut samples = tokio::time::interval(SAMPLE_EVERY);
    samples.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let writing = poll_fn(|context| {
        while samples.poll_tick(context).is_ready() {
            sample();
        }
        let is_over = writer.borrow_mut().poll(&clock, context)?;
        // The API servers take turns with the reads of the updates. Each has two watchers.
        for (place, watcher) in (0..).zip(&mut watchers) {
            let due = (writer.borrow().started(watcher.kind) + place / 2) / plan.watchers as u64;
            watcher.poll(context, due, &mut reads);
        }
        if is_over { Poll::Ready(anyhow::Ok(())) } else { Poll::Pending }
    });
    let outcome = tokio::select! {
        outcome = writing => outcome,
        never = lister.run(plan, &clock) => match never {},
        never = show_progress(&writer, &clock, say) => match never {},
    };
    let writes = writer.into_inner().finish(begin, clock.end.get().min(Instant::now()));
    let draining = poll_fn(|context| {
        watchers.iter_mut().for_each(|watcher| watcher.poll(context, 0, &mut reads));
        let is_done = watchers.iter().all(|watcher| watcher.is_done(&writes.acknowledged));
        if is_done { Poll::Ready(()) } else { Poll::Pending }
    });
    // Events that are still missing after the timeout are counted in the report.
    let _ = tokio::time::timeout(GRACE, draining).await;
    sample();
    let mut events = Events::default();
    watchers.into_iter().for_each(|watcher| watcher.add_to(&mut events, &writes.acknowledged));
    let failure = outcome.err().map(|error| format!("{error:#}"));
    Load { writes, reads, events, lister, unfinished_list: clock.listed.get(), failure }
}

async fn show_progress(writer: &RefCell<Writer>, clock: &Clock, say: &impl Fn(&str)) -> ! {
    let mut before = 0;
    loop {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let meter = &writer.borrow().writes.all;
        let rate = (meter.succeeded() - before) / PROGRESS_EVERY.as_secs();
        before = meter.succeeded();
        let list = clock
            .listed
            .get()
            .map(|pods| format!("; listing, {pods} pods so far"))
            .unwrap_or_default();
        let seconds = clock.begin.elapsed().as_secs();
        let p99 = short(meter.percentile(99.0));
        say(&format!(
            "{seconds} s: {rate} writes/s; p99 since the start {p99}, {} failed{list}",
            meter.failed()
        ));
    }
}
