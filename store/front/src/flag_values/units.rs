//! Values in Go's syntax: durations such as `1h15m30.5s`, booleans, and integers with a range.
//! Sizes and times may also have units.

use std::time::Duration;

use bytesize::ByteSize;

use super::ConfigError;

/// Parses a Go duration: a sum of numbers with the units `ns us ms s m h`, or a bare `0`; never
/// negative. Unlike Go, it also takes days (`d`).
///
/// # Errors
/// One sentence with the allowed values.
pub fn duration(flag: &str, text: &str) -> Result<Duration, ConfigError> {
    let wrong = |why: &str| {
        ConfigError::new(format!(
            "--{flag}={text}: {why}; expected a duration such as 500ms, 10s, 5m or 1h30m"
        ))
    };
    if text.starts_with('-') {
        return Err(wrong("a duration cannot be negative"));
    }
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    if rest.is_empty() {
        return Err(wrong("the value is empty"));
    }
    let mut total = 0.0f64;
    while !rest.is_empty() {
        let digits = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .ok_or_else(|| wrong("the unit is missing"))?;
        let number: f64 = rest[..digits].parse().map_err(|_| wrong("not a duration"))?;
        rest = &rest[digits..];
        let letters = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let nanos = match &rest[..letters] {
            "ns" => 1.0,
            "us" | "µs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            "d" => 86_400e9,
            _ => return Err(wrong("the unit is unknown")),
        };
        total += number * nanos;
        rest = &rest[letters..];
    }
    // Go's durations are 63 bits of nanoseconds: 292 years.
    if total > i64::MAX as f64 {
        return Err(wrong("this is more than 292 years"));
    }
    Ok(Duration::from_nanos(total as u64))
}

/// Parses a Go boolean.
///
/// # Errors
/// One sentence with the allowed values.
pub fn boolean(flag: &str, text: &str) -> Result<bool, ConfigError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => {
            Err(ConfigError::new(format!("--{flag}={text}: not a boolean; expected true or false")))
        }
    }
}

/// Parses an integer in `min..=max`.
///
/// # Errors
/// One sentence with the allowed values.
pub fn integer(flag: &str, text: &str, min: i64, max: i64) -> Result<i64, ConfigError> {
    text.parse::<i64>().ok().filter(|number| (min..=max).contains(number)).ok_or_else(|| {
        ConfigError::new(format!("--{flag}={text}: expected a whole number from {min} to {max}"))
    })
}

/// Parses a number of bytes in `min..=max`, which may have a unit, as in `8GiB` or `500MB`.
///
/// # Errors
/// One sentence with the allowed values.
pub fn size(flag: &str, text: &str, min: i64, max: i64) -> Result<i64, ConfigError> {
    if text.parse::<i128>().is_ok() {
        return integer(flag, text, min, max);
    }
    let has_unit = text.trim_end().ends_with(char::is_alphabetic);
    let size = text.trim().parse::<ByteSize>().ok().filter(|_| has_unit);
    let bytes = size.and_then(|size| i64::try_from(size.as_u64()).ok());
    bytes.filter(|bytes| (min..=max).contains(bytes)).ok_or_else(|| {
        ConfigError::new(format!(
            "--{flag}={text}: expected {min} to {max} bytes, as a whole number or a size such as 1MiB"
        ))
    })
}

/// Parses a whole number of `unit`s in `min..=max`, or a duration that is one, such as `5m`.
///
/// # Errors
/// One sentence with the allowed values.
pub fn time_in(
    unit: Duration,
    flag: &str,
    text: &str,
    min: i64,
    max: i64,
) -> Result<i64, ConfigError> {
    let Ok(nanos) = duration(flag, text).map(|duration| duration.as_nanos()) else {
        return integer(flag, text, min, max);
    };
    let count = i64::try_from(nanos / unit.as_nanos()).unwrap_or(i64::MAX);
    if !nanos.is_multiple_of(unit.as_nanos()) {
        return Err(ConfigError::new(format!("--{flag}={text}: expected a multiple of {unit:?}")));
    }
    // The error shows the value in the flag's own unit, as it shows the range.
    integer(flag, &count.to_string(), min, max)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Units are converted exactly, plain numbers keep their meaning, and the range still applies.
    #[test]
    fn sizes_and_times_take_units() {
        let bytes = |text| size("x", text, -1, 1 << 40).ok();
        assert_eq!(
            ["8GiB", "8Gi", "1.5 kB", "-1"].map(bytes),
            [8 << 30, 8 << 30, 1500, -1].map(Some)
        );
        assert_eq!(["2TiB", "1.5", "GiB", "-1GiB", "8x"].map(bytes), [None; 5]);
        let seconds = |text| time_in(Duration::from_secs(1), "x", text, 1, 200_000).ok();
        assert_eq!(
            ["90", "1d12h", "1500ms", "3d"].map(seconds),
            [Some(90), Some(129_600), None, None]
        );
    }

    /// The examples of Go's documentation have the same meaning here.
    #[test]
    fn durations_are_gos() {
        let ms = |text| duration("x", text).map(|d| d.as_millis());
        assert_eq!(ms("300ms"), Ok(300));
        assert_eq!(ms("1.5h"), Ok(5_400_000));
        assert_eq!(ms("2h45m"), Ok(9_900_000));
        assert_eq!(ms("0"), Ok(0));
        for bad in ["", "5", "-1s", "1x", "s", "1..5s", "999999999h"] {
            assert!(duration("x", bad).is_err(), "{bad}");
        }
    }
}
