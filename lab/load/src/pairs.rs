//! The ratio of two servers' figures that were measured in turns, with its uncertainty.
//!
//! A machine's speed drifts, so each value is divided by its neighbour in time. The median of these
//! ratios is not moved by a turn in which the disk stood still.

use serde_json::{Value, json};

/// The chance that the true median lies on one side outside of the interval.
const OUTSIDE: f64 = 0.025;

/// The ratios of pairs of values, in ascending order; at least one.
pub(crate) struct Pairs(Vec<f64>);

/// The median; the mean of the middle two for an even number. NaN without values.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.get((sorted.len().max(1) - 1) / 2..=sorted.len() / 2);
    middle.map_or(f64::NAN, |middle| middle.iter().sum::<f64>() / middle.len() as f64)
}

impl Pairs {
    /// Leaves out pairs without a ratio, such as 0 by 0; `None` if none is left.
    pub(crate) fn new(values: impl Iterator<Item = (f64, f64)>) -> Option<Pairs> {
        let mut ratios: Vec<f64> =
            values.map(|(ours, theirs)| ours / theirs).filter(|ratio| ratio.is_finite()).collect();
        ratios.sort_by(f64::total_cmp);
        (!ratios.is_empty()).then_some(Pairs(ratios))
    }

    /// The 95 % confidence interval of the median, by the sign test; there is none for fewer than
    /// six pairs.
    fn interval(&self) -> Option<(f64, f64)> {
        let count = self.0.len();
        // The binomial chance that exactly `below` ratios are under the true median; a logarithm,
        // as it may be tiny.
        let mut exactly = count as f64 * 0.5f64.ln();
        let mut at_most = 0.0;
        let ends = (0..count).take_while(|below| {
            at_most += exactly.exp();
            exactly += ((count - below) as f64 / (below + 1) as f64).ln();
            at_most <= OUTSIDE
        });
        ends.last().map(|below| (self.0[below], self.0[count - 1 - below]))
    }

    /// The cells of a Markdown table: median, interval, number of pairs.
    pub(crate) fn markdown(&self) -> String {
        let interval = self
            .interval()
            .map_or("–".to_owned(), |(low, high)| format!("{low:.3} to {high:.3}"));
        format!("{:.3} | {interval} | {}", median(&self.0), self.0.len())
    }

    pub(crate) fn json(&self) -> Value {
        json!({ "median": median(&self.0), "interval": self.interval(), "pairs": self.0.len() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ranks are those of the sign test's tables.
    #[test]
    fn intervals() {
        let interval = |count: u32| {
            Pairs::new((1..=count).rev().map(|rank| (f64::from(rank), 1.0)))
                .and_then(|pairs| pairs.interval())
        };
        assert_eq!(interval(5), None);
        assert_eq!(interval(6), Some((1.0, 6.0)));
        assert_eq!(interval(10), Some((2.0, 9.0)));
        assert_eq!(interval(20), Some((6.0, 15.0)));
        assert_eq!(interval(100), Some((40.0, 61.0)));
        assert_eq!(interval(2000), Some((956.0, 1045.0)));
    }

    /// Neither a machine that slows down nor one stalled turn moves the ratio.
    #[test]
    fn drift_and_stalls() {
        let values =
            [(110.0, 100.0), (55.0, 50.0), (1.0, 40.0), (22.0, 20.0), (0.0, 0.0), (11.0, 10.0)];
        let pairs = Pairs::new(values.into_iter()).expect("five have a ratio");
        assert_eq!(pairs.markdown(), "1.100 | – | 5");
        assert!(Pairs::new([(0.0, 0.0)].into_iter()).is_none());
    }
}
