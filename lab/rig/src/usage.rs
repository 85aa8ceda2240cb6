//! Resource usage of processes, from Linux's `/proc`. On other systems these functions return an
//! error.

use std::fs;
use std::time::Duration;

/// The usage of one process, or the sum of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Current resident memory, in bytes.
    pub resident: u64,
    /// Peak resident memory since the start, or since [`forget_peak`].
    pub resident_peak: u64,
}

/// The total usage of these processes.
///
/// # Errors
/// If one of them has ended or belongs to another user.
pub fn usage(pids: &[u32]) -> Result<Usage, String> {
    let mut all = Usage::default();
    for pid in pids {
        if !cfg!(target_os = "linux") {
            return Err("measuring the CPU time and memory of a process needs Linux".to_owned());
        }
        let read = |file: &str| {
            fs::read_to_string(format!("/proc/{pid}/{file}"))
                .map_err(|error| format!("cannot read /proc/{pid}/{file}: {error}"))
        };
        let stat = read("stat")?;
        // The name is in parentheses and may contain any character; the fields follow.
        let fields: Vec<u64> = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .map(|field| field.parse().unwrap_or(0))
            .collect();
        let ticks = fields.get(11).unwrap_or(&0) + fields.get(12).unwrap_or(&0);
        all.cpu += Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second());
        let status = read("status")?;
        let kilobytes = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0)
        };
        all.resident += kilobytes("VmRSS:") * 1024;
        all.resident_peak += kilobytes("VmHWM:") * 1024;
    }
    Ok(all)
}

/// The anonymous resident memory of a process, which the kernel cannot reclaim; 0 if it is unknown.
#[must_use]
pub fn anonymous_bytes(pid: u32) -> u64 {
    field(pid, "status", "RssAnon:").unwrap_or(0) * 1024
}

/// The bytes that a process has caused to be written to storage; 0 if they are unknown.
#[must_use]
pub fn written_bytes(pid: u32) -> u64 {
    field(pid, "io", "write_bytes:").unwrap_or(0)
}

fn field(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Resets the peak of a process's resident memory.
///
/// # Errors
/// If it has ended or belongs to another user.
pub fn forget_peak(pid: u32) -> Result<(), String> {
    // 5 resets the peak: proc_pid_clear_refs(5).
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
        .map_err(|error| format!("cannot reset the peak memory of process {pid}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a reset, the peak equals the resident memory.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn a_peak_can_be_forgotten() {
        let own = std::process::id();
        drop(std::hint::black_box(vec![1u8; 64 << 20]));
        assert!(usage(&[own]).unwrap().resident_peak >= 64 << 20);
        forget_peak(own).unwrap();
        assert!(usage(&[own]).unwrap().resident_peak < 64 << 20);
        assert!(forget_peak(u32::MAX).unwrap_err().contains("4294967295"));
    }

    /// This process has some usage; a missing process is an error.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs Linux's /proc")]
    fn this_process() {
        let own = usage(&[std::process::id()]).unwrap();
        assert!(own.resident > 1 << 20 && own.resident_peak >= own.resident);
        assert!(usage(&[u32::MAX]).unwrap_err().contains("4294967295"));
    }
}
