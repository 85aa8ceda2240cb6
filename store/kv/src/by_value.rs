//! Sorts the result of a range request by value, in bounded memory. The values may be in files, and
//! too large to load together. So the versions are sorted by a first piece of each value, and the
//! ties by the next piece.

use synod_values::Reader;

use crate::arena::{Arena, RecordRef};
use crate::copier::Copier;
use crate::error::OpError;

/// The size of all pieces that are compared at a time.
const PIECES_BYTES: usize = 16 << 20;
/// Bytes of each value that a sort by value holds in memory, however many keys it has.
const PIECE_BYTES_MIN: usize = 32;

/// Sorts `versions` by value; equal values keep their order. May wait for the disk, and fails if a
/// value cannot be read.
pub(crate) fn sort(
    arena: &Arena,
    versions: &mut [RecordRef],
    descends: bool,
) -> Result<(), OpError> {
    sort_within(arena, versions, descends, PIECES_BYTES)
}

/// Sorts with about `bytes` bytes of pieces in memory at a time.
fn sort_within(
    arena: &Arena,
    versions: &mut [RecordRef],
    descends: bool,
    bytes: usize,
) -> Result<(), OpError> {
    // Stretches of versions that are still to be sorted, whose values are equal up to an offset.
    let mut unsorted = vec![(0..versions.len(), 0)];
    let mut copier = Copier::waiting(Reader::passing());
    while let Some((stretch, offset)) = unsorted.pop() {
        let length = (bytes / stretch.len().max(1)).max(PIECE_BYTES_MIN);
        let piece =
            |value: &[u8]| Box::<[u8]>::from(&value[offset..value.len().min(offset + length)]);
        let mut pieces: Vec<_> =
            versions[stretch.clone()].iter().map(|at| (Box::default(), *at)).collect();
        // The files have the values in the order of their revisions.
        let mut in_files: Vec<_> = pieces.iter_mut().collect();
        in_files.sort_by_cached_key(|(_, at)| arena.record(*at).rev());
        for (place, at) in in_files {
            *place = copier.with_value(arena, &arena.record(*at), piece)?;
        }
        pieces.sort_by(|(a, _), (b, _)| if descends { b.cmp(a) } else { a.cmp(b) });
        let mut start = stretch.start;
        for ties in pieces.chunk_by(|(one, _), (other, _)| one == other) {
            let end = start + ties.len();
            for (place, (_, at)) in versions[start..end].iter_mut().zip(ties) {
                *place = *at;
            }
            // A short piece is the end of its value, so those ties are final.
            let may_differ_later = ties[0].0.len() == length;
            if ties.len() > 1 && may_differ_later {
                unsorted.push((start..end, offset + length));
            }
            start = end;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use synod_core::Rng;

    use super::*;
    use crate::arena::Rev;
    use crate::record::KeyValue;

    /// Values that differ late, or not at all, are ordered as by one stable sort of the whole
    /// values.
    #[test]
    fn pieces_give_the_order_of_whole_values() {
        let (mut arena, mut rng) = (Arena::new(None), Rng::new(1));
        let mut append = |main| {
            let mut value = vec![0; 32 * rng.below(5) as usize];
            value.extend((0..rng.below(3)).map(|_| rng.below(2) as u8));
            let pair = KeyValue {
                key: b"k",
                value: &value,
                create: main,
                modified: main,
                version: 1,
                ..KeyValue::default()
            };
            (arena.append(Rev { main, sub: 0 }, false, &pair).0, value.clone())
        };
        let written: Vec<_> = (2..300).map(&mut append).collect();
        for descends in [false, true] {
            let mut expected = written.clone();
            expected.sort_by(
                |(_, one), (_, other)| if descends { other.cmp(one) } else { one.cmp(other) },
            );
            let mut versions: Vec<RecordRef> = written.iter().map(|(at, _)| *at).collect();
            sort_within(&arena, &mut versions, descends, 0).expect("they are in memory");
            assert!(versions.iter().eq(expected.iter().map(|(at, _)| at)));
        }
    }
}
