//! Durations in flags, times in the results, and a sleep that Ctrl-C ends.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chrono::{DateTime, Local, SecondsFormat};

/// Parses a duration in Go's syntax, such as `150ms` or `1m30s`.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    // The parser's own error would name a flag, which clap does already.
    synod_front::flag_values::duration("", text)
        .map_err(|_| "expected a duration such as 500ms, 10s, 5m or 1h30m")
}

pub(crate) fn positive_duration(text: &str) -> Result<Duration, &'static str> {
    let duration = duration(text)?;
    if duration.is_zero() {
        return Err("the duration must be positive");
    }
    Ok(duration)
}

/// Microseconds since 1970: the clock that this program and the Go program share.
pub(crate) fn now_us() -> i64 {
    Local::now().timestamp_micros()
}

/// Local time as in the members' logs.
pub(crate) fn timestamp(micros: i64) -> String {
    let time = DateTime::from_timestamp_micros(micros).unwrap_or_default();
    time.with_timezone(&Local).to_rfc3339_opts(SecondsFormat::Micros, true)
}

pub(crate) fn sleep(duration: Duration) -> Result<()> {
    let end = Instant::now() + duration;
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        ensure!(!synod_rig::interrupted(), "interrupted");
        std::thread::sleep(left.min(Duration::from_millis(100)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_syntax_of_go() {
        for (text, millis) in [("0", 0), ("150ms", 150), ("1.5s", 1500), ("1m30s", 90_000)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)));
        }
        for text in ["", "0s", "5", "s", "-1s", "3 days", "9999999999h"] {
            assert!(positive_duration(text).is_err(), "{text}");
        }
    }
}
