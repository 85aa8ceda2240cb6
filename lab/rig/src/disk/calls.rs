//! Decodes the system calls that change or sync files, from the caller's registers, memory and `/proc` directory.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use libc::{O_CREAT, O_TRUNC, c_long};

use super::seccomp::{Notification, Rule};

/// A call that concerns the directory. The path of an open file is its link in `/proc`.
pub(super) enum Call {
    Write(PathBuf, Range<u64>),
    SynchronousWrite(PathBuf, Range<u64>),
    /// A write to the regular file with this name, which no fault can reach.
    WriteOutside(PathBuf),
    Map(PathBuf),
    /// A file's name and inode.
    Sync(PathBuf, u64),
    SyncMapped(PathBuf, Range<u64>),
    SyncAll,
    Create(PathBuf),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
    /// An exchange, or a rename into or out of the directory. It cannot be undone, so neither can what came before.
    IrreversibleRename,
}

type Decoded = io::Result<Option<Call>>;
type Decoder = fn(&Caller<'_>, [u64; 6]) -> Decoded;

const CWD: u64 = libc::AT_FDCWD as u64;

/// As the offset of a write: the descriptor's position.
const POSITION: u64 = u64::MAX;

const CALLS: &[(c_long, Rule, Decoder)] = &[
    (libc::SYS_write, Rule::Stop, |it, [fd, _, length, ..]| it.write(fd, POSITION, 0, || Ok(length))),
    (libc::SYS_pwrite64, Rule::Stop, |it, [fd, _, length, at, ..]| it.write(fd, at, 0, || Ok(length))),
    (libc::SYS_writev, Rule::Stop, |it, [fd, list, n, ..]| it.write(fd, POSITION, 0, || it.total(list, n))),
    (libc::SYS_pwritev, Rule::Stop, |it, [fd, list, n, at, ..]| it.write(fd, at, 0, || it.total(list, n))),
    (libc::SYS_pwritev2, Rule::Stop, |it, [fd, list, n, at, _, flags]| {
        it.write(fd, at, flags as i32, || it.total(list, n))
    }),
    (libc::SYS_copy_file_range, Rule::Stop, |it, [_, _, fd, at, length, _]| it.copy(fd, at, length)),
    (libc::SYS_splice, Rule::Stop, |it, [_, _, fd, at, length, _]| it.copy(fd, at, length)),
    (libc::SYS_ftruncate, Rule::Stop, |it, [fd, size, ..]| {
        Ok(it.file(fd)?.map(|file| Call::Write(file, size..u64::MAX)))
    }),
    (libc::SYS_truncate, Rule::Stop, |it, [path, size, ..]| {
        Ok(it.path(CWD, path)?.and_then(|path| it.truncate(&path, size)))
    }),
    (libc::SYS_fallocate, Rule::Stop, |it, [fd, mode, at, length, ..]| it.allocate(fd, mode, at, length)),
    (libc::SYS_mmap, Rule::StopIf(3, libc::MAP_SHARED), |it, [_, _, protection, flags, fd, _]| {
        let writes = protection as i32 & libc::PROT_WRITE != 0 && flags as i32 & libc::MAP_ANONYMOUS == 0;
        Ok(if writes { it.file(fd)?.map(Call::Map) } else { None })
    }),
    (libc::SYS_fsync, Rule::Stop, |it, [fd, ..]| it.sync(fd)),
    (libc::SYS_fdatasync, Rule::Stop, |it, [fd, ..]| it.sync(fd)),
    (libc::SYS_msync, Rule::StopIf(2, libc::MS_SYNC), |it, [at, length, ..]| it.sync_memory(at, length)),
    (libc::SYS_sync, Rule::Stop, |_, _| Ok(Some(Call::SyncAll))),
    (libc::SYS_syncfs, Rule::Stop, |_, _| Ok(Some(Call::SyncAll))),
    (libc::SYS_openat, Rule::StopIf(2, O_CREAT | O_TRUNC), |it, [at, path, flags, ..]| {
        it.open(at, path, flags)
    }),
    (libc::SYS_openat2, Rule::Stop, |it, [at, path, how, ..]| it.open(at, path, it.words(how, 1)?[0])),
    (libc::SYS_mkdirat, Rule::Stop, |it, [at, path, ..]| Ok(it.path(at, path)?.map(Call::Create))),
    (libc::SYS_linkat, Rule::Stop, |it, [_, _, at, path, ..]| Ok(it.path(at, path)?.map(Call::Create))),
    (libc::SYS_symlinkat, Rule::Stop, |it, [_, at, path, ..]| Ok(it.path(at, path)?.map(Call::Create))),
    (libc::SYS_unlinkat, Rule::Stop, |it, [at, path, ..]| Ok(it.path(at, path)?.map(Call::Remove))),
    (RENAMEAT, Rule::Stop, |it, [a, from, b, to, ..]| it.rename((a, from), (b, to), 0)),
    (libc::SYS_renameat2, Rule::Stop, |it, [a, from, b, to, flags, _]| it.rename((a, from), (b, to), flags)),
    (SENDFILE, Rule::Stop, |it, [fd, _, _, length, ..]| it.copy(fd, 0, length)),
    // Syncs through these queues could not be seen. Most programs fall back to plain calls.
    (libc::SYS_io_uring_setup, Rule::Unavailable, |_, _| Ok(None)),
    (libc::SYS_io_setup, Rule::Unavailable, |_, _| Ok(None)),
];

// The libc crate lacks these two for some targets on Arm.
const RENAMEAT: c_long = if cfg!(target_arch = "x86_64") { 264 } else { 38 };
const SENDFILE: c_long = if cfg!(target_arch = "x86_64") { 40 } else { 71 };

#[cfg(target_arch = "x86_64")]
const LEGACY_CALLS: &[(c_long, Rule, Decoder)] = &[
    (libc::SYS_open, Rule::StopIf(1, O_CREAT | O_TRUNC), |it, [path, flags, ..]| it.open(CWD, path, flags)),
    (libc::SYS_creat, Rule::Stop, |it, [path, ..]| it.open(CWD, path, (O_CREAT | O_TRUNC) as u64)),
    (libc::SYS_mkdir, Rule::Stop, |it, [path, ..]| Ok(it.path(CWD, path)?.map(Call::Create))),
    (libc::SYS_link, Rule::Stop, |it, [_, path, ..]| Ok(it.path(CWD, path)?.map(Call::Create))),
    (libc::SYS_symlink, Rule::Stop, |it, [_, path, ..]| Ok(it.path(CWD, path)?.map(Call::Create))),
    (libc::SYS_unlink, Rule::Stop, |it, [path, ..]| Ok(it.path(CWD, path)?.map(Call::Remove))),
    (libc::SYS_rmdir, Rule::Stop, |it, [path, ..]| Ok(it.path(CWD, path)?.map(Call::Remove))),
    (libc::SYS_rename, Rule::Stop, |it, [from, to, ..]| it.rename((CWD, from), (CWD, to), 0)),
];

#[cfg(not(target_arch = "x86_64"))]
const LEGACY_CALLS: &[(c_long, Rule, Decoder)] = &[];

pub(super) fn rules() -> Vec<(c_long, Rule)> {
    CALLS.iter().chain(LEGACY_CALLS).map(|&(number, rule, _)| (number, rule)).collect()
}

/// What a stopped call will do below `root`.
pub(super) fn decode(call: &Notification, root: &Path) -> Decoded {
    let known = CALLS.iter().chain(LEGACY_CALLS).find(|(number, ..)| *number == c_long::from(call.data.nr));
    let (_, _, decoder) = known.expect("the filter stops only these calls");
    match decoder(&Caller { thread: call.pid, root }, call.data.args) {
        // The descriptor or the directory does not exist, so the call will fail.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        decoded => decoded,
    }
}

struct Caller<'a> {
    thread: u32,
    root: &'a Path,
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
        Ok(fs::read_link(&link)?.starts_with(self.root).then_some(link))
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

    /// A path argument, if it is in the directory. All links but the last component are resolved.
    fn path(&self, directory: u64, address: u64) -> io::Result<Option<PathBuf>> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        let length = File::open(self.proc("mem"))?.read_at(&mut bytes, address)?;
        let text = bytes[..length].split(|byte| *byte == 0).next().unwrap_or_default();
        let path = self.descriptor(directory).join(OsStr::from_bytes(text));
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(None) };
        let parent = parent.canonicalize().ok().filter(|parent| parent.starts_with(self.root));
        Ok(parent.map(|parent| parent.join(name)))
    }

    fn write(&self, fd: u64, offset: u64, flags: i32, length: impl Fn() -> io::Result<u64>) -> Decoded {
        let file = self.descriptor(fd);
        let metadata = fs::metadata(&file)?;
        if !metadata.is_file() {
            return Ok(None);
        }
        let name = fs::read_link(&file)?;
        if !name.starts_with(self.root) {
            let is_data = metadata.nlink() > 0 && name.is_absolute() && !name.starts_with("/proc");
            return Ok(is_data.then_some(Call::WriteOutside(name)));
        }
        let info = fs::read_to_string(self.proc(format_args!("fdinfo/{}", fd as i32)))?;
        let field = |name, radix| {
            let text = info.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
            u64::from_str_radix(text.trim(), radix).map_err(io::Error::other)
        };
        let mode = field("flags:", 8)? as i32;
        let start = match offset {
            _ if mode & libc::O_APPEND != 0 || flags & libc::RWF_APPEND != 0 => metadata.len(),
            POSITION => field("pos:", 10)?,
            offset => offset,
        };
        // No call writes more than 2 GiB.
        let range = start..start.saturating_add(length()?.min(i32::MAX as u64));
        let is_synchronous = mode & libc::O_DSYNC != 0 || flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0;
        Ok(Some(if is_synchronous { Call::SynchronousWrite(file, range) } else { Call::Write(file, range) }))
    }

    fn copy(&self, fd: u64, offset_address: u64, length: u64) -> Decoded {
        let offset = if offset_address == 0 { POSITION } else { self.words(offset_address, 1)?[0] };
        match self.write(fd, offset, 0, || Ok(length))? {
            // The length is only an upper bound.
            Some(Call::SynchronousWrite(file, _)) => Ok(Some(Call::SynchronousWrite(file, 0..u64::MAX))),
            call => Ok(call),
        }
    }

    fn allocate(&self, fd: u64, mode: u64, start: u64, length: u64) -> Decoded {
        let end = match mode as i32 & !libc::FALLOC_FL_KEEP_SIZE {
            0 => start,
            libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => start.saturating_add(length),
            _ => u64::MAX,
        };
        Ok(self.file(fd)?.map(|file| Call::Write(file, start..end)))
    }

    /// A symbolic link may lead out of the directory, where nothing must be rolled back.
    fn truncate(&self, path: &Path, size: u64) -> Option<Call> {
        let file = path.canonicalize().ok().filter(|file| file.starts_with(self.root))?;
        Some(Call::Write(file, size..u64::MAX))
    }

    fn open(&self, directory: u64, address: u64, flags: u64) -> Decoded {
        let Some(path) = self.path(directory, address)? else { return Ok(None) };
        Ok(match path.exists() {
            true => self.truncate(&path, 0).filter(|_| flags as i32 & O_TRUNC != 0),
            false => (flags as i32 & O_CREAT != 0).then_some(Call::Create(path)),
        })
    }

    fn rename(&self, from: (u64, u64), to: (u64, u64), flags: u64) -> Decoded {
        let exchanges = flags as u32 & libc::RENAME_EXCHANGE != 0;
        Ok(match (self.path(from.0, from.1)?, self.path(to.0, to.1)?) {
            (None, None) => None,
            (Some(from), Some(to)) if !exchanges => Some(Call::Rename(from, to)),
            _ => Some(Call::IrreversibleRename),
        })
    }

    fn sync(&self, fd: u64) -> Decoded {
        let Some(file) = self.file(fd)? else { return Ok(None) };
        Ok(Some(Call::Sync(fs::read_link(&file)?, fs::metadata(&file)?.ino())))
    }

    fn sync_memory(&self, address: u64, length: u64) -> Decoded {
        let maps = fs::read_to_string(self.proc("maps"))?;
        let file = |line: &str| {
            let (start, end) = line.split(' ').next()?.split_once('-')?;
            let range = u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?;
            let path = PathBuf::from(&line[line.find('/')?..]);
            let overlaps = range.start < address.saturating_add(length) && address < range.end;
            let first =
                u64::from_str_radix(line.split(' ').nth(2)?, 16).ok()? + address.saturating_sub(range.start);
            let pages = length.checked_next_multiple_of(rustix::param::page_size() as u64)?;
            (overlaps && path.starts_with(self.root)).then_some((path, first..first.saturating_add(pages)))
        };
        Ok(match &maps.lines().filter_map(file).collect::<Vec<_>>()[..] {
            [] => None,
            [(path, range)] if path.exists() => Some(Call::SyncMapped(path.clone(), range.clone())),
            _ => Some(Call::SyncAll),
        })
    }
}
