//! The large steps of a schedule, and which of them are possible in a state.
//!
//! By default, the messages on a link arrive in order until the link fails, a reply may be lost,
//! and disks complete each write at once. Reordering, slow disks and crashes multiply the number of
//! states, so each has its own budget.

use std::fmt;

use synod_core::{Change, NodeId};

use crate::blackout;
use crate::bounds::{Budget, Deliveries};
use crate::cluster::{Cluster, Link};
use crate::election::Election;
use crate::protocol::Searchable;

/// One choice of the search.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// The oldest message on a link arrives.
    Deliver(Link, Reply),
    /// The two ends of a link exchange messages until there are no more.
    DeliverAll(Link),
    /// These nodes exchange messages until there are no more.
    DeliverAmong(Vec<NodeId>),
    /// The message at this place among the delayed ones arrives.
    DeliverDelayed(usize, Reply),
    /// All messages in flight on a link are lost.
    Lose(Link),
    /// The oldest message on a link is set aside.
    Delay(Link),
    /// A candidate's timer expires. Messages in flight are lost, except for the delayed ones.
    Elect(Election),
    /// The same without the wait, after a hint of the failure detector.
    ElectEarly(Election),
    /// The timer of a member that is not the leader expires. Its requests for votes stay in flight.
    Timeout(NodeId),
    Transfer {
        leader: NodeId,
        successor: NodeId,
    },
    Write(NodeId),
    Read(NodeId),
    ReadAtFollower(NodeId),
    Reconfigure(NodeId, Vec<Change>),
    /// A leader's timer expires: it sends heartbeats, or steps down.
    Heartbeat(NodeId),
    /// An election timeout passes while no member runs.
    Lapse,
    StallDisk(NodeId),
    ResumeDisk(NodeId),
    Crash(NodeId),
    /// The check of durability. It is always the last step of a schedule.
    Blackout(Election),
}

/// What happens to the messages that the receiver of a message sends back.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    Arrives,
    Lost,
    Delayed,
}

impl Step {
    /// Returns the steps that are worth trying in this state.
    pub(crate) fn possible<P: Searchable>(
        cluster: &Cluster<P>,
        deliveries: Deliveries,
        budget: Budget,
    ) -> Vec<Step> {
        let mut steps = Vec::new();
        let replies = [Reply::Arrives, Reply::Lost, Reply::Delayed];
        for link in cluster.busy_links() {
            match deliveries {
                Deliveries::Single => steps.extend(replies.map(|reply| Step::Deliver(link, reply))),
                Deliveries::Bulk => {
                    steps.push(Step::DeliverAll(link));
                    steps.push(Step::Deliver(link, Reply::Delayed));
                }
                Deliveries::Sides(_) => {}
            }
            steps.push(Step::Lose(link));
            steps.push(Step::Delay(link));
        }
        if let Deliveries::Sides(side) = deliveries {
            let (inside, outside) = cluster.ids().partition(|id| side.contains(&id.0));
            steps.extend([inside, outside, cluster.ids().collect()].map(Step::DeliverAmong));
        }
        for place in 0..cluster.delayed_links().len() {
            steps.extend(replies.map(|reply| Step::DeliverDelayed(place, reply)));
        }
        if budget.elections > 0 {
            steps.extend(elections(cluster, deliveries).into_iter().map(Step::Elect));
        }
        if budget.early_elections > 0 {
            steps.extend(elections(cluster, deliveries).into_iter().map(Step::ElectEarly));
        }
        steps.push(Step::Lapse);

        for id in cluster.ids() {
            let member = cluster.member(id);
            if member.is_leader() {
                steps.push(Step::Write(id));
                steps.push(Step::Read(id));
                steps.push(Step::Heartbeat(id));
                for successor in cluster.ids().filter(|other| *other != id) {
                    steps.push(Step::Transfer { leader: id, successor });
                }
            } else {
                steps.push(Step::Timeout(id));
            }
            if member.is_leader() && budget.changes + budget.double_changes > 0 {
                for changes in membership_changes(cluster, id) {
                    steps.push(Step::Reconfigure(id, changes));
                }
            }
            if !member.is_leader()
                && budget.follower_reads > 0
                && cluster.status(id).leader.is_some()
            {
                steps.push(Step::ReadAtFollower(id));
            }
            if member.is_stalled {
                steps.push(Step::ResumeDisk(id));
            } else {
                steps.push(Step::StallDisk(id));
            }
            steps.push(Step::Crash(id));
        }
        steps
    }

    /// Returns the budget that is left after this step, or `None` if the budget does not allow the
    /// step.
    pub(crate) fn charge(&self, mut budget: Budget) -> Option<Budget> {
        let counter = match self {
            Step::Delay(_)
            | Step::Deliver(_, Reply::Delayed)
            | Step::DeliverDelayed(_, Reply::Delayed) => &mut budget.delays,
            Step::Deliver(..)
            | Step::DeliverAll(_)
            | Step::DeliverAmong(_)
            | Step::DeliverDelayed(..)
            | Step::ResumeDisk(_)
            | Step::Blackout(_) => {
                return Some(budget);
            }
            Step::Lose(_) => &mut budget.losses,
            Step::Elect(_) => &mut budget.elections,
            Step::ElectEarly(_) => &mut budget.early_elections,
            Step::Timeout(_) => &mut budget.timeouts,
            Step::Transfer { .. } => &mut budget.transfers,
            Step::Write(_) => &mut budget.writes,
            Step::Read(_) => &mut budget.reads,
            Step::ReadAtFollower(_) => &mut budget.follower_reads,
            Step::Reconfigure(_, changes) if changes.len() == 1 => &mut budget.changes,
            Step::Reconfigure(..) => &mut budget.double_changes,
            Step::Heartbeat(_) => &mut budget.heartbeats,
            Step::Lapse => &mut budget.lapses,
            Step::StallDisk(_) => &mut budget.stalls,
            Step::Crash(_) => &mut budget.crashes,
        };
        *counter = counter.checked_sub(1)?;
        Some(budget)
    }

    /// Takes this step. Returns false if it turns out not to apply, so that the resulting state is
    /// of no interest.
    pub(crate) fn take<P: Searchable>(&self, cluster: &mut Cluster<P>) -> bool {
        match self {
            Step::Deliver(link, reply) => {
                cluster.deliver(*link);
                return reply.take(cluster, link.reversed());
            }
            Step::DeliverDelayed(place, reply) => {
                let link = cluster.delayed_links()[*place];
                cluster.deliver_delayed(*place);
                return reply.take(cluster, link.reversed());
            }
            Step::Elect(election) => return election.run_after_timeout(cluster),
            Step::ElectEarly(election) => return election.run_early(cluster),
            Step::Heartbeat(id) | Step::Timeout(id) => return cluster.time_out(*id),
            Step::DeliverAll(link) => cluster.exchange_until_quiet(*link),
            Step::DeliverAmong(group) => deliver_among(cluster, group),
            Step::Lose(link) => cluster.lose(*link),
            Step::Delay(link) => cluster.delay(*link),
            Step::Transfer { leader, successor } => cluster.transfer(*leader, *successor),
            Step::Write(id) => cluster.write(*id),
            Step::Read(id) | Step::ReadAtFollower(id) => cluster.read(*id),
            Step::Reconfigure(id, changes) => cluster.reconfigure(*id, changes.clone()),
            Step::Lapse => cluster.lapse(),
            Step::StallDisk(id) => cluster.stall_disk(*id),
            Step::ResumeDisk(id) => cluster.resume_disk(*id),
            Step::Crash(id) => cluster.restart(*id),
            Step::Blackout(election) => blackout::run(cluster, election),
        }
        true
    }
}

impl Reply {
    /// Deals with the messages on `link`. Returns false if there is none to lose or to delay.
    fn take<P: Searchable>(self, cluster: &mut Cluster<P>, link: Link) -> bool {
        match self {
            Reply::Arrives => cluster.deliver_all(link),
            Reply::Lost | Reply::Delayed if cluster.count(link) == 0 => return false,
            Reply::Lost => cluster.lose(link),
            Reply::Delayed => cluster.delay(link),
        }
        true
    }
}

/// Returns the elections that the network allows.
fn elections<P: Searchable>(cluster: &Cluster<P>, deliveries: Deliveries) -> Vec<Election> {
    let Deliveries::Sides(side) = deliveries else { return Election::all(cluster) };
    let mut elections = Vec::new();
    for candidate in cluster.ids() {
        let is_reached =
            |id: &NodeId| *id != candidate && side.contains(&id.0) == side.contains(&candidate.0);
        elections.push(Election { candidate, voters: cluster.ids().filter(is_reached).collect() });
    }
    elections
}

/// Delivers the messages within a group of nodes, and all that result.
fn deliver_among<P: Searchable>(cluster: &mut Cluster<P>, group: &[NodeId]) {
    let is_inside = |link: &Link| group.contains(&link.from) && group.contains(&link.to);
    while let Some(link) = cluster.busy_links().into_iter().find(is_inside) {
        cluster.exchange_until_quiet(link);
    }
}

/// Returns each change of one or two nodes: a voter is removed, and any other node is added as a
/// voter.
fn membership_changes<P: Searchable>(cluster: &Cluster<P>, leader: NodeId) -> Vec<Vec<Change>> {
    let voters = cluster.status(leader).members.voters;
    let change_of =
        |id: NodeId| if voters.contains(&id) { Change::Remove(id) } else { Change::AddVoter(id) };
    let mut changes = Vec::new();
    for first in cluster.ids() {
        changes.push(vec![change_of(first)]);
        for second in cluster.ids().filter(|second| *second > first) {
            changes.push(vec![change_of(first), change_of(second)]);
        }
    }
    changes
}

/// The step as a sentence, for the comments of a script.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Deliver(Link { from, to }, reply) => {
                write!(f, "The next message from {from:?} reaches {to:?}{reply}.")
            }
            Step::DeliverAll(Link { from, to }) => {
                write!(f, "{from:?} and {to:?} exchange all their messages.")
            }
            Step::DeliverDelayed(_, reply) => write!(f, "A delayed message arrives{reply}."),
            Step::Delay(Link { from, to }) => {
                write!(f, "The next message from {from:?} to {to:?} is delayed.")
            }
            Step::Lose(Link { from, to }) => {
                write!(f, "The messages from {from:?} to {to:?} are lost.")
            }
            Step::Elect(election) => write!(f, "After a timeout, {election}."),
            Step::ElectEarly(election) => write!(f, "The leader is suspected, and {election}."),
            Step::Transfer { leader, successor } => {
                write!(f, "{leader:?} is asked to transfer its leadership to {successor:?}.")
            }
            Step::Write(id) => write!(f, "A client writes at {id:?}."),
            Step::DeliverAmong(group) => write!(f, "{group:?} exchange all their messages."),
            Step::Read(id) | Step::ReadAtFollower(id) => write!(f, "A client reads at {id:?}."),
            Step::Reconfigure(id, _) => write!(f, "{id:?} is asked to change the members."),
            Step::Heartbeat(id) => write!(f, "The heartbeat timer of {id:?} expires."),
            Step::Timeout(id) => write!(f, "The election timer of {id:?} expires."),
            Step::Lapse => write!(f, "An election timeout passes while no member runs."),
            Step::StallDisk(id) => write!(f, "The disk of {id:?} stops completing writes."),
            Step::ResumeDisk(id) => write!(f, "The disk of {id:?} completes its writes."),
            Step::Crash(id) => write!(f, "{id:?} crashes and restarts."),
            Step::Blackout(election) => {
                write!(f, "All members lose power and restart. Then {election}.")
            }
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reply::Arrives => "",
            Reply::Lost => ", but the reply is lost",
            Reply::Delayed => ", but the reply is delayed",
        })
    }
}

impl fmt::Display for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voters: Vec<String> = self.voters.iter().map(|voter| format!("{voter:?}")).collect();
        if voters.is_empty() {
            return write!(f, "{:?} asks for votes and reaches nobody", self.candidate);
        }
        write!(f, "{:?} asks {} for votes", self.candidate, voters.join(" and "))
    }
}
