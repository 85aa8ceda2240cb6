//! Writes a long history of transactions, to measure the checker with. The history is in JSON
//! lines, and is the same every time.
//!
//! `cargo run --release -p synod-check --example transactions -- append 1000000 > append.jsonl`
//!
//! The arguments are `append` (each key is a list) or `register`, the number of transactions, and
//! optionally the store:
//!
//! | store | behaviour |
//! |---|---|
//! | `serial` (the default) | A transaction reads and writes at one instant. |
//! | `snapshot` | It reads as of its start. Only write conflicts abort it, so write skew remains. |
//! | `stale` | As `serial`, but every thousandth transaction only reads, from a lagging replica. |
//!
//! A transaction has one to four accesses, each a read or a write of one key with equal chance. It
//! commits at its effect time, around which `schedule` gives it an interval. The store keeps every
//! version of a key, so a transaction can read as of an earlier time.

#[path = "../tests/check/referees/mod.rs"]
mod referees;

mod schedule;

use std::io::{self, BufWriter, Write};

use crate::referees::generate::Random;
use schedule::{Interval, Schedule};

/// Any seed would do, but measurements are comparable only while it stays the same.
const SEED: u64 = 0x5eed;

/// The number of keys in use at any time. With fewer keys, more transactions conflict.
const ACTIVE_KEYS: usize = 10;

/// The writes after which a key is replaced by a new one. A read returns a key's whole list, so
/// without this limit the history would grow quadratically.
const WRITES_MAX: usize = 32;

/// The number of accesses in the longest transaction.
const LONGEST_TRANSACTION: usize = 4;

/// In the store `stale`, one of this many transactions reads from the lagging replica.
const STALE_EVERY: u64 = 1000;

/// The time by which that replica lags. It is far more than a transaction lasts, so that the
/// replica misses transactions that ended before the read began.
const REPLICA_LAG: u64 = 200;

/// What a key holds.
#[derive(Clone, Copy, PartialEq)]
enum Datatype {
    /// A write appends a value, and a read returns all values.
    List,
    /// A read returns only the latest value.
    Register,
}

/// The simulated store. The table at the top of this file describes each.
#[derive(Clone, Copy, PartialEq)]
enum Store {
    Serial,
    Snapshot,
    Stale,
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let argument = |index: usize| arguments.get(index).map_or("", String::as_str);
    let datatype = if argument(0) == "register" { Datatype::Register } else { Datatype::List };
    let count: u64 = argument(1).parse().unwrap_or(1_000_000);
    let store = match argument(2) {
        "snapshot" => Store::Snapshot,
        "stale" => Store::Stale,
        _ => Store::Serial,
    };

    let mut out = BufWriter::with_capacity(1 << 20, io::stdout().lock());
    let mut generator = Generator::new(datatype, store, SEED);
    for index in 0..count {
        generator.write_transaction(&mut out, index)?;
    }
    out.flush()
}

/// A committed write of a key.
struct Version {
    commit_time: u64,
    value: u64,
}

/// A transaction that has not committed yet.
struct Transaction {
    /// The transaction sees the versions that were committed up to and including this time.
    read_time: u64,
    /// The key and the value of each write so far.
    writes: Vec<(usize, u64)>,
    /// Whether it writes a key that another transaction has changed since `read_time`.
    has_conflict: bool,
}

/// The store and its clients.
struct Generator {
    datatype: Datatype,
    store: Store,
    random: Random,
    schedule: Schedule,
    /// The versions of each key, oldest first. A key is an index into this list.
    versions: Vec<Vec<Version>>,
    /// The keys in use. A *slot* is an index into this list.
    active_keys: Vec<usize>,
}

impl Generator {
    fn new(datatype: Datatype, store: Store, seed: u64) -> Generator {
        Generator {
            datatype,
            store,
            random: Random::new(seed),
            schedule: Schedule::default(),
            versions: (0..ACTIVE_KEYS).map(|_| Vec::new()).collect(),
            active_keys: (0..ACTIVE_KEYS).collect(),
        }
    }

    /// Runs the transaction with this index, counted from 0, and writes its line of the history.
    fn write_transaction(&mut self, out: &mut impl Write, index: u64) -> io::Result<()> {
        let commit_time = schedule::effect_time(index);
        let below = |limit| self.random.below(limit as usize) as u64;
        let Interval { process, start, end } = self.schedule.draw(index, below);
        let is_stale = self.store == Store::Stale && index % STALE_EVERY == STALE_EVERY - 1;
        let read_time = match self.store {
            Store::Snapshot => start,
            Store::Stale if is_stale => commit_time - REPLICA_LAG,
            Store::Stale | Store::Serial => commit_time,
        };

        let mut transaction = Transaction { read_time, writes: Vec::new(), has_conflict: false };
        let mut accesses = Vec::new();
        let length = 1 + self.random.below(LONGEST_TRANSACTION);
        for position in 0..length {
            let slot = self.random.below(ACTIVE_KEYS);
            // The lagging replica only serves reads.
            let is_write = self.random.percent(50) && !is_stale;
            if is_write {
                // Every write has its own value, so that a read identifies the writes that it saw.
                let value = index * LONGEST_TRANSACTION as u64 + position as u64 + 1;
                accesses.push(self.write_key(&mut transaction, slot, value));
            } else {
                accesses.push(self.read_key(&transaction, slot));
            }
        }

        // The first committer wins. Otherwise this transaction would overwrite a version that it
        // has not seen, and that update would be lost.
        if !transaction.has_conflict {
            for (key, value) in transaction.writes {
                self.versions[key].push(Version { commit_time, value });
            }
        }
        let failure = if transaction.has_conflict { r#","type":"fail""# } else { "" };
        let accesses = accesses.join(",");
        write!(out, r#"{{"process":{process},"f":"txn","value":[{accesses}],"#)?;
        writeln!(out, r#""start":{start},"end":{end}{failure}}}"#)
    }

    /// Adds a write of the key in `slot` to the transaction, and returns the access as JSON.
    fn write_key(&mut self, transaction: &mut Transaction, slot: usize, value: u64) -> String {
        let key = self.active_keys[slot];
        let latest = self.versions[key].last();
        if latest.is_some_and(|version| version.commit_time > transaction.read_time) {
            transaction.has_conflict = true;
        }
        transaction.writes.push((key, value));

        // This also counts the transaction's writes of other keys, so a key may retire early. That
        // is harmless, because the limit only bounds the length of the lists.
        let is_key_full = self.versions[key].len() + transaction.writes.len() >= WRITES_MAX;
        if is_key_full {
            self.active_keys[slot] = self.versions.len();
            self.versions.push(Vec::new());
        }
        let function = match self.datatype {
            Datatype::List => "append",
            Datatype::Register => "w",
        };
        format!(r#"["{function}",{key},{value}]"#)
    }

    /// Reads the key in `slot`, and returns the access as JSON. The transaction sees the versions
    /// as of its read time, followed by its own writes.
    fn read_key(&self, transaction: &Transaction, slot: usize) -> String {
        let key = self.active_keys[slot];
        let versions = &self.versions[key];
        let visible =
            versions.partition_point(|version| version.commit_time <= transaction.read_time);
        let mut values: Vec<String> =
            versions[..visible].iter().map(|version| version.value.to_string()).collect();
        for (written_key, value) in &transaction.writes {
            if *written_key == key {
                values.push(value.to_string());
            }
        }
        let result = match self.datatype {
            Datatype::List => format!("[{}]", values.join(",")),
            Datatype::Register => values.pop().unwrap_or_else(|| "null".into()),
        };
        format!(r#"["r",{key},{result}]"#)
    }
}

/// On histories too long for brute force, the checker finds the level of the store.
#[cfg(test)]
mod tests {
    use synod_check::budget::Budget;
    use synod_check::formats::Reader;
    use synod_check::history::{Clock, History};
    use synod_check::verdict::Property;
    use synod_check::{Wanted, check};

    use super::{Datatype, Generator, Random, Store};

    /// The number of histories in a test. Debug builds are slow, and take fewer.
    const ROUNDS: u64 = if cfg!(debug_assertions) { 20 } else { 300 };

    fn history(datatype: Datatype, store: Store, seed: u64) -> History {
        // Neighbouring seeds of `Random` give overlapping sequences.
        let mut generator = Generator::new(datatype, store, Random::new(seed).bits());
        let mut text = Vec::new();
        for index in 0..500 {
            generator.write_transaction(&mut text, index).unwrap();
        }
        Reader::default().read_all(&text[..], "long").unwrap().remove(0)
    }

    /// The limit of steps is arbitrary; it stops a search that finds no order.
    fn holds(history: &History, level: Property) -> Option<bool> {
        check(history, Wanted::All, &Budget { steps_max: 2_000_000, ..Budget::default() })
            .decided(level)
    }

    /// A serial store is proved strictly serializable. A store of snapshots is proved snapshot
    /// isolated, although most of its histories are not serializable.
    #[test]
    fn each_store_has_its_level() {
        for datatype in [Datatype::Register, Datatype::List] {
            let mut skewed = 0;
            for seed in 0..ROUNDS {
                let serial = history(datatype, Store::Serial, seed);
                assert_eq!(holds(&serial, Property::Linearizable), Some(true), "seed {seed}");
                let snapshots = history(datatype, Store::Snapshot, seed);
                assert_eq!(
                    holds(&snapshots, Property::SnapshotIsolation),
                    Some(true),
                    "seed {seed}"
                );
                skewed += u64::from(holds(&snapshots, Property::Serializable) == Some(false));
            }
            assert!(skewed > ROUNDS / 2, "only {skewed} of {ROUNDS} have write skew");
        }
    }

    /// A serial store is never refuted, even if the times of different processes cannot be
    /// compared. The times then give no hint at the order, so the verdict may be unknown. Such
    /// searches are slow, so this test takes a quarter of the histories.
    #[test]
    fn without_a_clock_nothing_is_denied() {
        let mut verdicts = Vec::new();
        for seed in 0..ROUNDS / 4 {
            let mut history = history(Datatype::Register, Store::Serial, seed);
            history.clock = Clock::PerProcess;
            verdicts.push(holds(&history, Property::Serializable));
        }
        assert!(verdicts.contains(&Some(true)) && !verdicts.contains(&Some(false)), "{verdicts:?}");
    }
}
