//! Scaling to a list of peer URLs: members outside it are removed, and only processes inside it may
//! join.
//!
//! The list is committed first, so that a removed member that is restarted cannot join again.
//! Members are removed only while a client repeats its request: one that an operator adds later
//! stays.

use synod_core::{NodeId, Time};

use crate::vacancy::{overlap, store_wanted};
use crate::{Application, Decline, Edit, Guard, Host, MEMBERS_MAX, Node};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// A cluster that was never scaled wants every address.
    pub(crate) fn is_wanted(&self, peer_urls: &[String]) -> bool {
        self.roster.wanted().is_none_or(|wanted| overlap(wanted, peer_urls))
    }

    /// Whether a process may join at an address that no member has.
    pub(crate) fn check_newcomer(&self, peer_urls: &[String]) -> Result<(), Decline> {
        let unfilled =
            self.roster.vacancies().filter(|it| self.roster.member_at(&it.peer_urls).is_none());
        if !self.settings.scales || !self.is_wanted(peer_urls) {
            Err(Decline::NoMember)
        } else if self.roster.in_force().all().count() + unfilled.count() >= MEMBERS_MAX {
            Err(Decline::TooManyMembers)
        } else {
            Ok(())
        }
    }

    /// Takes one step, and succeeds once none is left; see
    /// [`MemberRequest::Scale`](crate::MemberRequest::Scale).
    pub(crate) fn on_scale(&mut self, now: Time, wanted: &[String]) -> Result<(), Decline> {
        if !self.settings.scales {
            return Err(Decline::Unsupported);
        }
        if !self.may_step() {
            return Err(Decline::Busy);
        }
        let members = self.roster.in_force();
        let is_up = |id: &NodeId| self.roster.connected_for(now, *id).is_some();
        let (mut kept, surplus): (Vec<NodeId>, Vec<NodeId>) =
            members.all().partition(|id| overlap(self.roster.addresses(*id), wanted));
        kept.retain(|id| members.is_voter(*id));
        let mut running: Vec<NodeId> = kept.iter().copied().filter(is_up).collect();
        if kept.is_empty() {
            return Err(Decline::NotEnoughStarted);
        }
        if running.len() * 2 <= kept.len() {
            return Err(Decline::Unhealthy);
        }
        // Those that no quorum needs go first.
        let next = surplus.iter().copied().min_by_key(|id| members.is_voter(*id) && is_up(id));
        let unwanted = self.roster.vacancies().find(|vacancy| !overlap(&vacancy.peer_urls, wanted));
        if self.roster.wanted() != Some(wanted) {
            self.commit_own(now, store_wanted(wanted));
        } else if let Some(vacancy) = unwanted {
            self.commit_own(now, vacancy.delete());
        } else if let Some(to) = running.pop().filter(|_| next == Some(self.id())) {
            self.begin_handover(now, to, running, None);
        } else if let Some(id) = next {
            self.change_own(now, Edit::Remove(id), Guard::Quorum);
        } else {
            return Ok(());
        }
        Err(Decline::Busy)
    }
}
