//! Scaling to a list of peer URLs: members outside it are removed, and only processes inside it may
//! join.
//!
//! The list is committed first, so that a removed member that is restarted cannot join again.
//! Members are removed only while a client repeats its request: one that an operator adds later
//! stays. So do read replicas, which the list need not name.

use std::collections::BTreeSet;

use synod_core::NodeId;

use super::{Succession, change_members};
use crate::effects::{Effect, Effects};
use crate::vacancy::{overlap, store_wanted};
use crate::view::View;
use crate::{Decline, Edit, Guard, MEMBERS_MAX, Quorum};

/// Whether the cluster was last scaled to a list with one of these URLs. A cluster that was never
/// scaled wants every address.
pub(super) fn is_wanted(view: &View, peer_urls: &[String]) -> bool {
    view.roster.wanted().is_none_or(|wanted| overlap(wanted, peer_urls))
}

/// Checks that a process may join at an address that no member has.
pub(super) fn check_newcomer(view: &View, peer_urls: &[String]) -> Result<(), Decline> {
    if !view.settings.scales || !is_wanted(view, peer_urls) {
        return Err(Decline::NoMember);
    }
    let roster = view.roster;
    // A vacancy at an address without a member will add a member, so it counts already.
    let promised = roster.vacancies().filter(|open| roster.member_at(&open.peer_urls).is_none());
    if roster.in_force().all().count() + promised.count() >= MEMBERS_MAX {
        return Err(Decline::TooManyMembers);
    }
    Ok(())
}

impl Succession {
    /// Takes one step towards the `wanted` peer URLs, and succeeds once no step is left; see
    /// [`MemberRequest::Scale`](crate::MemberRequest::Scale).
    pub(crate) fn on_scale(
        &mut self,
        view: &View,
        wanted: &[String],
        out: &mut Effects,
    ) -> Result<(), Decline> {
        if !view.settings.scales {
            return Err(Decline::Unsupported);
        }
        self.note_leadership(view);
        if !self.may_step(view) {
            return Err(Decline::Busy);
        }
        let roster = view.roster;
        let members = roster.in_force();
        let is_up = |id| roster.connected_for(view.now, id).is_some();
        let stays = |id| overlap(roster.addresses(id), wanted);

        // Nothing is removed unless the voters that stay can work alone.
        let kept: BTreeSet<NodeId> =
            members.all().filter(|id| members.is_voter(*id) && stays(*id)).collect();
        if kept.is_empty() {
            return Err(Decline::NotEnoughStarted);
        }
        if !Quorum::majority_among(&kept).is_met_by(is_up) {
            return Err(Decline::Unhealthy);
        }

        if roster.wanted() != Some(wanted) {
            self.commit(store_wanted(wanted), out);
            return Err(Decline::Busy);
        }
        // A vacancy outside the list would add a member there again.
        if let Some(unwanted) = roster.vacancies().find(|open| !overlap(&open.peer_urls, wanted)) {
            self.commit(unwanted.delete(), out);
            return Err(Decline::Busy);
        }
        // Learners and voters that are down go first, because no quorum needs them.
        let surplus = members.all().filter(|id| !stays(*id) && !roster.is_read_replica(*id));
        let Some(next) = surplus.min_by_key(|id| members.is_voter(*id) && is_up(*id)) else {
            return Ok(());
        };
        if next == view.me {
            // A voter that stays takes over, and removes this member at the next request.
            let mut fallbacks: Vec<NodeId> = kept.into_iter().filter(|id| is_up(*id)).collect();
            fallbacks.sort_by_key(|id| view.machine_keeps_up(*id));
            let to = fallbacks.pop().expect("a majority of the kept voters is up");
            out.push(Effect::HandOver { to, fallbacks });
        } else {
            change_members(Edit::Remove(next), Guard::Quorum, out);
        }
        Err(Decline::Busy)
    }
}
