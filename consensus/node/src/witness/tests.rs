//! The rules for accidents, which the bounded search leaves out, and the watch over a holder.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{Grant, NodeId, PairRole, PairStatus, Time};

use super::carrier::WitnessAnswer;
use super::holder::{HolderActivity, HolderWatch};
use super::object::{Claimants, WitnessObject};
use super::rules::{Sighting, WitnessRules};
use super::status::WitnessFault;
use crate::fixture::{A, B};

const PAIR: PairStatus = PairStatus { peer: B, has_grant: false, role: PairRole::Leaderless };
const HOLDING: PairStatus = PairStatus { has_grant: true, ..PAIR };

fn object(counter: u64, claimants: Claimants, stamps: &[(NodeId, u64)]) -> WitnessObject {
    WitnessObject {
        stamps: stamps.iter().copied().collect(),
        ..WitnessObject::new(7, counter, claimants)
    }
}

fn found(object: &WitnessObject) -> WitnessAnswer {
    WitnessAnswer::Found { version: object.seal(), bytes: object.seal() }
}

fn read(rules: &mut WitnessRules, object: &WitnessObject) -> Option<Grant> {
    rules.read(0);
    rules.on_answer(0, found(object))
}

/// The rules of A, which has the grant of object 7 at counter 6.
fn holder() -> WitnessRules {
    let mut rules = WitnessRules::new(A, 7);
    read(&mut rules, &object(5, Claimants::Both, &[]));
    rules.claim(1, &PAIR, &[]).unwrap();
    let written = WitnessAnswer::Written { version: Bytes::new() };
    assert_eq!(rules.on_answer(1, written), Some(Grant::Held));
    rules
}

/// A foreign, older or closed object allows no new grant, but does not stop a holder.
#[test]
fn an_invalid_object_grants_nothing() {
    for (stored, fault) in [
        (WitnessObject::new(8, 9, Claimants::Both), WitnessFault::Missing),
        (object(5, Claimants::Both, &[]), WitnessFault::Copied),
        (object(9, Claimants::Both, &[(B, 9)]), WitnessFault::Copied),
        (object(7, Claimants::Nobody, &[(A, 6)]), WitnessFault::Closed),
    ] {
        let mut rules = holder();
        assert_eq!(read(&mut rules, &stored), None);
        assert_eq!(rules.claim(2, &PAIR, &[]), None);
        assert_eq!(rules.fault(), Some(fault));
        assert_eq!(rules.renew(2, &HOLDING).is_some(), fault == WitnessFault::Copied);
    }
}

/// A holder yields to a clone of itself, and to a peer that has claimed an older copy. It does not
/// yield to its own renewal, whose answer was lost.
#[test]
fn a_holder_yields_only_to_another_holder() {
    let next = object(7, Claimants::Alone(A), &[(A, 7)]);
    assert_eq!(read(&mut holder(), &next), Some(Grant::Dropped));
    let claimed_copy = object(3, Claimants::Alone(B), &[(B, 3)]);
    assert_eq!(read(&mut holder(), &claimed_copy), Some(Grant::Dropped));

    let mut rules = holder();
    rules.renew(2, &HOLDING).unwrap();
    assert_eq!(read(&mut rules, &next), None);
}

/// A copy shows by the peer's stamp, even with equal counters, but only in a read that was sent
/// after the peer's report. The return of the original does not make it usable again.
#[test]
fn a_copy_lacks_the_peers_stamp() {
    let copy = object(6, Claimants::Both, &[(A, 6), (B, 5)]);
    let mut rules = WitnessRules::new(A, 7);
    rules.read(0);
    rules.on_report(Sighting { counter: 6, stamp: 6, member: B });
    rules.on_answer(0, found(&copy));
    assert_eq!((rules.fault(), rules.claim(1, &PAIR, &[])), (None, None));

    read(&mut rules, &copy);
    read(&mut rules, &object(9, Claimants::Both, &[(A, 6), (B, 9)]));
    assert_eq!((rules.fault(), rules.claim(1, &PAIR, &[])), (Some(WitnessFault::Copied), None));
}

/// Only successful reads count towards a holder's silence.
#[test]
fn silence_needs_reads() {
    let mut watch = HolderWatch::new(A, 7);
    let at_counter = |counter| found(&object(counter, Claimants::Alone(B), &[]));
    for (seconds, answer, expected) in [
        (0, at_counter(5), HolderActivity::Unknown),
        (2, at_counter(6), HolderActivity::Writing(0)),
        (5, at_counter(6), HolderActivity::Writing(3)),
        (20, WitnessAnswer::Missing, HolderActivity::Unknown),
        (22, at_counter(6), HolderActivity::Silent(20)),
        (24, at_counter(7), HolderActivity::Writing(0)),
    ] {
        let now = Time::ZERO + Duration::from_secs(seconds);
        watch.on_answer(now, &answer);
        assert_eq!(watch.activity(now), expected, "after {seconds} s");
    }
}
