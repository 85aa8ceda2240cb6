//! The results of system calls that are made through the C library.

use std::io;

/// The result, or `errno` if it is negative. It does not allocate, so it may be called between
/// `fork` and `exec`.
pub(crate) fn checked<T: Default + PartialOrd>(result: T) -> io::Result<T> {
    if result < T::default() { Err(io::Error::last_os_error()) } else { Ok(result) }
}
