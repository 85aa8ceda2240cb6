//! Primary-backup's part in the repair of a damaged replica.
//!
//! The repair itself (`synod_core::repair`) works on *facts*, which are the same for all protocols.
//! This file translates between records and facts, and says how to replace lost *promises*. Here
//! the promises are the replica's view, and its votes on the next view.

use std::sync::Arc;

use bytes::Bytes;
use synod_core::outline::{self, Base, Fact, Layout, Outline};
use synod_core::repair::{Holdings, Inference, PeerPromises, Repairable, Rules, Terms};
use synod_core::{NodeId, Wire, wire_struct};

use super::{
    Accepted, Ballot, Entry, Message, Position, PrimaryBackup, Record, Replication, View,
    ViewNumber,
};
use crate::flow::LeaderBased as _;

pub(super) const REPAIR: Repairable<PrimaryBackup> = Repairable {
    rules: Rules { layout: Layout::Chain, terms, learn, infer },
    fact,
    records,
    holdings,
    extend: PrimaryBackup::extend_for_repair,
    // View 0 has no primary, so a running replica ignores this message.
    install: |base| Message::InstallSnapshot { view: ViewNumber(0), last: position(&base) },
    installed: |message| match message {
        Message::InstallSnapshot { last, .. } => Some(base(last)),
        _ => None,
    },
};

/// What a replica must never contradict: its view, and its votes on the next view.
#[derive(Default)]
struct Promises {
    /// `None` in view 0.
    view: Option<Arc<View>>,
    promised: Ballot,
    accepted: Option<Accepted>,
}

wire_struct!(Promises { view, promised, accepted });

impl Promises {
    /// Decodes promises. Empty bytes give view 0 without votes.
    fn read(bytes: &Bytes) -> Promises {
        Wire::decode_all(bytes.clone()).unwrap_or_default()
    }

    fn number(&self) -> u64 {
        self.view.as_ref().map_or(0, |view| view.number.0)
    }

    /// Of two voters, neither decides a view without the other. So the damaged voter `me` cannot wait
    /// for a takeover, but it can decide the next view alone: it will never accept a different one.
    ///
    /// If `me` may have been the asynchronous primary, this enters a view that reports the loss, and
    /// returns true. A restarted primary never continues in its view, so an ordinary takeover
    /// follows, which chooses the longer log.
    fn decide_in_pair(&mut self, me: NodeId) -> bool {
        let Some(mut view) = self.view.clone().filter(|view| view.members.voters.len() == 2) else {
            return false;
        };
        if let Some((_, next)) = &self.accepted {
            // Other voters may know more about a view that includes them. Learners decide nothing.
            let has_same_voters = next.members.voters == view.members.voters;
            if !has_same_voters || ![view.primary, next.primary].contains(&Some(me)) {
                return false;
            }
            // The accepted view may be decided already.
            view = next.clone();
        }
        let may_lose = view.primary == Some(me) && view.replication == Replication::Async;
        if may_lose {
            let number = view.number.next();
            view = Arc::new(View { number, loss: number, ..View::clone(&view) });
        }
        if view.number.0 > self.number() {
            *self = Promises { view: Some(view), ..Promises::default() };
        }
        may_lose
    }
}

/// Translates the end of a snapshot for the repair. The members come from the view instead.
fn base(last: Position) -> Base {
    Base { at: last.index, epoch: last.view.0.into(), members: None }
}

fn position(base: &Base) -> Position {
    Position { index: base.at, view: ViewNumber(base.epoch.number) }
}

/// Translates a record for the repair. `before` holds the encoded promises before that record.
fn fact(record: &Record, before: &Bytes) -> Fact {
    let promises = match record.clone() {
        Record::Life(life) => return Fact::Life(life),
        Record::Base(last) => return Fact::Base(base(last)),
        Record::Entry { at, entry } => {
            return Fact::Entry(outline::Entry {
                at,
                epoch: entry.view.0.into(),
                value: entry.body,
            });
        }
        Record::View(view) => Promises { view: Some(view), ..Promises::default() },
        Record::Promised(promised) => Promises { promised, ..Promises::read(before) },
        Record::Accepted { ballot, next } => {
            Promises { promised: ballot, accepted: Some((ballot, next)), ..Promises::read(before) }
        }
    };
    Fact::Promises(promises.to_bytes())
}

/// Translates a fact back into records: the inverse of [`fact`].
fn records(fact: Fact) -> Vec<Record> {
    match fact {
        Fact::Life(life) => vec![Record::Life(life)],
        Fact::Promises(promises) => {
            let Promises { view, promised, accepted } = Promises::read(&promises);
            // On replay a view clears the votes, and an accepted ballot overwrites the promised
            // one.
            let mut records = Vec::new();
            records.extend(view.map(Record::View));
            records.extend(accepted.map(|(ballot, next)| Record::Accepted { ballot, next }));
            records.push(Record::Promised(promised));
            records
        }
        Fact::Base(base) => vec![Record::Base(position(&base))],
        Fact::Entry(outline::Entry { at, epoch, value }) => {
            vec![Record::Entry { at, entry: Entry { view: ViewNumber(epoch.number), body: value } }]
        }
        // Primary-backup does not record its decided position.
        Fact::Decided(_) => Vec::new(),
    }
}

/// Returns what a running replica can offer to the damaged `peer`.
fn holdings(replica: &PrimaryBackup, peer: NodeId) -> Holdings<Record> {
    let mut records = Vec::new();
    replica.write_above(replica.log.base(), &mut records);
    // A primary whose view is not durable could lead in it again after a crash, with other entries.
    let is_durable = replica.disk.holds(replica.view_lsn);
    let view = replica.view.number;
    if replica.view.primary == Some(replica.id) && !is_durable {
        records
            .retain(|record| !matches!(record, Record::Entry { entry, .. } if entry.view == view));
    }
    let snapshot = replica.snapshots.saved().copied().map(base);
    Holdings {
        records,
        snapshot,
        is_leader: replica.leads() && is_durable,
        peer_life: replica.life_of(peer),
    }
}

/// Describes a replica's view in the terms that the repair uses for all protocols.
fn terms(outline: &Outline) -> Terms {
    Promises::read(&outline.promises).view.map_or_else(Terms::default, |view| Terms {
        current: view.number.0.into(),
        leader_min: view.number.0.into(),
        has_loss: view.loss > ViewNumber(0),
        members: Some(view.members.clone()),
    })
}

/// Returns a replica's promises after it has seen a peer's: it adopts a newer view, but no votes.
fn learn(own: &Bytes, peer: &Bytes) -> Bytes {
    let peer = Promises::read(peer);
    if peer.number() > Promises::read(own).number() {
        Promises { view: peer.view, ..Promises::default() }.to_bytes()
    } else {
        own.clone()
    }
}

/// Replaces the lost promises of the replica `me`: with the newest view, and the highest promise
/// and vote that any peer has given on the next view. The error says what the repair waits for.
fn infer(me: NodeId, own: &Bytes, peers: &PeerPromises) -> Result<Inference, &'static str> {
    let newest = peers.iter().fold(own.clone(), |own, (_, peer)| learn(&own, peer));
    let mut own = Promises::read(&newest);
    let mut sources = Vec::new();
    for (id, promises) in peers {
        let peer = Promises::read(promises);
        // The votes of a peer in an older view are about a view that is decided already.
        if peer.number() != own.number() {
            continue;
        }
        own.promised = own.promised.max(peer.promised);
        own.accepted =
            own.accepted.into_iter().chain(peer.accepted).max_by_key(|(ballot, _)| *ballot);
        // Members outside the view may lack its decisions.
        if own.view.as_ref().is_none_or(|view| view.contains(*id)) {
            sources.push(*id);
        }
    }
    // In a pair, even a peer that has not learned the newest view has the only other log.
    let in_view = |id: &NodeId| own.view.as_ref().is_some_and(|view| view.contains(*id));
    let partner = peers.iter().map(|(id, _)| *id).find(|id| *id != me && in_view(id));
    if let Some(partner) = partner
        && own.decide_in_pair(me)
    {
        let sources = vec![partner, me];
        return Ok(Inference { promises: own.to_bytes(), sources });
    }
    // An asynchronous primary may have had the only copy of decided writes, and only a takeover
    // without it reports their loss.
    if let Some(view) = &own.view
        && view.primary == Some(me)
        && view.replication == Replication::Async
    {
        return Err("it was the asynchronous primary, and the others have not replaced it yet");
    }
    // An accepted view may be decided. The damaged replica may have led in it, or voted in it with
    // members that it no longer knows.
    if let Some((_, next)) = &own.accepted {
        let changes_members = own.view.as_ref().is_some_and(|view| view.members != next.members);
        if next.primary == Some(me) || changes_members {
            return Err("the others have not completed a view change");
        }
    }
    if sources.is_empty() {
        return Err("no other member of the newest view knows its whole log");
    }
    Ok(Inference { promises: own.to_bytes(), sources })
}

#[cfg(test)]
mod tests {
    use synod_core::Members;

    use super::*;

    /// The damaged primary of an asynchronous pair asks its backup, which has accepted a next view.
    #[test]
    fn only_a_change_of_voters_delays_the_repair_of_a_pair() {
        let [primary, backup, new] = [1, 2, 3].map(NodeId);
        let pair = Members::of([primary, backup]);
        let view = View {
            number: ViewNumber(1),
            primary: Some(primary),
            backups: [backup].into(),
            replication: Replication::Async,
            ..View::initial(&pair)
        };
        let infer_during_change_to = |members: Members| {
            let next = View { number: ViewNumber(2), members: members.into(), ..view.clone() };
            let promised = Ballot { round: 1, node: primary };
            let accepted = Some((promised, next.into()));
            let promises = Promises { view: Some(view.clone().into()), promised, accepted };
            let inference = infer(primary, &Bytes::new(), &[(backup, promises.to_bytes())]).ok()?;
            Promises::read(&inference.promises).view
        };

        let with_learner = Members { learners: [new].into(), ..pair };
        let decided = infer_during_change_to(with_learner.clone()).unwrap();
        assert_eq!((decided.number, decided.loss), (ViewNumber(3), ViewNumber(3)));
        assert_eq!(*decided.members, with_learner);
        assert_eq!(infer_during_change_to(Members::of([primary, backup, new])), None);
    }
}
