//! Applies deliveries to the state machine, in order and a bounded amount in each flush.

use synod_core::{Audience, Batch, CommandId, Delivery, Index, Machine, Time, empty_batch, mutant};

use super::{Replica, work_in};
use crate::mutants::Mutant;
use crate::{Halt, World};

/// How many commands ahead are passed to [`Tuning::expect`](synod_core::Tuning::expect): few enough
/// that the prefetched memory is still cached when they are applied.
const EXPECTED: usize = 64;

impl<M: Machine> Replica<M> {
    /// Applies deliveries until the backlog is empty, one must wait, or the budget is spent. The
    /// budget keeps a long backlog from delaying heartbeats and votes.
    pub(super) fn apply_backlog<W: World<M>>(
        &mut self,
        now: Time,
        world: &mut W,
    ) -> Result<(), Halt> {
        // Without a total order, everything from the replica's own disk is applied in the first
        // flush, so that clients never see an older state again.
        let is_new = std::mem::take(&mut self.is_new);
        let mut budget = if is_new && !self.properties().has_one_order {
            usize::MAX
        } else {
            self.limits.applies_max
        };
        while budget > 0 {
            let is_ready = self.prefetch_next(now, world)?;
            if !is_ready {
                break;
            }
            let Some(delivery) = self.backlog.pop_front() else { break };
            match delivery {
                // After a repair, the protocol repeats deliveries that the machine has applied.
                Delivery::Batch { at, .. } | Delivery::Members { at, .. }
                    if at <= self.repeats_upto => {}
                Delivery::Batch { at, batch } => {
                    self.advance(at);
                    self.apply(at, &batch, world)?;
                    self.remember(at, &batch);
                    budget = budget.saturating_sub(work_in(&batch));
                }
                Delivery::Members { at, members } => {
                    self.advance(at);
                    self.remember(at, &empty_batch());
                    world.members(at, &members);
                }
                Delivery::Restore(snapshot) => {
                    let at = snapshot.at;
                    // The snapshot may lack deliveries that were applied here, if it is older than
                    // this state or if there is no total order. The following deliveries bring them
                    // back. Apply those at once, so that clients never see the state in between.
                    let may_go_back = at < self.applied || !self.properties().has_one_order;
                    if may_go_back {
                        budget = usize::MAX;
                    }
                    self.machine
                        .restore(&snapshot)
                        .map_err(|source| Halt::Restore { at, source })?;
                    self.applied = at;
                    self.is_behind = false;
                    if let Some(undo_log) = &mut self.undo_log {
                        undo_log.restart(at, self.machine.freeze(), self.id);
                        self.machine.taken_back();
                    }
                }
                Delivery::Special(special) => {
                    let Some(work) = self.apply_special(special, now, world)? else { break };
                    budget = budget.saturating_sub(work);
                }
            }
        }
        Ok(())
    }

    /// Keeps an applied batch and the resulting state, if the protocol may rewind.
    fn remember(&mut self, at: Index, batch: &Batch) {
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.push(at, batch.clone(), self.machine.freeze());
        }
    }

    /// Moves the applied position to `at`, which must be the next one.
    pub(super) fn advance(&mut self, at: Index) {
        assert_eq!(at, self.applied.next(), "deliveries come in order, without gaps");
        self.applied = at;
    }

    /// Applies the commands of a batch, and replies to the clients that wait at this replica.
    fn apply<W: World<M>>(&mut self, at: Index, batch: &Batch, world: &mut W) -> Result<(), Halt> {
        self.count(batch);
        for commands in batch.chunks(EXPECTED) {
            if let Some(tuning) = self.machine.tuning() {
                tuning.expect(commands);
            }
            for command in commands {
                let waits = self.claim_reply(command.id);
                let audience = if waits { Audience::Client } else { Audience::None };
                let reply = self.machine.apply(at, command, audience);
                self.check_known(at, &reply)?;
                if waits {
                    world.reply(command, reply);
                }
            }
        }
        // A new member may ask for the first entry before this replica has saved another snapshot.
        if self.machine.tuning().is_some_and(|tuning| tuning.obsolete_log() == Index(1)) {
            self.protocol.forget_log(Index(1));
        }
        Ok(())
    }

    /// Returns whether a client waits here for this command's reply. Call it once for each delivery
    /// of the command.
    fn claim_reply(&mut self, id: CommandId) -> bool {
        if id.origin != self.id {
            return false;
        }
        // A command that was undone and is delivered again must not be answered twice.
        match &mut self.undo_log {
            Some(undo_log) => !undo_log.was_answered(id),
            None => true,
        }
    }

    /// Counts a batch that is about to be applied, towards the next snapshot and as memory that
    /// waits for the disk. The protocol may drop the batch now, but an unsynced record still holds
    /// it.
    pub(super) fn count(&mut self, batch: &Batch) {
        let bytes = self.snapshots.growth.applied(batch);
        self.hold(bytes);
    }

    /// Halts the replica if the machine could not execute a command. Other replicas may have
    /// executed it, so skipping it would make the states diverge.
    pub(super) fn check_known(&self, at: Index, reply: &M::Reply) -> Result<(), Halt> {
        if M::is_unreadable(reply) {
            return Err(Halt::Unreadable { at });
        }
        if !M::is_unknown(reply) {
            return Ok(());
        }
        // Where peers may lie, or anybody may mine a block, one of them could stop all others with
        // a command that nobody knows. There it is refused like an invalid one.
        let anybody_may_propose = self.undo_log.is_some();
        if !self.properties().peers_are_honest || anybody_may_propose {
            return Ok(());
        }
        mutant!(SkipsUnknownCommands => return Ok(()));
        Err(Halt::UnknownCommand { at })
    }
}
