//! The first use of a command that older releases do not know: it is proposed only if all members
//! know it. A member that got such a command from the log could not apply it.
//!
//! The members are those after a read barrier, because this member may not have heard of the newest
//! one. Once the state has such a command, the [roster](crate::roster) keeps older releases out.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_core::{Level, Managed as _, Time, mutant};

use super::Node;
use crate::mutants::Mutant;
use crate::waiters::{BarrierPurpose, Reader};
use crate::{Application, Callers, Failure, Host};

/// The payloads that wait for their barrier, each with its client.
pub(super) struct GatedCommands<W> {
    /// The keys only match a barrier to its command. They are not the numbers in command IDs.
    commands: BTreeMap<u64, (Bytes, W)>,
    last_number: u64,
}

impl<W> Default for GatedCommands<W> {
    fn default() -> Self {
        GatedCommands { commands: BTreeMap::new(), last_number: 0 }
    }
}

impl<W> GatedCommands<W> {
    /// Fails all waiting commands because the member stops.
    pub(super) fn stop(self, callers: &mut impl Callers<Writer = W>) {
        for (payload, writer) in self.commands.into_values() {
            callers.written(writer, payload.len(), Err(Failure::Stopped));
        }
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Holds a command back until a barrier has shown who the members are.
    pub(super) fn propose_when_known(&mut self, payload: Bytes, writer: H::Writer) {
        self.gated.last_number += 1;
        self.gated.commands.insert(self.gated.last_number, (payload, writer));
        self.readers.push(Reader::Own(BarrierPurpose::Gate(self.gated.last_number)));
    }

    /// Proposes or refuses the command that has waited for this barrier.
    pub(super) fn on_gate_barrier(&mut self, now: Time, number: u64, outcome: Result<(), Failure>) {
        let Some((payload, writer)) = self.gated.commands.remove(&number) else { return };
        let needed = M::State::level_needed(&payload);
        match outcome.and_then(|()| self.check_all_know(needed)) {
            Ok(()) => self.propose_now(now, payload, writer),
            Err(failure) => self.outside.host.written(writer, payload.len(), Err(failure)),
        }
    }

    /// Fails, naming the member, if any member may not know commands of this level.
    fn check_all_know(&self, needed: Level) -> Result<(), Failure> {
        mutant!(IgnoresOlderMembers => return Ok(()));
        // A *barred* member is one that this member has disconnected for its older release. It
        // counts too, because a lagging peer may not bar it yet, and may send it the command.
        match self.roster.member_below(needed).or_else(|| self.roster.barred_below(needed)) {
            Some(member) => Err(Failure::OlderMember(member)),
            None => Ok(()),
        }
    }
}
