//! Tests of pending proposals (`crate::flow`) with Raft, whose log proves the most about them.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{Answer, Batch, Command, CommandId, NodeId, Output, Time};

use super::Raft;
use crate::flow::Proposals;

const ME: NodeId = NodeId(1);
const SECOND: Duration = Duration::from_secs(1);

fn batch(number: u64) -> Batch {
    Arc::from(vec![Command { id: CommandId { origin: ME, number }, payload: Default::default() }])
}

/// The refused batches: their number, and whether they were certainly not decided.
fn answers(out: &mut Output<Raft>) -> Vec<(u64, bool)> {
    let answer = |answer| match answer {
        Answer::Refused { batch, .. } => (batch[0].id.number, true),
        Answer::Unknown { batch } => (batch[0].id.number, false),
        other => panic!("{other:?}"),
    };
    out.answers.drain(..).map(answer).collect()
}

/// A delivered batch proves that earlier ones were lost, and an entry of a later term that all of
/// earlier terms were; other replicas' proposals, and those from before a restart, prove nothing.
#[test]
fn the_log_tells() {
    let (mut proposals, mut out) = (Proposals::default(), Output::default());
    (1..=4).for_each(|number| proposals.forwarded(1, number, batch(number), Time::ZERO));
    proposals.forwarded(2, 5, batch(5), Time::ZERO);
    proposals.delivered(&batch(99), ME, &mut out);
    proposals.delivered(&batch(3), NodeId(2), &mut out);
    assert_eq!(answers(&mut out), []);
    proposals.delivered(&batch(3), ME, &mut out);
    assert_eq!(answers(&mut out), [(1, true), (2, true)]);
    proposals.outlived(2, &mut out);
    assert_eq!(answers(&mut out), [(4, true)]);
    proposals.delivered(&batch(5), ME, &mut out);
    proposals.outlived(9, &mut out);
    assert_eq!(answers(&mut out), [], "nothing waits any more");
}

/// A batch that a snapshot may contain, or the next leader may find, is given up after a while, and
/// not before; one that is delivered meanwhile is not.
#[test]
fn what_cannot_be_known_is_given_up() {
    let (mut proposals, mut out) = (Proposals::default(), Output::default());
    let at = |seconds| Time::ZERO + SECOND * seconds;
    (1..=3).for_each(|number| proposals.appended(number, batch(number), at(0)));
    proposals.covered(2, &mut out);
    assert_eq!(answers(&mut out), [(1, false)]);
    proposals.succeeded(4, at(5));
    assert_eq!(proposals.late_at(None, SECOND), Some(at(1)));
    proposals.delivered(&batch(2), ME, &mut out);
    proposals.give_up(at(5), SECOND, &mut out);
    assert_eq!(answers(&mut out), []);
    proposals.give_up(at(6), SECOND, &mut out);
    assert_eq!(answers(&mut out), [(3, false)]);
}

/// The oldest forwarded batch is sent again with the same number, and not too often; batches in the
/// own log are not.
#[test]
fn what_is_late_is_sent_again() {
    let mut proposals = Proposals::default();
    proposals.forwarded(3, 7, batch(1), Time::ZERO);
    proposals.forwarded(3, 8, batch(2), Time::ZERO);
    let numbers =
        |late: Option<(u64, Batch)>| late.map(|(number, batch)| (number, batch[0].id.number));
    assert_eq!(proposals.late_at(Some(4), SECOND), None, "it was meant for another");
    assert_eq!(proposals.late_at(Some(3), SECOND), Some(Time::ZERO + SECOND));
    assert_eq!(numbers(proposals.late(3, Time::ZERO, SECOND)), None);
    assert_eq!(numbers(proposals.late(3, Time::ZERO + SECOND, SECOND)), Some((7, 1)));
    assert_eq!(numbers(proposals.late(3, Time::ZERO + SECOND, SECOND)), None);
    proposals.withdraw(&batch(1));
    proposals.withdraw(&batch(2));
    proposals.appended(3, batch(3), Time::ZERO);
    assert_eq!(numbers(proposals.late(3, Time::ZERO + SECOND, SECOND)), None);
}
