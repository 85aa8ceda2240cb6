//! Multi-Paxos's part in the repair of a damaged replica.
//!
//! The repair itself (`synod_core::repair`) works on *facts*, which are the same for all protocols.
//! This file translates between records and facts, and says how to replace lost *promises*. Here
//! the promises are a single ballot.

use bytes::Bytes;
use synod_core::outline::{Base, Entry, Epoch, Fact, Layout, Outline};
use synod_core::repair::{Holdings, Inference, PeerPromises, Repairable, Rules, Terms};
use synod_core::{NodeId, Wire};

use super::{Ballot, Message, MultiPaxos, Pvalue, Record, SnapshotBoundary};
use crate::flow::LeaderBased as _;

pub(super) const REPAIR: Repairable<MultiPaxos> = Repairable {
    rules: Rules { layout: Layout::Slots, terms, learn, infer },
    fact,
    records,
    holdings,
    // A leader's log needs extending only after a failover has lost decided values, which never
    // happens in Multi-Paxos.
    extend: |_, _| {},
    install: |Base { at, members, .. }| Message::Install {
        // No replica owns the default ballot, so a running replica ignores this message.
        ballot: Ballot::default(),
        at,
        members: members.unwrap_or_default(),
    },
    installed: |message| match message {
        Message::Install { at, members, .. } => Some(base(SnapshotBoundary { at, members })),
        _ => None,
    },
};

/// Decodes promises into the promised ballot.
fn promised(promises: &Bytes) -> Ballot {
    Wire::decode_all(promises.clone()).unwrap_or_default()
}

fn epoch(Ballot { round, node }: Ballot) -> Epoch {
    Epoch { number: round, node }
}

/// Translates the end of a snapshot for the repair. A snapshot has no ballot, so the epoch is
/// unused.
fn base(SnapshotBoundary { at, members }: SnapshotBoundary) -> Base {
    Base { at, epoch: Epoch::default(), members: Some(members) }
}

/// The fact that a record states.
fn fact(record: &Record, _: &Bytes) -> Fact {
    match record.clone() {
        Record::Life(life) => Fact::Life(life),
        Record::Promised(ballot) => Fact::Promises(ballot.to_bytes()),
        Record::Base { at, members } => Fact::Base(base(SnapshotBoundary { at, members })),
        Record::Accepted(Pvalue { at, ballot, value }) => {
            Fact::Entry(Entry { at, epoch: epoch(ballot), value })
        }
        Record::Decided(upto) => Fact::Decided(upto),
    }
}

/// The records that state a fact.
fn records(fact: Fact) -> Vec<Record> {
    vec![match fact {
        Fact::Life(life) => Record::Life(life),
        Fact::Promises(promises) => Record::Promised(promised(&promises)),
        Fact::Base(Base { at, members, .. }) => {
            Record::Base { at, members: members.unwrap_or_default() }
        }
        Fact::Entry(Entry { at, epoch: Epoch { number, node }, value }) => {
            Record::Accepted(Pvalue { at, ballot: Ballot { round: number, node }, value })
        }
        Fact::Decided(upto) => Record::Decided(upto),
    }]
}

/// What this running replica can offer to a damaged peer. It counts as a leader only once it has
/// every decided value.
fn holdings(paxos: &MultiPaxos, peer: NodeId) -> Holdings<Record> {
    let mut records = Vec::new();
    paxos.write_above(paxos.log_base(), &mut records);
    let snapshot = paxos.snapshots.saved().cloned().map(base);
    Holdings { records, snapshot, is_leader: paxos.is_settled(), peer_life: paxos.life_of(peer) }
}

/// The promised ballot of a replica, and the lowest ballot whose leader has every value that the
/// replica helped to decide. A leader's phase 1 has found whatever a lower ballot decided.
fn terms(outline: &Outline) -> Terms {
    let leader_min = outline.spans.iter().map(|span| span.epoch).max().unwrap_or_default();
    Terms { current: epoch(promised(&outline.promises)), leader_min, ..Terms::default() }
}

/// Adopts a peer's promise if it is higher. Promising more is always safe.
fn learn(own: &Bytes, peer: &Bytes) -> Bytes {
    promised(own).max(promised(peer)).to_bytes()
}

/// Replaces a lost promise by the highest among the peers. A ballot is durable at its owner before
/// any acceptor promises it, so no lost promise to a peer can be higher.
fn infer(_: NodeId, own: &Bytes, peers: &PeerPromises) -> Result<Inference, &'static str> {
    let promises = peers.iter().fold(own.clone(), |own, (_, peer)| learn(&own, peer));
    Ok(Inference { promises, sources: peers.iter().map(|(id, _)| *id).collect() })
}
