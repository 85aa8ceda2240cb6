//! Whether a membership change is allowed, by etcd's rules.
//!
//! With `--strict-reconfig-check`, a change must leave a quorum of members that have started
//! (`check`) and are connected (`keeps_quorum`). A member must have been connected for some time,
//! because a new connection may soon fail. For the promotion of a learner, a member counts as soon
//! as it is connected: a learner that caught up was connected long enough. In `keeps_quorum`, a new
//! learner counts like a new voter, which it is meant to become.

use std::time::Duration;

use synod_core::{Change, NodeId, Time};
use synod_replica::may_change;

use crate::roster::Roster;
use crate::{Decline, Edit, Guard, MemberChange, Quorum};

/// Members of a cluster.
pub const MEMBERS_MAX: usize = 31;

/// The result of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckOutcome {
    Allowed,
    /// An earlier attempt has made the change.
    Done,
}

/// Checks a change against the configuration in force and the store's table.
pub(crate) fn check(roster: &Roster, change: &MemberChange) -> Result<CheckOutcome, Decline> {
    let members = roster.in_force();
    let id = change.edit.member();
    let is_member = members.contains(id);
    let is_learner = members.learners.contains(&id);
    match &change.edit {
        // The ID of an addition is new, so an earlier attempt must have added the member.
        Edit::Add { .. } if is_member => return Ok(CheckOutcome::Done),
        Edit::Add { peer_urls, is_learner, .. } => {
            check_addition(roster, change, peer_urls, *is_learner)?
        }
        Edit::Remove(_) if !is_member && change.is_repeat => return Ok(CheckOutcome::Done),
        _ if !is_member => return Err(Decline::NoMember),
        Edit::Demote(_) if is_learner => return Ok(CheckOutcome::Done),
        Edit::Remove(_) | Edit::Demote(_) if change.guard == Guard::Quorum && !is_learner => {
            check_started(roster, id, members.voters.len() - 1)?;
        }
        Edit::Promote(_) if !is_learner && change.is_repeat => return Ok(CheckOutcome::Done),
        Edit::Promote(_) if !is_learner => return Err(Decline::NoLearner),
        // A learner that has never run has nothing of the log.
        Edit::Promote(_) if !roster.has_started(id) => return Err(Decline::NotReady),
        Edit::Update { peer_urls, .. } => check_free(roster, id, peer_urls)?,
        Edit::Remove(_) | Edit::Promote(_) | Edit::Demote(_) => {}
    }
    Ok(CheckOutcome::Allowed)
}

/// Checks the ID and the addresses of a new member, and that the cluster can take it.
fn check_addition(
    roster: &Roster,
    change: &MemberChange,
    peer_urls: &[String],
    is_learner: bool,
) -> Result<(), Decline> {
    let members = roster.in_force();
    let id = change.edit.member();
    // A repeated request must not bring back a member that was added and then removed.
    if roster.has_left(id) {
        return Err(Decline::NoMember);
    }
    check_free(roster, id, peer_urls)?;
    if members.all().count() >= MEMBERS_MAX {
        return Err(Decline::TooManyMembers);
    }
    if is_learner && roster.future_voters().count() >= change.learners_max {
        return Err(Decline::TooManyLearners);
    }
    // A new voter does not run yet, but counts at once. A cluster of one could never pass this
    // check, and waits for its second voter instead.
    if !is_learner && change.guard == Guard::Quorum && members.voters.len() > 1 {
        check_started(roster, id, members.voters.len() + 1)?;
    }
    Ok(())
}

/// Checks that the started voters, without `changed`, are a majority of `voters_after` voters.
fn check_started(roster: &Roster, changed: NodeId, voters_after: usize) -> Result<(), Decline> {
    let voters = &roster.in_force().voters;
    let started = voters.iter().filter(|id| **id != changed && roster.has_started(**id)).count();
    if started < Quorum::majority_size(voters_after) {
        Err(Decline::NotEnoughStarted)
    } else {
        Ok(())
    }
}

/// Checks that no member except `id` has one of these addresses.
fn check_free(roster: &Roster, id: NodeId, urls: &[String]) -> Result<(), Decline> {
    let mut others = roster.in_force().all().filter(|other| *other != id);
    let is_taken = others.any(|other| roster.addresses(other).iter().any(|url| urls.contains(url)));
    if is_taken { Err(Decline::UrlTaken) } else { Ok(()) }
}

/// Whether a quorum of connected members remains after the change. A remaining member that
/// `is_silent` does not count, even if its connection is open.
pub(crate) fn keeps_quorum(
    roster: &Roster,
    now: Time,
    change: Change,
    is_silent: impl Fn(NodeId) -> bool,
) -> bool {
    let members = roster.in_force();
    let (judged, steady_after) = match change {
        Change::AddVoter(node) if members.learners.contains(&node) => (change, Duration::ZERO),
        Change::AddLearner(node) => (Change::AddVoter(node), roster.steady_after()),
        _ => (change, roster.steady_after()),
    };
    // An impossible change is refused later with its own error.
    if members.enter_joint(&[change]).is_err() {
        return true;
    }
    may_change(members, &[judged], |node| match roster.connected_for(now, node) {
        None => false,
        // The member to be removed counts as soon as it is connected. Otherwise it would pass as
        // disconnected, and a disconnected member may always be removed.
        Some(_) if change == Change::Remove(node) => true,
        Some(since) => since >= steady_after && !is_silent(node),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use synod_core::Level;
    use synod_core::MemberAttributes;
    use synod_core::Members;

    use super::*;
    use crate::{KnownPeers, Settings};

    /// Voters 1 to 3, of which 3 has never started; learner 4; 5 was removed; the add of 6 timed
    /// out.
    fn roster() -> Roster {
        let founders = Members::of([1, 2, 3].map(NodeId));
        let settings = Settings::timed(Duration::ZERO, Duration::ZERO);
        let mut roster =
            Roster::new(NodeId(1), founders.clone(), KnownPeers::default(), &settings, true);
        let members = Members { learners: [NodeId(4)].into(), ..founders };
        roster.set_members(members.clone(), members);
        let stored = |id: u64| {
            let client_urls =
                if id.is_multiple_of(3) { Vec::new() } else { vec!["client".to_owned()] };
            (
                id,
                MemberAttributes {
                    peer_urls: vec![format!("url {id}")],
                    client_urls,
                    name: String::new(),
                },
            )
        };
        let mut table: BTreeMap<_, _> = (1..=6).map(stored).collect();
        table.insert(5, MemberAttributes::default());
        roster.set_table(table.into(), Level::UNANNOUNCED);
        roster
    }

    /// Each rule refuses what it should, and a repeated request that has taken effect succeeds.
    #[test]
    fn the_rules() {
        let urls = |id: u64| vec![format!("url {id}")];
        let add =
            |id, at, is_learner| Edit::Add { id: NodeId(id), peer_urls: urls(at), is_learner };
        let cases = [
            (add(7, 4, true), 2, false, Err(Decline::UrlTaken)),
            (add(7, 6, true), 2, false, Ok(CheckOutcome::Allowed)),
            (add(7, 7, true), 1, false, Err(Decline::TooManyLearners)),
            (add(7, 7, false), 1, false, Err(Decline::NotEnoughStarted)),
            (add(4, 4, true), 1, true, Ok(CheckOutcome::Done)),
            (add(5, 5, true), 2, true, Err(Decline::NoMember)),
            (Edit::Promote(NodeId(4)), 1, false, Ok(CheckOutcome::Allowed)),
            (Edit::Promote(NodeId(5)), 1, true, Err(Decline::NoMember)),
            (Edit::Promote(NodeId(2)), 1, false, Err(Decline::NoLearner)),
            (Edit::Promote(NodeId(2)), 1, true, Ok(CheckOutcome::Done)),
            (Edit::Demote(NodeId(2)), 1, false, Err(Decline::NotEnoughStarted)),
            (Edit::Demote(NodeId(3)), 1, false, Ok(CheckOutcome::Allowed)),
            (Edit::Demote(NodeId(4)), 1, false, Ok(CheckOutcome::Done)),
            (Edit::Demote(NodeId(5)), 1, true, Err(Decline::NoMember)),
            (Edit::Remove(NodeId(2)), 1, false, Err(Decline::NotEnoughStarted)),
            (Edit::Remove(NodeId(3)), 1, false, Ok(CheckOutcome::Allowed)),
            (Edit::Remove(NodeId(5)), 1, false, Err(Decline::NoMember)),
            (Edit::Remove(NodeId(5)), 1, true, Ok(CheckOutcome::Done)),
            (Edit::Update { id: NodeId(2), peer_urls: urls(1) }, 1, false, Err(Decline::UrlTaken)),
            (
                Edit::Update { id: NodeId(2), peer_urls: urls(2) },
                1,
                false,
                Ok(CheckOutcome::Allowed),
            ),
        ];
        for (edit, learners_max, is_repeat, expected) in cases {
            let change = MemberChange { edit, guard: Guard::Quorum, learners_max, is_repeat };
            assert_eq!(check(&roster(), &change), expected, "{change:?}");
        }
    }
}
