//! One run of `synod test --cluster`, in four phases:
//!
//! 1. The members start, and each must serve a read.
//! 2. Clients send requests and faults are injected, each on its own thread, until the time limit.
//! 3. All faults end, and the cluster must *recover*: every member serves, every client succeeds
//!    again, all leases expire, and every watcher catches up. A step of the recovery that does not
//!    succeed in time is a *stall*.
//! 4. The members are killed, and the checker judges whether the clients' results are correct.
//!
//! Whenever the main thread waits, it *supervises* the members: it notices crashes, starts members
//! that are joining, and copies their logs to the run's page.

use std::path::Path;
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
use super::membership::{JoinAs, MembershipChange};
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

/// The interval at which the members are supervised.
const TICK: Duration = Duration::from_millis(10);
/// The average time between the rounds of a lease or lock client.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

// The numbers of lease and lock clients are small and fixed. More lock clients would only wait for
// each other, and every further lease gives the checker one more expiry to order.
const LEASE_CLIENTS: usize = 2;
const LOCK_CLIENTS: usize = 3;

/// The cluster has not recovered from the faults.
#[derive(Debug, thiserror::Error)]
#[error("{} s after the last fault, {problem}", .waited.as_secs())]
struct Stall {
    waited: Duration,
    problem: String,
}

/// The time for the start, and for each step of the recovery. The factor is 1 without `--slow`.
fn recovery_limit(cluster: &Cluster) -> Duration {
    RECOVERY_MAX * cluster.timeout_factor
}

/// Executes a trial. A failure of the cluster is a verdict in the outcome. An error means that the
/// test itself could not run.
pub(super) fn run(test: &ClusterTest, trial: &Trial) -> Result<Outcome> {
    let cluster = Cluster::start(test, &trial.directory)?;
    let mut client = Client::new()?;
    wait_until_serving(&cluster, &mut client)?;
    let mut warnings = Vec::new();
    let workloads = choose_workloads(test, &cluster, client, &mut warnings)?;
    // Only the voters have started. The other members are read replicas, which have no vote and can
    // only join a running cluster.
    for _ in test.voters..test.members {
        add_read_replica(&cluster).context("cannot add a read replica")?;
    }

    let path = trial.directory.join("history.jsonl");
    let cannot_write = || format!("cannot write {}", path.display());
    // The history starts the run's clock, so the start of the members does not use up the time
    // limit.
    let history = History::create(&path, &test.nodes()).with_context(cannot_write)?;
    let load = Load::new(&cluster, history, trial.time_limit);
    let nemesis = Nemesis::new(&load, trial.seed);
    let breakdown = run_load(test, trial, &load, &nemesis, &workloads)?;

    let mut faults = nemesis.injected.into_inner();
    let mut downtimes = nemesis.downtimes.into_inner();
    let (totals, mut events) = load.history.finish().with_context(cannot_write)?;
    // The faults were recorded in the order of their ends, but the report and the page need them in
    // the order of their starts.
    faults.sort_by_key(|fault| fault.from);
    downtimes.sort_by_key(|(_, from, _)| *from);
    for (member, from, to) in downtimes {
        events.down(member, from, to);
    }
    // This adds to each fault what it has failed to test, such as a change of the leader.
    coverage::assess(&mut faults, &events, test.members, Failover::Possible);

    let violation = load.violation.into_inner();
    let verdict = worst_verdict(breakdown, violation, &path, &trial.directory, &workloads)?;
    let completed = load.completed.map(|count| count.into_inner());
    let figures = verdict::figures(test, &totals, &workloads, completed);
    Ok(Outcome { verdict, faults, figures, warnings, events })
}

/// A failure of the cluster that has ended a run early, with the verdict that describes it.
enum Breakdown {
    Crash(TrialVerdict),
    Stall(TrialVerdict),
}

/// Runs the clients, the faults and the recovery. When it returns, all their threads have ended and
/// the members are killed. The result is `None` if no member has crashed and the cluster has
/// recovered.
fn run_load<'a>(
    test: &'a ClusterTest,
    trial: &'a Trial,
    load: &'a Load<'a>,
    nemesis: &'a Nemesis<'a>,
    workloads: &'a [Workload],
) -> Result<Option<Breakdown>> {
    // The watch workload has as many watchers as members. Without that workload, one watcher is
    // still needed: its events show the end of leases, and which timed-out writes took effect.
    let watchers = if workloads.contains(&Workload::Watch) { test.members } else { 1 };
    // An empty store is at revision 1.
    let watcher_revisions: Vec<AtomicI64> = (0..watchers).map(|_| AtomicI64::new(1)).collect();
    let run =
        ClusterRun { test, trial, load, nemesis, workloads, watcher_revisions: &watcher_revisions };
    let result = thread::scope(|scope| {
        let _stop = StopGuard(load);
        run.drive(scope)
    });
    let Err(error) = result else { return Ok(None) };
    if error.is::<Crash>() {
        Ok(Some(Breakdown::Crash(error_verdict("crash", &error, load.history.now()))))
    } else if error.is::<Stall>() {
        Ok(Some(Breakdown::Stall(error_verdict("availability", &error, load.history.now()))))
    } else {
        // Any other error is one of the test, and says nothing about the cluster.
        Err(error)
    }
}

/// Turns a crash or a stall into a verdict. The error's first line becomes the sentence, and the
/// quoted log after it, if there is one, the evidence. `class` names the kind of failure, by which
/// `--shrink` recognizes the same failure in another run.
fn error_verdict(class: &'static str, error: &anyhow::Error, at: Duration) -> TrialVerdict {
    let message = error.to_string();
    let (first_line, log) = message.split_once('\n').unwrap_or((&message, ""));
    // The message of a crash introduces the log with these words, but the sentence must stand
    // alone.
    let sentence = first_line.trim_end_matches("; its log ends:");
    let verdict = TrialVerdict::new(Validity::Invalid(class), sentence);
    TrialVerdict { evidence: log.to_owned(), at: Some(at), ..verdict }
}

/// Chooses the verdict. A crash comes first, then a `violation` that a client has found, then a
/// violation in the history, and then a stall. The first two already make the run invalid, so the
/// history, whose check can take long, is then not checked.
fn worst_verdict(
    breakdown: Option<Breakdown>,
    violation: Option<TrialVerdict>,
    history: &Path,
    directory: &Path,
    workloads: &[Workload],
) -> Result<TrialVerdict> {
    if let Some(Breakdown::Crash(crash)) = breakdown {
        return Ok(crash);
    }
    if let Some(violation) = violation {
        return Ok(violation);
    }
    let checked = verdict::check(history, directory, workloads)?;
    match breakdown {
        // A wrong result matters more than a stall, and may have caused it. But a stall is a
        // certain failure, so it matters more than an unknown verdict.
        Some(Breakdown::Stall(stall)) if !checked.is_invalid() => Ok(stall),
        _ => Ok(checked),
    }
}

/// Waits until every member serves a linearizable read. A failure here is an error, not a verdict:
/// no fault was injected yet, so the likely cause is a wrong flag.
fn wait_until_serving(cluster: &Cluster, client: &mut Client) -> Result<()> {
    let began = Instant::now();
    let timeout = Duration::from_secs(1) * cluster.timeout_factor;
    for member in 0..cluster.size() {
        let endpoint = cluster.endpoint(member);
        // The key need not exist: any successful linearizable read shows that there is a quorum.
        while let Err(failure) =
            client.call::<pb::RangeResponse>(endpoint, Method::Range, &get("ready"), timeout)
        {
            ensure!(!interrupted(), "interrupted");
            cluster.supervise().context("the cluster did not start")?;
            // Waiting cannot help if the protocol has no linearizable reads.
            if let Some(reason) = failure.unsupported() {
                bail!(
                    "the test needs linearizable reads ({reason}); `synod experiment agreement --real` tests weaker levels"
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
    Ok(())
}

/// The workloads to run: those that the user has named, or else all that the cluster supports. Not
/// every replication protocol has leases.
fn choose_workloads(
    test: &ClusterTest,
    cluster: &Cluster,
    mut client: Client,
    warnings: &mut Vec<String>,
) -> Result<Vec<Workload>> {
    let uses_default = test.workloads.is_empty();
    let mut workloads = if uses_default { Workload::ALL.to_vec() } else { test.workloads.clone() };
    // Listing the leases changes nothing, and shows whether the protocol has them. Only an explicit
    // refusal counts: after any other failure, leases are tested.
    let probe = client.call::<()>(cluster.endpoint(0), Method::LeaseLeases, &(), RECOVERY_MAX);
    if let Err(failure) = probe
        && let Some(reason) = failure.unsupported()
    {
        // A workload that the user has named must not be dropped silently. Default workloads are
        // dropped with a warning. A user who named only other workloads loses nothing, and gets no
        // warning.
        let asks_for_leases = test.workloads.iter().any(|workload| workload.needs_leases());
        ensure!(!asks_for_leases, "cannot test leases and locks ({reason})");
        if uses_default {
            warnings.push(format!("leases and locks were not tested ({reason})"));
        }
        workloads.retain(|workload| !workload.needs_leases());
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
    let addition =
        MembershipChange { cluster, number, join_as: JoinAs::ReadReplica, status, is_cancelled };
    thread::scope(|scope| {
        // `join` blocks until the new member serves, but only the supervision starts that member.
        // So `join` gets a second thread, while this one supervises.
        let joining = scope.spawn(|| addition.join(&mut Client::new()?));
        while !joining.is_finished() {
            if let Err(error) = cluster.supervise() {
                // The scope waits for the other thread, so that thread must be cancelled.
                has_failed.store(true, Relaxed);
                return Err(error);
            }
            thread::sleep(TICK);
        }
        let joined = joining.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // The error says only that the change was cancelled. `status` names the step that hung.
        joined.with_context(|| format!("{}\n{}", status.lock(), cluster.log_tail(number)))
    })
}

/// Stops the threads of a run, even after an error or a panic. Their scope would otherwise wait
/// for them for ever.
struct StopGuard<'a>(&'a Load<'a>);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.stop();
        // This ends the calls in flight.
        self.0.cluster.rig.kill_all();
    }
}

/// Creates the sessions of a run. Each gets the next process number, which identifies it in the
/// history. Each also gets its own random generator, so that the timing of the threads does not
/// decide which client gets which random numbers.
struct SessionFactory<'a> {
    load: &'a Load<'a>,
    seeds: Rng,
    next_process: usize,
}

impl<'a> SessionFactory<'a> {
    fn create(&mut self, workload: Workload, interval: Duration) -> Result<Session<'a>> {
        let process = self.next_process;
        self.next_process += 1;
        Session::new(self.load, workload, process, interval, self.seeds.fork()).context(
            "cannot create a client; lower --concurrency, or raise the limit on open files",
        )
    }
}

/// The thread of a client that works in rounds. It ends after its first success after the faults.
struct ClientThread<'scope> {
    workload: Workload,
    thread: ScopedJoinHandle<'scope, ()>,
}

/// The main thread's view of a run. That thread starts a thread for each client and each fault,
/// and supervises the members whenever it waits.
#[derive(Clone, Copy)]
struct ClusterRun<'a> {
    test: &'a ClusterTest,
    trial: &'a Trial,
    load: &'a Load<'a>,
    nemesis: &'a Nemesis<'a>,
    workloads: &'a [Workload],
    /// The revision that each watcher has reached.
    watcher_revisions: &'a [AtomicI64],
}

impl<'a> ClusterRun<'a> {
    /// Starts the clients, injects the faults, and checks that the cluster recovers from them.
    fn drive<'scope>(self, scope: &'scope Scope<'scope, '_>) -> Result<()>
    where
        'a: 'scope,
    {
        let seeds = Rng::new(self.trial.seed);
        let mut sessions = SessionFactory { load: self.load, seeds, next_process: 0 };
        let clients = self.start_clients(scope, &mut sessions)?;
        for reached in self.watcher_revisions {
            // Watchers do not work in rounds, so they need no interval between rounds.
            let mut session = sessions.create(Workload::Watch, Duration::ZERO)?;
            scope.spawn(move || watches::run(&mut session, reached));
        }

        self.inject_faults(scope)?;

        // The main thread's own client, for the requests that check the recovery. It has no rounds
        // either.
        let session = &mut sessions.create(Workload::Register, Duration::ZERO)?;
        // The order matters. The clients must have ended before their leases can all expire, and
        // the leases must have expired before the last write, so that the watchers see those
        // deletions.
        self.await_members(session)?;
        self.await_clients(&clients)?;
        self.await_expiry_of_leases(session)?;
        self.await_watchers(session)
    }

    /// Starts the register, lease and lock clients. The register clients must get the process
    /// numbers from 0, and so come first. They derive their roles from those numbers: clients 2, 5
    /// and 8 only read, from members 0, 1 and 2.
    fn start_clients<'scope>(
        self,
        scope: &'scope Scope<'scope, '_>,
        sessions: &mut SessionFactory<'a>,
    ) -> Result<Vec<ClientThread<'scope>>>
    where
        'a: 'scope,
    {
        let mut clients = Vec::new();
        let mut start = |workload, count, interval, run: fn(&mut Session<'_>)| -> Result<()> {
            for _ in 0..count {
                let mut session = sessions.create(workload, interval)?;
                let thread = scope.spawn(move || run(&mut session));
                clients.push(ClientThread { workload, thread });
            }
            Ok(())
        };
        let workloads = self.workloads;
        // The watchers need the writes of the register clients.
        if workloads.contains(&Workload::Register) || workloads.contains(&Workload::Watch) {
            let ClusterTest { register_clients, register_interval, .. } = *self.test;
            start(Workload::Register, register_clients, register_interval, registers::run)?;
        }
        if workloads.contains(&Workload::Lease) {
            start(Workload::Lease, LEASE_CLIENTS, ROUND_INTERVAL, leases::run)?;
        }
        if workloads.contains(&Workload::Lock) {
            start(Workload::Lock, LOCK_CLIENTS, ROUND_INTERVAL, locks::run)?;
        }
        Ok(clients)
    }

    /// Starts each fault at its time. Returns when the time limit has passed and all are undone.
    fn inject_faults<'scope>(self, scope: &'scope Scope<'scope, '_>) -> Result<()>
    where
        'a: 'scope,
    {
        let mut faults = Vec::new();
        // The schedule is ordered by the faults' starts.
        for (position, fault) in self.trial.schedule.0.iter().enumerate() {
            self.supervise_until(fault.at)?;
            faults.push(scope.spawn(move || self.nemesis.inject(position, fault)));
        }
        self.supervise_until(self.load.time_limit)?;
        // All other faults end at the time limit, but a membership change continues until it is
        // complete. It needs the supervision meanwhile, so its thread is polled before it is
        // joined.
        self.retry(|| {
            if faults.iter().all(ScopedJoinHandle::is_finished) {
                return Ok(());
            }
            Err(self.describe_pending_change())
        })?;
        for fault in faults {
            fault.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        Ok(())
    }

    fn describe_pending_change(self) -> String {
        let cluster = self.load.cluster;
        let log = match cluster.changing_member() {
            Some(member) => cluster.log_tail(member),
            None => String::new(),
        };
        let step = self.nemesis.change_status.lock();
        format!("a membership change has not completed ({step})\n{log}")
    }

    /// Waits until every member serves the registers, and its member list has exactly the members
    /// that the test runs. A difference means that a membership change was lost or has left a
    /// member behind. The lists are compared by their sorted peer URLs, because their order has no
    /// meaning.
    fn await_members(self, session: &mut Session<'_>) -> Result<()> {
        let cluster = self.load.cluster;
        let mut peer_urls: Vec<String> =
            (0..cluster.size()).map(|member| cluster.peer_url(member)).collect();
        peer_urls.sort_unstable();
        for member in 0..cluster.size() {
            self.retry(|| check_member(session, member, &peer_urls))?;
        }
        Ok(())
    }

    /// Waits until every client has had a successful round after the faults.
    fn await_clients(self, clients: &[ClientThread<'_>]) -> Result<()> {
        self.retry(|| match clients.iter().find(|client| !client.thread.is_finished()) {
            Some(client) => Err(format!(
                "a client of the {} workload has not succeeded",
                client.workload.name()
            )),
            None => Ok(()),
        })
    }

    /// Waits until the keys of all leases are gone. The clients have ended, so nobody renews them.
    fn await_expiry_of_leases(self, session: &mut Session<'_>) -> Result<()> {
        // The directory of a workload that did not run is empty, and passes at once.
        for directory in [leases::DIRECTORY, locks::DIRECTORY] {
            self.retry(|| {
                let response = session
                    .execute(&list(directory))
                    .map_err(|failure| format!("reads fail ({failure})"))?;
                let Some(pair) = response.kvs.first() else { return Ok(()) };
                // An expiry takes seconds, and each of these reads lengthens the history.
                thread::sleep(10 * TICK);
                Err(format!("{} still exists, although its lease is not renewed", text(&pair.key)))
            })?;
        }
        Ok(())
    }

    /// Writes once more, and waits until every watcher has received that write. The history then
    /// has the events of all earlier writes.
    fn await_watchers(self, session: &mut Session<'_>) -> Result<()> {
        let last =
            self.retry(|| match session.execute(&put("end", self.load.unique_number())) {
                Ok(response) => Ok(revision(&response.header)),
                Err(failure) => Err(format!("writes fail ({failure})")),
            })?;
        self.retry(|| {
            let slowest = self.watcher_revisions.iter().map(|reached| reached.load(Relaxed)).min();
            match slowest {
                Some(reached) if reached < last => {
                    Err(format!("a watcher has reached revision {reached} of {last}"))
                }
                _ => Ok(()),
            }
        })
    }

    /// Repeats a step of the recovery until it succeeds. If that takes too long, its last error
    /// becomes a [`Stall`]. Each step gets the whole limit, counted from its own start.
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

/// Checks once that a member serves the registers, and lists exactly the sorted `peer_urls`. The
/// read goes into the history, so the checker notices a member that has lost writes.
fn check_member(
    session: &mut Session<'_>,
    member: usize,
    peer_urls: &[String],
) -> Result<(), String> {
    let cluster = session.load.cluster;
    let name = cluster.name(member);
    let not_serving = |failure: Failure| {
        format!("member {name} does not serve reads ({failure})\n{}", cluster.log_tail(member))
    };
    // A session moves to a random member after a failure, so each attempt sets the member again.
    session.member = member;
    session.execute(&list(registers::DIRECTORY)).map_err(not_serving)?;
    let listed = membership::list(&mut session.client, cluster, member).map_err(not_serving)?;
    let mut listed_urls: Vec<String> = listed.iter().map(|peer| peer.peer_urls.join(",")).collect();
    listed_urls.sort_unstable();
    if listed_urls == peer_urls {
        return Ok(());
    }
    Err(format!(
        "member {name} lists the peers [{}], not [{}]",
        listed_urls.join(", "),
        peer_urls.join(", ")
    ))
}
