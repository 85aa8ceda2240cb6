//! Histories too long for brute force, from simulated stores of a known level: that level is found,
//! with an order that can be replayed.

use hashbrown::HashMap;
use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::generate::Random;
use synod_check::history::*;
use synod_check::ladder;
use synod_check::verdict::{Level, Verdict};

const ROUNDS: u64 = if cfg!(debug_assertions) { 20 } else { 300 };
const TRANSACTIONS: usize = 200;
const PROCESSES: usize = 8;

/// Registers under a store of this level, with few keys, so that much is concurrent: either every
/// transaction happens at one moment, or it has a snapshot as of its call, and does not write over
/// a newer one.
fn history(random: &mut Random, level: Level) -> History {
    let mut builder = Builder::new("long", "none", ModelKind::TxnRegister);
    let keys: Vec<Key> =
        (0..2 + random.below(6)).map(|key| builder.key(Datum::Int(key as i64))).collect();
    let mut versions: Vec<Vec<(i64, Value)>> = vec![Vec::new(); keys.len()];
    let mut free = [0i64; PROCESSES];
    for i in 0..TRANSACTIONS as i64 {
        let commit = 100 + 2 * i;
        let process = (0..PROCESSES)
            .cycle()
            .skip(random.below(PROCESSES))
            .take(PROCESSES)
            .find(|p| free[*p] < commit);
        let Some(process) = process else { continue };
        let invoked = (free[process] + 1).max(commit - random.below(20) as i64);
        let completed = commit + random.below(20) as i64;
        free[process] = completed;
        let read_at = if level == Level::Linearizable { commit } else { invoked };
        let (mut accesses, mut own) = (Vec::new(), vec![None; keys.len()]);
        let mut conflict = false;
        for at in 0..1 + random.below(4) as i64 {
            let key = random.below(keys.len());
            let kind = if random.percent(50) {
                conflict |= versions[key].last().is_some_and(|(moment, _)| *moment > read_at);
                own[key] = Some(builder.value(Datum::Int(4 * i + at + 1)));
                AccessKind::Write(own[key].unwrap_or(Value::NIL))
            } else {
                let before = versions[key].iter().rev().find(|(moment, _)| *moment <= read_at);
                AccessKind::Read(own[key].or(Some(before.map_or(Value::NIL, |(_, value)| *value))))
            };
            accesses.push(Access { key: keys[key], kind });
        }
        let accesses: Box<[Access]> = accesses.into();
        let outcome =
            if conflict { Outcome::Failed } else { Outcome::Ok(Reply::Txn(accesses.clone())) };
        if !conflict {
            versions
                .iter_mut()
                .zip(own)
                .for_each(|(versions, own)| versions.extend(own.map(|value| (commit, value))));
        }
        let process = builder.process(Datum::Int(process as i64));
        let (key, call, id) = (keys[0], Call::Txn(accesses), i as u64);
        builder.push(Operation { process, key, call, outcome, invoked, completed, id, line: 0 });
    }
    builder.finish()
}

/// Whether every read returns the last write when the transactions take effect in this order.
fn replays(history: &History, order: &[u32]) -> bool {
    let mut state: HashMap<Key, Value> = HashMap::new();
    let answered = history.operations.iter().filter(|operation| operation.is_ok()).count();
    order.len() == answered
        && order.iter().all(|&i| {
            let Some(Reply::Txn(accesses)) = history.operations[i as usize].reply() else {
                return false;
            };
            accesses.iter().all(|access| match access.kind {
                AccessKind::Write(value) => {
                    state.insert(access.key, value);
                    true
                }
                AccessKind::Read(Some(value)) => {
                    state.get(&access.key).copied().unwrap_or(Value::NIL) == value
                }
                _ => false,
            })
        })
}

fn holds(history: &History, level: Level) -> (Option<bool>, Verdict) {
    let report = ladder::check(history, &Budget { steps_max: 2_000_000, ..Budget::default() });
    let verdict = report.finding(level).map(|finding| finding.verdict.clone());
    (report.decided(level), verdict.expect("every level is judged"))
}

#[test]
fn a_serial_store_is_strictly_serializable() {
    for seed in 0..ROUNDS {
        let history = history(&mut Random::new(seed), Level::Linearizable);
        let (holds, verdict) = holds(&history, Level::Linearizable);
        assert_eq!(holds, Some(true), "seed {seed}: {verdict:?}");
        let Verdict::Holds(witness) = verdict else { continue };
        assert!(replays(&history, &witness.order), "seed {seed}");
    }
}

#[test]
fn a_store_of_snapshots_has_snapshot_isolation() {
    let mut skewed = 0;
    for seed in 0..ROUNDS {
        let history = history(&mut Random::new(seed), Level::SnapshotIsolation);
        let (held, verdict) = holds(&history, Level::SnapshotIsolation);
        assert_eq!(held, Some(true), "seed {seed}: {verdict:?}");
        skewed += u64::from(holds(&history, Level::Serializable).0 == Some(false));
    }
    assert!(skewed > ROUNDS / 2, "only {skewed} of {ROUNDS} have write skew");
}

/// Without a shared clock nothing hints at the order: it is found, or unknown within the budget,
/// and never denied.
#[test]
fn without_a_clock_nothing_is_denied() {
    let mut found = 0;
    for seed in 0..ROUNDS / 4 {
        let mut history = history(&mut Random::new(seed), Level::Linearizable);
        history.clock = Clock::PerProcess;
        let (holds, verdict) = holds(&history, Level::Serializable);
        assert_ne!(holds, Some(false), "seed {seed}: {verdict:?}");
        found += u64::from(holds == Some(true));
    }
    println!("found {found} of {}", ROUNDS / 4);
    assert!(found > 0, "none was found");
}
