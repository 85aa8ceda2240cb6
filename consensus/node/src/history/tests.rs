//! Accidents of data directories, as examples. Real guards exchange their claims.

use std::collections::BTreeMap;

use synod_core::{Index, Level, Lineage, Members, NodeId, Properties};
use synod_protocols::paxos::Paxos;
use synod_protocols::pbft::Pbft;

use super::HistoryGuard;
use crate::effects::{Effect, Effects};
use crate::fixture::{A, B, C, ELECTION, Fixture, HEARTBEAT, urls};
use crate::runs::{Runs, Usability};
use crate::{
    Beat, DialProgress, Envelope, Exclusion, Greeting, LinkEvent, Rejection, StartedRun, Stop,
};

/// A process of a member.
struct Process {
    node: Fixture,
    guard: HistoryGuard,
}

impl Process {
    /// Starts the process `process` on a directory whose log has `entries` applied entries.
    fn start(me: NodeId, process: u64, mut runs: Runs, entries: u64) -> Process {
        let mut node = Fixture::member(me);
        node.last_index = entries;
        node.status.applied = entries;
        runs.begin(process);
        let run = StartedRun { runs, remembered: BTreeMap::new(), dropped: Vec::new() };
        let guard = HistoryGuard::new(run, node.now, &node.settings);
        let started = Process { node, guard };
        if entries == 0 { started } else { started.on_history(7) }
    }

    /// A member with ten entries of the cluster's history.
    fn healthy(me: NodeId) -> Process {
        Process::start(me, me.0, directory(me.0), 10)
    }

    fn on_history(mut self, identity: u64) -> Process {
        self.node.lineage = Lineage::default();
        self.node.lineage.add_mark(Index(1), identity, 0);
        self
    }

    /// Starts another process on this directory, or on a copy that has only `entries` entries. It
    /// has not heard from any peer yet.
    fn start_again(&self, entries: u64) -> Process {
        let runs = self.guard.runs.clone();
        Process::start(self.node.me, runs.current().process + 100, runs, entries)
    }

    fn admit(&mut self, peer: &Process) -> Result<(), Rejection> {
        let from = peer.node.me;
        let (theirs, _) = peer.node.ask(|view, _| peer.guard.credentials(view, self.node.me));
        let credentials = Some(theirs);
        let greeting = Greeting { from, addresses: urls(from), level: Level::CURRENT, credentials };
        self.node.ask(|view, out| self.guard.check_greeting(view, &greeting, out)).0?;
        self.node.drive(|view, out| self.guard.on_admitted(view, from, credentials, out));
        Ok(())
    }

    fn lose_connection(&mut self, peer: NodeId) {
        self.node.drive(|view, out| self.guard.on_link(view, peer, LinkEvent::Down, out));
    }

    /// Flushes after a heartbeat interval.
    fn flush(&mut self) -> Effects {
        self.node.wait(HEARTBEAT);
        self.node.drive(|view, out| {
            self.guard.advance_phase(view, out);
            self.guard.settle(view, out);
        })
    }

    fn listens_to(&self, peer: NodeId) -> bool {
        self.guard.accepts(peer, &Envelope::Beat(Beat::default()), false)
    }

    fn exclusion(&mut self) -> Option<Exclusion> {
        match self.guard.take_stop()? {
            Stop::Excluded(why) => Some(why),
            other => panic!("stopped because {other}"),
        }
    }
}

fn directory(id: u64) -> Runs {
    let mut runs = Runs::default();
    runs.directory = id;
    runs
}

/// Connects two processes, and lets them exchange claims for a second.
fn meet(one: &mut Process, other: &mut Process) {
    one.admit(other).expect("admitted");
    other.admit(one).expect("admitted");
    for _ in 0..10 {
        deliver(one.flush(), one, other);
        deliver(other.flush(), other, one);
    }
}

/// Delivers the claims among the sender's effects, and all answers to them.
fn deliver(effects: Effects, sender: &mut Process, receiver: &mut Process) {
    let from = sender.node.me;
    for effect in effects {
        if let Effect::SendClaim(to, claim) = effect
            && to == receiver.node.me
        {
            let answers =
                receiver.node.drive(|view, out| receiver.guard.on_claim(view, from, *claim, out));
            deliver(answers, receiver, sender);
        }
    }
}

/// A and B, after they have accepted each other.
fn pair() -> [Process; 2] {
    let [mut a, mut b] = [A, B].map(Process::healthy);
    meet(&mut a, &mut b);
    [a, b]
}

#[test]
fn messages_count_only_after_a_comparison() {
    let [mut a, _] = pair();
    assert!(a.listens_to(B));
    a.admit(&Process::healthy(C)).expect("admitted");
    assert!(!a.listens_to(C), "a handshake is not enough");
}

#[test]
fn a_second_process_is_refused_until_the_first_is_gone() {
    let [mut a, b] = pair();
    let mut second = b.start_again(10);
    assert_eq!(a.admit(&second), Err(Rejection::Duplicate(B)));

    a.lose_connection(B);
    meet(&mut a, &mut second);
    assert!(a.listens_to(B) && !second.guard.needs_repair(), "this is an ordinary restart");
}

#[test]
fn a_member_with_a_wiped_directory_stops() {
    let [mut a, _] = pair();
    a.lose_connection(B);
    let mut wiped = Process::start(B, 99, directory(99), 0);
    meet(&mut a, &mut wiped);
    assert_eq!(wiped.exclusion(), Some(Exclusion::LostData(A)));
    assert!(!a.listens_to(B) && a.guard.has_reported_conflict(B));
}

#[test]
fn an_older_copy_takes_part_only_after_its_repair() {
    let [mut a, b] = pair();
    a.lose_connection(B);
    let mut older = b.start_again(9);
    meet(&mut a, &mut older);
    assert!(older.guard.needs_repair());

    older.node.is_repairing = true;
    older.guard.on_repair_begun(&mut Effects::new());
    meet(&mut a, &mut older);
    assert!(!a.listens_to(B) && !older.listens_to(A));

    older.node.is_repairing = false;
    older.node.last_index = 10;
    meet(&mut a, &mut older);
    assert!(a.listens_to(B) && older.listens_to(A));
}

#[test]
fn a_process_that_forgets_its_own_promise_was_reverted() {
    let [mut a, mut b] = pair();
    b.node.last_index = 9;
    b.node.status.applied = 9;
    meet(&mut a, &mut b);
    assert!(matches!(b.guard.take_stop(), Some(Stop::Reverted)));
}

/// A reverted member of basic Paxos prepares new slots, so its log says nothing about what it had.
#[test]
fn prepared_slots_hide_no_revert() {
    let [mut a, mut b] = pair();
    b.node.protocol = Properties::of::<Paxos>();
    b.node.status.applied = 9;
    assert_eq!(b.node.last_index, 10);
    meet(&mut a, &mut b);
    assert_eq!(b.exclusion(), Some(Exclusion::RolledBack(A)));
}

/// The machine's snapshot is taken before the process has completed any exchange. The member then
/// restarts, and the machine is reverted.
#[test]
fn a_process_that_is_reverted_to_its_first_contact_stops() {
    let [mut a, mut b] = [A, B].map(Process::healthy);
    a.admit(&b).expect("admitted");
    b.admit(&a).expect("admitted");
    deliver(a.flush(), &mut a, &mut b);
    b.flush();
    assert_eq!(b.guard.exchanges.for_peer(A).count, 0);

    a.lose_connection(B);
    let mut restarted = b.start_again(10);
    restarted.guard.note_heard(A);
    restarted.guard.note_heard(C);
    meet(&mut a, &mut restarted);

    a.lose_connection(B);
    meet(&mut a, &mut b);
    assert!(matches!(b.guard.take_stop(), Some(Stop::Reverted)));
    assert!(!b.guard.needs_repair(), "a repair would keep the old memory");
}

/// Under PBFT one accuser stops nobody. Its messages must not count, or they would hide the revert
/// from the next accuser.
#[test]
fn a_process_ignores_a_single_accuser_that_could_lie() {
    let [mut a, mut b] = pair();
    let four = Members::of((1..=4).map(NodeId));
    b.node.roster.set_members(four.clone(), four);
    b.node.protocol = Properties::of::<Pbft>();
    b.node.last_index = 9;
    b.node.status.applied = 9;
    meet(&mut a, &mut b);
    assert!(!b.listens_to(A) && b.guard.take_stop().is_none());

    b.node.last_index = 10;
    b.node.status.applied = 10;
    meet(&mut a, &mut b);
    assert!(b.listens_to(A), "other peers have supplied what it lacked");
}

#[test]
fn only_a_majority_stops_a_member_on_another_history() {
    let [mut a, mut b] = pair();
    let mut c = Process::healthy(C).on_history(8);
    meet(&mut a, &mut c);
    assert!(!a.listens_to(C) && !c.listens_to(A));
    assert_eq!(c.exclusion(), None);

    meet(&mut b, &mut c);
    assert_eq!(c.exclusion(), Some(Exclusion::OtherHistory(A)));
    assert_eq!([a.exclusion(), b.exclusion()], [None, None]);
}

#[test]
fn a_stopped_member_continues_only_if_the_peer_accepts_it_again() {
    let [mut a, mut b] = pair();
    b.guard.exclude(Exclusion::OtherHistory(A), &mut Effects::new());
    a.lose_connection(B);

    let mut alone = b.start_again(10);
    alone.flush();
    alone.node.wait(ELECTION * 4);
    alone.flush();
    assert_eq!(alone.exclusion(), Some(Exclusion::OtherHistory(A)));

    let mut accepted = b.start_again(10);
    meet(&mut a, &mut accepted);
    assert!(accepted.listens_to(A));
}

#[test]
fn a_member_in_a_joint_configuration_has_no_quorum_without_the_old_voters() {
    let [mut a, _] = pair();
    let has_quorum = |a: &Process| a.node.ask(|view, _| a.guard.has_quorum(view)).0;
    assert!(has_quorum(&a));
    let joint = Members { outgoing: [A, C].into(), ..Members::of([A, B, C]) };
    a.node.roster.set_members(joint.clone(), joint);
    assert!(!has_quorum(&a));
}

/// A leap of the clock between two refusals does not show that another process is alive. Refusals
/// that continue do.
#[test]
fn only_lasting_refusals_stop_a_duplicate() {
    let mut b = Process::healthy(B);
    let mut stops_after = |pause| {
        b.node.wait(pause);
        b.node.drive(|view, out| b.guard.on_link(view, A, LinkEvent::Duplicate, out));
        b.guard.stop.is_some()
    };
    assert!(!stops_after(HEARTBEAT));
    assert!(!stops_after(ELECTION * 3000));
    assert!((0..4).any(|_| stops_after(ELECTION)));
}

/// A member on probation outwaits a peer that is slow to connect, but not one that is absent or
/// stays silent.
#[test]
fn probation_waits_for_a_slow_peer() {
    let seconds_until_stop = |progress: &[DialProgress]| {
        let mut runs = directory(1);
        runs.usability = Usability::Suspended(Exclusion::OtherHistory(B));
        let mut member = Process::start(A, 1, runs, 10);
        let started = member.node.now;
        progress.iter().for_each(|progress| member.guard.on_dial(started, B, *progress));
        while member.exclusion().is_none() {
            member.flush();
        }
        member.node.now.since(started).as_secs()
    };
    assert_eq!(seconds_until_stop(&[]), 3);
    assert_eq!(seconds_until_stop(&[DialProgress::Slow, DialProgress::Absent]), 3);
    assert_eq!(seconds_until_stop(&[DialProgress::Slow]), 30);
}

/// Two restarted members accept each other only after the third has answered, is down, or has been
/// silent for long. It may have been forced to continue alone.
#[test]
fn a_restarted_majority_waits_for_the_third_member() {
    for progress in [DialProgress::Slow, DialProgress::HostDown, DialProgress::Absent] {
        let [mut a, mut b] = pair().map(|member| member.start_again(10));
        a.guard.note_heard(B);
        b.guard.note_heard(A);
        b.guard.on_dial(b.node.now, C, DialProgress::Absent);
        meet(&mut a, &mut b);
        assert!(!a.listens_to(B) && !b.listens_to(A), "what B has heard may be outdated");

        a.guard.on_dial(a.node.now, C, progress);
        meet(&mut a, &mut b);
        assert_eq!(b.listens_to(A), progress != DialProgress::Slow);
        a.node.wait(crate::timers::BRIEF_SILENCE_MAX);
        a.node.roster.on_link(a.node.now, B, LinkEvent::Answered);
        meet(&mut a, &mut b);
        assert!(a.listens_to(B) && b.listens_to(A));
    }
}

/// A member without a quorum spares a restarted peer its roll call only if it has been dialling the
/// third member in vain for as long.
#[test]
fn a_long_silence_is_vouched_for() {
    let mut a = Process::healthy(A).start_again(10);
    for peer in [B, C] {
        a.node.roster.on_link(a.node.now, peer, LinkEvent::Down);
        a.guard.on_dial(a.node.now, peer, DialProgress::Absent);
    }
    a.flush();
    let vouches_after = |a: &mut Process, duration| {
        a.node.wait(duration);
        !a.node.ask(|view, _| a.guard.credentials(view, B)).0.is_out_of_touch
    };
    assert!(!vouches_after(&mut a, ELECTION * 20), "C may have started a moment ago");
    a.guard.on_dial(a.node.now, C, DialProgress::Slow);
    assert!(!vouches_after(&mut a, ELECTION));
    assert!(vouches_after(&mut a, crate::timers::BRIEF_SILENCE_MAX));
}

/// A stranger is reported once it has dialled for a minute, and a pause begins that minute again.
#[test]
fn only_a_stranger_that_persists_is_reported() {
    let mut a = Process::healthy(A);
    let stranger = NodeId(77);
    let greeting = Greeting {
        from: stranger,
        addresses: Vec::new(),
        level: Level::CURRENT,
        credentials: None,
    };
    let mut dial_for = |seconds| {
        a.node.wait(ELECTION * 40);
        for _ in 0..seconds {
            a.node.wait(ELECTION);
            a.guard.conflicts.forget_old(a.node.now);
            a.guard.conflicts.on_stranger(a.node.now, &greeting, 1, &mut Effects::new());
        }
        a.guard.has_reported_conflict(stranger)
    };
    assert_eq!([50, 50, 62].map(&mut dial_for), [false, false, true]);
}

/// A survivor refuses a dropped member before it has a tombstone for that member.
#[test]
fn a_survivor_refuses_the_old_members_at_once() {
    let mut survivor = Process::healthy(A);
    survivor.node.roster.set_members(Members::of([A, B, C]), Members::of([A]));
    survivor.guard.dropped = vec![B, C];
    assert_eq!(survivor.admit(&Process::healthy(B)), Err(Rejection::Removed(B)));
}
