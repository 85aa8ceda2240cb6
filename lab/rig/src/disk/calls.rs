//! Decodes the system calls that change or sync files, from the caller's registers, memory and
//! `/proc` directory.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use libc::{O_CREAT, O_TRUNC, c_long};
use rustix::fs::{AtFlags, StatxFlags, statx};

use super::cache::SyncTarget;
use super::pages::{ALL_PAGES, pages_of};
use super::seccomp::{Notification, Rule};

/// Which files concern a disk.
pub(super) struct Scope {
    pub(super) root: PathBuf,
    /// Directories outside the root whose files are not data.
    pub(super) ignored: Vec<PathBuf>,
    /// Only then can `mprotect` make a file writable. Runtimes call it so often that it is not
    /// inspected otherwise.
    pub(super) has_read_only_mapping: bool,
}

/// A call that concerns the directory. The path of an open file is its link in `/proc`.
pub(super) enum Call {
    Write(PathBuf, Range<u64>),
    SynchronousWrite(PathBuf, Range<u64>, SyncTarget),
    /// A write to the regular file with this name, which no fault can reach.
    WriteOutside(PathBuf),
    Truncate(PathBuf, u64),
    /// `fallocate`, which may turn the bytes into zeros, grow the file to their end, and reserve
    /// space for them.
    Allocate {
        file: PathBuf,
        bytes: Range<u64>,
        erases: bool,
        grows: bool,
        reserves: bool,
    },
    /// These files become writable through memory.
    Map(Vec<PathBuf>),
    /// A shared mapping that `mprotect` could make writable.
    MapReadOnly,
    Sync(Vec<SyncTarget>),
    SyncAll,
    Create(PathBuf),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
    Exchange(PathBuf, PathBuf),
    /// The description of a change that cannot be undone, so that neither can what came before.
    Irreversible(String),
    /// A call that cannot be followed, and that ext4 refuses too.
    Unsupported,
}

type Decoded = io::Result<Option<Call>>;
type Decoder = fn(&Caller<'_>, [u64; 6]) -> Decoded;

const CWD: u64 = libc::AT_FDCWD as u64;

/// As the offset of a write: the descriptor's position.
const POSITION: u64 = u64::MAX;

/// The most that one call can take from a pipe of the largest size that Linux allows by default.
const PIPE_BYTES: u64 = 1 << 20;

const CALLS: &[(c_long, Rule, Decoder)] = &[
    (libc::SYS_write, Rule::Stop, |caller, [fd, _, length, ..]| {
        caller.write(fd, POSITION, 0, || Ok(length))
    }),
    (libc::SYS_pwrite64, Rule::Stop, |caller, [fd, _, length, at, ..]| {
        caller.write(fd, at, 0, || Ok(length))
    }),
    (libc::SYS_writev, Rule::Stop, |caller, [fd, list, n, ..]| {
        caller.write(fd, POSITION, 0, || caller.total(list, n))
    }),
    (libc::SYS_pwritev, Rule::Stop, |caller, [fd, list, n, at, ..]| {
        caller.write(fd, at, 0, || caller.total(list, n))
    }),
    (libc::SYS_pwritev2, Rule::Stop, |caller, [fd, list, n, at, _, flags]| {
        caller.write(fd, at, flags as i32, || caller.total(list, n))
    }),
    (libc::SYS_copy_file_range, Rule::Stop, |caller, [from, _, fd, at, length, _]| {
        caller.copy(from, fd, at, length)
    }),
    (libc::SYS_splice, Rule::Stop, |caller, [from, _, fd, at, length, _]| {
        caller.copy(from, fd, at, length)
    }),
    (libc::SYS_ftruncate, Rule::Stop, |caller, [fd, size, ..]| {
        Ok(caller.writable_file(fd)?.map(|file| Call::Truncate(file, size)))
    }),
    (libc::SYS_truncate, Rule::Stop, |caller, [path, size, ..]| {
        Ok(caller.path(CWD, path)?.and_then(|path| caller.truncate(&path, size)))
    }),
    (libc::SYS_fallocate, Rule::Stop, |caller, [fd, mode, at, length, ..]| {
        caller.allocate(fd, mode, at, length)
    }),
    (
        libc::SYS_mmap,
        Rule::StopIf(3, libc::MAP_SHARED),
        |caller, [_, _, protection, flags, fd, _]| caller.map(fd, protection as i32, flags as i32),
    ),
    (libc::SYS_mprotect, Rule::StopIf(2, libc::PROT_WRITE), |caller, [at, length, ..]| {
        caller.unprotect(at, length)
    }),
    (libc::SYS_pkey_mprotect, Rule::StopIf(2, libc::PROT_WRITE), |caller, [at, length, ..]| {
        caller.unprotect(at, length)
    }),
    (libc::SYS_fsync, Rule::Stop, |caller, [fd, ..]| caller.sync(fd, true)),
    (libc::SYS_fdatasync, Rule::Stop, |caller, [fd, ..]| caller.sync(fd, false)),
    (libc::SYS_msync, Rule::StopIf(2, libc::MS_SYNC), |caller, [at, length, ..]| {
        caller.sync_memory(at, length)
    }),
    (libc::SYS_sync, Rule::Stop, |_, _| Ok(Some(Call::SyncAll))),
    (libc::SYS_syncfs, Rule::Stop, |_, _| Ok(Some(Call::SyncAll))),
    (libc::SYS_openat, Rule::StopIf(2, O_CREAT | O_TRUNC), |caller, [at, path, flags, ..]| {
        caller.open(at, path, flags)
    }),
    (libc::SYS_openat2, Rule::Stop, |caller, [at, path, how, ..]| {
        caller.open(at, path, caller.words(how, 1)?[0])
    }),
    (libc::SYS_mkdirat, Rule::Stop, |caller, [at, path, ..]| {
        Ok(caller.path(at, path)?.map(Call::Create))
    }),
    (libc::SYS_linkat, Rule::Stop, |caller, [_, _, at, path, ..]| {
        Ok(caller.path(at, path)?.map(Call::Create))
    }),
    (libc::SYS_symlinkat, Rule::Stop, |caller, [_, at, path, ..]| {
        Ok(caller.path(at, path)?.map(Call::Create))
    }),
    (libc::SYS_unlinkat, Rule::Stop, |caller, [at, path, ..]| {
        Ok(caller.path(at, path)?.map(Call::Remove))
    }),
    (RENAMEAT, Rule::Stop, |caller, [a, from, b, to, ..]| caller.rename((a, from), (b, to), 0)),
    (libc::SYS_renameat2, Rule::Stop, |caller, [a, from, b, to, flags, _]| {
        caller.rename((a, from), (b, to), flags)
    }),
    (SENDFILE, Rule::Stop, |caller, [fd, from, _, length, ..]| caller.copy(from, fd, 0, length)),
    (libc::SYS_ioctl, Rule::StopIfOneOf(1, &[FICLONE, FICLONERANGE]), |caller, [fd, ..]| {
        caller.clone_into(fd)
    }),
    // Syncs through these queues could not be seen. Most programs fall back to plain calls.
    (libc::SYS_io_uring_setup, Rule::Unavailable, |_, _| Ok(None)),
    (libc::SYS_io_setup, Rule::Unavailable, |_, _| Ok(None)),
];

// The libc crate lacks these two for some targets on Arm.
const RENAMEAT: c_long = if cfg!(target_arch = "x86_64") { 264 } else { 38 };
const SENDFILE: c_long = if cfg!(target_arch = "x86_64") { 40 } else { 71 };

const FICLONE: u32 = 0x4004_9409;
const FICLONERANGE: u32 = 0x4020_940d;

#[cfg(target_arch = "x86_64")]
const LEGACY_CALLS: &[(c_long, Rule, Decoder)] = &[
    (libc::SYS_open, Rule::StopIf(1, O_CREAT | O_TRUNC), |caller, [path, flags, ..]| {
        caller.open(CWD, path, flags)
    }),
    (libc::SYS_creat, Rule::Stop, |caller, [path, ..]| {
        caller.open(CWD, path, (O_CREAT | O_TRUNC) as u64)
    }),
    (libc::SYS_mkdir, Rule::Stop, |caller, [path, ..]| {
        Ok(caller.path(CWD, path)?.map(Call::Create))
    }),
    (libc::SYS_link, Rule::Stop, |caller, [_, path, ..]| {
        Ok(caller.path(CWD, path)?.map(Call::Create))
    }),
    (libc::SYS_symlink, Rule::Stop, |caller, [_, path, ..]| {
        Ok(caller.path(CWD, path)?.map(Call::Create))
    }),
    (libc::SYS_unlink, Rule::Stop, |caller, [path, ..]| {
        Ok(caller.path(CWD, path)?.map(Call::Remove))
    }),
    (libc::SYS_rmdir, Rule::Stop, |caller, [path, ..]| {
        Ok(caller.path(CWD, path)?.map(Call::Remove))
    }),
    (libc::SYS_rename, Rule::Stop, |caller, [from, to, ..]| {
        caller.rename((CWD, from), (CWD, to), 0)
    }),
];

#[cfg(not(target_arch = "x86_64"))]
const LEGACY_CALLS: &[(c_long, Rule, Decoder)] = &[];

pub(super) fn rules() -> Vec<(c_long, Rule)> {
    CALLS.iter().chain(LEGACY_CALLS).map(|&(number, rule, _)| (number, rule)).collect()
}

/// What a stopped call will do to the files of a disk.
pub(super) fn decode(call: &Notification, scope: &Scope) -> Decoded {
    let known =
        CALLS.iter().chain(LEGACY_CALLS).find(|(number, ..)| *number == c_long::from(call.data.nr));
    let (_, _, decoder) = known.expect("the filter stops only these calls");
    match decoder(&Caller { thread: call.pid, scope }, call.data.args) {
        // The descriptor or the directory does not exist, so the call will fail.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        decoded => decoded,
    }
}

/// Whether the thread of a call that was allowed to execute is known to have left that call.
pub(super) fn has_returned(call: &Notification) -> bool {
    let Ok(state) = fs::read_to_string(format!("/proc/{}/syscall", call.pid)) else {
        return !Path::new(&format!("/proc/{}", call.pid)).exists();
    };
    // The first word is "running", or the number of the call in which the thread sleeps.
    let number = state.split_whitespace().next().and_then(|word| word.parse::<i32>().ok());
    number.is_some_and(|number| number != call.data.nr)
}

struct Caller<'a> {
    thread: u32,
    scope: &'a Scope,
}

impl Caller<'_> {
    fn proc(&self, name: impl std::fmt::Display) -> PathBuf {
        format!("/proc/{}/{name}", self.thread).into()
    }

    fn descriptor(&self, fd: u64) -> PathBuf {
        if fd as i32 == libc::AT_FDCWD {
            self.proc("cwd")
        } else {
            self.proc(format_args!("fd/{}", fd as i32))
        }
    }

    /// An open file, if it is in the directory.
    fn file(&self, fd: u64) -> io::Result<Option<PathBuf>> {
        let link = self.descriptor(fd);
        Ok(fs::read_link(&link)?.starts_with(&self.scope.root).then_some(link))
    }

    /// A call that changes a file fails if the file is open only for reading.
    fn writable_file(&self, fd: u64) -> io::Result<Option<PathBuf>> {
        let Some(file) = self.file(fd)? else { return Ok(None) };
        let (mode, _) = self.mode_and_position(fd)?;
        Ok((mode & libc::O_ACCMODE != libc::O_RDONLY).then_some(file))
    }

    fn mode_and_position(&self, fd: u64) -> io::Result<(i32, u64)> {
        let info = fs::read_to_string(self.proc(format_args!("fdinfo/{}", fd as i32)))?;
        let field = |name, radix| {
            let text = info.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
            u64::from_str_radix(text.trim(), radix).map_err(io::Error::other)
        };
        Ok((field("flags:", 8)? as i32, field("pos:", 10)?))
    }

    fn words(&self, address: u64, count: usize) -> io::Result<Vec<u64>> {
        let mut bytes = vec![0; 8 * count];
        File::open(self.proc("mem"))?.read_exact_at(&mut bytes, address)?;
        Ok(bytes.as_chunks().0.iter().map(|word| u64::from_ne_bytes(*word)).collect())
    }

    /// The length of a list of `iovec`.
    fn total(&self, list: u64, count: u64) -> io::Result<u64> {
        let words = self.words(list, 2 * count.min(libc::UIO_MAXIOV as u64) as usize)?;
        Ok(words.into_iter().skip(1).step_by(2).fold(0, u64::saturating_add))
    }

    /// A path argument, as a path that starts at one of the caller's directories in `/proc`.
    fn path_in_proc(&self, directory: u64, address: u64) -> io::Result<PathBuf> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        let length = File::open(self.proc("mem"))?.read_at(&mut bytes, address)?;
        let text = bytes[..length].split(|byte| *byte == 0).next().unwrap_or_default();
        let path = Path::new(OsStr::from_bytes(text));
        if let Ok(rest) = path.strip_prefix("/proc/self") {
            return Ok(self.proc("").join(rest));
        }
        Ok(match path.strip_prefix("/") {
            Ok(rest) => self.proc("root").join(rest),
            Err(_) => self.descriptor(directory).join(path),
        })
    }

    /// A path argument, if it is in the directory. All links but the last component are resolved.
    fn path(&self, directory: u64, address: u64) -> io::Result<Option<PathBuf>> {
        let path = self.path_in_proc(directory, address)?;
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(None) };
        let parent =
            parent.canonicalize().ok().filter(|parent| parent.starts_with(&self.scope.root));
        Ok(parent.map(|parent| parent.join(name)))
    }

    /// A write to an open file outside the directory, unless the file is temporary or no regular
    /// one.
    fn write_outside(&self, fd: u64) -> Decoded {
        let link = self.descriptor(fd);
        let opened = fs::metadata(&link)?;
        let name = fs::read_link(&link)?;
        // The name of a removed file, or of one in a private temporary directory, does not lead
        // this process to it.
        let is_lasting = fs::metadata(&name)
            .is_ok_and(|seen| (seen.dev(), seen.ino()) == (opened.dev(), opened.ino()));
        let is_of_system = ["/proc", "/sys"].iter().any(|directory| name.starts_with(directory));
        let is_of_jvm = name.iter().any(|part| part.as_bytes().starts_with(b"hsperfdata_"));
        let is_ignored = self.scope.ignored.iter().any(|directory| name.starts_with(directory));
        // Python compiles the modules of a server at its first start.
        let is_of_python = name.iter().any(|part| part == "__pycache__");
        let is_data = opened.is_file()
            && is_lasting
            && !(is_of_system || is_of_jvm || is_of_python || is_ignored);
        Ok(is_data.then_some(Call::WriteOutside(name)))
    }

    fn write(
        &self,
        fd: u64,
        offset: u64,
        flags: i32,
        length: impl Fn() -> io::Result<u64>,
    ) -> Decoded {
        let metadata = fs::metadata(self.descriptor(fd))?;
        if !metadata.is_file() {
            return Ok(None);
        }
        let Some(file) = self.file(fd)? else { return self.write_outside(fd) };
        let (mode, position) = self.mode_and_position(fd)?;
        let start = match offset {
            _ if mode & libc::O_APPEND != 0 || flags & libc::RWF_APPEND != 0 => metadata.len(),
            POSITION => position,
            offset => offset,
        };
        // No call writes more than 2 GiB.
        let bytes = start..start.saturating_add(length()?.min(i32::MAX as u64));
        if bytes.is_empty()
            || bytes.end > i64::MAX as u64
            || mode & libc::O_ACCMODE == libc::O_RDONLY
        {
            return Ok(None);
        }
        if mode & libc::O_DSYNC == 0 && flags & (libc::RWF_DSYNC | libc::RWF_SYNC) == 0 {
            return Ok(Some(Call::Write(file, bytes)));
        }
        let mut pages = pages_of(&bytes);
        // An append of another thread may come first, and move this one.
        if start == metadata.len() && offset == POSITION {
            pages.end = ALL_PAGES.end;
        }
        let with_times = mode & libc::O_SYNC == libc::O_SYNC || flags & libc::RWF_SYNC != 0;
        let target =
            SyncTarget { path: fs::read_link(&file)?, inode: metadata.ino(), pages, with_times };
        Ok(Some(Call::SynchronousWrite(file, bytes, target)))
    }

    fn copy(&self, source: u64, fd: u64, offset_address: u64, length: u64) -> Decoded {
        let offset = if offset_address == 0 { POSITION } else { self.words(offset_address, 1)?[0] };
        // The length is only an upper bound, and often a huge one.
        self.write(fd, offset, 0, || {
            let source = fs::metadata(self.descriptor(source))?;
            Ok(length.min(if source.is_file() { source.len() } else { PIPE_BYTES }))
        })
    }

    /// A reflink. `cp` tries one on every file system, and copies if that fails, as it does on
    /// ext4.
    fn clone_into(&self, fd: u64) -> Decoded {
        Ok(self.file(fd)?.map(|_| Call::Unsupported))
    }

    fn allocate(&self, fd: u64, mode: u64, start: u64, length: u64) -> Decoded {
        let Some(file) = self.writable_file(fd)? else { return Ok(None) };
        let (erases, reserves) = match mode as i32 & !libc::FALLOC_FL_KEEP_SIZE {
            0 => (false, true),
            libc::FALLOC_FL_PUNCH_HOLE => (true, false),
            libc::FALLOC_FL_ZERO_RANGE => (true, true),
            _ => {
                return Ok(Some(Call::Irreversible(format!(
                    "a node called fallocate with mode {mode:#x}"
                ))));
            }
        };
        let bytes = start..start.saturating_add(length);
        let grows = mode as i32 & libc::FALLOC_FL_KEEP_SIZE == 0;
        Ok((bytes.end <= i64::MAX as u64).then_some(Call::Allocate {
            file,
            bytes,
            erases,
            grows,
            reserves,
        }))
    }

    /// A symbolic link may lead out of the directory, where nothing must be rolled back.
    fn truncate(&self, path: &Path, size: u64) -> Option<Call> {
        let file = path.canonicalize().ok().filter(|file| file.starts_with(&self.scope.root))?;
        Some(Call::Truncate(file, size))
    }

    fn open(&self, directory: u64, address: u64, flags: u64) -> Decoded {
        let Some(path) = self.path(directory, address)? else { return Ok(None) };
        let flags = flags as i32;
        if !path.exists() {
            return Ok((flags & O_CREAT != 0).then_some(Call::Create(path)));
        }
        let truncates = flags & O_TRUNC != 0 && flags & libc::O_EXCL == 0;
        Ok(if truncates { self.truncate(&path, 0) } else { None })
    }

    fn rename(&self, from: (u64, u64), to: (u64, u64), flags: u64) -> Decoded {
        let exchanges = flags as u32 & libc::RENAME_EXCHANGE != 0;
        Ok(match (self.path(from.0, from.1)?, self.path(to.0, to.1)?) {
            (None, None) => None,
            (Some(from), Some(to)) if exchanges => Some(Call::Exchange(from, to)),
            (Some(from), Some(to)) => Some(Call::Rename(from, to)),
            // The call will fail. Programs then copy the file, which can be followed.
            _ if self.mount(from)? != self.mount(to)? => None,
            (Some(_), None) => {
                Some(Call::Irreversible("a node renamed a file out of its directory".into()))
            }
            (None, Some(_)) => {
                Some(Call::Irreversible("a node renamed a file into its directory".into()))
            }
        })
    }

    /// The ID of the mount that holds the parent of a path argument.
    fn mount(&self, (directory, address): (u64, u64)) -> io::Result<u64> {
        let mut path = self.path_in_proc(directory, address)?;
        path.pop();
        Ok(statx(rustix::fs::CWD, &path, AtFlags::empty(), StatxFlags::MNT_ID)?.stx_mnt_id)
    }

    fn sync(&self, fd: u64, with_times: bool) -> Decoded {
        let Some(file) = self.file(fd)? else { return Ok(None) };
        let inode = fs::metadata(&file)?.ino();
        let target =
            SyncTarget { path: fs::read_link(&file)?, inode, pages: ALL_PAGES, with_times };
        Ok(Some(Call::Sync(vec![target])))
    }

    fn map(&self, fd: u64, protection: i32, flags: i32) -> Decoded {
        if flags & libc::MAP_ANONYMOUS != 0 {
            return Ok(None);
        }
        if protection & libc::PROT_WRITE == 0 {
            return Ok(self.writable_file(fd)?.map(|_| Call::MapReadOnly));
        }
        match self.file(fd)? {
            Some(file) => Ok(Some(Call::Map(vec![file]))),
            None => self.write_outside(fd),
        }
    }

    fn unprotect(&self, address: u64, length: u64) -> Decoded {
        if !self.scope.has_read_only_mapping {
            return Ok(None);
        }
        let mappings = self.mappings(address, length)?;
        let files: Vec<PathBuf> = mappings.into_iter().map(|mapping| mapping.path).collect();
        if files.iter().any(|file| !file.exists()) {
            return Ok(Some(Call::Irreversible(
                "a node called mprotect for a removed file".into(),
            )));
        }
        Ok((!files.is_empty()).then_some(Call::Map(files)))
    }

    fn sync_memory(&self, address: u64, length: u64) -> Decoded {
        let mappings = self.mappings(address, length)?;
        Ok((!mappings.is_empty()).then_some(Call::Sync(mappings)))
    }

    /// The pages of files in the directory that a range of memory shares.
    fn mappings(&self, address: u64, length: u64) -> io::Result<Vec<SyncTarget>> {
        let end = address.saturating_add(length).min(i64::MAX as u64);
        let end = end.next_multiple_of(rustix::param::page_size() as u64);
        let hex = |text: &str| u64::from_str_radix(text, 16).ok();
        let mapping = |line: &str| {
            let fields: Vec<&str> = line.splitn(6, ' ').collect();
            let [memory, permissions, offset, _, inode, path] = fields[..] else { return None };
            let (first, last) = memory.split_once('-')?;
            let overlap = address.max(hex(first)?)..end.min(hex(last)?);
            let path = PathBuf::from(path.trim_start());
            if overlap.is_empty()
                || !permissions.ends_with('s')
                || !path.starts_with(&self.scope.root)
            {
                return None;
            }
            let start = hex(offset)? + (overlap.start - hex(first)?);
            let pages = pages_of(&(start..start + (overlap.end - overlap.start)));
            // On an overlay file system the table has the inode of the underlying file.
            let inode =
                fs::metadata(&path).map(|metadata| metadata.ino()).ok().or(inode.parse().ok())?;
            Some(SyncTarget { path, inode, pages, with_times: false })
        };
        Ok(String::from_utf8_lossy(&fs::read(self.proc("maps"))?)
            .lines()
            .filter_map(mapping)
            .collect())
    }
}
