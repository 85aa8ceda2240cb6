//! The flags for store maintenance: quota, cache, scrub, automatic compaction and corruption
//! checks.

use std::time::Duration;

use synod_front::flag_values::{self, ConfigError};
use synod_kv::values::Options;

use super::values::{Values, one_of};
use crate::memory;

/// The largest `--quota-backend-bytes`.
const BYTES_MAX: i64 = 1 << 62;
/// The quota behind `--quota-backend-bytes=0`.
const QUOTA_DEFAULT: u64 = 2 << 30;
/// The default of `--scrub-bytes-per-second`.
const SCRUB_DEFAULT: u64 = 8 << 20;
/// The default cache size is at most the container's memory limit divided by this number.
const CACHE_SHARE: u64 = 16;

/// The settings of store maintenance.
#[derive(Clone, Copy, Debug)]
pub struct Upkeep {
    /// The database size that raises the NOSPACE alarm; `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// The largest size of the cache of long values.
    pub cache_bytes: usize,
    /// The size to which that cache shrinks while it saves few reads.
    pub cache_bytes_min: usize,
    /// The rate of the scrub, which reads the member's files to find damage; zero turns it off.
    pub scrub_bytes_per_second: u64,
    /// The pause between two passes of the scrub.
    pub scrub_interval: Duration,
    /// Automatic compaction.
    pub compaction: AutoCompaction,
    /// When members compare their data.
    pub corruption: CorruptionChecks,
}

/// Automatic compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Never compact automatically.
    Off,
    /// Compact revisions older than this.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

/// When members compare their data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CorruptionChecks {
    /// Whether to compare at startup, before clients are served.
    pub at_start: bool,
    /// The interval of the periodic comparison; zero disables it.
    pub every: Duration,
    /// How often to look for a compaction to check; zero: never.
    pub after_compactions: Duration,
}

impl Upkeep {
    /// Reads the flags.
    ///
    /// # Errors
    /// For the first invalid value.
    pub(super) fn read(values: &Values) -> Result<Upkeep, ConfigError> {
        let quota_bytes = match values.size("quota-backend-bytes", i64::MIN, BYTES_MAX)? {
            0 => Some(QUOTA_DEFAULT),
            below if below < 0 => None,
            bytes => Some(bytes.unsigned_abs()),
        };
        let corruption = CorruptionChecks {
            at_start: values.boolean("initial-corrupt-check")?,
            every: values.duration("corrupt-check-time")?,
            after_compactions: if values.boolean("compact-hash-check-enabled")? {
                values.duration("compact-hash-check-time")?.max(Duration::from_millis(100))
            } else {
                Duration::ZERO
            },
        };
        let cache_bytes = match values.get("value-cache-bytes") {
            "" => memory::limit()
                .map_or(u64::MAX, |limit| limit / CACHE_SHARE)
                .min(Options::default().cache_bytes as u64),
            _ => values.size("value-cache-bytes", 0, BYTES_MAX)?.unsigned_abs(),
        };
        let cache_bytes = usize::try_from(cache_bytes).unwrap_or(usize::MAX);
        // An operator who sets a size expects the values to stay in memory.
        let cache_bytes_min = match values.get("value-cache-bytes") {
            "" => Options::default().cache_bytes_min,
            _ => cache_bytes,
        };
        let scrub_bytes_per_second = match values.get("scrub-bytes-per-second") {
            "" => SCRUB_DEFAULT,
            _ => values.size("scrub-bytes-per-second", 0, BYTES_MAX)?.unsigned_abs(),
        };
        Ok(Upkeep {
            quota_bytes,
            cache_bytes,
            cache_bytes_min,
            scrub_bytes_per_second,
            scrub_interval: flag_values::duration("scrub-interval", values.get("scrub-interval"))?,
            compaction: auto_compaction(values)?,
            corruption,
        })
    }
}

/// Reads the `--auto-compaction-*` flags. In periodic mode, a retention without a unit is in hours.
fn auto_compaction(values: &Values) -> Result<AutoCompaction, ConfigError> {
    const FLAG: &str = "auto-compaction-retention";
    let text = match values.get(FLAG) {
        "" => "0",
        text => text,
    };
    match values.get("auto-compaction-mode") {
        "periodic" | "" => {
            let span = match text.parse::<i64>() {
                Ok(hours) if (0..=24 * 365 * 100).contains(&hours) => {
                    Duration::from_secs(hours.unsigned_abs() * 3600)
                }
                Ok(_) => {
                    return Err(ConfigError::new(format!(
                        "--{FLAG}={text}: expected a non-negative number of hours, or a duration \
                         such as 5m"
                    )));
                }
                Err(_) => flag_values::duration(FLAG, text)?,
            };
            Ok(if span.is_zero() { AutoCompaction::Off } else { AutoCompaction::Periodic(span) })
        }
        "revision" => match flag_values::integer(FLAG, text, 0, i64::MAX)? {
            0 => Ok(AutoCompaction::Off),
            revisions => Ok(AutoCompaction::Revision(revisions)),
        },
        other => Err(one_of("auto-compaction-mode", other, "periodic or revision")),
    }
}
