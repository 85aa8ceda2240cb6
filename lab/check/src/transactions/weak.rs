//! The levels without a search: read committed, read atomic, and causal consistency.
//!
//! Each requires an order of all writes that contains certain pairs, and such an order exists
//! exactly if the pairs have no cycle (Biswas and Enea 2019). Read committed: each reader after the
//! writers that it read, appends in their order. Read atomic: besides, if a transaction saw one
//! write of another, then that one's writes of the other keys that it read come before (or are)
//! what it read. Causal: the same for its whole causal past. For one reader that needs a scan of
//! the smaller of two sets of keys, or at the newest write of each session by vector clocks, as in
//! AWDIT (Møldrup and Pavlogiannis 2025): `n^1.5` and `n k`, for k sessions.

use super::causes::{Causes, earlier_of, way};
use super::facts::{Facts, INITIAL};
use super::order::{Order, any_order};
use super::pairs::{NONE, Pairs};
use super::precedence::{sessions, writers};
use super::rows::Rows;
use super::search::SearchOutcome;
use super::short_cycle;
use crate::budget::Budget;
use crate::history::History;
use crate::verdict::Level;

/// Judges one of the three levels.
pub(super) fn check(
    history: &History,
    facts: &Facts,
    level: Level,
    budget: &Budget<'_>,
) -> SearchOutcome {
    let count = facts.len() as u32;
    let mut pairs = Pairs { pairs: Vec::with_capacity(2 * facts.len()), because: Vec::new() };
    for reader in 0..count {
        for read in facts.reads.row(reader).iter().filter(|read| read.from != INITIAL) {
            pairs.add(read.from, reader, NONE);
        }
    }
    let mut moments = count;
    let mut shown = Rows::default();
    if level == Level::Causal {
        sessions(history, facts, &mut |earlier, later| pairs.add(earlier, later, NONE));
        (moments, shown) = beginnings(facts, &mut pairs);
    }
    let seen = pairs.pairs.len();
    lists(facts, &mut pairs);
    let through = match level {
        Level::ReadAtomic => atomic(facts, &mut pairs),
        Level::Causal => {
            let caused = Causes::new(facts, moments, &pairs.pairs[..seen]);
            match caused.and_then(|causes| causes.check(history, &shown, budget, &mut pairs)) {
                Ok(()) => Ok(()),
                Err(found) => return found,
            }
        }
        _ => Ok(()),
    };
    if let Err(transactions) = through {
        return SearchOutcome::Contradiction(transactions);
    }
    let Err(left) = Order::new(moments, &pairs.pairs, any_order) else {
        return SearchOutcome::Order(Vec::new());
    };
    let cycle =
        short_cycle::shortest(moments, &pairs.pairs, &left, |moment| u32::from(moment < count));
    let mut transactions = cycle.clone();
    for (at, &earlier) in cycle.iter().enumerate() {
        let later = cycle[(at + 1) % cycle.len()];
        let of_pair = |(pair, _): &(&(u32, u32), &u32)| **pair == (earlier, later);
        let reasons =
            pairs.pairs.iter().zip(&pairs.because).filter(of_pair).map(|(_, because)| *because);
        // A pair that needs no reader says it best.
        let Some(reader) = reasons.max().filter(|reader| *reader != NONE) else { continue };
        transactions.extend(way(&earlier_of(moments, &pairs.pairs[..seen]), earlier, reader));
    }
    SearchOutcome::Contradiction(of_transactions(count, transactions))
}

fn of_transactions(count: u32, mut moments: Vec<u32>) -> Vec<u32> {
    moments.retain(|moment| *moment < count);
    moments
}

/// A reader of a list sees every transaction in it. A helper for each length that was read stands
/// for all of them. Returns the number of moments, and for each reader the keys with their helpers.
fn beginnings(facts: &Facts, pairs: &mut Pairs) -> (u32, Rows<(u32, u32)>) {
    let mut helpers = facts.len() as u32;
    let mut shown = Vec::new();
    for list in &facts.lists {
        let mut reads = list.reads.clone();
        reads.sort_unstable_by_key(|(_, length)| *length);
        let mut known = 0;
        for group in reads.chunk_by(|one, other| one.1 == other.1).filter(|group| group[0].1 > 0) {
            let length = group[0].1 as usize;
            if known > 0 {
                pairs.add(helpers - 1, helpers, NONE);
            }
            list.order[known..length].iter().for_each(|writer| pairs.add(*writer, helpers, NONE));
            for &(reader, _) in group {
                pairs.add(helpers, reader, NONE);
                shown.push((reader, (list.key, helpers)));
            }
            known = length;
            helpers += 1;
        }
    }
    (helpers, Rows::new(facts.len(), shown.iter().copied()))
}

/// Appends in the order that was read, then those that were never seen.
fn lists(facts: &Facts, pairs: &mut Pairs) {
    let writers = if facts.lists.is_empty() { Rows::default() } else { writers(facts) };
    let mut shown = vec![NONE; facts.len()];
    for list in &facts.lists {
        list.order.windows(2).for_each(|pair| pairs.add(pair[0], pair[1], NONE));
        list.order.iter().for_each(|writer| shown[*writer as usize] = list.key);
        let Some(&newest) = list.order.last() else { continue };
        for &writer in
            writers.row(list.key).iter().filter(|writer| shown[**writer as usize] != list.key)
        {
            pairs.add(newest, writer, NONE);
        }
    }
}

/// For each reader and each transaction that it saw: the keys that the one read and the other
/// wrote.
fn atomic(facts: &Facts, pairs: &mut Pairs) -> Result<(), Vec<u32>> {
    let lists = facts.lists.iter().enumerate().flat_map(|(at, list)| {
        list.reads.iter().map(move |&(reader, length)| (reader, (at as u32, length)))
    });
    let lists = Rows::new(facts.len(), lists);
    // Who was seen by the reader last looked at, and in which of its lists.
    let mut seen_by = vec![(NONE, 0u64); facts.len()];
    let mut seen: Vec<u32> = Vec::new();
    for reader in 0..facts.len() as u32 {
        let reads = facts.reads.row(reader);
        seen.clear();
        let mut see = |writer: u32, bit: u64| {
            let known = &mut seen_by[writer as usize];
            if known.0 != reader {
                *known = (reader, 0);
                seen.push(writer);
            }
            known.1 |= bit;
        };
        reads.iter().filter(|read| read.from != INITIAL).for_each(|read| see(read.from, 0));
        // Only the first lists of a transaction have a bit; in the others one has to look.
        let bit = |at: usize| if at < 64 { 1u64 << at } else { 0 };
        for (at, &(list, length)) in lists.row(reader).iter().enumerate() {
            let shown = &facts.lists[list as usize].order[..length as usize];
            shown
                .iter()
                .filter(|writer| **writer != reader)
                .for_each(|writer| see(*writer, bit(at)));
        }
        for &writer in &seen {
            for (at, &(list, length)) in lists.row(reader).iter().enumerate() {
                let list = &facts.lists[list as usize];
                let shown = seen_by[writer as usize].1 & bit(at) != 0
                    || at >= 64 && list.order[..length as usize].contains(&writer);
                if !shown && facts.wrote(writer, list.key) {
                    return Err(vec![writer, reader]);
                }
            }
            let older = |read: &&super::facts::Read| read.from != writer;
            let mut pair = |read: &super::facts::Read| match read.from {
                INITIAL => Err(vec![writer, reader]),
                from => {
                    pairs.add(writer, from, reader);
                    Ok(())
                }
            };
            let wrote = facts.writes.row(writer);
            if lists.row(reader).len() == reads.len() {
                continue;
            }
            let register = |key: u32| {
                lists.row(reader).iter().all(|(list, _)| facts.lists[*list as usize].key != key)
            };
            if reads.len() <= 4 * wrote.len() {
                let both = reads.iter().filter(older).filter(|read| facts.wrote(writer, read.key));
                both.filter(|read| register(read.key)).try_for_each(&mut pair)?;
            } else {
                for key in wrote.iter().filter(|key| register(**key)) {
                    reads
                        .iter()
                        .filter(older)
                        .filter(|read| read.key == *key)
                        .try_for_each(&mut pair)?;
                }
            }
        }
    }
    Ok(())
}
