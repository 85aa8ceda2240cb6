//! Numbers and times, as flags and schedules give them.

use std::time::Duration;

/// The longest time that a flag of `synod test` accepts, in seconds.
const SECONDS_MAX: u32 = 1_000_000;

/// Parses a whole number from 1 to `MOST`.
pub(crate) fn count<const MOST: usize>(text: &str) -> Result<usize, String> {
    let number = text.trim().parse().ok().filter(|number| (1..=MOST).contains(number));
    number.ok_or_else(|| format!("expected a whole number from 1 to {MOST}"))
}

pub(crate) fn non_negative(text: &str) -> Result<f64, String> {
    let number =
        text.trim().parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0);
    number.ok_or_else(|| "expected a number that is not negative".to_owned())
}

/// Parses seconds, to the millisecond: `20`, `0.5` or `20s`.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    match non_negative(text.trim().strip_suffix('s').unwrap_or(text)) {
        Ok(seconds) if seconds <= f64::from(SECONDS_MAX) => {
            Ok(Duration::from_millis((seconds * 1e3).round() as u64))
        }
        _ => Err(format!("expected a number of seconds up to {SECONDS_MAX}, such as 20 or 0.5")),
    }
}

/// Parses a number of seconds that is not zero.
pub fn positive_seconds(text: &str) -> Result<Duration, String> {
    Some(seconds(text)?)
        .filter(|time| !time.is_zero())
        .ok_or_else(|| "expected at least 0.001 seconds".to_owned())
}
