//! Multi-Paxos's part in the repair of a damaged replica. Its promises are one ballot.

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
    extend: |_, _| {},
    install: |Base { at, members, .. }| Message::Install {
        ballot: Ballot::default(),
        at,
        members: members.unwrap_or_default(),
    },
    installed: |message| match message {
        Message::Install { at, members, .. } => Some(base(SnapshotBoundary { at, members })),
        _ => None,
    },
};

fn promised(promises: &Bytes) -> Ballot {
    Wire::decode_all(promises.clone()).unwrap_or_default()
}

fn epoch(Ballot { round, node }: Ballot) -> Epoch {
    Epoch { number: round, node }
}

fn base(SnapshotBoundary { at, members }: SnapshotBoundary) -> Base {
    Base { at, epoch: Epoch::default(), members: Some(members) }
}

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

fn holdings(paxos: &MultiPaxos, peer: NodeId) -> Holdings<Record> {
    let mut records = Vec::new();
    paxos.write_above(paxos.log_base(), &mut records);
    let snapshot = paxos.snapshots.saved().cloned().map(base);
    Holdings { records, snapshot, is_leader: paxos.is_settled(), peer_life: paxos.life_of(peer) }
}

/// A leader's phase 1 has found whatever was chosen in a lower ballot.
fn terms(outline: &Outline) -> Terms {
    let leader_min = outline.spans.iter().map(|span| span.epoch).max().unwrap_or_default();
    Terms { current: epoch(promised(&outline.promises)), leader_min, ..Terms::default() }
}

fn learn(own: &Bytes, peer: &Bytes) -> Bytes {
    promised(own).max(promised(peer)).to_bytes()
}

/// A ballot is durable at its owner before any acceptor promises it.
fn infer(_: NodeId, own: &Bytes, peers: &PeerPromises) -> Result<Inference, &'static str> {
    let promises = peers.iter().fold(own.clone(), |own, (_, peer)| learn(&own, peer));
    Ok(Inference { promises, sources: peers.iter().map(|(id, _)| *id).collect() })
}
