//! Explanations are also true of anomalies that nobody designed: random replies are replaced by
//! other ones.

use crate::referees::generate;
use crate::referees::generate::Random;
use synod_check::history::{AccessKind, History, Key, Outcome, Reply};

use super::verifier::{Rejected, UNNAMED, verify};
use super::{assert_none, explanations, histories, plant, shown};

/// Gives a few reads and dequeues the result of another one on the same key. The percentages are
/// arbitrary: they must spoil most histories, and leave most replies correct.
fn corrupt(history: &mut History, random: &mut Random) {
    let mut replies: Vec<(Key, Reply)> = Vec::new();
    let mut reads: Vec<(Key, AccessKind)> = Vec::new();
    for operation in &history.operations {
        match operation.reply() {
            Some(reply @ (Reply::Value(_) | Reply::Values(_))) => {
                replies.push((operation.key, reply.clone()))
            }
            Some(Reply::Txn(accesses)) => {
                for read in accesses.iter().filter(|access| is_read(&access.kind)) {
                    reads.push((read.key, read.kind.clone()));
                }
            }
            _ => {}
        }
    }
    for operation in &mut history.operations {
        match &mut operation.outcome {
            Outcome::Ok(reply @ (Reply::Value(_) | Reply::Values(_))) if random.percent(12) => {
                *reply = any_of(&replies, operation.key, random);
            }
            // Every read-only transaction is a candidate, and some of the others.
            Outcome::Ok(Reply::Txn(accesses))
                if accesses.iter().all(|access| is_read(&access.kind)) || random.percent(30) =>
            {
                for access in accesses.iter_mut().filter(|access| is_read(&access.kind)) {
                    if random.percent(15) {
                        access.kind = any_of(&reads, access.key, random);
                    }
                }
            }
            _ => {}
        }
    }
}

fn is_read(kind: &AccessKind) -> bool {
    matches!(kind, AccessKind::Read(_) | AccessKind::ReadList(_))
}

/// A random one of the results that were seen on a key.
fn any_of<T: Clone>(all: &[(Key, T)], key: Key, random: &mut Random) -> T {
    let of_key: Vec<&T> =
        all.iter().filter(|(other, _)| *other == key).map(|(_, one)| one).collect();
    of_key[random.below(of_key.len())].clone()
}

/// Verifies every explanation of the generated histories. The verifier gives up on one that cites
/// too many operations. The test would prove little if that were common, so it allows one such
/// explanation for a hundred verified ones. It also demands a verified one for every two histories.
fn assert_verified(generate: impl Fn(u64) -> History) {
    let mut problems = Vec::new();
    let mut verified = 0;
    let mut unnamed = 0;
    let mut too_large = 0;
    for seed in 0..histories() {
        let history = generate(seed);
        for explanation in explanations(&history) {
            match verify(&history, &explanation) {
                Ok(found) => {
                    verified += 1;
                    unnamed += u64::from(found.anomaly == UNNAMED);
                }
                Err(Rejected::Unsupported) => too_large += 1,
                Err(why) => {
                    problems
                        .push(format!("seed {seed}: {why:?}\n  {}", shown(&history, &explanation)));
                    break;
                }
            }
        }
    }
    assert_none(&problems);
    println!(
        "{verified} explanations verified, {unnamed} of them without a pattern; {too_large} too large to verify"
    );
    assert!(
        verified > histories() / 2 && too_large * 100 <= verified,
        "{verified} verified, {too_large} too large"
    );
}

/// Explanations are true of correct histories of each model in which some replies were replaced.
#[test]
fn explanations_of_corrupted_replies_are_verified() {
    assert_verified(|seed| {
        let mut history = plant::correct(seed);
        // `!seed` gives other random numbers than those that generated the history.
        corrupt(&mut history, &mut Random::new(!seed));
        history
    });
}

/// Explanations are true of tiny random histories of registers.
#[test]
fn explanations_of_random_registers_are_verified() {
    assert_verified(|seed| generate::tiny(&mut Random::new(seed)));
}
