//! Executes the fault schedule: chooses each fault's targets, starts it, and undoes it.

use std::collections::HashSet;
use std::time::Duration;

use synod_core::Rng;

use super::nemesis::{ArmedFault, Nemesis, StartedFault};
use super::node::Stage;
use super::run::{ProgramRun, Step};
use crate::events::Kind;
use crate::outcome::InjectedFault;
use crate::schedule::{Aim, Fault, FaultKind, Shape};

/// How long a power loss of all servers waits for an acknowledgement.
const ACK_WAIT: Duration = Duration::from_millis(300);

impl ProgramRun<'_> {
    /// A server that syncs on a timer often has nothing unsynced at a random moment. So a power
    /// loss of all servers waits a little for the next acknowledgement, unless the load would end
    /// first.
    fn waits_briefly_for_ack(&self, fault: &Fault) -> bool {
        fault.kind == FaultKind::Power
            && !self.servers.is_empty()
            && fault.at + 2 * ACK_WAIT < self.trial.time_limit
    }

    /// Starts and ends the faults that are due.
    pub(super) fn advance_faults(&mut self, now: Duration) -> Step {
        self.advance_commands()?;
        self.end_faults(now)?;
        while let Some((_, fault)) = self.nemesis.planned.pop_front_if(|(at, _)| *at <= now) {
            match fault.aim {
                Aim::Ack | Aim::NewLeader | Aim::MidWrite => {
                    let latest = now + fault.duration.max(Duration::from_secs(1));
                    self.nemesis.armed.push(ArmedFault { fault, latest, continues: None });
                }
                Aim::All if self.waits_briefly_for_ack(&fault) => {
                    self.nemesis.armed.push(ArmedFault {
                        fault,
                        latest: now + ACK_WAIT,
                        continues: None,
                    });
                }
                _ => self.start_fault(&fault, None)?,
            }
        }
        self.cut_power_after_acks(now)?;
        // A fault whose moment has not come starts anyway. A `leader` fault has started already.
        let overdue: Vec<_> =
            self.nemesis.armed.extract_if(.., |armed| armed.latest <= now).collect();
        for armed in overdue.iter().filter(|armed| armed.continues.is_none()) {
            self.start_fault(&armed.fault, None)?;
        }
        self.update_clocks(now)?;
        self.update_disks()
    }

    /// Ends all faults, and drops the rest of the schedule.
    pub(super) fn heal(&mut self) -> Step {
        self.nemesis.planned.clear();
        // Faults that still wait for their moment are reported as having no effect.
        for armed in
            std::mem::take(&mut self.nemesis.armed).iter().filter(|armed| armed.continues.is_none())
        {
            let missing = match armed.fault.aim {
                Aim::Ack => "no update was acknowledged",
                Aim::NewLeader => "no new leader was seen",
                _ => "no write was seen",
            };
            self.record_fault(&armed.fault, Vec::new(), format!("no node ({missing})"));
        }
        let now = self.now();
        for &number in &self.nemesis.active {
            self.nemesis.started[number].report.to = now;
        }
        self.end_faults(now)?;
        // Only faults of the server file remain, until their commands have ended. Timeouts bound
        // that.
        while !self.nemesis.active.is_empty() {
            self.turn(Duration::MAX)?;
        }
        Ok(())
    }

    /// Starts a fault. `awaited` is the node whose moment the fault has waited for.
    pub(super) fn start_fault(&mut self, fault: &Fault, awaited: Option<usize>) -> Step {
        if self.is_command_active(fault.kind) {
            self.record_fault(
                fault,
                Vec::new(),
                "no node (the previous one has not ended)".to_owned(),
            );
            return Ok(());
        }
        let mut rng = fault.rng(self.trial.seed);
        let (targets, reason) = self.choose_targets(fault, awaited, &mut rng);
        let target = match targets[..] {
            [] => "no node (down already)".to_owned(),
            [node] => format!("{}{reason}", self.nodes[node].name),
            _ => "all nodes".to_owned(),
        };
        let number = self.record_fault(fault, targets.clone(), target);
        if fault.kind == FaultKind::Power {
            // The last node must not get the time to sync while the first is rolled back.
            targets.iter().for_each(|&node| self.pause_node(node));
        } else if fault.kind == FaultKind::Leader {
            self.await_successor(fault, number, &mut rng);
        }
        for node in targets {
            match fault.kind {
                FaultKind::Partition | FaultKind::Leader => {
                    let cuts = fault.cuts(self.nodes.len(), node, &mut rng);
                    let link = |(from, to): &(usize, usize)| {
                        format!("{}→{}", self.nodes[*from].name, self.nodes[*to].name)
                    };
                    let links: Vec<String> = cuts.iter().take(60).map(link).collect();
                    self.events.mark(
                        Kind::Note,
                        None,
                        self.now(),
                        &format!("cut links: {}", links.join(" ")),
                    );
                    self.nemesis.started[number].cuts = cuts.into_iter().collect();
                }
                FaultKind::Pause => self.pause_node(node),
                FaultKind::Kill => self.nemesis.started[number].requests += self.kill_node(node)?,
                FaultKind::Power => self.cut_power(node, number)?,
                FaultKind::Wipe => {
                    self.wipe_node(node, number)?;
                    let started = &mut self.nemesis.started[number];
                    if started.disk_calls > 0 {
                        started.report.effect = Some("emptied its directory".to_owned());
                    }
                }
                FaultKind::Corrupt => {
                    if let Some(damage) = self.corrupt_node(node, number)? {
                        self.nemesis.started[number].report.effect = Some(damage);
                    }
                }
                FaultKind::Command(name) => self.start_command(name, number, node)?,
                // The other faults take effect where messages, disks and clocks look up the active
                // ones.
                _ => {}
            }
        }
        Ok(())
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
        let needs_process = matches!(fault.kind, FaultKind::Kill | FaultKind::Pause);
        // A rotation, so that ties and the random choice depend on the seed only.
        let first = rng.below(count as u64) as usize;
        let candidates =
            (first..count).chain(0..first).filter(|&node| !needs_process || is_up(node));
        match (&fault.aim, awaited) {
            (Aim::All, _) => (candidates.collect(), ""),
            (Aim::NewLeader, Some(node)) => (vec![node], " (the new leader)"),
            (Aim::MidWrite, Some(node)) => (vec![node], " (in the middle of a write)"),
            (_, Some(node)) => (vec![node], " (right after its acknowledgement)"),
            (Aim::Busiest | Aim::NewLeader | Aim::MidWrite, None) => {
                let busiest =
                    candidates.max_by_key(|&node| (is_up(node), self.nodes[node].activity));
                (Vec::from_iter(busiest), " (the busiest)")
            }
            (Aim::Node(name), None) => {
                (candidates.filter(|&node| self.nodes[node].name == *name).collect(), "")
            }
            (Aim::Ack | Aim::Random, None) => (candidates.take(1).collect(), ""),
        }
    }

    /// Makes a fault active, and returns its position. `target` describes the `targets` for the
    /// report.
    fn record_fault(&mut self, fault: &Fault, targets: Vec<usize>, target: String) -> usize {
        let from = self.now();
        let number = self.nemesis.started.len();
        let row = if let [node] = targets[..] { Some(node) } else { None };
        self.nemesis.active.push(number);
        self.nemesis.started.push(StartedFault {
            kind: fault.kind,
            flaps: fault.shape == Some(Shape::Flapping),
            targets,
            cuts: HashSet::new(),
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
        number
    }

    /// Undoes the faults that are over by `until`, and restarts the nodes that they kept down.
    pub(super) fn end_faults(&mut self, until: Duration) -> Step {
        let now = self.now();
        let Nemesis { active, started, .. } = &mut self.nemesis;
        let has_commands =
            |number: usize| self.executions.iter().any(|execution| execution.fault == number);
        let is_over =
            |number: &mut usize| started[*number].report.to <= until && !has_commands(*number);
        let over: Vec<usize> = active.extract_if(.., is_over).collect();
        for number in over {
            let fault = &mut self.nemesis.started[number];
            fault.report.to = now;
            fault.cuts = HashSet::new();
            let kind = fault.kind;
            let targets = fault.targets.clone();
            self.recovery.faults_ended = now;
            self.update_disks()?;
            if kind == FaultKind::Clock {
                self.explain_clock_fault(number);
            }
            for &node in &targets {
                // A failed disk is repaired with the machine off. That also exposes a program that
                // ignored the error.
                if kind == FaultKind::DiskError && self.had_disk_error(node) {
                    self.cut_power(node, number)?;
                } else if kind == FaultKind::Pause && self.nemesis.holding(kind, node).is_none() {
                    self.resume_node(node);
                }
            }
            targets.into_iter().try_for_each(|node| self.restart_node(node))?;
            self.resend_dropped_segments();
            self.hurry_stalled_inits();
        }
        Ok(())
    }

    /// Whether a built-in fault has killed a node, and has not ended.
    pub(super) fn is_held_down(&self, node: usize) -> bool {
        let kinds = [FaultKind::Kill, FaultKind::Power, FaultKind::Wipe, FaultKind::Corrupt];
        kinds.iter().any(|kind| self.nemesis.holding(*kind, node).is_some())
    }

    /// Starts a node that is down, unless a fault keeps it so.
    pub(super) fn restart_node(&mut self, node: usize) -> Step {
        let is_held = self.is_held_down(node) || self.is_held_by_command(node);
        let is_failing = |kind: &FaultKind| self.nemesis.holding(*kind, node).is_some();
        let has_bad_disk = [FaultKind::DiskError, FaultKind::DiskFull].iter().any(is_failing)
            && self.had_disk_error(node);
        if is_held || has_bad_disk || self.is_abandoned(node) {
            return Ok(());
        }
        let Some(since) = self.nodes[node].down_since.take() else { return Ok(()) };
        self.events.down(node, since, self.now());
        self.start_node(node)?;
        if self.nemesis.holding(FaultKind::Pause, node).is_some() {
            self.pause_node(node);
        }
        Ok(())
    }

    /// Kills a node, and returns the number of requests that this interrupts.
    pub(super) fn kill_node(&mut self, node: usize) -> Step<u64> {
        let now = self.now();
        self.nodes[node].down_since.get_or_insert(now);
        self.stop_node(node)?;
        self.switch.dropped.retain(|flow, _| flow.link.0 != node);
        let mut interrupted = 0;
        for endpoint in self.endpoints_of_node(node) {
            interrupted += self.disconnect(endpoint, "no reply before the node was killed")?;
        }
        Ok(interrupted)
    }

    fn pause_node(&mut self, node: usize) {
        match self.servers.get_mut(node) {
            Some(server) => server.pause(),
            None => self.nodes[node].pause(),
        }
    }

    fn resume_node(&mut self, node: usize) {
        self.nodes[node].last_input = self.now();
        match self.servers.get_mut(node) {
            Some(server) => server.resume(),
            None => self.nodes[node].resume(),
        }
    }
}
