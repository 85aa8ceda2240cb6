//! Durations and rates with their units.

use std::time::Duration;

/// Formats a duration with a suitable unit.
pub(crate) fn short(time: Duration) -> String {
    match micros(time) {
        m if m < 1e3 => format!("{m:.0} us"),
        m if m < 1e6 => format!("{:.2} ms", m / 1e3),
        m => format!("{:.2} s", m / 1e6),
    }
}

/// Formats a rate per second.
pub(crate) fn each_second(rate: f64) -> String {
    if rate < 100.0 && rate.fract() > 0.0 { format!("{rate:.1}/s") } else { format!("{rate:.0}/s") }
}

/// Microseconds.
pub(crate) fn micros(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e3
}
