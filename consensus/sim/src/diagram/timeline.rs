//! The overview of a run: which replica is the leader when, which role each replica has, and how
//! long each fault lasts.

use std::collections::{BTreeMap, BTreeSet};

use synod_core::{NodeId, Time};

use crate::faults::FaultKind;
use crate::trace::{FaultDuration, Links, TraceEvent, TraceKind};

/// The periods of roles, leadership and faults in a recorded run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Timeline {
    /// All replicas that an event mentions, in ascending order.
    pub nodes: Vec<NodeId>,
    /// The time of the last event.
    pub end: Time,
    /// Whether this protocol has leaders at all.
    pub has_leaders: bool,
    /// The leaders, one after the other.
    pub reigns: Vec<RolePeriod>,
    /// The roles of all replicas, by time; none while a replica is down.
    pub roles: Vec<RolePeriod>,
    /// The injected faults, by time.
    pub faults: Vec<FaultPeriod>,
}

/// A replica's role for a while.
#[derive(Clone, Debug, PartialEq)]
pub struct RolePeriod {
    /// The replica.
    pub node: NodeId,
    /// Its role.
    pub role: String,
    /// Its term, view or ballot.
    pub term: u64,
    /// The beginning.
    pub from: Time,
    /// The end.
    pub to: Time,
}

/// An injected fault.
#[derive(Clone, Debug, PartialEq)]
pub struct FaultPeriod {
    /// The replica, unless it concerns several.
    pub node: Option<NodeId>,
    /// Its kind.
    pub kind: FaultKind,
    /// The beginning.
    pub from: Time,
    /// The end; the beginning, if it takes no time.
    pub to: Time,
}

impl Timeline {
    /// Derives the periods from the events of a run, which must be in the order of time.
    #[must_use]
    pub fn of(happenings: &[TraceEvent]) -> Timeline {
        let end = happenings.iter().map(|event| event.at).max().unwrap_or(Time::ZERO);
        let mut nodes: BTreeSet<NodeId> =
            happenings.iter().filter_map(|event| event.node).collect();
        let mut timeline = Timeline { end, has_leaders: true, ..Timeline::default() };
        // The present role of each running replica, as an index into `timeline.roles`.
        let mut current: BTreeMap<NodeId, usize> = BTreeMap::new();
        // The links that are still cut, each set with its index in `timeline.faults`.
        let mut cut: Vec<(&Links, usize)> = Vec::new();
        let mut leader = None;
        for event in happenings {
            let TraceEvent { at, node, .. } = *event;
            match (&event.what, node) {
                (TraceKind::Sent { to, .. }, _) => {
                    nodes.insert(*to);
                }
                (TraceKind::Stands { role, term }, Some(node)) => {
                    timeline.has_leaders &= !LEADERLESS.contains(&role.as_str());
                    let place = timeline.roles.len();
                    timeline.roles.push(RolePeriod {
                        node,
                        role: role.clone(),
                        term: *term,
                        from: at,
                        to: end,
                    });
                    if let Some(before) = current.insert(node, place) {
                        timeline.roles[before].to = at;
                    }
                    timeline.update_leader(&current, &mut leader, at);
                }
                (TraceKind::Down(_), Some(node)) => {
                    if let Some(before) = current.remove(&node) {
                        timeline.roles[before].to = at;
                    }
                    timeline.update_leader(&current, &mut leader, at);
                }
                (TraceKind::Injected { kind, lasts, .. }, _) => {
                    let to = match lasts {
                        FaultDuration::AMoment => at,
                        FaultDuration::Until(to) => (*to).min(end),
                        FaultDuration::UntilMended(links) => {
                            cut.push((links, timeline.faults.len()));
                            end
                        }
                    };
                    timeline.faults.push(FaultPeriod { node, kind: *kind, from: at, to });
                }
                (TraceKind::Mended { links, .. }, _) => {
                    // An empty list of links ends all partitions.
                    let mended = |(other, _): &(&Links, usize)| links.is_empty() || *other == links;
                    for (_, fault) in cut.extract_if(.., |entry| mended(entry)) {
                        timeline.faults[fault].to = at;
                    }
                }
                _ => {}
            }
        }
        timeline.nodes = nodes.into_iter().collect();
        timeline
    }

    /// Updates `reigns` and `leader`, an index into `roles`, after a change of role. A deposed
    /// leader may not know of its successor yet, so only the leader with the highest term counts.
    fn update_leader(
        &mut self,
        current: &BTreeMap<NodeId, usize>,
        leader: &mut Option<usize>,
        at: Time,
    ) {
        let leading = current.values().copied().filter(|place| is_leader(&self.roles[*place].role));
        let now = leading.max_by_key(|place| (self.roles[*place].term, *place));
        if now == *leader {
            return;
        }
        if leader.is_some()
            && let Some(last) = self.reigns.last_mut()
        {
            last.to = at;
        }
        if let Some(place) = now {
            self.reigns.push(RolePeriod { from: at, ..self.roles[place].clone() });
        }
        *leader = now;
    }

    /// Returns the start and end of each period without a leader.
    #[must_use]
    pub fn interregnums(&self) -> Vec<(Time, Time)> {
        let starts = self.reigns.iter().map(|reign| reign.from).chain([self.end]);
        let ends = [Time::ZERO].into_iter().chain(self.reigns.iter().map(|reign| reign.to));
        ends.zip(starts).filter(|(from, to)| from < to).collect()
    }
}

/// The roles of protocols in which all are equal.
const LEADERLESS: [&str; 3] = ["Proposer", "Miner", "Equal"];

/// Whether a role orders the commands of all others.
#[must_use]
pub fn is_leader(role: &str) -> bool {
    matches!(role, "Leader" | "Primary")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time(millis * 1_000_000)
    }

    fn event(millis: u64, node: u64, what: TraceKind) -> TraceEvent {
        TraceEvent { at: at(millis), node: (node > 0).then_some(NodeId(node)), what }
    }

    fn stands(millis: u64, node: u64, role: &str, term: u64) -> TraceEvent {
        event(millis, node, TraceKind::Stands { role: role.to_owned(), term })
    }

    /// A newer leader takes over from one that still believes to lead; a crash ends a reign, a
    /// restart does not begin one.
    #[test]
    fn one_leads_at_a_time() {
        let timeline = Timeline::of(&[
            stands(0, 1, "Follower", 0),
            stands(100, 1, "Leader", 1),
            stands(300, 2, "Leader", 2),
            stands(400, 1, "Follower", 2),
            event(500, 2, TraceKind::Down("goes down".to_owned())),
            stands(700, 2, "Follower", 2),
            stands(900, 3, "Leader", 3),
            event(1000, 3, TraceKind::Synced(1)),
        ]);
        let reigns: Vec<_> = timeline.reigns.iter().map(|it| (it.node.0, it.from, it.to)).collect();
        assert_eq!(reigns, [(1, at(100), at(300)), (2, at(300), at(500)), (3, at(900), at(1000))]);
        assert_eq!(timeline.interregnums(), [(at(0), at(100)), (at(500), at(900))]);
        let second: Vec<_> = timeline.roles.iter().filter(|it| it.node == NodeId(2)).collect();
        assert_eq!((second[0].to, second[1].from), (at(500), at(700)));
    }

    /// A partition ends when its links are mended, a pause when it was meant to, and none after the
    /// run.
    #[test]
    fn faults_last() {
        let links = |from, to| vec![(NodeId(from), NodeId(to))];
        let begins = |millis, kind, lasts| {
            event(millis, 0, TraceKind::Injected { kind, lasts, text: "a fault".to_owned() })
        };
        let timeline = Timeline::of(&[
            begins(1, FaultKind::Partition, FaultDuration::UntilMended(links(1, 2))),
            begins(2, FaultKind::Partition, FaultDuration::UntilMended(links(2, 1))),
            begins(3, FaultKind::Pause, FaultDuration::Until(at(900))),
            begins(4, FaultKind::Kill, FaultDuration::AMoment),
            event(5, 0, TraceKind::Mended { links: links(1, 2), text: "mended".to_owned() }),
            event(9, 1, TraceKind::Synced(1)),
        ]);
        let ends: Vec<Time> = timeline.faults.iter().map(|fault| fault.to).collect();
        assert_eq!(ends, [at(5), at(9), at(9), at(4)]);
    }
}
