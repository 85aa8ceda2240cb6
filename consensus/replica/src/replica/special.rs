//! Deliveries that only one protocol makes: asynchronous primary-backup and proof of work may undo
//! applied commands; causal broadcast has no total order; PBFT takes snapshots at the same
//! positions on every replica.

use synod_core::{
    Audience, Batch, Delivery, Index, Machine, Refusal, Special, Stamp, Stamped, Time,
};

use super::{Replica, refuse_read, work_in};
use crate::halt::Halt;
use crate::world::{Io, World};

impl<M: Machine> Replica<M> {
    /// Applies one delivery, and returns how much of `Limits::applies_max` it has used. Returns
    /// `None` if the delivery must wait, and was put back into the backlog.
    pub(super) fn apply_special<W: World<M>>(
        &mut self,
        special: Special,
        now: Time,
        world: &mut W,
    ) -> Result<Option<usize>, Halt> {
        let mut work = 0;
        match special {
            // The log has restarted; the machine follows with the restore.
            Special::Adopt(_) => self.is_behind = true,
            Special::Stamped { at, stamp, body } => {
                self.advance(at);
                if let Some(merging) = self.machine.merging() {
                    merging.stamped(&stamp);
                }
                match body {
                    Stamped::Batch(batch) => {
                        self.apply_stamped(at, stamp, &batch, world)?;
                        work = work_in(&batch);
                    }
                    Stamped::Members(members) => world.members(at, &members),
                }
            }
            Special::Merge { at, .. }
                if self.snapshots.writing.is_some() || self.is_arriving(at) =>
            {
                // Only one snapshot is written at a time: this delivery and all later ones wait.
                self.backlog.push_front(Delivery::Special(special));
                return Ok(None);
            }
            Special::Merge { at, snapshot } => {
                let failed = |source| Halt::Restore { at: snapshot.at, source };
                debug_assert!(
                    at > self.applied && at > snapshot.at,
                    "a merged state holds more than either"
                );
                let merging = self
                    .machine
                    .merging()
                    .ok_or_else(|| failed(std::io::ErrorKind::Unsupported.into()))?;
                let merged = merging.merge(&snapshot, at).map_err(failed)?;
                self.snapshots.writing = Some(at);
                world.io().save(at, merged);
            }
            Special::Replace(snapshot) => {
                let at = snapshot.at;
                self.machine.restore(&snapshot).map_err(|source| Halt::Restore { at, source })?;
                self.machine.taken_back();
                self.applied = at;
                // The barriers of waiting reads name positions in the history that was replaced.
                for read in self.reads.take_confirmed() {
                    refuse_read(&mut self.opener, now, read, Refusal::LeaderChanged, world);
                }
            }
            Special::Rewind { at } => self.rewind(at)?,
            Special::Freeze { at } => {
                debug_assert_eq!(
                    at, self.applied,
                    "a snapshot is taken right behind what was delivered"
                );
                self.requested_snapshot = Some((at, self.machine.freeze()));
                self.save_requested_snapshot(now, world);
            }
        }
        Ok(Some(work))
    }

    /// Undoes every delivery after `at`.
    fn rewind(&mut self, at: Index) -> Result<(), Halt> {
        let undo_log = self.undo_log.as_mut().expect("who rewinds says what is settled");
        let (from, view, again) = undo_log.rewind(at, self.id);
        self.machine.rewind(from, view).map_err(|source| Halt::Restore { at: from, source })?;
        self.machine.taken_back();
        // The view may be older than `at`. The commands in between were answered already, so they
        // are replayed without replies.
        let mut place = from;
        for batch in again {
            place = place.next();
            for command in batch.iter() {
                self.machine.apply(place, command, Audience::None);
            }
        }
        self.applied = at;
        Ok(())
    }

    /// Applies a batch of causal broadcast. A machine that can merge gets each command's stamp,
    /// with which it resolves concurrent writes.
    fn apply_stamped<W: World<M>>(
        &mut self,
        at: Index,
        stamp: Stamp,
        batch: &Batch,
        world: &mut W,
    ) -> Result<(), Halt> {
        self.count(batch);
        for (place, command) in batch.iter().enumerate() {
            let waits = command.id.origin == self.id;
            let audience = if waits { Audience::Client } else { Audience::None };
            let reply = match self.machine.merging() {
                Some(merging) => {
                    merging.apply_stamped(at, &stamp.of_command(place), command, audience)
                }
                None => self.machine.apply(at, command, audience),
            };
            self.check_known(at, &reply)?;
            if waits {
                world.reply(command, reply);
            }
        }
        Ok(())
    }
}
