//! Replays etcd's store in the order of the revisions, and compares every reply: the main step of
//! [`revisions`](super::revisions).
//!
//! The store's *revision* grows by one with each change of its keys. A *group* is the answered
//! operations with one revision in their replies. A *gap* is a revision that no answered operation
//! is known to have created. Before each group, the replay fills the gaps with *candidates*:
//! operations of unknown outcome, expiries of leases, or members of the group whose replies do not
//! say whether they changed the store. A wrong candidate may show only many revisions later, when a
//! reply differs. So each *choice* of a candidate keeps a copy of the store, and the replay
//! backtracks to the latest choice that has another candidate. The history is violated only if no
//! choice has one.
//!
//! Operations are named by their positions in the history.

use super::gaps::{Candidate, Clues};
use super::past_reads::{ChangeLog, PastRead};
use super::ranking::{Binds, Ranked, Ranking, Role, reads_the_past};
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::etcd::Request;
use crate::history::{Call, History, NEVER, Reply, Time};
use crate::model::store::{Mismatch, Names, Origin, Slot, Store};
use crate::verdict::{Evidence, Exhausted, Limit, Verdict, Witness};

/// The answered operations whose replies contain one revision.
#[derive(Clone, Copy)]
struct Group<'a> {
    revision: i64,
    /// Never empty. An operation that certainly created the revision is first.
    members: &'a [Ranked],
    /// The earliest completion in this group and all later ones. An operation that fills a gap
    /// before the group must have been invoked by then.
    deadline: Time,
}

/// A gap that is being filled, with everything that is needed to try another candidate.
struct Choice {
    /// The index of the group after the gap.
    group: usize,
    /// The store before the gap.
    store: Store,
    /// The lengths of the replay's lists before the gap. Truncating the lists undoes a candidate.
    change_log_len: usize,
    order_len: usize,
    used_len: usize,
    /// The remaining candidates. The most promising is last, and is tried next.
    untried: Vec<Candidate>,
}

/// A replay in progress.
pub(super) struct Replay<'a> {
    history: &'a History,
    /// The order of the keys' names, which the store needs for ranges.
    names: Names,
    /// Whether the order must also respect real time, or only each process's own order.
    binds: Binds,
    /// The state of the store when the history began.
    origin: Origin,
    groups: Vec<Group<'a>>,
    /// The reads of a past revision whose replies lack the current revision. They belong to no
    /// group, and are checked at the end.
    unranked_past_reads: &'a [u32],
    /// Finds the candidates for a gap.
    clues: Clues<'a>,
    /// Whether any read names a revision. If none does, the change log stays empty.
    has_past_reads: bool,
    /// What the keys held at earlier revisions.
    change_log: ChangeLog,
    /// The operations that have been replayed, in order.
    order: Vec<u32>,
    /// The operations of unknown outcome that have been executed. Each can take effect only once,
    /// so these are no candidates for later gaps.
    used: Vec<u32>,
    /// The choices that led here, the latest last.
    choices: Vec<Choice>,
    /// Whether the branch of a transaction was ever guessed. That happens if no reply shows the
    /// branch, and the comparison depends on unknown contents. The other branch is not tried.
    has_guessed: bool,
    /// The operations and candidates that were tried. The budget limits this count.
    steps: u64,
}

impl<'a> Replay<'a> {
    pub(super) fn new(
        history: &'a History,
        ranking: &'a Ranking,
        binds: Binds,
        origin: Origin,
    ) -> Self {
        let is_past_read = |ranked: &Ranked| {
            let call = &history.operations[ranked.operation as usize].call;
            matches!(call, Call::Etcd(request) if reads_the_past(request))
        };
        let has_past_reads =
            !ranking.unranked_past_reads.is_empty() || ranking.ranked.iter().any(is_past_read);
        Replay {
            history,
            names: Names::new(history),
            binds,
            origin,
            groups: groups(history, &ranking.ranked),
            unranked_past_reads: &ranking.unranked_past_reads,
            clues: Clues::new(history, ranking, binds),
            has_past_reads,
            change_log: ChangeLog::default(),
            order: Vec::new(),
            used: Vec::new(),
            choices: Vec::new(),
            has_guessed: false,
            steps: 0,
        }
    }

    pub(super) fn run(mut self, budget: &Budget<'_>) -> Verdict {
        let mut store = Store::new(&self.names, self.origin);
        let mut group = 0;
        // If one attempt fails at a group that another attempt gets past, that failure came only
        // from a wrong choice. So the failure to report is the one at the latest group. It is kept
        // with the index of that group.
        let mut furthest_failure: Option<(usize, Evidence)> = None;
        let mut next_check = STEPS_BETWEEN_LOOKS;
        loop {
            if self.steps >= next_check {
                next_check = self.steps + STEPS_BETWEEN_LOOKS;
                // The copies of the store in the choices take most of the memory.
                let memory = self.choices.len() * self.history.keys.len() * size_of::<Slot>();
                if let Some(limit) = budget.over(self.steps, memory) {
                    let progress = format!("replayed up to revision {}", store.revision);
                    return Verdict::Unknown(Exhausted { limit, progress });
                }
                budget.watcher.progress("revisions", group as u64, self.groups.len() as u64);
            }
            let has_replayed_all = group == self.groups.len();
            let result = if has_replayed_all {
                // A wrong choice can make these reads fail too, so they take part in backtracking.
                self.check_unranked_past_reads(store.revision)
            } else {
                self.replay_group(&mut store, group)
            };
            let failure = match result {
                Ok(()) if has_replayed_all => return Verdict::Holds(Witness { order: self.order }),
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
            let progress = "the history does not show which branch a transaction took".to_string();
            return Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress });
        }
        Verdict::Violated(failure)
    }

    /// Fills the gaps before the group at `index`, and replays the group.
    fn replay_group(&mut self, store: &mut Store, index: usize) -> Result<(), Evidence> {
        let group = self.groups[index];
        let first = group.members[0];
        // Unless a member certainly created the group's revision, that revision is a gap too.
        let last_gap =
            if first.role == Role::Creator { group.revision - 1 } else { group.revision };
        while store.revision < last_gap {
            self.fill_gap(store, index)?;
        }
        // The creator may put a key with a lease that has ended, and that a grant of unknown
        // outcome has created again. That grant must be executed first, or the put would fail.
        if first.role == Role::Creator {
            self.grant_again(store, first.operation, group.deadline);
        }
        // A member that has filled a gap must not be replayed again. The only gap that a member can
        // fill is the group's own revision, which is filled last. So such a member ends the order.
        let replayed = self.order.last().copied();
        for member in group.members {
            if Some(member.operation) == replayed {
                continue;
            }
            // Creators are ranked first, so a creator in any other place is a second one.
            if member.role == Role::Creator && member.operation != first.operation {
                return Err(two_creators(first.operation, member.operation, group.revision));
            }
            self.replay_answered(store, member.operation)?;
        }
        Ok(())
    }

    /// The candidates for the store's next revision, which is a gap before `group`. The most
    /// promising is first.
    fn candidates(&mut self, store: &Store, group: Group<'_>) -> Vec<Candidate> {
        let mut others = self.clues.candidates(&self.names, store, group.deadline, &self.used);
        let is_groups_revision = store.revision + 1 == group.revision;
        if !is_groups_revision {
            return others;
        }
        // This gap is the group's own revision, so a member may have filled it. The first member
        // that creates a revision on a copy of the store becomes `creator`, the most promising
        // candidate. `members` then has only the later members left. If no member creates a
        // revision, only the other candidates remain.
        let mut members = self.possible_creators(group).into_iter();
        let Some((creator, created)) =
            members.find_map(|i| Some((i, self.after(store, Candidate::Answered(i), group)?)))
        else {
            return others;
        };

        // If the creator revokes a lease that has keys, no expiry needs to be tried. The expiry of
        // that lease would remove the same keys. After the expiry of another lease, the revocation
        // would still find its keys, and create one revision more than its reply says. `others` has
        // the expiry of a lease only if that lease has keys.
        if let Some(Request::LeaseRevoke { id }) = self.request(creator)
            && others.contains(&Candidate::Expiry(*id))
        {
            others.retain(|other| !matches!(other, Candidate::Expiry(_)));
        }
        // Each further candidate is a branch to backtrack over, so keep only those that can lead to
        // another result than `creator`.
        let mut candidates = vec![Candidate::Answered(creator)];
        for other in members.map(Candidate::Answered).chain(others) {
            if self.is_alternative(store, other, creator, &created, group) {
                candidates.push(other);
            }
        }
        candidates
    }

    /// The members that may have created the group's revision without saying so.
    fn possible_creators(&self, group: Group<'_>) -> Vec<u32> {
        let mut creators = Vec::new();
        for member in group.members {
            // All other members saw the revision, so its creator must come before them.
            if member.role == Role::PossibleCreator && self.may_be_first(member.operation, group) {
                creators.push(member.operation);
            }
        }
        creators
    }

    /// Whether no member of its group has to come before the operation `i`.
    fn may_be_first(&self, i: u32, group: Group<'_>) -> bool {
        let operation = &self.history.operations[i as usize];
        !group.members.iter().any(|member| {
            let other = &self.history.operations[member.operation as usize];
            match self.binds {
                Binds::RealTime => other.precedes(operation),
                // The history is sorted by invocation, so positions give each process's order.
                Binds::Session => other.process == operation.process && member.operation < i,
            }
        })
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
        group: Group<'_>,
    ) -> bool {
        let Some(mut other_first) = self.after(store, other, group) else { return false };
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

    /// A copy of the store after a candidate for a gap before `group`, and after the lease grants
    /// that the candidate needs; `None` unless the candidate creates a revision.
    fn after(&mut self, store: &Store, candidate: Candidate, group: Group<'_>) -> Option<Store> {
        self.steps += 1;
        let mut after = store.clone();
        match candidate {
            Candidate::Operation(i) | Candidate::Answered(i) => {
                for grant in self.clues.needed_grants(store, i, group.deadline, &self.used) {
                    self.apply(&mut after, grant).ok()?;
                }
                self.apply(&mut after, i).ok()?;
            }
            Candidate::Expiry(lease) => after.revoke(lease),
        }
        (after.revision > store.revision).then_some(after)
    }

    fn request(&self, i: u32) -> Option<&'a Request> {
        match &self.history.operations[i as usize].call {
            Call::Etcd(request) => Some(request),
            _ => None,
        }
    }

    /// Executes an operation, and compares its reply if it has one. After a mismatch the store is
    /// of no further use.
    fn apply(&mut self, store: &mut Store, operation: u32) -> Result<(), Mismatch> {
        let operation = &self.history.operations[operation as usize];
        // `Ranking::of` has declined any history with other calls.
        let Call::Etcd(request) = &operation.call else { return Ok(()) };
        let reply = match operation.reply() {
            Some(Reply::Etcd(reply)) => Some(&**reply),
            _ => None,
        };
        self.has_guessed |= store.must_guess(&self.names, request, reply);
        store.apply(&self.names, request, reply)
    }

    /// Executes an answered operation, checks its reply, and appends it to the order.
    fn replay_answered(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        self.steps += 1;
        let revision_before = store.revision;
        self.apply(store, i).map_err(|mismatch| self.wrong_reply(i, mismatch))?;
        if self.has_past_reads {
            let operation = &self.history.operations[i as usize];
            // `apply` has checked a read of the current revision. The store keeps no earlier
            // contents, so a read of an earlier revision is compared with the change log.
            if let Some(read) = PastRead::of(operation)
                && read.range.revision < store.revision
            {
                self.change_log.check(&read).map_err(|mismatch| self.wrong_reply(i, mismatch))?;
            }
            if store.revision > revision_before {
                self.change_log.record(&self.names, store, operation);
            }
        }
        self.order.push(i);
        Ok(())
    }

    /// Creates the store's next revision, which is a gap before the group at index `group`.
    fn fill_gap(&mut self, store: &mut Store, group: usize) -> Result<(), Evidence> {
        let revision = store.revision + 1;
        let mut untried = self.candidates(store, self.groups[group]);
        let is_filled = if let [only] = untried[..] {
            // A single candidate is no choice, so the store need not be copied. If the candidate
            // fails, backtracking restores the store from an earlier choice.
            self.try_candidate(store, only, group)
        } else {
            // A choice takes its candidates from the end of the list.
            untried.reverse();
            self.choices.push(Choice {
                group,
                store: store.clone(),
                change_log_len: self.change_log.len(),
                order_len: self.order.len(),
                used_len: self.used.len(),
                untried,
            });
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
        let operations = vec![self.groups[group].members[0].operation];
        Err(Evidence { operations, reason, ..Evidence::default() })
    }

    /// Executes the lease grants of unknown outcome without which the operation `i` would be
    /// refused, because it puts a key with a lease that has ended. Grants create no revision, so
    /// they never fill a gap themselves.
    fn grant_again(&mut self, store: &mut Store, i: u32, deadline: Time) {
        for grant in self.clues.needed_grants(store, i, deadline, &self.used) {
            self.apply(store, grant).expect("a grant without a reply contradicts nothing");
            self.used.push(grant);
            self.order.push(grant);
        }
    }

    /// Executes a candidate for a gap before the group at index `group`, and returns whether that
    /// has created a revision. If not, the store is of no further use.
    fn try_candidate(&mut self, store: &mut Store, candidate: Candidate, group: usize) -> bool {
        match candidate {
            Candidate::Operation(i) => {
                self.grant_again(store, i, self.groups[group].deadline);
                self.try_unknown(store, i)
            }
            // The model compares the revision in the reply, so success means that it was created.
            Candidate::Answered(i) => {
                self.grant_again(store, i, self.groups[group].deadline);
                self.replay_answered(store, i).is_ok()
            }
            // Only leases that have keys are candidates, so an expiry always creates a revision.
            Candidate::Expiry(lease) => {
                store.revoke(lease);
                if self.has_past_reads {
                    self.change_log.record_all(&self.names, store);
                }
                true
            }
        }
    }

    /// Executes an operation of unknown outcome. If that creates a revision, it appends the
    /// operation to the order and returns true.
    fn try_unknown(&mut self, store: &mut Store, i: u32) -> bool {
        let revision_before = store.revision;
        let has_created_revision = self.apply(store, i).is_ok() && store.revision > revision_before;
        if !has_created_revision {
            return false;
        }
        self.used.push(i);
        self.order.push(i);
        if self.has_past_reads {
            self.change_log.record(&self.names, store, &self.history.operations[i as usize]);
        }
        true
    }

    /// Fills the gap of the latest choice with its next candidate that creates a revision. Returns
    /// false if there is none.
    fn try_next_candidate(&mut self, store: &mut Store) -> bool {
        while let Some(choice) = self.choices.last_mut()
            && let Some(candidate) = choice.untried.pop()
        {
            self.steps += 1;
            store.clone_from(&choice.store);
            self.order.truncate(choice.order_len);
            self.change_log.truncate(choice.change_log_len);
            self.used.truncate(choice.used_len);
            let group = choice.group;
            if self.try_candidate(store, candidate, group) {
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
            self.choices.pop();
        }
        None
    }

    /// Checks the reads of the past that have no place in the order, now that the log is complete.
    fn check_unranked_past_reads(&self, last_revision: i64) -> Result<(), Evidence> {
        for &i in self.unranked_past_reads {
            // After the last revision that a reply shows, the store may have changed unnoticed.
            if let Some(read) = PastRead::of(&self.history.operations[i as usize])
                && read.range.revision <= last_revision
            {
                self.change_log.check(&read).map_err(|mismatch| self.wrong_reply(i, mismatch))?;
            }
        }
        Ok(())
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

/// Divides the ranked operations into groups, in order of revision.
fn groups<'a>(history: &History, ranked: &'a [Ranked]) -> Vec<Group<'a>> {
    let mut groups = Vec::new();
    let mut deadline = NEVER;
    // A deadline depends on the later groups, so go backwards.
    for members in ranked.chunk_by(|one, next| one.revision == next.revision).rev() {
        for member in members {
            deadline = deadline.min(history.operations[member.operation as usize].completed);
        }
        groups.push(Group { revision: members[0].revision, members, deadline });
    }
    groups.reverse();
    groups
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
