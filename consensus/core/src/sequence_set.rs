//! A set of sequence numbers in little memory, for exactly-once processing.
//!
//! The numbers of one origin arrive nearly in order. So the set is a floor, up to which every
//! number counts as used, and the few numbers above it. PBFT uses it for requests of replicas
//! (`synod-protocols`), the store for requests of clients (`synod-kv`).

use std::collections::BTreeSet;

use bytes::BytesMut;

use crate::wire::{Reader, WireError, put_u64};

/// The sequence numbers that were used.
///
/// Invariant: every number in `above` is greater than `floor`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    floor: u64,
    above: BTreeSet<u64>,
}

impl Taken {
    /// Whether the number was used, or may not be used any more.
    #[must_use]
    pub fn holds(&self, number: u64) -> bool {
        number <= self.floor || self.above.contains(&number)
    }

    /// Adds a number and returns whether it is new. With more than `above_max` numbers above the
    /// floor, the floor rises to the lowest of them, and unused numbers below it can no longer be
    /// used. Number 0 counts as used.
    pub fn take(&mut self, number: u64, above_max: usize) -> bool {
        if number <= self.floor {
            return false;
        }
        let is_new = self.above.insert(number);
        if !is_new {
            return false;
        }
        while self.above.len() > above_max
            && let Some(lowest) = self.above.pop_first()
        {
            self.floor = lowest;
        }
        // Numbers that continue the floor without a gap need no memory. None of them is 0, so the
        // subtraction cannot overflow.
        while let Some(&lowest) = self.above.first()
            && lowest - 1 == self.floor
        {
            self.above.pop_first();
            self.floor = lowest;
        }
        true
    }

    /// Raises the floor: no number up to here can be used any more.
    pub fn raise(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.above.retain(|number| *number > floor);
        }
    }

    /// The highest number up to which every number counts as used.
    #[must_use]
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// The used numbers above the floor, ascending.
    pub fn above(&self) -> impl ExactSizeIterator<Item = u64> {
        self.above.iter().copied()
    }

    /// Encodes the floor, then the list of numbers above it.
    pub fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.floor);
        put_u64(out, self.above.len() as u64);
        for number in &self.above {
            put_u64(out, *number);
        }
    }

    /// Reads what [`Taken::encode`] wrote; `number` reads one number and checks its range.
    ///
    /// # Errors
    /// [`WireError`] if more than `above_max` numbers are above the floor, or a number in the list
    /// is not above it.
    pub fn decode(
        from: &mut Reader,
        above_max: usize,
        number: impl Fn(&mut Reader) -> Result<u64, WireError>,
    ) -> Result<Taken, WireError> {
        let mut taken = Taken { floor: number(from)?, above: BTreeSet::new() };
        for _ in 0..from.count("numbers above the floor", above_max as u64)? {
            let value = number(from)?;
            if value <= taken.floor {
                return Err(WireError::Invalid {
                    what: "number",
                    value,
                    allowed: "above the floor",
                });
            }
            taken.above.insert(value);
        }
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each number is new once; the floor follows; the greatest number there is does no harm.
    #[test]
    fn each_number_is_taken_once() {
        let mut taken = Taken::default();
        for number in [2, 1, 5, u64::MAX] {
            assert!(
                !taken.holds(number) && taken.take(number, 8) && !taken.take(number, 8),
                "{number}"
            );
        }
        assert!(!taken.take(0, 8));
        assert_eq!((taken.floor(), taken.above().collect::<Vec<_>>()), (2, vec![5, u64::MAX]));
        taken.raise(5);
        assert!(taken.holds(4) && taken.above().eq([u64::MAX]));
        taken.raise(u64::MAX - 1);
        assert!(!taken.take(u64::MAX, 8) && taken.holds(u64::MAX - 2));
    }

    /// The set stays small with any gaps between the numbers, and survives encoding.
    #[test]
    fn few_are_kept() {
        let mut taken = Taken::default();
        (1..1000).for_each(|number| assert!(taken.take(number * 2, 8)));
        assert_eq!((taken.above().len(), taken.holds(3)), (8, true));
        let mut bytes = BytesMut::new();
        taken.encode(&mut bytes);
        let read = |max| {
            Taken::decode(&mut Reader::new(bytes.clone().freeze()), max, |from| from.u64("number"))
        };
        assert_eq!(read(8), Ok(taken));
        assert!(read(7).is_err());
    }
}
