//! Scheduling priority of background threads.

/// Raises this thread's niceness by `by` (1 to 19): each step reduces its share of a contended core
/// by about a fifth.
pub fn lower(by: i32) {
    // Only Linux has a niceness for each thread; on other systems it belongs to the process, and
    // stays.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(by) {
        tracing::debug!(%error, "a thread's priority could not be lowered");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = by;
}
