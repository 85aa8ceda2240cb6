//! Renewals without a sync: the leader notifies its peers, which keep the leases' bounds in memory.
//!
//! Invariant: a member's bounds cover every acknowledged renewal up to its last notice. One that
//! has missed a notice assumes that all leases were renewed just now, which is always safe, until
//! the leader has sent it their remaining times.
//!
//! A renewal is acknowledged when a quorum has noted it, and a read barrier has shown afterwards
//! that no successor was elected before. So a successor has all renewals if a quorum has no later
//! notice than itself. If it cannot find that out, every lease gets its full TTL.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::{Level, NodeId, Time};

use super::notice::{LeaseMessage, NoticeId};
use crate::changes::Origin;
use crate::mutants::Mutant;
use crate::waiters::Reader;
use crate::{Application, Envelope, Failure, Host, Node};

/// Leases whose remaining times a leader sends to a peer; at that peer, further ones count as just
/// renewed.
const TIMES_SENT_MAX: usize = 100_000;

/// This member's place in the stream of notices, and what it waits for as leader.
#[derive(Default)]
pub(super) struct Sharing {
    last: Option<NoticeId>,
    /// The same, but never forgotten: a delayed notice must not give this member an earlier place
    /// than it had.
    highest: Option<NoticeId>,
    /// After a missed notice, when to ask for the remaining times.
    ask_at: Option<Time>,
    /// Counts this run's notices.
    number: u64,
    /// When the next notice is due, with or without renewals.
    notify_at: Time,
    /// The last notice that each peer has noted.
    noted: BTreeMap<NodeId, NoticeId>,
    /// Renewals that wait for a quorum, with the time of their notice.
    unnoted: BTreeMap<NoticeId, (Time, Vec<(Origin, i64)>)>,
    /// Renewals that wait for their read barrier, by the number of their notice; with its term.
    unconfirmed: BTreeMap<u64, (u64, Vec<(Origin, i64)>)>,
    survey: Option<Survey>,
}

/// A new leader's question whether it has missed a renewal.
struct Survey {
    term: u64,
    until: Time,
    /// The peers that have no later notice.
    covered: BTreeSet<NodeId>,
}

impl Sharing {
    pub(super) fn is_surveying(&self) -> bool {
        self.survey.is_some()
    }

    pub(super) fn has_unnoted(&self) -> bool {
        !self.unnoted.is_empty()
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Whether a leader of this cluster may share renewals. Under PBFT a read barrier needs the log
    /// anyway.
    fn knows_notices(&self) -> bool {
        self.replica.properties().peers_are_honest
            && self.settings.level >= Level::RENEWALS
            && !self.replica.protocol().may_lose_decisions()
    }

    /// A successor of an older release would rely on the log.
    pub(super) fn shares_renewals(&self) -> bool {
        self.knows_notices() && self.roster.member_below(Level::RENEWALS).is_none()
    }

    fn post_to_members(&mut self, message: &LeaseMessage) {
        let me = self.id();
        let knows = |id: &NodeId| *id != me && self.roster.level_of(*id) >= Some(Level::RENEWALS);
        for id in self.roster.latest().all().filter(knows) {
            self.outside.host.post(id, Envelope::Lease(Box::new(message.clone())));
        }
    }

    /// Quorums of different configurations need not overlap.
    pub(crate) fn forget_notices(&mut self, now: Time) {
        (self.leasing.sharing.last, self.leasing.sharing.notify_at) = (None, now);
        if self.leasing.sharing.is_surveying() {
            self.give_full_ttls(now);
        }
    }

    /// This member has just become the leader, after the one of `last_term`.
    pub(super) fn begin_survey(&mut self, now: Time, last_term: u64) {
        if !self.knows_notices() || Mutant::TrustsOwnRenewals.is_on() {
            return;
        }
        if self.leasing.sharing.last.is_none_or(|last| last.term != last_term)
            || self.is_quorum(|_| false)
        {
            return self.give_full_ttls(now);
        }
        let (term, until) = (self.seen.status.term, now + self.settings.election_timeout / 2);
        self.leasing.sharing.survey = Some(Survey { term, until, covered: BTreeSet::new() });
        self.post_to_members(&LeaseMessage::Ask(term));
    }

    fn give_full_ttls(&mut self, now: Time) {
        (self.leasing.sharing.survey, self.leasing.sharing.last) = (None, None);
        let extension = self.settings.election_timeout;
        self.with_leases(|leases| {
            leases.assume_renewed(now);
            if leases.is_leading() {
                leases.promote(now, extension);
            }
        });
    }

    pub(super) fn notify(&mut self, now: Time, renewals: Vec<(Origin, i64)>) {
        assert!(
            self.leads() && !self.leasing.sharing.is_surveying(),
            "only a leader with all renewals notifies"
        );
        self.with_leases(|leases| {
            renewals.iter().for_each(|(_, lease)| leases.note_renewed(*lease, now))
        });
        let leader = self.id();
        let sharing = &mut self.leasing.sharing;
        sharing.number += 1;
        let id = NoticeId { term: self.seen.status.term, leader, number: sharing.number };
        let leases = renewals.iter().map(|(_, lease)| lease.cast_unsigned()).collect();
        let previous = sharing.last.replace(id);
        sharing.highest = sharing.highest.max(Some(id));
        if !renewals.is_empty() {
            sharing.unnoted.insert(id, (now, renewals));
        }
        // An empty notice makes up for a lost one, and gives a peer that has restarted its place.
        let pause = if sharing.unnoted.is_empty() {
            self.settings.election_timeout
        } else {
            self.settings.heartbeat
        };
        sharing.notify_at = now + pause;
        self.post_to_members(&LeaseMessage::Notice { id, previous, leases });
    }

    pub(crate) fn on_lease_message(&mut self, now: Time, from: NodeId, message: LeaseMessage) {
        let last = self.leasing.sharing.last;
        let answer = match message {
            _ if !self.knows_notices() => return,
            // A leader's timers would not follow.
            LeaseMessage::Notice { .. } if self.leads() => return,
            LeaseMessage::Notice { id, previous, leases: renewed } => {
                if self.leasing.sharing.highest >= Some(id) {
                    return;
                }
                let is_next = last.is_some() && previous == last;
                if !is_next {
                    self.leasing.sharing.ask_at.get_or_insert(now);
                }
                self.ask_for_times(now, from);
                self.with_leases(|leases| match is_next {
                    true => renewed
                        .iter()
                        .for_each(|lease| leases.note_renewed(lease.cast_signed(), now)),
                    false => leases.assume_renewed(now),
                });
                (self.leasing.sharing.last, self.leasing.sharing.highest) = (Some(id), Some(id));
                LeaseMessage::Noted(id)
            }
            LeaseMessage::Missed if !self.leads() || self.leasing.sharing.is_surveying() => return,
            LeaseMessage::Missed => {
                let times = self
                    .with_leases(|leases| leases.times_left(now, TIMES_SENT_MAX))
                    .unwrap_or_default();
                let leases = times
                    .iter()
                    .map(|(id, left)| (id.cast_unsigned(), left.as_millis() as u64 + 1))
                    .collect();
                LeaseMessage::TimesLeft { last, applied: self.replica.applied().0, leases }
            }
            LeaseMessage::TimesLeft { last: theirs, applied, leases: times } => {
                // A later notice or command may have renewed one.
                if last.is_some() && last == theirs && self.replica.applied().0 <= applied {
                    self.leasing.sharing.ask_at = None;
                    let ends = times.into_iter().map(|(id, millis)| {
                        (id.cast_signed(), now + Duration::from_millis(millis))
                    });
                    self.with_leases(|leases| ends.for_each(|(id, end)| leases.note_end(id, end)));
                }
                return;
            }
            LeaseMessage::Ask(term) => LeaseMessage::Last { term, last },
            LeaseMessage::Noted(id) => {
                let known = self.leasing.sharing.noted.entry(from).or_insert(id);
                return *known = id.max(*known);
            }
            LeaseMessage::Last { term, last: theirs } => {
                return self.on_last_notice(now, from, term, theirs);
            }
        };
        self.outside.host.post(from, Envelope::Lease(Box::new(answer)));
    }

    fn ask_for_times(&mut self, now: Time, leader: NodeId) {
        if self.is_open() && self.leasing.sharing.ask_at.is_some_and(|at| at <= now) {
            self.leasing.sharing.ask_at = Some(now + self.settings.election_timeout);
            self.outside.host.post(leader, Envelope::Lease(Box::new(LeaseMessage::Missed)));
        }
    }

    fn on_last_notice(&mut self, now: Time, from: NodeId, term: u64, theirs: Option<NoticeId>) {
        let Some(mut survey) = self.leasing.sharing.survey.take_if(|survey| survey.term == term)
        else {
            return;
        };
        // A peer that has restarted may have had its last notice from a deposed leader.
        let both = theirs.zip(self.leasing.sharing.last);
        if !both.is_some_and(|(theirs, own)| {
            theirs <= own && (theirs.term, theirs.leader) == (own.term, own.leader)
        }) {
            return self.give_full_ttls(now);
        }
        survey.covered.insert(from);
        if !self.is_quorum(|id| survey.covered.contains(&id)) {
            self.leasing.sharing.survey = Some(survey);
        }
    }

    /// The part of a flush: ends what is overdue, and starts the read barriers of renewals that a
    /// quorum has noted.
    pub(super) fn settle_notices(&mut self, now: Time) {
        if self.notice_deadline().is_some_and(|due| due <= now) {
            match self.leasing.sharing.is_surveying() {
                true => self.give_full_ttls(now),
                false => self.notify(now, Vec::new()),
            }
        }
        while let Some((&id, &(sent, _))) = self.leasing.sharing.unnoted.first_key_value() {
            let is_noted =
                self.is_quorum(|peer| self.leasing.sharing.noted.get(&peer) >= Some(&id));
            if !is_noted && self.leads() && now.since(sent) < self.settings.request_timeout {
                return;
            }
            let (_, renewals) = self.leasing.sharing.unnoted.remove(&id).expect("it is the first");
            if is_noted {
                self.leasing.sharing.unconfirmed.insert(id.number, (id.term, renewals));
                self.readers.push(Reader::Notice(id.number));
            } else {
                self.answer_renewals(now, id.term, renewals, Err(Failure::LeaderChanged));
            }
        }
    }

    pub(crate) fn on_notice_barrier(
        &mut self,
        now: Time,
        number: u64,
        outcome: Result<(), Failure>,
    ) {
        if let Some((term, renewals)) = self.leasing.sharing.unconfirmed.remove(&number) {
            // After an asynchronous failover there are no barriers, and the leader's word must do.
            let is_unsupported = matches!(outcome, Err(Failure::Unsupported(_)));
            self.answer_renewals(
                now,
                term,
                renewals,
                if is_unsupported { Ok(()) } else { outcome },
            );
        }
    }

    pub(crate) fn notice_deadline(&mut self) -> Option<Time> {
        if let Some(survey) = &self.leasing.sharing.survey {
            return Some(survey.until);
        }
        (self.lease_deadline().is_some() && self.knows_notices())
            .then_some(self.leasing.sharing.notify_at)
    }
}
