//! The effects of the replica: those for disk and network go to the host, and the others to the
//! waiting clients.

use synod_core::{Command, CommandId, Index, Machine, Members, ReadId, Refusal, mutant};
use synod_replica::{Io, World};

use crate::command_numbers::CommandNumbers;
use crate::mutants::Mutant;
use crate::waiters::{WaitId, Waiters};
use crate::{Callers, Failure, Host, Report};

/// The environment of a node's replica. The replica cannot call the node during a flush, so it
/// leaves its findings in the flags here.
pub(super) struct Outside<H: Callers> {
    pub(super) host: H,
    pub(super) waiters: Waiters<H>,
    pub(super) numbers: CommandNumbers,
    /// Whether the log has a command of this run that the process does not remember.
    pub(super) has_forgotten_command: bool,
    /// Whether the status must be read again, because the configuration may have changed.
    pub(super) needs_status: bool,
    /// Why the protocol refused the last membership change or leadership transfer.
    pub(super) declined: Option<Refusal>,
    /// Whether the log has proven a command lost, so that it can be proposed again at once.
    pub(super) is_retry_due: bool,
}

impl<H: Callers> Outside<H> {
    pub(super) fn new(host: H, waiters: Waiters<H>, numbers: CommandNumbers) -> Outside<H> {
        Outside {
            host,
            waiters,
            numbers,
            has_forgotten_command: false,
            needs_status: false,
            declined: None,
            is_retry_due: false,
        }
    }

    /// Whether this process has proposed the command at a time that it does not remember, because
    /// its machine was reverted or cloned.
    fn is_forgotten(&self, command: &Command) -> bool {
        mutant!(RepliesByNumberAlone => return false);
        self.numbers.is_upcoming(command.id.number) || self.waiters.awaits_other_command(command)
    }

    /// Fails a command that the replica's full queue did not take.
    pub(super) fn refuse_at_once<M: Machine>(&mut self, id: CommandId, reason: Refusal)
    where
        H: Host<M>,
    {
        self.host.report(Report::Refused(id, &reason));
        self.waiters.end_command(id.number, Err(reason.into()), &mut self.host);
    }
}

/// Whether a request was refused only because no leader could take it, so that a retry may succeed.
fn lacks_leader(reason: &Refusal) -> bool {
    matches!(reason, Refusal::NoLeader | Refusal::NotLeader { .. } | Refusal::LeaderChanged)
}

impl<M: Machine, H: Host<M>> World<M> for Outside<H> {
    fn io(&mut self) -> &mut impl Io<M> {
        &mut self.host
    }

    fn reply(&mut self, command: &Command, reply: M::Reply) {
        if !self.is_forgotten(command) {
            self.waiters.end_command(command.id.number, Ok(reply), &mut self.host);
            return;
        }
        // More forgotten commands may follow, and one may have the same number and payload as a
        // waiting client's. So no waiting client can be told an outcome, and later clients need
        // other numbers.
        self.waiters.fail_commands(&Failure::LeaderChanged, &mut self.host);
        self.numbers.skip_forgotten();
        self.has_forgotten_command = true;
    }

    fn refuse(&mut self, id: CommandId, reason: Refusal) {
        self.host.report(Report::Refused(id, &reason));
        // The command was certainly not committed, so a retry cannot duplicate it. A busy replica
        // waits for a snapshot or for its disk, which takes a moment.
        let is_temporary = lacks_leader(&reason) || reason == Refusal::Busy;
        self.is_retry_due |= reason == Refusal::LeaderChanged;
        let is_parked =
            if is_temporary { self.waiters.park(WaitId::Command(id.number)) } else { false };
        if !is_parked {
            self.waiters.end_command(id.number, Err(reason.into()), &mut self.host);
        }
    }

    fn unknown(&mut self, id: CommandId) {
        self.waiters.end_command(id.number, Err(Failure::LeaderChanged), &mut self.host);
    }

    fn readable(&mut self, read: ReadId) {
        self.waiters.end_barrier(read, &Ok(()), &mut self.host);
    }

    fn unreadable(&mut self, read: ReadId, reason: Refusal) {
        let is_parked =
            if lacks_leader(&reason) { self.waiters.park(WaitId::Barrier(read.0)) } else { false };
        if !is_parked {
            self.waiters.end_barrier(read, &Err(reason.into()), &mut self.host);
        }
    }

    fn declined(&mut self, reason: Refusal) {
        self.host.report(Report::Declined(&reason));
        self.declined = Some(reason);
    }

    fn members(&mut self, at: Index, members: &Members) {
        self.host.report(Report::Configured(at, members));
        self.needs_status = true;
    }
}
