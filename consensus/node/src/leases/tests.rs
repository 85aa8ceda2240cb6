//! Renewals and failovers, as examples.

use synod_core::{NodeId, Renewal};

use super::notice::{LeaseMessage, NoticeId};
use super::timers::TimerChange;
use super::{Leases, RenewalRequest};
use crate::MemberReply;
use crate::effects::{Effect, Effects, Origin};
use crate::fixture::{A, B, C, ELECTION, Fixture, HEARTBEAT};
use crate::waiters::BarrierPurpose;

const CLIENT: Origin = Origin::Here(1);

struct Member {
    node: Fixture,
    leases: Leases,
}

/// The ID of a notice of the first leader, A.
fn id(number: u64) -> NoticeId {
    NoticeId { term: 1, leader: A, number }
}

/// A notice of A that renews lease 7.
fn notice(number: u64) -> LeaseMessage {
    let previous = (number > 1).then(|| id(number - 1));
    LeaseMessage::Notice { id: id(number), previous, leases: vec![7] }
}

fn timer_change(effects: Effects) -> Option<TimerChange> {
    effects.into_iter().find_map(|effect| match effect {
        Effect::ChangeTimers(change) => Some(change),
        _ => None,
    })
}

impl Member {
    /// A member whose only lease is about to expire.
    fn new(me: NodeId) -> Member {
        let mut member = Member { node: Fixture::member(me), leases: Leases::default() };
        member.node.lease_end = Some(member.node.now + HEARTBEAT);
        member.observe();
        member
    }

    /// B, which has noted the first notice, and has then become the leader.
    fn successor() -> Member {
        let mut b = Member::new(B);
        b.receive(A, notice(1));
        b.node.elect(B);
        b.observe();
        b
    }

    fn observe(&mut self) {
        self.node.drive(|view, out| self.leases.on_status(view, view.leads(), out));
    }

    fn renew(&mut self, has_checkpoint: bool) {
        let request = RenewalRequest { origin: CLIENT, lease: 7 };
        let renewal = Renewal { ttl: 10, has_checkpoint };
        let effects =
            self.node.drive(|view, out| self.leases.on_renewed(view, request, renewal, out));
        assert!(matches!(effects[..], [Effect::Flush]), "the client waits");
    }

    fn receive(&mut self, from: NodeId, message: LeaseMessage) -> Effects {
        self.node.drive(|view, out| self.leases.on_message(view, from, message, out))
    }

    fn flush(&mut self) -> Effects {
        self.node.drive(|view, out| {
            self.leases.share_renewals(view, out);
            self.leases.meet_notice_deadline(view, out);
            self.leases.settle_notices(view, out);
        })
    }

    fn revokes_after_a_heartbeat(&mut self) -> bool {
        self.node.wait(HEARTBEAT);
        self.node.ask(|view, out| self.leases.begin_revocations(view, out)).0
    }
}

#[test]
fn a_renewal_needs_a_quorum_and_then_a_barrier() {
    let mut a = Member::new(A);
    a.renew(false);
    assert!(matches!(
        a.flush()[..],
        [Effect::ChangeTimers(_), Effect::SendLeaseMessage(B, _), Effect::SendLeaseMessage(C, _)]
    ));
    a.receive(B, LeaseMessage::Noted(id(1)));
    assert!(matches!(a.flush()[..], [Effect::ReadBarrier(BarrierPurpose::Notice(1))]));
    let effects = a.node.drive(|view, out| a.leases.on_notice_barrier(view, 1, true, out));
    assert!(matches!(effects[..], [Effect::Respond(CLIENT, MemberReply::Lives { .. })]));
}

#[test]
fn a_leader_that_was_deposed_meanwhile_confirms_no_renewal() {
    let mut a = Member::new(A);
    a.renew(false);
    a.flush();
    a.receive(B, LeaseMessage::Noted(id(1)));
    a.flush();
    a.node.elect(C);
    a.node.elect(A);
    let effects = a.node.drive(|view, out| a.leases.on_notice_barrier(view, 1, true, out));
    assert!(matches!(effects[..], [Effect::Respond(CLIENT, MemberReply::NotLeader)]));
}

#[test]
fn a_lease_with_a_checkpoint_is_renewed_through_the_log() {
    let mut a = Member::new(A);
    a.renew(true);
    assert_eq!(a.leases.take_unlogged().len(), 1);
}

#[test]
fn a_follower_that_misses_a_notice_assumes_that_all_leases_were_renewed() {
    let mut b = Member::new(B);
    b.receive(A, notice(1));
    assert_eq!(timer_change(b.receive(A, notice(2))), Some(TimerChange::Renewed(vec![7])));
    assert_eq!(timer_change(b.receive(A, notice(4))), Some(TimerChange::AssumeAllRenewed));
    assert!(b.receive(A, notice(3)).is_empty(), "a delayed notice is ignored");
}

#[test]
fn a_successor_revokes_only_after_its_survey_and_its_barrier() {
    let mut b = Member::successor();
    assert!(!b.revokes_after_a_heartbeat());
    let effects = b.receive(C, LeaseMessage::Last { term: 2, last: Some(id(1)) });
    assert_eq!(timer_change(effects), None, "the remaining times survive the failover");
    assert!(!b.revokes_after_a_heartbeat());
    b.leases.on_inheritance_barrier(b.node.last_index);
    assert!(b.revokes_after_a_heartbeat());
}

#[test]
fn a_successor_that_may_have_missed_a_renewal_gives_full_ttls() {
    let full_ttls = Some(TimerChange::FullTtls { extension: ELECTION });
    let later_notice = LeaseMessage::Last { term: 2, last: Some(id(2)) };
    assert_eq!(timer_change(Member::successor().receive(C, later_notice)), full_ttls);

    let mut unanswered = Member::successor();
    unanswered.node.wait(ELECTION / 2);
    assert_eq!(timer_change(unanswered.flush()), full_ttls);
}
