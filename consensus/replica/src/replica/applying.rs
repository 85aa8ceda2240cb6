//! Applies deliveries to the state machine, in order and a bounded amount in each flush.

use synod_core::{Audience, Batch, Delivery, Index, Machine, Time, empty_batch};

use super::{Replica, work_in};
use crate::mutants::Mutant;
use crate::{Halt, World};

/// How many commands ahead are passed to [`Tuning::expect`](synod_core::Tuning::expect): few enough
/// that the prefetched memory is still cached when they are applied.
const EXPECTED: usize = 64;

impl<M: Machine> Replica<M> {
    pub(super) fn apply_backlog<W: World<M>>(
        &mut self,
        now: Time,
        world: &mut W,
    ) -> Result<(), Halt> {
        // Everything from the replica's own disk is applied in the first flush, so that clients
        // never see an older state again.
        let is_new = std::mem::take(&mut self.is_new);
        let mut budget = if is_new && !self.properties().has_one_order {
            usize::MAX
        } else {
            self.limits.applies_max
        };
        while budget > 0
            && self.prefetch_next(now, world)
            && let Some(delivery) = self.backlog.pop_front()
        {
            match delivery {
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
                    self.machine
                        .restore(&snapshot)
                        .map_err(|source| Halt::Restore { at, source })?;
                    self.applied = at;
                    self.is_behind = false;
                    if let Some(history) = &mut self.history {
                        history.restart(at, self.machine.freeze(), self.id);
                        self.machine.taken_back();
                    }
                    // Without a total order the snapshot may lack deliveries that were applied
                    // here. The following ones bring them back; apply all at once, so that clients
                    // never see the state in between.
                    budget = usize::MAX;
                }
                Delivery::Special(special) => {
                    let Some(work) = self.apply_special(special, now, world)? else { break };
                    budget = budget.saturating_sub(work);
                }
            }
        }
        Ok(())
    }

    fn remember(&mut self, at: Index, batch: &Batch) {
        if let Some(history) = &mut self.history {
            history.push(at, batch.clone(), self.machine.freeze());
        }
    }

    pub(super) fn advance(&mut self, at: Index) {
        assert_eq!(at, self.applied.next(), "deliveries come in order, without gaps");
        self.applied = at;
    }

    fn apply<W: World<M>>(&mut self, at: Index, batch: &Batch, world: &mut W) -> Result<(), Halt> {
        self.count(batch);
        for commands in batch.chunks(EXPECTED) {
            if let Some(tuning) = self.machine.tuning() {
                tuning.expect(commands);
            }
            for command in commands {
                let waits = command.id.origin == self.id
                    && !self
                        .history
                        .as_mut()
                        .is_some_and(|history| history.was_answered(command.id));
                let audience = if waits { Audience::Client } else { Audience::None };
                let reply = self.machine.apply(at, command, audience);
                self.check_known(at, &reply)?;
                if waits {
                    world.reply(command, reply);
                }
            }
        }
        Ok(())
    }

    /// Counts a batch that is about to be applied. The protocol may drop it now, while its record
    /// still holds it.
    pub(super) fn count(&mut self, batch: &Batch) {
        let bytes = self.snapshots.growth.applied(batch);
        self.hold(bytes);
    }

    /// Where peers may lie, or anybody may mine a block, one of them could stop all others with a
    /// command that nobody knows. There it is refused like an invalid one.
    pub(super) fn check_known(&self, at: Index, reply: &M::Reply) -> Result<(), Halt> {
        if M::is_unreadable(reply) {
            return Err(Halt::Unreadable { at });
        }
        match M::is_unknown(reply)
            && self.properties().peers_are_honest
            && self.history.is_none()
            && !Mutant::SkipsUnknownCommands.is_on()
        {
            true => Err(Halt::UnknownCommand { at }),
            false => Ok(()),
        }
    }
}
