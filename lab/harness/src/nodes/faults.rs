//! Executes the fault schedule: chooses each fault's targets, starts it, and undoes it.
//!
//! A *planned* fault waits for its time. It may then be armed until [its moment](super::aims)
//! comes. A *started* fault is *active* until it is undone. While a fault is active, its
//! `report.to` is its planned end.
//!
//! Faults overlap, so the end of one does not restart or resume a node that another still holds.
//!
//! Two kinds of faults need special handling:
//!
//! - A `leader` fault isolates each new leader in turn. To wait for the next one, it arms a copy of
//!   itself. Only such a copy has a `predecessor`.
//! - A *command* fault runs shell commands that the user defines in the file of `--server`.

use std::collections::HashSet;
use std::time::Duration;

use synod_core::Rng;

use super::nemesis::{ArmedFault, StartedFault};
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::InjectedFault;
use crate::schedule::{Aim, Fault, FaultKind, Shape};

/// How long a power loss of all servers waits for an acknowledgement.
const ACK_WAIT: Duration = Duration::from_millis(300);

/// An armed fault waits for its moment as long as it is meant to last, but at least this long.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);

/// How many of a partition's cut links the page lists.
const LISTED_LINKS: usize = 60;

impl ProgramRun<'_> {
    /// Starts and ends the faults that are due.
    pub(super) fn advance_faults(&mut self, now: Duration) -> Step {
        // A command fault can end only after its commands have, so they come first.
        self.advance_commands()?;
        self.end_faults(now)?;
        while let Some((_, fault)) = self.nemesis.planned.pop_front_if(|(at, _)| *at <= now) {
            match self.longest_wait_for_moment(&fault) {
                Some(wait) => {
                    let armed = ArmedFault { fault, deadline: now + wait, predecessor: None };
                    self.nemesis.armed.push(armed);
                }
                None => self.start_fault(&fault, None)?,
            }
        }
        // This may postpone the deadlines of armed faults, so it comes before they are checked.
        self.cut_power_after_acks(now)?;
        // A fault whose moment has not come starts anyway. But the copy of a `leader` fault is
        // dropped, because its deadline is the end of the whole fault.
        let overdue: Vec<_> =
            self.nemesis.armed.extract_if(.., |armed| armed.deadline <= now).collect();
        for armed in overdue.iter().filter(|armed| armed.predecessor.is_none()) {
            self.start_fault(&armed.fault, None)?;
        }
        // These come last, because they apply the faults that are active now.
        self.update_clocks(now)?;
        self.update_disks()
    }

    /// How long a fault whose time has come may wait for its moment; `None` if it starts at once.
    fn longest_wait_for_moment(&self, fault: &Fault) -> Option<Duration> {
        match fault.aim {
            Aim::Ack | Aim::NewLeader | Aim::MidWrite => Some(fault.duration.max(SHORTEST_WAIT)),
            Aim::All if self.waits_briefly_for_ack(fault) => Some(ACK_WAIT),
            _ => None,
        }
    }

    /// Whether a fault on all nodes waits a little for the next acknowledgement.
    fn waits_briefly_for_ack(&self, fault: &Fault) -> bool {
        // A server that syncs on a timer often has nothing unsynced at a random moment. Right after
        // an acknowledgement it does, and the power loss exposes that.
        let is_power_loss_of_servers = fault.kind == FaultKind::Power && !self.servers.is_empty();
        // A fault that still waits when the load ends never starts. The factor 2 is a margin.
        let has_time_to_wait = fault.at + 2 * ACK_WAIT < self.trial.time_limit;
        is_power_loss_of_servers && has_time_to_wait
    }

    /// Ends all faults, and drops the rest of the schedule.
    pub(super) fn heal(&mut self) -> Step {
        self.nemesis.planned.clear();
        // Faults that still wait for their moment are reported as having no effect.
        for armed in std::mem::take(&mut self.nemesis.armed) {
            // The copy of a `leader` fault needs no entry, because its predecessor has one.
            if armed.predecessor.is_some() {
                continue;
            }
            let missing = match armed.fault.aim {
                Aim::Ack => "no update was acknowledged",
                Aim::NewLeader => "no new leader was seen",
                // This is the aim `mid-write`, or a power loss of all nodes in its short wait.
                _ => "no write was seen",
            };
            self.record_fault(&armed.fault, Vec::new(), format!("no node ({missing})"));
        }
        // Moving their planned ends to now makes `end_faults` undo the active faults.
        let now = self.now();
        for &fault_index in &self.nemesis.active {
            self.nemesis.started[fault_index].report.to = now;
        }
        self.end_faults(now)?;
        // Only command faults are still active, so the event loop runs until their commands have
        // ended. The wait is bounded, because each command has a timeout.
        while !self.nemesis.active.is_empty() {
            self.turn(Duration::MAX)?;
        }
        Ok(())
    }

    /// Starts a fault. `awaited` is the node whose moment the fault has waited for. It is `None` if
    /// the fault has not waited, or has waited in vain.
    pub(super) fn start_fault(&mut self, fault: &Fault, awaited: Option<usize>) -> Step {
        // The scripts of a command fault do not expect to run twice at once. The skipped fault is
        // recorded without targets, so that the report shows it.
        if self.is_command_active(fault.kind) {
            let description = "no node (the previous one has not ended)".to_owned();
            self.record_fault(fault, Vec::new(), description);
            self.nemesis.plan_follower(fault, None, self.now());
            return Ok(());
        }
        let mut rng = fault.rng(self.trial.seed);
        let (targets, reason) = self.choose_targets(fault, awaited, &mut rng);
        let description = match targets[..] {
            [] => "no node (down already)".to_owned(),
            [node] => format!("{}{reason}", self.nodes[node].name),
            _ => "all nodes".to_owned(),
        };
        let fault_index = self.record_fault(fault, targets.clone(), description);
        let first_target = targets.first().map(|&node| self.program.nodes[node].as_str());
        self.nemesis.plan_follower(fault, first_target, self.now());
        if fault.kind == FaultKind::Power {
            // The targets must lose power at the same instant, but their files are rolled back one
            // by one. All are paused first, so that the last one cannot sync in the meantime.
            for &node in &targets {
                self.pause_node(node);
            }
        } else if fault.kind == FaultKind::Leader {
            self.arm_for_successor(fault, fault_index, &mut rng);
        }
        for node in targets {
            match fault.kind {
                FaultKind::Partition | FaultKind::Leader => {
                    let cuts = fault.cuts(self.nodes.len(), node, &mut rng);
                    self.cut_links(cuts, fault_index);
                }
                FaultKind::Pause => self.pause_node(node),
                FaultKind::Kill => self.kill_node_by_fault(node, fault_index)?,
                FaultKind::Power => self.cut_power(node, fault_index)?,
                FaultKind::Wipe => self.wipe_node(node, fault_index)?,
                FaultKind::Corrupt => self.corrupt_node(node, fault_index)?,
                FaultKind::Command(name) => self.start_command(name, fault_index, node)?,
                // The other kinds only need to be active. The code that handles messages, disks and
                // clocks looks them up.
                _ => {}
            }
        }
        Ok(())
    }

    /// Lets a fault cut these links, each from a sender to a receiver, and lists them on the page.
    fn cut_links(&mut self, cuts: Vec<(usize, usize)>, fault_index: usize) {
        let mut names = Vec::new();
        for &(from, to) in cuts.iter().take(LISTED_LINKS) {
            names.push(format!("{}→{}", self.nodes[from].name, self.nodes[to].name));
        }
        let text = format!("cut links: {}", names.join(" "));
        self.events.mark(Kind::Note, None, self.now(), &text);
        self.nemesis.started[fault_index].cuts = cuts.into_iter().collect();
    }

    /// Returns the nodes that a fault hits, and the words with which the report explains the
    /// choice.
    fn choose_targets(
        &self,
        fault: &Fault,
        awaited: Option<usize>,
        rng: &mut Rng,
    ) -> (Vec<usize>, &'static str) {
        let count = self.nodes.len();
        let is_up = |node: usize| self.nodes[node].stage != Stage::Down;
        // A kill or a pause would be wasted on a node that is down. The other faults act on links,
        // disks or clocks, which outlast the process.
        let needs_process = matches!(fault.kind, FaultKind::Kill | FaultKind::Pause);
        // The candidates are listed from a random node on, wrapping around. So the first one is a
        // random choice, and the seed also decides a tie for the busiest node.
        let first = rng.below(count as u64) as usize;
        let candidates =
            (first..count).chain(0..first).filter(|&node| !needs_process || is_up(node));
        match (&fault.aim, awaited) {
            // A power loss of all nodes may have waited for one node, but still hits them all.
            (Aim::All, _) => (candidates.collect(), ""),
            (Aim::NewLeader, Some(node)) => (vec![node], " (the new leader)"),
            (Aim::MidWrite, Some(node)) => (vec![node], " (in the middle of a write)"),
            // The only other aim that waits is `ack`.
            (_, Some(node)) => (vec![node], " (right after its acknowledgement)"),
            // These aims want the leader, and without a moment the busiest node is the best guess.
            // `activity` counts recent messages, and fades only gradually after a kill, so a
            // running node is preferred. `same` gets here if no previous fault has hit a node.
            (Aim::Busiest | Aim::NewLeader | Aim::MidWrite | Aim::Same, None) => {
                let busiest =
                    candidates.max_by_key(|&node| (is_up(node), self.nodes[node].activity));
                (Vec::from_iter(busiest), " (the busiest)")
            }
            (Aim::Node(name), None) => {
                (candidates.filter(|&node| self.nodes[node].name == *name).collect(), "")
            }
            // Any node may acknowledge, so `ack` does not fall back to the leader.
            (Aim::Ack | Aim::Random, None) => (candidates.take(1).collect(), ""),
        }
    }

    /// Makes a fault active, and returns its index. `target` describes the `targets` for the
    /// report.
    fn record_fault(&mut self, fault: &Fault, targets: Vec<usize>, target: String) -> usize {
        let from = self.now();
        let fault_index = self.nemesis.started.len();
        // On the page, a fault of one node is drawn in that node's row.
        let row = if let [node] = targets[..] { Some(node) } else { None };
        self.nemesis.active.push(fault_index);
        self.nemesis.started.push(StartedFault {
            kind: fault.kind,
            flaps: fault.shape == Some(Shape::Flapping),
            targets,
            cuts: HashSet::new(),
            // `start_fault` has chosen the targets with a generator of the same seed. The fork
            // keeps the fault's later draws from repeating those numbers.
            rng: fault.rng(self.trial.seed).fork(),
            messages: 0,
            requests: 0,
            disk_calls: 0,
            loss: Default::default(),
            report: InjectedFault {
                title: fault.title(),
                row,
                target,
                from,
                to: from + fault.duration,
                effect: None,
                planned: fault.clone(),
                nodes: Vec::new(),
                shortcomings: Vec::new(),
            },
        });
        fault_index
    }

    /// Undoes the faults that are over by `until`, and restarts the nodes that they kept down.
    pub(super) fn end_faults(&mut self, until: Duration) -> Step {
        let now = self.now();
        let started = &self.nemesis.started;
        let executions = &self.executions;
        let is_over = |fault_index: &mut usize| {
            let is_due = started[*fault_index].report.to <= until;
            // A command fault outlasts its planned end until its commands have ended.
            let has_commands =
                executions.iter().any(|execution| execution.fault_index == *fault_index);
            is_due && !has_commands
        };
        let over: Vec<usize> = self.nemesis.active.extract_if(.., is_over).collect();
        for fault_index in over {
            self.undo_fault(fault_index, now)?;
        }
        Ok(())
    }

    /// Undoes a fault that has just been removed from the active ones.
    fn undo_fault(&mut self, fault_index: usize, now: Duration) -> Step {
        let fault = &mut self.nemesis.started[fault_index];
        fault.report.to = now;
        // The fault stays in `started` for the report, which does not need its links.
        fault.cuts = HashSet::new();
        let kind = fault.kind;
        let targets = fault.targets.clone();
        self.recovery.faults_ended = now;
        // The disks must be free of this fault before a node restarts on them below.
        self.update_disks()?;
        if kind == FaultKind::Clock {
            self.explain_clock_fault(fault_index);
        }
        for &node in &targets {
            if kind == FaultKind::DiskError && self.had_disk_error(node) {
                // A failed disk is repaired with the machine off, so the fault ends with a power
                // loss. That also exposes a program that ignored the error, because it loses the
                // data that it could not sync.
                self.cut_power(node, fault_index)?;
            } else if kind == FaultKind::Pause && self.nemesis.active_fault(kind, node).is_none() {
                // No other pause holds the node.
                self.resume_node(node);
            }
        }
        for node in targets {
            self.restart_node(node)?;
        }
        // The outage must not outlast the fault. TCP doubles its retransmission timeout with each
        // loss, so the test resends the dropped segments itself.
        self.resend_dropped_segments();
        // Likewise, a client must not wait long for the answer to an `init` that was lost.
        self.hurry_stalled_inits();
        Ok(())
    }

    /// Whether an active fault keeps a node down. These are the kinds that start by killing it.
    /// Command faults are not included, because `is_held_by_command` covers them.
    pub(super) fn is_held_down(&self, node: usize) -> bool {
        let kinds = [FaultKind::Kill, FaultKind::Power, FaultKind::Wipe, FaultKind::Corrupt];
        kinds.iter().any(|kind| self.nemesis.active_fault(*kind, node).is_some())
    }

    /// Starts a node that is down, unless a fault keeps it so. An abandoned server is not started
    /// again either.
    pub(super) fn restart_node(&mut self, node: usize) -> Step {
        let is_held = self.is_held_down(node) || self.is_held_by_command(node);
        // A node that has stopped because of its disk would only stop again.
        let is_failing = |kind: &FaultKind| self.nemesis.active_fault(*kind, node).is_some();
        let has_bad_disk = [FaultKind::DiskError, FaultKind::DiskFull].iter().any(is_failing)
            && self.had_disk_error(node);
        if is_held || has_bad_disk || self.is_abandoned(node) {
            return Ok(());
        }
        // The end of any fault leads here, also for a node that has kept running.
        let Some(since) = self.nodes[node].down_since.take() else { return Ok(()) };
        self.events.down(node, since, self.now());
        self.start_node(node)?;
        // A pause of this node may still be active, and applies to the new process too.
        if self.nemesis.active_fault(FaultKind::Pause, node).is_some() {
            self.pause_node(node);
        }
        Ok(())
    }

    /// Kills a node, and credits a fault with the requests that this interrupts.
    pub(super) fn kill_node_by_fault(&mut self, node: usize, fault_index: usize) -> Step {
        let interrupted = self.kill_node(node)?;
        self.nemesis.started[fault_index].requests += interrupted;
        Ok(())
    }

    /// Kills a node, and returns the number of requests that this interrupts.
    pub(super) fn kill_node(&mut self, node: usize) -> Step<u64> {
        let now = self.now();
        // A node that is down already keeps the start of its downtime.
        self.nodes[node].down_since.get_or_insert(now);
        self.stop_node(node)?;
        // Dropped TCP segments are kept to be sent again when a fault ends. Those of this node are
        // discarded, because a node that is down retransmits nothing.
        self.switch.dropped_segments.retain(|flow, _| flow.link.0 != node);
        let mut interrupted = 0;
        for endpoint in self.endpoints_of_node(node) {
            interrupted += self.disconnect(endpoint, "no reply before the node was killed")?;
        }
        Ok(interrupted)
    }

    /// Pauses a node's server, or else its program. The clients of a server keep running.
    fn pause_node(&mut self, node: usize) {
        match self.servers.get_mut(node) {
            Some(server) => server.pause(),
            None => self.nodes[node].pause(),
        }
    }

    fn resume_node(&mut self, node: usize) {
        // A node that has not read its input since `last_input` may be accused of hanging. The
        // pause must not count towards that time.
        self.nodes[node].last_input = self.now();
        match self.servers.get_mut(node) {
            Some(server) => server.resume(),
            None => self.nodes[node].resume(),
        }
    }
}
