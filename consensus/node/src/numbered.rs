//! A map whose keys are added in ascending order and removed in about that order, such as the
//! numbers of waiting commands.
//!
//! Neighbours lie side by side in memory, where a hash map would miss the cache for each.

use std::collections::VecDeque;

/// Values by number. It takes room for every number from the lowest present one to the highest.
///
/// Invariant: the first slot, if there is one, has a value.
pub(crate) struct NumberedSlots<T> {
    /// The number of the first slot.
    first: u64,
    slots: VecDeque<Option<T>>,
}

impl<T> NumberedSlots<T> {
    pub(crate) fn new() -> Self {
        NumberedSlots { first: 0, slots: VecDeque::new() }
    }

    /// Adds a value whose number is above all earlier ones.
    pub(crate) fn push(&mut self, number: u64, value: T) {
        if self.slots.is_empty() {
            self.first = number;
        }
        let place =
            self.place(number).filter(|place| *place >= self.slots.len()).expect("numbers ascend");
        while self.slots.len() < place {
            self.slots.push_back(None);
        }
        self.slots.push_back(Some(value));
    }

    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        self.slots.get(self.place(number)?)?.as_ref()
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<T> {
        let value = self.slots.get_mut(self.place(number)?)?.take();
        while matches!(self.slots.front(), Some(None)) {
            self.slots.pop_front();
            self.first += 1;
        }
        value
    }

    /// The lowest number that has a value.
    pub(crate) fn lowest(&self) -> Option<u64> {
        if self.slots.is_empty() { None } else { Some(self.first) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The index in `slots` for a number; `None` if the number is below the first slot.
    fn place(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.first)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use synod_core::Rng;

    use super::*;

    /// With gaps, removals in any order and unknown numbers it answers as a tree does, and keeps no
    /// room for the past.
    #[test]
    fn agrees_with_a_tree() {
        let (mut rng, mut next) = (Rng::new(1), 1 << 60);
        let (mut map, mut tree) = (NumberedSlots::new(), BTreeMap::new());
        for value in 0..5_000 {
            let lowest = tree.keys().next().copied().unwrap_or(next);
            assert!(map.slots.len() as u64 <= next + 1 - lowest);
            if rng.below(6) == 0 {
                next += 1 + rng.below(3);
                map.push(next, value);
                tree.insert(next, value);
            } else {
                let number = lowest - 2 + rng.below(8);
                assert_eq!(map.get(number), tree.get(&number));
                assert_eq!(map.remove(number), tree.remove(&number));
            }
            assert_eq!(map.is_empty(), tree.is_empty());
        }
    }
}
