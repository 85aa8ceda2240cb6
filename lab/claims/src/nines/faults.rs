//! The faults of a simulated year: their causes, their calendar, and which of them are in effect.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use synod_core::{NodeId, Rng};

use super::YEAR;
use crate::lab::{self, World};

/// Why a member, or all of them, are not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// A process ends, and is started again.
    Crash,
    /// A new release: each member is started again, one after the other.
    Upgrade,
    /// A process or its machine stands still.
    Pause,
    /// A member is cut off from all others.
    Cut,
    /// A machine is broken, and another one's turn comes after hours.
    Machine,
    /// All are down at once: power, a configuration, an operator.
    Common,
}

impl Cause {
    /// All of them.
    pub const ALL: [Cause; 6] =
        [Cause::Crash, Cause::Upgrade, Cause::Pause, Cause::Cut, Cause::Machine, Cause::Common];

    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Cause::Crash => "crash",
            Cause::Upgrade => "upgrade",
            Cause::Pause => "pause",
            Cause::Cut => "cut",
            Cause::Machine => "machine",
            Cause::Common => "common",
        }
    }

    /// How often it comes in a year by default: to each member, or, of upgrades and common causes,
    /// to the cluster.
    #[must_use]
    pub fn usual(self) -> f64 {
        match self {
            Cause::Crash => 6.0,
            Cause::Upgrade => 12.0,
            Cause::Pause => 24.0,
            Cause::Cut => 4.0,
            Cause::Machine => 0.5,
            Cause::Common => 0.1,
        }
    }

    /// How long it lasts, at least and at most.
    #[must_use]
    pub fn lasts(self) -> (Duration, Duration) {
        let s = Duration::from_secs;
        match self {
            Cause::Crash | Cause::Upgrade => (s(2), s(20)),
            Cause::Pause => (Duration::from_millis(200), s(5)),
            Cause::Cut => (s(5), s(1800)),
            Cause::Machine => (s(1800), s(8 * 3600)),
            Cause::Common => (s(120), s(3600)),
        }
    }
}

/// How often each cause comes in a year.
pub type Rates = BTreeMap<Cause, f64>;

/// The usual rates.
#[must_use]
pub fn usual() -> Rates {
    Cause::ALL.into_iter().map(|cause| (cause, cause.usual())).collect()
}

/// Something changes: when in the year, why, for whom, and whether it begins or ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) at: f64,
    pub(super) cause: Cause,
    pub(super) member: NodeId,
    pub(super) edge: Edge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edge {
    Begins(Duration),
    Ends,
}

/// What a year brings, in order.
pub(super) fn calendar(nodes: u64, rates: &Rates, rng: &mut Rng) -> Vec<Change> {
    let mut changes = Vec::new();
    for (cause, rate) in rates {
        let whole = matches!(cause, Cause::Upgrade | Cause::Common);
        for member in if whole { vec![NodeId(1)] } else { lab::everybody(nodes) } {
            let mut at = 0.0;
            loop {
                // The time to the next of many independent events.
                at += -(1.0 - rng.unit()).ln() / rate.max(1e-9) * YEAR.as_secs_f64();
                if at >= YEAR.as_secs_f64() {
                    break;
                }
                let victims = match cause {
                    Cause::Upgrade => lab::everybody(nodes),
                    _ => vec![member],
                };
                for (nth, member) in victims.into_iter().enumerate() {
                    let (least, most) = cause.lasts();
                    let lasts = rng.span(least, most);
                    let at = at + 60.0 * nth as f64;
                    changes.push(Change { at, cause: *cause, member, edge: Edge::Begins(lasts) });
                    changes.push(Change {
                        at: at + lasts.as_secs_f64(),
                        cause: *cause,
                        member,
                        edge: Edge::Ends,
                    });
                }
            }
        }
    }
    changes.retain(|change| change.at < YEAR.as_secs_f64());
    changes.sort_by(|one, other| one.at.total_cmp(&other.at));
    changes
}

/// The faults that have begun and not ended.
pub(super) struct ActiveFaults {
    nodes: u64,
    faults: Vec<(Cause, NodeId)>,
}

impl ActiveFaults {
    pub(super) fn none(nodes: u64) -> ActiveFaults {
        ActiveFaults { nodes, faults: Vec::new() }
    }

    pub(super) fn has_pause(&self) -> bool {
        self.faults.iter().any(|(cause, _)| *cause == Cause::Pause)
    }

    /// The members that run and are connected to one another, if they are a majority.
    pub(super) fn quorum(&self) -> Option<Vec<NodeId>> {
        let mut members = lab::everybody(self.nodes);
        // A single member has no link to cut.
        let is_cut = |id| self.nodes > 1 && self.faults.contains(&(Cause::Cut, id));
        members.retain(|id| {
            !self.is_down(*id) && !is_cut(*id) && !self.faults.contains(&(Cause::Pause, *id))
        });
        (members.len() as u64 > self.nodes / 2).then_some(members)
    }

    fn is_down(&self, id: NodeId) -> bool {
        self.faults.iter().any(|(cause, member)| match cause {
            Cause::Common => true,
            Cause::Crash | Cause::Upgrade | Cause::Machine => *member == id,
            Cause::Pause | Cause::Cut => false,
        })
    }

    /// Begins or ends a fault.
    pub(super) fn apply(&mut self, world: &mut World, change: &Change) {
        let Change { cause, member, edge, .. } = *change;
        if edge == Edge::Ends {
            let place = self.faults.iter().position(|fault| *fault == (cause, member));
            self.faults.swap_remove(place.expect("a fault begins before it ends"));
        } else {
            self.faults.push((cause, member));
        }
        let others = lab::everybody(self.nodes).into_iter().filter(|id| *id != member);
        let hit = if cause == Cause::Common { lab::everybody(self.nodes) } else { vec![member] };
        match (cause, edge) {
            (Cause::Pause, Edge::Begins(lasts)) => world.stand_still(member, lasts),
            (Cause::Pause, Edge::Ends) => {}
            (Cause::Cut, Edge::Begins(_)) => others.for_each(|other| world.part(member, other)),
            (Cause::Cut, Edge::Ends) => others.for_each(|other| {
                world.heal_one_way(member, other);
                world.heal_one_way(other, member);
            }),
            (_, Edge::Begins(_)) => hit.into_iter().for_each(|id| world.take_down(id)),
            (_, Edge::Ends) => {
                hit.into_iter().filter(|id| !self.is_down(*id)).for_each(|id| world.bring_up(id));
            }
        }
    }
}
