//! Messages that no correct peer would send never cause a panic or change a committed entry.

use std::time::Duration;

use synod_core::{Index, Protocol, Rng, Time};
use synod_protocols::raft::{Body, Entry, Message, Options, Position, Purpose, Raft, Term};

use super::input::{Messages, batch, members, number, run};

fn position(rng: &mut Rng) -> Position {
    Position { index: Index(number(rng)), term: Term(number(rng)) }
}

fn entries(rng: &mut Rng) -> Vec<Entry> {
    let body = |rng: &mut Rng| match rng.below(5) {
        0 => Body::Members(members(rng)),
        _ => Body::Batch(batch(rng)),
    };
    (0..rng.below(5)).map(|_| Entry { term: Term(number(rng)), body: body(rng) }).collect()
}

fn message(rng: &mut Rng) -> Message {
    let term = Term(number(rng));
    let purpose = [Purpose::Probe, Purpose::Election, Purpose::Transfer][rng.below(3) as usize];
    match rng.below(14) {
        0 => Message::RequestVote { term, last: position(rng), purpose },
        1 => Message::Vote { term, purpose, granted: rng.chance(0.8) },
        2 | 3 => Message::Append {
            term,
            previous: position(rng),
            entries: entries(rng),
            commit: Index(number(rng)),
        },
        4 => Message::Appended { term, matched: Index(number(rng)) },
        5 => Message::Rejected { term, probe: Index(number(rng)), hint: position(rng) },
        6 => Message::Heartbeat {
            term,
            commit: Index(number(rng)),
            round: number(rng),
            sent: Time(number(rng)),
        },
        7 => Message::HeartbeatAck {
            term,
            round: number(rng),
            sent: Time(number(rng)),
            received: Index(number(rng)),
            durable: Index(number(rng)),
        },
        8 => Message::Committed { term, commit: Index(number(rng)) },
        9 => Message::InstallSnapshot { term, last: position(rng), members: members(rng) },
        10 => Message::NeedSnapshot { term, from: Index(number(rng)) },
        11 => Message::Forward { term, life: number(rng), number: number(rng), batch: batch(rng) },
        12 => match rng.below(2) {
            0 => Message::RequestIndex { life: number(rng), number: number(rng) },
            _ => Message::ReadIndex {
                life: number(rng),
                number: number(rng),
                index: Index(number(rng)),
            },
        },
        _ => Message::TimeoutNow { term },
    }
}

/// A replica with random input in any role neither panics nor undoes deliveries, and its records
/// can be opened again.
#[test]
fn hostile_inputs_never_panic() {
    let install = |rng: &mut Rng, _, index| {
        let last = Position { index, term: Term(rng.below(8)) };
        Message::InstallSnapshot { term: Term(rng.below(8)), last, members: members(rng) }
    };
    let messages = Messages { any: |rng, _| message(rng), install };
    for seed in 0..400 {
        let mut rng = Rng::new(seed);
        let mut options = Options::timed(Duration::from_millis(10), Duration::from_millis(100));
        options.lease_reads = rng.chance(0.5);
        options.log_bytes_max = 200;
        let (raft, reopened) = run::<Raft>(seed, &mut rng, options, &messages, |_| {});
        let (before, after) = (raft.status(), reopened.status());
        assert_eq!((after.term, after.last), (before.term, before.last), "seed {seed}");
    }
}
