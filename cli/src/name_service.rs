//! Keeps the static program from loading the host's name-service modules.
//!
//! A static glibc loads each module that `/etc/nsswitch.conf` names, such as `myhostname` or
//! `mdns4_minimal`, and with it the host's own C library. If that library has another version, the
//! process dies of a signal at its first lookup.

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    /// Replaces the line of a database in `nsswitch.conf`, for this process. See glibc's `nss.h`.
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Limits lookups to the sources that are part of glibc itself, as they are since version 2.34.
pub(crate) fn use_built_in_sources() {
    for (database, sources) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
        // SAFETY: both strings are static and end in a zero byte.
        let status = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        assert_eq!(status, 0, "glibc knows the database {database:?}");
    }
}
