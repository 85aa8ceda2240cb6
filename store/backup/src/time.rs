//! Wall-clock times, as the backup stores them and as people type them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat, Utc};

/// Milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub u64);

synod_core::wire_number!(Timestamp);

impl Timestamp {
    /// The duration since an earlier time; zero for a later one.
    #[must_use]
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// The time that is `duration` earlier, but not before 1970.
    #[must_use]
    pub fn minus(self, duration: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(duration.as_millis().try_into().unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_millis);
        f.write_str(
            &time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Millis, true),
        )
    }
}

/// RFC 3339 and its relatives, in upper case, and the output of `date -u`.
const FORMATS: [&str; 6] = [
    "%FT%T%.f %#z",
    "%F %T%.f %#z",
    "%FT%R %#z",
    "%F %R %#z",
    "%Y%m%dT%H%M%S%#z",
    "%a %b %e %T %#z %Y",
];

/// Parses a date and a time that name their zone.
fn with_zone(text: &str) -> Option<Timestamp> {
    let plain = text.to_uppercase().replace(',', ".").replace("+0000 UTC", "Z");
    let plain = plain.replace("UTC", "Z").replace("GMT", "Z");
    let time = FORMATS.iter().find_map(|format| DateTime::parse_from_str(&plain, format).ok());
    let time = time.or_else(|| DateTime::parse_from_rfc2822(text).ok())?;
    Some(Timestamp(time.timestamp_millis().try_into().unwrap_or(0)))
}

impl FromStr for Timestamp {
    type Err = String;

    fn from_str(text: &str) -> Result<Timestamp, String> {
        let text = text.trim();
        // Ten digits, so that a date such as 20260301 is not read as seconds.
        if let Ok(seconds) = text.trim_start_matches('@').parse::<f64>()
            && (1e9..1e10).contains(&seconds)
        {
            return Ok(Timestamp((seconds * 1e3) as u64));
        }
        with_zone(text).ok_or_else(|| match with_zone(&format!("{text}Z")) {
            Some(_) => "the time zone is missing: add Z for UTC, or an offset such as +02:00".to_owned(),
            None => "expected a date, a time and a zone (2026-03-01T14:30:00Z), seconds since 1970, or an age (10m ago)"
                .to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The usual spellings mean the same moment; ambiguous ones are refused.
    #[test]
    fn times_as_people_type_them() {
        for text in [
            "2026-03-01T14:30:00.000Z",
            " 2026-03-01t14:30z\r\n",
            "2026-03-01 16:30:00+02",
            "2026-03-01 09:30 -0500",
            "2026-03-01T15:30:00,000000000+01:00",
            "2026-03-01 14:30:00 +0000 UTC",
            "2026-3-1 14:30 utc",
            "20260301T143000Z",
            "Sun Mar  1 14:30:00 UTC 2026",
            "Sun, 01 Mar 2026 14:30:00 GMT",
            "@1772375400",
        ] {
            assert_eq!(text.parse(), Ok(Timestamp(1_772_375_400_000)), "{text}");
        }
        assert!("2026-03-01 14:30".parse::<Timestamp>().unwrap_err().contains("zone is missing"));
        for text in ["", "01/03/2026 14:30Z", "20260301", "2026-03-01", "2026-02-30T00:00Z", "NaN"]
        {
            assert!(text.parse::<Timestamp>().is_err(), "{text}");
        }
    }
}
