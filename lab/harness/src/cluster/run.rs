//! One run: start the members, run clients and faults until the time limit, and require that the
//! cluster recovers.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use synod_api::{Method, etcdserverpb as pb};
use synod_core::Rng;
use synod_rig::interrupted;

use super::client::{Client, Failure};
use super::history::History;
use super::members::{Cluster, Crash};
use super::membership::{Entry, Replacement};
use super::nemesis::Nemesis;
use super::requests::{get, list, put, revision, text};
use super::session::{Load, Session};
use super::settings::{ClusterTest, Workload};
use super::{leases, locks, membership, registers, verdict, watches};
use crate::coverage::{self, Failover};
use crate::events::Kind;
use crate::outcome::{Outcome, TrialVerdict, Validity};
use crate::subject::{Subject, Trial};

/// How long `synod test --cluster` waits for new members to serve, and for each step of the
/// recovery after the faults, before the run fails; five times as long with `--slow`.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// The interval in which the members' processes and logs are looked at.
const TICK: Duration = Duration::from_millis(10);
/// The average time between the rounds of a lease or lock client.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// The cluster has not recovered from the faults.
#[derive(Debug, thiserror::Error)]
#[error("{} s after the last fault, {problem}", .waited.as_secs())]
struct Stall {
    waited: Duration,
    problem: String,
}

fn recovery_limit(cluster: &Cluster) -> Duration {
    RECOVERY_MAX * cluster.timeout_factor
}

/// Executes a trial.
pub(super) fn run(test: &ClusterTest, trial: &Trial) -> Result<Outcome> {
    let cluster = Cluster::start(test, &trial.directory)?;
    let mut warnings = Vec::new();
    let workloads = prepare(test, &cluster, &mut warnings)?;
    for _ in test.voters..test.members {
        add_read_replica(&cluster).context("cannot add a read replica")?;
    }

    let path = trial.directory.join("history.jsonl");
    let cannot_write = || format!("cannot write {}", path.display());
    let load = Load::new(
        &cluster,
        History::create(&path, &test.nodes()).with_context(cannot_write)?,
        trial.time_limit,
    );
    let nemesis = Nemesis::new(&load, trial.seed);
    // One watcher is always needed: its events show the end of leases, and which timed-out writes
    // took effect.
    let watchers = if workloads.contains(&Workload::Watch) { test.members } else { 1 };
    let watched: Vec<AtomicI64> = (0..watchers).map(|_| AtomicI64::new(1)).collect();
    let run = ClusterRun {
        test,
        trial,
        load: &load,
        nemesis: &nemesis,
        workloads: &workloads,
        watched: &watched,
    };
    let ended = thread::scope(|scope| {
        let _stop = StopGuard(&load);
        run.drive(scope)
    });
    let mut crash = None;
    let mut stall = None;
    match ended {
        Ok(()) => {}
        Err(error) if error.is::<Crash>() => {
            crash = Some(failure("crash", &error, load.history.now()))
        }
        Err(error) if error.is::<Stall>() => {
            stall = Some(failure("availability", &error, load.history.now()))
        }
        Err(error) => return Err(error),
    }

    let mut faults = nemesis.injected.into_inner();
    let mut downtimes = nemesis.downtimes.into_inner();
    let (totals, mut events) = load.history.finish().with_context(cannot_write)?;
    faults.sort_by_key(|fault| fault.from);
    downtimes.sort_by_key(|(_, from, _)| *from);
    for (member, from, to) in downtimes {
        events.down(member, from, to);
    }
    coverage::assess(&mut faults, &events, test.members, Failover::Possible);
    let verdict = match crash.or(load.violation.into_inner()) {
        Some(verdict) => verdict,
        // A wrong result matters more than a stall, and may have caused it.
        None => match (verdict::check(&path, &trial.directory, &workloads)?, stall) {
            (verdict, Some(stall)) if !verdict.is_invalid() => stall,
            (verdict, _) => verdict,
        },
    };
    let figures =
        verdict::figures(test, &totals, &workloads, load.completed.map(|count| count.into_inner()));
    Ok(Outcome { verdict, faults, figures, warnings, events })
}

/// Turns a crash or a stall into a verdict. The error's first line becomes the sentence, and the
/// quoted log after it the evidence.
fn failure(class: &'static str, error: &anyhow::Error, at: Duration) -> TrialVerdict {
    let message = error.to_string();
    let (sentence, evidence) = message.split_once('\n').unwrap_or((&message, ""));
    let verdict =
        TrialVerdict::new(Validity::Invalid(class), sentence.trim_end_matches("; its log ends:"));
    TrialVerdict { evidence: evidence.to_owned(), at: Some(at), ..verdict }
}

/// Waits until every member serves, and returns the workloads that the cluster supports.
fn prepare(
    test: &ClusterTest,
    cluster: &Cluster,
    warnings: &mut Vec<String>,
) -> Result<Vec<Workload>> {
    let mut client = Client::new()?;
    let began = Instant::now();
    let timeout = Duration::from_secs(1) * cluster.timeout_factor;
    for member in 0..cluster.size() {
        let endpoint = cluster.endpoint(member);
        while let Err(failure) =
            client.call::<pb::RangeResponse>(endpoint, Method::Range, &get("ready"), timeout)
        {
            ensure!(!interrupted(), "interrupted");
            cluster.supervise().context("the cluster did not start")?;
            if let Some(reason) = failure.unsupported() {
                bail!(
                    "the test needs linearizable reads ({reason}); `synod agreement --real` tests weaker levels"
                );
            }
            let name = cluster.name(member);
            ensure!(
                began.elapsed() < recovery_limit(cluster),
                "the cluster did not start: member {name} does not serve reads ({failure}); its log ends:\n{}",
                cluster.log_tail(member)
            );
            thread::sleep(2 * TICK);
        }
    }
    let mut workloads =
        if test.workloads.is_empty() { Workload::ALL.to_vec() } else { test.workloads.clone() };
    let needs_leases = |workload: &Workload| matches!(workload, Workload::Lease | Workload::Lock);
    let probe = client.call::<()>(cluster.endpoint(0), Method::LeaseLeases, &(), RECOVERY_MAX);
    if let Some(reason) = probe.as_ref().err().and_then(Failure::unsupported) {
        ensure!(
            !test.workloads.iter().any(needs_leases),
            "cannot test leases and locks ({reason})"
        );
        if test.workloads.is_empty() {
            warnings.push(format!("leases and locks were not tested ({reason})"));
        }
        workloads.retain(|workload| !needs_leases(workload));
    }
    Ok(workloads)
}

/// Adds a read replica before the clients start, and waits until it serves.
fn add_read_replica(cluster: &Cluster) -> Result<()> {
    let number = cluster.create_read_replica()?;
    let began = Instant::now();
    let has_failed = AtomicBool::new(false);
    let is_cancelled =
        &|| has_failed.load(Relaxed) || interrupted() || began.elapsed() > recovery_limit(cluster);
    let status = &Mutex::default();
    let addition = Replacement { cluster, number, entry: Entry::ReadReplica, status, is_cancelled };
    thread::scope(|scope| {
        let joining = scope.spawn(|| addition.join(&mut Client::new()?));
        while !joining.is_finished() {
            // The scope waits for the other thread, so an error here must cancel that thread.
            cluster.supervise().inspect_err(|_| has_failed.store(true, Relaxed))?;
            thread::sleep(TICK);
        }
        let joined = joining.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        joined.with_context(|| format!("{}\n{}", status.lock(), cluster.log_tail(number)))
    })
}

/// Stops the threads of a run, however it ends.
struct StopGuard<'a>(&'a Load<'a>);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.finish();
        // This ends the calls in flight.
        self.0.cluster.rig.kill_all();
    }
}

/// The main thread's view of a run. That thread starts a thread for each client and each fault,
/// and watches for crashed members whenever it waits.
#[derive(Clone, Copy)]
struct ClusterRun<'a> {
    test: &'a ClusterTest,
    trial: &'a Trial,
    load: &'a Load<'a>,
    nemesis: &'a Nemesis<'a>,
    workloads: &'a [Workload],
    /// The revision that each watcher has reached.
    watched: &'a [AtomicI64],
}

impl<'a> ClusterRun<'a> {
    /// Starts the clients, injects the faults, and checks that the cluster recovers from them.
    fn drive<'scope>(self, scope: &'scope Scope<'scope, '_>) -> Result<()>
    where
        'a: 'scope,
    {
        let load = self.load;
        let mut seeds = Rng::new(self.trial.seed);
        let mut processes = 0..;
        let mut session = |workload, interval| {
            Session::new(
                load,
                workload,
                processes.next().unwrap_or_default(),
                interval,
                Rng::new(seeds.next_u64()),
            )
            .context(
                "cannot create a client; lower --concurrency, or raise the limit on open files",
            )
        };
        let mut clients: Vec<(Workload, ScopedJoinHandle<'_, ()>)> = Vec::new();
        let tests = |workload| self.workloads.contains(&workload);
        // The watchers need the writes of the register clients.
        let needs_writes = tests(Workload::Register) || tests(Workload::Watch);
        let register_clients = if needs_writes { self.test.clients } else { 0 };
        // More lease and lock clients would only wait for each other, and give the checker more
        // expiries to order.
        let lease_clients = if tests(Workload::Lease) { 2 } else { 0 };
        let lock_clients = if tests(Workload::Lock) { 3 } else { 0 };
        for (workload, count, interval, body) in [
            (
                Workload::Register,
                register_clients,
                self.test.interval,
                registers::run as fn(&mut Session<'_>),
            ),
            (Workload::Lease, lease_clients, ROUND_INTERVAL, leases::run),
            (Workload::Lock, lock_clients, ROUND_INTERVAL, locks::run),
        ] {
            for _ in 0..count {
                let mut session = session(workload, interval)?;
                clients.push((workload, scope.spawn(move || body(&mut session))));
            }
        }
        for reached in self.watched {
            let mut session = session(Workload::Watch, Duration::ZERO)?;
            scope.spawn(move || watches::run(&mut session, reached));
        }

        self.inject_faults(scope)?;

        let mut final_session = session(Workload::Register, Duration::ZERO)?;
        self.check_members(&mut final_session)?;
        self.retry(|| match clients.iter().find(|(_, client)| !client.is_finished()) {
            Some((workload, _)) => {
                Err(format!("a client of the {} workload has not succeeded", workload.name()))
            }
            None => Ok(()),
        })?;
        self.check_leases_and_watches(&mut final_session)
    }

    /// Starts each fault at its time. Returns when the time limit has passed and all are undone.
    fn inject_faults<'scope>(self, scope: &'scope Scope<'scope, '_>) -> Result<()>
    where
        'a: 'scope,
    {
        let load = self.load;
        let mut faults = Vec::new();
        for (position, fault) in self.trial.schedule.0.iter().enumerate() {
            self.supervise_until(fault.at)?;
            faults.push(scope.spawn(move || self.nemesis.inject(position, fault)));
        }
        self.supervise_until(load.time_limit)?;
        // A membership change has no fixed duration, so it can outlast the time limit.
        self.retry(|| {
            if faults.iter().all(ScopedJoinHandle::is_finished) {
                return Ok(());
            }
            let log = load
                .cluster
                .changing()
                .map(|member| load.cluster.log_tail(member))
                .unwrap_or_default();
            Err(format!(
                "a membership change has not completed ({})\n{log}",
                self.nemesis.change_status.lock()
            ))
        })?;
        for fault in faults {
            fault.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(())
    }

    /// Checks that every member serves the registers, and lists exactly the members that run.
    fn check_members(self, session: &mut Session<'_>) -> Result<()> {
        let cluster = self.load.cluster;
        let mut expected: Vec<String> =
            (0..cluster.size()).map(|member| cluster.peer_url(member)).collect();
        expected.sort_unstable();
        (0..cluster.size()).try_for_each(|member| {
            let name = cluster.name(member);
            self.retry(|| {
                let silent = |failure| {
                    format!(
                        "member {name} does not serve reads ({failure})\n{}",
                        cluster.log_tail(member)
                    )
                };
                session.member = member;
                session.execute(&list(registers::DIRECTORY)).map_err(silent)?;
                let listed =
                    membership::list(&mut session.client, cluster, member).map_err(silent)?;
                let mut urls: Vec<String> =
                    listed.iter().map(|member| member.peer_urls.join(",")).collect();
                urls.sort_unstable();
                if urls == expected {
                    return Ok(());
                }
                Err(format!(
                    "member {name} lists the peers [{}], not [{}]",
                    urls.join(", "),
                    expected.join(", ")
                ))
            })
        })
    }

    /// Checks that all leases expire now that nobody renews them, and that every watcher receives
    /// one more write.
    fn check_leases_and_watches(self, session: &mut Session<'_>) -> Result<()> {
        for directory in [leases::DIRECTORY, locks::DIRECTORY] {
            self.retry(|| {
                let response = session
                    .execute(&list(directory))
                    .map_err(|failure| format!("reads fail ({failure})"))?;
                let Some(pair) = response.kvs.first() else { return Ok(()) };
                thread::sleep(10 * TICK);
                Err(format!("{} still exists, although its lease is not renewed", text(&pair.key)))
            })?;
        }
        let last = self.retry(|| {
            let response = session.execute(&put("end", self.load.unique()));
            response
                .map(|response| revision(&response.header))
                .map_err(|failure| format!("writes fail ({failure})"))
        })?;
        self.retry(|| match self.watched.iter().map(|reached| reached.load(Relaxed)).min() {
            Some(reached) if reached < last => {
                Err(format!("a watcher has reached revision {reached} of {last}"))
            }
            _ => Ok(()),
        })
    }

    /// Repeats a step of the recovery until it succeeds. Its last error becomes a [`Stall`].
    fn retry<T>(self, mut step: impl FnMut() -> Result<T, String>) -> Result<T> {
        let began = Instant::now();
        let limit = recovery_limit(self.load.cluster);
        loop {
            self.supervise()?;
            match step() {
                Ok(result) => return Ok(result),
                Err(problem) if began.elapsed() > limit => {
                    return Err(Stall { waited: limit, problem }.into());
                }
                Err(_) => thread::sleep(TICK),
            }
        }
    }

    /// Supervises the members until `time` on the clock of the history.
    fn supervise_until(self, time: Duration) -> Result<()> {
        while let Some(left) = time.checked_sub(self.load.history.now()) {
            self.supervise()?;
            thread::sleep(left.min(TICK));
        }
        Ok(())
    }

    /// Copies new log lines to the page, and fails if a member has crashed or the user has
    /// interrupted the run.
    fn supervise(self) -> Result<()> {
        ensure!(!interrupted(), "interrupted");
        let Load { cluster, history, .. } = self.load;
        for member in 0..cluster.size() {
            for line in cluster.new_log_lines(member) {
                history.events.lock().mark(Kind::Stderr, Some(member), history.now(), &line);
            }
        }
        cluster.supervise()
    }
}
