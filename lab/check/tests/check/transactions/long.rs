//! On histories too long for brute force, the checker finds the level of the simulated store that
//! produced them. An order that it returns can be replayed.

use hashbrown::HashMap;
use synod_check::budget::Budget;
use synod_check::builder::Builder;
use synod_check::generate::Random;
use synod_check::history::*;
use synod_check::ladder;
use synod_check::verdict::{Level, Verdict};

/// The number of histories in a test. Debug builds are slow, and take fewer.
const ROUNDS: u64 = if cfg!(debug_assertions) { 20 } else { 300 };
const TRANSACTIONS: usize = 200;
const PROCESSES: usize = 8;

/// The committed values of a register, each with the time of its commit, oldest first.
type Versions = Vec<(i64, Value)>;

fn value_at(versions: &Versions, time: i64) -> Value {
    versions.iter().rfind(|(commit, _)| *commit <= time).map_or(Value::NIL, |(_, value)| *value)
}

/// A history of a store of registers, with few keys so that transactions often conflict.
///
/// At `Level::Linearizable` a transaction reads at the moment of its commit. Otherwise it reads a
/// snapshot as of its call, and fails if a key that it writes has a newer version.
fn history(random: &mut Random, level: Level) -> History {
    let mut builder = Builder::new("long", "none", ModelKind::TxnRegister);
    let keys: Vec<Key> =
        (0..2 + random.below(6)).map(|key| builder.key(Datum::Int(key as i64))).collect();
    let mut versions: Vec<Versions> = vec![Vec::new(); keys.len()];
    let mut busy_until = [0i64; PROCESSES];
    for i in 0..TRANSACTIONS as i64 {
        // Transactions commit in the order of `i`. Each is called and answered up to 19 ticks away
        // from its commit, so many overlap. The offset keeps all times positive.
        let commit = 100 + 2 * i;
        let first = random.below(PROCESSES);
        let mut candidates = (first..PROCESSES).chain(0..first);
        let Some(process) = candidates.find(|&process| busy_until[process] < commit) else {
            continue;
        };
        let invoked = (busy_until[process] + 1).max(commit - random.below(20) as i64);
        let completed = commit + random.below(20) as i64;
        busy_until[process] = completed;

        let read_at = if level == Level::Linearizable { commit } else { invoked };
        let mut accesses = Vec::new();
        let mut own_writes = vec![None; keys.len()];
        let mut has_conflict = false;
        for at in 0..1 + random.below(4) as i64 {
            let key = random.below(keys.len());
            let kind = if random.percent(50) {
                has_conflict |= versions[key].last().is_some_and(|(moment, _)| *moment > read_at);
                // A transaction has at most four accesses, so this value is unique.
                let value = builder.value(Datum::Int(4 * i + at + 1));
                own_writes[key] = Some(value);
                AccessKind::Write(value)
            } else {
                AccessKind::Read(Some(own_writes[key].unwrap_or(value_at(&versions[key], read_at))))
            };
            accesses.push(Access { key: keys[key], kind });
        }
        let accesses: Box<[Access]> = accesses.into();
        let outcome = if has_conflict {
            Outcome::Failed
        } else {
            for (versions, written) in versions.iter_mut().zip(own_writes) {
                versions.extend(written.map(|value| (commit, value)));
            }
            Outcome::Ok(Reply::Txn(accesses.clone()))
        };
        let process = builder.process(Datum::Int(process as i64));
        // Every operation needs a key, but for a transaction only the keys of its accesses count.
        let key = keys[0];
        let call = Call::Txn(accesses);
        let id = i as u64;
        builder.push(Operation { process, key, call, outcome, invoked, completed, id, line: 0 });
    }
    builder.finish()
}

/// Whether every read returns the last write when the transactions take effect in this order.
fn replays(history: &History, order: &[u32]) -> bool {
    let mut state: HashMap<Key, Value> = HashMap::new();
    let answered = history.operations.iter().filter(|operation| operation.is_ok()).count();
    if order.len() != answered {
        return false;
    }
    for &i in order {
        let Some(Reply::Txn(accesses)) = history.operations[i as usize].reply() else {
            return false;
        };
        for access in accesses {
            let current = state.entry(access.key).or_insert(Value::NIL);
            match access.kind {
                AccessKind::Write(value) => *current = value,
                AccessKind::Read(Some(value)) if value == *current => {}
                _ => return false,
            }
        }
    }
    true
}

/// Whether a level holds, or `None` if that is unknown, and the verdict with its order or evidence.
/// The limit of steps is arbitrary; it keeps a search that finds no order from running for long.
fn holds(history: &History, level: Level) -> (Option<bool>, Verdict) {
    let report = ladder::check(history, &Budget { steps_max: 2_000_000, ..Budget::default() });
    let verdict = report.finding(level).map(|finding| finding.verdict.clone());
    (report.decided(level), verdict.expect("every level is judged"))
}

/// A store that runs each transaction at one moment is proved strictly serializable, which is what
/// linearizable means for transactions.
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

/// A store of snapshots is proved snapshot isolated, although most histories are not serializable.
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

/// A store that runs each transaction at one moment is never refuted, even if the times of
/// different processes cannot be compared. The times then give no hint at the order, so the verdict
/// may be unknown. Such searches are slow, so this test takes a quarter of the histories.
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
