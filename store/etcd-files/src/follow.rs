//! A store that follows a running etcd cluster: it begins with a snapshot, and applies watch events
//! after that.
//!
//! Every write raises etcd's revision by one, and a watch of all keys reports all changes of a
//! write in their order. So the store applies each write again and gets the same revisions and
//! versions; HashKV shows that it did. Events say nothing of leases, compactions and users: those
//! must come from the caller.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_api::mvccpb::event::EventType;
use synod_api::mvccpb::{self, Event};
use synod_core::{Audience, Machine, NodeId};
use synod_kv::Store;
use synod_kv::history::{Builder, History, Written};
use synod_kv::op::{AlarmAction, DeleteRange, Op, Put, Txn, TxnOp};

use crate::contents::Contents;
use crate::error::Error;

/// Keys per step when compacted versions are removed from memory.
const SCRUB_KEYS: usize = 10_000;

/// A copy of a running cluster's store.
#[derive(Debug)]
pub struct Follower {
    store: Store,
}

impl Follower {
    /// Begins with what a snapshot contains.
    #[must_use]
    pub fn new(store: Store) -> Follower {
        let mut follower = Follower { store };
        // The source has already enforced its quota, so the copy runs without one (0).
        follower.apply(Op::SetQuota { bytes: 0 });
        // Alarms would refuse the writes that follow, and belong to the source's members.
        for alarm in Contents::of(&follower.store).alarms {
            follower.apply(Op::Alarm(AlarmAction::Deactivate(alarm)));
        }
        follower
    }

    /// The store as of now.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The leases that these events refer to and that the store does not have yet: see
    /// [`Follower::grant`].
    #[must_use]
    pub fn missing_leases(&self, events: &[Event]) -> BTreeSet<i64> {
        let leases = events.iter().filter_map(|event| Some(event.kv.as_ref()?.lease));
        leases.filter(|id| *id != 0 && self.store.leases().get(*id).is_none()).collect()
    }

    /// Adds a lease, or corrects its time to live: a lease may have been revoked and granted again
    /// with the same id. `ttl` is 0 for a lease that the source no longer has.
    pub fn grant(&mut self, id: i64, ttl: i64) {
        match self.store.leases().get(id) {
            None => self.apply(Op::LeaseGrant { id, ttl: ttl.max(1) }),
            Some(lease) if ttl > 0 && lease.ttl != ttl => self.store.import_lease_ttl(id, ttl),
            Some(_) => {}
        }
    }

    /// Removes the leases that are not in `alive`, if no key is attached to them. A lease with keys
    /// stays until the events for their deletion have arrived: revoking it here would make a
    /// revision of its own.
    pub fn retain_leases(&mut self, alive: &BTreeSet<i64>) {
        let ended = self
            .store
            .leases()
            .iter()
            .filter(|(id, lease)| lease.keys.is_empty() && !alive.contains(id));
        let ended: Vec<i64> = ended.map(|(id, _)| id).collect();
        for id in ended {
            self.apply(Op::LeaseRevoke { id });
        }
    }

    /// Applies the next events of a watch of all keys; those that the store contains already are
    /// skipped. `events` must not end within a revision, and the caller must first grant their
    /// `missing_leases`.
    ///
    /// # Errors
    /// If the events skip a revision, or a write does not apply to the copy.
    pub fn follow(&mut self, events: Vec<Event>) -> Result<(), Error> {
        let mut events =
            events.into_iter().filter_map(|event| Some((event.r#type(), event.kv?))).peekable();
        while let Some((kind, first)) = events.next() {
            let revision = first.mod_revision;
            // Consecutive events with one revision come from one write.
            let mut steps = vec![op_of_event(kind, first)];
            while let Some((kind, pair)) = events.next_if(|(_, pair)| pair.mod_revision == revision)
            {
                steps.push(op_of_event(kind, pair));
            }
            if revision <= self.store.revision() {
                continue;
            }
            if revision != self.store.revision() + 1 {
                let has = self.store.revision();
                return Err(Error::unfit(format!(
                    "the events continue at revision {revision}, and the store has {has}"
                )));
            }
            let applied = self.store.import_revision(&Txn { success: steps, ..Txn::default() });
            if applied.is_err() || revision != self.store.revision() {
                return Err(Error::unfit(format!(
                    "the write of revision {revision} does not apply to the copy"
                )));
            }
        }
        Ok(())
    }

    /// Compacts as the source did, and gives the memory back.
    pub fn compact(&mut self, revision: i64) {
        // A revision of 0 means that the source has never compacted.
        if revision > self.store.compacted().max(0) {
            self.apply(Op::Compact { revision });
            while self.store.scrub(SCRUB_KEYS) {}
        }
    }

    /// Removes the deletions of the compacted revision, which the store keeps and older versions of
    /// etcd do not. A copy that has followed such a compaction then equals one that was taken after
    /// it.
    ///
    /// # Errors
    /// If the history is inconsistent.
    pub fn drop_compacted_deletions(&mut self) -> Result<(), Error> {
        let (view, rest, _) = self.store.freeze().into_parts();
        let mut history = History::new(Arc::new(view)).measuring();
        let compacted = rest.compacted;
        let is_dropped = |written: &Written<'_>| written.tombstone && written.main == compacted;
        // Rebuilding copies the whole store, so first check that there is such a deletion.
        loop {
            match history.advance()? {
                Some(written) if is_dropped(&written) => break,
                Some(written) if written.main <= compacted => {}
                _ => return Ok(()),
            }
        }
        history.rewind();
        let mut builder = Builder::new(self.store.files().cloned());
        while let Some(written) = history.advance()? {
            if !is_dropped(&written) {
                builder.push(&written)?;
            }
        }
        *self = Follower::new(builder.finish(rest)?);
        Ok(())
    }

    /// Returns the store to found a cluster with. It does not depend on when the initial snapshot
    /// was taken.
    #[must_use]
    pub fn finish(mut self) -> Store {
        // Remaining times depend on when the snapshot was taken, so they are reset.
        let leases = self.store.leases().iter().map(|(id, _)| (id, 0)).collect();
        self.apply(Op::LeaseCheckpoint { remaining: leases });
        self.apply(Op::SetQuota { bytes: synod_kv::store::QUOTA_BYTES_DEFAULT });
        self.store
    }

    fn apply(&mut self, op: Op) {
        let op = self.store.by_member(op);
        // `NodeId(0)` is a placeholder for the proposer. A refused operation changes nothing; if a
        // later write depends on it, `follow` fails.
        let _ = self.store.apply_op(&op, NodeId(0), Audience::None);
    }
}

/// The operation that repeats the change that a watch event reports.
fn op_of_event(kind: EventType, pair: mvccpb::KeyValue) -> TxnOp {
    match kind {
        EventType::Put => TxnOp::Put(Put {
            key: pair.key,
            value: pair.value,
            lease: pair.lease,
            ..Put::default()
        }),
        EventType::Delete => {
            TxnOp::DeleteRange(DeleteRange { key: pair.key, ..DeleteRange::default() })
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_api::mvccpb::KeyValue;
    use synod_kv::op::{Alarm, AlarmKind};

    use super::*;

    fn event(kind: EventType, revision: i64, key: &'static str, lease: i64) -> Event {
        let kv = KeyValue {
            key: key.into(),
            mod_revision: revision,
            lease,
            value: "v".into(),
            ..KeyValue::default()
        };
        Event { r#type: kind.into(), kv: Some(kv), prev_kv: None }
    }

    /// Writes of one and of several keys, repeated events, leases and compaction lead to the same
    /// store as the operations did.
    #[test]
    fn events_repeat_the_writes() {
        let mut source = Follower::new(Store::new());
        source.grant(7, 60);
        let put = |key: &'static str, lease| Put {
            key: key.into(),
            value: "v".into(),
            lease,
            ..Put::default()
        };
        source.apply(Op::Put(put("a", 7)));
        source.apply(Op::Txn(Txn {
            success: vec![TxnOp::Put(put("b", 0)), TxnOp::Put(put("c", 7))],
            ..Txn::default()
        }));
        source.apply(Op::LeaseRevoke { id: 7 });
        source.apply(Op::Compact { revision: 3 });

        let mut copy = Follower::new(Store::new());
        let (put, delete) = (EventType::Put, EventType::Delete);
        let first = vec![event(put, 2, "a", 7), event(put, 3, "b", 0), event(put, 3, "c", 7)];
        assert_eq!(copy.missing_leases(&first), [7].into());
        copy.grant(7, 60);
        copy.follow(first.clone()).expect("they are in order");
        copy.follow(first).expect("repeated events are skipped");
        copy.follow(vec![event(delete, 4, "a", 0), event(delete, 4, "c", 0)])
            .expect("they are in order");
        copy.retain_leases(&BTreeSet::new());
        copy.compact(0);
        assert!(copy.store().compacted() < 0, "nothing was compacted");
        copy.compact(3);
        assert_eq!(copy.store().view().hash_kv(0), source.store().view().hash_kv(0));
        assert_eq!(copy.finish().digest(), source.finish().digest());
    }

    /// A source with an alarm is followed, and the copy has no alarm.
    #[test]
    fn alarms_are_dropped() {
        let mut source = Follower::new(Store::new());
        source
            .apply(Op::Alarm(AlarmAction::Activate(Alarm { member: 1, kind: AlarmKind::NoSpace })));
        let mut copy = Follower::new(source.store);
        copy.follow(vec![event(EventType::Put, 2, "a", 0)])
            .expect("the alarm was disarmed meanwhile");
        assert!(Contents::of(copy.store()).alarms.is_empty());
    }

    /// Without the deletion at the compacted revision, a copy does not depend on which key was
    /// deleted there.
    #[test]
    fn compacted_deletions_are_dropped() {
        let copy = |key| {
            let mut copy = Follower::new(Store::new());
            let (put, delete) = (EventType::Put, EventType::Delete);
            let events =
                vec![event(put, 2, "kept", 0), event(put, 3, key, 0), event(delete, 4, key, 0)];
            copy.follow(events).expect("they are in order");
            copy.compact(4);
            copy
        };
        let (mut one, mut other) = (copy("a"), copy("longer"));
        assert_ne!(one.store().digest(), other.store().digest());
        let hash = one.store().view().hash_kv(0);
        one.drop_compacted_deletions().expect("a valid history");
        other.drop_compacted_deletions().expect("a valid history");
        assert_eq!(one.store().view().hash_kv(0), hash);
        assert_eq!(one.finish().digest(), other.finish().digest());
    }

    /// A gap, and a deletion of a key that does not exist, show that the copy is not what the
    /// source has.
    #[test]
    fn what_does_not_fit_is_refused() {
        let mut copy = Follower::new(Store::new());
        assert!(copy.follow(vec![event(EventType::Put, 3, "a", 0)]).is_err());
        assert!(copy.follow(vec![event(EventType::Delete, 2, "a", 0)]).is_err());
    }
}
