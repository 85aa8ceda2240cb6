//! The size of quorums.
//!
//! The paper has n = 3f + 1 replicas and quorums of 2f + 1. For any other number of replicas the
//! same two properties apply: two quorums share a correct replica, so q > (n + f) / 2; and there is
//! a quorum even if f replicas are silent, so q <= n - f. With f = (n - 1) / 3 the smallest such q
//! is `(n + f) / 2 + 1`, which is 2f + 1 where n = 3f + 1.

use std::collections::BTreeMap;

/// The quorum sizes of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Quorums {
    /// The number of replicas.
    pub(super) n: usize,
    /// The number of Byzantine replicas that it tolerates.
    pub(super) f: usize,
}

impl Quorums {
    pub(super) fn of(n: usize) -> Quorums {
        Quorums { n, f: n.saturating_sub(1) / 3 }
    }

    /// The size of a quorum: any two share a correct replica.
    pub(super) fn strong(self) -> usize {
        (self.n + self.f) / 2 + 1
    }

    /// The size of a group with at least one correct replica.
    pub(super) fn weak(self) -> usize {
        self.f + 1
    }
}

/// Returns the smallest value that has at least `needed` votes. Pass one vote for each replica.
pub(super) fn with_votes<T: Ord>(votes: impl Iterator<Item = T>, needed: usize) -> Option<T> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    for vote in votes {
        *counts.entry(vote).or_default() += 1;
    }
    counts.into_iter().find(|(_, count)| *count >= needed).map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paper's numbers for n = 3f + 1, and both properties for every other n.
    #[test]
    fn quorums_meet_in_an_honest_replica() {
        for f in 0..6 {
            let quorums = Quorums::of(3 * f + 1);
            assert_eq!((quorums.f, quorums.strong(), quorums.weak()), (f, 2 * f + 1, f + 1));
        }
        for n in 1..30 {
            let quorums = Quorums::of(n);
            assert!(2 * quorums.strong() > n + quorums.f, "{n}");
            assert!(quorums.strong() <= n - quorums.f, "{n}");
        }
    }
}
