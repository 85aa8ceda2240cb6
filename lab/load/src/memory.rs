//! Takes a virtual machine's handling of free memory out of a measurement.
//!
//! Some hosts take back what a guest has not used for a while, and its next use is slow. How fast a
//! server fills memory then depends on what ran before it. While the host takes it back, the
//! guest's disk may stand still.

use std::time::Duration;

/// Linux reports free pages to the host two seconds after they were freed; the host then needs a
/// moment.
pub(crate) const GIVING_BACK: Duration = Duration::from_secs(3);

/// More than three members fill during a load of a few seconds.
const WARMED_BYTES: usize = 3 << 30;

/// Writes to free memory, at most half of it, and frees it again.
pub(crate) fn warm() {
    let figures = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let free_kib: Option<usize> = figures
        .lines()
        .find_map(|line| line.strip_prefix("MemFree:")?.split_whitespace().next()?.parse().ok());
    drop(std::hint::black_box(vec![1u8; WARMED_BYTES.min(free_kib.unwrap_or(0) * 1024 / 2)]));
}
