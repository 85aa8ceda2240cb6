//! Every verdict on transactions agrees with brute force, at every level, on random small
//! histories.
//!
//! Brute force is `planted::verifier::referee`, which enumerates the executions that the definition
//! of a level allows and shares no code with the checker. Each violation must also come with a
//! reason, and with operations that show it by themselves. A test *sweeps* over a hundred thousand
//! histories, or two thousand in debug builds, where the full number takes a minute. If the
//! verdicts differ, the history is *shrunk* before it is printed: the operations that the
//! difference does not need are removed.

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

use crate::common::shrunk;
use crate::planted::verifier::referee;

const ROUNDS: u64 = if cfg!(debug_assertions) { 2_000 } else { 100_000 };

/// What the transactions touch.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Registers,
    /// Registers to which the same value may be written again.
    Repeated,
    Lists,
}

/// A store that runs one transaction after another, and may answer a read with an old version.
struct Store {
    kind: Kind,
    keys: Vec<Key>,
    /// All values that were written to each key, in order.
    written: Vec<Vec<Value>>,
    /// The next unique value.
    next: i64,
    /// The share of reads that return a random version.
    stale_percent: usize,
}

impl Store {
    /// Draws a write or a read of some key, and applies it.
    fn access(&mut self, random: &mut Random, builder: &mut Builder) -> Access {
        let at = random.below(self.keys.len());
        let kind = if random.percent(50) {
            self.write(random, builder, at)
        } else {
            self.read(random, at)
        };
        Access { key: self.keys[at], kind }
    }

    fn write(&mut self, random: &mut Random, builder: &mut Builder, at: usize) -> AccessKind {
        let number = if self.kind == Kind::Repeated { random.below(3) as i64 } else { self.next };
        self.next += 1;
        let value = builder.value(Datum::Int(number));
        self.written[at].push(value);
        if self.kind == Kind::Lists { AccessKind::Append(value) } else { AccessKind::Write(value) }
    }

    fn read(&self, random: &mut Random, at: usize) -> AccessKind {
        let mut seen = &self.written[at][..];
        if random.percent(self.stale_percent) {
            seen = &seen[..random.below(seen.len() + 1)];
        }
        match self.kind {
            Kind::Lists => {
                let mut list = seen.to_vec();
                // A prefix always has the appends of each transaction together and in order, so a
                // few reads lose an element or swap two.
                if list.len() >= 2 && random.percent(10) {
                    let at = random.below(list.len() - 1);
                    if random.percent(50) {
                        list.remove(at);
                    } else {
                        list.swap(at, at + 1);
                    }
                }
                AccessKind::ReadList(Some(list.into()))
            }
            _ => AccessKind::Read(Some(seen.last().copied().unwrap_or(Value::NIL))),
        }
    }
}

/// An access as it is in a call, where a read has no result.
fn without_result(access: &Access) -> Access {
    let kind = match &access.kind {
        AccessKind::Read(_) => AccessKind::Read(None),
        AccessKind::ReadList(_) => AccessKind::ReadList(None),
        other => other.clone(),
    };
    Access { key: access.key, kind }
}

/// Two to five transactions on up to three keys. They take effect in the order in which they are
/// drawn, which need not be the order of their times. Five are rare, because brute force takes
/// factorial time. The other probabilities only serve to make every level hold for some histories
/// and fail for others.
fn history(random: &mut Random, kind: Kind) -> History {
    let model = if kind == Kind::Lists { ModelKind::ListAppend } else { ModelKind::TxnRegister };
    let mut builder = Builder::new("random", "none", model);
    let keys = 1 + random.below(3);
    let count = 2 + random.below(3) + usize::from(random.percent(20));
    let processes = 1 + random.below(4);
    let mut store = Store {
        kind,
        keys: (0..keys).map(|key| builder.key(Datum::Int(key as i64))).collect(),
        written: vec![Vec::new(); keys],
        next: 1,
        stale_percent: random.below(5) * 25,
    };
    let mut clocks = vec![0i64; processes];
    for id in 0..count as u64 {
        let process = random.below(processes);
        let invoked = clocks[process] + random.below(6) as i64;
        let completed = invoked + random.below(8) as i64;
        clocks[process] = completed + 1;
        let before = store.written.clone();
        let length = 1 + random.below(3);
        let reply: Box<[Access]> =
            (0..length).map(|_| store.access(random, &mut builder)).collect();
        let call = Call::Txn(reply.iter().map(without_result).collect());
        let outcome = match random.below(12) {
            0 => Outcome::Unknown,
            1 => Outcome::Failed,
            _ => Outcome::Ok(Reply::Txn(reply)),
        };
        // Most failed transactions are rolled back. The writes of the others stay visible, so that
        // a later transaction can read a value that was never committed.
        if outcome == Outcome::Failed && random.percent(80) {
            store.written = before;
        }
        let process = builder.process(Datum::Int(process as i64));
        // Every operation needs a key, but for a transaction only the keys of its accesses count.
        let key = store.keys[0];
        builder.push(Operation { process, key, call, outcome, invoked, completed, id, line: 0 });
    }
    builder.finish()
}

fn by_checker(history: &History, level: Level) -> Verdict {
    Judge::new(history, &Budget::default()).level(level)
}

fn differ(history: &History, level: Level) -> bool {
    by_checker(history, level).decided() != Some(referee::holds(history, level))
}

/// The transactions, one on each line, for the message of a failed test.
fn listing(history: &History) -> String {
    let line = |operation: &Operation| {
        let (who, did) = (words::who(history, operation), words::did(history, operation));
        format!("{who} {did} [{}, {}]\n", operation.invoked, operation.completed)
    };
    history.operations.iter().map(line).collect()
}

/// Compares the verdicts at every level. Each level must hold for 5 to 94 % of the histories, or
/// else a checker that always gives one verdict would hardly be tested.
fn sweep(kind: Kind) {
    let mut held = [0; Level::TRANSACTIONS.len()];
    for seed in 1..=ROUNDS {
        let history = history(&mut Random::new(seed), kind);
        let mut judge = Judge::new(&history, &Budget::default());
        for (level, held) in Level::TRANSACTIONS.into_iter().zip(&mut held) {
            let expected = referee::holds(&history, level);
            let verdict = judge.level(level);
            if verdict.decided() != Some(expected) {
                let small = shrunk(&history, |part| differ(part, level));
                panic!(
                    "seed {seed}, {level:?}: found {:?}, brute force says {}\n{}",
                    by_checker(&small, level),
                    referee::holds(&small, level),
                    listing(&small)
                );
            }
            *held += u64::from(expected);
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
        let percent = held * 100 / ROUNDS;
        println!("{level:?} holds for {percent} %");
        assert!((5..95).contains(&percent), "{level:?} holds for {percent} %: not a fair mix");
    }
}

/// The verdicts agree on registers to which each value is written once.
#[test]
fn registers() {
    sweep(Kind::Registers);
}

/// The verdicts agree on registers whose values repeat, so that a read does not say which write it
/// saw.
#[test]
fn registers_with_repeated_values() {
    sweep(Kind::Repeated);
}

/// The verdicts agree on lists.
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
        // The offset 100 keeps the new keys and values apart from the history's own.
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

/// Strong session snapshot isolation agrees with brute force. This level adds to snapshot isolation
/// that a transaction sees the earlier ones of its process. Brute force does not know the level, so
/// it checks plain snapshot isolation of the history with a key for each process.
#[test]
fn session_snapshots() {
    let requirement = Requirement::by_name("strong-session-snapshot-isolation").unwrap();
    let mut violated_by_sessions = 0;
    for seed in 1..=ROUNDS {
        let kind = [Kind::Lists, Kind::Registers, Kind::Repeated][seed as usize % 3];
        let history = history(&mut Random::new(seed), kind);
        // `with_session_keys` extends only answered transactions, so it cannot express the sessions
        // of a history that has others.
        if !history.operations.iter().all(Operation::is_ok) {
            continue;
        }
        let expected = referee::holds(&with_session_keys(&history), Level::SnapshotIsolation);
        let ruling = Ruling::of(&history.clone().into(), requirement, &Budget::default());
        assert_eq!(ruling.holds, Some(expected), "seed {seed}:\n{}", listing(&history));
        violated_by_sessions +=
            u32::from(!expected && referee::holds(&history, Level::SnapshotIsolation));
    }
    // Some histories must fail only because of their sessions, or that rule would be untested.
    assert!(violated_by_sessions > 10, "{violated_by_sessions}");
}
