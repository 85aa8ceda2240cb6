//! The histories that people bring: of weak stores, with repeated values, and with timeouts.

use std::collections::HashSet;

use serde_json::json;
use synod_check::budget::{Budget, Limit};
use synod_check::formats::Reader;
use synod_check::history::{Clock, Datum, History, ModelKind};
use synod_check::verdict::{Property, Report, Verdict};
use synod_check::{Wanted, check};

use crate::referees::generate::Random;

/// A store with versions, and its clients.
#[derive(Clone, Copy)]
struct Store {
    transactions: usize,
    clients: usize,
    keys: usize,
    /// The most keys that a transaction accesses.
    length: usize,
    /// The number of different values; 0 if they are unique.
    values: usize,
    /// A transaction may miss this many of the latest transactions of other processes.
    lag: usize,
    /// Whether only transactions that write nothing have that lag.
    has_serial_writers: bool,
    timeout_percent: usize,
}

const SERIAL: Store = Store {
    transactions: 3_000,
    clients: 5,
    keys: 10,
    length: 4,
    values: 5,
    lag: 0,
    has_serial_writers: false,
    timeout_percent: 0,
};

struct Transaction {
    process: usize,
    start: usize,
    /// `None` after a timeout.
    end: Option<usize>,
    /// Keys with their values. Every key starts with 0.
    reads: Vec<(usize, usize)>,
    writes: Vec<(usize, usize)>,
}

impl Store {
    /// Transaction `n` takes effect at time `10 n`, or not at all if it times out.
    fn run(self, seed: u64) -> Vec<Transaction> {
        let random = &mut Random::new(seed);
        // For each key, its values, each after the number of its writer.
        let mut versions = vec![vec![(0, 0)]; self.keys];
        // For each client: its process, when it became idle, and the last transaction that it saw.
        let mut clients: Vec<_> = (0..self.clients).map(|process| (process, 0, 0)).collect();
        let mut transactions = Vec::new();
        for number in 1..=self.transactions {
            let (process, idle_from, seen) = &mut clients[random.below(self.clients)];
            let keys = (0..=random.below(self.length)).map(|_| random.below(self.keys));
            let mut keys: Vec<usize> = keys.collect();
            keys.sort_unstable();
            keys.dedup();
            let mut writes = Vec::new();
            keys.retain(|&key| {
                let value = if self.values == 0 { number } else { random.below(self.values) };
                let is_written = random.below(2) == 0;
                writes.extend(is_written.then_some((key, value)));
                !is_written || (self.length > 1 && random.below(4) == 0)
            });
            let lag = if self.has_serial_writers && !writes.is_empty() { 0 } else { self.lag };
            let snapshot = (*seen).max((number - 1).saturating_sub(random.below(lag + 1)));
            let read =
                |key: usize| versions[key].iter().rfind(|(by, _)| *by <= snapshot).unwrap().1;
            let reads = keys.iter().map(|&key| (key, read(key))).collect();

            let is_lost = random.below(100) < self.timeout_percent;
            if !is_lost || random.below(2) == 0 {
                writes.iter().for_each(|&(key, value)| versions[key].push((number, value)));
            }
            let start = (*idle_from).max((10 * number).saturating_sub(random.below(50)));
            let end = (!is_lost).then_some(10 * number + random.below(9));
            *seen = if writes.is_empty() { snapshot } else { number };
            *idle_from = 10 * number + 9;
            transactions.push(Transaction { process: *process, start, end, reads, writes });
            *process += if is_lost { self.clients } else { 0 };
        }
        transactions
    }

    fn history(self, seed: u64) -> History {
        self.history_of(&self.run(seed))
    }

    fn history_of(self, transactions: &[Transaction]) -> History {
        let mut text = String::new();
        for Transaction { process, start, end, reads, writes } in transactions {
            let reads = reads.iter().map(|(key, value)| json!(["r", key, end.and(Some(value))]));
            let writes = writes.iter().map(|(key, value)| json!(["w", key, value]));
            let value: Vec<_> = reads.chain(writes).collect();
            let line =
                json!({"process": process, "f": "txn", "value": value, "start": start, "end": end});
            text += &format!("{line}\n");
        }
        let mut reader = Reader::default();
        reader.options.initial = Some(Datum::Int(0));
        reader.options.model = (self.length > 1).then_some(ModelKind::TxnRegister);
        reader.read_all(text.as_bytes(), "store").expect("a history").remove(0)
    }
}

/// The transactions that have started and those that have committed, as bits, and the store.
type State = (u64, u64, Vec<usize>);

/// The definition of the levels with a search: whether the transactions can continue from `state`
/// until all answered ones have committed. Only under snapshot isolation may they overlap.
fn can_finish(
    all: &[Transaction],
    level: Property,
    state: State,
    visited: &mut HashSet<State>,
) -> bool {
    let (started, committed, store) = &state;
    let has = |set: u64, index: usize| set >> index & 1 == 1;
    let unfinished = || (0..all.len()).filter(|&i| all[i].end.is_some() && !has(*committed, i));
    if unfinished().next().is_none() {
        return true;
    }
    if !visited.insert(state.clone()) {
        return false;
    }
    let may_start = |index: usize| {
        let this = &all[index];
        let must_wait = unfinished().any(|other| match level {
            Property::Linearizable => all[other].end < Some(this.start),
            Property::Sequential => other < index && all[other].process == this.process,
            _ => false,
        });
        let conflicts = (0..all.len()).filter(|&i| has(started & !committed, i)).any(|other| {
            let is_common = |(key, _): &(usize, usize)| this.writes.iter().any(|own| own.0 == *key);
            level != Property::SnapshotIsolation || all[other].writes.iter().any(is_common)
        });
        let reads_fit = this.end.is_none() || this.reads.iter().all(|&(key, is)| store[key] == is);
        !must_wait && !conflicts && reads_fit
    };
    (0..all.len()).filter(|&index| !has(*committed, index)).any(|index| {
        let mut next = state.clone();
        if has(*started, index) {
            next.1 |= 1 << index;
            all[index].writes.iter().for_each(|&(key, value)| next.2[key] = value);
        } else if may_start(index) {
            next.0 |= 1 << index;
        } else {
            return false;
        }
        can_finish(all, level, next, visited)
    })
}

/// Lets a third of the reads return the value of any write of their key.
fn spoil_reads(all: &mut [Transaction], random: &mut Random) {
    let writes: Vec<(usize, usize)> = all.iter().flat_map(|one| one.writes.clone()).collect();
    for read in all.iter_mut().flat_map(|one| &mut one.reads) {
        let of_key: Vec<_> = writes.iter().filter(|write| write.0 == read.0).collect();
        if !of_key.is_empty() && random.below(3) == 0 {
            *read = *of_key[random.below(of_key.len())];
        }
    }
}

/// The completions are erased too, because they would give the search a perfect first guess.
fn without_times(mut history: History) -> History {
    history.clock = Clock::PerProcess;
    history.operations.iter_mut().for_each(|operation| operation.completed = operation.invoked);
    history
}

fn require(history: &History, level: Property) -> Report {
    check(history, Wanted::Required(&[level]), &Budget::default())
}

fn limit(report: &Report, level: Property) -> Option<Limit> {
    match &report.finding(level)?.verdict {
        Verdict::Unknown(exhausted) => Some(exhausted.limit),
        _ => None,
    }
}

/// The search for an order of transactions decides every history, and as the definition does. The
/// longer histories make it learn, and assume real time.
#[test]
fn the_search_for_transactions_agrees_with_the_definition() {
    let seeds = if cfg!(debug_assertions) { 60 } else { 3_000 };
    let seeds = std::env::var("SYNOD_HISTORIES").map_or(seeds, |n| n.parse().expect("a number"));
    for (level, transactions, timeout_percent) in [
        (Property::Linearizable, 40, 10),
        (Property::Sequential, 36, 3),
        (Property::Serializable, 11, 10),
        (Property::SnapshotIsolation, 8, 10),
    ] {
        let mut violated = 0;
        for seed in 0..seeds {
            let (keys, values, lag) = (3, [3, 6, 0][seed as usize % 3], 3 + seed as usize % 8);
            let store =
                Store { transactions, clients: 3, keys, values, lag, timeout_percent, ..SERIAL };
            let mut all = store.run(seed);
            // A lag alone seldom violates the levels that ignore time and sessions.
            if level >= Property::Serializable {
                spoil_reads(&mut all, &mut Random::new(seed));
            }
            let expected = can_finish(&all, level, (0, 0, vec![0; keys]), &mut HashSet::new());
            let report = check(&store.history_of(&all), Wanted::Only(&[level]), &Budget::default());
            let finding = report.finding(level).expect("it applies");
            assert_eq!(finding.verdict.decided(), Some(expected), "seed {seed}: {finding:?}");
            assert_eq!(finding.algorithm, "dependencies", "seed {seed}: {finding:?}");
            violated += u64::from(!expected);
        }
        assert!(violated > 0 && violated < seeds, "{level:?}: {violated} are violated");
    }
}

#[test]
fn long_histories_with_repeated_values_are_decided() {
    for timeout_percent in [0, 10] {
        let history = Store { timeout_percent, ..SERIAL }.history(1);
        assert_eq!(
            require(&history, Property::Linearizable).strongest(),
            Some(Property::Linearizable)
        );
    }
    let store = Store { clients: 20, keys: 2_000, length: 15, values: 30, ..SERIAL };
    let untimed = without_times(store.history(1));
    for level in [Property::Serializable, Property::SnapshotIsolation, Property::Causal] {
        assert_eq!(require(&untimed, level).decided(level), Some(true), "{level:?}");
    }
}

#[test]
fn a_lagging_store_with_repeated_values_has_the_weak_levels() {
    let history = Store { keys: 100, lag: 10, ..SERIAL }.history(1);
    for level in [Property::Causal, Property::ReadAtomic, Property::ReadCommitted] {
        assert_eq!(require(&history, level).decided(level), Some(true), "{level:?}");
    }
}

/// Stale readers cost no search: the steps suffice although they are few.
#[test]
fn stale_readers_are_serializable() {
    let store = Store { keys: 100, values: 0, lag: 20, has_serial_writers: true, ..SERIAL };
    let budget = Budget { steps_max: 1_000_000, ..Budget::default() };
    let report = check(&store.history(1), Wanted::All, &budget);
    assert_eq!(report.decided(Property::Linearizable), Some(false));
    assert_eq!(report.decided(Property::Serializable), Some(true));
}

/// A required level gets the verdict that it has among all levels, on any number of threads.
#[test]
fn a_required_level_is_decided_and_the_others_say_why_not() {
    let lagging = Store { keys: 100, values: 0, lag: 20, timeout_percent: 5, ..SERIAL };
    let registers = Store { length: 1, ..lagging };
    for (store, levels) in
        [(lagging, &Property::TRANSACTIONS[..]), (registers, &Property::OPERATIONS[..])]
    {
        let history = store.history(1);
        let all = check(&history, Wanted::All, &Budget { threads: 2, ..Budget::default() });
        assert_eq!(all.decided(Property::Causal), Some(true));
        for &level in levels {
            assert_eq!(require(&history, level).decided(level), all.decided(level), "{level:?}");
        }
        let report = require(&history, Property::Causal);
        assert_eq!(limit(&report, Property::Sequential), Some(Limit::NotRequired));
        assert_eq!(report.staleness, None);
    }
}

/// Plain vector clocks for these 2,000 sessions would take 80 MB.
#[test]
fn timeouts_do_not_multiply_the_memory_of_the_causal_levels() {
    let store = Store {
        transactions: 20_000,
        length: 1,
        values: 0,
        lag: 20,
        timeout_percent: 10,
        ..SERIAL
    };
    let levels = [Property::CausalConvergence, Property::CausalMemory, Property::Pram];
    let budget = Budget { memory_max: 16 << 20, steps_max: 1_000_000, ..Budget::default() };
    let history = store.history(1);
    for level in levels {
        let report = check(&history, Wanted::Required(&[level]), &budget);
        assert_eq!(report.decided(level), Some(true), "{:?}", report.finding(level));
    }
}

#[test]
fn an_unknown_verdict_names_the_limit_that_was_reached() {
    let (history, level) = (without_times(SERIAL.history(1)), Property::Serializable);
    for (budget, expected) in [
        (Budget { memory_max: 100_000, steps_max: 1_000_000, ..Budget::default() }, Limit::Memory),
        (Budget { steps_max: 1_000, ..Budget::default() }, Limit::Steps),
    ] {
        assert_eq!(limit(&check(&history, Wanted::All, &budget), level), Some(expected));
    }

    let mut text = r#"{"process":0,"f":"read","value":7,"start":2000,"end":2001}"#.to_string();
    for process in 1..=1_100 {
        text += &json!({"process": process, "f": "incr", "value": 1, "start": process}).to_string();
    }
    let report = require(&crate::common::history(&text), Property::Linearizable);
    assert_eq!(limit(&report, Property::Linearizable), Some(Limit::OpenOperations));
}
