//! The rule of read atomic: a transaction that sees one write of another sees all of them. This is
//! a step of `weak`, which looks for a cycle among the edges that are inferred here.
//!
//! Suppose that R saw some write of W, and also read a key that W wrote.
//! - If the key is a list, R's read must contain W's append.
//! - If it is a register, R must have read W's value or a newer one. So if R read it from V, then W
//!   precedes V. If R read the initial value, the level is violated.
//!
//! For each reader, every writer that it saw is compared with its reads. The cost is linear in
//! the number of transactions, but at least quadratic in the number of reads of one transaction.
//!
//! A *register* is a key that holds the last value written, and a *list* a key to which values are
//! appended. To see a list is to see the writers of all its elements.

use super::edges::RequiredEdges;
use super::facts::{Facts, INITIAL, Read};
use super::rows::Rows;
use super::search::SearchOutcome;

/// The keys that a reader and a writer share are found from the reader's side, unless it has more
/// than this many reads for each key of the writer. That affects only speed and the order of edges.
const READS_PER_WRITE: usize = 4;

/// A read of the first `length` elements of `Facts::lists[list]`.
#[derive(Clone, Copy)]
struct Prefix {
    list: u32,
    length: u32,
}

/// The writers that one reader saw. Its memory is reused for all readers.
struct SeenWriters {
    writers: Vec<u32>,
    /// By transaction. An entry is valid only for the reader that it names, so none is ever reset.
    sightings: Vec<Sighting>,
}

#[derive(Clone, Copy)]
struct Sighting {
    reader: u32,
    /// Which of the reader's list reads contain the writer; see [`list_bit`].
    lists: u64,
}

/// The bit that stands for a reader's list read with this index. The bits spare a scan of each list
/// for each writer. Only the first 64 reads have a bit; for later ones the result is 0, and their
/// elements have to be scanned.
fn list_bit(index: usize) -> u64 {
    if index < u64::BITS as usize { 1 << index } else { 0 }
}

/// Adds the edges that read atomic requires. Fails at a violation that needs no cycle.
pub(super) fn infer_edges(facts: &Facts, edges: &mut RequiredEdges) -> Result<(), SearchOutcome> {
    let prefixes = prefixes_by_reader(facts);
    // No transaction has this number, so all entries start as invalid.
    let nobody = Sighting { reader: u32::MAX, lists: 0 };
    let mut seen = SeenWriters { writers: Vec::new(), sightings: vec![nobody; facts.len()] };
    for number in 0..facts.len() as u32 {
        let reader =
            Reader { facts, number, reads: facts.reads.row(number), lists: prefixes.row(number) };
        seen.collect(&reader);
        for &writer in &seen.writers {
            reader.check_lists(writer, seen.sightings[writer as usize].lists)?;
            reader.order_registers(writer, edges)?;
        }
    }
    Ok(())
}

fn prefixes_by_reader(facts: &Facts) -> Rows<Prefix> {
    let prefixes = (0u32..).zip(&facts.lists).flat_map(|(list, known)| {
        known.reads.iter().map(move |read| (read.reader, Prefix { list, length: read.length }))
    });
    Rows::new(facts.len(), prefixes)
}

impl SeenWriters {
    /// Replaces the content by the writers of a reader's values and of its lists' elements.
    fn collect(&mut self, reader: &Reader<'_>) {
        self.writers.clear();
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
}

/// One transaction, whose reads are checked against each writer that it saw.
struct Reader<'a> {
    facts: &'a Facts,
    number: u32,
    /// Its reads of registers and of lists.
    reads: &'a [Read],
    /// Its reads of lists, with their lengths.
    lists: &'a [Prefix],
}

impl Reader<'_> {
    fn writers_in(&self, prefix: Prefix) -> &[u32] {
        &self.facts.lists[prefix.list as usize].order[..prefix.length as usize]
    }

    fn key_of(&self, prefix: Prefix) -> u32 {
        self.facts.lists[prefix.list as usize].key
    }

    /// Whether a key is not among the lists that this reader read. `check_lists` covers those.
    fn is_register(&self, key: u32) -> bool {
        self.lists.iter().all(|&prefix| self.key_of(prefix) != key)
    }

    /// The violation in which this reader saw only a part of `writer`.
    fn fractured_read(&self, writer: u32) -> SearchOutcome {
        SearchOutcome::Contradiction(vec![writer, self.number])
    }

    /// Fails if a list lacks an append of `writer`. `seen_in` has the bits of the lists that
    /// contain one.
    fn check_lists(&self, writer: u32, seen_in: u64) -> Result<(), SearchOutcome> {
        for (index, &prefix) in self.lists.iter().enumerate() {
            let contains_writer = match list_bit(index) {
                0 => self.writers_in(prefix).contains(&writer),
                bit => seen_in & bit != 0,
            };
            if !contains_writer && self.facts.wrote(writer, self.key_of(prefix)) {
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
        let from_others = self.reads.iter().filter(|read| read.from != writer);
        // The two loops below find the same reads, one from the side of the reader and one from the
        // side of the writer. `READS_PER_WRITE` chooses between them for speed.
        if self.reads.len() <= READS_PER_WRITE * written.len() {
            for read in from_others {
                if self.facts.wrote(writer, read.key) && self.is_register(read.key) {
                    self.order_before(writer, read, edges)?;
                }
            }
            return Ok(());
        }
        for &key in written.iter().filter(|&&key| self.is_register(key)) {
            for read in from_others.clone().filter(|read| read.key == key) {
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
