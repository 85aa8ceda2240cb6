//! The records that a snapshot keeps, and the number that each has in it. The arena may also hold
//! compacted records, which are left out. The snapshot's list of keys refers to records by these
//! numbers.
//!
//! There is one bit for every eight bytes of the arena, set where a kept record begins. A record's
//! number is the count of the bits before its own, so nothing is sorted or searched. The bits and
//! their counts take a fiftieth of the arena.

use crate::arena::{Arena, Record, RecordRef};

/// No record is shorter, so no two share a bit.
const BYTES_PER_BIT: usize = 8;
const WORD_BITS: usize = u64::BITS as usize;

/// A set of an arena's records, numbered from 0 in the order of the history.
pub(crate) struct KeptRecords<'a> {
    arena: &'a Arena,
    /// Where each chunk of the arena begins, by chunk ID.
    chunks: Vec<Chunk>,
    /// The bitmap. Each chunk starts at a new word.
    words: Vec<u64>,
    /// For each word, the kept records before it in its chunk.
    before: Vec<u16>,
    count: usize,
}

/// Where a chunk begins among the words, and among the numbers.
#[derive(Clone, Copy, Default)]
struct Chunk {
    word: usize,
    number: usize,
}

/// The number of words that a chunk takes in the bitmap.
fn words_of(chunk: &[u8]) -> usize {
    chunk.len().div_ceil(BYTES_PER_BIT * WORD_BITS)
}

impl<'a> KeptRecords<'a> {
    /// Numbers these records, which may come in any order.
    pub(crate) fn of(
        arena: &'a Arena,
        records: impl Iterator<Item = RecordRef>,
    ) -> KeptRecords<'a> {
        let ids = arena.chunks().map(|(id, _)| id as usize + 1).max().unwrap_or(0);
        let mut chunks = vec![Chunk::default(); ids];
        let mut words = 0;
        for (id, bytes) in arena.chunks() {
            chunks[id as usize].word = words;
            words += words_of(bytes);
        }
        let mut kept = KeptRecords {
            arena,
            chunks,
            words: vec![0; words],
            before: Vec::with_capacity(words),
            count: 0,
        };
        records.for_each(|at| {
            let (word, bit) = kept.place(at);
            kept.words[word] |= bit;
        });
        // Counts the bits in the order of the history, so that `number` has to read only one word.
        for (id, bytes) in arena.chunks() {
            let chunk = &mut kept.chunks[id as usize];
            chunk.number = kept.count;
            for word in &kept.words[chunk.word..][..words_of(bytes)] {
                let before = u16::try_from(kept.count - chunk.number);
                kept.before.push(before.expect("a chunk of 128 KiB has fewer records"));
                kept.count += word.count_ones() as usize;
            }
        }
        kept
    }

    /// The word of a record, and its bit there.
    fn place(&self, at: RecordRef) -> (usize, u64) {
        let bit = at.offset() as usize / BYTES_PER_BIT;
        (self.chunks[at.chunk() as usize].word + bit / WORD_BITS, 1 << (bit % WORD_BITS))
    }

    fn contains(&self, at: RecordRef) -> bool {
        let (word, bit) = self.place(at);
        self.words[word] & bit != 0
    }

    /// How many records are kept.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The number of a kept record.
    pub(crate) fn number(&self, at: RecordRef) -> usize {
        let (word, bit) = self.place(at);
        let in_word = (self.words[word] & (bit - 1)).count_ones() as usize;
        self.chunks[at.chunk() as usize].number + usize::from(self.before[word]) + in_word
    }

    /// The kept records in order, each with its bytes.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Record<'a>, &'a [u8])> {
        let all = self.arena.chunks().flat_map(|(id, bytes)| Arena::records_of(id, bytes));
        all.filter(|(at, ..)| self.contains(*at)).map(|(_, record, raw)| (record, raw))
    }
}

#[cfg(test)]
mod tests {
    use synod_core::Rng;

    use super::*;
    use crate::arena::{CHUNK_BYTES, Rev};
    use crate::record::KeyValue;

    /// Any choice of records is numbered in order and written whole: the shortest ones, and those
    /// longer than a chunk.
    #[test]
    fn numbers_follow_the_history() {
        let (mut arena, mut rng, long) = (Arena::new(None), Rng::new(1), vec![7; 3 * CHUNK_BYTES]);
        for main in 2..40_000 {
            let length = if main % 15_000 == 0 { long.len() } else { rng.below(3).pow(4) as usize };
            let pair = KeyValue { key: b"k", value: &long[..length], ..KeyValue::default() };
            arena.append(Rev { main, sub: 0 }, false, &pair);
        }
        for percent in [0, 3, 50, 97, 100] {
            let all = arena.chunks().flat_map(|(id, bytes)| Arena::records_of(id, bytes));
            let chosen: Vec<_> = all.filter(|_| rng.below(100) < percent).collect();
            let kept = KeptRecords::of(&arena, chosen.iter().rev().map(|(at, ..)| *at));
            assert!(
                chosen.iter().map(|(at, ..)| kept.number(*at)).eq(0..kept.count()),
                "{percent} %"
            );
            assert!(
                kept.records()
                    .flat_map(|(_, raw)| raw)
                    .eq(chosen.iter().flat_map(|(.., raw)| *raw)),
                "{percent} %"
            );
        }
    }
}
