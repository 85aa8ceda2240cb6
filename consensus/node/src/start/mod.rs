//! Decides whether a process resumes its member, creates a cluster, joins one, or must not start.
//!
//! A wrong start cannot be undone. A member that has lost its disk could vote twice in one term,
//! and empty founders could serve a second cluster beside the members with the data. So the store,
//! the library and the simulator all run [`Start::decide`]. It gets the directory's [`Contents`],
//! the operator's [`Request`] and the peers' answers, and returns a [`Step`] or a [`Refusal`]. The
//! host only reads and writes its files, asks the peers, and words the messages.
//!
//! | the directory | the request | decided in |
//! |---|---|---|
//! | has a member | any, including a forced recovery | this file |
//! | has lost its identity file | any | this file, if the file can be rebuilt |
//! | has no member | to found a cluster, as etcd does | `founder`, then `existence` |
//! | has no member | to found a cluster, as the library does | `founder`, then `creation` |
//! | has no member | to take an ID that an operator has added | `joiner` |
//! | has no member | to replace itself, to apply, or to restore a continuous backup | `applicant` |
//!
//! A *founder* is a member of the initial configuration. What a start misses, because the peers
//! that know better are down, the comparison of histories finds when the member meets them.
//! [`timers`](crate::timers) says how long each kind of start waits for such peers.

mod applicant;
mod creation;
mod evidence;
mod existence;
mod founder;
mod inputs;
mod joiner;
mod steps;
#[cfg(test)]
mod tests;

use std::time::Duration;

use synod_core::mutant;

use self::evidence::Panel;
pub use self::evidence::{Answer, ClusterView, Evidence, Listing, Peer, Reach, Reply, Source};
pub use self::inputs::{
    Contents, Entry, Force, MachineRecord, NearbyMember, Request, Restore, StateFiles,
};
use self::steps::wait_before;
pub use self::steps::{Decision, Obstacle, Refusal, RestoredState, Step};
use crate::mutants::Mutant;
use crate::timers::{
    BRIEF_SILENCE_MAX, HOLDER_SILENCE_MAX, LISTEN_BEFORE_APPLYING, LISTEN_ON_LOOPBACK,
    LISTEN_ON_NETWORK, LONG_SILENCE_MAX,
};

/// The start of one process.
#[derive(Clone, Debug)]
pub struct Start {
    contents: Contents,
    files: StateFiles,
    request: Request,
    /// Whether a member has run at this address. The leader removes that member before it admits
    /// the process, so later answers no longer show it.
    is_replacement: bool,
    /// How long the process had waited when it found an earlier backup.
    backup_found_after: Option<Duration>,
}

impl Start {
    /// Begins a start.
    #[must_use]
    pub fn new(contents: Contents, files: StateFiles, request: Request) -> Start {
        // A replacement that a crash has interrupted leaves files without an identity.
        let is_replacement = matches!(contents, Contents::NoIdentity { .. });
        Start { contents, files, request, is_replacement, backup_found_after: None }
    }

    /// Returns the next step. An ordinary restart needs no answer.
    ///
    /// # Errors
    /// Why the process must not start.
    pub fn decide(&mut self, evidence: &Evidence) -> Decision {
        // A request that could stay in the configuration would found a second cluster one day.
        if self.request.entry == Entry::Create && self.contents != Contents::Empty {
            return Err(Refusal::CreateOverData);
        }
        let step = match self.contents {
            Contents::Member { is_restored: false, .. }
                if self.request.restore == Restore::File =>
            {
                Err(Refusal::RestoreOverData)
            }
            Contents::Member { .. } if self.forces() => self.force(evidence),
            Contents::Member { .. } => Ok(Step::Resume),
            Contents::LostState => self.await_copy(evidence),
            Contents::NoIdentity { owner: Some(owner), .. } => self.rebuild(owner, evidence),
            Contents::Empty | Contents::NoIdentity { .. } | Contents::Lost => {
                self.become_member(evidence)
            }
        }?;
        match step {
            Step::Resume | Step::Force => assert!(self.has_member(), "only a member resumes"),
            Step::Create | Step::Restore(_) | Step::Apply(_) | Step::Enter { .. } => {
                assert!(!self.has_member(), "a member that can run keeps its identity");
            }
            _ => {}
        }
        Ok(step)
    }

    /// What the operator asks for.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// Whether the directory has a member that can run. Otherwise the process must answer on its
    /// peer port that it has no data, or founders would all wait for each other.
    #[must_use]
    pub fn has_member(&self) -> bool {
        matches!(self.contents, Contents::Member { .. } | Contents::LostState)
    }

    /// What the process tells its peers that it would create: the cluster's ID, mixed with the
    /// settings of a restore. `None` if it does not wait for the agreement of the other founders.
    #[must_use]
    pub fn creates(&self) -> Option<u64> {
        let cluster = self.request.identity.cluster;
        // Any trace of an earlier run overrides the request.
        if self.contents != Contents::Empty {
            return None;
        }
        if let Restore::Continuous { digest, .. } = self.request.restore {
            return Some(cluster ^ digest);
        }
        let agrees = !matches!(self.request.entry, Entry::Join | Entry::Apply | Entry::Create);
        (agrees && self.request.replaces_itself).then_some(cluster)
    }

    /// Whether the members that dial this address, if there are any, have had the time to introduce
    /// themselves.
    fn has_listened(&self, evidence: &Evidence) -> bool {
        let mut duration = match evidence.reach {
            None => return true,
            Some(Reach::Machine) => LISTEN_ON_LOOPBACK,
            Some(Reach::Network) => LISTEN_ON_NETWORK,
        };
        if self.is_applicant() {
            duration = duration.max(LISTEN_BEFORE_APPLYING);
        }
        // The caller may be a distant member. But a health check may never say anything.
        let awaits_caller = evidence.has_unknown_caller;
        mutant!(IgnoresUnknownCaller => let awaits_caller = false);
        evidence.waited >= if awaits_caller { BRIEF_SILENCE_MAX } else { duration }
    }

    /// Whether the process may end up under another ID than that of its request.
    #[must_use]
    pub fn may_join(&self) -> bool {
        !self.has_member() && (self.is_applicant() || self.request.entry != Entry::Found)
    }

    /// Whether the host must ask the peers that it knows from this source.
    #[must_use]
    pub fn asks(&self, source: Source) -> bool {
        match source {
            Source::Listed | Source::FirstFounder => true,
            Source::Named => self.may_join(),
            Source::Caller | Source::OwnAddress => self.is_applicant(),
        }
    }

    /// Whether the process follows the rules of `applicant`, and so may wait for a long time.
    #[must_use]
    pub fn is_applicant(&self) -> bool {
        let applies = self.request.replaces_itself || self.request.entry == Entry::Apply;
        let is_creator = self.request.entry == Entry::Create;
        !self.has_member() && !is_creator && (applies || self.creates().is_some())
    }

    /// Whether a request to force a new cluster is new. A request that the last start had too was
    /// probably left in the configuration. After a power cut no peer runs that could object, and
    /// forcing again would drop the members that were added since, with their writes.
    #[must_use]
    pub fn forces(&self) -> bool {
        let is_left_over = matches!(self.contents, Contents::Member { was_forced: true, .. });
        mutant!(ForcesAgain => let is_left_over = false);
        self.request.force != Force::No && !is_left_over
    }

    /// Lets the member continue alone, unless a peer runs: two clusters would then accept writes.
    fn force(&self, evidence: &Evidence) -> Decision {
        if !self.request.can_continue_alone {
            return Err(Refusal::ForceUnsupported);
        }
        let peers = Panel::listed(evidence, LONG_SILENCE_MAX);
        if let Some((peer, _)) = peers.find(|view| self.is_own_cluster(view)) {
            return Err(Refusal::ForceBesidePeer(peer));
        }
        if let Some(holder) = &evidence.holder {
            let is_serving = holder.has_seen_write();
            mutant!(ForcesBesideHolder => let is_serving = false);
            if is_serving {
                return Err(Refusal::ForceBesideHolder);
            }
            // The wait has an end, because the witness may be lost together with the holder.
            if !holder.has_seen_silence() && evidence.waited < HOLDER_SILENCE_MAX {
                return Ok(Step::Wait(Obstacle::Holder));
            }
        }
        if peers.awaits_answer() { wait_before("continuing alone") } else { Ok(Step::Force) }
    }

    /// Lets a member without its state machine's files run, if a peer can send a copy. If all
    /// members had a wrong path, they would otherwise wait for each other without an error.
    fn await_copy(&self, evidence: &Evidence) -> Decision {
        let peers = Panel::listed(evidence, LONG_SILENCE_MAX);
        match peers.find(|view| self.is_own_cluster(view)) {
            Some(_) => Ok(Step::Resume),
            None if peers.awaits_answer() => wait_before("replacing lost files"),
            None => Err(Refusal::StateLost),
        }
    }

    /// Rebuilds a lost identity file. The log has the IDs, and a peer or the configuration has the
    /// rest. The votes are in the log, so the member keeps its ID.
    fn rebuild(&mut self, owner: synod_wal::Identity, evidence: &Evidence) -> Decision {
        let configured = self.request.identity;
        let is_configured = owner.cluster == configured.cluster && owner.node == configured.id;
        // Only a member that can rebuild the file by itself would serve sooner.
        let silence_max = if is_configured { BRIEF_SILENCE_MAX } else { LONG_SILENCE_MAX };
        let peers = Panel::listed(evidence, silence_max);
        match peers.find(|view| view.cluster == owner.cluster) {
            Some((peer, _)) => Ok(Step::RebuildIdentity(Some(peer))),
            None if peers.awaits_answer() => wait_before("rebuilding the identity file"),
            None if is_configured => Ok(Step::RebuildIdentity(None)),
            None => self.become_member(evidence),
        }
    }

    /// Decides for a directory without a member that can run.
    fn become_member(&mut self, evidence: &Evidence) -> Decision {
        let request = self.request;
        let may_replace = request.replaces_itself && request.force != Force::Member;
        match self.contents {
            Contents::Lost if !may_replace => return Err(Refusal::DataLost(request.identity.id)),
            Contents::NoIdentity { is_damaged: true, .. } if !may_replace => {
                return Err(Refusal::IdentityDamaged);
            }
            _ => {}
        }
        // One of the two paths may be mistyped. A replacement would then evict a healthy member, or
        // overwrite the database of another cluster.
        let may_keep_files = self.contents != Contents::Empty && self.is_applicant();
        if self.files == StateFiles::Replicated && !may_keep_files {
            return Err(Refusal::FilesWithoutDirectory);
        }
        if request.force == Force::Member {
            return Err(Refusal::ForceWithoutData);
        }
        // Only the creator's data becomes the initial state, so no answer could save this data.
        if request.entry == Entry::AwaitCreator && self.files == StateFiles::OwnData {
            return Err(Refusal::ForeignFiles);
        }
        match request.restore {
            Restore::Continuous { chooses, .. } if self.contents == Contents::Empty => {
                self.agree_on_restore(chooses, evidence)
            }
            _ if self.is_applicant() => self.apply(evidence),
            _ if request.entry == Entry::Join => joiner::join(evidence),
            _ => self.found(evidence),
        }
    }

    fn is_own_cluster(&self, view: &ClusterView) -> bool {
        view.cluster == self.request.identity.cluster
    }
}
