//! The nemesis holds the faults of a run, applies them to each message, and counts their effects
//! for the report. [`super::faults`] starts and ends them.
//!
//! A message meets the faults twice. When it is sent, [`Nemesis::disturb`] may lose, duplicate or
//! delay it. When it is due, [`Nemesis::passes`] drops it if its link is cut by then.
//!
//! Network faults affect only messages between nodes. Clients and services stay reachable, as in
//! Maelstrom.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use synod_core::Rng;
use synod_rig::disk::Loss;

use super::network::Envelope;
use crate::outcome::{InjectedFault, counted};
use crate::schedule::{Aim, Fault, FaultKind};

/// A power loss that waits for its moment in the first start of a node.
pub(super) struct StartupLoss {
    pub(super) node: usize,
    pub(super) fault: Fault,
}

/// The probability that a loss, duplicate or reorder fault affects a message. The other messages
/// pass, so that the cluster can still make progress.
const PROBABILITY: f64 = 0.5;

/// The longest extra delay of a reordered message or a duplicate. It is a rule of thumb: a longer
/// delay lets more messages overtake, but acts more like a loss.
const LONGEST_DELAY: Duration = Duration::from_millis(500);

/// How often a flapping partition switches between cut and healed. It is a rule of thumb.
const FLAP_INTERVAL: Duration = Duration::from_millis(200);

/// A fault that has started, with the counts of its effects.
pub(super) struct StartedFault {
    pub(super) kind: FaultKind,
    /// It is a partition that is cut and healed in turns.
    pub(super) flaps: bool,
    /// The nodes that it hits. There are none if it has found no target.
    pub(super) targets: Vec<usize>,
    /// The links that it cuts, each from a sender to a receiver.
    pub(super) cuts: HashSet<(usize, usize)>,
    pub(super) rng: Rng,
    /// Messages that it dropped, delayed, duplicated or reordered.
    pub(super) messages: u64,
    /// Requests that a kill interrupted, or that a server got while it was paused.
    pub(super) requests: u64,
    /// Calls to a disk that it delayed or failed, or files that it removed or damaged.
    pub(super) disk_calls: u64,
    /// What its power losses have rolled back: unsynced `writes`, and unsynced changes of `names`
    /// in directories.
    pub(super) loss: Loss,
    /// Its row in the report. While the fault is active, `report.to` is its planned end.
    pub(super) report: InjectedFault,
}

impl StartedFault {
    /// Whether it blocks a link now. A flapping partition is healed in every second interval.
    fn blocks(&self, link: (usize, usize), now: Duration) -> bool {
        if !self.cuts.contains(&link) {
            return false;
        }
        if !self.flaps {
            return true;
        }
        let age = now.saturating_sub(self.report.from);
        let interval = age.as_millis() / FLAP_INTERVAL.as_millis();
        interval.is_multiple_of(2)
    }

    /// What it did, in words; `None` if it had no effect. `unit` is "message" or "packet".
    fn effect(&self, unit: &str) -> Option<String> {
        let messages = counted(self.messages, unit);
        let requests = counted(self.requests, "request");
        let calls = counted(self.disk_calls, "call");
        let writes = counted(self.loss.writes, "unsynced write");
        let names = counted(self.loss.names, "directory change");
        let has_targets = !self.targets.is_empty();
        let has_hit_disk = self.disk_calls > 0;
        match self.kind {
            // These faults describe their effect themselves, when it occurs.
            FaultKind::Wipe | FaultKind::Corrupt | FaultKind::Clock | FaultKind::Command(_) => {
                self.report.effect.clone()
            }
            // A kill or a power loss erases the node's memory, so it has had an effect even if all
            // its counts are 0.
            FaultKind::Kill if has_targets => {
                Some(format!("erased its memory, interrupted {requests}, dropped {messages}"))
            }
            FaultKind::Power if has_targets => {
                Some(format!("lost {writes} and {names}, interrupted {requests}"))
            }
            FaultKind::DiskFull if has_hit_disk => Some(format!("failed {calls}")),
            FaultKind::SlowDisk if has_hit_disk => {
                Some(format!("delayed {}", counted(self.disk_calls, "sync")))
            }
            // If a call has failed, this fault ends with a power loss, which is the "reboot".
            FaultKind::DiskError if has_hit_disk => {
                Some(format!("failed {calls}; the reboot lost {writes} and {names}"))
            }
            // The client program of a paused server keeps running, so the requests that it gets are
            // counted apart. With `--bin` they are among the delayed messages, and `requests` stays
            // 0.
            FaultKind::Pause if self.requests > 0 => {
                Some(format!("delayed {messages} and {requests}"))
            }
            // Any other effect is one on messages. A kill without a target, or a disk fault that
            // has hit no call, has counted no messages either, and so has had no effect.
            _ if self.messages == 0 => None,
            FaultKind::Pause => Some(format!("delayed {messages}")),
            FaultKind::Duplicate => Some(format!("duplicated {messages}")),
            FaultKind::Reorder => Some(format!("reordered {messages}")),
            _ => Some(format!("dropped {messages}")),
        }
    }
}

/// What the faults do to a message that they do not lose.
#[derive(Default)]
pub(super) struct Disturbance {
    /// The message's delay beyond its latency.
    pub(super) extra_delay: Duration,
    /// If the message is duplicated, the copy's delay beyond the latency.
    pub(super) duplicate_delay: Option<Duration>,
}

/// A fault that waits for the moment that its aim names, such as the next acknowledgement.
pub(super) struct ArmedFault {
    pub(super) fault: Fault,
    /// When it stops waiting. It then starts without its moment, or is dropped if it has a
    /// `predecessor`.
    pub(super) deadline: Duration,
    /// A `leader` fault isolates each new leader in turn, and arms a copy of itself to wait for the
    /// next one. In that copy, this is the position in `started` of the fault that it will replace.
    /// In any other armed fault it is `None`.
    pub(super) predecessor: Option<usize>,
}

/// The faults of a run. A fault is first `planned`, then `armed` if it waits for a moment, and then
/// `started`. It stays in `started` for the report, so its position there identifies it.
#[derive(Default)]
pub(super) struct Nemesis {
    /// The remaining schedule: each fault with its time, measured from the start of the run.
    pub(super) planned: VecDeque<(Duration, Fault)>,
    /// The faults with the aim `same`, each after the fault whose start it waits for.
    followers: Vec<(Fault, Fault)>,
    pub(super) armed: Vec<ArmedFault>,
    pub(super) started: Vec<StartedFault>,
    /// The faults that have not ended, as positions in `started`.
    pub(super) active: Vec<usize>,
    /// For each command or clock fault that has had no effect, its kind and the reason.
    pub(super) misses: Vec<(FaultKind, String)>,
    /// A sentence for each `undo` command that has never succeeded.
    pub(super) failed_undos: Vec<String>,
    /// For each link, the highest message ID that it has delivered while reorder faults were
    /// holding messages. IDs grow in the order of sending, so a message with a lower ID has been
    /// overtaken.
    newest_delivered: HashMap<(usize, usize), u64>,
    /// How many messages reorder faults are holding.
    held_messages: usize,
}

impl Nemesis {
    /// Schedules faults whose times count from `start`.
    pub(super) fn plan(&mut self, faults: &[Fault], start: Duration) {
        for (index, fault) in faults.iter().enumerate() {
            if fault.aim == Aim::Same && index > 0 {
                self.followers.push((faults[index - 1].clone(), fault.clone()));
            } else {
                self.planned.push_back((start + fault.at, fault.clone()));
            }
        }
    }

    /// Schedules the fault that follows `first`, which has just hit the node `target`, if any.
    pub(super) fn plan_follower(&mut self, first: &Fault, target: Option<&str>, now: Duration) {
        // The aims are not compared, because this function replaces them.
        let follows =
            |(other, _): &(Fault, Fault)| (other.at, other.kind) == (first.at, first.kind);
        let Some(position) = self.followers.iter().position(follows) else { return };
        let (_, mut fault) = self.followers.remove(position);
        if let Some(name) = target {
            fault.aim = Aim::Node(name.to_owned());
        }
        let due = now + fault.at.saturating_sub(first.at);
        let position = self.planned.partition_point(|(at, _)| *at <= due);
        self.planned.insert(position, (due, fault));
    }

    /// Whether all faults that were planned have ended.
    pub(super) fn is_idle(&self) -> bool {
        self.planned.is_empty() && self.armed.is_empty() && self.active.is_empty()
    }

    /// Applies the active loss, duplicate and reorder faults to a message that one node sends to
    /// another. Returns `None` if the message is lost.
    pub(super) fn disturb(
        &mut self,
        envelope: &mut Envelope,
        from: usize,
        to: usize,
    ) -> Option<Disturbance> {
        let mut disturbance = Disturbance::default();
        for &fault_index in &self.active {
            let fault = &mut self.started[fault_index];
            // These three kinds hit messages by chance, in both directions on the links of their
            // targets. Partitions are applied later, in `passes`.
            let is_random =
                matches!(fault.kind, FaultKind::Loss | FaultKind::Duplicate | FaultKind::Reorder);
            if !is_random || !fault.targets.iter().any(|node| [from, to].contains(node)) {
                continue;
            }
            let is_hit = fault.rng.chance(PROBABILITY);
            if !is_hit {
                continue;
            }
            let delay = fault.rng.span(Duration::from_millis(1), LONGEST_DELAY);
            match fault.kind {
                // A delay alone reorders nothing. `passes` counts the message at its delivery, if a
                // later one has overtaken it by then.
                FaultKind::Reorder => {
                    disturbance.extra_delay = delay;
                    envelope.held_by = Some(fault_index);
                }
                FaultKind::Duplicate => {
                    fault.messages += 1;
                    disturbance.duplicate_delay = Some(delay);
                }
                // A loss.
                _ => {
                    fault.messages += 1;
                    return None;
                }
            }
        }
        // This follows the loop, because a later fault may still lose the message. A lost message
        // never reaches `passes`, which lowers the count again.
        if envelope.held_by.is_some() {
            self.held_messages += 1;
        }
        Some(disturbance)
    }

    /// Whether a message between two nodes gets past the partitions at its time of delivery. Call
    /// it once for each message, because it counts the faults' effects.
    pub(super) fn passes(
        &mut self,
        envelope: &Envelope,
        link: (usize, usize),
        now: Duration,
    ) -> bool {
        // The order of deliveries matters only while a reorder fault holds a message, which is
        // rare. The count is read before it falls, so that the last held message is still compared.
        let tracks_order = self.held_messages > 0;
        // The message is no longer held, even if a partition drops it below.
        if envelope.held_by.is_some() {
            self.held_messages -= 1;
        }
        for &fault_index in &self.active {
            let fault = &mut self.started[fault_index];
            if fault.blocks(link, now) {
                fault.messages += 1;
                return false;
            }
        }
        if tracks_order {
            self.count_reordering(envelope, link);
        }
        true
    }

    /// Counts a delayed message as reordered, but only if a later one has overtaken it.
    fn count_reordering(&mut self, envelope: &Envelope, link: (usize, usize)) {
        let newest = self.newest_delivered.entry(link).or_default();
        if let Some(fault_index) = envelope.held_by
            && *newest > envelope.id
        {
            self.started[fault_index].messages += 1;
        }
        *newest = envelope.id.max(*newest);
    }

    /// The position in `started` of an active fault of this kind on this node.
    pub(super) fn active_fault(&self, kind: FaultKind, node: usize) -> Option<usize> {
        self.active.iter().copied().find(|&fault_index| {
            let fault = &self.started[fault_index];
            fault.kind == kind && fault.targets.contains(&node)
        })
    }

    /// Counts a message to a node as an effect of the active fault of this kind on that node. It
    /// does nothing if there is no such fault.
    pub(super) fn count_message(&mut self, kind: FaultKind, node: usize) {
        if let Some(fault_index) = self.active_fault(kind, node) {
            self.started[fault_index].messages += 1;
        }
    }

    /// What the faults did, in a run that ended at `end`. `unit` is what nodes send: "message" or
    /// "packet".
    pub(super) fn reports(&self, end: Duration, unit: &str) -> Vec<InjectedFault> {
        let mut reports = Vec::new();
        for fault in &self.started {
            let effect = fault.effect(unit);
            // If the run has ended early, a fault that was still active has not reached its planned
            // end.
            let to = fault.report.to.min(end);
            reports.push(InjectedFault { effect, to, ..fault.report.clone() });
        }
        reports
    }
}
