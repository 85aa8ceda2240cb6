//! Decides what an undo writes and what it skips. It makes no calls: it is given the revision to
//! undo, every later revision in order, and the outcomes of its own batches.
//!
//! # Guards
//!
//! A key is written only if nothing has changed it since the revision. Each write has a *guard*: a
//! comparison of the key's `mod_revision` in the same transaction. If the revision has put the key,
//! the guard is that revision, which is exact.
//!
//! If the revision has deleted the key, the guard is 0, for a key that does not exist. That also
//! holds for a key that was created and deleted again, and etcd's API has no comparison that can
//! tell the two apart. The later revisions can, so the plan skips such a key. If both changes come
//! after the last revision that the plan has seen, the undo *revives* the key. The plan then sees
//! its own write follow the deletion, and deletes the key again, guarded by that write's revision.
//!
//! # Repeating
//!
//! A key that has its former content again counts as already undone, whoever has written it. So an
//! undo stores no progress, and can be repeated after an interruption.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use synod_core::mutant;
use synod_kv::op::TXN_OPS_MAX;

use super::revision::{Change, Content, Revision};

/// The bytes of a batch until the server refuses one: the default of `--max-request-bytes`.
const REQUEST_BYTES: usize = 1536 << 10;
/// An upper bound for the bytes that encode a write and its guard, besides the key and the value.
const WRITE_OVERHEAD_BYTES: usize = 48;

/// What undoes the change of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// A deleted key returns.
    Recreate,
    /// An overwritten key gets its former content.
    Revert,
    /// A created key is deleted.
    Delete,
}

/// Why a key is left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SkipReason {
    /// A later revision has changed the key. This is the last one that did.
    Changed {
        revision: i64,
    },
    /// The key's former lease has ended. Without it the key would be permanent.
    LeaseEnded {
        lease: i64,
    },
    PermissionDenied,
    /// The value and its guard exceed the server's limit for a request.
    TooLarge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyStatus {
    Pending,
    /// This undo has written the key.
    Undone,
    /// The key has its former content without a write of this undo.
    AlreadyUndone,
    Skipped(SkipReason),
    /// This undo has recreated a key that a later revision had deleted, and must delete it again.
    Revived,
}

/// The last change of a key by another client.
#[derive(Clone, Copy, Debug)]
struct LaterChange {
    revision: i64,
    is_deletion: bool,
    has_former_content: bool,
}

/// One key of the plan.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) key: Bytes,
    /// The content before the revision; `None` if the key did not exist.
    former: Option<Content>,
    /// The key's `mod_revision` after the revision; 0 if it was deleted.
    guard: i64,
    /// Whether the revision has left the content as it was.
    is_unchanged: bool,
    later: Option<LaterChange>,
    is_written: bool,
    /// The revision in which this undo has revived the key, until it is deleted or changed.
    revived_at: Option<i64>,
    /// The reason for which the server would not take the write.
    obstacle: Option<SkipReason>,
}

impl Step {
    pub(super) fn action(&self) -> Action {
        match self.former {
            None => Action::Delete,
            Some(_) if self.guard == 0 => Action::Recreate,
            Some(_) => Action::Revert,
        }
    }

    pub(super) fn status(&self) -> KeyStatus {
        match self.later {
            _ if self.revived_at.is_some() => KeyStatus::Revived,
            _ if self.is_written => KeyStatus::Undone,
            Some(later) if later.has_former_content => KeyStatus::AlreadyUndone,
            Some(later) => KeyStatus::Skipped(SkipReason::Changed { revision: later.revision }),
            None if self.is_unchanged => KeyStatus::AlreadyUndone,
            None => self.obstacle.map_or(KeyStatus::Pending, KeyStatus::Skipped),
        }
    }

    /// The write that this key needs now, if any.
    fn write(&self) -> Option<Write> {
        let key = self.key.clone();
        if let Some(guard) = self.revived_at {
            return self.obstacle.is_none().then_some(Write { key, guard, content: None });
        }
        let is_pending = self.status() == KeyStatus::Pending;
        is_pending.then(|| Write { key, guard: self.guard, content: self.former.clone() })
    }

    fn lease(&self) -> i64 {
        self.former.as_ref().map_or(0, |former| former.lease)
    }
}

/// A put or a deletion, with its guard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) key: Bytes,
    /// The `mod_revision` that the key must have; 0 if it must not exist.
    pub(super) guard: i64,
    /// `None` deletes the key.
    pub(super) content: Option<Content>,
}

impl Write {
    fn bytes(&self) -> usize {
        let value = self.content.as_ref().map_or(0, |content| content.value.len());
        2 * self.key.len() + value + WRITE_OVERHEAD_BYTES
    }
}

/// The writes of one transaction, which takes effect only if all their guards hold. It is never
/// empty.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) writes: Vec<Write>,
    /// The place in the plan of each write's step.
    places: Vec<usize>,
}

/// What has become of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchOutcome {
    Written {
        revision: i64,
    },
    GuardFailed,
    /// No response has arrived. The batch may have been written, or may still be.
    Unknown,
    TooManyOperations,
    TooLarge,
    PermissionDenied,
    LeaseNotFound,
}

/// A guard has failed although no later revision has changed its key.
#[derive(Debug, thiserror::Error)]
#[error("the keys differ from what their history says; was the cluster restored meanwhile?")]
pub(super) struct HistoryMismatch;

/// The state of an undo.
///
/// Invariant: each step that needs a write is in `queue`, or in a batch that is not settled.
#[derive(Debug)]
pub(super) struct Plan {
    /// One step for each key, in the order of the keys.
    steps: Vec<Step>,
    /// The last revision that the plan was given.
    seen: i64,
    /// Places in `steps`, in groups. A batch takes its keys from one group, so that halving a
    /// refused group finds the keys that the server objects to.
    queue: VecDeque<VecDeque<usize>>,
    /// The server's limits for a batch, as far as its refusals have shown them.
    keys_max: usize,
    bytes_max: usize,
    /// The revisions that this undo has written.
    written: BTreeSet<i64>,
    /// The batches whose outcome is unknown.
    unconfirmed: Vec<Batch>,
}

impl Plan {
    /// The plan for undoing a revision, whose changes must have their former values.
    pub(super) fn new(revision: Revision) -> Plan {
        // Of several changes of a key, the first has the former content and the last the result.
        let mut contents: BTreeMap<Bytes, (Option<Content>, Option<Content>)> = BTreeMap::new();
        for Change { key, before, after, .. } in revision.changes {
            contents.entry(key).or_insert((before, None)).1 = after;
        }
        let step = |(key, (former, result)): (Bytes, (Option<Content>, Option<Content>))| Step {
            key,
            guard: if result.is_some() { revision.number } else { 0 },
            is_unchanged: former == result,
            former,
            later: None,
            is_written: false,
            revived_at: None,
            obstacle: None,
        };
        let steps: Vec<Step> = contents.into_iter().map(step).collect();
        // Deletions come first, because the other writes may need the room in a quota of keys.
        let mut order: Vec<usize> = (0..steps.len()).collect();
        order.sort_by_key(|place| steps[*place].former.is_some());
        Plan {
            steps,
            seen: revision.number,
            queue: VecDeque::from([order.into()]),
            keys_max: usize::MAX,
            bytes_max: REQUEST_BYTES,
            written: BTreeSet::new(),
            unconfirmed: Vec::new(),
        }
    }

    pub(super) fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// The last revision that the plan was given.
    pub(super) fn last_seen(&self) -> i64 {
        self.seen
    }

    /// The revisions that this undo has written.
    pub(super) fn written(&self) -> &BTreeSet<i64> {
        &self.written
    }

    /// The leases that pending keys need.
    pub(super) fn leases(&self) -> BTreeSet<i64> {
        let pending = self.steps.iter().filter(|step| step.status() == KeyStatus::Pending);
        pending.map(Step::lease).filter(|lease| *lease != 0).collect()
    }

    /// Skips the keys that need one of these leases.
    pub(super) fn skip_leases(&mut self, ended: &BTreeSet<i64>) {
        for step in &mut self.steps {
            if step.status() == KeyStatus::Pending && ended.contains(&step.lease()) {
                step.obstacle = Some(SkipReason::LeaseEnded { lease: step.lease() });
            }
        }
    }

    /// Takes the next later revision into account. If a batch of this plan may have written it,
    /// [`Plan::record`] must have been called for that batch.
    pub(super) fn observe(&mut self, revision: &Revision) {
        assert!(revision.number > self.seen, "revisions ascend");
        self.seen = revision.number;
        let is_own = self.written.contains(&revision.number) || self.confirm(revision);
        for change in &revision.changes {
            let Ok(place) = self.steps.binary_search_by(|step| step.key.cmp(&change.key)) else {
                continue;
            };
            let step = &mut self.steps[place];
            if !is_own {
                step.revived_at = None;
                step.later = Some(LaterChange {
                    revision: revision.number,
                    is_deletion: change.after.is_none(),
                    has_former_content: change.after == step.former,
                });
                continue;
            }
            let follows_deletion = step.later.is_some();
            mutant!(KeepsRevivedKeys => let follows_deletion = false);
            if step.revived_at.is_some() {
                step.revived_at = None;
            } else if follows_deletion {
                step.revived_at = Some(revision.number);
                step.obstacle = None;
                self.queue.push_front(VecDeque::from([place]));
            } else {
                step.is_written = true;
                step.obstacle = None;
            }
        }
    }

    /// Recognizes the revision of a batch whose response was lost: it has exactly the batch's
    /// writes, and the batch's guards held before it.
    fn confirm(&mut self, revision: &Revision) -> bool {
        mutant!(ForgetsLostReplies => return false);
        let has_written = |batch: &Batch| {
            let mut writes = batch.writes.iter().zip(&batch.places).zip(&revision.changes);
            batch.writes.len() == revision.changes.len()
                && writes.all(|((write, place), change)| {
                    let is_same = write.key == change.key && write.content == change.after;
                    is_same && self.guard_holds(write, *place)
                })
        };
        let Some(found) = self.unconfirmed.iter().position(has_written) else { return false };
        self.unconfirmed.swap_remove(found);
        self.written.insert(revision.number);
        true
    }

    /// Whether the guard of a write holds after the revisions that the plan has seen.
    fn guard_holds(&self, write: &Write, place: usize) -> bool {
        let step = &self.steps[place];
        match (step.revived_at, step.later) {
            (Some(revision), _) => write.guard == revision,
            (None, Some(later)) => write.guard == 0 && later.is_deletion,
            (None, None) => write.guard == step.guard && !step.is_written,
        }
    }

    /// The next batch, if any. It has all pending keys, unless they exceed a known limit.
    pub(super) fn next_batch(&mut self) -> Option<Batch> {
        let mut batch = Batch { writes: Vec::new(), places: Vec::new() };
        let mut bytes = 0;
        while batch.writes.is_empty() {
            let group = self.queue.front_mut()?;
            while let Some(&place) = group.front() {
                if let Some(write) = self.steps[place].write() {
                    bytes += write.bytes();
                    let is_full = batch.writes.len() == self.keys_max || bytes > self.bytes_max;
                    if is_full && !batch.writes.is_empty() {
                        return Some(batch);
                    }
                    batch.writes.push(write);
                    batch.places.push(place);
                }
                group.pop_front();
            }
            self.queue.pop_front();
        }
        Some(batch)
    }

    /// Drops all pending writes but those that delete revived keys, for an undo that is stopping.
    pub(super) fn abandon_pending(&mut self) {
        for group in &mut self.queue {
            group.retain(|place| self.steps[*place].revived_at.is_some());
        }
    }

    /// Records the outcome of a batch, before the plan observes the revisions up to that outcome.
    pub(super) fn record(&mut self, batch: &Batch, outcome: BatchOutcome) {
        match outcome {
            BatchOutcome::Written { revision } => {
                assert!(revision > self.seen, "a write follows all that was seen before it");
                self.written.insert(revision);
            }
            BatchOutcome::Unknown => self.unconfirmed.push(batch.clone()),
            _ => {}
        }
    }

    /// Queues what remains of a batch, after the plan has observed the revisions up to its outcome.
    pub(super) fn settle(
        &mut self,
        batch: Batch,
        outcome: BatchOutcome,
    ) -> Result<(), HistoryMismatch> {
        let count = batch.writes.len();
        match outcome {
            BatchOutcome::Written { .. } => return Ok(()),
            BatchOutcome::Unknown => {}
            BatchOutcome::GuardFailed => {
                // Otherwise the same batch would be sent forever.
                let mut writes = batch.writes.iter().zip(&batch.places);
                if writes.all(|(write, place)| self.steps[*place].write().as_ref() == Some(write)) {
                    return Err(HistoryMismatch);
                }
            }
            BatchOutcome::TooManyOperations if count > 1 => {
                let fewer = if count > TXN_OPS_MAX { TXN_OPS_MAX } else { count / 2 };
                self.keys_max = self.keys_max.min(fewer);
            }
            BatchOutcome::TooLarge if count > 1 => {
                let bytes: usize = batch.writes.iter().map(Write::bytes).sum();
                self.bytes_max = self.bytes_max.min(bytes / 2);
            }
            BatchOutcome::PermissionDenied | BatchOutcome::LeaseNotFound if count > 1 => {
                let (first, second) = batch.places.split_at(count / 2);
                self.queue.push_front(second.iter().copied().collect());
                self.queue.push_front(first.iter().copied().collect());
                return Ok(());
            }
            BatchOutcome::LeaseNotFound => {
                self.skip_leases(&BTreeSet::from([self.steps[batch.places[0]].lease()]));
            }
            BatchOutcome::PermissionDenied => {
                self.steps[batch.places[0]].obstacle = Some(SkipReason::PermissionDenied);
            }
            BatchOutcome::TooManyOperations | BatchOutcome::TooLarge => {
                self.steps[batch.places[0]].obstacle = Some(SkipReason::TooLarge);
            }
        }
        self.queue.push_front(batch.places.into());
        Ok(())
    }
}

/// The plan with one rule left out. Only the plan's own tests can switch one on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    /// A key that was created and deleted while its batch was in flight stays recreated.
    KeepsRevivedKeys,
    /// A batch whose response was lost counts as another client's write.
    ForgetsLostReplies,
}

#[cfg(test)]
thread_local! {
    pub(super) static ACTIVE_MUTANT: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

impl Mutant {
    #[cfg(test)]
    fn is_on(self) -> bool {
        ACTIVE_MUTANT.get() == Some(self)
    }

    #[cfg(not(test))]
    fn is_on(self) -> bool {
        false
    }
}
