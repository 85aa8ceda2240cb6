//! Raft's part in the repair of a damaged replica.
//!
//! The repair itself (`synod_core::repair`) works on *facts*, which are the same for all protocols.
//! This file translates between records and facts, and says how to replace lost *promises*. Raft's
//! promises are its term and its vote.

use bytes::Bytes;
use synod_core::outline::{self, Base, Fact, Layout, Outline};
use synod_core::repair::{Holdings, Inference, PeerPromises, Repairable, Rules, Terms};
use synod_core::{NodeId, Wire};

use super::{Entry, Message, Position, Raft, Record, SnapshotBoundary, Term};
use crate::flow::{LeaderBased as _, SnapshotEnd as _};

pub(super) const REPAIR: Repairable<Raft> = Repairable {
    rules: Rules { layout: Layout::Chain, terms, learn, infer },
    fact,
    records,
    holdings,
    // A leader's log needs extending only after a failover has lost committed entries, which never
    // happens in Raft.
    extend: |_, _| {},
    install: |base| {
        let SnapshotBoundary { last, members } = covered(base);
        // No leader has term zero, so a running replica ignores this message.
        Message::InstallSnapshot { term: Term(0), last, members }
    },
    installed: |message| match message {
        Message::InstallSnapshot { last, members, .. } => {
            Some(base(SnapshotBoundary { last, members }))
        }
        _ => None,
    },
};

/// Decodes promises into the term and the vote in it. Empty promises give term zero and no vote.
fn vote(promises: &Bytes) -> (Term, Option<NodeId>) {
    Wire::decode_all(promises.clone()).unwrap_or_default()
}

/// Translates the end of a snapshot for the repair.
fn base(SnapshotBoundary { last, members }: SnapshotBoundary) -> Base {
    Base { at: last.index, epoch: last.term.0.into(), members: Some(members) }
}

/// The inverse of [`base`].
fn covered(Base { at, epoch, members }: Base) -> SnapshotBoundary {
    SnapshotBoundary {
        last: Position { index: at, term: Term(epoch.number) },
        members: members.unwrap_or_default(),
    }
}

/// The fact that a record states.
fn fact(record: &Record, _: &Bytes) -> Fact {
    match record.clone() {
        Record::Life(life) => Fact::Life(life),
        Record::Vote { term, voted_for } => Fact::Promises((term, voted_for).to_bytes()),
        Record::SnapshotBase { last, members } => {
            Fact::Base(base(SnapshotBoundary { last, members }))
        }
        Record::Entry { at, entry } => {
            Fact::Entry(outline::Entry { at, epoch: entry.term.0.into(), value: entry.body })
        }
    }
}

/// The records that state a fact.
fn records(fact: Fact) -> Vec<Record> {
    vec![match fact {
        Fact::Life(life) => Record::Life(life),
        Fact::Promises(promises) => {
            let (term, voted_for) = vote(&promises);
            Record::Vote { term, voted_for }
        }
        Fact::Base(base) => {
            let SnapshotBoundary { last, members } = covered(base);
            Record::SnapshotBase { last, members }
        }
        Fact::Entry(outline::Entry { at, epoch, value }) => {
            Record::Entry { at, entry: Entry { term: Term(epoch.number), body: value } }
        }
        // Raft does not record its commit index.
        Fact::Decided(_) => return Vec::new(),
    }]
}

/// What this running replica can offer to a damaged peer.
fn holdings(raft: &Raft, peer: NodeId) -> Holdings<Record> {
    let mut records = Vec::new();
    raft.write_above(raft.log_base(), &mut records);
    let snapshot = raft.snapshots.saved().filter(|end| end.is_complete()).cloned().map(base);
    Holdings { records, snapshot, is_leader: raft.leads(), peer_life: raft.life_of(peer) }
}

/// The current term of a replica, and the earliest term whose leader may repair it: the term of its
/// last entry. A leader commits only with entries of its own term (5.4.2), so the replica cannot
/// have helped a later leader to commit anything.
fn terms(outline: &Outline) -> Terms {
    let (term, _) = vote(&outline.promises);
    Terms { current: term.0.into(), leader_min: outline.last().0, ..Terms::default() }
}

/// Adopts a peer's term if it is later, without a vote in it, as a running replica would.
fn learn(own: &Bytes, peer: &Bytes) -> Bytes {
    let (term, _) = vote(peer);
    if term > vote(own).0 { (term, None::<NodeId>).to_bytes() } else { own.clone() }
}

/// Replaces lost promises by promises that are at least as strict.
///
/// A candidate's term is durable before it asks for votes, so no lost vote has a term above the
/// highest term among the peers. In that term, a vote for itself keeps this replica from voting
/// twice.
fn infer(me: NodeId, own: &Bytes, peers: &PeerPromises) -> Result<Inference, &'static str> {
    let term = peers.iter().map(|(_, promises)| vote(promises).0).fold(vote(own).0, Term::max);
    Ok(Inference {
        promises: (term, Some(me)).to_bytes(),
        sources: peers.iter().map(|(id, _)| *id).collect(),
    })
}
