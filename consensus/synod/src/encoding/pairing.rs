//! Finds which item of a stored collection has become which item of the rewritten collection.
//!
//! Positions are not enough, because a set is written in another order each time. So an item is
//! recognized by its *features*, the names and values of its innermost fields. Only features that
//! both collections have equally often count: the others were affected by the change of the type.

use std::collections::{HashMap, VecDeque};

use super::tag;
use super::value::{Value, hash, mix};

/// Returns, for each stored item, the index of the rewritten item that corresponds to it. Items
/// that cannot be told apart are paired in their order.
pub(super) fn pair(stored: &[Value<'_>], rewritten: &[Value<'_>]) -> Vec<Option<usize>> {
    match (stored, rewritten) {
        ([], _) | (_, []) => return vec![None; stored.len()],
        ([_], [_]) => return vec![Some(0)],
        _ => {}
    }
    let mut partners = vec![None; stored.len()];
    let mut is_taken = vec![false; rewritten.len()];
    for features in [Features::AlsoUnnamed, Features::Named, Features::None] {
        let [stored, rewritten] = features.signatures(stored, rewritten);
        let mut candidates: HashMap<u64, VecDeque<usize>> = HashMap::new();
        for (index, signature) in rewritten.into_iter().enumerate() {
            if !is_taken[index] {
                candidates.entry(signature).or_default().push_back(index);
            }
        }
        for (partner, signature) in partners.iter_mut().zip(stored) {
            if partner.is_none()
                && let Some(index) = candidates.get_mut(&signature).and_then(VecDeque::pop_front)
            {
                *partner = Some(index);
                is_taken[index] = true;
            }
        }
        if !partners.contains(&None) {
            break;
        }
    }
    partners
}

/// The features by which one round pairs items. Each round is less strict than the one before.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Features {
    /// Values also count without their names, which may have changed.
    AlsoUnnamed,
    Named,
    None,
}

impl Features {
    /// Hashes the features of each item of both collections.
    fn signatures<'a>(self, stored: &[Value<'a>], rewritten: &[Value<'a>]) -> [Vec<u64>; 2] {
        let mut surplus: HashMap<u64, i64> = HashMap::new();
        for (items, sign) in [(stored, 1), (rewritten, -1)] {
            for item in items {
                self.visit(*item, 0, &mut |feature| *surplus.entry(feature).or_default() += sign);
            }
        }
        let signature = |item: &Value<'_>| {
            let mut sum = 0u64;
            self.visit(*item, 0, &mut |feature| {
                if surplus[&feature] == 0 {
                    sum = sum.wrapping_add(feature);
                }
            });
            sum
        };
        [stored, rewritten].map(|items| items.iter().map(signature).collect())
    }

    /// Calls `found` with the hash of each feature. `key` is the hash of the nearest enclosing key.
    fn visit(self, value: Value<'_>, key: u64, found: &mut dyn FnMut(u64)) {
        if self == Features::None {
            return;
        }
        let value = value.unwrapped();
        match value.bytes {
            [tag::LIST, ..] => value.items().for_each(|item| self.visit(item, key, found)),
            [tag::MAP, ..] => {
                for entry in value.entries() {
                    let key = hash(entry.key.bytes);
                    // The key is a feature by itself, because it may name a variant.
                    self.visit(entry.key, 0, found);
                    self.visit(entry.value, key, found);
                }
            }
            leaf => {
                found(mix(key, hash(leaf)));
                if self == Features::AlsoUnnamed {
                    found(hash(leaf));
                }
            }
        }
    }
}
