//! The memory of this process: how much it may use, and giving back what it no longer does.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::path::Path;

/// The memory limit of this process's control group, as in a container; `None` without one.
pub(crate) fn limit() -> Option<u64> {
    limit_in(Path::new("/sys/fs/cgroup"), &std::fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// The parts of the memory limit for the log. Clients' buffers get a quarter of the limit, the
/// backup's journal and unwritten values an eighth each, and the cache of values a sixteenth.
#[derive(Clone, Copy, Debug)]
pub struct LogBudget {
    /// The entries in memory, which wait for the disk or for a peer: a quarter of the limit.
    pub(crate) retained_bytes: usize,
    /// The log between two snapshots, which a restart reads: a quarter of the limit.
    pub(crate) unsaved_bytes: u64,
}

impl LogBudget {
    /// `limit` is `usize::MAX` without a memory limit.
    pub(crate) fn within(limit: usize) -> LogBudget {
        LogBudget { retained_bytes: limit / 4, unsaved_bytes: limit as u64 / 4 }
    }

    /// Lowers a protocol's limits for the entries of lagging peers, and for all entries in memory.
    pub(crate) fn fit(self, log_bytes_max: &mut usize, backlog_bytes_max: &mut usize) {
        // During a transfer, the protocols keep four times their limit for lagging peers. A peer's
        // first transfer gets half of `retained_bytes`.
        *log_bytes_max = (*log_bytes_max).min(self.retained_bytes / 8);
        *backlog_bytes_max = (*backlog_bytes_max).min(self.retained_bytes / 2);
    }
}

/// The lowest limit of the groups that `/proc/self/cgroup` names, and of their parents.
fn limit_in(root: &Path, groups: &str) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        // A line is `ID:CONTROLLERS:PATH`. Version 2 of control groups names no controllers.
        let (root, files) = match controllers {
            "" => (root.to_owned(), &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join(controllers), &["memory.limit_in_bytes"][..])
            }
            _ => return None,
        };
        let read = |group: &Path, file| {
            std::fs::read_to_string(root.join(group).join(file)).ok()?.trim().parse().ok()
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        groups.flat_map(|group| files.iter().filter_map(move |file| read(group, file))).min()
    };
    groups.lines().filter_map(of_line).min()
}

/// Returns mimalloc's free pages to the system. It does that by itself only after seconds, and only
/// during allocations, so an idle member would keep them.
pub(crate) fn give_back() {
    mimalloc::collect(true);
}

/// Returns the free pages of glibc's heap, which holds values and buffers. The heap is locked
/// meanwhile, so a thread of low priority must not call this.
pub(crate) fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: the call takes no pointer, and locks the heap.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both versions of control groups: the own group, a parent with a lower limit, and a container
    /// that sees only its own.
    #[test]
    fn the_lowest_limit_counts() {
        let root = tempfile::tempdir().unwrap();
        let set = |file: &str, text: &str| {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        set("pods/one/memory.max", "max\n");
        assert_eq!(limit_in(root.path(), "0::/pods/one\n"), None);
        set("pods/memory.max", "1000\n");
        assert_eq!(limit_in(root.path(), "0::/pods/one\n"), Some(1000));
        set("pods/one/memory.high", "800\n");
        assert_eq!(limit_in(root.path(), "0::/pods/one\n"), Some(800));
        set("cpu,memory/memory.limit_in_bytes", "600\n");
        assert_eq!(limit_in(root.path(), "4:cpu,memory:/a\n"), Some(600));
        set("memory/memory.limit_in_bytes", "500\n");
        assert_eq!(limit_in(root.path(), "5:cpu:/a\n4:memory:/docker/abc\n"), Some(500));
    }
}
