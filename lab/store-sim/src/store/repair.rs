//! Drives the store's repair of damaged values, as a task of the server does. A job that one step
//! starts completes in the next.
//!
//! The host is also an oracle: it knows which values the member's own log still has, and reports a
//! repair that gives up on one of them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, NodeId, Time};
use synod_kv::Store;
use synod_kv::repair::{Effect, Job, ValueRepair};
use synod_sim::own_files::{FilePart, RepairEffects};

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
    /// Records the revision of a snapshot that has, or will have, the store's present state.
    pub(super) fn note_snapshot(&self, store: &Store) {
        let mut revisions = self.revisions.borrow_mut();
        // A restore can move the store backwards, which invalidates the later positions.
        revisions.split_off(&store.applied());
        revisions.insert(store.applied(), store.revision());
    }

    /// Returns the blocks that a fault may damage. With `after`, it
    /// returns only blocks that were written after the snapshot at that position, and expects from
    /// then on that their repair succeeds.
    pub(super) fn parts(&mut self, store: &Store, after: Option<Index>) -> Vec<FilePart> {
        let revision = |at| {
            self.revisions.borrow().range(..=at).next_back().map_or(-1, |(_, revision)| *revision)
        };
        self.logged_after = after.map(revision);
        // Only a block's last revision is known, so the one before it must be after the snapshot
        // too.
        let mut previous_revision = 0;
        let mut parts = Vec::new();
        for (file, range, last) in store.values().blocks() {
            if self.logged_after.is_none_or(|snapshot| previous_revision > snapshot) {
                parts.push(FilePart { file, range, revisions: previous_revision..=last.main });
            }
            previous_revision = last.main;
        }
        parts
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.jobs.is_empty()
            || !self.inbox.is_empty()
            || self.repair.as_ref().is_some_and(ValueRepair::is_active)
    }

    /// Passes the results of jobs, the peers' messages and the time to the repair, and returns what
    /// it needs from its member.
    pub(super) fn step(
        &mut self,
        store: &mut Store,
        now: Time,
        interval: Duration,
        peers: &[NodeId],
    ) -> RepairEffects {
        let repair = self.repair.get_or_insert_with(|| ValueRepair::new(interval));
        for job in self.jobs.drain(..) {
            repair.finished(now, store, job.run());
        }
        for (from, message) in self.inbox.drain(..) {
            repair.receive(now, store, from, message).expect("a store has encoded it");
        }
        let was_active = repair.is_active();
        repair.tick(now, store, peers);
        let has_ended = was_active && !repair.is_active();
        let mut effects = RepairEffects { has_ended, ..RepairEffects::default() };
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
