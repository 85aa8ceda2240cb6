//! Delivery: which blocks the state machine applies, and when it has to undo them.
//!
//! A block on the best chain passes two depths. With `confirmations` it is *delivered*: its clients
//! are answered, but a branch with more work can still roll it back. At `settled_after` it may
//! become part of a snapshot. The snapshot's height is the *floor*: a branch that forks below it is
//! refused.

use synod_core::{Index, Output, mutant};

use super::{Mutant, Pow};

impl Pow {
    /// The height of the last block that the state machine has.
    pub(super) fn delivered_height(&self) -> u64 {
        self.delivered_from + self.delivered.len() as u64
    }

    /// Delivers durable blocks of the best chain with enough confirmations.
    pub(super) fn deliver(&mut self, out: &mut Output<Self>) {
        while self.is_durable_at(self.durable_to + 1) {
            self.durable_to += 1;
        }
        if self.diverged {
            // Wait for the whole new branch, so that the state goes back and forward in one step.
            if self.durable_to < self.tree.tip_height() {
                return;
            }
            self.roll_back(out);
        }
        // Each confirmation makes it less likely that another branch overtakes a block (section
        // 11).
        let needed = self.options.confirmations;
        mutant!(self, OneTooFew => let needed = needed.saturating_sub(1).max(1));
        // If the chain is durable up to d, a block at height h has d - h + 1 confirmations.
        let deliverable = (self.durable_to + 1).saturating_sub(needed);
        while self.delivered_height() < deliverable {
            self.deliver_next(out);
        }
    }

    /// Whether the best chain's block at this height is on disk. Only then does it count: peers do
    /// not acknowledge blocks, so no other copy is certain to survive a crash.
    fn is_durable_at(&self, height: u64) -> bool {
        let Some(hash) = self.tree.active_at(height) else { return false };
        let Some(node) = self.tree.node(hash) else { return false };
        mutant!(self, DeliversBeforeDisk => return true);
        node.lsn <= self.durable
    }

    /// Hands the next block of the best chain to the state machine.
    fn deliver_next(&mut self, out: &mut Output<Self>) {
        let height = self.delivered_height() + 1;
        let hash = self.tree.active_at(height).expect("the best chain has no gaps");
        let batch = self.tree.node(hash).expect("it lies above the root").block.batch.clone();
        for command in batch.iter() {
            self.pool.delivered(command.id, self.id);
        }
        self.delivered.push_back(hash);
        let confirmations = self.tree.tip_height() + 1 - height;
        let fewest = self.counts.fewest_confirmations.unwrap_or(u64::MAX);
        self.counts.fewest_confirmations = Some(fewest.min(confirmations));
        out.deliver(Index(height), batch);
    }

    /// Undoes deliveries that are not on the best chain any more.
    fn roll_back(&mut self, out: &mut Output<Self>) {
        self.diverged = false;
        let before = self.delivered_height();
        while let Some(last) = self.delivered.back()
            && self.tree.active_at(self.delivered_height()) != Some(*last)
        {
            self.delivered.pop_back();
        }
        let after = self.delivered_height();
        assert!(
            after >= self.floor,
            "what is settled is not taken back: {after} is below {}",
            self.floor
        );
        if after == before {
            // The losing blocks were not delivered yet, which is what confirmations are for.
            return;
        }
        // Without a rewind the state would mix two branches, and differ from other replicas for
        // ever.
        mutant!(self, NoRewind => return self.pretend_delivered(before));
        self.counts.reorganisations.rewinds += 1;
        self.counts.reorganisations.taken_back += before - after;
        out.note(format!(
            "a reorganisation rolls back {} delivered blocks, down to height {after}, where a chain with more work forks",
            before - after
        ));
        out.rewind(Index(after));
    }

    /// The greatest height that a snapshot may contain.
    pub(super) fn settled_height(&self) -> u64 {
        // Until the rollback, the state machine's history may belong to a losing branch.
        if self.diverged {
            return self.floor;
        }
        // A snapshot cannot be undone. Near the tip, an ordinary fork could leave it on the losing
        // branch.
        let deep = self.tree.tip_height().saturating_sub(self.options.settled_after);
        mutant!(self, SettlesEarly => let deep = u64::MAX);
        deep.min(self.delivered_height()).max(self.floor)
    }

    /// Raises the floor as soon as a snapshot is begun, so that its block stays on the best chain.
    pub(super) fn on_freezing(&mut self, at: Index) {
        // The floor was raised by an earlier attempt at this snapshot. Do not measure the depth
        // again: a shorter chain with more work may have become the best since.
        if at.0 <= self.floor {
            return;
        }
        self.floor = at.0;
        let depth = self.tree.tip_height().saturating_sub(at.0);
        let least = self.counts.least_settled.unwrap_or(u64::MAX);
        self.counts.least_settled = Some(least.min(depth));
    }

    /// Drops what a saved snapshot has made unnecessary.
    pub(super) fn on_snapshot(&mut self, at: Index) {
        self.floor = self.floor.max(at.0);
        self.tree.reroot(at.0, &self.options);
        while self.delivered_from < at.0 && !self.delivered.is_empty() {
            self.delivered.pop_front();
            self.delivered_from += 1;
        }
        let root = self.tree.root.height;
        self.orphans.retain(|orphan| orphan.height > root);
        self.durable_to = self.durable_to.max(root);
    }
}
