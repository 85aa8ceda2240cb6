//! Drives the store's repair of values as the server's task does, with a job taking one step; and
//! knows which values the member's own log has.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, NodeId, Time};
use synod_kv::Store;
use synod_kv::repair::{Effect, Job, ValueRepair};
use synod_sim::own_files::RepairEffects;

/// The host of one store's repair.
#[derive(Default)]
pub(super) struct RepairHost {
    repair: Option<ValueRepair>,
    jobs: Vec<Job>,
    pub(super) inbox: Vec<(NodeId, Bytes)>,
    /// The store's revision at each position where it was frozen or restored.
    revisions: RefCell<BTreeMap<Index, i64>>,
    /// When the present damage happened, the log had all values after this revision.
    logged_after: Option<i64>,
}

impl RepairHost {
    /// A snapshot has, or will have, the present state.
    pub(super) fn note_snapshot(&self, store: &Store) {
        let mut revisions = self.revisions.borrow_mut();
        revisions.split_off(&store.applied());
        revisions.insert(store.applied(), store.revision());
    }

    pub(super) fn parts(
        &mut self,
        store: &Store,
        after: Option<Index>,
    ) -> Vec<(String, Range<u64>)> {
        let revision = |at| {
            self.revisions.borrow().range(..=at).next_back().map_or(-1, |(_, revision)| *revision)
        };
        self.logged_after = after.map(revision);
        // Only a block's last revision is known, so the one before it must be after the snapshot
        // too.
        let mut before = 0;
        let logged = store.values().blocks().filter(|(.., last)| {
            Some(std::mem::replace(&mut before, last.main)) > self.logged_after
        });
        logged.map(|(name, range, _)| (name, range)).collect()
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.jobs.is_empty()
            || !self.inbox.is_empty()
            || self.repair.as_ref().is_some_and(ValueRepair::is_active)
    }

    pub(super) fn step(
        &mut self,
        store: &mut Store,
        now: Time,
        interval: Duration,
        peers: &[NodeId],
    ) -> RepairEffects {
        let (repair, mut effects) = (
            self.repair.get_or_insert_with(|| ValueRepair::new(interval)),
            RepairEffects::default(),
        );
        self.jobs.drain(..).for_each(|job| repair.finished(now, store, job.run()));
        for (from, message) in self.inbox.drain(..) {
            repair.receive(now, store, from, message).expect("a store has encoded it");
        }
        repair.tick(now, store, peers);
        while let Some(effect) = repair.next_effect() {
            match effect {
                Effect::Send(to, message) => effects.messages.push((to, message)),
                Effect::Run(job) => self.jobs.push(job),
                Effect::RewriteFiles => effects.rewrites_files = true,
                Effect::DamageFound => {}
                // A peer's snapshot may have replaced the state and the log meanwhile.
                Effect::Report(_) if !store.values().has_damage() => {}
                Effect::Report(report) => {
                    let logged = report
                        .named
                        .iter()
                        .find(|(_, at)| self.logged_after.is_some_and(|after| *at > after));
                    effects.wrongly_lost = logged
                        .map(|(key, at)| format!("'{}' at revision {at}", key.escape_ascii()));
                }
            }
        }
        effects
    }
}
