//! Whether a membership change is allowed, by etcd's rules.
//!
//! With `--strict-reconfig-check`, a change must leave a quorum of members that have started and
//! are connected. A member must have been connected for some time, because a new connection may
//! soon fail. To promote a learner, all members only have to be connected now: a learner that
//! caught up was connected long enough. A new learner counts like a new voter, which it is meant to
//! become.

use std::time::Duration;

use synod_core::{Change, NodeId, Time};
use synod_replica::may_change;

use crate::roster::Roster;
use crate::{Decline, Edit, Guard, MemberChange};

/// Members of a cluster.
pub const MEMBERS_MAX: usize = 31;

/// The result of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allowed,
    /// An earlier attempt has made the change.
    Done,
}

/// Checks a change against the configuration in force and the store's table.
pub(crate) fn check(roster: &Roster, change: &MemberChange) -> Result<Verdict, Decline> {
    let members = roster.in_force();
    let id = change.edit.member();
    let is_guarded = change.guard == Guard::Quorum;
    let started =
        |but| members.voters.iter().filter(|id| **id != but && roster.has_started(**id)).count();
    let (voters, is_learner) = (members.voters.len(), members.learners.contains(&id));
    match &change.edit {
        Edit::Add { .. } if members.contains(id) => Ok(Verdict::Done),
        Edit::Add { .. } if roster.has_left(id) => Err(Decline::NoMember),
        Edit::Add { peer_urls, is_learner, .. } => {
            check_free(roster, id, peer_urls)?;
            if members.all().count() >= MEMBERS_MAX {
                Err(Decline::TooManyMembers)
            } else if *is_learner && members.learners.len() >= change.learners_max {
                Err(Decline::TooManyLearners)
            } else if !is_learner
                && is_guarded
                && voters > 1
                && started(id) < voters.div_ceil(2) + 1
            {
                // The new voter does not run yet, but counts at once. A cluster of one waits for it
                // instead.
                Err(Decline::NotEnoughStarted)
            } else {
                Ok(Verdict::Allowed)
            }
        }
        Edit::Remove(_) if !members.contains(id) && change.is_repeat => Ok(Verdict::Done),
        _ if !members.contains(id) => Err(Decline::NoMember),
        Edit::Remove(_) if is_guarded && !is_learner && started(id) < (voters - 1) / 2 + 1 => {
            Err(Decline::NotEnoughStarted)
        }
        Edit::Remove(_) => Ok(Verdict::Allowed),
        Edit::Promote(_) if !is_learner && change.is_repeat => Ok(Verdict::Done),
        Edit::Promote(_) if !is_learner => Err(Decline::NoLearner),
        // One that has never run has nothing of the log.
        Edit::Promote(_) if !roster.has_started(id) => Err(Decline::NotReady),
        Edit::Promote(_) => Ok(Verdict::Allowed),
        Edit::Update { peer_urls, .. } => {
            check_free(roster, id, peer_urls).map(|()| Verdict::Allowed)
        }
    }
}

/// Checks that no member except `id` has one of these addresses.
fn check_free(roster: &Roster, id: NodeId, urls: &[String]) -> Result<(), Decline> {
    let mut others = roster.in_force().all().filter(|other| *other != id);
    match others.any(|other| roster.addresses(other).iter().any(|url| urls.contains(url))) {
        true => Err(Decline::UrlTaken),
        false => Ok(()),
    }
}

/// Whether a quorum of connected members remains after the change. A member that `is_silent` never
/// counts, even if its connection is open.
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
    members.enter_joint(&[change]).is_err()
        || may_change(members, &[judged], |node| match roster.connected_for(now, node) {
            None => false,
            // The member to be removed counts as soon as it is connected: otherwise it could be
            // removed as a lost one.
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
            (add(7, 6, true), 2, false, Ok(Verdict::Allowed)),
            (add(7, 7, true), 1, false, Err(Decline::TooManyLearners)),
            (add(7, 7, false), 1, false, Err(Decline::NotEnoughStarted)),
            (add(4, 4, true), 1, true, Ok(Verdict::Done)),
            (add(5, 5, true), 2, true, Err(Decline::NoMember)),
            (Edit::Promote(NodeId(4)), 1, false, Ok(Verdict::Allowed)),
            (Edit::Promote(NodeId(5)), 1, true, Err(Decline::NoMember)),
            (Edit::Promote(NodeId(2)), 1, false, Err(Decline::NoLearner)),
            (Edit::Promote(NodeId(2)), 1, true, Ok(Verdict::Done)),
            (Edit::Remove(NodeId(2)), 1, false, Err(Decline::NotEnoughStarted)),
            (Edit::Remove(NodeId(3)), 1, false, Ok(Verdict::Allowed)),
            (Edit::Remove(NodeId(5)), 1, false, Err(Decline::NoMember)),
            (Edit::Remove(NodeId(5)), 1, true, Ok(Verdict::Done)),
            (Edit::Update { id: NodeId(2), peer_urls: urls(1) }, 1, false, Err(Decline::UrlTaken)),
            (Edit::Update { id: NodeId(2), peer_urls: urls(2) }, 1, false, Ok(Verdict::Allowed)),
        ];
        for (edit, learners_max, is_repeat, expected) in cases {
            let change = MemberChange { edit, guard: Guard::Quorum, learners_max, is_repeat };
            assert_eq!(check(&roster(), &change), expected, "{change:?}");
        }
    }
}
