//! Nines: how long a year's worth of "almost always" is, what a cluster makes of its members'
//! nines, and what is measured.
//!
//! [`year`] lets simulated clusters live for years under [`faults`]; [`recorded`] reads the history
//! of a real run.

pub mod faults;
pub mod recorded;
pub mod year;

use std::time::Duration;

use serde::Serialize;

/// A year of 365 days.
pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// So many nines.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Nines {
    /// How many.
    pub count: u32,
    /// The share of time in which the service may be down.
    pub down: f64,
    /// That share of a year, in seconds.
    pub seconds: f64,
}

/// From one nine to nine.
#[must_use]
pub fn nines() -> Vec<Nines> {
    let down = |count| 10f64.powi(-(count as i32));
    (1..=9)
        .map(|count| Nines { count, down: down(count), seconds: down(count) * YEAR.as_secs_f64() })
        .collect()
}

/// How many nines an availability has, with a fraction: 0.999 has 3.
#[must_use]
pub fn count(availability: f64) -> f64 {
    -(1.0 - availability).max(1e-12).log10()
}

/// A cluster: so many members, and so many of them must be there.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Cluster {
    /// How many members.
    pub members: u32,
    /// How many must be up.
    pub quorum: u32,
}

/// The availability of a cluster whose members are each up for a share `member` of the time, where
/// a share `common` of what is down is down for all at once (one rack, one release, one operator):
/// the beta factor of reliability engineering.
#[must_use]
pub fn availability(cluster: Cluster, member: f64, common: f64) -> f64 {
    let down = 1.0 - member;
    let (together, alone) = (down * common, down * (1.0 - common));
    // What is up is summed where little is down, and the other way round, so that nine nines are
    // not lost in rounding.
    let few: f64 = (0..cluster.quorum).map(|up| binomial(cluster.members, up, 1.0 - alone)).sum();
    1.0 - (together + (1.0 - together) * few)
}

/// The probability that exactly `up` of `all` are, each with probability `p`.
fn binomial(all: u32, up: u32, p: f64) -> f64 {
    let choices = (0..up).fold(1.0, |choices, i| choices * f64::from(all - i) / f64::from(i + 1));
    choices * p.powi(up as i32) * (1.0 - p).powi((all - up) as i32)
}

/// A measured share with a 95 % interval.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Share {
    /// What was measured.
    pub value: f64,
    /// The interval's lower end.
    pub low: f64,
    /// The interval's upper end.
    pub high: f64,
}

impl Share {
    /// Successes among trials, after Wilson (1927): right for shares near one, too.
    #[must_use]
    pub fn wilson(successes: u64, trials: u64) -> Share {
        if trials == 0 {
            return Share { value: 1.0, low: 0.0, high: 1.0 };
        }
        let (n, z) = (trials as f64, 1.96f64);
        let value = successes as f64 / n;
        let middle = (value + z * z / (2.0 * n)) / (1.0 + z * z / n);
        let half =
            z / (1.0 + z * z / n) * (value * (1.0 - value) / n + z * z / (4.0 * n * n)).sqrt();
        Share { value, low: (middle - half).max(0.0), high: (middle + half).min(1.0) }
    }

    /// The mean of independent measurements, by resampling them: nothing is assumed of how they are
    /// spread.
    #[must_use]
    pub fn bootstrap(values: &[f64], seed: u64) -> Share {
        let all = values.len().max(1) as f64;
        let value = values.iter().sum::<f64>() / all;
        let mut rng = synod_core::Rng::new(seed);
        let mut means: Vec<f64> = (0..2000)
            .map(|_| {
                (0..values.len())
                    .map(|_| values[rng.below(values.len() as u64) as usize])
                    .sum::<f64>()
                    / all
            })
            .collect();
        means.sort_by(f64::total_cmp);
        Share { value, low: means[50], high: means[1949] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 99.99 % is 52.56 minutes a year, and nine nines are 31.5 milliseconds.
    #[test]
    fn a_year_has_its_minutes() {
        let all = nines();
        assert!((all[3].seconds / 60.0 - 52.56).abs() < 1e-9);
        assert!((all[8].seconds - 0.031_536).abs() < 1e-9);
        assert!((count(0.9999) - 4.0).abs() < 1e-6);
    }

    /// Two of three at 99 % are up for 99.9702 %; what is down together is down with any quorum.
    #[test]
    fn clusters_from_members() {
        let majority = Cluster { members: 3, quorum: 2 };
        assert!((availability(majority, 0.99, 0.0) - 0.999_702).abs() < 1e-9);
        assert!((availability(majority, 0.99, 1.0) - 0.99).abs() < 1e-12);
        let all = Cluster { members: 3, quorum: 3 };
        assert!((availability(all, 0.99, 0.0) - 0.970_299).abs() < 1e-9);
        assert!(availability(Cluster { members: 1, quorum: 1 }, 0.9, 0.0) - 0.9 < 1e-12);
    }

    /// Intervals hold what was measured, and shrink with more of it.
    #[test]
    fn intervals() {
        let (few, many) = (Share::wilson(99, 100), Share::wilson(99_000, 100_000));
        assert!(
            few.low < 0.99 && few.high > 0.99 && many.high - many.low < (few.high - few.low) / 10.0
        );
        assert!(Share::wilson(10, 10).low < 1.0);
        let spread = Share::bootstrap(&[1.0, 2.0, 3.0, 4.0, 5.0], 1);
        assert!(spread.value == 3.0 && spread.low < 2.5 && spread.high > 3.5);
    }
}
