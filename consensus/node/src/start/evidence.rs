//! What a starting process has heard so far.

use std::time::Duration;

use synod_core::{NodeId, mutant};

use crate::mutants::Mutant;
use crate::timers::{BRIEF_SILENCE_MAX, LONG_SILENCE_MAX};
use crate::{Caller, Decline, HolderWatch, PeerReport};

/// Who can dial the peer URLs of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only processes on its own machine.
    Machine,
    /// Other machines too, which may be far away.
    Network,
}

/// The answers so far. Steps and refusals name a peer or a caller by its position here.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The time since the start began.
    pub waited: Duration,
    /// Every process that the start knows of, whether or not it has been asked yet.
    pub peers: Vec<Peer>,
    /// The members that have dialled this process.
    pub callers: Vec<Caller>,
    /// Whether a connection to the peer port has not said yet who has opened it.
    pub has_unknown_caller: bool,
    /// Who can dial this process; `None` if it has no open peer port.
    pub reach: Option<Reach>,
    /// Whether the backup holds a state of the configured cluster that this start would not bring
    /// back; `None` until the bucket has answered.
    pub has_earlier_backup: Option<bool>,
    /// The leader's reply, if the last step was `Apply`.
    pub reply: Option<Reply>,
    /// What the witness has shown, on a clock that begins with the start. `None` if the directory
    /// records no witness, or the operator overrides the check.
    pub holder: Option<HolderWatch>,
}

/// Another process, and its latest answer.
#[derive(Clone, Debug)]
pub struct Peer {
    /// How the start knows of the process.
    pub source: Source,
    /// Its peer URLs.
    pub urls: Vec<String>,
    /// Its latest answer.
    pub answer: Answer,
}

/// How the start knows of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The configuration or the directory lists it.
    Listed,
    /// The configuration lists it as the founder for which the others wait.
    FirstFounder,
    /// It has dialled this process.
    Caller,
    /// Another member lists it.
    Named,
    /// Another member lists it at this process's own address. A mistyped address may lead to a
    /// running member, which may be the leader.
    OwnAddress,
}

/// What is at a peer's URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Nothing is known. A member with data may be there.
    Silent,
    /// No peer is there, and waiting would not change that.
    Absent,
    /// A process without data.
    Empty {
        /// The ID with which it would apply.
        id: NodeId,
        /// See [`Start::creates`](super::Start::creates).
        creates: Option<u64>,
    },
    /// A member of etcd.
    Etcd,
    /// A running member.
    Member(ClusterView),
}

/// A member's description of its cluster, as far as it concerns the starting process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The cluster's ID.
    pub cluster: u64,
    /// The member at this process's address.
    pub at_address: Option<Listing>,
    /// The member with the ID in the request.
    pub with_id: Option<Listing>,
    /// Whether no member or founder has a peer URL that this process lists, including its own URL.
    pub has_only_foreign_urls: bool,
    /// Whether the configuration rules this cluster out, as with another protocol.
    pub is_incompatible: bool,
    /// Whether this process has a token of its own, with which that cluster was not founded.
    pub has_other_token: bool,
    /// Whether the answering member is a leader that can admit members.
    pub is_leader: bool,
    /// Whether the answering member is still applying its log, so that its list may be outdated.
    pub is_replaying: bool,
    /// Whether the answering member's directory was created from a backup.
    pub is_restored: bool,
    /// Whether the cluster has data, and is not just waiting for its first quorum.
    pub has_data: bool,
}

/// A member in a peer's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The member's ID.
    pub id: NodeId,
    /// Whether the member has published its name, or has connected. It may then have voted.
    pub has_run: bool,
    /// Whether the member is a founder.
    pub is_founder: bool,
}

/// The leader's reply to an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The applicant is a member.
    Admitted,
    /// The applicant is not a member, or not yet.
    Declined(Decline),
    /// The cluster has another token.
    WrongToken,
    /// The request has failed, for this reason.
    Failed(String),
}

impl Evidence {
    /// How long a process that joins a cluster waits on silence. Once a member has answered, the
    /// cluster may need this process for its quorum. Before that, nothing is gained by haste.
    pub(super) fn joiner_silence_max(&self) -> Duration {
        let is_answered = self.peers.iter().any(|peer| peer.view().is_some());
        mutant!(JoinerWaitsLong => let is_answered = false);
        if is_answered { BRIEF_SILENCE_MAX } else { LONG_SILENCE_MAX }
    }
}

impl Peer {
    pub(super) fn is_listed(&self) -> bool {
        matches!(self.source, Source::Listed | Source::FirstFounder)
    }

    fn is_silent(&self) -> bool {
        mutant!(SilenceMeansAbsence => return false);
        self.answer == Answer::Silent
    }

    pub(super) fn view(&self) -> Option<ClusterView> {
        match self.answer {
            Answer::Member(view) => Some(view),
            _ => None,
        }
    }
}

impl ClusterView {
    /// What this member's list says about the starting process's address.
    pub(super) fn report(&self) -> PeerReport {
        match self.at_address {
            Some(Listing { has_run: true, .. }) => PeerReport::HasRun,
            // The rest of the log may show that the process has run, so no other answer is final.
            _ if self.is_replaying => PeerReport::Unknown,
            Some(Listing { is_founder: true, .. }) => PeerReport::AwaitsFounder,
            Some(_) => PeerReport::AwaitsAdded,
            None => PeerReport::NotListed,
        }
    }
}

/// The peers that count for a decision, each with its position in the evidence.
pub(super) struct Panel<'a> {
    peers: Vec<(usize, &'a Peer)>,
    /// Whether the wait on silence is over.
    is_overdue: bool,
}

impl<'a> Panel<'a> {
    fn new(evidence: &'a Evidence, silence_max: Duration) -> Panel<'a> {
        let peers = evidence.peers.iter().enumerate().collect();
        Panel { peers, is_overdue: evidence.waited >= silence_max }
    }

    /// The peers in the configuration or the directory.
    pub(super) fn listed(evidence: &'a Evidence, silence_max: Duration) -> Panel<'a> {
        Panel::new(evidence, silence_max).without(|peer| !peer.is_listed())
    }

    /// The peers that may belong to the cluster that the process is to join.
    ///
    /// A reused address may lead to a *stranger*, which is a member of an unrelated cluster. But the
    /// right cluster has only foreign URLs too, if the configuration names a load balancer, or has
    /// IP addresses in place of names. So such a cluster counts if nothing better answers.
    pub(super) fn of_cluster(evidence: &'a Evidence) -> Panel<'a> {
        let all = Panel::new(evidence, evidence.joiner_silence_max());
        let may_be_better = |peer: &Peer| match peer.view() {
            Some(view) => !view.has_only_foreign_urls,
            None => peer.is_listed() && peer.is_silent() && !all.is_overdue,
        };
        let has_better = evidence.peers.iter().any(may_be_better);
        let counts = |peer: &Peer| match peer.view() {
            Some(view) if view.has_only_foreign_urls => {
                !has_better && peer.source != Source::Caller
            }
            Some(_) => true,
            None => peer.source != Source::OwnAddress,
        };
        all.without(|peer| !counts(peer))
    }

    pub(super) fn without(mut self, is_left_out: impl Fn(&Peer) -> bool) -> Panel<'a> {
        self.peers.retain(|(_, peer)| !is_left_out(peer));
        self
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &'a Peer> {
        self.peers.iter().map(|(_, peer)| *peer)
    }

    pub(super) fn views(&self) -> impl Iterator<Item = (usize, ClusterView)> {
        self.peers.iter().filter_map(|(position, peer)| Some((*position, peer.view()?)))
    }

    /// The first member whose description passes the test.
    pub(super) fn find(&self, test: impl Fn(&ClusterView) -> bool) -> Option<(usize, ClusterView)> {
        self.views().find(|(_, view)| test(view))
    }

    pub(super) fn leader(&self) -> Option<(usize, ClusterView)> {
        self.find(|view| view.is_leader)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    pub(super) fn has_member(&self) -> bool {
        self.views().next().is_some()
    }

    /// Whether a step that cannot be undone must wait. A silent peer may be far away, behind a slow
    /// name server, or still opening its log, and it may have the only copy of the data. The wait
    /// has an end, because a dead machine is silent too.
    pub(super) fn awaits_answer(&self) -> bool {
        !self.is_overdue && self.peers().any(Peer::is_silent)
    }
}
