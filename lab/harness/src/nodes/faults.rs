//! Executes the fault schedule: chooses each fault's targets, starts it, and undoes it.

use std::collections::HashSet;
use std::time::Duration;

use super::nemesis::{Nemesis, Started};
use super::node::Stage;
use super::run::{Run, Step};
use crate::events::Kind;
use crate::outcome::InjectedFault;
use crate::schedule::{Aim, Fault, FaultKind, Shape};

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
