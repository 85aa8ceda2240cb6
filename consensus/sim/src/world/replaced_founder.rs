//! A trial in which the only founder of a restored cluster is replaced, and then starts with its
//! old flags.
//!
//! The operator removes the founder, and adds a new member at its address. But the process there
//! still lists only itself, and its directory is empty or was restored as a cluster of one. The
//! restore has changed the cluster ID and the replacement the member ID, so the peers that dial it
//! have no ID in common with it. Two properties must hold:
//!
//! - An empty founder that hears these peers creates no cluster.
//! - A founder that has started nevertheless reports the conflict when they dial it, or stops.
//!
//! The earlier restore is modelled by its one effect on the handshake, which is another cluster ID.
//! Simulated connections lead to a member and not to an address, so the trial itself delivers the
//! calls.

use synod_core::NodeId;
use synod_node::start::{Contents, Evidence, Start, StateFiles};
use synod_node::{Caller, DialledUrl, Edit, Guard, MEMBERS_MAX, MemberChange, MemberRequest};

use super::node::JoinMethod;
use super::starts::plain_request;
use super::{CLUSTER, World};
use crate::faults::FaultKind;
use crate::subject::Subject;

/// The only founder. The trial runs only in clusters that began with one member.
const FOUNDER: NodeId = NodeId(1);

impl<S: Subject> World<S> {
    /// Runs the trial, if the founder is one of these voters and can be replaced.
    pub(super) fn restart_replaced_founder(&mut self, voters: &[NodeId]) {
        if !self.has_requests() || !voters.contains(&FOUNDER) {
            return;
        }
        let peers: Vec<NodeId> = voters.iter().copied().filter(|id| *id != FOUNDER).collect();
        let Some(successor) = self.replace_founder(&peers) else { return };
        let Some(caller) = self.call_for(peers[0], successor) else { return };

        let is_restored = self.rng.chance(0.5);
        if is_restored {
            self.begin_fork(
                FOUNDER,
                FaultKind::MissedRestore,
                "was replaced, and is restored as a cluster of one",
            );
        } else {
            self.begin_fork(
                FOUNDER,
                FaultKind::MissedRestore,
                "was replaced, and starts empty with its old flags",
            );
            self.expect_no_founding(&caller);
        }

        // The first calls may be lost, and a restored directory starts without listening for them.
        let empty = self.empty_volume();
        self.swap_volume(FOUNDER, empty);
        self.node(FOUNDER).is_restored = is_restored;
        self.bring_up(FOUNDER);
        if self.write_past(FOUNDER, Some(0)) {
            self.expect_report(&caller);
        }
    }

    /// Removes the founder, and adds a learner at its address that never starts. Returns that
    /// learner once the first of the peers dials it.
    fn replace_founder(&mut self, peers: &[NodeId]) -> Option<NodeId> {
        self.take_down(FOUNDER);
        let is_removed = self.write_until(peers[0], |world| {
            world.request_edit(Edit::Remove(FOUNDER));
            peers.iter().all(|peer| !world.has_peer(*peer, FOUNDER))
        });
        if !is_removed {
            return None;
        }

        let successor = NodeId(self.nodes.len() as u64 + 1);
        self.add_machine(successor, JoinMethod::Applied);
        self.node(successor).address = self.node(FOUNDER).address;
        self.node(successor).held_down = true;
        let peer_urls = self.node(successor).urls();
        let is_dialled = self.write_until(peers[0], |world| {
            world.request_edit(Edit::Add {
                id: successor,
                peer_urls: peer_urls.clone(),
                is_learner: true,
            });
            world.has_peer(peers[0], successor)
        });
        is_dialled.then_some(successor)
    }

    /// Sends a membership change to the leaders, without the guard that protects the quorum.
    pub(super) fn request_edit(&mut self, edit: Edit) {
        let change =
            MemberChange { edit, guard: Guard::None, learners_max: MEMBERS_MAX, is_repeat: false };
        self.ask_leaders(&MemberRequest::Change(change));
    }

    /// Returns the handshake with which `peer` dials the successor. `!CLUSTER` stands for the
    /// cluster ID after the restore. Returns `None` if the peer's history has no identity, as under
    /// an older release.
    fn call_for(&mut self, peer: NodeId, successor: NodeId) -> Option<Caller> {
        let greeting = self.greeting(peer, successor);
        let has_history = greeting.credentials?.has_history;
        has_history.then_some(Caller {
            cluster: !CLUSTER,
            to: successor,
            greeting,
            dialled: DialledUrl::Own,
        })
    }

    /// Checks that an empty founder refuses to create a cluster after this call.
    fn expect_no_founding(&mut self, caller: &Caller) {
        let mut start = Start::new(Contents::Empty, StateFiles::New, plain_request(FOUNDER));
        let callers = vec![caller.clone()];
        if start.decide(&Evidence { callers, ..Evidence::default() }).is_ok() {
            let peer = caller.greeting.from;
            self.report_violation((
                "one history",
                format!("{FOUNDER:?} founds a second cluster while {peer:?} dials it"),
            ));
        }
    }

    /// Checks that the running founder reports a conflict or stops when it gets this call.
    fn expect_report(&mut self, caller: &Caller) {
        // An older release compares no histories.
        if self.greeting(FOUNDER, FOUNDER).credentials.is_none() {
            return;
        }
        let peer = caller.greeting.from;
        let mut is_reported = false;
        self.with_member(FOUNDER, |member, now| {
            // The caller is refused either way.
            _ = member.greeted_by_other_cluster(now, caller);
            is_reported = member.has_reported_conflict(peer);
        });
        if !is_reported && self.stopped(FOUNDER).is_none() {
            self.report_violation((
                "a member with other data is reported or stops",
                format!("{FOUNDER:?} serves other data at the address that {peer:?} dials, and is silent"),
            ));
        }
    }
}
