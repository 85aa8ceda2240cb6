//! The faults of a run: what they do to each message, and the count of that.
//!
//! Network faults affect only messages between nodes. Clients and services stay reachable, as in
//! Maelstrom.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use synod_core::Rng;
use synod_rig::disk::Loss;

use super::network::Envelope;
use crate::outcome::{InjectedFault, counted};
use crate::schedule::{Fault, FaultKind};

/// A power loss that waits for its moment in the first start of a node.
pub(super) struct StartupLoss {
    pub(super) node: usize,
    pub(super) fault: Fault,
}

/// The probability that a loss, duplicate or reorder fault affects a message.
const PROBABILITY: f64 = 0.5;

/// The longest extra delay of a reordered message or a duplicate.
const DISTURBANCE: Duration = Duration::from_millis(500);

/// How often a flapping partition switches between cut and healed.
const FLAP: Duration = Duration::from_millis(200);

/// A fault that has started.
pub(super) struct StartedFault {
    pub(super) kind: FaultKind,
    pub(super) flaps: bool,
    pub(super) targets: Vec<usize>,
    pub(super) cuts: HashSet<(usize, usize)>,
    pub(super) rng: Rng,
    /// Messages that it dropped, delayed, duplicated or reordered.
    pub(super) messages: u64,
    /// Requests that a kill interrupted, or that a server got while it was paused.
    pub(super) requests: u64,
    /// Calls to a disk that it delayed or failed.
    pub(super) disk_calls: u64,
    pub(super) loss: Loss,
    pub(super) report: InjectedFault,
}

/// A fault that waits for the moment that its aim names.
pub(super) struct ArmedFault {
    pub(super) fault: Fault,
    /// When it stops waiting.
    pub(super) latest: Duration,
    /// The started `leader` fault that it moves to the next leader.
    pub(super) continues: Option<usize>,
}

/// The faults of a run. A fault is first `planned`, then `armed` if it waits for a moment, and then
/// `started`. It stays in `started` for the report, so its position there identifies it.
#[derive(Default)]
pub(super) struct Nemesis {
    /// The remaining schedule, on the clock of the run.
    pub(super) planned: VecDeque<(Duration, Fault)>,
    pub(super) armed: Vec<ArmedFault>,
    pub(super) started: Vec<StartedFault>,
    /// The faults that have not ended, as positions in `started`.
    pub(super) active: Vec<usize>,
    /// Why a command or a clock fault has had no effect.
    pub(super) misses: Vec<(FaultKind, String)>,
    /// The `undo` commands that have never succeeded.
    pub(super) failed_undos: Vec<String>,
    /// For each link, the newest message that it has delivered.
    newest: HashMap<(usize, usize), u64>,
    /// Messages that a reorder fault is holding.
    held: usize,
}

impl Nemesis {
    /// Schedules the faults of a load that begins at `start`.
    pub(super) fn plan(&mut self, faults: &[Fault], start: Duration) {
        let during_load = faults.iter().filter(|fault| fault.kind != FaultKind::StartupPower);
        self.planned = during_load.map(|fault| (start + fault.at, fault.clone())).collect();
    }

    /// The extra delay of a message between two nodes, and that of its duplicate; `None` if it is
    /// lost.
    pub(super) fn disturb(
        &mut self,
        envelope: &mut Envelope,
        from: usize,
        to: usize,
    ) -> Option<(Duration, Option<Duration>)> {
        let mut delay = Duration::ZERO;
        let mut duplicate = None;
        for &number in &self.active {
            let fault = &mut self.started[number];
            let is_random =
                matches!(fault.kind, FaultKind::Loss | FaultKind::Duplicate | FaultKind::Reorder);
            if !is_random || !fault.targets.iter().any(|node| [from, to].contains(node)) {
                continue;
            }
            let is_hit = fault.rng.chance(PROBABILITY);
            if !is_hit {
                continue;
            }
            let extra = fault.rng.span(Duration::from_millis(1), DISTURBANCE);
            match fault.kind {
                FaultKind::Reorder => {
                    delay = extra;
                    envelope.held_by = Some(number);
                }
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
    pub(super) fn passes(
        &mut self,
        envelope: &Envelope,
        link: (usize, usize),
        now: Duration,
    ) -> bool {
        let is_tracked = self.held > 0;
        self.held -= usize::from(envelope.held_by.is_some());
        for &number in &self.active {
            let fault = &mut self.started[number];
            let is_healed = || {
                fault.flaps
                    && now.saturating_sub(fault.report.from).as_millis() / FLAP.as_millis() % 2 == 1
            };
            if fault.cuts.contains(&link) && !is_healed() {
                fault.messages += 1;
                return false;
            }
        }
        if is_tracked {
            let newest = self.newest.entry(link).or_default();
            // A delayed message counts as reordered only if a later one has overtaken it.
            if let Some(number) = envelope.held_by
                && *newest > envelope.id
            {
                self.started[number].messages += 1;
            }
            *newest = envelope.id.max(*newest);
        }
        true
    }

    /// Returns the position of an active fault of this kind on this node.
    pub(super) fn holding(&self, kind: FaultKind, node: usize) -> Option<usize> {
        self.active.iter().copied().find(|&number| {
            let fault = &self.started[number];
            fault.kind == kind && fault.targets.contains(&node)
        })
    }

    /// Counts a message for a node that is down or paused.
    pub(super) fn count_message(&mut self, kind: FaultKind, node: usize) {
        if let Some(number) = self.holding(kind, node) {
            self.started[number].messages += 1;
        }
    }

    /// What the faults did, in a run that ended at `end`. `unit` is what nodes send: "message" or
    /// "packet".
    pub(super) fn reports(&self, end: Duration, unit: &str) -> Vec<InjectedFault> {
        let report = |fault: &StartedFault| {
            let messages = counted(fault.messages, unit);
            let writes = counted(fault.loss.writes, "unsynced write");
            let names = counted(fault.loss.names, "directory change");
            let effect = match fault.kind {
                FaultKind::Wipe | FaultKind::Corrupt | FaultKind::Clock | FaultKind::Command(_) => {
                    fault.report.effect.clone()
                }
                FaultKind::DiskFull if fault.disk_calls > 0 => {
                    Some(format!("failed {}", counted(fault.disk_calls, "call")))
                }
                FaultKind::Kill if !fault.targets.is_empty() => Some(format!(
                    "erased its memory, interrupted {}, dropped {messages}",
                    counted(fault.requests, "request")
                )),
                FaultKind::Power if !fault.targets.is_empty() => Some(format!(
                    "lost {writes} and {names}, interrupted {}",
                    counted(fault.requests, "request")
                )),
                FaultKind::SlowDisk if fault.disk_calls > 0 => {
                    Some(format!("delayed {}", counted(fault.disk_calls, "sync")))
                }
                FaultKind::DiskError if fault.disk_calls > 0 => Some(format!(
                    "failed {}; the reboot lost {writes} and {names}",
                    counted(fault.disk_calls, "call")
                )),
                FaultKind::Pause if fault.requests > 0 => {
                    Some(format!("delayed {messages} and {}", counted(fault.requests, "request")))
                }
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
