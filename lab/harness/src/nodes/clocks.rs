//! Shifts the wall clock of a server with libfaketime, and finds out whether the server has seen
//! that. [`super::clock_faults`] decides when, and by how much.
//!
//! The library is preloaded into the server, and reads the node's offset from a file at each call
//! of a clock function. The monotonic clock stays right, as it does when an administrator or NTP
//! sets the time.
//!
//! Those reads of the file also show that a node has asked for the time, so inotify watches them.

use std::collections::HashSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that names the library, if it is in none of the usual places.
const LIBRARY_VARIABLE: &str = "SYNOD_LIBFAKETIME";

/// The variant of the library that is safe with threads.
const LIBRARY: &str = "libfaketimeMT.so.1";

/// The bytes that mark an executable as written in Go. They are part of the ELF note with Go's
/// build ID: the note's type, 4, as a little-endian `u32`, and its owner, "Go", padded to 4 bytes.
const GO_NOTE: &[u8] = b"\x04\0\0\0Go\0\0";

/// How much of the start of an executable is searched for [`GO_NOTE`]. Linkers put notes near the
/// start, so the rest of a large file need not be read.
const HEADER_BYTES: u64 = 64 << 10;

/// Finds libfaketime. The error says how to get it.
pub(super) fn find_library() -> Result<PathBuf, String> {
    // A wrong path in the variable is an error, so that no other copy is used unnoticed.
    if let Some(path) = std::env::var_os(LIBRARY_VARIABLE).map(PathBuf::from) {
        return if path.is_file() {
            Ok(path)
        } else {
            Err(format!("{LIBRARY_VARIABLE} names no file"))
        };
    }
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let directories = [debian.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"];
    for directory in directories {
        let path = Path::new(directory).join("faketime").join(LIBRARY);
        if path.is_file() {
            return Ok(path);
        }
    }
    Err(format!(
        "it needs libfaketime (install that package, or set {LIBRARY_VARIABLE} to the path of {LIBRARY})"
    ))
}

/// The wall clocks of the servers of one run.
pub(super) struct Clocks {
    /// Holds a copy of the library, and a file with each node's offset, named by the node's
    /// position.
    directory: PathBuf,
    /// How far each node's clock is ahead, in seconds. A negative offset puts it behind.
    pub(super) offsets: Vec<i64>,
    reads: reads::Watch,
}

impl Clocks {
    /// Creates the directory `clocks` in the directory of a run. All clocks start out right.
    pub(super) fn create(run: &Path, nodes: usize) -> anyhow::Result<Clocks> {
        // The path is absolute, because each server runs in a directory of its own.
        let directory = std::path::absolute(run.join("clocks"))?;
        // LD_PRELOAD is a list, and has no way to quote its separators. The run's directory is
        // inside that of `--store`, so the error names this flag.
        anyhow::ensure!(
            !directory.to_string_lossy().contains([' ', ':']),
            "the path of --store must have no space or colon"
        );
        fs::create_dir(&directory)?;
        // The servers load a copy of the library, because it needs a patch.
        let mut library = fs::read(find_library().map_err(anyhow::Error::msg)?)?;
        hide_clock_nanosleep(&mut library);
        fs::write(directory.join(LIBRARY), library)?;
        let reads = reads::Watch::new(&directory)?;
        let mut clocks = Clocks { directory, offsets: vec![0; nodes], reads };
        for node in 0..nodes {
            clocks.set(node, 0)?;
        }
        Ok(clocks)
    }

    /// Makes a command and its descendants use the clock of a node.
    pub(super) fn preload(&self, command: &mut Command, node: usize) {
        let mut libraries = self.directory.join(LIBRARY).into_os_string();
        // The libraries that the user preloads, such as an allocator, must stay loaded.
        if let Some(others) = std::env::var_os("LD_PRELOAD") {
            libraries.extend([":".as_ref(), others.as_os_str()]);
        }
        command.env("LD_PRELOAD", libraries);
        // An inherited offset would override the file.
        command.env_remove("FAKETIME");
        command.env("FAKETIME_TIMESTAMP_FILE", self.directory.join(node.to_string()));
        // Without a cache, a new offset applies at once, and each reading of the clock is seen.
        command.env("FAKETIME_NO_CACHE", "1");
        // Setting a real clock changes neither the times of existing files nor the monotonic clock.
        command.env("NO_FAKE_STAT", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        // This turns off the library's "monotonic fix", which would make timed waits on the
        // monotonic clock return at once.
        command.env("FAKETIME_FORCE_MONOTONIC_FIX", "0");
    }

    /// The nodes that have read their clock since the last call.
    pub(super) fn take_nodes_that_read(&self) -> HashSet<usize> {
        self.reads.take()
    }

    /// Puts a node's clock so many seconds ahead of the real time.
    pub(super) fn set(&mut self, node: usize, seconds: i64) -> std::io::Result<()> {
        self.offsets[node] = seconds;
        // A server must never read half of the file, so it is replaced in one step. The sign is
        // always written, because it tells libfaketime that the number is an offset.
        let draft = self.directory.join("draft");
        fs::write(&draft, format!("{seconds:+}\n"))?;
        fs::rename(draft, self.directory.join(node.to_string()))
    }
}

/// Renames the symbol `clock_nanosleep` in a copy of the library, so that programs get the C
/// library's function.
///
/// In its own `clock_nanosleep`, libfaketime 0.9.10 shifts deadlines on the monotonic clock even
/// though it leaves that clock alone. The call then fails with `EINVAL`, which would crash a
/// correct server: `time.sleep` of Python 3.11 raises an exception.
fn hide_clock_nanosleep(library: &mut [u8]) {
    // The names in an ELF file are separated by zero bytes, so this matches only the whole name.
    const NAME: &[u8] = b"\0clock_nanosleep\0";
    // The names of the dynamic symbols come before all other strings of the file. So the first
    // match is the symbol. It becomes `_lock_nanosleep`, which has the same length, so no offset
    // in the file changes.
    if let Some(start) = library.windows(NAME.len()).position(|bytes| bytes == NAME) {
        library[start + 1] = b'_';
    }
}

/// Why the shifted clock does not reach the server that runs as the process `root` and its
/// descendants; `None` if it does.
///
/// Only processes with a socket count as the server. The others, such as the shell that has started
/// it, do not answer clients.
pub(super) fn find_bypass(root: u32) -> Option<String> {
    let mut has_server = false;
    for pid in synod_rig::processes(root) {
        let process = PathBuf::from(format!("/proc/{pid}"));
        if !has_socket(&process) {
            continue;
        }
        // A process that has just exited has no mappings.
        let maps = fs::read_to_string(process.join("maps")).unwrap_or_default();
        if maps.is_empty() {
            continue;
        }
        has_server = true;
        let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
        // Go is checked first. A static Go program has not loaded the library either, but loading
        // it would not help.
        if is_written_in_go(&process) {
            return Some(format!("{} is written in Go, which bypasses libfaketime", name.trim()));
        }
        if !maps.contains(LIBRARY) {
            return Some(format!(
                "{} has not loaded libfaketime; it is static, or lost LD_PRELOAD",
                name.trim()
            ));
        }
    }
    // Without a process to inspect, nothing shows that the shift has reached a server.
    if has_server { None } else { Some("the server had no socket open".to_owned()) }
}

/// Whether the process with this directory in `/proc` has a socket open. It is false if the process
/// cannot be inspected, for example because it has exited.
fn has_socket(process: &Path) -> bool {
    let Ok(descriptors) = fs::read_dir(process.join("fd")) else { return false };
    let mut targets = descriptors.flatten().filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.any(|target| target.to_string_lossy().starts_with("socket:"))
}

/// Whether the process with this directory in `/proc` runs a Go program. Go reads the clock without
/// the C library, even if it has loaded libfaketime.
fn is_written_in_go(process: &Path) -> bool {
    let Ok(executable) = fs::File::open(process.join("exe")) else { return false };
    let mut header = Vec::new();
    _ = executable.take(HEADER_BYTES).read_to_end(&mut header);
    header.windows(GO_NOTE.len()).any(|bytes| bytes == GO_NOTE)
}

#[cfg(target_os = "linux")]
mod reads {
    use std::collections::HashSet;
    use std::mem::MaybeUninit;
    use std::os::fd::OwnedFd;
    use std::path::Path;

    use rustix::fs::inotify::{self, CreateFlags, Reader, WatchFlags};

    /// Notices reads of the files with the offsets.
    pub(super) struct Watch(OwnedFd);

    impl Watch {
        pub(super) fn new(directory: &Path) -> std::io::Result<Watch> {
            let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
            inotify::add_watch(&events, directory, WatchFlags::ACCESS)?;
            Ok(Watch(events))
        }

        /// The nodes that have read their offset since the last call.
        pub(super) fn take(&self) -> HashSet<usize> {
            // The reader refills the buffer as needed. It returns an error when no event is left,
            // because the descriptor does not block.
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut reader = Reader::new(&self.0, &mut buffer);
            let mut nodes = HashSet::new();
            while let Ok(event) = reader.next() {
                // The name of an offset file is its node's number. This skips reads of the library,
                // which is in the same directory.
                if let Some(name) = event.file_name()
                    && let Ok(name) = name.to_str()
                    && let Ok(node) = name.parse()
                {
                    nodes.insert(node);
                }
            }
            nodes
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod reads {
    /// It cannot be created, because servers are tested only on Linux.
    pub(super) enum Watch {}

    impl Watch {
        pub(super) fn new(_directory: &std::path::Path) -> std::io::Result<Watch> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        pub(super) fn take(&self) -> std::collections::HashSet<usize> {
            match *self {}
        }
    }
}
