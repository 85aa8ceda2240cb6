//! An axis: a scale with labelled ticks.

use std::ops::Range;

use crate::group_digits;

/// A linear or logarithmic axis. A range that descends reverses it.
#[derive(Clone, Debug)]
pub struct Axis {
    pub(crate) range: Range<f64>,
    is_log: bool,
    pub(crate) has_grid: bool,
    pub(crate) ticks: Vec<(f64, String)>,
    pub(crate) title: String,
}

impl Axis {
    /// A linear axis without ticks.
    #[must_use]
    pub fn linear(range: Range<f64>) -> Axis {
        Axis { range, is_log: false, has_grid: true, ticks: Vec::new(), title: String::new() }
    }

    /// A logarithmic axis without ticks. Both ends must be positive.
    #[must_use]
    pub fn log(range: Range<f64>) -> Axis {
        Axis { is_log: true, ..Axis::linear(range) }
    }

    /// A vertical axis of named rows, the first at the top. Row `n` covers `n..n + 1`.
    #[must_use]
    pub fn rows(names: impl IntoIterator<Item = impl Into<String>>) -> Axis {
        let ticks: Vec<_> =
            (0..).zip(names).map(|(row, name)| (f64::from(row) + 0.5, name)).collect();
        Axis { has_grid: false, ..Axis::linear(ticks.len() as f64..0.0).ticks(ticks) }
    }

    /// Sets the ticks: values with their labels.
    #[must_use]
    pub fn ticks(self, ticks: impl IntoIterator<Item = (f64, impl Into<String>)>) -> Axis {
        Axis {
            ticks: ticks.into_iter().map(|(value, label)| (value, label.into())).collect(),
            ..self
        }
    }

    /// Sets ticks at round numbers, with at most `steps` intervals between them. For ascending
    /// linear axes.
    #[must_use]
    pub fn round_ticks(self, steps: u32) -> Axis {
        let step = round_step(self.range.end - self.range.start, steps);
        let first = (self.range.start / step).ceil() as i64;
        let last = (self.range.end / step + 1e-9).floor() as i64;
        let values = (first..=last).take(steps as usize + 1).map(|count| count as f64 * step);
        self.ticks(
            values.map(|value| (value, group_digits(&((value * 1e6).round() / 1e6).to_string()))),
        )
    }

    /// Sets the title, which a horizontal axis shows below its labels.
    #[must_use]
    pub fn title(self, title: &str) -> Axis {
        Axis { title: title.to_owned(), ..self }
    }

    /// The position of a value, from 0 to 1. Values outside the range are clamped.
    pub(crate) fn fraction(&self, value: f64) -> f64 {
        let scale =
            |value: f64| if self.is_log { value.max(f64::MIN_POSITIVE).ln() } else { value };
        let (start, end) = (scale(self.range.start), scale(self.range.end));
        let fraction = (scale(value) - start) / (end - start);
        if fraction.is_nan() { 0.0 } else { fraction.clamp(0.0, 1.0) }
    }
}

/// 1, 2 or 5 times a power of ten, such that `length` has at most `steps` of them.
fn round_step(length: f64, steps: u32) -> f64 {
    let least = (length / f64::from(steps.max(1))).max(1e-6);
    let power = 10f64.powf(least.log10().floor());
    let candidates = [1.0, 2.0, 5.0, 10.0].map(|factor| factor * power);
    candidates.into_iter().find(|step| *step >= least * 0.999).unwrap_or(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_numbers_within_the_range() {
        let labels = |end, steps| {
            let ticks = Axis::linear(0.0..end).round_ticks(steps).ticks;
            ticks.into_iter().map(|(_, label)| label).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(labels(3.0, 10), "0 0.5 1 1.5 2 2.5 3");
        assert_eq!(labels(0.3, 3), "0 0.1 0.2 0.3");
        assert_eq!(labels(24_000.0, 6), "0 5000 10,000 15,000 20,000");
        assert_eq!(labels(0.0, 6), "0");
    }

    #[test]
    fn values_map_into_the_axis() {
        let percent = |axis: &Axis, value| (axis.fraction(value) * 100.0).round() as u32;
        let log = Axis::log(1.0..100.0);
        assert_eq!(
            [-1.0, 0.0, 10.0, 1e9, f64::NAN].map(|value| percent(&log, value)),
            [0, 0, 50, 100, 0]
        );
        assert_eq!(percent(&Axis::rows(["a", "b"]), 0.5), 75, "the first row is at the top");
        assert_eq!(percent(&Axis::linear(1.0..1.0), 1.0), 0, "an empty range");
    }
}
