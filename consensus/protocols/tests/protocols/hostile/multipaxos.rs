//! Messages that no correct peer would send never cause a panic or change a decision.

use std::time::Duration;

use synod_core::{
    Config, Index, Input, Members, NodeId, Output, Protocol, Recovered, Rng, Time, empty_batch,
};
use synod_protocols::multipaxos::{
    Ballot, Message, MultiPaxos, Options, Purpose, Pvalue, Range, Value,
};

use super::input::{Messages, batch, index as slot, members, number, run};

/// Mostly ballots of the sender, or of the replica under test.
fn ballot(rng: &mut Rng, from: NodeId) -> Ballot {
    let leader = match rng.below(6) {
        0 => NodeId(rng.below(5)),
        1 | 2 => NodeId(1),
        _ => from,
    };
    Ballot { round: number(rng), node: leader }
}

fn value(rng: &mut Rng) -> Value {
    match rng.below(5) {
        0 => Value::Members(members(rng)),
        _ => Value::Batch(batch(rng)),
    }
}

fn accepted(rng: &mut Rng, from: NodeId) -> Vec<Pvalue> {
    (0..rng.below(4))
        .map(|_| Pvalue { at: slot(rng), ballot: ballot(rng, from), value: value(rng) })
        .collect()
}

fn message(rng: &mut Rng, from: NodeId) -> Message {
    let ballot = ballot(rng, from);
    match rng.below(17) {
        0 => Message::Probe { ballot, from: slot(rng) },
        1 => {
            Message::Probed { ballot, granted: rng.chance(0.8), promised: self::ballot(rng, from) }
        }
        2 => {
            let purpose = [Purpose::Election, Purpose::Transfer][rng.below(2) as usize];
            Message::Prepare { ballot, from: slot(rng), purpose }
        }
        3 | 4 => {
            let upto = if rng.chance(0.7) { Index(1 << 60) } else { slot(rng) };
            let accepted = accepted(rng, from);
            Message::Promise { ballot, from: slot(rng), upto, accepted, decided: slot(rng) }
        }
        5 => Message::Refused { asked: ballot, promised: self::ballot(rng, from) },
        6 | 7 => {
            let values = (0..rng.below(4)).map(|_| value(rng)).collect();
            Message::Accept { ballot, first: slot(rng), values, decided: slot(rng) }
        }
        8 => {
            let beyond =
                (0..rng.below(3)).map(|_| Range { first: slot(rng), last: slot(rng) }).collect();
            Message::Accepted { ballot, through: slot(rng), beyond }
        }
        9 => Message::Heartbeat {
            ballot,
            decided: slot(rng),
            round: number(rng),
            sent: Time(number(rng)),
        },
        10 => Message::HeartbeatAck {
            ballot,
            round: number(rng),
            sent: Time(number(rng)),
            received: slot(rng),
            durable: slot(rng),
            knows: slot(rng),
        },
        11 => Message::Decided { ballot, upto: slot(rng) },
        12 => Message::Install { ballot, at: slot(rng), members: members(rng) },
        13 => Message::NeedSnapshot { ballot, from: slot(rng) },
        14 => {
            Message::Forward { ballot, life: number(rng), number: number(rng), batch: batch(rng) }
        }
        15 => match rng.below(2) {
            0 => Message::RequestIndex { life: number(rng), number: number(rng) },
            _ => Message::ReadIndex { life: number(rng), number: number(rng), index: slot(rng) },
        },
        _ => Message::Invite { ballot },
    }
}

/// A replica with random input in any role neither panics nor undoes deliveries, never goes below
/// its promise, and its records can be opened again.
#[test]
fn hostile_inputs_never_panic() {
    let install = |rng: &mut Rng, from, at| {
        let ballot = ballot(rng, from);
        Message::Install { ballot, at, members: members(rng) }
    };
    let messages = Messages { any: message, install };
    for seed in 0..400 {
        let mut rng = Rng::new(seed);
        let mut options = Options::timed(Duration::from_millis(10), Duration::from_millis(100));
        options.lease_reads = rng.chance(0.5);
        options.log_bytes_max = 200;
        options.window_max = rng.between(1, 8);
        let mut promised = Ballot::default();
        let check = |paxos: &MultiPaxos| {
            let (_, now_promised) = paxos.role_and_term();
            assert!(now_promised >= promised, "seed {seed}: promises only grow");
            promised = now_promised;
        };
        let (paxos, reopened) = run(seed, &mut rng, options, &messages, check);
        assert_eq!(reopened.role_and_term().1, paxos.role_and_term().1, "seed {seed}");
        assert_eq!(reopened.status().last, paxos.status().last, "seed {seed}");
    }
}

/// The leader of three replicas, with n2's promise, and its output.
fn leader() -> (MultiPaxos, Output<MultiPaxos>, Ballot) {
    let options = Options::timed(Duration::from_millis(10), Duration::from_millis(100));
    let config =
        Config { id: NodeId(1), members: Members::of((1..=3).map(NodeId)), seed: 1, options };
    let mut out = Output::<MultiPaxos>::default();
    let mut paxos = MultiPaxos::open(&config, Recovered::default(), Time(1), &mut out);
    let mut now = Time(1_000_000_000);
    let mut step = |paxos: &mut MultiPaxos, out: &mut Output<MultiPaxos>, input| {
        now = Time(now.0 + 1);
        paxos.step(now, input, out);
        paxos.flush(now, out);
    };
    step(&mut paxos, &mut out, Input::Timeout);
    let ballot = Ballot { round: 1, node: NodeId(1) };
    let probed = Message::Probed { ballot, granted: true, promised: Ballot::default() };
    step(&mut paxos, &mut out, Input::Message { from: NodeId(2), message: probed });
    let durable = out.written();
    step(&mut paxos, &mut out, Input::Durable(durable));
    let promise = Message::Promise {
        ballot,
        from: Index(1),
        upto: Index(1 << 60),
        accepted: Vec::new(),
        decided: Index::ZERO,
    };
    step(&mut paxos, &mut out, Input::Message { from: NodeId(2), message: promise });
    assert_eq!(paxos.status().leader, Some(NodeId(1)));
    out.messages.clear();
    (paxos, out, ballot)
}

/// Only members count for a quorum, no replica can use another's ballot, and a duplicate counts
/// once.
#[test]
fn strangers_copies_and_misdirected_messages_count_for_nothing() {
    let (mut paxos, mut out, ballot) = leader();
    let now = Time(2_000_000_000);
    paxos.step(now, Input::Propose(empty_batch()), &mut out);
    paxos.flush(now, &mut out);
    let accepted = |ballot| Message::Accepted { ballot, through: Index(1), beyond: Vec::new() };
    let mut hear = |from: u64, message: Message| {
        paxos.step(now, Input::Message { from: NodeId(from), message }, &mut out);
        paxos.flush(now, &mut out);
        paxos.status().decided
    };
    // A non-member, the leader itself, node zero, an earlier and a later ballot, and another
    // replica's ballot of the right round.
    assert_eq!(hear(9, accepted(ballot)), Index::ZERO);
    assert_eq!(hear(1, accepted(ballot)), Index::ZERO);
    assert_eq!(hear(0, accepted(ballot)), Index::ZERO);
    for (round, leader) in [(0, 1), (2, 1), (1, 2)] {
        let other = Ballot { round, node: NodeId(leader) };
        assert_eq!(hear(2, accepted(other)), Index::ZERO);
    }
    // n3 claims to lead in n2's ballot: it is ignored.
    let forged = Ballot { round: 7, node: NodeId(2) };
    let accept =
        Message::Accept { ballot: forged, first: Index(1), values: Vec::new(), decided: Index(0) };
    hear(3, accept);
    // The leader's own record is not durable yet: n2 alone is no quorum, not even with a duplicate.
    assert_eq!(hear(2, accepted(ballot)), Index::ZERO);
    assert_eq!(hear(2, accepted(ballot)), Index::ZERO);
    assert_eq!(hear(3, accepted(ballot)), Index(1));
}
