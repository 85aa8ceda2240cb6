//! Requests for the coordinator, and the retries of everything that waits for one.
//!
//! Requests are idempotent: one without a response is sent again, at once if the coordinator
//! changes.

use synod_core::Level;
use synod_core::{Command, CommandId, Coordinator, NodeId, ReadId, Time};

use crate::changes::Origin;
use crate::waiters::{Reader, WaitId};
use crate::{
    Application, Decline, Envelope, Host, MemberChange, MemberReply, MemberRequest, Node,
    manages_members,
};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Sends a client's request to the coordinator, which may be this member.
    pub fn request(&mut self, now: Time, request: MemberRequest, requester: H::Requester) {
        if let MemberRequest::Change(change) = &request
            && let Err(why) = self.check_early(now, change)
        {
            return self.outside.host.answered(requester, Ok(MemberReply::Declined(why)));
        }
        if matches!(request, MemberRequest::Join(_) | MemberRequest::Scale(_)) {
            let reply = self.answer_outsider(now, request);
            return self.outside.host.answered(requester, Ok(reply));
        }
        let is_about_a_lease =
            matches!(request, MemberRequest::Renew(_) | MemberRequest::TimeLeft(_));
        let number = self.outside.waiters.add_request(now, request, Some(requester));
        if is_about_a_lease {
            // A deposed leader could renew a lease that its successor lets expire. Any successor of
            // a leader that answers after this barrier gives the lease its full time.
            self.readers.push(Reader::Request(number));
        } else {
            self.route(now, number);
        }
    }

    fn answer_outsider(&mut self, now: Time, request: MemberRequest) -> MemberReply {
        let leads = self.leads() && !self.liveness.is_isolated;
        let outcome = match request {
            _ if !manages_members(self.replica.properties()) => Err(Decline::Unsupported),
            MemberRequest::Join(applicant) if leads => self.on_application(now, applicant),
            MemberRequest::Scale(wanted) if leads => self.on_scale(now, &wanted),
            _ => return MemberReply::NotLeader,
        };
        outcome.map_or_else(MemberReply::Declined, |()| MemberReply::Changed)
    }

    /// Sends the request with this number to the member that handles it.
    pub(crate) fn route(&mut self, now: Time, number: u64) {
        let Some(waiting) = self.outside.waiters.request(number) else { return };
        let request = waiting.request.clone();
        let handler = match request {
            MemberRequest::Change(_) => self.change_handler(),
            _ => self.seen.status.coordinator,
        };
        let Some(handler) = handler else {
            self.outside.waiters.park(WaitId::Request(number));
            return;
        };
        if let MemberRequest::Change(change) =
            &mut self.outside.waiters.request(number).expect("it waits").request
        {
            change.is_repeat = true;
        }
        if handler == self.id() {
            self.handle(now, Origin::Here(number), request);
        } else {
            self.outside.waiters.note_sent(now, number);
            self.outside.host.post(handler, Envelope::Request(number, request));
        }
    }

    /// The member that checks and orders membership changes: the coordinator, unless its release is
    /// too old for that.
    pub(crate) fn change_handler(&self) -> Option<NodeId> {
        let coordinator = self.seen.status.coordinator?;
        let is_older =
            coordinator != self.id() && self.roster.level_of(coordinator)? < Level::USERS;
        Some(if is_older { self.id() } else { coordinator })
    }

    pub(crate) fn on_request(
        &mut self,
        now: Time,
        from: NodeId,
        number: u64,
        request: MemberRequest,
    ) {
        let origin = Origin::Peer(from, number);
        // Without a leader, members may disagree about the coordinator, and must not send a request
        // back and forth.
        let is_handler =
            self.replica.properties().coordinator != Coordinator::Leader || self.leads();
        match is_handler && self.roster.is_member(from) {
            true => self.handle(now, origin, request),
            false => self.respond(origin, MemberReply::NotLeader),
        }
    }

    fn handle(&mut self, now: Time, origin: Origin, request: MemberRequest) {
        let reply = match request {
            MemberRequest::Renew(_) | MemberRequest::TimeLeft(_) if self.awaits_inheritance() => {
                MemberReply::NotLeader
            }
            // Another member may have applied the grant already. The request is repeated.
            MemberRequest::Renew(lease) | MemberRequest::TimeLeft(lease)
                if self.replica.awaits_read()
                    && matches!(self.lease_time(now, lease), MemberReply::NoLease) =>
            {
                MemberReply::NotLeader
            }
            MemberRequest::Renew(lease) => return self.renew_lease(now, origin, lease),
            MemberRequest::TimeLeft(lease) => self.lease_time(now, lease),
            MemberRequest::Change(change) => return self.queue_change(now, change, origin),
            MemberRequest::Join(_) | MemberRequest::Scale(_) => {
                MemberReply::Declined(Decline::Unsupported)
            }
            MemberRequest::Reconfigure(change, guard) => {
                let origin = match origin {
                    Origin::Peer(peer, number) => Origin::OlderPeer(peer, number),
                    // The older leader that this was meant for is gone.
                    Origin::Here(number) => return self.on_reply(number, MemberReply::NotLeader),
                    other => other,
                };
                return self.queue_change(now, MemberChange::published(change, guard), origin);
            }
        };
        self.respond(origin, reply);
    }

    pub(crate) fn respond(&mut self, origin: Origin, reply: MemberReply) {
        match origin {
            Origin::Here(number) => self.on_reply(number, reply),
            Origin::Leader => {}
            Origin::Peer(to, number) => self.outside.host.post(to, Envelope::Reply(number, reply)),
            Origin::OlderPeer(to, number) => {
                self.outside.host.post(to, Envelope::Reply(number, reply.for_older()))
            }
        }
    }

    pub(crate) fn on_reply(&mut self, number: u64, reply: MemberReply) {
        let waiters = &mut self.outside.waiters;
        let Some(waiting) = waiters.request(number) else { return };
        match (&waiting.request, reply) {
            // Its checks are repeated before it is sent again.
            (MemberRequest::Reconfigure(..), _) => {
                waiters.end_request(number, Ok(reply), &mut self.outside.host)
            }
            (_, MemberReply::NotLeader) => drop(waiters.park(WaitId::Request(number))),
            _ => waiters.end_request(number, Ok(reply), &mut self.outside.host),
        }
    }

    /// Tries again what waits for a coordinator, or has had no response for half an election
    /// timeout.
    pub(crate) fn retry(&mut self, now: Time) {
        if std::mem::take(&mut self.outside.is_retry_due) {
            self.retry_at = now;
        }
        let waiters = &mut self.outside.waiters;
        if self.liveness.is_isolated {
            return waiters.fail_isolated(&mut self.outside.host);
        }
        waiters.park_sent(now - self.settings.election_timeout / 2);
        if !waiters.has_parked() || now < self.retry_at {
            return;
        }
        self.retry_at = now + self.settings.retry_interval();
        if self.seen.status.coordinator.is_none() {
            self.retry_at = now + self.settings.election_timeout;
            return waiters.prune_parked();
        }
        for who in waiters.unpark() {
            match who {
                WaitId::Command(number) => {
                    if let Some(payload) =
                        self.outside.waiters.payload(number, &mut self.outside.host)
                    {
                        self.submit(Command {
                            id: CommandId { origin: self.id(), number },
                            payload,
                        });
                    }
                }
                WaitId::Barrier(number) if self.outside.waiters.awaits(number) => {
                    self.replica.read(ReadId(number))
                }
                WaitId::Barrier(_) => {}
                WaitId::Request(number) => self.route(now, number),
            }
        }
        self.is_flush_due = true;
    }

    pub(crate) fn retry_deadline(&self) -> Option<Time> {
        let waiters = &self.outside.waiters;
        let late = waiters.first_sent().map(|sent| sent + self.settings.election_timeout / 2);
        let parked = waiters.has_parked().then_some(self.retry_at);
        late.into_iter().chain(parked).min()
    }
}
