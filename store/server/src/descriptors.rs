//! Room for the file descriptors of many connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of descriptors to make room for, which is a member's default limit on connections.
/// Their table needs half a MiB in the kernel.
const RESERVED: u64 = 1 << 16;

/// The soft limit that every version of macOS grants: `OPEN_MAX` in its setrlimit(2).
const MACOS_OPEN_FILES: u64 = 10_240;

/// Raises the limit on open files to the allowed maximum, and grows the kernel's descriptor table.
/// Call it before a second thread starts.
///
/// The usual limit of 1024 exists for programs that use `select`. Linux doubles the table when it
/// is full. In a process with several threads, the system call that triggers this blocks for up to
/// 20 ms, so an `accept` would stall all clients of a member.
pub fn reserve() {
    // If this fails, the current limit has to do; `/metrics` shows it.
    let _ = setrlimit(Resource::Nofile, raised(getrlimit(Resource::Nofile), std::env::consts::OS));
    let count = getrlimit(Resource::Nofile).current.unwrap_or(RESERVED).min(RESERVED);
    // Duplicating standard error to the highest number forces the table to grow, and it keeps its
    // size after the duplicate is closed. If this fails, the table grows later.
    let _ = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), count as i32 - 1);
}

/// Returns the limit to ask the operating system `os` for. In a limit, `None` means unlimited.
fn raised(limit: Rlimit, os: &str) -> Rlimit {
    if os != "macos" {
        return Rlimit { current: limit.maximum, ..limit };
    }
    // macOS starts with a soft limit of 256. Its hard limit is usually unlimited, which the kernel
    // does not honour as a soft limit.
    let granted = limit.maximum.unwrap_or(u64::MAX).min(MACOS_OPEN_FILES);
    Rlimit { current: limit.current.map(|current| current.max(granted)), ..limit }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit rises as far as the system allows, and never falls.
    #[test]
    fn the_limit_suits_the_system() {
        for (os, current, maximum, expected) in [
            ("linux", 1024, Some(524_288), 524_288),
            ("macos", 256, None, 10_240),
            ("macos", 256, Some(4096), 4096),
            ("macos", 50_000, None, 50_000),
        ] {
            let limit = raised(Rlimit { current: Some(current), maximum }, os);
            assert_eq!(limit, Rlimit { current: Some(expected), maximum });
        }
    }
}
