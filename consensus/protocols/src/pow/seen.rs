//! The set of a chain's commands, so that none is mined twice.
//!
//! Bitcoin's transactions spend outputs, and an output can be spent once. A store's command spends
//! nothing, so its ID is what can be used once. A chain cannot store all IDs for ever. A replica
//! numbers its clients' commands upwards, so a chain drops those [`WINDOW`] or more below the
//! highest number of their origin, and accepts no more from there: the anti-replay window of
//! RFC 4303. Whether an ID is too old depends on the chain alone, never on a replica's memory, so
//! that all replicas agree on the validity of blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{CommandId, NodeId, Wire, WireError};

/// The width of the window below the highest number of an origin.
pub(super) const WINDOW: u64 = 1 << 16;

/// The largest number of origins on a chain; a block that would exceed it is invalid.
pub(super) const ORIGINS_MAX: usize = 4096;

/// The highest number of each origin on a chain.
pub(super) type HighestNumbers = BTreeMap<NodeId, u64>;

/// Whether a number is below the window.
pub(super) fn is_too_old(highest: &HighestNumbers, id: CommandId) -> bool {
    highest.get(&id.origin).is_some_and(|highest| id.number.saturating_add(WINDOW) <= *highest)
}

/// The highest numbers after these commands; shared with `before` if nothing changes.
pub(super) fn raised(
    before: &Arc<HighestNumbers>,
    ids: impl Iterator<Item = CommandId>,
) -> Arc<HighestNumbers> {
    let mut after: Option<HighestNumbers> = None;
    for id in ids {
        let known = after.as_ref().unwrap_or(before).get(&id.origin);
        if known.is_none_or(|known| *known < id.number) {
            after.get_or_insert_with(|| HighestNumbers::clone(before)).insert(id.origin, id.number);
        }
    }
    after.map_or_else(|| before.clone(), Arc::new)
}

/// The numbers of each origin on a chain, within the window: as ranges, because most numbers are
/// consecutive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinedCommands {
    /// By origin: first and last of each range; ranges are neither adjacent nor overlapping.
    ranges: BTreeMap<NodeId, BTreeMap<u64, u64>>,
}

impl MinedCommands {
    pub(super) fn contains(&self, id: CommandId) -> bool {
        let Some(ranges) = self.ranges.get(&id.origin) else { return false };
        ranges.range(..=id.number).next_back().is_some_and(|(_, last)| id.number <= *last)
    }

    /// Adds a command's number, and joins it with the ranges directly below and above it.
    pub(super) fn insert(&mut self, id: CommandId) {
        if self.contains(id) {
            return;
        }
        let ranges = self.ranges.entry(id.origin).or_default();
        let first = match ranges.range(..id.number).next_back() {
            Some((first, last)) if last + 1 == id.number => *first,
            _ => id.number,
        };
        let end_of_next = id.number.checked_add(1).and_then(|next| ranges.remove(&next));
        let last = end_of_next.unwrap_or(id.number);
        ranges.insert(first, last);
    }

    /// Drops the ranges that lie entirely below the window.
    pub(super) fn forget(&mut self, highest: &HighestNumbers) {
        for (origin, ranges) in &mut self.ranges {
            let floor = highest.get(origin).map_or(0, |highest| highest.saturating_sub(WINDOW));
            while let Some(entry) = ranges.first_entry() {
                if *entry.get() > floor {
                    break;
                }
                entry.remove();
            }
        }
    }
}

/// The largest number of ranges that are decoded for one origin. Ranges are not adjacent, so each
/// takes two numbers of the window with its gap. The extra two allow for the ranges at the window's
/// ends.
const RANGES_MAX: u64 = WINDOW / 2 + 2;

impl Wire for MinedCommands {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.ranges.len() as u64);
        for (origin, ranges) in &self.ranges {
            origin.encode(out);
            put_u64(out, ranges.len() as u64);
            for (first, last) in ranges {
                put_u64(out, *first);
                put_u64(out, *last);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let mut seen = MinedCommands::default();
        for _ in 0..from.count("origins", ORIGINS_MAX as u64)? {
            let origin = NodeId(from.u64("origin")?);
            let mut ranges = BTreeMap::new();
            let mut above = None;
            for _ in 0..from.count("ranges of numbers", RANGES_MAX)? {
                let first = from.u64("first number")?;
                let last = from.u64("last number")?;
                if first > last || above.is_some_and(|above| first <= above) {
                    let allowed = "ranges that ascend and do not overlap";
                    return Err(WireError::Invalid {
                        what: "range of numbers",
                        value: first,
                        allowed,
                    });
                }
                above = Some(last.saturating_add(1));
                ranges.insert(first, last);
            }
            seen.ranges.insert(origin, ranges);
        }
        Ok(seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> CommandId {
        CommandId { origin: NodeId(1), number }
    }

    /// The ranges behave like a set for numbers in any order, and survive encoding.
    #[test]
    fn ranges_are_a_set() {
        let mut rng = synod_core::Rng::new(3);
        let (mut seen, mut set) = (MinedCommands::default(), std::collections::BTreeSet::new());
        for _ in 0..2000 {
            let number = rng.below(3000);
            seen.insert(id(number));
            set.insert(number);
        }
        assert!((0..3000).all(|number| seen.contains(id(number)) == set.contains(&number)));
        assert_eq!(MinedCommands::decode_all(seen.to_bytes()), Ok(seen.clone()));
        (0..3000).for_each(|number| seen.insert(id(number)));
        assert_eq!(seen.ranges[&NodeId(1)].len(), 1);
        for number in [u64::MAX, u64::MAX - 1] {
            seen.insert(id(number));
            assert!(seen.contains(id(number)));
        }
    }

    /// Dropped numbers are below the window for every later block, so none can be mined twice.
    #[test]
    fn what_is_forgotten_is_too_old() {
        let mut seen = MinedCommands::default();
        (1..=200_000).step_by(2).for_each(|number| seen.insert(id(number)));
        let highest = HighestNumbers::from([(NodeId(1), 199_999)]);
        seen.forget(&highest);
        for number in 1..=200_000 {
            assert!(
                number % 2 == 0 || seen.contains(id(number)) || is_too_old(&highest, id(number))
            );
        }
        assert!(seen.ranges[&NodeId(1)].len() as u64 <= RANGES_MAX);
    }
}
