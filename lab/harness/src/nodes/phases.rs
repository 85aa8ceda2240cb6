//! The course of a run: startup, load under faults, recovery, and the final reads.

use std::time::Duration;

use serde_json::json;
use synod_rig::disk::Disk;

use super::history::HISTORY_BYTES_MAX;
use super::node::{NodeProcess, Stage};
use super::run::{Phase, ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::Figure;
use crate::workloads::{Conditions, FinalReaders, Name};

/// How often a final read is tried.
const FINAL_ATTEMPTS: u32 = 3;

/// How often the final reads are repeated while they lack acknowledged writes.
const READ_BACK_ROUNDS: u32 = 10;

/// The wait before a failed final read is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long the final reads of `synod test` may take, or `--time-limit` if that is longer. The run
/// then ends without them, and says so.
const FINAL_READS_TIME_MAX: Duration = Duration::from_secs(120);

/// How many rounds of requests restarted nodes get after the load.
const CLOSING_ROUNDS: usize = 10;

/// The time after which no further closing round starts.
const CLOSING_TIME: Duration = Duration::from_secs(2);

/// The pace of requests while a cluster that has refused them recovers.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// How far the load may fall behind its rate and still catch up.
const CATCH_UP: Duration = Duration::from_millis(50);

/// The most requests that `synod test --server` sends at the same instant.
const BURST_REQUESTS_MAX: usize = 8;

/// How many rounds of requests may pass beyond the recovery time, as long as none of them fails.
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
    /// The end on the clock of timeouts, which stands still while the nodes wait for a CPU.
    on_timeout_clock: Duration,
    /// The end in real time, so that a busy machine cannot extend the run without bound.
    latest: Duration,
}

/// The progress of one node's final reads.
struct FinalReader {
    node: usize,
    /// How often the current read has failed.
    failures: u32,
    /// When the failed read is repeated.
    retry_at: Option<Duration>,
}

enum FinalReadStatus {
    InProgress,
    /// Nothing is left to read, or the node has been abandoned.
    Done,
    /// A read has failed too often, the last time with this error.
    Failed(String),
}

impl ProgramRun<'_> {
    /// Runs all phases. Returns why the run shows too little, if it does.
    pub(super) fn execute(&mut self) -> Step<Option<String>> {
        self.plan_startup_losses();
        (0..self.nodes.len()).try_for_each(|node| self.start_node(node))?;
        self.settle()?;
        if self.are_all_abandoned() {
            return Ok(None);
        }
        // Only the faults during the load can harm the clients' data.
        self.recovery.faults_ended = Duration::ZERO;
        // The machines were set up long ago: installations rarely sync, and the kernel would have
        // done it.
        self.nodes.iter().filter_map(|node| node.disk.as_ref()).for_each(Disk::sync);
        if self.program.workload.has_reads() {
            self.recovery.expect_reads_and_writes();
        }
        self.phase = Phase::Load;
        let start = self.now();
        let waited = self.cpu_wait.total();
        self.load()?;
        self.measure_load(self.now() - start, self.cpu_wait.total() - waited);
        self.heal()?;
        self.phase = Phase::Recovery;
        self.recovery.load_ended = self.now();
        self.events.mark(Kind::Note, None, self.now(), "the load and all faults end");
        if self.is_lost_already()? {
            return Ok(None);
        }
        self.settle()?;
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

    /// Waits until the nodes serve again, and makes the final reads. Returns why the run shows too
    /// little, if it does.
    fn verify_recovery(&mut self) -> Step<Option<String>> {
        let readers = self.program.workload.final_readers();
        let deadline = self.deadline_after(self.program.recovery_time);
        if readers != FinalReaders::All && self.program.workload.name != Name::LinKv {
            self.exercise_restarted_nodes()?;
        }
        self.await_recovery(deadline)?;
        if readers != FinalReaders::All && self.servers.is_empty() {
            self.probe_unresponsive_nodes(deadline)?;
        }
        let (unrecovered, warnings) = self.recovery.findings(&self.program.nodes);
        self.warnings.extend(warnings);
        if readers == FinalReaders::None {
            return Ok(unrecovered);
        }
        let converged = self.deadline_after(self.program.recovery_time);
        while self.program.workload.needs_quiet_time() && !self.has_passed(converged) {
            self.turn(Duration::MAX)?;
        }
        self.await_convergence()?;
        self.events.mark(Kind::Note, None, self.now(), "the final reads start");
        let unread = self.read_back(readers)?;
        if unrecovered.is_none() {
            return Ok(unread);
        }
        self.warnings.extend(unread);
        Ok(unrecovered)
    }

    /// Makes the final reads. Where they may be stale, it repeats them until they have all
    /// acknowledged writes, or the time for that is over. Returns why they are incomplete, if they
    /// are.
    fn read_back(&mut self, readers: FinalReaders) -> Step<Option<String>> {
        let patience = self.program.recovery_time + self.convergence_time();
        let deadline = self.deadline_after(patience);
        loop {
            let unread = self.final_reads(readers)?;
            if unread.is_some()
                || !self.program.workload.allows_stale_final_reads()
                || self.has_passed(deadline)
            {
                return Ok(unread);
            }
            let audit = self.audit();
            if audit.lost + audit.late == 0 {
                return Ok(None);
            }
            self.wait(patience / READ_BACK_ROUNDS)?;
            self.workload.repeat_final_reads();
        }
    }

    fn are_all_abandoned(&self) -> bool {
        (0..self.nodes.len()).all(|node| self.is_abandoned(node))
    }

    /// Reports the rate that was reached and the waits for a CPU, since both distort the other
    /// figures.
    fn measure_load(&mut self, duration: Duration, waited: Duration) {
        let sent = (self.history.operations - self.clients.reader_requests) as f64;
        let wanted = self.program.rate;
        let rate = sent / duration.as_secs_f64();
        let busy = waited.div_duration_f64(duration).min(1.0);
        let waits = format!("threads waited for a CPU {:.0} % of the time", busy * 100.0);
        // The intervals between requests are random, so a short run may fall short by chance.
        if sent + 2.0 * sent.sqrt() < LOW_RATE * wanted * duration.as_secs_f64() {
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

    pub(super) fn deadline_after(&self, time: Duration) -> Deadline {
        Deadline {
            on_timeout_clock: self.timeout_clock() + time,
            latest: self.now() + time * RECOVERY_STRETCH_MAX,
        }
    }

    pub(super) fn has_passed(&self, deadline: Deadline) -> bool {
        self.timeout_clock() >= deadline.on_timeout_clock || self.now() >= deadline.latest
    }

    /// Waits a while for the restarts. If a server is still missing then, returns whether the
    /// history so far is invalid.
    ///
    /// A server that has lost data often cannot rejoin. If the others show the loss, the wait for
    /// it would add nothing.
    fn is_lost_already(&mut self) -> Step<bool> {
        let end = self.now() + SLOW_RESTART;
        while !self.is_settled() && self.now() < end {
            self.turn(end)?;
        }
        if self.is_settled()
            || self.servers.is_empty()
            || !self.program.workload.is_linearizable_register()
        {
            return Ok(false);
        }
        let end = self.now() + CLOSING_TIME;
        while self.now() < end && self.program.rate > 0.0 {
            self.send_next(|_| true)?;
            self.turn(end)?;
        }
        self.history.flush()?;
        if self.history.operations == 0 {
            return Ok(false);
        }
        let conditions = Conditions { nodes_were_stopped: true, final_reads_are_complete: false };
        let verdict =
            self.program.workload.check(&self.history.path, &self.trial.directory, conditions)?;
        Ok(verdict.is_invalid())
    }

    fn is_settled(&self) -> bool {
        self.clients.are_idle()
            && !self.awaits_extra_clients()
            && self.startup_losses.is_empty()
            && (0..self.nodes.len())
                .all(|node| self.nodes[node].stage == Stage::Ready || self.is_abandoned(node))
    }

    /// Waits until all nodes are ready and no request is in flight. Timeouts bound the wait.
    pub(super) fn settle(&mut self) -> Step {
        while !self.is_settled() {
            self.turn(Duration::MAX)?;
        }
        Ok(())
    }

    /// Sends requests at `--rate` until the time limit, while the event loop injects the faults.
    fn load(&mut self) -> Step {
        let start = self.now();
        let rate = self.program.rate;
        let end = start + self.trial.time_limit;
        let mut faults = self.trial.schedule.0.clone();
        faults.iter_mut().for_each(|fault| self.program.apply_own_target(fault));
        self.nemesis.plan(&faults, start);
        self.advance_faults(start)?;
        let mut next = if rate > 0.0 { start } else { end };
        loop {
            let now = self.now();
            if now >= end {
                return Ok(());
            }
            if self.history.bytes > HISTORY_BYTES_MAX {
                let seconds = (now - start).as_secs();
                let limit = HISTORY_BYTES_MAX >> 20;
                self.warnings.push(format!(
                    "the load ended after {seconds} s, when the history reached {limit} MiB"
                ));
                return Ok(());
            }
            // Without this bound, all requests that a stall has delayed would follow it in one
            // burst.
            next = next.max(now.saturating_sub(CATCH_UP));
            while next <= now {
                let sent = self.send_burst()?;
                if sent == 0 {
                    break;
                }
                // The intervals are uniform, with a mean of 1 / rate. The cap keeps a tiny rate
                // from overflowing the duration.
                for _ in 0..sent {
                    next += Duration::from_secs_f64((2.0 * self.rng.unit() / rate).min(1e9));
                }
            }
            // If no client is free, a reply or a timeout ends the wait.
            self.turn(if next > now { next.min(end) } else { end })?;
        }
    }

    /// Sends the next requests of the load, and returns their number.
    ///
    /// Servers get several at once. They answer in a millisecond or two, so evenly spaced requests
    /// would rarely overlap.
    fn send_burst(&mut self) -> Step<u64> {
        let mut wanted = 1;
        if !self.servers.is_empty() {
            wanted = self.rng.between(1, self.program.clients.min(BURST_REQUESTS_MAX) as u64);
        }
        let mut sent = 0;
        while sent < wanted && self.send_next(|_| true)? {
            sent += 1;
        }
        Ok(sent)
    }

    /// Lets a random idle client send a request, if there is one whose node is ready and
    /// `eligible`.
    fn send_next(&mut self, eligible: fn(&NodeProcess) -> bool) -> Step<bool> {
        let idle = &self.clients.idle;
        if idle.is_empty() {
            return Ok(false);
        }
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
        self.request(client, request)?;
        Ok(true)
    }

    /// A node that starts slowly may have got no request since its restart, and then nothing shows
    /// what it has lost.
    fn exercise_restarted_nodes(&mut self) -> Step {
        let end = self.now() + CLOSING_TIME;
        for _ in 0..CLOSING_ROUNDS {
            if self.now() < end && self.program.rate > 0.0 {
                self.send_round(|node| node.was_killed)?;
            }
        }
        Ok(())
    }

    /// Sends requests until each kind of request has succeeded, and all that failed under faults
    /// works again, or until the time for that is over.
    fn await_recovery(&mut self, deadline: Deadline) -> Step {
        for round in 0.. {
            let lacks_success = self.history.tallies.values().any(|tally| tally.ok == 0);
            let has_recovered = !lacks_success && !self.recovery.is_open();
            let has_spare_round = round < SPARE_ROUNDS && !self.recovery.has_failures();
            let is_late = self.has_passed(deadline) && !has_spare_round;
            if has_recovered || is_late {
                break;
            }
            let next = self.now() + ROUND_INTERVAL;
            self.send_round(|_| true)?;
            self.wait(next.saturating_sub(self.now()))?;
        }
        Ok(())
    }

    /// Each client of an `eligible` node sends one request, and waits for the result.
    fn send_round(&mut self, eligible: fn(&NodeProcess) -> bool) -> Step {
        while self.send_next(eligible)? {}
        self.settle()
    }

    /// A timeout under faults is normal. A node whose last request timed out now gets more, to show
    /// that it is alive.
    fn probe_unresponsive_nodes(&mut self, deadline: Deadline) -> Step {
        let start = self.now();
        loop {
            self.send_round(|node| node.unanswered.is_some())?;
            if self.has_passed(deadline) || self.nodes.iter().all(|node| node.unanswered.is_none())
            {
                break;
            }
            self.turn(Duration::MAX)?;
        }
        let unresponsive =
            || (0..self.nodes.len()).filter(|&node| self.nodes[node].unanswered.is_some());
        if let Some(silent) = unresponsive().find(|&node| self.nodes[node].last_output < start) {
            return Err(self.hangs(silent));
        }
        // It may be waiting for a leader, which no workload requires it to find.
        let warning = |node: usize| {
            let name = &self.nodes[node].name;
            let what = self.nodes[node].unanswered_request();
            format!("{name} may hang: it still sends messages, but {what}")
        };
        let warnings: Vec<String> = unresponsive().map(warning).collect();
        self.warnings.extend(warnings);
        Ok(())
    }

    /// Lets each node's own client make the final reads. Returns why they are incomplete, if they
    /// are.
    fn final_reads(&mut self, readers: FinalReaders) -> Step<Option<String>> {
        let limit = FINAL_READS_TIME_MAX.max(self.trial.time_limit);
        let end = self.timeout_clock() + limit;
        let mut open: Vec<FinalReader> = (0..self.nodes.len())
            .filter(|&node| readers == FinalReaders::All || self.recovery.serves(node))
            .map(|node| FinalReader { node, failures: 0, retry_at: None })
            .collect();
        let asked = open.len();
        let mut given_up = Vec::new();
        while !open.is_empty() {
            let now = self.now();
            if self.timeout_clock() > end {
                return Ok(Some(format!(
                    "the final reads did not end within {} s",
                    limit.as_secs()
                )));
            }
            for mut reader in std::mem::take(&mut open) {
                match self.advance_final_reader(&mut reader, now)? {
                    FinalReadStatus::InProgress => open.push(reader),
                    FinalReadStatus::Done => {}
                    FinalReadStatus::Failed(error) => given_up.push((reader.node, error)),
                }
            }
            self.turn(Duration::MAX)?;
        }
        if readers == FinalReaders::Any && given_up.len() < asked {
            return Ok(None);
        }
        // Silence proves a hang only if the workload requires every node to answer. Otherwise a
        // node may be waiting for a leader. With `--server`, the client may be the silent one.
        let must_answer = readers == FinalReaders::All && self.servers.is_empty();
        let hanging = given_up
            .iter()
            .map(|(node, _)| *node)
            .filter(|&node| must_answer && self.nodes[node].unanswered.is_some());
        if let Some(node) = hanging.min_by_key(|&node| self.nodes[node].last_output) {
            return Err(self.hangs(node));
        }
        let reason = |(node, error): &(usize, String)| {
            format!(
                "{} failed its final read {FINAL_ATTEMPTS} times, last with {error}",
                self.nodes[*node].name
            )
        };
        let reasons: Vec<String> = given_up.iter().map(reason).collect();
        self.warnings.extend(reasons.iter().skip(1).cloned());
        Ok(reasons.into_iter().next())
    }

    /// Sends a node's next final read, or repeats the failed one after a delay.
    fn advance_final_reader(
        &mut self,
        reader: &mut FinalReader,
        now: Duration,
    ) -> Step<FinalReadStatus> {
        let node = reader.node;
        if self.is_abandoned(node) {
            return Ok(FinalReadStatus::Done);
        }
        let client = &mut self.clients.all[node];
        if client.pending.is_some() || self.nodes[node].stage != Stage::Ready {
            return Ok(FinalReadStatus::InProgress);
        }
        if let Some((_, error)) = &client.failed {
            // A failure is counted once, when it is first seen.
            if reader.retry_at.is_none() {
                reader.failures += 1;
                if reader.failures == FINAL_ATTEMPTS {
                    return Ok(FinalReadStatus::Failed(error.clone()));
                }
                reader.retry_at = Some(now + RETRY_DELAY);
            }
            if reader.retry_at.is_some_and(|at| now < at) {
                return Ok(FinalReadStatus::InProgress);
            }
        }
        let request = match client.failed.take() {
            Some((failed, _)) => failed,
            None => {
                reader.failures = 0;
                let Some(next) = self.workload.final_read(node) else {
                    return Ok(FinalReadStatus::Done);
                };
                next
            }
        };
        reader.retry_at = None;
        self.request(node, request)?;
        Ok(FinalReadStatus::InProgress)
    }
}
