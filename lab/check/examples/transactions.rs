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
//! In *write skew*, two concurrent transactions each read a key that the other writes, and both
//! commit. Snapshot isolation allows that, but serializability does not.
//!
//! A transaction has one to four *accesses*, each a read or a write of one key with equal chance.
//! The transactions commit one after another, each at its own *commit time*, and get overlapping
//! intervals around those times. The store keeps every version of a key, so a transaction can read
//! as of an earlier time.

use std::io::{self, BufWriter, Write};

use synod_check::generate::Random;

/// Any seed would do, but measurements are comparable only while it stays the same.
const SEED: u64 = 0x5eed;

/// The number of processes. Each runs one transaction at a time.
const PROCESSES: usize = 20;

/// The number of keys in use at any time. With fewer keys, more transactions conflict.
const ACTIVE_KEYS: usize = 10;

/// The writes after which a key is replaced by a new one. A read returns a key's whole list, so
/// without this limit the history would grow quadratically.
const WRITES_MAX: usize = 32;

/// The number of accesses in the longest transaction.
const LONGEST_TRANSACTION: usize = 4;

/// The commit time of the first transaction. It leaves room for a start before it.
const FIRST_COMMIT_TIME: u64 = 100;

/// The time from one commit to the next.
const COMMIT_SPACING: u64 = 2;

/// A transaction starts less than this long before its commit, and ends less than this long after
/// it. A larger number makes more transactions overlap.
const SPREAD: usize = 16;

/// In the store `stale`, one of this many transactions reads from the lagging replica.
const STALE_EVERY: u64 = 1000;

/// The time by which that replica lags. It is far more than [`SPREAD`], so that the replica misses
/// transactions that ended before the read began.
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
    let mut generator = Generator::new(datatype, store);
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

/// Who runs a transaction, and when.
struct Interval {
    process: usize,
    start: u64,
    end: u64,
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
    /// The end time of each process's latest transaction.
    busy_until: [u64; PROCESSES],
    /// The versions of each key, oldest first. A key is an index into this list.
    versions: Vec<Vec<Version>>,
    /// The keys in use. A *slot* is an index into this list.
    active_keys: Vec<usize>,
}

impl Generator {
    fn new(datatype: Datatype, store: Store) -> Generator {
        Generator {
            datatype,
            store,
            random: Random::new(SEED),
            busy_until: [0; PROCESSES],
            versions: (0..ACTIVE_KEYS).map(|_| Vec::new()).collect(),
            active_keys: (0..ACTIVE_KEYS).collect(),
        }
    }

    /// Runs the transaction with this index, counted from 0, and writes its line of the history.
    fn write_transaction(&mut self, out: &mut impl Write, index: u64) -> io::Result<()> {
        let commit_time = FIRST_COMMIT_TIME + COMMIT_SPACING * index;
        let Interval { process, start, end } = self.draw_interval(commit_time);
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

    /// Chooses an idle process, and an interval that contains the commit time.
    fn draw_interval(&mut self, commit_time: u64) -> Interval {
        // This loop ends: fewer than `SPREAD / COMMIT_SPACING` earlier transactions can still be
        // running, and there are more processes than that.
        let mut process = self.random.below(PROCESSES);
        while self.busy_until[process] >= commit_time {
            process = (process + 1) % PROCESSES;
        }
        // The transactions of one process must not overlap.
        let earliest_start = self.busy_until[process] + 1;
        let drawn_start = commit_time.saturating_sub(self.random.below(SPREAD) as u64);
        let start = earliest_start.max(drawn_start);
        let end = commit_time + self.random.below(SPREAD) as u64;
        self.busy_until[process] = end;
        Interval { process, start, end }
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
