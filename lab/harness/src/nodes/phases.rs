//! The course of a run. [`ProgramRun::execute`] takes it through these steps:
//!
//! 1. **Startup.** All nodes start, and answer `init`.
//! 2. **Load.** Clients send requests at `--rate` until the time limit, while the faults occur.
//!    Between the faults, the cluster must [make progress](super::progress).
//! 3. **Recovery.** All faults end, and requests continue until the nodes
//!    [serve again](super::recovery).
//! 4. **Final reads.** The nodes are [asked for their data](super::final_reads), to find lost
//!    writes.
//!
//! The code reads as if it blocked. Each wait calls [`ProgramRun::turn`], which routes messages,
//! times out requests and injects faults in the meantime.
//!
//! A consistent history is not enough to pass: a cluster that stays down has one too. So the steps
//! return why the run *shows too little*, if it does, and the verdict is then unknown.
//!
//! `FinalReaders` says who must answer the final reads: `All` nodes, `Any` one, or `None` if the
//! workload stores nothing. The numbers below are rules of thumb, most of which trade the length of
//! a run against how much it shows.

use std::time::Duration;

use serde_json::json;

use super::history::HISTORY_BYTES_MAX;
use super::node::{NodeProcess, Stage};
use super::progress::stages;
use super::recovery::ROUND_INTERVAL;
use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::Figure;
use crate::workloads::{Conditions, FinalReaders, Name};

/// Stale final reads are repeated for a limited time. That time divided by this number is the wait
/// between two passes.
const READ_BACK_ROUNDS: u32 = 10;

/// How long the final reads of `synod test` may take, or `--time-limit` if that is longer. The run
/// then ends without them, and says so.
const FINAL_READS_TIME_MAX: Duration = Duration::from_secs(120);

/// How many *closing rounds* restarted nodes get after the load. In each round, each idle client
/// sends one request.
const CLOSING_ROUNDS: usize = 10;

/// For how long requests are sent after the load, to show what restarted nodes have lost.
const CLOSING_TIME: Duration = Duration::from_secs(2);

/// How far the load may fall behind its rate and still catch up.
const CATCH_UP: Duration = Duration::from_millis(50);

/// The most requests that `synod test --server` sends at the same instant.
const BURST_REQUESTS_MAX: usize = 8;

/// How many rounds of requests may pass beyond the recovery time, as long as none of them fails.
/// Requests are random, so the kind that is still missing may need some rounds to come up.
const SPARE_ROUNDS: usize = 30;

/// A run that reaches less than this share of `--rate` gets a warning.
const LOW_RATE: f64 = 0.8;

/// A run that waits for a CPU for more than this share of its time gets a warning.
const BUSY_SHARE: f64 = 0.25;

/// By what factor a busy machine may extend the `--recovery-time` of `synod test`.
const RECOVERY_STRETCH_MAX: u32 = 3;

/// After servers have taken this long to restart, the history so far is checked.
const SLOW_RESTART: Duration = Duration::from_secs(10);

/// The end of a recovery time, which has passed as soon as one of its two times has.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    /// The end on the timeout clock, which stands still while the nodes wait for a CPU.
    on_timeout_clock: Duration,
    /// The end in real time, so that a busy machine cannot extend the run without bound.
    in_real_time: Duration,
}

impl ProgramRun<'_> {
    /// Runs all phases. Returns why the run shows too little, if it does.
    pub(super) fn execute(&mut self) -> Step<Option<String>> {
        self.start_cluster()?;
        // `None` does not pass the run here: the servers' failures have been recorded, and become
        // the verdict.
        if self.are_all_abandoned() {
            return Ok(None);
        }
        self.prepare_load();
        self.phase = Phase::Load;
        let start = self.now();
        let cpu_wait_at_start = self.cpu_wait.total();
        let paused = self.load()?;
        self.measure_load(self.now() - start, paused, self.cpu_wait.total() - cpu_wait_at_start);

        self.heal()?;
        self.phase = Phase::Recovery;
        self.recovery.judged_from = self.now();
        self.events.mark(Kind::Note, None, self.now(), "the load and all faults end");
        // A run that has a violation already need not wait for the recovery. The history is checked
        // again for the verdict, which reports the violation.
        if self.is_invalid_before_recovery()? {
            return Ok(None);
        }
        self.settle()?;
        // Without operations there is nothing to verify, and the verdict says so.
        if self.history.operations == 0 {
            return Ok(None);
        }
        if self.are_all_abandoned() {
            return Ok(Some(
                "no node runs any more, so nothing shows which data is left".to_owned(),
            ));
        }
        self.verify_recovery()
    }

    /// Starts all nodes, and waits until each is ready or has been given up.
    fn start_cluster(&mut self) -> Step {
        self.plan_startup_losses();
        for node in 0..self.nodes.len() {
            self.start_node(node)?;
        }
        self.settle()
    }

    fn prepare_load(&mut self) {
        // The recovery is judged from `faults_ended` on, where zero means that there was no fault.
        // A fault of the startup does not count, because it had no data of clients to harm.
        self.recovery.faults_ended = Duration::ZERO;
        // A server rarely syncs the files that it creates at its first start, and need not: on a
        // real machine the kernel has written them long before a power loss.
        for disk in self.nodes.iter().filter_map(|node| node.disk.as_ref()) {
            disk.sync();
        }
        // A workload that stores data has recovered only if both reads and writes work again.
        if self.program.workload.has_reads() {
            self.recovery.expect_reads_and_writes();
        }
    }

    /// Waits until the nodes serve again, and makes the final reads. Returns why the run shows too
    /// little, if it does.
    fn verify_recovery(&mut self) -> Step<Option<String>> {
        let readers = self.program.workload.final_readers();
        let deadline = self.deadline_after(self.program.recovery_time);
        // Where every node must answer the final reads, those reads show each node's losses and
        // hangs. Where one answer is enough, two other steps look for them: restarted nodes get
        // extra requests, and silent nodes are probed.
        let all_must_answer = readers == FinalReaders::All;
        // `lin-kv` needs no extra requests, because its final reads ask each serving node for all
        // written keys.
        if !all_must_answer && self.program.workload.name != Name::LinKv {
            self.exercise_restarted_nodes()?;
        }
        self.await_recovery(deadline)?;
        // Servers are not probed, because the silent one may be their client program.
        if !all_must_answer && self.servers.is_empty() {
            self.probe_unresponsive_nodes(deadline)?;
        }
        // The findings name the nodes and the types of request that still fail. Their `objection`,
        // if there is one, is why the run shows too little.
        let findings = self.recovery.findings(&self.program.nodes);
        self.warnings.extend(findings.warnings);
        if readers == FinalReaders::None {
            return Ok(findings.objection);
        }

        // Replicas that are only eventually consistent get time to agree before they are read.
        let quiet_end = self.deadline_after(self.program.recovery_time);
        while self.program.workload.needs_quiet_time() && !self.has_passed(quiet_end) {
            self.turn(Duration::MAX)?;
        }
        self.await_convergence()?;
        self.events.mark(Kind::Note, None, self.now(), "the final reads start");
        let incomplete_reads = self.read_back(readers)?;
        if findings.objection.is_none() {
            return Ok(incomplete_reads);
        }
        // A cluster that has not recovered explains its failed reads, so they are only a warning.
        self.warnings.extend(incomplete_reads);
        Ok(findings.objection)
    }

    /// Makes the final reads. Where they may be stale, it repeats them until they show every
    /// acknowledged write, or the time for that is over. Returns why they are incomplete, if they
    /// are.
    fn read_back(&mut self, readers: FinalReaders) -> Step<Option<String>> {
        // Replicated servers may lag by `--convergence-time` on top of `--recovery-time`.
        let patience = self.program.recovery_time + self.convergence_time();
        let deadline = self.deadline_after(patience);
        let time_limit = FINAL_READS_TIME_MAX.max(self.trial.time_limit);
        loop {
            let incomplete_reads = self.final_reads(readers, time_limit)?;
            // Incomplete reads get no further pass, because each failed read was retried already.
            let may_repeat = incomplete_reads.is_none()
                && self.program.workload.allows_stale_final_reads()
                && !self.has_passed(deadline);
            if !may_repeat {
                return Ok(incomplete_reads);
            }
            // A stale read can make a write seem late or lost, so another pass may still find the
            // write.
            let audit = self.audit();
            if audit.lost == 0 && audit.lagging_node.is_none() {
                return Ok(None);
            }
            self.wait(patience / READ_BACK_ROUNDS)?;
            self.workload.repeat_final_reads();
        }
    }

    fn are_all_abandoned(&self) -> bool {
        (0..self.nodes.len()).all(|node| self.is_abandoned(node))
    }

    /// Reports the rate that was reached and the waits for a CPU. A low rate or a busy machine
    /// distorts the other figures.
    fn measure_load(&mut self, duration: Duration, paused: Duration, cpu_wait: Duration) {
        // The clients that only read during faults send their requests on top of `--rate`.
        let sent = (self.history.operations - self.clients.reader_requests) as f64;
        let wanted = self.program.rate;
        let seconds = (duration - paused).as_secs_f64();
        let rate = sent / seconds;
        let busy = cpu_wait.div_duration_f64(duration).min(1.0);
        let waits = format!("threads waited for a CPU {:.0} % of the time", busy * 100.0);
        // The intervals between requests are random, so a short run may fall short by chance. The
        // margin is two standard deviations of a Poisson count.
        let margin = 2.0 * sent.sqrt();
        let is_too_slow = sent + margin < LOW_RATE * wanted * seconds;
        if is_too_slow {
            self.warnings.push(format!(
                "the clients reached {rate:.1} requests a second instead of --rate {wanted}, because replies were slow or nodes down; \
                 figures per operation are too high. More clients (--concurrency) may help"
            ));
        }
        if busy > BUSY_SHARE {
            self.warnings.push(format!(
                "the machine was busy: {waits}; timeouts were extended by that, and latencies are too high"
            ));
        }
        let lines = vec![format!("{rate:.1} requests a second; {waits}")];
        self.load_figure = Some(Figure {
            name: "load",
            lines,
            json: json!({"per_second": rate, "cpu_wait": busy}),
        });
    }

    /// The end of a wait that starts now. A busy machine extends it, by a bounded factor.
    pub(super) fn deadline_after(&self, time: Duration) -> Deadline {
        Deadline {
            on_timeout_clock: self.timeout_clock() + time,
            in_real_time: self.now() + time * RECOVERY_STRETCH_MAX,
        }
    }

    pub(super) fn has_passed(&self, deadline: Deadline) -> bool {
        self.timeout_clock() >= deadline.on_timeout_clock || self.now() >= deadline.in_real_time
    }

    /// Waits a while for the restarts. If a server is still missing then, returns whether the
    /// history so far is invalid.
    ///
    /// A server that has lost data often cannot rejoin. If the others show the loss, the wait for
    /// it would add nothing.
    fn is_invalid_before_recovery(&mut self) -> Step<bool> {
        let end = self.now() + SLOW_RESTART;
        while !self.is_settled() && self.now() < end {
            self.turn(end)?;
        }
        // An early check needs two things. The history must show a loss without final reads, as any
        // read of a linearizable register does. And the nodes must be servers, because only a
        // server is waited for and then abandoned: a program of `--bin` that does not come back
        // ends the run as a crash or a hang.
        let can_judge_early =
            !self.servers.is_empty() && self.program.workload.is_linearizable_register();
        if self.is_settled() || !can_judge_early {
            return Ok(false);
        }
        // Ask the servers that are back, so that the history shows what they have. With `--rate 0`
        // the user wants no requests, and gets none here either.
        let end = self.now() + CLOSING_TIME;
        while self.now() < end && self.program.rate > 0.0 {
            self.send_next(|_| true)?;
            self.turn(end)?;
        }
        self.history.flush()?;
        // An empty history cannot be read for a check, and violates nothing.
        if self.history.operations == 0 {
            return Ok(false);
        }
        // A server is still down, and no final read was made. So the checker must not demand a
        // reply to every request, or take data that was not read for lost.
        let conditions = Conditions { nodes_were_stopped: true, final_reads_are_complete: false };
        let verdict =
            self.program.workload.check(&self.history.path, &self.trial.directory, conditions)?;
        Ok(verdict.is_invalid())
    }

    /// Whether all nodes are ready or given up, and no request is in flight. With `--server`, a
    /// node has further client processes, which must have tried to start too, or the next phase
    /// would begin with fewer clients. No `startup-power` fault may be waiting, because its node is
    /// about to go down again even if it is ready.
    fn is_settled(&self) -> bool {
        self.clients.are_idle()
            && !self.awaits_extra_clients()
            && self.startup_losses.is_empty()
            && self.are_nodes_ready()
    }

    pub(super) fn are_nodes_ready(&self) -> bool {
        (0..self.nodes.len())
            .all(|node| self.nodes[node].stage == Stage::Ready || self.is_abandoned(node))
    }

    /// Waits until all nodes are ready and no request is in flight. Timeouts bound the wait.
    pub(super) fn settle(&mut self) -> Step {
        // During the load, a server that keeps exiting is not abandoned, so it needs its own bound.
        let deadline = self.deadline_after(self.program.init_timeout + self.program.timeout);
        while !self.is_settled() {
            if self.phase == Phase::Load && self.has_passed(deadline) {
                break;
            }
            self.turn(Duration::MAX)?;
        }
        Ok(())
    }

    /// Sends requests until the time limit, while the event loop injects the faults. Returns for how
    /// long the checks between the faults have paused the load.
    fn load(&mut self) -> Step<Duration> {
        let time_limit = self.trial.time_limit;
        let mut faults = self.trial.schedule.0.clone();
        // The file of `--server` may name a target for each fault that it defines. A random
        // schedule has those targets already, but one from `--schedule` does not.
        for fault in &mut faults {
            self.program.apply_own_target(fault);
        }
        // The schedule's times count from here. A check that delays a fault also delays all later
        // ones and the time limit, so that the run loses none of its faults.
        let mut origin = self.now();
        let mut paused = Duration::ZERO;
        for stage in stages(faults, self.program.quiet_period(), time_limit) {
            let end = origin + time_limit;
            self.nemesis.plan(&stage.faults, origin);
            self.advance_faults(self.now())?;
            let Some(quiet_until) = stage.quiet_until else {
                self.send_load(end, |_| false)?;
                break;
            };
            if !stage.faults.is_empty() {
                self.send_load(end, |run| run.nemesis.is_idle())?;
                // Faults that wait for their moment may last until the time limit.
                if !self.nemesis.is_idle() {
                    break;
                }
                paused += self.duration_of(Self::check_replicas)?;
            }
            self.send_load(origin + quiet_until, |_| false)?;
            // After the last quiet period, the recovery phase makes the second check.
            if quiet_until == time_limit || self.is_history_full() {
                break;
            }
            paused += self.duration_of(Self::check_service)?;
            origin = self.now() - quiet_until;
        }
        if self.is_history_full() {
            let seconds = (self.now() - origin).as_secs();
            let limit = HISTORY_BYTES_MAX >> 20;
            self.warnings.push(format!(
                "the load ended after {seconds} s, when the history reached {limit} MiB"
            ));
        }
        Ok(paused)
    }

    fn duration_of(&mut self, step: fn(&mut Self) -> Step) -> Step<Duration> {
        let start = self.now();
        step(self)?;
        Ok(self.now() - start)
    }

    fn is_history_full(&self) -> bool {
        self.history.bytes > HISTORY_BYTES_MAX
    }

    /// Sends requests at `--rate` until `end`, or until `is_done`.
    fn send_load(&mut self, end: Duration, is_done: fn(&Self) -> bool) -> Step {
        // With `--rate 0` no request is ever due, and the loop only lets the faults occur.
        let mut next_send = if self.program.rate > 0.0 { self.now() } else { end };
        loop {
            let now = self.now();
            if now >= end || is_done(self) || self.is_history_full() {
                return Ok(());
            }
            // Without this bound, all requests that a stall has delayed would follow it in one
            // burst.
            next_send = next_send.max(now.saturating_sub(CATCH_UP));
            while next_send <= now {
                let sent = self.send_burst()?;
                // No client is free. The request stays due, and is sent when one is.
                if sent == 0 {
                    break;
                }
                // Each request of a burst uses up one interval, so that the mean rate stays
                // `--rate`.
                for _ in 0..sent {
                    next_send += self.draw_request_interval();
                }
            }
            // If a request is still due, no client is free. A reply or a timeout then ends the
            // wait, and waking at `next_send` would only spin.
            let wake = if next_send > now { next_send.min(end) } else { end };
            self.turn(wake)?;
        }
    }

    /// The time between two requests of the load. It is uniform, with a mean of 1 / `--rate`.
    fn draw_request_interval(&mut self) -> Duration {
        let seconds = 2.0 * self.rng.unit() / self.program.rate;
        // The cap keeps a tiny rate from overflowing the duration.
        Duration::from_secs_f64(seconds.min(1e9))
    }

    /// Sends the next requests of the load, and returns their number.
    ///
    /// Servers get several at once. They answer in a millisecond or two, so evenly spaced requests
    /// would rarely overlap.
    fn send_burst(&mut self) -> Step<u64> {
        let wanted = if self.servers.is_empty() {
            1
        } else {
            self.rng.between(1, self.program.clients.min(BURST_REQUESTS_MAX) as u64)
        };
        let mut sent = 0;
        while sent < wanted && self.send_next(|_| true)? {
            sent += 1;
        }
        Ok(sent)
    }

    /// Lets a random idle client send a request, if there is one whose node is ready and
    /// `eligible`. Returns whether there was one. It skips a client that is [in
    /// reserve](super::readers).
    fn send_next(&mut self, eligible: fn(&NodeProcess) -> bool) -> Step<bool> {
        let idle = &self.clients.idle;
        if idle.is_empty() {
            return Ok(false);
        }
        // The search starts at a random place in the list, and wraps around.
        let first = self.rng.below(idle.len() as u64) as usize;
        let can_send = |place: &usize| {
            let client = idle[*place];
            self.can_send(client)
                && !self.is_in_reserve(client)
                && eligible(&self.nodes[self.clients.all[client].node])
        };
        let Some(place) = (first..idle.len()).chain(0..first).find(can_send) else {
            return Ok(false);
        };
        let client = self.clients.idle.swap_remove(place);
        let request = self.workload.next(client);
        self.send_request(client, request)?;
        Ok(true)
    }

    /// Sends some requests to each node that was killed. A node that starts slowly may have got no
    /// request since its restart, and then nothing shows what it has lost.
    fn exercise_restarted_nodes(&mut self) -> Step {
        let end = self.now() + CLOSING_TIME;
        for _ in 0..CLOSING_ROUNDS {
            // Each round may last a whole timeout, so the time is limited as well as the rounds.
            // With `--rate 0` the user wants no requests.
            if self.now() < end && self.program.rate > 0.0 {
                self.send_round(|node| node.was_killed)?;
            }
        }
        Ok(())
    }

    /// Sends requests until each type of request has succeeded and everything that failed under
    /// faults works again, or until `deadline` has passed.
    fn await_recovery(&mut self, deadline: Deadline) -> Step {
        for round in 0.. {
            // A type of request that has never succeeded keeps the run from passing, so it gets
            // more chances here.
            let lacks_success = self.history.tallies.values().any(|tally| tally.ok == 0);
            let has_recovered = !lacks_success && !self.recovery.needs_more_requests();
            // Requests are random, so a missing type may just not have come up yet. While nothing
            // fails, a few rounds may therefore exceed the deadline.
            let has_spare_round = round < SPARE_ROUNDS && !self.recovery.has_failures();
            let is_late = self.has_passed(deadline) && !has_spare_round;
            if has_recovered || is_late {
                break;
            }
            // A node may refuse requests at once. Without a pause, the rounds would then fill the
            // history with failures.
            let next_round = self.now() + ROUND_INTERVAL;
            self.send_round(|_| true)?;
            self.wait(next_round.saturating_sub(self.now()))?;
        }
        Ok(())
    }

    /// Each client of an `eligible` node sends one request, and waits for the result.
    pub(super) fn send_round(&mut self, eligible: fn(&NodeProcess) -> bool) -> Step {
        while self.send_next(eligible)? {}
        self.settle()
    }

    /// Sends more requests to each node whose last request timed out, to see whether it is alive. A
    /// timeout under faults is normal, but a node that stays silent without faults hangs.
    fn probe_unresponsive_nodes(&mut self, deadline: Deadline) -> Step {
        let start = self.now();
        loop {
            self.send_round(|node| node.unanswered.is_some())?;
            let all_answer = self.nodes.iter().all(|node| node.unanswered.is_none());
            if all_answer || self.has_passed(deadline) {
                break;
            }
            self.turn(Duration::MAX)?;
        }
        // A node is accused only if it has printed no message at all since the probing began.
        let is_silent = |node: &NodeProcess| node.unanswered.is_some() && node.last_output < start;
        if let Some(silent) = self.nodes.iter().position(is_silent) {
            return Err(self.blame_for_hang(silent));
        }
        // A node that still prints may be waiting for a leader, which no workload requires it to
        // find.
        for node in self.nodes.iter().filter(|node| node.unanswered.is_some()) {
            let name = &node.name;
            let what = node.describe_unanswered();
            self.warnings.push(format!("{name} may hang: it still sends messages, but {what}"));
        }
        Ok(())
    }
}
