//! Every verdict on transactions agrees with brute force, at every level, on a hundred thousand
//! random small histories.
//!
//! Each violation is checked as well: the reported operations violate the level by themselves. (In
//! debug builds two thousand; the full number takes a minute there.)

mod cases;
mod long;

use synod_check::assessment::Requirement;
use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::explain::words;
use synod_check::generate::Random;
use synod_check::history::*;
use synod_check::ruling::Ruling;
use synod_check::transactions::Judge;
use synod_check::verdict::{Level, Verdict};

use crate::planted::verifier::referee;

const ROUNDS: u64 = if cfg!(debug_assertions) { 2_000 } else { 100_000 };

/// What the transactions touch.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Registers,
    /// Registers whose values come twice.
    Repeated,
    Lists,
}

/// Transactions in some order of effect, which read what they should or, now and then, something
/// else.
fn history(random: &mut Random, kind: Kind) -> History {
    let model = if kind == Kind::Lists { ModelKind::ListAppend } else { ModelKind::TxnRegister };
    let mut builder = Builder::new("random", "none", model);
    let keys = 1 + random.below(3);
    let count = 2 + random.below(3) + usize::from(random.percent(20));
    let processes = 1 + random.below(4);
    let wrong = random.below(5) * 25;
    let names: Vec<Key> = (0..keys).map(|key| builder.key(Datum::Int(key as i64))).collect();
    let mut clocks = vec![0i64; processes];
    let mut written: Vec<Vec<Value>> = vec![Vec::new(); keys];
    let mut next = 1;
    for id in 0..count {
        let process = random.below(processes);
        let invoked = clocks[process] + random.below(6) as i64;
        let completed = invoked + random.below(8) as i64;
        clocks[process] = completed + 1;
        let before: Vec<usize> = written.iter().map(Vec::len).collect();
        let mut accesses = Vec::new();
        for _ in 0..1 + random.below(3) {
            let key = random.below(keys);
            let list = &mut written[key];
            let access = match (random.percent(50), kind) {
                (true, Kind::Lists) => {
                    list.push(builder.value(Datum::Int(next)));
                    next += 1;
                    AccessKind::Append(list[list.len() - 1])
                }
                (true, _) => {
                    let value = if kind == Kind::Repeated { random.below(3) as i64 } else { next };
                    next += 1;
                    list.push(builder.value(Datum::Int(value)));
                    AccessKind::Write(list[list.len() - 1])
                }
                (false, Kind::Lists) => {
                    let seen = if random.percent(wrong) {
                        random.below(list.len() + 1)
                    } else {
                        list.len()
                    };
                    AccessKind::ReadList(Some(list[..seen].into()))
                }
                (false, _) => {
                    let seen = if random.percent(wrong) {
                        random.below(list.len() + 1)
                    } else {
                        list.len()
                    };
                    AccessKind::Read(Some(
                        seen.checked_sub(1).map_or(Value::NIL, |last| list[last]),
                    ))
                }
            };
            accesses.push(Access { key: names[key], kind: access });
        }
        let reply: Box<[Access]> = accesses.into();
        let asked = |access: &Access| {
            let kind = match &access.kind {
                AccessKind::Read(_) => AccessKind::Read(None),
                AccessKind::ReadList(_) => AccessKind::ReadList(None),
                other => other.clone(),
            };
            Access { key: access.key, kind }
        };
        let call = Call::Txn(reply.iter().map(asked).collect());
        let outcome = match random.below(12) {
            0 => Outcome::Unknown,
            1 => Outcome::Failed,
            _ => Outcome::Ok(Reply::Txn(reply)),
        };
        if outcome == Outcome::Failed && random.percent(80) {
            // Most failed transactions leave no trace.
            written.iter_mut().zip(before).for_each(|(list, before)| list.truncate(before));
        }
        let process = builder.process(Datum::Int(process as i64));
        let key = names[0];
        builder.push(Operation {
            process,
            key,
            call,
            outcome,
            invoked,
            completed,
            id: id as u64,
            line: 0,
        });
    }
    builder.finish()
}

fn found(history: &History, level: Level) -> Verdict {
    Judge::new(history, &Budget::default()).level(level)
}

fn differ(history: &History, level: Level) -> bool {
    found(history, level).decided() != Some(referee::holds(history, level))
}

/// The history without what the disagreement does not need.
fn smallest(history: &History, level: Level) -> History {
    let mut keep: Vec<u32> = (0..history.operations.len() as u32).collect();
    let mut at = 0;
    while at < keep.len() {
        let mut less = keep.clone();
        less.remove(at);
        if differ(&history.restricted(&less), level) { keep = less } else { at += 1 }
    }
    history.restricted(&keep)
}

fn spelt(history: &History) -> String {
    let line = |operation: &Operation| {
        let (who, did) = (words::who(history, operation), words::did(history, operation));
        format!("{who} {did} [{}, {}]\n", operation.invoked, operation.completed)
    };
    history.operations.iter().map(line).collect()
}

fn sweep(kind: Kind) {
    let mut held = [0; Level::TRANSACTIONS.len()];
    for seed in 1..=ROUNDS {
        let history = history(&mut Random::new(seed), kind);
        let mut judge = Judge::new(&history, &Budget::default());
        for (level, held) in Level::TRANSACTIONS.into_iter().zip(&mut held) {
            let right = referee::holds(&history, level);
            let verdict = judge.level(level);
            if verdict.decided() != Some(right) {
                let small = smallest(&history, level);
                panic!(
                    "seed {seed}, {level:?}: found {:?}, brute force says {}\n{}",
                    found(&small, level),
                    referee::holds(&small, level),
                    spelt(&small)
                );
            }
            *held += u64::from(right);
            if let Verdict::Violated(evidence) = verdict {
                assert!(evidence.sufficient, "seed {seed}, {level:?}: {evidence:?}");
                assert!(
                    !evidence.operations.is_empty() && !evidence.reason.is_empty(),
                    "seed {seed}, {level:?}"
                );
            }
        }
    }
    for (level, held) in Level::TRANSACTIONS.into_iter().zip(held) {
        let part = held * 100 / ROUNDS;
        println!("{level:?} holds for {part} %");
        assert!((5..95).contains(&part), "{level:?} holds for {part} %: not a fair mix");
    }
}

/// Registers, each value written once.
#[test]
fn registers() {
    sweep(Kind::Registers);
}

/// Registers whose values come twice, so that a read does not say which write it saw.
#[test]
fn registers_with_repeated_values() {
    sweep(Kind::Repeated);
}

/// Lists.
#[test]
fn lists() {
    sweep(Kind::Lists);
}

/// The same transactions, each of which also reads and overwrites a key of its process. Snapshot
/// isolation then forces each snapshot to contain the previous transaction of that process.
fn with_session_keys(history: &History) -> History {
    let mut history = history.clone();
    let mut written: Vec<Vec<Value>> = vec![Vec::new(); history.processes.len()];
    for operation in &mut history.operations {
        let Outcome::Ok(Reply::Txn(accesses)) = &mut operation.outcome else { continue };
        let key = Key(history.keys.intern(Datum::Int(100 + i64::from(operation.process.0))));
        let value = Value(history.values.intern(Datum::Int(100 + operation.id as i64)));
        let earlier = &mut written[operation.process.0 as usize];
        let kinds = if history.model == ModelKind::ListAppend {
            [AccessKind::ReadList(Some(earlier[..].into())), AccessKind::Append(value)]
        } else {
            [
                AccessKind::Read(Some(*earlier.last().unwrap_or(&Value::NIL))),
                AccessKind::Write(value),
            ]
        };
        earlier.push(value);
        *accesses =
            accesses.iter().cloned().chain(kinds.map(|kind| Access { key, kind })).collect();
        operation.call = Call::Txn(accesses.clone());
    }
    history
}

/// Strong session snapshot isolation agrees with brute force.
#[test]
fn session_snapshots() {
    let requirement = Requirement::by_name("strong-session-snapshot-isolation").unwrap();
    let mut violated_by_sessions = 0;
    for seed in 1..=ROUNDS {
        let kind = [Kind::Lists, Kind::Registers, Kind::Repeated][seed as usize % 3];
        let history = history(&mut Random::new(seed), kind);
        if !history.operations.iter().all(Operation::is_ok) {
            continue;
        }
        let right = referee::holds(&with_session_keys(&history), Level::SnapshotIsolation);
        let ruling = Ruling::of(&history.clone().into(), requirement, &Budget::default());
        assert_eq!(ruling.holds, Some(right), "seed {seed}:\n{}", spelt(&history));
        violated_by_sessions +=
            u32::from(!right && referee::holds(&history, Level::SnapshotIsolation));
    }
    assert!(violated_by_sessions > 10, "{violated_by_sessions}");
}
