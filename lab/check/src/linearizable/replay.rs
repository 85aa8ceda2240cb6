//! Replays etcd's store in the order of the revisions, and compares every reply: the main step of
//! [`revisions`](super::revisions).
//!
//! A *group* is the answered operations with one revision in their replies. Before each group, the
//! replay fills the gaps with candidates. A member of the group is one too, if its reply does not
//! say whether it changed the store. A wrong candidate may show only many revisions later, when a
//! reply differs. So each *choice* of a candidate keeps a copy of the store, and the replay
//! backtracks to the latest choice that has another candidate. The history is violated only if no
//! choice has one.

use hashbrown::HashSet;

use super::gaps::{Candidate, Clues, attached_leases};
use super::ranking::{Binds, Ranked, Ranking, Role};
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::etcd::{self, ReplyBody, Request};
use crate::history::{Call, History, Reply};
use crate::model::store::{Mismatch, Names, Origin, Slot, Store};
use crate::verdict::{Evidence, Exhausted, Limit, Verdict, Witness};

/// One step may read all keys, so the deadline is checked more often than in a search.
const STEPS_BETWEEN_CLOCK_READS: u64 = 64;

/// What a replay requires of the watch streams.
pub(crate) struct Watching<'a> {
    /// The revision that the store must reach, because a stream has seen it.
    pub(crate) last_revision: i64,
    /// How a stream differs from the revision that the store has just created.
    pub(crate) mismatch: &'a dyn Fn(&Names, &Store) -> Option<String>,
}

/// The answered operations that are ranked at one revision. It is never empty, and an operation
/// that certainly created the revision is first.
type Group<'a> = &'a [Ranked];

/// A gap that is being filled, with everything that is needed to try another candidate.
struct Choice {
    /// The index of the group after the gap.
    group: usize,
    /// The store, the waiting operations and the length of the order before the gap.
    store: Store,
    waiting: Vec<u32>,
    order_len: usize,
    /// The remaining candidates. The most promising is last, and is tried next.
    untried: Vec<Candidate>,
}

/// A replay in progress.
pub(super) struct Replay<'a> {
    pub(super) history: &'a History,
    pub(super) ranking: &'a Ranking,
    /// The order of the keys' names, which the store needs for ranges.
    pub(super) names: Names,
    /// Whether the order must also respect real time, or only each process's own order.
    pub(super) binds: Binds,
    /// Finds the candidates for a gap.
    pub(super) clues: &'a Clues<'a>,
    watching: Option<&'a Watching<'a>>,
    groups: Vec<Group<'a>>,
    /// The group that is being replayed.
    pub(super) members: Group<'a>,
    /// The operations that have been replayed, in order, and whether each position is among them.
    order: Vec<u32>,
    pub(super) is_placed: Vec<bool>,
    /// The operations that `waiting.rs` has yet to place, in the order in which it got them.
    pub(super) waiting: Vec<u32>,
    /// The operations that once fitted, but had to wait for an earlier one.
    pub(super) was_held_back: HashSet<u32, foldhash::fast::FixedState>,
    /// The choices that led here, the latest last.
    choices: Vec<Choice>,
    /// Whether an alternative was ever left untried, such as the other branch of a transaction whose
    /// comparison depends on unknown contents.
    pub(super) has_guessed: bool,
    /// The leases that were taken not to exist before their first recorded grant.
    pub(super) new_leases: HashSet<i64, foldhash::fast::FixedState>,
    /// The leases for which a reply has contradicted that. They may be from before the history.
    pub(super) old_leases: HashSet<i64, foldhash::fast::FixedState>,
    /// The last failure of a candidate that did create its revision.
    rejection: Option<Evidence>,
    /// The operations and candidates that were tried. The budget limits this count.
    pub(super) steps: u64,
    /// The step at which to read the clock next, and the limit that has stopped a group halfway.
    next_look: u64,
    interruption: Option<Limit>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(
        history: &'a History,
        ranking: &'a Ranking,
        clues: &'a Clues<'a>,
        binds: Binds,
        watching: Option<&'a Watching<'a>>,
    ) -> Self {
        Replay {
            history,
            ranking,
            names: Names::new(history),
            binds,
            clues,
            watching,
            groups: ranking.ranked.chunk_by(|one, next| one.revision == next.revision).collect(),
            members: &[],
            order: Vec::new(),
            is_placed: vec![false; history.operations.len()],
            waiting: Vec::new(),
            was_held_back: HashSet::default(),
            choices: Vec::new(),
            has_guessed: false,
            new_leases: HashSet::default(),
            old_leases: HashSet::default(),
            rejection: None,
            steps: 0,
            next_look: STEPS_BETWEEN_CLOCK_READS,
            interruption: None,
        }
    }

    /// Replays the history from `origin`, the state of the store when the history began.
    pub(super) fn run(mut self, origin: Origin, budget: &Budget<'_>) -> Verdict {
        loop {
            let old_before = self.old_leases.len();
            let verdict = self.attempt(origin, budget);
            if verdict.decided() == Some(true) || self.old_leases.len() == old_before {
                return verdict;
            }
            let Replay { history, ranking, clues, binds, watching, old_leases, steps, .. } = self;
            let restarted = Replay::new(history, ranking, clues, binds, watching);
            self = Replay { old_leases, steps, ..restarted };
        }
    }

    /// One replay, with the `old_leases` that earlier attempts have found.
    fn attempt(&mut self, origin: Origin, budget: &Budget<'_>) -> Verdict {
        let mut store = Store::for_history(&self.names, origin);
        // A new store has no change at its first revision, so no event of it is right.
        if origin == Origin::Fresh
            && let Err(failure) = self.compare_streams(&store)
        {
            return Verdict::Violated(failure);
        }
        let mut group = 0;
        // If one attempt fails at a point that another attempt gets past, that failure came only
        // from a wrong choice. So the failure to report is the one at the latest group, which is
        // kept with its index.
        let mut furthest_failure: Option<(usize, Evidence)> = None;
        let mut next_check = STEPS_BETWEEN_LOOKS;
        loop {
            if self.steps >= next_check {
                next_check = self.steps + STEPS_BETWEEN_LOOKS;
                // The copies of the store in the choices take most of the memory.
                let memory = self.choices.len() * self.history.keys.len() * size_of::<Slot>();
                if let Some(limit) = budget.over(self.steps, memory) {
                    return stopped(limit, &store);
                }
                budget.watcher.progress("revisions", group as u64, self.groups.len() as u64);
            }
            let has_replayed_all = group == self.groups.len();
            self.members = if has_replayed_all { &[] } else { self.groups[group] };
            let result = if has_replayed_all {
                self.finish(&mut store)
            } else {
                self.replay_group(&mut store, group, budget)
            };
            if let Some(limit) = self.interruption {
                return stopped(limit, &store);
            }
            let failure = match result {
                Ok(()) if has_replayed_all => {
                    return Verdict::Holds(Witness { order: std::mem::take(&mut self.order) });
                }
                Ok(()) => {
                    group += 1;
                    continue;
                }
                Err(failure) => failure,
            };
            let (failed_group, failure) = match furthest_failure {
                Some((furthest, earlier)) if furthest >= group => (furthest, earlier),
                _ => (group, failure),
            };
            let Some(resume_at) = self.backtrack(&mut store) else {
                return self.verdict_on(failure);
            };
            furthest_failure = Some((failed_group, failure));
            group = resume_at;
        }
    }

    /// The verdict once all choices are exhausted.
    fn verdict_on(&self, failure: Evidence) -> Verdict {
        // A wrong guess may have caused the failure. That is ruled out only if the evidence is
        // `sufficient`: its operations are a violation even without the rest of the history.
        if self.has_guessed && !failure.sufficient {
            let progress = "the history does not show which branch a transaction took, or in which order leases and compactions took effect".to_string();
            return Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        }
        Verdict::Violated(failure)
    }

    /// Fills the gaps before the group at `index`, and replays the group.
    fn replay_group(
        &mut self,
        store: &mut Store,
        index: usize,
        budget: &Budget<'_>,
    ) -> Result<(), Evidence> {
        let members = self.members;
        let first = members[0];
        // Unless a member certainly created the group's revision, that revision is a gap too.
        let last_gap = first.revision - i64::from(first.role == Role::Creator);
        while store.revision < last_gap {
            self.fill_gap(store, index)?;
        }
        for &Ranked { operation, role, revision } in members {
            if self.steps >= self.next_look {
                self.next_look = self.steps + STEPS_BETWEEN_CLOCK_READS;
                self.interruption = budget.over(0, 0);
                if self.interruption.is_some() {
                    return Ok(());
                }
            }
            // A member may have filled the last gap, and a compaction may have explained a refusal.
            if self.is_placed[operation as usize] {
                continue;
            }
            match role {
                // Creators are ranked first, so a creator in any other place is a second one.
                Role::Creator if operation != first.operation => {
                    return Err(two_creators(first.operation, operation, revision));
                }
                Role::Creator => self.create_revision(store, operation)?,
                _ if self.may_wait(operation, role) => self.offer(store, operation)?,
                _ => {
                    self.force_before(store, operation)?;
                    self.replay_answered(store, operation)?;
                }
            }
        }
        // Only an operation without a revision may wait for the next one.
        self.force(store, &|replay, i| replay.reply(i).is_some_and(|reply| reply.revision > 0))
    }

    /// Creates the revisions after the last reply that a watch or a waiting operation needs.
    fn finish(&mut self, store: &mut Store) -> Result<(), Evidence> {
        let end = self.groups.len();
        while store.revision < self.watching.map_or(0, |watching| watching.last_revision) {
            self.fill_gap(store, end)?;
        }
        while let Some(&first) = self.waiting.first() {
            let before = (store.clone(), self.waiting.clone(), self.order.len());
            let Err(failure) = self.force(store, &|_, _| true) else { break };
            self.restore(store, &before.0, &before.1, before.2);
            let has_last_cause = match (self.request(first), self.refusal(first)) {
                (Request::Txn(txn), _) if !txn.compares.is_empty() => false,
                (_, Some(ReplyBody::Compacted)) => {
                    before.1.len() == 1 && self.clues.compactions_after(store.revision).is_empty()
                }
                (_, refusal) => refusal == Some(&ReplyBody::FutureRevision),
            };
            if has_last_cause || self.fill_gap(store, end).is_err() {
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Undoes the replay up to an earlier state.
    fn restore(&mut self, store: &mut Store, earlier: &Store, waiting: &[u32], order_len: usize) {
        store.clone_from(earlier);
        waiting.clone_into(&mut self.waiting);
        for i in self.order.drain(order_len..) {
            self.is_placed[i as usize] = false;
        }
    }

    /// The candidates for the store's next revision, which is a gap. The most promising is first.
    fn candidates(&mut self, store: &Store) -> Vec<Candidate> {
        let group = self.members;
        let mut others = self.clues.candidates(&self.names, store, &self.is_placed);
        let is_groups_revision =
            group.first().is_some_and(|first| first.revision == store.revision + 1);
        if !is_groups_revision {
            return others;
        }
        // This gap is the group's own revision, so a member may have filled it. The first member
        // that creates a revision on a copy of the store becomes `creator`, the most promising
        // candidate. `members` then has only the later members left. If no member creates a
        // revision, only the other candidates remain.
        let mut members = self.possible_creators(group).into_iter();
        let Some((creator, created)) =
            members.find_map(|i| Some((i, self.after(store, Candidate::Answered(i))?)))
        else {
            return others;
        };

        // If the creator revokes a lease that has keys, no expiry needs to be tried. The expiry of
        // that lease would remove the same keys. After the expiry of another lease, the revocation
        // would still find its keys, and create one revision more than its reply says. `others` has
        // the expiry of a lease only if that lease has keys.
        if let Request::LeaseRevoke { id } = self.request(creator)
            && others.contains(&Candidate::Expiry(*id))
        {
            others.retain(|other| !matches!(other, Candidate::Expiry(_)));
        }
        // Each further candidate is a branch to backtrack over, so keep only those that can lead to
        // another result than `creator`.
        let mut candidates = vec![Candidate::Answered(creator)];
        for other in members.map(Candidate::Answered).chain(others) {
            if self.is_alternative(store, other, creator, &created) {
                candidates.push(other);
            }
        }
        candidates
    }

    /// The members that may have created the group's revision without saying so.
    fn possible_creators(&self, group: Group<'_>) -> Vec<u32> {
        let mut creators = Vec::new();
        for member in group {
            // All other members saw the revision, so its creator must come before them.
            if member.role == Role::PossibleCreator && self.may_be_first(member.operation, group) {
                creators.push(member.operation);
            }
        }
        creators
    }

    /// Whether no member of its group has to come before the operation `i`.
    fn may_be_first(&self, i: u32, group: Group<'_>) -> bool {
        !group.iter().any(|member| self.must_precede(member.operation, i))
    }

    /// Whether the answered operation `earlier` must come before the operation `later`.
    pub(super) fn must_precede(&self, earlier: u32, later: u32) -> bool {
        let [one, other] = [earlier, later].map(|i| &self.history.operations[i as usize]);
        match self.binds {
            Binds::RealTime => one.precedes(other),
            // The history is sorted by invocation, so positions give each process's order.
            Binds::Session => one.process == other.process && earlier < later,
        }
    }

    /// Whether `other` is worth trying for a gap that the member `creator` can fill. `created` is
    /// the store after `creator` has filled it. `other` is worth trying if both of these hold:
    /// - After `other` has filled the gap, `creator` can still get its recorded reply.
    /// - The keys then differ from the keys that result if `creator` fills the gap.
    ///
    /// For example, a lease may have expired just before its revocation, but the same keys are gone
    /// either way. If that were a choice, each revocation would double the time to find a
    /// violation.
    fn is_alternative(
        &mut self,
        store: &Store,
        other: Candidate,
        creator: u32,
        created: &Store,
    ) -> bool {
        let Some(mut other_first) = self.after(store, other) else { return false };
        if self.apply(&mut other_first, creator).is_err() {
            return false;
        }
        let mut creator_first = created.clone();
        // An answered `other` must be replayed even if `creator` goes first. If its reply is then
        // wrong, only the order with `other` first can work.
        if let Candidate::Answered(i) = other
            && self.apply(&mut creator_first, i).is_err()
        {
            return true;
        }
        !other_first.slots(&self.names).eq(creator_first.slots(&self.names))
    }

    /// A copy of the store after a candidate for a gap, and after the lease grants
    /// that the candidate needs; `None` unless the candidate creates a revision.
    fn after(&mut self, store: &Store, candidate: Candidate) -> Option<Store> {
        self.steps += 1;
        let mut after = store.clone();
        match candidate {
            Candidate::Operation(i) | Candidate::Answered(i) => {
                for grant in self.clues.needed_grants(store, i, &self.is_placed) {
                    self.apply(&mut after, grant).ok()?;
                }
                self.apply(&mut after, i).ok()?;
            }
            Candidate::Expiry(lease) => after.revoke(lease),
        }
        (after.revision > store.revision).then_some(after)
    }

    pub(super) fn request(&self, i: u32) -> &'a Request {
        match &self.history.operations[i as usize].call {
            Call::Etcd(request) => request,
            _ => unreachable!("the ranking declines a history with other calls"),
        }
    }

    pub(super) fn reply(&self, i: u32) -> Option<&'a etcd::Reply> {
        match self.history.operations[i as usize].reply() {
            Some(Reply::Etcd(reply)) => Some(reply),
            _ => None,
        }
    }

    pub(super) fn refusal(&self, i: u32) -> Option<&'a ReplyBody> {
        self.reply(i).map(|reply| &reply.body).filter(|body| body.is_refusal())
    }

    /// Executes an operation, and compares its reply if it has one. After a mismatch the store is
    /// of no further use.
    fn apply(&mut self, store: &mut Store, i: u32) -> Result<(), Mismatch> {
        let request = self.request(i);
        let reply = self.reply(i);
        self.has_guessed |= store.must_guess(&self.names, request, reply);
        // With several grants of an ID, `waiting.rs` may give a request to the wrong lease, unless
        // that request must follow this grant anyway.
        if let Request::LeaseGrant { id, .. } = request {
            let mut grants = self.clues.grants_of(*id).iter();
            let has_concurrent = self.waiting.iter().any(|&other| !self.must_precede(i, other));
            self.has_guessed |= has_concurrent && grants.any(|&other| other != i);
        }
        store.apply(&self.names, request, reply)
    }

    /// Executes an operation, checks its reply if it has one, and appends it to the order.
    pub(super) fn replay_answered(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        self.steps += 1;
        self.waiting.retain(|&other| other != i);
        if let Err(mismatch) = self.apply(store, i) {
            self.note_old_leases(store, i);
            return Err(self.wrong_reply(i, mismatch));
        }
        self.append(i);
        Ok(())
    }

    /// Notes the missing leases that the operation `i` needed, if they were taken to be new.
    fn note_old_leases(&mut self, store: &Store, i: u32) {
        let mut leases = match *self.request(i) {
            Request::LeaseGrant { id, .. } | Request::LeaseRevoke { id } => vec![id],
            _ => attached_leases(&self.history.operations[i as usize]),
        };
        leases.retain(|lease| store.is_revoked(*lease) && self.new_leases.contains(lease));
        self.old_leases.extend(leases);
    }

    pub(super) fn append(&mut self, i: u32) {
        self.order.push(i);
        self.is_placed[i as usize] = true;
    }

    /// Executes an operation that is to create the next revision, after all that must precede it.
    fn create_revision(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        self.force_before(store, i)?;
        // The operation may put a key with a lease that has ended, and that a grant of unknown
        // outcome has created again.
        for grant in self.clues.needed_grants(store, i, &self.is_placed) {
            self.force_before(store, grant)?;
            self.replay_answered(store, grant)?;
            self.place_fitting(store)?;
        }
        let revision = store.revision;
        self.replay_answered(store, i)?;
        if store.revision == revision { Ok(()) } else { self.after_revision(store) }
    }

    fn after_revision(&mut self, store: &mut Store) -> Result<(), Evidence> {
        self.compare_streams(store)?;
        self.place_fitting(store)
    }

    fn compare_streams(&self, store: &Store) -> Result<(), Evidence> {
        match self.watching.and_then(|watching| (watching.mismatch)(&self.names, store)) {
            Some(reason) => Err(Evidence { reason, ..Evidence::default() }),
            None => Ok(()),
        }
    }

    /// Creates the store's next revision, which is a gap before the group at index `group`.
    fn fill_gap(&mut self, store: &mut Store, group: usize) -> Result<(), Evidence> {
        let revision = store.revision + 1;
        let mut untried = self.candidates(store);
        self.rejection = None;
        let is_filled = if let [only] = untried[..] {
            // A single candidate is no choice, so the store need not be copied. If the candidate
            // fails, backtracking restores the store from an earlier choice.
            self.try_candidate(store, only)
        } else {
            // A choice takes its candidates from the end of the list.
            untried.reverse();
            let waiting = self.waiting.clone();
            let order_len = self.order.len();
            self.choices.push(Choice { group, store: store.clone(), waiting, order_len, untried });
            self.try_next_candidate(store)
        };
        if is_filled {
            return Ok(());
        }
        let reason = format!(
            "revision {revision} must have been made by someone, but no operation of unknown \
             outcome can have made it"
        );
        // The revision in this member's reply shows that the gap exists.
        let operations = Vec::from_iter(self.members.first().map(|member| member.operation));
        Err(self.rejection.take().unwrap_or(Evidence { operations, reason, ..Evidence::default() }))
    }

    /// Executes a candidate for a gap, and returns whether that has created a revision. If not, the
    /// store is of no further use.
    fn try_candidate(&mut self, store: &mut Store, candidate: Candidate) -> bool {
        let revision = store.revision;
        let result = match candidate {
            Candidate::Operation(i) | Candidate::Answered(i) => self.create_revision(store, i),
            Candidate::Expiry(lease) => {
                store.revoke(lease);
                self.after_revision(store)
            }
        };
        let has_created = store.revision > revision;
        match result {
            Ok(()) => return has_created,
            Err(failure) if has_created => self.rejection = Some(failure),
            Err(_) => {}
        }
        false
    }

    /// Fills the gap of the latest choice with its next candidate that creates a revision. Returns
    /// false, and drops the choice, if there is none.
    fn try_next_candidate(&mut self, store: &mut Store) -> bool {
        let Some(mut choice) = self.choices.pop() else { return false };
        self.members = self.groups.get(choice.group).copied().unwrap_or_default();
        while let Some(candidate) = choice.untried.pop() {
            self.steps += 1;
            self.restore(store, &choice.store, &choice.waiting, choice.order_len);
            if self.try_candidate(store, candidate) {
                self.choices.push(choice);
                return true;
            }
        }
        false
    }

    /// Undoes the replay up to the latest gap that another candidate can fill, and fills it.
    /// Returns the index of the group to continue with, or `None` if all choices are exhausted.
    fn backtrack(&mut self, store: &mut Store) -> Option<usize> {
        while let Some(choice) = self.choices.last() {
            let group = choice.group;
            if self.try_next_candidate(store) {
                return Some(group);
            }
        }
        None
    }

    /// The evidence that the reply of the operation `i` differs from the store's.
    fn wrong_reply(&self, i: u32, mismatch: Mismatch) -> Evidence {
        // The previous operation in the order shows the reader how far the store had come.
        let mut operations = vec![i];
        operations.extend(self.order.last());
        operations.sort_unstable();
        operations.dedup();
        let operation = &self.history.operations[i as usize];
        let reason = format!(
            "the reply to the operation of line {} (id {}) is wrong: {}",
            operation.line, operation.id, mismatch.0
        );
        Evidence { operations, reason, ..Evidence::default() }
    }
}

fn stopped(limit: Limit, store: &Store) -> Verdict {
    let progress = format!("replayed up to revision {}", store.revision);
    Verdict::Unknown(Exhausted { limit, progress })
}

/// The evidence that two operations both changed the store, but report the same revision.
fn two_creators(one: u32, other: u32, revision: i64) -> Evidence {
    Evidence {
        operations: vec![one.min(other), one.max(other)],
        reason: format!("two operations each say that they made revision {revision}"),
        sufficient: true,
        ..Evidence::default()
    }
}
