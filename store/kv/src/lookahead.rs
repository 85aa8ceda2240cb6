//! Looks up the keys of the next writes together, so that their cache misses overlap.
//!
//! What is found is a guess: writes may fail, or insert keys and so move others. Each write checks
//! its guess against the key, and searches the index if it is wrong.

use std::collections::VecDeque;
use std::hint::black_box;
use std::sync::Arc;

use crate::arena::Few;
use crate::index::Place;
use crate::slot::Slot;
use crate::view::View;

/// Where the next writes probably go.
#[derive(Debug, Default)]
pub(crate) struct Lookahead {
    /// The likely places of the keys that are written next, in order; `None` for a key that seems
    /// to be new.
    guesses: VecDeque<Option<Place>>,
    /// The place of the last key without a right guess: new keys often come in ascending order.
    last: Place,
}

impl Lookahead {
    /// Replaces the guesses, and prefetches the versions of these keys. Each pass loads, for all
    /// keys, what the next pass needs.
    pub(crate) fn prepare<'a>(&mut self, view: &View, keys: impl Iterator<Item = &'a [u8]>) {
        self.guesses.clear();
        self.guesses.extend(view.index.guess(keys));
        let slots: Few<&Slot> =
            self.guesses.iter().flatten().map(|place| view.index.slot(*place)).collect();
        // The sums are meaningless: computing them loads the memory into the CPU's cache, and
        // `black_box` keeps the compiler from removing that. The loops are short, so that the CPU
        // has many of their loads in flight at once.
        black_box(slots.iter().fold(0, |sum, slot| sum ^ slot.head.offset()));
        let older: Few<_> = slots.iter().filter_map(|slot| slot.older.as_ref()).collect();
        black_box(older.iter().fold(0, |sum, older| sum ^ older.len() ^ Arc::strong_count(older)));
        black_box(older.iter().fold(0, |sum, older| sum ^ older[older.len() - 1].main));
        view.arena.prefetch(slots.iter().map(|slot| slot.head));
    }

    /// The position of the key that is written now, or where it would be inserted. Each call uses
    /// up one guess.
    pub(crate) fn find(&mut self, view: &View, key: &[u8]) -> Result<Place, Place> {
        match self.guesses.pop_front().flatten() {
            Some(place) if view.index.has_at(&view.arena, place, key) => Ok(place),
            _ => {
                let found = view.index.find_near(&view.arena, key, self.last);
                self.last = found.unwrap_or_else(|place| place);
                found
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_core::Rng;

    use super::*;
    use crate::arena::Rev;
    use crate::mvcc::Mvcc;
    use crate::record::KeyValue;

    fn put(mvcc: &mut Mvcc, key: &str) {
        mvcc.view.revision += 1;
        let rev = Rev { main: mvcc.view.revision, sub: 0 };
        mvcc.put(rev, KeyValue { key: key.as_bytes(), ..KeyValue::default() });
    }

    /// Keys that their hints tell apart are guessed right, in every slot of full leaves.
    #[test]
    fn guesses_hit() {
        let (mut mvcc, mut lookahead) = (Mvcc::new(), Lookahead::default());
        let keys: Vec<String> = (0..1_500).map(|number| format!("{number:08}")).collect();
        keys.iter().for_each(|key| put(&mut mvcc, key));
        lookahead.prepare(&mvcc.view, keys.iter().map(String::as_bytes));
        for (key, guess) in keys.iter().zip(lookahead.guesses) {
            assert_eq!(guess, mvcc.view.index.find(&mvcc.view.arena, key.as_bytes()).ok(), "{key}");
        }
    }

    /// Guesses never mislead: not after insertions and splits, a skipped write, or among keys with
    /// equal hints.
    #[test]
    fn wrong_guesses_are_noticed() {
        let (mut mvcc, mut lookahead, mut rng) = (Mvcc::new(), Lookahead::default(), Rng::new(1));
        for _ in 0..200 {
            let key = |_| {
                format!("{}{}", rng.below(900), ["", "/same/a", "/same/b"][rng.below(3) as usize])
            };
            let keys: Vec<String> = (0..64).map(key).collect();
            lookahead.prepare(&mvcc.view, keys.iter().map(String::as_bytes));
            for key in keys.iter().filter(|_| rng.below(100) > 0) {
                let searched = mvcc.view.index.find(&mvcc.view.arena, key.as_bytes());
                assert_eq!(lookahead.find(&mvcc.view, key.as_bytes()), searched, "{key}");
                put(&mut mvcc, key);
            }
        }
    }
}
