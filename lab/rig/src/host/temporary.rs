//! Private temporary directories: what a process on a host sees as `/tmp`, `/var/tmp` and
//! `/dev/shm`.
//!
//! They are ordinary directories that are mounted over the machine's own. That would also hide a
//! program or a test that is stored in the machine's `/tmp`, so such entries are mounted into the
//! private directories first.

use std::ffi::CString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const DIRECTORIES: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// One set of private temporary directories.
pub struct Temporary {
    /// The directory that holds `tmp`, `var/tmp` and `dev/shm`.
    root: PathBuf,
    /// The entries of the machine's temporary directories that stay visible.
    shared: Vec<PathBuf>,
}

impl Temporary {
    /// The entries of the machine's temporary directories that a text names, such as `/tmp/build`
    /// for `exec /tmp/build/server`.
    #[must_use]
    pub fn entries_named_in(text: &str) -> Vec<PathBuf> {
        let continues_name = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
        let mut named = Vec::new();
        for directory in DIRECTORIES {
            let prefix = format!("{directory}/");
            let mentions: Vec<&str> = text.split(&prefix).skip(1).collect();
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                let mut endings = mentions.iter().filter_map(|mention| mention.strip_prefix(&name));
                let is_named = endings.any(|ending| !ending.starts_with(continues_name));
                // A socket belongs to a server of the machine, and a JVM's statistics are named by
                // its process ID.
                let path = entry.path();
                if is_named && (path.is_dir() || path.is_file()) && !name.starts_with("hsperfdata_")
                {
                    named.push(path);
                }
            }
        }
        named
    }

    /// Creates the directories below `root`, which must stay visible through `shared` if it is
    /// temporary itself.
    ///
    /// # Errors
    /// If they cannot be created.
    pub fn create(root: PathBuf, shared: &[PathBuf]) -> io::Result<Temporary> {
        let temporary = Temporary { root, shared: shared.to_vec() };
        for directory in DIRECTORIES {
            let private = temporary.private(directory);
            fs::create_dir_all(&private)?;
            fs::set_permissions(private, Permissions::from_mode(0o1777))?;
        }
        for entry in shared {
            if entry.is_dir() {
                fs::create_dir(temporary.private(entry))?;
            } else {
                File::create(temporary.private(entry))?;
            }
        }
        Ok(temporary)
    }

    /// Where the private counterpart of an absolute path is stored.
    pub fn private(&self, path: impl AsRef<Path>) -> PathBuf {
        self.root.join(path.as_ref().strip_prefix("/").expect("the path is absolute"))
    }

    /// Removes their contents, as a reboot does.
    ///
    /// # Errors
    /// If an entry cannot be removed.
    pub fn clear(&self) -> io::Result<()> {
        let mount_points: Vec<PathBuf> =
            self.shared.iter().map(|entry| self.private(entry)).collect();
        for directory in DIRECTORIES {
            empty_directory(&self.private(directory), &mount_points)?;
        }
        Ok(())
    }

    /// The source and the target of each bind mount, in the order in which they must be mounted.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    pub(super) fn mounts(&self) -> io::Result<Vec<(CString, CString)>> {
        let c_string = |path: &Path| CString::new(path.as_os_str().as_bytes());
        let mut mounts = Vec::new();
        for entry in self.shared.iter().filter(|entry| entry.exists()) {
            mounts.push((c_string(entry)?, c_string(&self.private(entry))?));
        }
        for directory in
            DIRECTORIES.map(Path::new).into_iter().filter(|directory| directory.exists())
        {
            mounts.push((c_string(&self.private(directory))?, c_string(directory)?));
        }
        Ok(mounts)
    }
}

/// Removes all entries of a directory except those in `kept`, and returns their number.
///
/// # Errors
/// If an entry cannot be removed.
pub fn empty_directory(directory: &Path, kept: &[PathBuf]) -> io::Result<u64> {
    let mut removed = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if kept.contains(&entry.path()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
        removed += 1;
    }
    Ok(removed)
}
