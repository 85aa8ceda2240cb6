//! Clients that wait for a command's outcome, a read barrier, or the coordinator's response.
//!
//! All have the same timeout, so a queue in order of arrival is enough. A command that a protocol
//! refused, and so certainly did not commit, is proposed again while its client waits: an election
//! costs latency, not an error. A wait that is set aside for such a retry is *parked*. Commands and
//! barriers are parked only if `Settings::waits_for_leader` is set.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_core::{ReadId, Time, mutant};

use crate::mutants::Mutant;
use crate::numbered::NumberedSlots;
use crate::{Callers, Cause, Failure, MemberReply, MemberRequest, Settings};

/// Who waits for a command.
pub(crate) enum Writer<W> {
    Client(W),
    /// The membership change in progress.
    ChangeStep,
    /// The publication of this member's attributes.
    Publish,
    /// Lease renewals.
    Renewals,
}

/// Who waits for a read barrier.
pub(crate) enum Reader<W> {
    Client(W),
    /// A client whose leadership transfer has succeeded, whatever becomes of the barrier.
    Handover(W),
    /// A task of the node itself.
    Own(BarrierPurpose),
}

/// What the node itself has started a read barrier for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BarrierPurpose {
    /// The request with this number, which is sent after the barrier.
    Request(u64),
    /// A new leader checks that it has applied the log that it inherited, which ended at this
    /// index.
    Inheritance(u64),
    /// The lease renewals in the notice with this number are acknowledged after the barrier.
    Notice(u64),
    /// A command that not every release knows waits for the list of members. The number is its key
    /// in `GatedCommands`.
    Gate(u64),
    /// The first *mark*, a command whose random number identifies the history, with that number.
    FirstMark(u64),
    /// The publication of this member's attributes.
    Publish,
}

/// A request for the coordinator.
struct Request<R> {
    request: MemberRequest,
    requester: R,
    /// When it was last sent to another member, if it waits for that response.
    sent_at: Option<Time>,
    /// Whether a retry is scheduled.
    is_parked: bool,
    /// Whether the first attempt went without the read barrier, which a second attempt needs.
    lacks_barrier: bool,
}

/// The end of a wait of the node itself. Most arise while the replica is at work, so the node
/// handles them later in the flush. Each `u64` is the number of the command that has ended.
pub(crate) enum Completion {
    ChangeStep(u64, Result<(), Failure>),
    Publish(Result<(), Failure>),
    Renewals(u64, Result<(), Failure>),
    Barrier(BarrierPurpose, Result<(), Failure>),
}

/// A wait, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitId {
    Command(u64),
    Barrier(u64),
    Request(u64),
}

struct Command<W> {
    writer: Writer<W>,
    /// Kept for a retry; shares its memory with the proposal.
    payload: Bytes,
}

/// All waiting clients of a node.
///
/// Invariant: every open wait is in `deadlines`. It ends when it is removed from `commands`,
/// `barriers` or `requests`, so its client gets exactly one outcome.
pub(crate) struct Waiters<C: Callers> {
    timeout: Duration,
    waits_for_leader: bool,
    commands: NumberedSlots<Command<C::Writer>>,
    barriers: BTreeMap<u64, Vec<Reader<C::Waiter>>>,
    requests: BTreeMap<u64, Request<C::Requester>>,
    /// Requests sent to another member, by time; may include answered ones.
    sent: VecDeque<(Time, u64)>,
    /// Ordered by deadline; may include answered ones.
    deadlines: VecDeque<(Time, WaitId)>,
    /// What to retry once there is a coordinator.
    parked: Vec<WaitId>,
    completions: Vec<Completion>,
    last_barrier: u64,
    last_request: u64,
}

impl<C: Callers> Waiters<C> {
    /// Creates an empty set. Requests get numbers above `last_request`, which should differ between
    /// runs, so that a late response matches no new request.
    pub(crate) fn new(settings: &Settings, last_request: u64) -> Self {
        Waiters {
            timeout: settings.request_timeout,
            waits_for_leader: settings.waits_for_leader,
            commands: NumberedSlots::new(),
            barriers: BTreeMap::new(),
            requests: BTreeMap::new(),
            sent: VecDeque::new(),
            deadlines: VecDeque::new(),
            parked: Vec::new(),
            completions: Vec::new(),
            last_barrier: 0,
            last_request,
        }
    }

    /// Adds a wait for the command with this number; numbers ascend.
    pub(crate) fn add_command(
        &mut self,
        now: Time,
        number: u64,
        payload: Bytes,
        writer: Writer<C::Writer>,
    ) {
        self.deadlines.push_back((now + self.timeout, WaitId::Command(number)));
        self.commands.push(number, Command { writer, payload });
    }

    /// Adds readers that share one barrier.
    pub(crate) fn add_barrier(&mut self, now: Time, readers: Vec<Reader<C::Waiter>>) -> ReadId {
        self.last_barrier += 1;
        self.deadlines.push_back((now + self.timeout, WaitId::Barrier(self.last_barrier)));
        self.barriers.insert(self.last_barrier, readers);
        ReadId(self.last_barrier)
    }

    /// Adds a request for the coordinator, and returns its number.
    pub(crate) fn add_request(
        &mut self,
        now: Time,
        request: MemberRequest,
        requester: C::Requester,
    ) -> u64 {
        self.last_request += 1;
        self.deadlines.push_back((now + self.timeout, WaitId::Request(self.last_request)));
        self.requests.insert(
            self.last_request,
            Request { request, requester, sent_at: None, is_parked: false, lacks_barrier: false },
        );
        self.last_request
    }

    /// Whether somebody waits for a command with the same number as this one, but with another
    /// payload. Then the number was used twice, because this member's machine was reverted or
    /// cloned, and the waiting client must not get the reply.
    pub(crate) fn awaits_other_command(&self, applied: &synod_core::Command) -> bool {
        let Some(waiting) = self.commands.get(applied.id.number) else { return false };
        // On the leader both share their memory, which saves comparing the bytes.
        let is_shared = std::ptr::eq::<[u8]>(&*waiting.payload, &*applied.payload);
        !is_shared && waiting.payload != applied.payload
    }

    /// Fails every wait for a command.
    pub(crate) fn fail_commands(&mut self, failure: &Failure, callers: &mut C) {
        while let Some(number) = self.commands.lowest() {
            self.end_command(number, Err(failure.clone()), callers);
        }
    }

    /// Passes a command's outcome to its writer. Does nothing if nobody waits for the command.
    pub(crate) fn end_command(
        &mut self,
        number: u64,
        outcome: Result<C::Reply, Failure>,
        callers: &mut C,
    ) {
        let Some(Command { writer, payload }) = self.commands.remove(number) else { return };
        match writer {
            Writer::Client(writer) => callers.written(writer, payload.len(), outcome),
            Writer::ChangeStep => {
                self.completions.push(Completion::ChangeStep(number, outcome.map(drop)))
            }
            Writer::Publish => self.completions.push(Completion::Publish(outcome.map(drop))),
            Writer::Renewals => {
                self.completions.push(Completion::Renewals(number, outcome.map(drop)))
            }
        }
    }

    /// Passes a read barrier's outcome to all readers that share it.
    pub(crate) fn end_barrier(
        &mut self,
        barrier: ReadId,
        outcome: &Result<(), Failure>,
        callers: &mut C,
    ) {
        for reader in self.barriers.remove(&barrier.0).into_iter().flatten() {
            match reader {
                Reader::Client(waiter) => callers.released(waiter, outcome.clone()),
                Reader::Handover(waiter) => callers.released(waiter, Ok(())),
                Reader::Own(purpose) => self.end_own_barrier(purpose, outcome.clone(), callers),
            }
        }
    }

    /// Queues the outcome of a read barrier for the node's own task.
    fn end_own_barrier(
        &mut self,
        purpose: BarrierPurpose,
        outcome: Result<(), Failure>,
        callers: &mut C,
    ) {
        match (purpose, outcome) {
            // Some protocols refuse barriers permanently, as asynchronous replication does after a
            // failover. The node's own tasks must continue there, and rely on the local state.
            (_, Ok(()) | Err(Failure::Unsupported(_))) => {
                self.completions.push(Completion::Barrier(purpose, Ok(())));
            }
            // The leader starts another barrier when it next needs one.
            (BarrierPurpose::Inheritance(_), Err(_)) => {}
            (BarrierPurpose::Request(number), Err(failure)) => {
                self.end_request(number, Err(failure), callers);
            }
            (_, Err(failure)) => self.completions.push(Completion::Barrier(purpose, Err(failure))),
        }
    }

    /// Records whether a request lacks its read barrier, and returns whether it did so before.
    pub(crate) fn set_lacks_barrier(&mut self, number: u64, lacks: bool) -> bool {
        let request = self.requests.get_mut(&number);
        request.is_some_and(|request| std::mem::replace(&mut request.lacks_barrier, lacks))
    }

    /// Passes the coordinator's response to the requester. Does nothing if the wait has ended.
    pub(crate) fn end_request(
        &mut self,
        number: u64,
        outcome: Result<MemberReply, Failure>,
        callers: &mut C,
    ) {
        let Some(request) = self.requests.remove(&number) else { return };
        callers.answered(request.requester, outcome);
    }

    /// The waits of the node itself that have ended.
    pub(crate) fn take_completions(&mut self) -> Vec<Completion> {
        std::mem::take(&mut self.completions)
    }

    pub(crate) fn has_completions(&self) -> bool {
        !self.completions.is_empty()
    }

    /// Schedules a retry for when there is a coordinator; false if this wait must fail instead.
    pub(crate) fn park(&mut self, who: WaitId) -> bool {
        let waits = match who {
            // The node's own commands rest on checks that have to be repeated.
            WaitId::Command(number) => {
                let is_clients = self
                    .commands
                    .get(number)
                    .is_some_and(|command| matches!(command.writer, Writer::Client(_)));
                self.waits_for_leader && is_clients
            }
            WaitId::Barrier(_) => self.waits_for_leader,
            WaitId::Request(number) => {
                let Some(request) = self.requests.get_mut(&number) else { return false };
                request.sent_at = None;
                mutant!(RefusalsMultiplyRetries => request.is_parked = false);
                // Each attempt may get several responses, which must not multiply the retries.
                if request.is_parked {
                    return true;
                }
                request.is_parked = true;
                true
            }
        };
        if waits {
            self.parked.push(who);
        }
        waits
    }

    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Takes everything that waits for a retry.
    pub(crate) fn unpark(&mut self) -> Vec<WaitId> {
        let parked = std::mem::take(&mut self.parked);
        for who in &parked {
            if let WaitId::Request(number) = who
                && let Some(request) = self.requests.get_mut(number)
            {
                request.is_parked = false;
            }
        }
        parked
    }

    /// The payload to propose again; `None` if its client no longer waits. The wait of a client
    /// that has disconnected ends here.
    pub(crate) fn payload(&mut self, number: u64, callers: &mut C) -> Option<Bytes> {
        let command = self.commands.get(number)?;
        if matches!(&command.writer, Writer::Client(writer) if callers.is_gone(writer)) {
            self.end_command(number, Err(Failure::Stopped), callers);
            return None;
        }
        Some(command.payload.clone())
    }

    /// The request with this number, if it still waits.
    pub(crate) fn request(&mut self, number: u64) -> Option<&mut MemberRequest> {
        self.requests.get_mut(&number).map(|waiting| &mut waiting.request)
    }

    /// A request was sent to another member.
    pub(crate) fn note_sent(&mut self, now: Time, number: u64) {
        if let Some(request) = self.requests.get_mut(&number) {
            request.sent_at = Some(now);
            self.sent.push_back((now, number));
        }
    }

    /// Schedules a retry of the requests that were sent no later than `before`, and have no
    /// response.
    pub(crate) fn park_sent(&mut self, before: Time) {
        while let Some((at, number)) = self.sent.front().copied() {
            let is_open =
                self.requests.get(&number).is_some_and(|request| request.sent_at == Some(at));
            if is_open && at > before {
                return;
            }
            self.sent.pop_front();
            if is_open {
                self.park(WaitId::Request(number));
            }
        }
    }

    /// When the oldest request in `sent` was sent. It may have been answered since `park_sent` ran.
    pub(crate) fn first_sent(&self) -> Option<Time> {
        self.sent.front().map(|(at, _)| *at)
    }

    /// Whether readers wait for this barrier.
    pub(crate) fn awaits(&self, barrier: u64) -> bool {
        self.barriers.contains_key(&barrier)
    }

    /// Whether no command or barrier is waited for.
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.barriers.is_empty()
    }

    /// Whether exactly one reader waits for a barrier, and nobody waits for a command. The host may
    /// then poll instead of sleeping, to answer sooner.
    pub(crate) fn is_one_read(&self) -> bool {
        self.commands.is_empty()
            && self.barriers.len() == 1
            && self.barriers.values().all(|readers| readers.len() == 1)
    }

    /// Fails the waits whose timeout has passed; `cause` gets the time at which each began.
    pub(crate) fn expire(&mut self, now: Time, callers: &mut C, cause: impl Fn(Time) -> Cause) {
        while let Some((deadline, who)) = self.deadlines.front().copied() {
            let is_open = match who {
                WaitId::Command(number) => self.commands.get(number).is_some(),
                WaitId::Barrier(number) => self.barriers.contains_key(&number),
                WaitId::Request(number) => self.requests.contains_key(&number),
            };
            if is_open && deadline > now {
                return;
            }
            self.deadlines.pop_front();
            if is_open {
                self.fail(who, Failure::TimedOut(cause(deadline - self.timeout)), callers);
            }
        }
    }

    /// When [`Waiters::expire`] must be called next.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadlines.front().map(|(deadline, _)| *deadline)
    }

    /// Forgets retries of waits that have timed out, which would pile up without a coordinator.
    pub(crate) fn prune_parked(&mut self) {
        self.parked.retain(|who| match who {
            WaitId::Command(number) => self.commands.get(*number).is_some(),
            WaitId::Barrier(number) => self.barriers.contains_key(number),
            WaitId::Request(number) => self.requests.contains_key(number),
        });
    }

    /// Fails all waits because the member is isolated. Only commands that wait for a retry are
    /// certainly not applied.
    pub(crate) fn fail_isolated(&mut self, callers: &mut C) {
        for who in self.unpark() {
            if let WaitId::Command(_) = who {
                self.fail(who, Failure::Isolated, callers);
            }
        }
        while let Some((_, who)) = self.deadlines.pop_front() {
            // A timeout tells the client that the outcome is unknown.
            let failure = if self.may_take_effect(who) {
                Failure::TimedOut(Cause::ConnectionLost)
            } else {
                Failure::NoLeader
            };
            self.fail(who, failure, callers);
        }
    }

    /// Whether a wait is for a command, or for a membership change that was sent at least once.
    fn may_take_effect(&self, who: WaitId) -> bool {
        match who {
            WaitId::Command(_) => true,
            WaitId::Barrier(_) => false,
            WaitId::Request(number) => {
                let request = self.requests.get(&number).map(|waiting| &waiting.request);
                matches!(request, Some(MemberRequest::Change(change)) if change.is_repeat)
            }
        }
    }

    /// Fails all waits because the member stops.
    pub(crate) fn stop(&mut self, callers: &mut C) {
        while let Some((_, who)) = self.deadlines.pop_front() {
            self.fail(who, Failure::Stopped, callers);
        }
        assert!(self.is_empty() && self.requests.is_empty(), "every client gets an outcome");
    }

    fn fail(&mut self, who: WaitId, failure: Failure, callers: &mut C) {
        match who {
            WaitId::Command(number) => self.end_command(number, Err(failure), callers),
            WaitId::Barrier(number) => self.end_barrier(ReadId(number), &Err(failure), callers),
            WaitId::Request(number) => self.end_request(number, Err(failure), callers),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of the clients that were answered, each with its failure.
    #[derive(Default)]
    struct Answers(Vec<(&'static str, Option<Failure>)>);

    impl Callers for Answers {
        type Reply = ();
        type Writer = &'static str;
        type Waiter = &'static str;
        type Requester = &'static str;

        fn written(&mut self, writer: &'static str, _: usize, outcome: Result<(), Failure>) {
            self.0.push((writer, outcome.err()));
        }

        fn released(&mut self, waiter: &'static str, outcome: Result<(), Failure>) {
            self.0.push((waiter, outcome.err()));
        }

        fn answered(&mut self, requester: &'static str, outcome: Result<MemberReply, Failure>) {
            self.0.push((requester, outcome.err()));
        }
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn waiters() -> (Waiters<Answers>, Answers) {
        let settings = Settings::timed(Duration::from_millis(100), Duration::from_secs(1));
        (Waiters::new(&settings, 0), Answers::default())
    }

    /// A request without a response is repeated, once for each time that it was sent; an answered
    /// one is not.
    #[test]
    fn requests_are_repeated() {
        let (mut waiters, mut answers) = waiters();
        for (second, name) in (0..).zip(["first", "second", "third"]) {
            let number = waiters.add_request(at(second), MemberRequest::Renew(1), name);
            waiters.note_sent(at(second), number);
        }
        waiters.end_request(1, Ok(MemberReply::NoLease), &mut answers);
        waiters.park_sent(at(1));
        assert_eq!(
            (waiters.unpark(), waiters.first_sent()),
            (vec![WaitId::Request(2)], Some(at(2)))
        );
        waiters.note_sent(at(3), 3);
        waiters.park_sent(at(9));
        // A late refusal adds no second retry.
        waiters.park(WaitId::Request(3));
        assert_eq!(waiters.unpark(), [WaitId::Request(3)]);
    }

    /// Clients time out in order, and answered ones do not.
    #[test]
    fn waiting_ends_in_time() {
        let (mut waiters, mut answers) = waiters();
        waiters.add_command(at(0), 1, Bytes::from_static(b"x"), Writer::Client("put"));
        let barrier = waiters.add_barrier(at(1), vec![Reader::Client("get")]);
        waiters.expire(at(6), &mut answers, |_| Cause::Plain);
        waiters.end_barrier(barrier, &Ok(()), &mut answers);
        waiters.expire(at(60), &mut answers, |since| {
            if since == at(0) { Cause::LeaderLost } else { Cause::Plain }
        });
        assert_eq!(answers.0, [("get", None), ("put", Some(Failure::TimedOut(Cause::LeaderLost)))]);
        assert!(waiters.is_empty() && waiters.deadline().is_none());
    }
}
