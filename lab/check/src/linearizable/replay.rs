//! Replays etcd's store in the order of the revisions, and compares every reply: the main step of
//! [`revisions`](super::revisions).
//!
//! A *group* is the answered operations with one revision. A *gap* is a revision that none of them
//! created. Before each group, the replay fills the gaps with *candidates*: operations of unknown
//! outcome, or expiries of leases. A wrong candidate may show only many revisions later, when a
//! reply differs. So each choice keeps a copy of the store, and the replay backtracks to the latest
//! choice that has another candidate. The history is violated only if no choice has one.
//!
//! Operations are named by their positions in the history.

use super::gaps::{Candidate, Clues};
use super::past_reads::{ChangeLog, PastRead};
use super::ranking::{Binds, Ranked, Ranking, Role, reads_the_past};
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::history::{Call, History, NEVER, Reply, Time};
use crate::model::store::{Mismatch, Names, Origin, Slot, Store};
use crate::verdict::{Evidence, Exhausted, Verdict, Witness};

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
    /// The revision that a candidate must create.
    revision: i64,
    /// The store before the gap.
    store: Store,
    /// The lengths of the replay's lists before the gap.
    change_log_len: usize,
    order_len: usize,
    used_len: usize,
    /// The last of these is tried next.
    untried: Vec<Candidate>,
}

/// A replay in progress.
pub(super) struct Replay<'a> {
    history: &'a History,
    names: Names,
    origin: Origin,
    groups: Vec<Group<'a>>,
    unranked_past_reads: &'a [u32],
    clues: Clues<'a>,
    /// Whether any read names a revision. If none does, the change log stays empty.
    has_past_reads: bool,
    change_log: ChangeLog,
    /// The operations that have been replayed, in order.
    order: Vec<u32>,
    /// The operations of unknown outcome that fill a gap.
    used: Vec<u32>,
    /// The choices that led here, the latest last.
    choices: Vec<Choice>,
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
            origin,
            groups: groups(history, &ranking.ranked),
            unranked_past_reads: &ranking.unranked_past_reads,
            clues: Clues::new(history, ranking, binds),
            has_past_reads,
            change_log: ChangeLog::default(),
            order: Vec::new(),
            used: Vec::new(),
            choices: Vec::new(),
            steps: 0,
        }
    }

    pub(super) fn run(mut self, budget: &Budget<'_>) -> Verdict {
        let mut store = Store::new(&self.names, self.origin);
        let mut group = 0;
        // The first failure had the most promising candidates, so it is the one to report.
        let mut first_failure: Option<Evidence> = None;
        let mut next_check = STEPS_BETWEEN_LOOKS;
        while group < self.groups.len() {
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
            let Err(failure) = self.replay_group(&mut store, group) else {
                group += 1;
                continue;
            };
            let failure = first_failure.unwrap_or(failure);
            let Some(resume_at) = self.backtrack(&mut store) else {
                return Verdict::Violated(failure);
            };
            first_failure = Some(failure);
            group = resume_at;
        }
        match self.check_unranked_past_reads() {
            Ok(()) => Verdict::Holds(Witness { order: self.order }),
            Err(evidence) => Verdict::Violated(evidence),
        }
    }

    /// Fills the gaps before the group at `index`, and replays the group.
    fn replay_group(&mut self, store: &mut Store, index: usize) -> Result<(), Evidence> {
        let group = self.groups[index];
        let creator = self.creator(store, group);
        // If no member created the group's revision, that revision is a gap too.
        let last_gap = if creator.is_some() { group.revision - 1 } else { group.revision };
        while store.revision < last_gap {
            self.fill_gap(store, index)?;
        }
        if let Some(creator) = creator {
            self.replay_answered(store, creator)?;
        }
        for member in group.members {
            if Some(member.operation) == creator {
                continue;
            }
            if let Some(creator) = creator
                && member.role == Role::Creator
            {
                return Err(two_creators(creator, member.operation, group.revision));
            }
            self.replay_answered(store, member.operation)?;
        }
        Ok(())
    }

    /// The member that created a group's revision, if one is known to have.
    fn creator(&self, store: &Store, group: Group<'_>) -> Option<u32> {
        let first = group.members[0];
        if first.role == Role::Creator {
            return Some(first.operation);
        }
        // Whether a possible creator changes anything depends on the store just before the
        // revision.
        if store.revision != group.revision - 1 {
            return None;
        }
        let possible =
            group.members.iter().take_while(|member| member.role == Role::PossibleCreator);
        for member in possible {
            // The model also compares the revision in the reply, so success means that it changed.
            let mut trial = store.clone();
            if self.apply(&mut trial, member.operation).is_ok() {
                return Some(member.operation);
            }
        }
        None
    }

    /// Executes an operation, and compares its reply if it has one. After a mismatch the store is
    /// of no further use.
    fn apply(&self, store: &mut Store, operation: u32) -> Result<(), Mismatch> {
        let operation = &self.history.operations[operation as usize];
        let Call::Etcd(request) = &operation.call else { return Ok(()) };
        let reply = match operation.reply() {
            Some(Reply::Etcd(reply)) => Some(&**reply),
            _ => None,
        };
        store.apply(&self.names, request, reply)
    }

    /// Executes an answered operation, checks its reply, and appends it to the order.
    fn replay_answered(&mut self, store: &mut Store, i: u32) -> Result<(), Evidence> {
        self.steps += 1;
        let revision_before = store.revision;
        self.apply(store, i).map_err(|mismatch| self.wrong_reply(i, mismatch))?;
        if self.has_past_reads {
            let operation = &self.history.operations[i as usize];
            // The store itself can check a read only at its current revision.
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
        let Group { members, deadline, .. } = self.groups[group];
        let mut untried = self.clues.candidates(&self.names, store, deadline, &self.used);
        untried.reverse();
        // A single candidate is no choice, so the store need not be copied.
        if let [Candidate::Operation(only)] = untried[..] {
            if self.try_unknown(store, only, revision) {
                return Ok(());
            }
            untried.clear();
        }
        self.choices.push(Choice {
            group,
            revision,
            store: store.clone(),
            change_log_len: self.change_log.len(),
            order_len: self.order.len(),
            used_len: self.used.len(),
            untried,
        });
        if self.try_next_candidate(store) {
            return Ok(());
        }
        let reason = format!(
            "revision {revision} must have been made by someone, but no operation of unknown \
             outcome can have made it"
        );
        Err(Evidence { operations: vec![members[0].operation], reason, ..Evidence::default() })
    }

    /// Executes an operation of unknown outcome. If that creates `revision`, it appends the
    /// operation to the order and returns true. Otherwise the store is of no further use.
    fn try_unknown(&mut self, store: &mut Store, i: u32, revision: i64) -> bool {
        let has_created_revision = self.apply(store, i).is_ok() && store.revision == revision;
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
            let revision = choice.revision;
            let has_filled_gap = match candidate {
                Candidate::Operation(operation) => self.try_unknown(store, operation, revision),
                Candidate::Expiry(lease) => {
                    store.revoke(lease);
                    store.revision == revision
                }
            };
            if has_filled_gap {
                return true;
            }
        }
        false
    }

    /// Undoes the replay up to the latest gap that another candidate can fill, and fills it.
    /// Returns the index of the group to continue with, or `None` if all choices are exhausted.
    fn backtrack(&mut self, store: &mut Store) -> Option<usize> {
        while let Some(choice) = self.choices.last() {
            self.order.truncate(choice.order_len);
            self.change_log.truncate(choice.change_log_len);
            self.used.truncate(choice.used_len);
            let group = choice.group;
            if self.try_next_candidate(store) {
                return Some(group);
            }
            self.choices.pop();
        }
        None
    }

    /// Checks the reads of the past that have no place in the order, now that the log is complete.
    fn check_unranked_past_reads(&self) -> Result<(), Evidence> {
        // The log cannot tell a key of unknown contents from a deleted one.
        if self.origin != Origin::Fresh {
            return Ok(());
        }
        for &i in self.unranked_past_reads {
            if let Some(read) = PastRead::of(&self.history.operations[i as usize]) {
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
