//! Clients that wait for a command's outcome, a fence, or a response from the leader.
//!
//! All have the same timeout, so a queue in order of arrival is enough. A command that a protocol refused, and so
//! certainly did not commit, is proposed again while its client waits: an election costs latency, not an error.
//! Requests to a leader are also repeated if it is lost or does not respond.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use synod_core::{ReadId, Time};
use synod_front::backend::Waiter;
use synod_front::call::admission::Admission;
use synod_front::outcome::{Cause, Failure, Outcome};

use super::ask::{MemberReply, MemberRequest};
use super::inbox::Answer;
use super::numbered::Numbered;

/// All waiting clients of this node.
pub(crate) struct Waiters {
    patience: Duration,
    admission: Arc<Admission>,
    commands: Numbered<Waiting>,
    reads: HashMap<u64, Vec<Answer<()>>, FixedState>,
    asks: HashMap<u64, (MemberRequest, Answer<MemberReply>), FixedState>,
    /// Requests sent to another member, with the time; may include answered ones.
    asked: VecDeque<(Time, u64)>,
    /// Ordered by deadline; may include answered ones.
    deadlines: VecDeque<(Time, Who)>,
    /// Commands, reads and requests to retry once there is a leader that accepts them.
    parked: Vec<Who>,
    next_read: u64,
    next_ask: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Who {
    Command(u64),
    Read(u64),
    MemberRequest(u64),
}

struct Waiting {
    waiter: Waiter,
    /// Kept for a retry; shares its memory with the proposal.
    payload: Bytes,
}

impl Waiters {
    pub(crate) fn new(patience: Duration, admission: Arc<Admission>) -> Waiters {
        Waiters {
            patience,
            admission,
            commands: Numbered::new(),
            reads: HashMap::default(),
            asks: HashMap::default(),
            asked: VecDeque::new(),
            deadlines: VecDeque::new(),
            parked: Vec::new(),
            next_read: 0,
            next_ask: 0,
        }
    }

    /// The timeout of all waiting clients.
    pub(crate) fn patience(&self) -> Duration {
        self.patience
    }

    /// Adds a client that waits for the command with this number; numbers ascend.
    pub(crate) fn command(&mut self, now: Time, number: u64, payload: Bytes, waiter: Waiter) {
        self.deadlines.push_back((now + self.patience, Who::Command(number)));
        self.commands.push(number, Waiting { waiter, payload });
    }

    /// Adds clients that wait for one fence.
    pub(crate) fn read(&mut self, now: Time, answers: Vec<Answer<()>>) -> ReadId {
        self.next_read += 1;
        self.deadlines.push_back((now + self.patience, Who::Read(self.next_read)));
        self.reads.insert(self.next_read, answers);
        ReadId(self.next_read)
    }

    /// Adds a client that waits for the leader's response.
    pub(crate) fn ask(&mut self, now: Time, ask: MemberRequest, answer: Answer<MemberReply>) -> u64 {
        self.next_ask += 1;
        self.deadlines.push_back((now + self.patience, Who::MemberRequest(self.next_ask)));
        self.asks.insert(self.next_ask, (ask, answer));
        self.next_ask
    }

    /// A request was sent to another member.
    pub(crate) fn asked(&mut self, now: Time, number: u64) {
        self.asked.push_back((now, number));
    }

    /// Schedules all open requests again, for a new leader.
    pub(crate) fn ask_again(&mut self) {
        let open = self.asked.drain(..).filter(|(_, number)| self.asks.contains_key(number));
        self.parked.extend(open.map(|(_, number)| Who::MemberRequest(number)));
    }

    /// Repeats requests without a response for `patience`: a message may have been lost. Membership changes are
    /// excluded, because they take longer.
    pub(crate) fn ask_late_again(&mut self, now: Time, patience: Duration) {
        while let Some((_, number)) = self.asked.pop_front_if(|(asked, _)| now.since(*asked) >= patience) {
            match self.asks.get(&number) {
                Some((MemberRequest::Change(..), _)) => self.asked.push_back((now, number)),
                Some(_) => self.parked.push(Who::MemberRequest(number)),
                None => {}
            }
        }
    }

    /// Delivers a command's outcome.
    pub(crate) fn reply(&mut self, number: u64, outcome: Outcome) {
        if let Some(waiting) = self.commands.remove(number) {
            self.admission.leave(waiting.payload.len());
            if outcome.is_err() {
                self.admission.failed.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }
            waiting.waiter.complete(outcome);
        }
    }

    /// Delivers a fence's outcome.
    pub(crate) fn fenced(&mut self, read: ReadId, outcome: &Result<(), Failure>) {
        for answer in self.reads.remove(&read.0).into_iter().flatten() {
            let _ = answer.send(outcome.clone());
        }
    }

    /// Delivers the leader's response.
    pub(crate) fn told(&mut self, number: u64, told: Result<MemberReply, Failure>) {
        if let Some((_, answer)) = self.asks.remove(&number) {
            let _ = answer.send(told);
        }
    }

    /// Schedules a retry for when there is a leader.
    pub(crate) fn park(&mut self, who: Who) {
        self.parked.push(who);
    }

    /// Whether anything waits for a leader.
    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Takes everything that waits for a leader, to be retried.
    pub(crate) fn unpark(&mut self) -> Vec<Who> {
        std::mem::take(&mut self.parked)
    }

    /// The command to propose again; `None` if its client has disconnected.
    pub(crate) fn payload(&mut self, number: u64) -> Option<Bytes> {
        if self.commands.get(number)?.waiter.is_gone() {
            self.reply(number, Err(Failure::Stopped));
            return None;
        }
        self.commands.get(number).map(|waiting| waiting.payload.clone())
    }

    /// The request to send again.
    pub(crate) fn question(&self, number: u64) -> Option<MemberRequest> {
        self.asks.get(&number).map(|(ask, _)| *ask)
    }

    /// Whether no command or fence is waited for.
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.reads.is_empty()
    }

    /// Whether the only waiting client waits for a fence.
    pub(crate) fn is_one_read(&self) -> bool {
        self.commands.is_empty()
            && self.reads.len() == 1
            && self.reads.values().all(|answers| answers.len() == 1)
    }

    /// Whether clients wait for this read.
    pub(crate) fn awaits(&self, read: u64) -> bool {
        self.reads.contains_key(&read)
    }

    /// Fails the clients whose timeout has passed; `cause` gets the time at which each began to wait.
    pub(crate) fn expire(&mut self, now: Time, cause: impl Fn(Time) -> Cause) {
        while let Some((deadline, who)) = self.deadlines.front().copied() {
            let open = match who {
                Who::Command(number) => self.commands.get(number).is_some(),
                Who::Read(number) => self.reads.contains_key(&number),
                Who::MemberRequest(number) => self.asks.contains_key(&number),
            };
            if open && deadline > now {
                return;
            }
            self.deadlines.pop_front();
            let failure = Failure::TimedOut(cause(deadline - self.patience));
            match who {
                _ if !open => {}
                Who::Command(number) => self.reply(number, Err(failure)),
                Who::Read(number) => self.fenced(ReadId(number), &Err(failure)),
                Who::MemberRequest(number) => self.told(number, Err(failure)),
            }
        }
    }

    /// When [`Waiters::expire`] must be called next.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.deadlines.front().map(|(deadline, _)| *deadline)
    }

    /// The number of waiting commands and reads.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.commands.numbers().count() + self.reads.len() + self.asks.len()
    }

    /// Fails all clients because the member stops.
    pub(crate) fn stop(&mut self) {
        for number in self.commands.numbers().collect::<Vec<_>>() {
            self.reply(number, Err(Failure::Stopped));
        }
        for (_, answers) in self.reads.drain() {
            for answer in answers {
                let _ = answer.send(Err(Failure::Stopped));
            }
        }
        for (_, (_, answer)) in self.asks.drain() {
            let _ = answer.send(Err(Failure::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_front::backend::Guard;
    use tokio::sync::oneshot;

    /// A request is repeated at once for a new leader, and otherwise after a while, except for membership changes;
    /// answered ones are not.
    #[test]
    fn requests_are_repeated() {
        let mut waiters = Waiters::new(Duration::from_secs(7), Arc::new(Admission::new(9)));
        let at = |seconds: u64| Time(seconds * 1_000_000_000);
        let change = MemberRequest::Change(synod_core::Change::Remove(synod_core::NodeId(3)), Guard::None);
        let answered: Vec<_> = [MemberRequest::Renew(1), MemberRequest::TimeLeft(2), change]
            .into_iter()
            .map(|ask| {
                let (answer, answered) = oneshot::channel();
                let number = waiters.ask(at(0), ask, answer);
                waiters.asked(at(0), number);
                answered
            })
            .collect();
        waiters.told(1, Ok(MemberReply::NoLease));
        waiters.ask_late_again(at(0), Duration::from_secs(1));
        assert!(!waiters.has_parked(), "it is early");
        waiters.ask_late_again(at(1), Duration::from_secs(1));
        assert_eq!(waiters.unpark(), [Who::MemberRequest(2)]);
        waiters.asked(at(1), 2);
        waiters.ask_again();
        assert_eq!(waiters.unpark(), [Who::MemberRequest(3), Who::MemberRequest(2)]);
        assert!(waiters.asked.is_empty() && answered.len() == 3);
    }

    /// Clients time out in order, and answered ones do not.
    #[test]
    fn waiting_ends_in_time() {
        let mut waiters = Waiters::new(Duration::from_secs(7), Arc::new(Admission::new(9)));
        let at = |seconds: u64| Time(seconds * 1_000_000_000);
        let (answer, mut answered) = oneshot::channel();
        waiters.admission.enter(1).expect("room");
        waiters.command(at(0), 1, Bytes::from_static(b"x"), Waiter::Future(answer));
        let (fence, mut fenced) = oneshot::channel();
        let read = waiters.read(at(1), vec![fence]);
        waiters.expire(at(6), |_| Cause::Plain);
        assert_eq!(waiters.len(), 2);
        waiters.fenced(read, &Ok(()));
        waiters.expire(at(60), |since| if since == at(0) { Cause::LeaderLost } else { Cause::Plain });
        assert_eq!(fenced.try_recv(), Ok(Ok(())));
        assert_eq!(answered.try_recv(), Ok(Err(Failure::TimedOut(Cause::LeaderLost))));
        assert_eq!((waiters.len(), waiters.deadlines.len(), waiters.admission.pending()), (0, 0, 0));
    }
}
