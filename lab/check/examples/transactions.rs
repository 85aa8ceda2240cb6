//! Writes a long history of transactions as JSON lines, the same one every time, to measure the
//! checker with.
//!
//! `cargo run --release -p synod-check --example transactions -- append 1000000 > append.jsonl`: so
//! many transactions of one to four accesses, half of them writes, by twenty processes at once, on
//! ten keys at a time that each take 32 writes. `register` has registers in the place of lists. A
//! third word names the store: `serial` (the default) carries each transaction out at one moment;
//! `snapshot` reads at its beginning and refuses only a write over a newer one, so that write skew
//! remains; `stale` is serial, but each thousandth transaction only reads, from a replica that
//! lags.

use std::io::Write;

use synod_check::generate::Random;

const PROCESSES: usize = 20;
const KEYS_AT_ONCE: usize = 10;
const WRITES_MAX: usize = 32;

/// What a key holds, oldest first, with the moment of each write.
#[derive(Default)]
struct Versions {
    values: Vec<(u64, u64)>,
}

impl Versions {
    fn at(&self, moment: u64) -> &[(u64, u64)] {
        &self.values[..self.values.partition_point(|(written, _)| *written <= moment)]
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Append,
    Register,
}

#[derive(Clone, Copy, PartialEq)]
enum Store {
    Serial,
    Snapshot,
    Stale,
}

fn main() -> std::io::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let word = |at: usize| words.get(at).map_or("", String::as_str);
    let kind = if word(0) == "register" { Kind::Register } else { Kind::Append };
    let count: u64 = word(1).parse().unwrap_or(1_000_000);
    let store = match word(2) {
        "snapshot" => Store::Snapshot,
        "stale" => Store::Stale,
        _ => Store::Serial,
    };
    let mut out = std::io::BufWriter::with_capacity(1 << 20, std::io::stdout().lock());
    write(&mut out, kind, count, store)?;
    out.flush()
}

fn write(out: &mut impl Write, kind: Kind, count: u64, store: Store) -> std::io::Result<()> {
    let mut random = Random::new(0x5eed);
    let mut free = [0u64; PROCESSES];
    let mut keys: Vec<Versions> = Vec::new();
    keys.resize_with(KEYS_AT_ONCE, Versions::default);
    let mut active: Vec<usize> = (0..KEYS_AT_ONCE).collect();
    for i in 0..count {
        // Commits happen at the even moments 2i.
        let commit = 100 + 2 * i;
        let mut process = random.below(PROCESSES);
        while free[process] >= commit {
            process = (process + 1) % PROCESSES;
        }
        let start = (free[process] + 1).max(commit.saturating_sub(random.below(16) as u64));
        let end = commit + random.below(16) as u64;
        let lags = store == Store::Stale && i % 1000 == 999;
        let read_at = match store {
            Store::Snapshot => start,
            _ if lags => commit - 200,
            _ => commit,
        };
        free[process] = end;
        let mut accesses = Vec::new();
        let mut conflict = false;
        let mut written: Vec<(usize, u64)> = Vec::new();
        for at in 0..1 + random.below(4) {
            let slot = random.below(KEYS_AT_ONCE);
            let key = active[slot];
            if random.percent(50) && !lags {
                let value = i * 4 + at as u64 + 1;
                conflict |= keys[key].values.last().is_some_and(|(moment, _)| *moment > read_at);
                written.push((key, value));
                let f = if kind == Kind::Append { "append" } else { "w" };
                accesses.push(format!(r#"["{f}",{key},{value}]"#));
                if keys[key].values.len() + written.len() >= WRITES_MAX {
                    active[slot] = keys.len();
                    keys.push(Versions::default());
                }
                continue;
            }
            let seen = keys[key].at(read_at).iter().map(|(_, value)| *value);
            let own = written.iter().filter(|(own, _)| *own == key).map(|(_, value)| *value);
            let mut seen: Vec<String> = seen.chain(own).map(|value| value.to_string()).collect();
            let read = match kind {
                Kind::Append => format!("[{}]", seen.join(",")),
                Kind::Register => seen.pop().unwrap_or_else(|| "null".into()),
            };
            accesses.push(format!(r#"["r",{key},{read}]"#));
        }
        let end = if conflict {
            format!(r#""end":{end},"type":"fail""#)
        } else {
            written.iter().for_each(|(key, value)| keys[*key].values.push((commit, *value)));
            format!(r#""end":{end}"#)
        };
        let accesses = accesses.join(",");
        writeln!(
            out,
            r#"{{"process":{process},"f":"txn","value":[{accesses}],"start":{start},{end}}}"#
        )?;
    }
    Ok(())
}
