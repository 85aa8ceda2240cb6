//! The rule of read atomic: a transaction that sees one write of another sees all of them. This is
//! a step of `weak`, which looks for a cycle among the edges that are inferred here.
//!
//! To see a list is to see the writers of all its elements.
//!
//! Suppose that R saw some write of W, and also read a key that W wrote.
//! - If the key is a list, R's read must contain W's append.
//! - If it is a register, R must have read W's value or a newer one. So if R read it from V, then W
//!   precedes V. If R read the initial value, the level is violated.
//!
//! So for each reader, and each writer that it saw, the keys that both access are needed. They are
//! usually found by a scan of the reader's reads. But a final read of n keys may see n writers, and
//! n scans would take quadratic time. For such a reader, each key of the writer is looked up in the
//! reader's sorted reads instead.

use std::ops::Range;

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use super::edges::RequiredEdges;
use super::facts::{Facts, INITIAL, Read};
use super::rows::Rows;
use super::search::SearchOutcome;

/// If a reader has more than this many reads for each key of a writer, the writer's keys are looked
/// up instead of scanning the reads. The number affects only speed and the order of edges.
const READS_PER_WRITE: usize = 4;

/// A read of the first `length` elements of `Facts::lists[list]`.
#[derive(Clone, Copy)]
struct Prefix {
    list: u32,
    length: u32,
}

/// The writers that one reader saw. Its memory is reused for all readers.
struct SeenWriters {
    /// Each of those writers, once.
    writers: Vec<u32>,
    /// For each transaction, the last reader that saw it. An entry that names an earlier reader
    /// counts as empty, which spares clearing the vector for each reader.
    sightings: Vec<Sighting>,
    /// Replaces `Sighting::lists` for the reader's list reads after the 64th, which have no bit. It
    /// has `(index, writer)` if the list read with that index contains an append of that writer.
    in_later_lists: HashSet<(usize, u32), FixedState>,
}

/// Records that `reader` saw a writer.
#[derive(Clone, Copy)]
struct Sighting {
    reader: u32,
    /// Which of the reader's list reads contain the writer; see [`list_bit`].
    lists: u64,
}

/// The bit that stands for a reader's list read with this index. The bits spare a scan of each list
/// for each writer. Only the first 64 reads have a bit; for later ones the result is 0, and their
/// writers are in [`SeenWriters::in_later_lists`].
fn list_bit(index: usize) -> u64 {
    if index < u64::BITS as usize { 1 << index } else { 0 }
}

/// Adds the edges that read atomic requires. Fails at a violation that needs no cycle.
pub(super) fn infer_edges(facts: &Facts, edges: &mut RequiredEdges) -> Result<(), SearchOutcome> {
    let prefixes = prefixes_by_reader(facts);
    // No transaction has this number, so all entries start as invalid.
    let nobody = Sighting { reader: u32::MAX, lists: 0 };
    let mut seen = SeenWriters {
        writers: Vec::new(),
        sightings: vec![nobody; facts.len()],
        in_later_lists: HashSet::default(),
    };
    let mut reads_by_key = Vec::new();
    for number in 0..facts.len() as u32 {
        let reads = facts.reads.row(number);
        let lists = prefixes.row(number);
        reads_by_key.clear();
        // Only `order_registers` needs the sorted copy, and only to look up a writer's keys. Every
        // writer has at least one key, so the reads of a smaller reader are always scanned.
        let may_look_up_keys = reads.len() > READS_PER_WRITE;
        // `reads` includes the reads of lists, so any further read is of a register.
        let reads_register = reads.len() > lists.len();
        if may_look_up_keys && reads_register {
            reads_by_key.extend_from_slice(reads);
            reads_by_key.sort_by_key(|read| read.key);
        }
        let reader = Reader { facts, number, reads, reads_by_key: &reads_by_key, lists };
        seen.collect(&reader);
        for &writer in &seen.writers {
            reader.check_lists(writer, &seen)?;
            reader.order_registers(writer, edges)?;
        }
    }
    Ok(())
}

/// The list reads of each transaction, sorted by key for the binary search in `list_reads_of`. A
/// row keeps the order in which its items arrive, so sorting the lists first sorts every row.
fn prefixes_by_reader(facts: &Facts) -> Rows<Prefix> {
    let mut lists: Vec<_> = (0u32..).zip(&facts.lists).collect();
    lists.sort_by_key(|(_, known)| known.key);
    let prefixes = lists.iter().flat_map(|&(list, known)| {
        known.reads.iter().map(move |read| (read.reader, Prefix { list, length: read.length }))
    });
    Rows::new(facts.len(), prefixes)
}

impl SeenWriters {
    /// Replaces the content by the writers of a reader's values and of its lists' elements.
    fn collect(&mut self, reader: &Reader<'_>) {
        self.writers.clear();
        self.in_later_lists.clear();
        for read in reader.reads.iter().filter(|read| read.from != INITIAL) {
            // This sets no bit. If the read is of a list, the next loop sets that list's bit.
            self.add(reader.number, read.from, 0);
        }
        for (index, &prefix) in reader.lists.iter().enumerate() {
            for &writer in reader.writers_in(prefix) {
                // A list may contain the reader's own appends, but the rule is about other
                // transactions.
                if writer != reader.number {
                    self.add(reader.number, writer, list_bit(index));
                    if list_bit(index) == 0 {
                        self.in_later_lists.insert((index, writer));
                    }
                }
            }
        }
    }

    fn add(&mut self, reader: u32, writer: u32, list_bit: u64) {
        let sighting = &mut self.sightings[writer as usize];
        if sighting.reader != reader {
            *sighting = Sighting { reader, lists: 0 };
            self.writers.push(writer);
        }
        sighting.lists |= list_bit;
    }

    /// Whether the reader's list read with this index contains an append of `writer`.
    fn is_in_list(&self, index: usize, writer: u32) -> bool {
        match list_bit(index) {
            0 => self.in_later_lists.contains(&(index, writer)),
            bit => self.sightings[writer as usize].lists & bit != 0,
        }
    }
}

/// One transaction, whose reads are checked against each writer that it saw.
struct Reader<'a> {
    facts: &'a Facts,
    number: u32,
    /// Its reads of registers and of lists.
    reads: &'a [Read],
    /// The same reads, sorted by key. It is empty if `order_registers` will not look up a key.
    reads_by_key: &'a [Read],
    /// Its reads of lists, with their lengths, sorted by key.
    lists: &'a [Prefix],
}

impl Reader<'_> {
    fn writers_in(&self, prefix: Prefix) -> &[u32] {
        &self.facts.lists[prefix.list as usize].order[..prefix.length as usize]
    }

    fn key_of(&self, prefix: Prefix) -> u32 {
        self.facts.lists[prefix.list as usize].key
    }

    /// The indexes in `lists` of the reads of one key.
    fn list_reads_of(&self, key: u32) -> Range<usize> {
        let start = self.lists.partition_point(|&prefix| self.key_of(prefix) < key);
        let count = self.lists[start..].partition_point(|&prefix| self.key_of(prefix) == key);
        start..start + count
    }

    /// Whether a key is not among the lists that this reader read. `check_lists` covers those.
    fn is_register(&self, key: u32) -> bool {
        self.list_reads_of(key).is_empty()
    }

    /// The violation in which this reader saw one write of `writer`, but missed another.
    fn fractured_read(&self, writer: u32) -> SearchOutcome {
        SearchOutcome::Contradiction(vec![writer, self.number])
    }

    /// Fails if `writer` appended to a list that this reader read, and the read lacks that append.
    fn check_lists(&self, writer: u32, seen: &SeenWriters) -> Result<(), SearchOutcome> {
        // Both ways below give the same result. While each list read has a bit, the scan is the
        // faster one: it loads the writer's keys only for a list that lacks the writer.
        let has_many_lists = self.lists.len() > u64::BITS as usize;
        let looks_up_keys = has_many_lists
            && self.lists.len() > READS_PER_WRITE * self.facts.writes.row(writer).len();
        if looks_up_keys {
            for &key in self.facts.writes.row(writer) {
                if self.list_reads_of(key).any(|index| !seen.is_in_list(index, writer)) {
                    return Err(self.fractured_read(writer));
                }
            }
            return Ok(());
        }
        for (index, &prefix) in self.lists.iter().enumerate() {
            if !seen.is_in_list(index, writer) && self.facts.wrote(writer, self.key_of(prefix)) {
                return Err(self.fractured_read(writer));
            }
        }
        Ok(())
    }

    /// Applies the rule to each register that `writer` wrote and this reader read from elsewhere.
    fn order_registers(&self, writer: u32, edges: &mut RequiredEdges) -> Result<(), SearchOutcome> {
        // Each read of a list has one entry in both slices, so any further read is of a register.
        let reads_only_lists = self.lists.len() == self.reads.len();
        if reads_only_lists {
            return Ok(());
        }
        let written = self.facts.writes.row(writer);
        // A read from `writer` itself satisfies the rule.
        let is_from_other = |read: &&Read| read.from != writer;
        // The two loops below find the same reads, one from the side of the reader and one from the
        // side of the writer. `READS_PER_WRITE` chooses between them for speed.
        if self.reads.len() <= READS_PER_WRITE * written.len() {
            for read in self.reads.iter().filter(is_from_other) {
                if self.facts.wrote(writer, read.key) && self.is_register(read.key) {
                    self.order_before(writer, read, edges)?;
                }
            }
            return Ok(());
        }
        for &key in written.iter().filter(|&&key| self.is_register(key)) {
            let start = self.reads_by_key.partition_point(|read| read.key < key);
            let of_key = self.reads_by_key[start..].iter().take_while(|read| read.key == key);
            for read in of_key.filter(is_from_other) {
                self.order_before(writer, read, edges)?;
            }
        }
        Ok(())
    }

    /// Puts `writer` before the write that `read` saw. Nothing can precede the initial value.
    fn order_before(
        &self,
        writer: u32,
        read: &Read,
        edges: &mut RequiredEdges,
    ) -> Result<(), SearchOutcome> {
        if read.from == INITIAL {
            return Err(self.fractured_read(writer));
        }
        edges.add_inferred(writer, read.from, self.number);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::Reader;
    use crate::transactions::Judge;
    use crate::verdict::Property;

    /// Judges writers of two keys each, and a final read of all keys in descending order. The read
    /// finds `value` in each key, except that the key `missed` is still empty.
    fn judge(keys: u32, write: &str, value: &str, missed: Option<u32>) -> Option<bool> {
        let line = |accesses: String, time: u32| {
            format!(r#"{{"process":0,"f":"txn","value":[{accesses}],"start":{time},"end":{time}}}"#)
                + "\n"
        };
        let mut text = String::new();
        for key in (0..keys).step_by(2) {
            text += &line(format!(r#"["{write}",{key},1],["{write}",{},1]"#, key + 1), key);
        }
        let mut reads = Vec::new();
        for key in (0..keys).rev() {
            let empty = if write == "append" { "[]" } else { "null" };
            let found = if missed == Some(key) { empty } else { value };
            reads.push(format!(r#"["r",{key},{found}]"#));
        }
        text += &line(reads.join(","), keys);
        let histories = Reader::default().read_all(text.as_bytes(), "large").expect("a history");
        Judge::new(&histories[0], &Budget::default()).level(Property::ReadAtomic).decided()
    }

    #[test]
    fn a_final_read_of_many_keys_is_judged() {
        for (write, value) in [("w", "1"), ("append", "[1]")] {
            assert_eq!(judge(20_000, write, value, None), Some(true), "{write}");
            for missed in [0, 63, 64, 199] {
                assert_eq!(judge(200, write, value, Some(missed)), Some(false), "{write} {missed}");
            }
        }
    }
}
