//! Reads the log of a running server.
//!
//! A server writes its log on another thread, so a line may be missing when the reply that it
//! belongs to has arrived. A test that reads the log once, or expects that a line is absent, must
//! know that all earlier lines are written. So it lets the server log a marker, and waits for that.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_rig::http;

use super::wait::eventually;

const MARKER: &str = "end-of-log-";

/// All that a server has logged before this call, without the markers. `read` returns what is
/// written so far. `pid` is `None` if the server is known to have exited.
#[track_caller]
pub(crate) fn complete_log(
    pid: Option<u32>,
    client: impl Fn() -> http::Client,
    read: impl Fn() -> String,
) -> String {
    static MARKERS: AtomicU64 = AtomicU64::new(0);
    let marker = format!("{MARKER}{}.", MARKERS.fetch_add(1, Relaxed));
    let mut is_logged = false;
    let log = eventually("the server logs a marker, or exits", || {
        // A server writes all its lines before it exits.
        if pid.is_none_or(has_exited) {
            return Some(read());
        }
        // The server warns of a check that does not exist.
        is_logged = is_logged || client().get(&format!("/livez?exclude={marker}")).is_ok();
        Some(read()).filter(|log| log.contains(&marker))
    });
    log.split_inclusive('\n').filter(|line| !line.contains(MARKER)).collect()
}

fn has_exited(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|state| state.contains(") Z "))
}
