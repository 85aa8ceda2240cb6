//! Writes a long linearizable history of a queue, stack, priority queue or set, the same one every
//! time, to measure the checker with.
//!
//! `cargo run --release -p synod-check --example elements -- queue 1000000 > queue.jsonl`; or
//! `stack`, `priority-queue`, `set` (adds and removes, and a read of all members every 10,000
//! operations), `growing-set` (adds, and one read at the end). A third word `lost` makes the store
//! lose an element in the middle. Twenty processes are at work at once; each operation takes effect
//! at a random moment between its two times.

mod schedule;

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;

use schedule::{Dice, PROCESSES, interval};

/// How many operations lie between two reads of all members.
const READ_EVERY: u64 = 10_000;

/// About how many elements there are at a time.
const INSIDE: usize = 1000;

fn main() -> std::io::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let kind = words.first().map_or("queue", String::as_str);
    let count: u64 = words.get(1).and_then(|word| word.parse().ok()).unwrap_or(1_000_000);
    let lost = words.get(2).is_some_and(|word| word == "lost").then_some(count / 2);
    if !["queue", "stack", "priority-queue", "set", "growing-set"].contains(&kind) {
        eprintln!("queue, stack, priority-queue, set or growing-set, not {kind}");
        return Ok(());
    }
    let mut out = std::io::BufWriter::with_capacity(1 << 20, std::io::stdout().lock());
    let model = if kind == "growing-set" { "set" } else { kind };
    writeln!(out, r#"{{"synod":"history","name":"{kind}","model":"{model}"}}"#)?;
    let mut dice = Dice(0x5eed);
    let mut free = [0u64; PROCESSES];
    let mut line: VecDeque<u64> = VecDeque::new();
    let mut sorted: BTreeSet<u64> = BTreeSet::new();
    for i in 0..count {
        let (process, start, end) = interval(&mut dice, &mut free, i);
        let set = model == "set";
        let inside = line.len().max(sorted.len());
        let take = kind != "growing-set" && dice.below(2 * INSIDE as u64) < inside as u64;
        let read = if kind == "growing-set" {
            i + 1 == count
        } else {
            set && i % READ_EVERY == READ_EVERY - 1
        };
        let element = if kind == "priority-queue" { dice.below(1 << 20) << 20 | i } else { i };
        let (f, value) = if read {
            let members: Vec<String> = sorted.iter().map(u64::to_string).collect();
            ("read", format!("[{}]", members.join(",")))
        } else if take && set {
            let nth = dice.below(sorted.len() as u64) as usize;
            let gone = sorted.iter().nth(nth).copied().unwrap_or_default();
            sorted.remove(&gone);
            ("remove", gone.to_string())
        } else if take {
            let taken = match kind {
                "queue" => line.pop_front(),
                "stack" => line.pop_back(),
                _ => sorted.pop_first(),
            };
            ("dequeue", taken.map_or("null".into(), |taken| taken.to_string()))
        } else {
            match kind {
                _ if lost == Some(i) => {}
                "queue" | "stack" => line.push_back(element),
                _ => _ = sorted.insert(element),
            }
            (if set { "add" } else { "enqueue" }, element.to_string())
        };
        writeln!(
            out,
            r#"{{"process":{process},"f":"{f}","value":{value},"start":{start},"end":{end}}}"#
        )?;
    }
    out.flush()
}
