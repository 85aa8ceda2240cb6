//! Input that no correct peer or client would send, for the protocols that decide one order of
//! batches.

use std::sync::Arc;

use bytes::Bytes;
use synod_core::wire::NUMBER_MAX;
use synod_core::{
    Batch, Change, Command, CommandId, Config, Delivery, Index, Input, Lsn, Members, NodeId,
    Output, Protocol, ReadId, Recovered, Rng, SnapshotRef, Special, Time, Wire, empty_batch,
};

/// Small numbers, and boundary values.
pub(crate) fn number(rng: &mut Rng) -> u64 {
    match rng.below(12) {
        0 => u64::MAX,
        1 => u64::MAX - 1,
        2 => 1 << 60,
        3 => 1 << 32,
        _ => rng.below(8),
    }
}

pub(crate) fn index(rng: &mut Rng) -> Index {
    Index(number(rng))
}

pub(crate) fn members(rng: &mut Rng) -> Arc<Members> {
    let mut members = Members::default();
    for _ in 0..rng.below(6) {
        let node = NodeId(rng.below(6));
        let sets = [
            &mut members.voters,
            &mut members.outgoing,
            &mut members.learners,
            &mut members.learners_next,
        ];
        sets.into_iter().nth(rng.below(4) as usize).expect("four sets").insert(node);
    }
    Arc::new(members)
}

pub(crate) fn batch(rng: &mut Rng) -> Batch {
    if rng.chance(0.5) {
        return empty_batch();
    }
    let id = CommandId { origin: NodeId(number(rng)), number: number(rng) };
    Arc::from([Command { id, payload: Bytes::from_static(b"x") }])
}

/// A position that a replica's own disk may name: further ones are refused when they are read.
fn possible(rng: &mut Rng) -> Index {
    index(rng).min(Index(NUMBER_MAX))
}

/// A protocol's random messages.
pub(crate) struct Messages<P: Protocol> {
    /// A message from a node.
    pub(crate) any: fn(&mut Rng, NodeId) -> P::Message,
    /// The message that goes with a snapshot of this position.
    pub(crate) install: fn(&mut Rng, NodeId, Index) -> P::Message,
}

/// Steps a replica through random input. It must not panic, must deliver without gaps and take
/// nothing back, except for a newer state, and its records must open again. Returns the replica and
/// the reopened one. `check` sees the replica after each step.
pub(crate) fn run<P: Protocol>(
    seed: u64,
    rng: &mut Rng,
    options: P::Options,
    messages: &Messages<P>,
    mut check: impl FnMut(&P),
) -> (P, P) {
    let nodes = if rng.chance(0.3) { 1 } else { 3 };
    let config =
        Config { id: NodeId(1), members: Members::of((1..=nodes).map(NodeId)), seed, options };
    let mut out = Output::<P>::default();
    let mut now = Time(1);
    let mut replica = P::open(&config, Recovered::default(), now, &mut out);
    let mut records: Vec<P::Record> = Vec::new();
    let mut delivered = Index::ZERO;
    for step in 0..400 {
        now = Time(now.0 + rng.below(30_000_000));
        let Some(input) = input(rng, ReadId(step), out.written(), messages) else { continue };
        replica.step(now, input, &mut out);
        replica.flush(now, &mut out);
        let status = replica.status();
        assert!(status.decided <= status.last, "seed {seed}: {status:?}");
        assert!(replica.deadline().is_none_or(|deadline| deadline > Time::ZERO));
        check(&replica);
        for delivery in out.deliveries.drain(..) {
            match delivery {
                Delivery::Batch { at, .. } | Delivery::Members { at, .. } => {
                    assert_eq!(at, delivered.next(), "seed {seed}: deliveries have no gaps");
                    delivered = at;
                }
                // Only primary-backup replaces a state: after it has lost writes, which it may.
                Delivery::Restore(snapshot) | Delivery::Special(Special::Replace(snapshot)) => {
                    assert!(snapshot.at > delivered, "seed {seed}: the state never goes back");
                    delivered = snapshot.at;
                }
                other => panic!("seed {seed}: a protocol with one order never says {other:?}"),
            }
        }
        records.append(&mut out.records);
        out.messages.clear();
        out.answers.clear();
    }
    let found = Recovered { records, snapshot: None, ..Default::default() };
    let reopened = P::open(&config, found, now, &mut Output::default());
    (replica, reopened)
}

fn input<P: Protocol>(
    rng: &mut Rng,
    read: ReadId,
    written: Lsn,
    messages: &Messages<P>,
) -> Option<Input<P::Message>> {
    let from = NodeId(rng.below(5));
    // The decoder refuses invalid messages before the protocol sees them.
    let received = |message: P::Message| P::Message::decode_all(message.to_bytes()).ok();
    Some(match rng.below(24) {
        0..=2 => Input::Timeout,
        3 | 4 => Input::Durable(written),
        5 => Input::Durable(Lsn(number(rng))),
        6 => Input::Propose(batch(rng)),
        7 => Input::Read(read),
        8 => Input::Reconfigure(vec![Change::AddVoter(NodeId(rng.below(6)))]),
        9 => Input::Transfer(NodeId(number(rng))),
        10 => Input::Freezing(possible(rng)),
        11 => Input::TransferFailed(NodeId(number(rng))),
        12 => {
            let at = index(rng);
            let snapshot = SnapshotRef::in_memory(at, Bytes::from_static(b"state"));
            Input::Installed {
                from,
                message: received((messages.install)(rng, from, at))?,
                snapshot,
            }
        }
        _ => Input::Message { from, message: received((messages.any)(rng, from))? },
    })
}
