//! The first use of a command that older releases do not know: it is proposed only if all members
//! know it.
//!
//! The members are those after a read barrier, because this member may not have heard of the newest
//! one. Once the state has such a command, the [roster](crate::roster) keeps older releases out.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_core::{Managed as _, Time};

use crate::mutants::Mutant;
use crate::waiters::Reader;
use crate::{Application, Callers, Failure, Host, Node};

/// The commands that wait for their barrier, by number.
pub(crate) struct GatedCommands<W> {
    commands: BTreeMap<u64, (Bytes, W)>,
    last_number: u64,
}

impl<W> Default for GatedCommands<W> {
    fn default() -> Self {
        GatedCommands { commands: BTreeMap::new(), last_number: 0 }
    }
}

impl<W> GatedCommands<W> {
    /// Fails all of them because the member stops.
    pub(crate) fn stop(self, callers: &mut impl Callers<Writer = W>) {
        for (payload, writer) in self.commands.into_values() {
            callers.written(writer, payload.len(), Err(Failure::Stopped));
        }
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    pub(crate) fn propose_when_known(&mut self, payload: Bytes, writer: H::Writer) {
        self.gated.last_number += 1;
        self.gated.commands.insert(self.gated.last_number, (payload, writer));
        self.readers.push(Reader::Gate(self.gated.last_number));
    }

    pub(crate) fn on_gate_barrier(&mut self, now: Time, number: u64, outcome: Result<(), Failure>) {
        let Some((payload, writer)) = self.gated.commands.remove(&number) else { return };
        let needed = M::State::level_needed(&payload);
        let older = self.roster.member_below(needed).or_else(|| self.roster.barred_below(needed));
        let failure = match (outcome, older.filter(|_| !Mutant::IgnoresOlderMembers.is_on())) {
            // Without barriers the local state must do.
            (Ok(()) | Err(Failure::Unsupported(_)), None) => {
                return self.propose_now(now, payload, writer);
            }
            (Ok(()) | Err(Failure::Unsupported(_)), Some(member)) => Failure::OlderMember(member),
            (Err(failure), _) => failure,
        };
        self.outside.host.written(writer, payload.len(), Err(failure));
    }
}
