//! Room for the file descriptors of many connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// As many as a member takes connections; their table needs half a MiB in the kernel.
const RESERVED: u64 = 1 << 16;

/// Raises the limit to the allowed maximum, and grows the kernel's table. To be called before the
/// first thread starts.
///
/// The usual limit of a thousand exists for programs that use `select`. Linux doubles the table
/// when it is full, and with several threads that call then blocks for up to 20 ms: an `accept`
/// would stop all clients of a member.
pub fn reserve() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, the current limit has to do; `/metrics` shows it.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let count = getrlimit(Resource::Nofile).current.unwrap_or(RESERVED).min(RESERVED);
    // The table keeps its size after the copy is closed. If there is no copy, it grows later.
    let _ = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), count as i32 - 1);
}
