//! The four protocols in `synod::protocol`, as release 0.4 has them.

use std::hash::Hasher;

use synod::protocol::{
    Described, Index, Members, MultiPaxos, NodeId, Paxos, PrimaryBackup, Protocol, Raft, Role,
};
use synod_protocols::ElectionTimer;
use synod_protocols::backup::{Ballot, Entry, View};
use synod_protocols::paxos::Proposal;
use synod_protocols::raft::{Record, Term};

use super::AutoTraits;

fn primary_backup_traits(value: PrimaryBackup) -> impl Protocol + Described + AutoTraits {
    value
}

fn primary_backup_methods() {
    let _: fn(&PrimaryBackup) -> (Role, u64) = PrimaryBackup::role_and_term;
    let _: fn(&PrimaryBackup) -> Option<ElectionTimer> = PrimaryBackup::election_timer;
    let _: fn(&PrimaryBackup) -> &View = PrimaryBackup::view;
    let _: fn(&PrimaryBackup) -> (Ballot, Option<Ballot>) = PrimaryBackup::register;
}

fn primary_backup_entries(this: &PrimaryBackup) -> impl Iterator<Item = (Index, &Entry)> {
    PrimaryBackup::entries(this)
}

fn multi_paxos_traits(value: MultiPaxos) -> impl Described + Clone + Protocol + AutoTraits {
    value
}

fn multi_paxos_methods() {
    let _: fn(&MultiPaxos) -> (Role, Ballot) = MultiPaxos::role_and_term;
    let _: fn(&MultiPaxos) -> Option<ElectionTimer> = MultiPaxos::election_timer;
    let _: fn(&MultiPaxos) -> Index = MultiPaxos::decided;
    let _: fn(&MultiPaxos, Index) -> Option<Ballot> = MultiPaxos::accepted_at;
    let _: fn(&MultiPaxos) -> Index = MultiPaxos::base;
}

fn multi_paxos_hash_state(this: &MultiPaxos, hasher: &mut impl Hasher) {
    MultiPaxos::hash_state(this, hasher)
}

fn paxos_traits(value: Paxos) -> impl Described + Protocol + AutoTraits {
    value
}

fn paxos_methods() {
    let _: fn(&Paxos) -> (Role, u64) = Paxos::role_and_term;
    let _: fn(&Paxos, NodeId) -> bool = Paxos::is;
    let _: fn(&Paxos) -> usize = Paxos::attempts;
    let _: fn(
        &Paxos,
        Index,
    )
        -> Option<(synod_protocols::paxos::Ballot, Option<synod_protocols::paxos::Ballot>)> =
        Paxos::acceptor_at;
    let _: fn(&Paxos, Index, synod_protocols::paxos::Ballot) -> bool = Paxos::may_begin_again;
}

fn paxos_open_slots(
    this: &Paxos,
) -> impl Iterator<Item = (Index, synod_protocols::paxos::Ballot, Option<&Proposal>)> {
    Paxos::open_slots(this)
}

fn raft_traits(value: Raft) -> impl Described + Clone + Protocol + AutoTraits {
    value
}

fn raft_methods() {
    let _: fn(&Raft) -> (Role, Term) = Raft::role_and_term;
    let _: fn(&Raft) -> Option<ElectionTimer> = Raft::election_timer;
    let _: fn(&Raft, Index) -> Option<Term> = Raft::term_at;
    let _: fn(&Raft, Index) -> &Members = Raft::members_at;
    let _: fn(&Raft) -> Index = Raft::first;
    let _: fn(&Raft) -> Index = Raft::durable;
    let _: fn(Index, Members) -> Vec<Record> = Raft::founding;
    let _: fn(NodeId, &Members, &[Record]) -> Vec<Record> = Raft::alone;
}

fn raft_entries(this: &Raft) -> impl Iterator<Item = (Index, &synod_protocols::raft::Entry)> {
    Raft::entries(this)
}

fn raft_hash_state(this: &Raft, hasher: &mut impl Hasher) {
    Raft::hash_state(this, hasher)
}
