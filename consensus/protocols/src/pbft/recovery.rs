//! Recovery: restart from log records and a snapshot.
//!
//! Every promise is recorded, so a restarted replica continues as before: same view, same accepted
//! proposals. A primary continues in its view, because every sequence number that it assigned is on
//! its disk. The others' prepares and commits are lost, and are sent again.
//!
//! The snapshot and the log's records may be apart: a crash can come between a snapshot and its
//! checkpoint, and a damaged snapshot may be lost. A state ahead of the records is reached again by
//! execution without delivery; one behind them waits for a snapshot from others.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::{Awaiting, Index, Lsn, NodeId, Output};

use super::catch_up::CatchUp;
use super::client::LocalRequests;
use super::message::{Base, Certificate, Record, View};
use super::pool::Pool;
use super::quorum::Quorums;
use super::snapshot::Snapshots;
use super::{Pbft, Phase};
use crate::opening::{Life, Start};

impl Pbft {
    /// Opens a replica from what its disk holds.
    pub(super) fn recover(start: Start<Self>, out: &mut Output<Self>) -> Pbft {
        let Start { config, now, state, .. } = start;
        let voters: Vec<NodeId> = config.members.voters.iter().copied().collect();
        let base = start.records.iter().find_map(|record| match record {
            Record::Base(base) => Some((**base).clone()),
            _ => None,
        });
        let mut base: Base = base.unwrap_or_default();
        if state == Index::ZERO {
            // Without a snapshot the history must be learned again from its beginning.
            base = Base::default();
        }
        let last_life = start.records.iter().rev().find_map(|record| match record {
            Record::Life(life) => Some(*life),
            _ => None,
        });
        let (life, _) = Life::begin(last_life.unwrap_or(0), config, out, Record::Life);
        let mut pbft = Pbft {
            id: config.id,
            keys: config.options.keys.of(config.id),
            quorums: Quorums::of(voters.len()),
            voters,
            members: config.members.clone(),
            now,
            life,
            durable: Lsn::ZERO,
            view: View::default(),
            phase: Phase::Active,
            new_view: None,
            selection: BTreeMap::new(),
            view_changes: BTreeMap::new(),
            slots: BTreeMap::new(),
            next: Index(1),
            own_commits: Awaiting::default(),
            stable: Arc::new(Certificate::default()),
            checkpoints: BTreeMap::new(),
            decided: BTreeMap::new(),
            decided_bytes: 0,
            snapshots: Snapshots::found(start.snapshot, &base),
            head: base,
            state,
            pool: Pool::default(),
            own: LocalRequests::default(),
            catch_up: CatchUp::default(),
            view_due: None,
            slack: std::time::Duration::ZERO,
            patience: config.options.view_timeout,
            heartbeat_due: now + config.options.heartbeat,
            options: config.options.clone(),
        };
        for record in start.records {
            pbft.replay(record);
        }
        pbft.resume(out);
        pbft
    }

    /// Repeats the change that a record was written for, without sending anything.
    fn replay(&mut self, record: Record) {
        match record {
            // `recover` has read these already.
            Record::Life(_) | Record::Base(_) => {}
            Record::View(view) => {
                self.view = view;
                self.phase = Phase::Changing;
                self.new_view = None;
                self.selection.clear();
            }
            Record::NewView(new_view) => {
                // The view's checkpoint is in the next record. `synod-wal` keeps both or neither,
                // but another log may end between them. Without the checkpoint, this replica would
                // accept new proposals for decided sequence numbers.
                let checkpoints = new_view.view_changes.iter().map(|report| &report.stable);
                if let Some(stable) = checkpoints.max_by_key(|stable| stable.point.at)
                    && stable.point.at > self.stable.point.at
                {
                    self.adopt_stable(Arc::new(stable.clone()));
                }
                self.view = new_view.view;
                self.phase = Phase::Active;
                self.new_view = Some(new_view);
            }
            Record::PrePrepare { view, at, proposal } => {
                self.slots.entry(at).or_default().accept(view, proposal);
            }
            Record::Prepared { view, at, digest } => {
                let slot = self.slots.entry(at).or_default();
                slot.prepared = Some((view, digest));
                // The record is durable, so this replica's own commit counts.
                slot.commit(self.id, view, digest);
            }
            Record::Decided { at, digest } => {
                let held = self.slots.get(&at).and_then(|slot| slot.proposal(digest)).cloned();
                if let Some(proposal) = held
                    && !self.is_decided(at)
                {
                    self.decide(at, proposal);
                }
            }
            Record::Learned { at, proposal } => {
                if !self.is_decided(at) {
                    self.decide(at, proposal);
                }
            }
            Record::Stable(certificate) => {
                if certificate.point.at > self.stable.point.at {
                    self.adopt_stable(certificate);
                }
            }
        }
    }

    /// Continues where the records end.
    fn resume(&mut self, out: &mut Output<Self>) {
        // The first view needs no NewView.
        if self.view == View::default() {
            self.phase = Phase::Active;
        }
        if let Some(new_view) = self.new_view.clone() {
            self.restore_selection(&new_view);
        }
        if !self.is_member() {
            return;
        }
        let leads_view = self.primary_of(self.view) == self.id;
        for (at, slot) in &mut self.slots {
            let Some((accepted_in, proposal)) = slot.accepted() else { continue };
            let digest = proposal.digest();
            // A prepare has no record of its own: it follows from the accepted proposal.
            let is_own_proposal = leads_view && accepted_in == self.view;
            if !is_own_proposal {
                slot.prepare(self.id, accepted_in, digest);
            }
            // A primary that assigned a number twice would be taken for a liar.
            if accepted_in == self.view {
                self.next = self.next.max(at.next());
            }
        }
        let known = self.decided.keys().next_back().copied().unwrap_or_default();
        self.next = self.next.max(self.head.point.at.next()).max(known.next());
        // The crash may have come before the messages below were sent, and others may wait for
        // them.
        if self.phase == Phase::Changing {
            let own = Arc::new(self.own_view_change());
            self.view_changes.insert(self.id, own.clone());
            self.multicast(&super::Message::ViewChange(own), out);
        }
        self.attest(out);
        self.take_checkpoint(out);
    }
}
