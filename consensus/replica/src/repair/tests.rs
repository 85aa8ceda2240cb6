//! The rules of a repair, one at a time, for member 1 of three under Raft.

use synod_core::repair::Terms;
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
    let mut outline =
        Outline { life: 1, promises: (term, None::<NodeId>).to_bytes(), ..Outline::default() };
    entries(terms).for_each(|entry| outline.apply(Layout::Chain, &Fact::Entry(entry)));
    outline
}

fn peer(term: u64, terms: &[u64]) -> Inventory {
    let outline = outline(term, terms);
    let electorate = Electorate::of(&RULES, &outline, &founders());
    Inventory {
        outline,
        is_complete: true,
        is_older_copy: false,
        is_leader: false,
        peer_life: 0,
        state: Index::ZERO,
        electorate,
    }
}

/// A member with this log, of which only the first entry is readable.
fn damaged(Inventory { outline, is_complete, .. }: Inventory) -> Repair {
    let (entries, none) = (entries(&[1]).collect(), Index::ZERO);
    let salvaged = SalvagedState {
        outline,
        is_complete,
        entries,
        snapshot: None,
        state_min: none,
        applied: none,
    };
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
    let has_copy = |terms: &[u64]| {
        copies(Layout::Chain, &wanted, &outline(4, terms), entries(terms)).is_some()
    };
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

/// A member that has lost the end of its log hears every voter twice, and then cannot vote in the
/// newest term.
#[test]
fn a_lost_end_needs_every_voter() {
    let mut repair = damaged(Inventory { is_complete: false, ..peer(1, &[1]) });
    let peers = [peer(5, &[1]), peer(2, &[1, 2, 2])];
    (0..3).for_each(|_| round(&mut repair, &peers[..1]));
    assert!(repair.obstacle().ends_with("start or remove member 3"), "{}", repair.obstacle());
    round(&mut repair, &peers);
    assert!(!repair.is_outlined);
    round(&mut repair, &peers);
    assert_eq!(
        (repair.missing.len(), repair.outline.promises),
        (2, (5u64, Some(NodeId(1))).to_bytes())
    );
}

/// Two of three that have lost their ends may have committed what the third has never seen.
#[test]
fn two_lost_ends_are_refused() {
    let cut = Inventory { is_complete: false, ..peer(1, &[1]) };
    let mut repair = damaged(cut.clone());
    (0..3).for_each(|_| round(&mut repair, &[cut.clone(), peer(1, &[1, 1])]));
    assert!(
        repair.result().is_none()
            && repair.obstacle().contains("entries after 2 may have been committed")
    );
}

fn older_peer(term: u64, terms: &[u64]) -> Inventory {
    Inventory { is_complete: false, is_older_copy: true, ..peer(term, terms) }
}

/// A member with an intact, older copy of this log, of which it has applied only the first entry.
fn rolled_back(term: u64, terms: &[u64]) -> Repair {
    let mut repair = damaged(older_peer(term, terms));
    repair.mark_as_older_copy(entries(terms).skip(1).collect());
    repair
}

/// Two older copies continue from the newest one, but only when every voter has answered.
#[test]
fn older_copies_continue_from_the_newest() {
    let mut repair = rolled_back(1, &[1]);
    let peers = [older_peer(1, &[1, 1]), peer(2, &[1, 1, 2])];
    (0..3).for_each(|_| round(&mut repair, &peers[..1]));
    assert_eq!(repair.accepted_loss(), None);

    (0..2).for_each(|_| round(&mut repair, &peers));
    assert_eq!(repair.accepted_loss(), Some(Index(3)));
    assert_eq!(repair.missing.len(), 2);
}

/// An older copy may have the longest log. It supplies the entries that the member which was not
/// rolled back lacks.
#[test]
fn the_own_copy_may_be_the_newest() {
    let mut repair = rolled_back(1, &[1, 1, 1, 1]);
    (0..2).for_each(|_| round(&mut repair, &[older_peer(1, &[1, 1, 1]), peer(1, &[1, 1])]));
    assert_eq!(repair.accepted_loss(), Some(Index(4)));
    assert_eq!(Vec::from_iter(repair.missing.keys().copied()), [Index(2)]);
}

/// One older copy loses nothing, and a damaged peer leaves the decision to the operator.
#[test]
fn a_loss_is_accepted_only_among_intact_copies() {
    let mut alone = rolled_back(1, &[1]);
    (0..2).for_each(|_| round(&mut alone, &[peer(1, &[1, 1]), peer(1, &[1, 1])]));
    assert!(alone.is_outlined && alone.accepted_loss().is_none());

    let cut = Inventory { is_complete: false, ..peer(1, &[1]) };
    let mut beside_damage = rolled_back(1, &[1]);
    (0..3).for_each(|_| round(&mut beside_damage, &[cut.clone(), peer(1, &[1, 1])]));
    assert!(!beside_damage.is_outlined);
}

/// The mark of an older copy survives the wire, and no other inventory gets it.
#[test]
fn an_older_copy_is_marked_on_the_wire() {
    let cut = Inventory { is_complete: false, ..peer(1, &[1]) };
    let first_life = Inventory { peer_life: 1, ..peer(1, &[1]) };
    for inventory in [older_peer(1, &[1]), cut, first_life] {
        let decoded = Inventory::decode_all(inventory.to_bytes()).expect("a valid inventory");
        assert_eq!(decoded.is_older_copy, inventory.is_older_copy);
    }
}

/// After a failover that lost decisions, a follower's snapshot may be refused. Another peer is
/// asked next.
#[test]
fn a_refused_snapshot_is_not_fetched_again() {
    let mut repair = damaged(peer(3, &[1, 3]));
    repair.rules.terms = |outline| Terms { has_loss: true, ..(RULES.terms)(outline) };
    repair.state_min = Index(2);
    let follower = Inventory { state: Index(2), ..peer(3, &[1, 2]) };
    (0..ROUNDS_FOR_SNAPSHOT)
        .for_each(|_| round(&mut repair, &[follower.clone(), follower.clone()]));
    repair.on_piece(NodeId(2));
    let base = Base { at: Index(2), epoch: 2.into(), members: None };
    repair.on_snapshot(NodeId(2), SnapshotRef::in_memory(base.at, bytes::Bytes::new()), base);
    repair.outbox.clear();
    repair.begin_round(&[]);
    let is_fetch = |message: &RepairMessage| matches!(message, RepairMessage::FetchSnapshot(_));
    let asked = repair.outbox.iter().find(|(_, message)| is_fetch(message));
    assert_eq!(asked.map(|(id, _)| *id), Some(NodeId(3)));
}
