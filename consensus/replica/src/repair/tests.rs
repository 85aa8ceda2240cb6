//! The rules of a repair, one at a time, for member 1 of three under Raft.

use synod_core::{Protocol, Wire, empty_batch};
use synod_protocols::raft::Raft;

use super::*;

const RULES: Rules = Raft::REPAIR.unwrap().rules;

fn founders() -> Arc<Members> {
    Arc::new(Members::of([1, 2, 3].map(NodeId)))
}

fn entries(terms: &[u64]) -> impl Iterator<Item = Entry> {
    let entry = |(at, term): (u64, &u64)| Entry {
        at: Index(at),
        epoch: (*term).into(),
        value: Value::Batch(empty_batch()),
    };
    (1..).zip(terms).map(entry)
}

/// Of a member in `term`, with entries of these terms.
fn outline(term: u64, terms: &[u64]) -> Outline {
    let mut outline = Outline { life: 1, promises: (term, None::<NodeId>).to_bytes(), ..Outline::default() };
    entries(terms).for_each(|entry| outline.apply(Layout::Chain, &Fact::Entry(entry)));
    outline
}

fn peer(term: u64, terms: &[u64]) -> Inventory {
    let outline = outline(term, terms);
    let electorate = Electorate::of(&RULES, &outline, &founders());
    Inventory { outline, is_complete: true, is_leader: false, peer_life: 0, state: Index::ZERO, electorate }
}

/// A member with this log, of which only the first entry is readable.
fn damaged(Inventory { outline, is_complete, .. }: Inventory) -> Repair {
    let (entries, none) = (entries(&[1]).collect(), Index::ZERO);
    let salvaged =
        SalvagedState { outline, is_complete, entries, snapshot: None, state_min: none, applied: none };
    Repair::new(NodeId(1), RULES, &founders(), 0, salvaged)
}

/// A round in which members 2 and up answer.
fn round(repair: &mut Repair, peers: &[Inventory]) {
    repair.begin_round(&[]);
    for (id, peer) in (2..).zip(peers) {
        repair.on_inventory(NodeId(id), repair.round, peer.clone());
    }
}

/// An entry of another term at the same index is no copy.
#[test]
fn a_copy_has_the_same_term() {
    let wanted = damaged(peer(3, &[1, 3])).missing_spans();
    let has_copy =
        |terms: &[u64]| copies(Layout::Chain, &wanted, &outline(4, terms), entries(terms)).is_some();
    assert_eq!([&[1, 2], &[1, 3], &[1, 4]].map(|terms| has_copy(terms)), [false, true, false]);
}

/// Neither followers nor a deposed leader prove that an entry was not committed.
#[test]
fn only_a_later_leader_drops_an_entry() {
    let mut repair = damaged(peer(3, &[1, 3]));
    round(&mut repair, &[peer(4, &[1]), Inventory { is_leader: true, ..peer(2, &[1, 2]) }]);
    assert!(repair.obstacle().starts_with("no member has an intact copy of entry 2 (term 3)"));
    round(&mut repair, &[Inventory { is_leader: true, ..peer(4, &[1, 4]) }]);
    assert!(repair.result().is_some() && repair.outline.last().1 == Index(1));
}

/// A member that has lost the end of its log hears every voter twice, and then cannot vote in the newest term.
#[test]
fn a_lost_end_needs_every_voter() {
    let mut repair = damaged(Inventory { is_complete: false, ..peer(1, &[1]) });
    let peers = [peer(5, &[1]), peer(2, &[1, 2, 2])];
    (0..3).for_each(|_| round(&mut repair, &peers[..1]));
    assert!(repair.obstacle().ends_with("start or remove member 3"), "{}", repair.obstacle());
    round(&mut repair, &peers);
    assert!(!repair.is_outlined);
    round(&mut repair, &peers);
    assert_eq!((repair.missing.len(), repair.outline.promises), (2, (5u64, Some(NodeId(1))).to_bytes()));
}

/// Two of three that have lost their ends may have committed what the third has never seen.
#[test]
fn two_lost_ends_are_refused() {
    let cut = Inventory { is_complete: false, ..peer(1, &[1]) };
    let mut repair = damaged(cut.clone());
    (0..3).for_each(|_| round(&mut repair, &[cut.clone(), peer(1, &[1, 1])]));
    assert!(
        repair.result().is_none() && repair.obstacle().contains("entries after 2 may have been committed")
    );
}
