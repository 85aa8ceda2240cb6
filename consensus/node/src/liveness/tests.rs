//! Failures of the leader A, as its follower B sees them.

use std::time::Duration;

use synod_core::{Hint, Index, NodeId, Peer};

use super::Liveness;
use crate::effects::Effect;
use crate::fixture::{A, B, C, ELECTION, Fixture, HEARTBEAT};
use crate::{Beat, LinkEvent};

const CAMPAIGN: Hint = Hint::Campaign { term: 1 };

struct Follower {
    node: Fixture,
    liveness: Liveness,
}

/// A beat of term 1 that names this leader.
fn beat(leader: Option<NodeId>) -> Beat {
    Beat { term: 1, leader, ..Beat::default() }
}

impl Follower {
    /// B, after two seconds of regular beats.
    fn new() -> Follower {
        let mut b = Follower { node: Fixture::member(B), liveness: Liveness::default() };
        for _ in 0..20 {
            b.check_after(HEARTBEAT);
            b.hear(A, beat(Some(A)));
            b.hear(C, beat(Some(A)));
        }
        b
    }

    fn hear(&mut self, from: NodeId, beat: Beat) {
        self.node.drive(|view, out| {
            self.liveness.on_heard(view, from, out);
            self.liveness.on_beat(view, from, beat, out);
        });
    }

    fn link(&mut self, peer: NodeId, event: LinkEvent) {
        self.node.drive(|view, out| self.liveness.on_link(view, peer, event, out));
    }

    /// Runs a check after this time, and returns its hints.
    fn check_after(&mut self, duration: Duration) -> Vec<Hint> {
        self.node.wait(duration);
        let effects = self.node.drive(|view, out| {
            self.liveness.note_time(view, out);
            self.liveness.judge_peers(view, out);
            self.liveness.judge_isolation(view);
            self.liveness.send_beats(view, out);
            self.liveness.campaign_if_due(view, Duration::ZERO, out);
        });
        let hint_of = |effect| if let Effect::Hint(hint) = effect { Some(hint) } else { None };
        effects.into_iter().filter_map(hint_of).collect()
    }

    fn check(&mut self) -> Vec<Hint> {
        self.check_after(Duration::ZERO)
    }
}

#[test]
fn a_silent_leader_is_suspected_after_three_heartbeats() {
    let mut b = Follower::new();
    for is_suspected in [false, false, true] {
        b.check_after(HEARTBEAT);
        assert_eq!(b.liveness.suspects_leader(), is_suspected);
    }
}

#[test]
fn a_members_own_pause_is_not_the_leaders_silence() {
    let mut b = Follower::new();
    assert!(matches!(b.check_after(ELECTION * 5)[..], [Hint::Paused(_)]));
    assert!(!b.liveness.suspects_leader());
}

#[test]
fn a_closed_connection_counts_only_if_it_cannot_be_opened_again() {
    let mut b = Follower::new();
    b.link(A, LinkEvent::Down);
    assert_eq!(b.check(), []);
    b.link(A, LinkEvent::Gone);
    assert_eq!(b.check(), [Hint::Unreachable(A), Hint::LeaderLost { leader: A, term: 1 }]);
}

#[test]
fn an_early_election_needs_a_quorum_that_has_lost_the_leader() {
    let mut b = Follower::new();
    b.link(A, LinkEvent::Gone);
    b.check();
    assert!(!b.check_after(HEARTBEAT).contains(&CAMPAIGN), "C still hears the leader");
    b.hear(C, beat(None));
    assert!(b.check().contains(&CAMPAIGN));
}

#[test]
fn the_follower_with_the_longer_log_campaigns_first() {
    let mut b = Follower::new();
    b.link(A, LinkEvent::Gone);
    b.hear(C, Beat { last: 5, ..beat(None) });
    assert!(!b.check().contains(&CAMPAIGN));
    assert!(b.check_after(HEARTBEAT / 2).contains(&CAMPAIGN), "C has had its turn");
}

#[test]
fn a_leader_with_a_lease_is_not_replaced_early() {
    let mut b = Follower::new();
    b.hear(A, Beat { uses_leases: true, ..beat(Some(A)) });
    b.link(A, LinkEvent::Gone);
    b.hear(C, beat(None));
    assert_eq!(b.check(), [Hint::Unreachable(A)]);
}

#[test]
fn a_member_that_alone_has_lost_the_leader_is_isolated() {
    let mut b = Follower::new();
    b.link(A, LinkEvent::Gone);
    for is_isolated in [false, false, false, true] {
        b.hear(C, beat(Some(A)));
        b.check_after(HEARTBEAT);
        assert_eq!(b.liveness.is_isolated(), is_isolated);
    }
    b.hear(C, beat(None));
    b.check();
    assert!(!b.liveness.is_isolated(), "B and C can elect a leader");
}

/// A follower keeps the entries after the last beat of a peer that is away, and all entries for a
/// peer that it has never heard. A leader goes by what its followers have on their disks.
#[test]
fn entries_are_replicated_up_to_the_slowest_peer() {
    let mut b = Follower::new();
    let replicated = |b: &Follower| b.node.ask(|view, _| b.liveness.replicated(view)).0;
    b.node.last_index = 100;
    b.hear(A, Beat { last: 90, ..beat(Some(A)) });
    assert_eq!(replicated(&b), Index::ZERO);
    b.hear(C, Beat { last: 70, ..beat(Some(A)) });
    b.check_after(ELECTION * 10);
    assert_eq!(replicated(&b), Index(70));

    b.node.elect(B);
    let follower = |id, matched| Peer { id, matched, silent: None, snapshotting: false };
    b.node.followers = vec![follower(A, Index(80))];
    assert_eq!(replicated(&b), Index::ZERO);
    b.node.followers.push(follower(C, Index(60)));
    assert_eq!(replicated(&b), Index(60));
}
