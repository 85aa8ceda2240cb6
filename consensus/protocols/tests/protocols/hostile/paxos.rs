//! Messages that no correct peer would send never cause a panic or undo a delivery, and the records
//! can be opened again.

use std::time::Duration;

use synod_core::{NodeId, Protocol, Rng};
use synod_protocols::paxos::{Ballot, Configurations, Message, Options, Paxos, Proposal, Value};

use super::input::{Messages, batch, index as slot, members, number, run};

fn ballot(rng: &mut Rng) -> Ballot {
    Ballot { round: number(rng), node: NodeId(rng.below(5)), life: rng.below(3) }
}

fn value(rng: &mut Rng) -> Value {
    match rng.below(5) {
        0 => Value::Members { after: slot(rng), members: members(rng) },
        _ => Value::Batch(batch(rng)),
    }
}

fn configurations(rng: &mut Rng) -> Configurations {
    (0..rng.below(3)).map(|_| (slot(rng), members(rng))).collect()
}

fn message(rng: &mut Rng, from: NodeId) -> Message {
    let (slot, mut ballot) = (slot(rng), ballot(rng));
    match rng.below(10) {
        0 => {
            ballot.node = from;
            Message::Prepare { slot, ballot }
        }
        1 => {
            let accepted =
                rng.chance(0.5).then(|| Proposal { ballot: self::ballot(rng), value: value(rng) });
            Message::Promise { slot, ballot: mine(rng), accepted }
        }
        2 => {
            ballot.node = from;
            Message::Accept { slot, ballot, value: value(rng) }
        }
        3 => Message::Accepted { slot, ballot: mine(rng) },
        4 => Message::Refused { slot, ballot: mine(rng), promised: ballot },
        5 => Message::Chosen { slot, ballot },
        6 => Message::Have { decided: slot },
        7 => Message::Learn { after: slot },
        8 => {
            let values = (0..rng.below(5)).map(|_| value(rng)).collect();
            Message::Known { first: slot, values, decided: self::slot(rng) }
        }
        _ => Message::InstallSnapshot { at: slot, configurations: configurations(rng) },
    }
}

/// A ballot that the replica under test has probably started.
fn mine(rng: &mut Rng) -> Ballot {
    Ballot { round: 1 + rng.below(4), node: NodeId(1), life: 1 }
}

/// A replica with random input neither panics nor undoes deliveries, and its records can be opened
/// again.
#[test]
fn hostile_inputs_never_panic() {
    let install =
        |rng: &mut Rng, _, at| Message::InstallSnapshot { at, configurations: configurations(rng) };
    let messages = Messages { any: message, install };
    for seed in 0..400 {
        let mut rng = Rng::new(seed);
        let mut options = Options::timed(Duration::from_millis(10));
        options.log_bytes_max = 400;
        options.jitter = rng.chance(0.8);
        let (paxos, reopened) = run::<Paxos>(seed, &mut rng, options, &messages, |_| {});
        assert!(
            reopened.status().decided <= paxos.status().decided,
            "seed {seed}: a replica knows at most what it wrote"
        );
    }
}
