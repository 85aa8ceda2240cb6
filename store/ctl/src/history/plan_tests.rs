//! The plan against a model of a store, in which other clients write at the worst moments.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_core::Rng;

use super::plan::{ACTIVE_MUTANT, Batch, BatchOutcome, KeyStatus, Mutant, Plan, SkipReason};
use super::revision::{Change, ChangeKind, Content, Revision};

const KEYS: u64 = 12;
const ENDED_LEASE: i64 = 7;
/// The key that the user may not write.
const FORBIDDEN: [u8; 1] = [3];

#[derive(Default)]
struct Model {
    /// The content and the `mod_revision` of each key.
    keys: BTreeMap<Bytes, (Content, i64)>,
    /// The revisions from 1 on.
    revisions: Vec<Revision>,
    /// What other clients have last written to each key, after the revision to undo.
    later: BTreeMap<Bytes, Option<Content>>,
    operations_max: usize,
}

impl Model {
    fn content(&self, key: &Bytes) -> Option<Content> {
        self.keys.get(key).map(|(content, _)| content.clone())
    }

    fn write(&mut self, writes: impl IntoIterator<Item = (Bytes, Option<Content>)>) -> i64 {
        let number = self.revisions.len() as i64 + 1;
        let mut changes = Vec::new();
        for (key, after) in writes {
            let before = self.content(&key);
            let kind = match (&before, &after) {
                (None, None) => continue,
                (None, Some(_)) => ChangeKind::Created,
                (Some(_), Some(_)) => ChangeKind::Updated,
                (Some(_), None) => ChangeKind::Deleted,
            };
            match after.clone() {
                Some(content) => self.keys.insert(key.clone(), (content, number)),
                None => self.keys.remove(&key),
            };
            changes.push(Change { key, kind, before, after });
        }
        self.revisions.push(Revision { number, changes });
        number
    }

    /// Lets other clients put and delete keys, and often both in a row.
    fn interfere(&mut self, rng: &mut Rng) {
        while rng.below(3) == 0 {
            let key = key(rng.below(KEYS));
            let mut content = Some(content(format!("later {}", self.revisions.len()), 0));
            self.write([(key.clone(), content.clone())]);
            if rng.below(2) == 0 {
                content = None;
                self.write([(key.clone(), None)]);
            }
            self.later.insert(key, content);
        }
    }

    fn apply(&mut self, batch: &Batch) -> BatchOutcome {
        let writes = &batch.writes;
        if writes.len() > self.operations_max {
            return BatchOutcome::TooManyOperations;
        }
        if writes.iter().any(|write| write.key == FORBIDDEN[..]) {
            return BatchOutcome::PermissionDenied;
        }
        let mod_revision = |key| self.keys.get(key).map_or(0, |(_, revision)| *revision);
        if writes.iter().any(|write| mod_revision(&write.key) != write.guard) {
            return BatchOutcome::GuardFailed;
        }
        if writes.iter().flat_map(|write| &write.content).any(|content| content.lease != 0) {
            return BatchOutcome::LeaseNotFound;
        }
        let writes = writes.iter().map(|write| (write.key.clone(), write.content.clone()));
        BatchOutcome::Written { revision: self.write(writes) }
    }

    fn feed(&self, plan: &mut Plan) {
        for revision in &self.revisions[plan.last_seen() as usize..] {
            plan.observe(revision);
        }
    }

    /// Runs an undo of revision 2, which is stopped after `rounds_max` rounds.
    fn undo(&mut self, rng: &mut Rng, rounds_max: u64) -> Plan {
        let mut plan = Plan::new(self.revisions[1].clone());
        self.feed(&mut plan);
        // A batch without a response, which arrives after the next round's batches.
        let mut delayed: Vec<Batch> = Vec::new();
        for round in 0.. {
            assert!(round < 1000, "the undo ends");
            if round >= rounds_max {
                plan.abandon_pending();
            }
            let batches: Vec<Batch> = std::iter::from_fn(|| plan.next_batch()).take(2).collect();
            if batches.is_empty() {
                break;
            }
            let late = std::mem::take(&mut delayed);
            let mut outcomes = Vec::new();
            for batch in batches {
                self.interfere(rng);
                let outcome = match rng.below(8) {
                    0 => {
                        delayed.push(batch.clone());
                        BatchOutcome::Unknown
                    }
                    1 => {
                        self.apply(&batch);
                        BatchOutcome::Unknown
                    }
                    _ => self.apply(&batch),
                };
                plan.record(&batch, outcome);
                outcomes.push((batch, outcome));
            }
            for batch in late {
                self.interfere(rng);
                self.apply(&batch);
            }
            self.feed(&mut plan);
            for (batch, outcome) in outcomes {
                plan.settle(batch, outcome).expect("the history explains every failed guard");
            }
        }
        plan
    }
}

fn key(number: u64) -> Bytes {
    vec![number as u8].into()
}

fn content(value: impl Into<Bytes>, lease: i64) -> Content {
    Content { value: value.into(), lease }
}

/// Interrupts an undo and repeats it. Returns whether no later write is lost, and every other key
/// has its former content unless it must be skipped.
fn is_sound(seed: u64) -> bool {
    let rng = &mut Rng::new(seed);
    let mut model = Model { operations_max: 1 + rng.below(KEYS) as usize, ..Model::default() };
    let mut some_contents = |value: &'static str| -> Vec<_> {
        let mut any = || match rng.below(8) {
            0..3 => None,
            3 => Some(content(value, ENDED_LEASE)),
            _ => Some(content(value, 0)),
        };
        (0..KEYS).map(|number| (key(number), any())).collect()
    };
    let former = some_contents("former");
    let mistaken = some_contents("mistake");
    model.write(former.clone());
    model.write(mistaken.clone());
    model.interfere(rng);
    let rounds = rng.below(6);
    model.undo(rng, rounds);
    let plan = model.undo(rng, u64::MAX);
    let is_open = |status| matches!(status, KeyStatus::Pending | KeyStatus::Revived);
    assert!(!plan.steps().iter().any(|step| is_open(step.status())), "seed {seed}");

    former.into_iter().zip(mistaken).all(|((key, former), (_, mistaken))| {
        let has_lease = former.as_ref().is_some_and(|content| content.lease != 0);
        let expected = match model.later.get(&key) {
            Some(later) => later.clone(),
            None if has_lease || key == FORBIDDEN[..] => mistaken,
            None => former,
        };
        model.content(&key) == expected
    })
}

/// No later write is lost, and every other key has its former content, with lost replies, delayed
/// batches, refusals and an interruption.
#[test]
fn no_later_write_is_lost() {
    for seed in 0..5000 {
        assert!(is_sound(seed), "seed {seed}");
    }
}

/// The test above fails if either rule is left out.
#[test]
fn the_mutants_lose_a_later_deletion() {
    for mutant in [Mutant::KeepsRevivedKeys, Mutant::ForgetsLostReplies] {
        ACTIVE_MUTANT.set(Some(mutant));
        assert!(!(0..5000).all(is_sound), "{mutant:?}");
    }
}

/// Of two changes of a key in one revision, the first has the former content.
#[test]
fn a_key_that_a_revision_changes_twice_is_one_step() {
    let change = |number, kind, before, after| Change { key: key(number), kind, before, after };
    let changes = vec![
        change(1, ChangeKind::Deleted, Some(content("former", 0)), None),
        change(1, ChangeKind::Created, None, Some(content("new", 0))),
        change(2, ChangeKind::Created, None, Some(content("new", 0))),
        change(2, ChangeKind::Deleted, None, None),
    ];
    let mut plan = Plan::new(Revision { number: 5, changes });
    let batch = plan.next_batch().expect("a batch");
    let [write] = &batch.writes[..] else { panic!("one write: {batch:?}") };
    assert_eq!((write.guard, &write.content), (5, &Some(content("former", 0))));
    assert_eq!(plan.steps()[1].status(), KeyStatus::AlreadyUndone);
}

/// A guard that fails without a later change is an error, and is not retried forever.
#[test]
fn an_unexplained_failure_ends_the_undo() {
    let mut model = Model::default();
    model.write([(key(1), Some(content("a", 0))), (key(2), Some(content("b", ENDED_LEASE)))]);
    model.write([(key(1), None), (key(2), None)]);
    let mut plan = Plan::new(model.revisions[1].clone());
    plan.skip_leases(&BTreeSet::from([ENDED_LEASE]));
    let reason = SkipReason::LeaseEnded { lease: ENDED_LEASE };
    assert_eq!(plan.steps()[1].status(), KeyStatus::Skipped(reason));
    let batch = plan.next_batch().expect("a batch");
    assert!(plan.settle(batch, BatchOutcome::GuardFailed).is_err());
}
