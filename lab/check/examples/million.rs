//! Writes a long linearizable history of a register or of etcd's store, to measure the checker
//! with. The history is in JSON lines, and is the same every time.
//!
//! `cargo run --release -p synod-check --example million -- register 1000000 > register.jsonl`
//!
//! The arguments are `register` or `etcd`, the number of operations, and optionally `stale`. With
//! `stale`, the reads among a few operations in the middle are outdated, so that the checker has a
//! violation to find.
//!
//! The operations are applied one after another, and `schedule` gives them overlapping intervals.

mod dice;
mod schedule;

use std::io::{self, BufWriter, Write};
use std::ops::Range;

use dice::Dice;
use schedule::{Interval, Schedule};

/// Any seed would do, but measurements are comparable only while it stays the same.
const SEED: u64 = 0x5eed;

/// The number of consecutive operations whose reads are stale. Not every operation is a read, so a
/// single one might plant no violation. The exact numbers are arbitrary.
const STALE_REGISTER_OPERATIONS: u64 = 20;
const STALE_ETCD_OPERATIONS: u64 = 5;

/// A write whose index is a multiple of this number saves the value that it replaces. Stale reads
/// of the register return that value. Saving it this rarely makes it, as a rule, too old for
/// concurrency to excuse the read.
const SAVE_OLD_VALUE_EVERY: u64 = 1000;

/// The number of revisions by which a stale read of etcd lags. It is far more than the number of
/// operations in flight, so that concurrency cannot excuse the read.
const STALE_REVISIONS: u64 = 100;

/// The number of keys in etcd's store. With fewer keys, more operations conflict.
const KEYS: usize = 100;

/// Added to a key's revision, it gives a revision that no key has, so that a comparison fails.
const UNREACHED_REVISIONS: u64 = 1_000_000_000;

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let model = arguments.first().map_or("register", String::as_str);
    let count: u64 = arguments.get(1).and_then(|word| word.parse().ok()).unwrap_or(1_000_000);
    let has_stale_reads = arguments.get(2).is_some_and(|word| word == "stale");
    let stale_range = |length: u64| {
        if has_stale_reads { count / 2..count / 2 + length } else { 0..0 }
    };

    let mut out = BufWriter::with_capacity(1 << 20, io::stdout().lock());
    match model {
        "register" => write_register(&mut out, count, stale_range(STALE_REGISTER_OPERATIONS))?,
        "etcd" => write_etcd(&mut out, count, stale_range(STALE_ETCD_OPERATIONS))?,
        _ => eprintln!("register or etcd, not {model}"),
    }
    out.flush()
}

/// Writes `count` operations on one register, half of them writes. A read is stale if its index is
/// in `stale`.
fn write_register(out: &mut impl Write, count: u64, stale: Range<u64>) -> io::Result<()> {
    let mut dice = Dice(SEED);
    let mut schedule = Schedule::default();
    // The value 0 stands for a register that was never written.
    let mut value = 0;
    let mut old_value = 0;
    for index in 0..count {
        let Interval { process, start, end } = schedule.draw(index, |limit| dice.below(limit));
        let is_write = dice.below(2) == 0;
        if is_write {
            if index % SAVE_OLD_VALUE_EVERY == 0 {
                old_value = value;
            }
            // Every write has its own value, so that a read identifies the write that it saw.
            value = index + 1;
        }
        let function = if is_write { "write" } else { "read" };
        let is_stale_read = !is_write && stale.contains(&index);
        let reported = if is_stale_read { old_value } else { value };

        write!(out, r#"{{"process":{process},"f":"{function}","key":"x","value":"#)?;
        match reported {
            0 => write!(out, "null")?,
            _ => write!(out, "{reported}")?,
        }
        writeln!(out, r#","start":{start},"end":{end}}}"#)?;
    }
    Ok(())
}

/// Writes `count` operations on etcd's store: 40% puts, 40% reads, 10% deletes and 10%
/// transactions. A read is stale if its index is in `stale`.
fn write_etcd(out: &mut impl Write, count: u64, stale: Range<u64>) -> io::Result<()> {
    let mut dice = Dice(SEED);
    let mut schedule = Schedule::default();
    // An empty etcd is at revision 1.
    let mut store = EtcdStore { entries: vec![None; KEYS], revision: 1 };
    for index in 0..count {
        let Interval { process, start, end } = schedule.draw(index, |limit| dice.below(limit));
        let key = dice.below(KEYS as u64) as usize;
        write!(out, r#"{{"process":{process},"start":{start},"end":{end},"#)?;
        match dice.below(10) {
            0..4 => store.put(out, key, index)?,
            4..8 => {
                let lag = if stale.contains(&index) { STALE_REVISIONS } else { 0 };
                store.range(out, key, lag)?;
            }
            8 => store.delete(out, key)?,
            _ => {
                // Three of four transactions succeed, so that both branches occur.
                let should_succeed = dice.below(4) > 0;
                if should_succeed {
                    store.successful_txn(out, key, index)?;
                } else {
                    store.failed_txn(out, key, index)?;
                }
            }
        }
        writeln!(out, "}}")?;
    }
    Ok(())
}

/// A key's value, with the metadata that etcd reports for it.
#[derive(Clone, Copy)]
struct Entry {
    value: u64,
    create_revision: u64,
    mod_revision: u64,
    /// The number of puts since the key was created.
    version: u64,
}

/// A sequential model of etcd. Each method that takes `out` performs one operation, and writes the
/// fields `request` and `reply` of its line.
struct EtcdStore {
    /// The entry of each key. The key with the index 7 is called `k7`.
    entries: Vec<Option<Entry>>,
    /// The store's revision, which grows by one with each change.
    revision: u64,
}

impl EtcdStore {
    fn put(&mut self, out: &mut impl Write, key: usize, value: u64) -> io::Result<()> {
        self.set(key, value);
        write!(out, r#""request":{{"put":{{"key":"k{key}","value":"{value}"}}}},"#)?;
        write!(out, r#""reply":{{"revision":{}}}"#, self.revision)
    }

    /// Reads a key. The reply claims a revision that is `lag` behind the true one.
    fn range(&self, out: &mut impl Write, key: usize, lag: u64) -> io::Result<()> {
        // A short history has fewer revisions than the lag, and etcd has none below 1.
        let revision = self.revision.saturating_sub(lag).max(1);
        write!(out, r#""request":{{"range":{{"key":"k{key}"}}}},"#)?;
        write!(out, r#""reply":{{"revision":{revision},{}}}"#, self.range_result(key))
    }

    fn delete(&mut self, out: &mut impl Write, key: usize) -> io::Result<()> {
        let deleted = u64::from(self.entries[key].take().is_some());
        // Deleting a missing key changes nothing, and so creates no revision.
        self.revision += deleted;
        write!(out, r#""request":{{"delete":{{"key":"k{key}"}}}},"#)?;
        write!(out, r#""reply":{{"revision":{},"deleted":{deleted}}}"#, self.revision)
    }

    /// A compare-and-swap that expects the key's true revision, and so puts the value.
    fn successful_txn(&mut self, out: &mut impl Write, key: usize, value: u64) -> io::Result<()> {
        write_txn_request(out, key, self.mod_revision(key), value)?;
        self.set(key, value);
        write!(out, r#""reply":{{"revision":{},"succeeded":true,"#, self.revision)?;
        write!(out, r#""replies":[{{"put":{{}}}}]}}"#)
    }

    /// A compare-and-swap that expects a wrong revision, and so only reads the key.
    fn failed_txn(&self, out: &mut impl Write, key: usize, value: u64) -> io::Result<()> {
        write_txn_request(out, key, self.mod_revision(key) + UNREACHED_REVISIONS, value)?;
        write!(out, r#""reply":{{"revision":{},"succeeded":false,"#, self.revision)?;
        write!(out, r#""replies":[{{"range":{{{}}}}}]}}"#, self.range_result(key))
    }

    /// Stores a value in a new revision.
    fn set(&mut self, key: usize, value: u64) {
        self.revision += 1;
        let mod_revision = self.revision;
        self.entries[key] = Some(match self.entries[key] {
            Some(old) => Entry { value, mod_revision, version: old.version + 1, ..old },
            None => Entry { value, mod_revision, create_revision: mod_revision, version: 1 },
        });
    }

    /// The revision of the key's last change. As in etcd, it is 0 for a missing key.
    fn mod_revision(&self, key: usize) -> u64 {
        self.entries[key].map_or(0, |entry| entry.mod_revision)
    }

    /// The fields `pairs` and `count` of the reply to a read of this key.
    fn range_result(&self, key: usize) -> String {
        let Some(entry) = self.entries[key] else {
            return r#""pairs":[],"count":0"#.to_string();
        };
        format!(
            concat!(
                r#""pairs":[{{"key":"k{}","value":"{}","create":{},"mod":{},"version":{}}}],"#,
                r#""count":1"#,
            ),
            key, entry.value, entry.create_revision, entry.mod_revision, entry.version,
        )
    }
}

/// Writes the request "if the key was last changed in the revision `expected`, put the value, or
/// else read the key".
fn write_txn_request(
    out: &mut impl Write,
    key: usize,
    expected: u64,
    value: u64,
) -> io::Result<()> {
    write!(out, r#""request":{{"txn":{{"#)?;
    write!(out, r#""compare":[{{"key":"k{key}","target":"mod","to":{expected}}}],"#)?;
    write!(out, r#""then":[{{"put":{{"key":"k{key}","value":"{value}"}}}}],"#)?;
    write!(out, r#""else":[{{"range":{{"key":"k{key}"}}}}]"#)?;
    write!(out, "}}}},")
}

#[cfg(test)]
mod tests {
    use synod_check::budget::Budget;
    use synod_check::formats::Reader;
    use synod_check::verdict::Property;
    use synod_check::{Wanted, check};

    /// Stale reads are still a violation if the history is so short that the store has fewer
    /// revisions than `STALE_REVISIONS` when they happen.
    #[test]
    fn a_short_history_can_be_stale() {
        let mut out = Vec::new();
        super::write_etcd(&mut out, 200, 100..100 + super::STALE_ETCD_OPERATIONS).unwrap();
        let histories = Reader::default().read_all(&out[..], "stale").unwrap();
        assert_eq!(
            check(&histories[0], Wanted::Only(&[Property::Linearizable]), &Budget::default())
                .decided(Property::Linearizable),
            Some(false)
        );
    }
}
