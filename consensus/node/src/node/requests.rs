//! Requests for the coordinator, and the retries of all commands, read barriers and requests that
//! wait for a coordinator.
//!
//! Requests are idempotent: one without a response is sent again, at once if the coordinator
//! changes.

use synod_core::{Command, CommandId, Coordinator, NodeId, ReadId, Time};

use super::Node;
use crate::effects::Origin;
use crate::waiters::{BarrierPurpose, Reader, WaitId};
use crate::{Application, Decline, Envelope, Host, MemberReply, MemberRequest, manages_members};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Sends a client's request to the coordinator, which may be this member.
    pub fn request(&mut self, now: Time, request: MemberRequest, requester: H::Requester) {
        if let MemberRequest::Change(change) = &request
            && let Err(why) = self.check_early(now, change)
        {
            self.outside.host.answered(requester, Ok(MemberReply::Declined(why)));
            return;
        }
        match request {
            MemberRequest::Join(_) | MemberRequest::Scale(_) => {
                let reply = self.join_or_scale(now, request);
                self.outside.host.answered(requester, Ok(reply));
            }
            MemberRequest::Renew(lease) => {
                let number = self.outside.waiters.add_request(now, request, requester);
                if self.renew_as_leader(now, Origin::Here(number), lease) {
                    self.outside.waiters.set_lacks_barrier(number, true);
                } else {
                    self.route_after_barrier(number);
                }
            }
            MemberRequest::TimeLeft(_) => {
                let number = self.outside.waiters.add_request(now, request, requester);
                self.route_after_barrier(number);
            }
            MemberRequest::Change(_) => {
                let number = self.outside.waiters.add_request(now, request, requester);
                self.route(now, number);
            }
        }
    }

    /// Answers a request for the [succession](crate::succession), which is never forwarded.
    fn join_or_scale(&mut self, now: Time, request: MemberRequest) -> MemberReply {
        if !manages_members(self.protocol) {
            return MemberReply::Declined(Decline::Unsupported);
        }
        let leads = self.leads() && !self.parts.liveness.is_isolated();
        let outcome = match request {
            MemberRequest::Join(applicant) if leads => self.drive(now, |parts, view, out| {
                parts.succession.on_application(view, &parts.liveness, applicant, out)
            }),
            MemberRequest::Scale(wanted) if leads => {
                self.drive(now, |parts, view, out| parts.succession.on_scale(view, &wanted, out))
            }
            _ => return MemberReply::NotLeader,
        };
        outcome.map_or_else(MemberReply::Declined, |()| MemberReply::Changed)
    }

    /// Without a read barrier, a request about a lease could go to a leader that was deposed without
    /// knowing it. That leader may lack the lease, or its successor may let the lease expire.
    fn route_after_barrier(&mut self, number: u64) {
        self.readers.push(Reader::Own(BarrierPurpose::Request(number)));
    }

    /// Sends the request with this number to the member that handles it.
    pub(super) fn route(&mut self, now: Time, number: u64) {
        let Some(request) = self.outside.waiters.request(number).cloned() else { return };
        let Some(handler) = self.status().coordinator else {
            self.outside.waiters.park(WaitId::Request(number));
            return;
        };
        // This attempt may take effect, and a later attempt must not fail because of that.
        if let Some(MemberRequest::Change(change)) = self.outside.waiters.request(number) {
            change.is_repeat = true;
        }
        if handler == self.id() {
            self.handle(now, Origin::Here(number), request);
        } else {
            self.outside.waiters.note_sent(now, number);
            self.outside.host.post(handler, Envelope::Request(number, request));
        }
    }

    /// Processes a peer's request.
    pub(super) fn on_request(
        &mut self,
        now: Time,
        from: NodeId,
        number: u64,
        request: MemberRequest,
    ) {
        let origin = Origin::Peer(from, number);
        // Without a leader, members may disagree about the coordinator, and must not send a request
        // back and forth.
        let is_handler = self.protocol.coordinator != Coordinator::Leader || self.leads();
        if is_handler && self.roster.is_member(from) {
            self.handle(now, origin, request);
        } else {
            self.respond(origin, MemberReply::NotLeader);
        }
    }

    /// Carries out a request as the coordinator.
    fn handle(&mut self, now: Time, origin: Origin, request: MemberRequest) {
        match request {
            MemberRequest::Renew(lease) => self.renew_lease(now, origin, lease),
            MemberRequest::TimeLeft(lease) => self.report_time_left(now, origin, lease),
            MemberRequest::Change(change) => self.queue_change(now, change, origin),
            MemberRequest::Join(_) | MemberRequest::Scale(_) => {
                self.respond(origin, MemberReply::Declined(Decline::Unsupported));
            }
        }
    }

    /// Sends the coordinator's response to whoever has made the request.
    pub(super) fn respond(&mut self, origin: Origin, reply: MemberReply) {
        match origin {
            Origin::Here(number) => self.on_reply(number, reply),
            Origin::Leader => {}
            Origin::Peer(to, number) => self.outside.host.post(to, Envelope::Reply(number, reply)),
        }
    }

    /// Ends a request with the coordinator's response, or schedules a retry.
    pub(super) fn on_reply(&mut self, number: u64, reply: MemberReply) {
        let waiters = &mut self.outside.waiters;
        if waiters.request(number).is_none() {
            return;
        }
        if reply == MemberReply::NotLeader {
            waiters.park(WaitId::Request(number));
        } else {
            waiters.end_request(number, Ok(reply), &mut self.outside.host);
        }
    }

    /// Retries the *parked* waits, which were set aside until there is a coordinator, and the
    /// requests that have had no response for half an election timeout. An isolated member fails
    /// them instead.
    pub(super) fn retry(&mut self, now: Time) {
        if self.outside.is_retry_due {
            self.outside.is_retry_due = false;
            self.retry_at = now;
        }
        let waiters = &mut self.outside.waiters;
        if self.parts.liveness.is_isolated() {
            waiters.fail_isolated(&mut self.outside.host);
            return;
        }
        waiters.park_sent(now - self.settings.election_timeout / 2);
        if !waiters.has_parked() || now < self.retry_at {
            return;
        }
        if self.observation.status().coordinator.is_none() {
            // A new coordinator ends this pause at once.
            self.retry_at = now + self.settings.election_timeout;
            waiters.prune_parked();
            return;
        }
        self.retry_at = now + self.settings.retry_interval();
        for wait in waiters.unpark() {
            self.retry_one(now, wait);
        }
        self.is_flush_due = true;
    }

    fn retry_one(&mut self, now: Time, wait: WaitId) {
        match wait {
            WaitId::Command(number) => {
                let payload = self.outside.waiters.payload(number, &mut self.outside.host);
                if let Some(payload) = payload {
                    self.submit(Command { id: CommandId { origin: self.id(), number }, payload });
                }
            }
            WaitId::Barrier(number) => {
                if self.outside.waiters.awaits(number) {
                    self.replica.read(ReadId(number));
                }
            }
            WaitId::Request(number) => {
                if self.outside.waiters.set_lacks_barrier(number, false) {
                    self.route_after_barrier(number);
                } else {
                    self.route(now, number);
                }
            }
        }
    }

    /// When `retry` has work next; `None` if nothing is parked or in flight.
    pub(super) fn retry_deadline(&self) -> Option<Time> {
        let waiters = &self.outside.waiters;
        let late = waiters.first_sent().map(|sent| sent + self.settings.election_timeout / 2);
        let parked = waiters.has_parked().then_some(self.retry_at);
        late.into_iter().chain(parked).min()
    }
}
