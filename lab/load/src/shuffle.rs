//! A random order of keys that needs no memory.
//!
//! People do not write keys in their sorted order. A benchmark that does so lets a store list them
//! by reading its files from front to back.

use synod_core::Rng;

/// The number at `position` in a permutation of `0..count`, which `seed` chooses.
pub(crate) fn shuffled(position: u64, count: u64, seed: u64) -> u64 {
    assert!(position < count, "the position is within the permutation");
    let mask = u64::MAX >> count.leading_zeros();
    let shift = mask.count_ones().div_ceil(2);
    let mut rng = Rng::new(seed);
    let rounds: [u64; 4] = std::array::from_fn(|_| rng.next_u64());
    let mut number = position;
    // Each round is a bijection of `0..=mask`. Repeating them until the result is below `count`
    // (cycle walking) gives a bijection of `0..count`.
    loop {
        for round in rounds {
            number = number.wrapping_mul(round | 1).wrapping_add(round >> 32) & mask;
            number ^= number >> shift;
        }
        if number < count {
            return number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every number comes once, and few come right after one that is near them.
    #[test]
    fn it_is_a_scattered_permutation() {
        for count in [1, 2, 3, 1024, 10_000] {
            let mut order: Vec<u64> = (0..count).map(|at| shuffled(at, count, 7)).collect();
            let near = order.windows(2).filter(|pair| pair[0].abs_diff(pair[1]) <= 10).count();
            assert!(near < 60, "{near} of {count}");
            order.sort_unstable();
            assert!(order.into_iter().eq(0..count));
        }
    }
}
