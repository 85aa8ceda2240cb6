//! Executes the fault schedule, and counts what each fault did.
//!
//! Network faults affect only messages between nodes. Clients and services stay reachable, as in Maelstrom.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use synod_core::Rng;

use super::network::Envelope;
use super::node::Stage;
use super::run::{Run, Step};
use crate::events::Kind;
use crate::outcome::{InjectedFault, counted};
use crate::schedule::{Aim, Fault, FaultKind, Shape};

/// The probability that a loss, duplicate or reorder fault affects a message.
const PROBABILITY: f64 = 0.5;

/// The longest extra delay of a reordered message or a duplicate.
const DISTURBANCE: Duration = Duration::from_millis(500);

/// How often a flapping partition switches between cut and healed.
const FLAP: Duration = Duration::from_millis(200);

/// A fault that has started.
struct Started {
    kind: FaultKind,
    flaps: bool,
    targets: Vec<usize>,
    cuts: HashSet<(usize, usize)>,
    rng: Rng,
    /// Messages that it dropped, delayed, duplicated or reordered.
    messages: u64,
    /// Requests that a kill interrupted.
    requests: u64,
    report: InjectedFault,
}

#[derive(Default)]
pub(super) struct Nemesis {
    /// The remaining schedule, on the clock of the run.
    planned: VecDeque<(Duration, Fault)>,
    /// Faults that wait for an acknowledgement, each with the time at which it starts without one.
    armed: Vec<(Duration, Fault)>,
    started: Vec<Started>,
    /// Positions in `started`.
    active: Vec<usize>,
    /// For each link, the newest message that it has delivered.
    newest: HashMap<(usize, usize), u64>,
    /// Messages that a reorder fault is holding.
    held: usize,
}

impl Nemesis {
    pub(super) fn plan(&mut self, faults: &[Fault], start: Duration) {
        self.planned = faults.iter().map(|fault| (start + fault.at, fault.clone())).collect();
    }

    /// The extra delay of a message between two nodes, and that of its duplicate; `None` if it is lost.
    pub(super) fn disturb(
        &mut self,
        envelope: &mut Envelope,
        from: usize,
        to: usize,
    ) -> Option<(Duration, Option<Duration>)> {
        let (mut delay, mut duplicate) = (Duration::ZERO, None);
        for &number in &self.active {
            let fault = &mut self.started[number];
            let is_random = matches!(fault.kind, FaultKind::Loss | FaultKind::Duplicate | FaultKind::Reorder);
            if !is_random
                || !fault.targets.iter().any(|node| [from, to].contains(node))
                || !fault.rng.chance(PROBABILITY)
            {
                continue;
            }
            let extra = fault.rng.span(Duration::from_millis(1), DISTURBANCE);
            match fault.kind {
                FaultKind::Reorder => (delay, envelope.held_by) = (extra, Some(number)),
                FaultKind::Duplicate => {
                    fault.messages += 1;
                    duplicate = Some(extra);
                }
                _ => {
                    fault.messages += 1;
                    return None;
                }
            }
        }
        self.held += usize::from(envelope.held_by.is_some());
        Some((delay, duplicate))
    }

    /// Whether a message between two nodes gets through at its time of delivery.
    pub(super) fn passes(&mut self, envelope: &Envelope, link: (usize, usize), now: Duration) -> bool {
        let is_tracked = self.held > 0;
        self.held -= usize::from(envelope.held_by.is_some());
        for &number in &self.active {
            let fault = &mut self.started[number];
            let is_healed = || {
                fault.flaps && now.saturating_sub(fault.report.from).as_millis() / FLAP.as_millis() % 2 == 1
            };
            if fault.cuts.contains(&link) && !is_healed() {
                fault.messages += 1;
                return false;
            }
        }
        if is_tracked {
            let newest = self.newest.entry(link).or_default();
            if let Some(number) = envelope.held_by.filter(|_| *newest > envelope.id) {
                self.started[number].messages += 1;
            }
            *newest = envelope.id.max(*newest);
        }
        true
    }

    fn holding(&self, kind: FaultKind, node: usize) -> Option<usize> {
        self.active
            .iter()
            .copied()
            .find(|&it| self.started[it].kind == kind && self.started[it].targets.contains(&node))
    }

    /// Counts a message for a node that is down or paused.
    pub(super) fn count_message(&mut self, kind: FaultKind, node: usize) {
        if let Some(number) = self.holding(kind, node) {
            self.started[number].messages += 1;
        }
    }

    /// What the faults did, in a run that ended at `end`.
    pub(super) fn reports(&self, end: Duration) -> Vec<InjectedFault> {
        let report = |fault: &Started| {
            let messages = counted(fault.messages, "message");
            let effect = match fault.kind {
                FaultKind::Kill if !fault.targets.is_empty() => Some(format!(
                    "erased its memory, interrupted {}, dropped {messages}",
                    counted(fault.requests, "request")
                )),
                _ if fault.messages == 0 => None,
                FaultKind::Pause => Some(format!("delayed {messages}")),
                FaultKind::Duplicate => Some(format!("duplicated {messages}")),
                FaultKind::Reorder => Some(format!("reordered {messages}")),
                _ => Some(format!("dropped {messages}")),
            };
            InjectedFault { effect, to: fault.report.to.min(end), ..fault.report.clone() }
        };
        self.started.iter().map(report).collect()
    }
}

impl Run<'_> {
    /// Starts and ends the faults that are due.
    pub(super) fn advance_faults(&mut self, now: Duration) -> Step {
        self.end_faults(now)?;
        while let Some((_, fault)) = self.nemesis.planned.pop_front_if(|(at, _)| *at <= now) {
            match fault.aim {
                Aim::Ack => {
                    self.nemesis.armed.push((now + fault.duration.max(Duration::from_secs(1)), fault))
                }
                _ => self.start_fault(&fault, None)?,
            }
        }
        let overdue: Vec<_> = self.nemesis.armed.extract_if(.., |(latest, _)| *latest <= now).collect();
        overdue.iter().try_for_each(|(_, fault)| self.start_fault(fault, None))
    }

    /// A node has just acknowledged an update. What it printed after that has not been routed yet.
    pub(super) fn acknowledged(&mut self, node: usize) -> Step {
        match self.nemesis.armed.is_empty() {
            true => Ok(()),
            false => {
                let (_, fault) = self.nemesis.armed.remove(0);
                self.start_fault(&fault, Some(node))
            }
        }
    }

    /// Ends all faults, and drops the rest of the schedule.
    pub(super) fn heal(&mut self) -> Step {
        self.nemesis.planned.clear();
        // They are reported as faults without an effect.
        for (_, fault) in std::mem::take(&mut self.nemesis.armed) {
            self.record_fault(&fault, Vec::new(), "no node (no update was acknowledged)".to_owned());
        }
        self.end_faults(Duration::MAX)
    }

    fn start_fault(&mut self, fault: &Fault, acknowledger: Option<usize>) -> Step {
        let mut rng = fault.rng(self.trial.seed);
        let count = self.nodes.len();
        // A rotation, so that ties and the random choice depend on the seed only.
        let first = rng.below(count as u64) as usize;
        let needs_process = matches!(fault.kind, FaultKind::Kill | FaultKind::Pause);
        let candidates = (0..count)
            .map(|it| (first + it) % count)
            .filter(|&it| !needs_process || self.nodes[it].stage != Stage::Down);
        let (targets, reason): (Vec<usize>, _) = match (&fault.aim, acknowledger) {
            (_, Some(node)) => (vec![node], " (right after its acknowledgement)"),
            (Aim::Busiest, _) => (
                candidates
                    .max_by_key(|&it| (self.nodes[it].stage != Stage::Down, self.nodes[it].activity))
                    .into_iter()
                    .collect(),
                " (the busiest)",
            ),
            (Aim::All, _) => (candidates.collect(), ""),
            (Aim::Node(name), _) => (candidates.filter(|&it| self.nodes[it].name == *name).collect(), ""),
            (Aim::Ack | Aim::Random, _) => (candidates.take(1).collect(), ""),
        };
        let target = match targets[..] {
            [] => "no node (down already)".to_owned(),
            [node] => format!("{}{reason}", self.nodes[node].name),
            _ => "all nodes".to_owned(),
        };
        let number = self.record_fault(fault, targets.clone(), target);
        for node in targets {
            match fault.kind {
                FaultKind::Partition => {
                    let cuts = fault.cuts(count, node, &mut rng);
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
                FaultKind::Pause => self.nodes[node].pause(),
                FaultKind::Kill => {
                    self.stop_node(node)?;
                    self.nemesis.started[number].requests += self.disconnect(node)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn record_fault(&mut self, fault: &Fault, targets: Vec<usize>, target: String) -> usize {
        let (from, number) = (self.now(), self.nemesis.started.len());
        let row = if let [node] = targets[..] { Some(node) } else { None };
        self.nemesis.active.push(number);
        self.nemesis.started.push(Started {
            kind: fault.kind,
            flaps: fault.shape == Some(Shape::Flapping),
            targets,
            cuts: HashSet::new(),
            rng: fault.rng(self.trial.seed).fork(),
            messages: 0,
            requests: 0,
            report: InjectedFault {
                title: fault.title(),
                row,
                target,
                from,
                to: from + fault.duration,
                effect: None,
            },
        });
        number
    }

    fn end_faults(&mut self, until: Duration) -> Step {
        let (now, Nemesis { active, started, .. }) = (self.now(), &mut self.nemesis);
        let over: Vec<usize> = active.extract_if(.., |it| started[*it].report.to <= until).collect();
        for number in over {
            let fault = &mut self.nemesis.started[number];
            (fault.report.to, fault.cuts) = (now, HashSet::new());
            let (kind, from) = (fault.kind, fault.report.from);
            for node in fault.targets.clone() {
                let stays_paused = self.nemesis.holding(FaultKind::Pause, node).is_some();
                if kind == FaultKind::Kill {
                    self.events.down(node, from, now);
                    self.start_node(node)?;
                    if stays_paused {
                        self.nodes[node].pause();
                    }
                } else if kind == FaultKind::Pause && !stays_paused {
                    self.nodes[node].resume();
                    self.nodes[node].last_input = now;
                }
            }
        }
        Ok(())
    }
}
