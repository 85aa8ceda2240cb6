//! Replacements and scaling, as the leader A makes them.

use std::time::Duration;

use synod_core::{Index, Level, NodeCommand, NodeId, Peer};

use super::Succession;
use crate::effects::{Effect, Effects};
use crate::fixture::{A, B, C, ELECTION, Fixture, attributes, urls};
use crate::liveness::Liveness;
use crate::{Applicant, Decline, Edit, LinkEvent, read_replicas};

/// The ID under which C applies after it has lost its data.
const NEW_C: NodeId = NodeId(33);

struct Leader {
    node: Fixture,
    succession: Succession,
}

impl Leader {
    fn new() -> Leader {
        let mut node = Fixture::member(A);
        node.settings.scales = true;
        node.last_index = 10;
        node.status.applied = 10;
        for id in [A, B, C] {
            node.apply(NodeCommand::Publish(id, attributes(id)));
        }
        Leader { node, succession: Succession::default() }
    }

    fn link(&mut self, peer: NodeId, event: LinkEvent) {
        self.node.roster.on_link(self.node.now, peer, event);
    }

    /// A process with this name applies at the address of C.
    fn application(&mut self, name: &str) -> Result<(), Decline> {
        let applicant =
            Applicant { id: NEW_C, name: name.to_owned(), peer_urls: urls(C), is_verified: true };
        let (outcome, effects) = self.node.ask(|view, out| {
            self.succession.on_application(view, &Liveness::default(), applicant, out)
        });
        self.perform(effects);
        outcome
    }

    fn scale(&mut self, to: &[NodeId]) -> Result<(), Decline> {
        let wanted: Vec<String> = to.iter().copied().flat_map(urls).collect();
        let (outcome, effects) =
            self.node.ask(|view, out| self.succession.on_scale(view, &wanted, out));
        self.perform(effects);
        outcome
    }

    /// Takes the step that is due after an election timeout; returns its membership change.
    fn step(&mut self) -> Option<Edit> {
        self.node.wait(ELECTION);
        let effects =
            self.node.drive(|view, out| self.succession.settle(view, &Liveness::default(), out));
        self.perform(effects)
    }

    /// Lets the effects succeed at once, and returns the membership change among them.
    fn perform(&mut self, effects: Effects) -> Option<Edit> {
        let mut edit = None;
        for effect in effects {
            match effect {
                Effect::ProposeAsLeader(command) => self.node.apply(command),
                Effect::HandOver { to, .. } => self.node.elect(to),
                Effect::ChangeMembers(change) => {
                    let members =
                        self.node.roster.in_force().simple(change.edit.change().as_slice());
                    let members = members.expect("the change is possible");
                    self.node.roster.set_members(members.clone(), members);
                    edit = Some(change.edit);
                }
                _ => {}
            }
        }
        edit
    }

    fn vacancies(&self) -> usize {
        self.node.roster.vacancies().count()
    }
}

#[test]
fn a_lost_member_is_removed_added_and_promoted() {
    let mut a = Leader::new();
    a.link(C, LinkEvent::Gone);
    assert_eq!(a.application("m3"), Err(Decline::Busy));
    assert_eq!(a.step(), Some(Edit::Remove(C)));

    // A leader that remembers nothing continues from the replicated state.
    a.succession = Succession::default();
    assert_eq!(a.step(), Some(Edit::Add { id: NEW_C, peer_urls: urls(C), is_learner: true }));
    a.node.apply(NodeCommand::Publish(NEW_C, attributes(C)));
    assert_eq!(a.application("m3"), Ok(()));

    a.link(NEW_C, LinkEvent::Up(Level::CURRENT));
    let silent = Some(Duration::ZERO);
    a.node.followers = vec![Peer { id: NEW_C, matched: Index(9), silent, snapshotting: false }];
    assert_eq!(a.step(), None, "the learner lags");
    a.node.followers[0].matched = Index(10);
    assert_eq!(a.step(), Some(Edit::Promote(NEW_C)));
    a.step();
    assert_eq!(a.vacancies(), 0);
}

#[test]
fn an_applicant_replaces_only_a_dead_member_of_its_own_name() {
    let mut a = Leader::new();
    assert_eq!(a.application("m3"), Err(Decline::UrlTaken));
    a.link(C, LinkEvent::Gone);
    assert_eq!(a.application("another name"), Err(Decline::NoMember));
    assert_eq!(a.vacancies(), 0);
}

#[test]
fn a_member_that_returns_in_time_keeps_its_place() {
    let mut a = Leader::new();
    a.link(C, LinkEvent::Gone);
    assert_eq!(a.application("m3"), Err(Decline::Busy));
    assert_eq!(a.vacancies(), 1);
    a.link(C, LinkEvent::Up(Level::CURRENT));
    assert_eq!([a.step(), a.step()], [None, None]);
    assert_eq!(a.vacancies(), 0);
}

#[test]
fn a_new_leader_first_applies_what_it_has_inherited() {
    let mut a = Leader::new();
    a.link(C, LinkEvent::Gone);
    a.node.last_index = 11;
    assert_eq!(a.application("m3"), Err(Decline::Busy));
    assert_eq!(a.vacancies(), 0);
}

#[test]
fn a_member_that_was_scaled_away_cannot_join_again() {
    let mut a = Leader::new();
    assert_eq!(a.scale(&[A, B]), Err(Decline::Busy), "the list is committed");
    assert_eq!(a.scale(&[A, B]), Err(Decline::Busy), "C is removed");
    assert_eq!(a.scale(&[A, B]), Ok(()));
    assert_eq!(a.application("m3"), Err(Decline::NoMember));
}

#[test]
fn scaling_keeps_a_quorum_and_a_leader() {
    let mut a = Leader::new();
    a.link(C, LinkEvent::Gone);
    assert_eq!(a.scale(&[A, C]), Err(Decline::Unhealthy));
    for step in ["the list is committed", "C is removed", "A hands over"] {
        assert_eq!(a.scale(&[B]), Err(Decline::Busy), "{step}");
    }
    assert_eq!(a.node.status.leader, Some(B));
    assert_eq!(a.node.roster.in_force().voters, [A, B].into());
}

/// A read replica that keeps up is neither promoted nor scaled away, until it deregisters.
#[test]
fn a_read_replica_stays_a_learner() {
    let mut a = Leader::new();
    a.node.settings.promotes_learners = true;
    a.link(C, LinkEvent::Gone);
    assert_eq!(a.application("m3"), Err(Decline::Busy));
    a.step();
    a.step();
    a.node.apply(read_replicas::register(NEW_C, &urls(C)));
    a.node.apply(NodeCommand::Publish(NEW_C, attributes(C)));
    a.link(NEW_C, LinkEvent::Up(Level::CURRENT));
    let silent = Some(Duration::ZERO);
    a.node.followers = vec![Peer { id: NEW_C, matched: Index(10), silent, snapshotting: false }];
    assert_eq!([a.step(), a.step()], [None, None]);
    assert_eq!(a.vacancies(), 0, "the vacancy's vote is not forced on a read replica");

    a.link(B, LinkEvent::Up(Level::CURRENT));
    assert_eq!(a.scale(&[A, B]), Err(Decline::Busy));
    assert_eq!(a.scale(&[A, B]), Ok(()));
    assert!(a.node.roster.is_read_replica(NEW_C));

    a.node.apply(read_replicas::deregister(NEW_C));
    assert_eq!([a.step(), a.step()], [None, Some(Edit::Promote(NEW_C))]);
}
