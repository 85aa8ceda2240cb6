//! Parses the numbers and times in flags and schedules.
//!
//! An error says only what was expected. The caller adds the flag or the fault that had the value.

use std::time::Duration;

// A bound keeps sums and multiples of times from overflowing a `Duration`, which would panic.
/// The longest time that a flag of `synod test` accepts, in seconds.
const SECONDS_MAX: u32 = 1_000_000;

/// Parses a whole number from 1 to `MOST`, such as a number of nodes or runs. The bound is a const
/// parameter, so that a flag can name `count::<1_000>` as its parser.
pub(crate) fn count<const MOST: usize>(text: &str) -> Result<usize, String> {
    match text.trim().parse() {
        Ok(number) if (1..=MOST).contains(&number) => Ok(number),
        _ => Err(format!("expected a whole number from 1 to {MOST}")),
    }
}

/// Parses a number that may have a fraction. It rejects `inf` and `NaN`, which `f64` accepts.
pub(crate) fn non_negative(text: &str) -> Result<f64, String> {
    match text.trim().parse::<f64>() {
        Ok(number) if number.is_finite() && number >= 0.0 => Ok(number),
        _ => Err("expected a number that is not negative".to_owned()),
    }
}

/// Parses seconds, such as `20`, `0.5` or `20s`, and rounds them to the millisecond. A replay
/// command prints times in whole milliseconds, so it could not repeat a finer time.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let number = text.trim().strip_suffix('s').unwrap_or(text);
    match non_negative(number) {
        Ok(seconds) if seconds <= f64::from(SECONDS_MAX) => {
            Ok(Duration::from_millis((seconds * 1e3).round() as u64))
        }
        _ => Err(format!("expected a number of seconds up to {SECONDS_MAX}, such as 20 or 0.5")),
    }
}

/// Parses seconds, such as `20`, `0.5` or `20s`, for a limit or an interval, which must not be
/// zero. The check follows the rounding to milliseconds, so `0.0004` is rejected too.
pub fn positive_seconds(text: &str) -> Result<Duration, String> {
    let time = seconds(text)?;
    if time.is_zero() {
        return Err("expected at least 0.001 seconds".to_owned());
    }
    Ok(time)
}
