//! Room for the file descriptors of many connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of descriptors to make room for, which is a member's default limit on connections.
/// Their table needs half a MiB in the kernel.
const RESERVED: u64 = 1 << 16;

/// Raises the limit on open files to the allowed maximum, and grows the kernel's descriptor table.
/// Call it before a second thread starts.
///
/// The usual limit of 1024 exists for programs that use `select`. Linux doubles the table when it
/// is full. In a process with several threads, the system call that triggers this blocks for up to
/// 20 ms, so an `accept` would stall all clients of a member.
pub fn reserve() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, the current limit has to do; `/metrics` shows it.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let count = getrlimit(Resource::Nofile).current.unwrap_or(RESERVED).min(RESERVED);
    // Duplicating standard error to the highest number forces the table to grow, and it keeps its
    // size after the duplicate is closed. If this fails, the table grows later.
    let _ = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), count as i32 - 1);
}
