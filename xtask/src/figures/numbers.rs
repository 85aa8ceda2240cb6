//! Summarizes repeated measurements, and formats them for a table's cell.

use serde_json::Value;

/// The values of one figure in several runs, in ascending order.
#[derive(Default)]
pub(super) struct Samples(Vec<f64>);

impl FromIterator<f64> for Samples {
    fn from_iter<I: IntoIterator<Item = f64>>(values: I) -> Samples {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        Samples(values)
    }
}

impl Samples {
    /// The numbers of a JSON array; none if it is not an array.
    pub(super) fn of(array: &Value) -> Samples {
        array.as_array().into_iter().flatten().filter_map(Value::as_f64).collect()
    }

    pub(super) fn median(&self) -> Option<f64> {
        let last = self.0.len().checked_sub(1)?;
        Some(f64::midpoint(self.0[last / 2], self.0[last.div_ceil(2)]))
    }

    /// The ratio of the medians.
    pub(super) fn ratio_to(&self, other: &Samples) -> Option<f64> {
        Some(self.median()? / other.median()?)
    }

    /// The median, and for several runs the lowest and the highest value: `1.14 (1.12 to 1.30)`.
    pub(super) fn with_range(&self) -> String {
        let median = rounded(self.median());
        match self.0[..] {
            [low, .., high] => format!("{median} ({} to {})", rounded(Some(low)), rounded(Some(high))),
            _ => median,
        }
    }

    /// The median, and for several runs half their range as a share of it: `1.14 ±8%`.
    pub(super) fn with_spread(&self) -> String {
        let text = rounded(self.median());
        match (&self.0[..], self.median()) {
            ([low, .., high], Some(median)) => format!("{text} ±{:.0}%", (high - low) / 2.0 / median * 100.0),
            _ => text,
        }
    }
}

/// Three significant digits, but at most two decimals; a dash where there is no value.
pub(super) fn rounded(value: Option<f64>) -> String {
    let Some(value) = value else { return "-".to_owned() };
    if value == 0.0 {
        return "0".to_owned();
    }
    let value: f64 = format!("{value:.2e}").parse().expect("a formatted number");
    match value.abs() {
        ..10.0 => format!("{value:.2}"),
        ..100.0 => format!("{value:.1}"),
        _ => crate::value::count(value as i128),
    }
}
