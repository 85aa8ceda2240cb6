//! Messages that no correct peer would send never cause a panic or change a decision.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Index, Members, NodeId, Protocol, Rng, Time};
use synod_protocols::backup::{
    Ballot, Body, Entry, Message, Options, Position, PrimaryBackup, Replication, View, ViewNumber,
};

use super::input::{Messages, batch, members, number, run};

fn view_number(rng: &mut Rng) -> ViewNumber {
    ViewNumber(number(rng))
}

fn position(rng: &mut Rng) -> Position {
    Position { index: Index(number(rng)), view: view_number(rng) }
}

/// Mostly a valid view with an arbitrary number; sometimes an invalid one.
fn view(rng: &mut Rng) -> Arc<View> {
    let sane = rng.chance(0.7);
    let members = if sane { Arc::new(Members::of((1..=3).map(NodeId))) } else { members(rng) };
    let primary = if sane { Some(NodeId(1 + rng.below(3))) } else { Some(NodeId(rng.below(5))) };
    let mut backups: BTreeSet<NodeId> =
        (0..rng.below(4)).map(|_| NodeId(1 + rng.below(3))).collect();
    if sane && let Some(primary) = primary {
        backups.remove(&primary);
    }
    let replication = if rng.chance(0.5) { Replication::Sync } else { Replication::Async };
    let number = view_number(rng);
    let loss = if rng.chance(0.3) { view_number(rng) } else { ViewNumber(0) };
    Arc::new(View { number, primary, backups, members, replication, loss })
}

fn ballot(rng: &mut Rng) -> Ballot {
    Ballot { round: number(rng), node: NodeId(rng.below(5)) }
}

fn entries(rng: &mut Rng) -> Vec<Entry> {
    let body = |rng: &mut Rng| match rng.below(5) {
        0 => Body::Members(members(rng)),
        _ => Body::Batch(batch(rng)),
    };
    (0..rng.below(5)).map(|_| Entry { view: view_number(rng), body: body(rng) }).collect()
}

fn message(rng: &mut Rng) -> Message {
    let number_of = view_number(rng);
    match rng.below(18) {
        0 | 1 => Message::Replicate {
            view: number_of,
            previous: position(rng),
            entries: entries(rng),
            decided: Index(number(rng)),
        },
        2 => Message::Replicated { view: number_of, matched: Index(number(rng)) },
        3 => Message::Rejected {
            view: number_of,
            probe: Index(number(rng)),
            hint: position(rng),
            delivered: Index(number(rng)),
        },
        4 => Message::Diverged { view: number_of, delivered: Index(number(rng)) },
        5 => Message::Heartbeat {
            view: view(rng),
            decided: Index(number(rng)),
            round: number(rng),
            sent: Time(number(rng)),
        },
        6 => Message::HeartbeatAck {
            view: number_of,
            round: number(rng),
            sent: Time(number(rng)),
            rival: rng.chance(0.3).then(|| ballot(rng)),
            received: Index(number(rng)),
            durable: Index(number(rng)),
        },
        7 => Message::Decided { view: number_of, decided: Index(number(rng)) },
        8 => Message::Prepare { view: view(rng), ballot: ballot(rng) },
        9 => Message::Promise {
            view: number_of,
            ballot: ballot(rng),
            accepted: rng.chance(0.3).then(|| (ballot(rng), view(rng))),
            last: rng.chance(0.8).then(|| position(rng)),
        },
        10 => Message::Accept { view: number_of, ballot: ballot(rng), next: view(rng) },
        11 => Message::Accepted { view: number_of, ballot: ballot(rng) },
        12 => Message::Outbid { view: number_of, promised: ballot(rng) },
        13 => Message::NewView { view: view(rng) },
        14 => Message::NeedSnapshot { view: number_of, from: Index(number(rng)) },
        15 => Message::Forward {
            view: number_of,
            life: number(rng),
            number: number(rng),
            batch: batch(rng),
        },
        16 => Message::RequestIndex { view: number_of, life: number(rng), number: number(rng) },
        _ => Message::ReadIndex {
            view: number_of,
            life: number(rng),
            number: number(rng),
            index: Index(number(rng)),
        },
    }
}

/// A replica with random input in any role neither panics nor undoes deliveries, except for a state
/// that is ahead; and its records can be opened again.
#[test]
fn hostile_inputs_never_panic() {
    let install = |rng: &mut Rng, _, index| {
        let last = Position { index, view: ViewNumber(rng.below(8)) };
        Message::InstallSnapshot { view: ViewNumber(rng.below(8)), last }
    };
    let messages = Messages { any: |rng, _| message(rng), install };
    for seed in 0..400 {
        let mut rng = Rng::new(seed);
        let mut options = Options::timed(Duration::from_millis(10), Duration::from_millis(100));
        options.lease_reads = rng.chance(0.5);
        options.log_bytes_max = 200;
        if rng.chance(0.5) {
            options.replication = Replication::Async;
        }
        let (replica, reopened) = run::<PrimaryBackup>(seed, &mut rng, options, &messages, |_| {});
        let (before, after) = (replica.status(), reopened.status());
        assert_eq!((after.term, after.last), (before.term, before.last), "seed {seed}");
    }
}
