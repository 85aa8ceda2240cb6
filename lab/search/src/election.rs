//! An election as one large step: a candidate, and the nodes that hear from it.
//!
//! An election takes a dozen messages. Their order rarely matters, but their interleavings would be
//! most of the search. So the search chooses only the candidate and the voters. The other nodes
//! hear nothing.

use synod_core::{NodeId, Role};

use crate::cluster::{Cluster, Link};
use crate::protocol::Searchable;

/// How often a candidate's timer may expire in one election. A deposed leader needs one timeout to
/// step down, one to learn the current term from a refusal, and one to win.
const TIMEOUTS_MAX: usize = 3;

/// Who takes part in an election.
#[derive(Clone, Debug)]
pub(crate) struct Election {
    pub(crate) candidate: NodeId,
    /// The other nodes that get the candidate's requests, and whose answers arrive. They may well
    /// refuse.
    pub(crate) voters: Vec<NodeId>,
}

impl Election {
    /// Returns an election for each candidate and each set of other nodes.
    pub(crate) fn all<P: Searchable>(cluster: &Cluster<P>) -> Vec<Election> {
        let mut elections = Vec::new();
        for candidate in cluster.ids() {
            let others: Vec<NodeId> = cluster.ids().filter(|id| *id != candidate).collect();
            for voters in subsets(&others) {
                elections.push(Election { candidate, voters });
            }
        }
        elections
    }

    /// Returns the elections of a new cluster. The candidate is `n1`, and only the number of its
    /// voters is chosen.
    pub(crate) fn first(founders: u64) -> Vec<Election> {
        let up_to =
            |last: u64| Election { candidate: NodeId(1), voters: (2..=last).map(NodeId).collect() };
        (1..=founders).map(up_to).collect()
    }

    /// Lets the candidate's timer expire until it has won, or until it has tried often enough.
    /// Returns false if nothing of interest has happened: the candidate has not even started a new
    /// term.
    pub(crate) fn run_after_timeout<P: Searchable>(&self, cluster: &mut Cluster<P>) -> bool {
        cluster.lose_all();
        let mut has_started_term = false;
        for _ in 0..TIMEOUTS_MAX {
            let was_leader = cluster.member(self.candidate).is_leader();
            if !cluster.time_out(self.candidate) {
                break;
            }
            if was_leader {
                // A leader that hears no answers steps down, and can then be a candidate.
                cluster.lose_all();
                continue;
            }
            has_started_term |= self.ask_voters(cluster);
            if cluster.member(self.candidate).is_leader() {
                break;
            }
        }
        has_started_term
    }

    /// Starts the election at once, as the failure detector does when the candidate and its voters
    /// suspect the leader. Returns false if the candidate follows no leader.
    pub(crate) fn run_early<P: Searchable>(&self, cluster: &mut Cluster<P>) -> bool {
        cluster.lose_all();
        if !cluster.suspect_leader(self.candidate) {
            return false;
        }
        for &voter in &self.voters {
            cluster.suspect_leader(voter);
        }
        cluster.campaign(self.candidate);
        self.ask_voters(cluster);
        true
    }

    /// Carries the candidate's requests to the voters and their answers back, until it has won or
    /// stops asking. The first messages of a new leader stay in flight. Returns whether the
    /// candidate got as far as asking for real votes.
    fn ask_voters<P: Searchable>(&self, cluster: &mut Cluster<P>) -> bool {
        let mut has_started_term = false;
        loop {
            let (role, _) = cluster.member(self.candidate).replica().role_and_term();
            has_started_term |= matches!(role, Role::Candidate | Role::Leader);
            if cluster.member(self.candidate).is_leader() || !self.exchange(cluster) {
                return has_started_term;
            }
        }
    }

    /// Delivers the candidate's messages to the voters, and then their answers. Returns false if
    /// there was no message.
    pub(crate) fn exchange<P: Searchable>(&self, cluster: &mut Cluster<P>) -> bool {
        let mut has_delivered = false;
        for to in cluster.ids() {
            let link = Link { from: self.candidate, to };
            if !self.voters.contains(&to) {
                cluster.lose(link);
            }
            has_delivered |= cluster.count(link) > 0;
            cluster.deliver_all(link);
        }
        for &from in &self.voters {
            cluster.deliver_all(Link { from, to: self.candidate });
        }
        has_delivered
    }
}

/// Returns every subset of `nodes`, including the empty one.
fn subsets(nodes: &[NodeId]) -> Vec<Vec<NodeId>> {
    let mut subsets = vec![Vec::new()];
    for &node in nodes {
        for mut subset in subsets.clone() {
            subset.push(node);
            subsets.push(subset);
        }
    }
    subsets
}
