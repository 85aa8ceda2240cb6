//! Process metrics: memory, file descriptors, start time. They come from Linux's `/proc`; other
//! systems have none.

#![expect(clippy::disallowed_methods, reason = "a background thread reads /proc")]

use std::fs;

use synod_net::descriptors::descriptor_limit;

use crate::metrics::{Kind, Page};

/// The clock ticks per second in `/proc` (`USER_HZ`).
const TICKS: f64 = 100.0;

/// Writes the available metrics.
pub(super) fn write_metrics(page: &mut Page) {
    if let Some(ProcessStat { resident_bytes, start_seconds, cpu_seconds }) = stat() {
        page.gauge(
            "process_resident_memory_bytes",
            "Resident memory size in bytes.",
            resident_bytes,
        );
        page.gauge(
            "process_start_time_seconds",
            "Start time of the process since unix epoch in seconds.",
            start_seconds,
        );
        let name = "process_cpu_seconds_total";
        page.family(name, Kind::Counter, "Total user and system CPU time spent in seconds.");
        page.sample(name, &[], cpu_seconds);
    }
    // Reading the directory takes a descriptor of its own, which is not counted.
    if let Ok(entries) = fs::read_dir("/proc/self/fd") {
        let open = entries.count().saturating_sub(1);
        let max = descriptor_limit();
        page.gauge("process_open_fds", "Number of open file descriptors.", open);
        page.gauge("process_max_fds", "Maximum number of open file descriptors.", max);
        page.gauge("os_fd_used", "The number of used file descriptors.", open);
        page.gauge("os_fd_limit", "The file descriptor limit.", max);
    }
}

struct ProcessStat {
    resident_bytes: u64,
    /// The start of the process, in seconds since 1970.
    start_seconds: f64,
    cpu_seconds: f64,
}

/// Reads `/proc/self/stat`, whose fields are numbered as in proc(5).
fn stat() -> Option<ProcessStat> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name is in parentheses and may contain any character; field 3 follows it.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
    let boot = fs::read_to_string("/proc/stat").ok()?;
    let boot: f64 =
        boot.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
    let user_ticks = field(14)?;
    let system_ticks = field(15)?;
    Some(ProcessStat {
        // Field 24 is the resident set in pages, and field 22 the start in ticks since boot.
        resident_bytes: field(24)? as u64 * rustix::param::page_size() as u64,
        start_seconds: boot + field(22)? / TICKS,
        cpu_seconds: (user_ticks + system_ticks) / TICKS,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On Linux all metrics exist and are plausible.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn figures_are_plausible() {
        let ProcessStat { resident_bytes: resident, start_seconds: start, .. } = stat().unwrap();
        assert!(resident > 100_000);
        assert!(start > 1e9);
    }
}
