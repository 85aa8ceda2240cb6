//! A progress bar on standard error, for people who wait for a long run.

use std::io::{IsTerminal, Write as _};

/// The bar with its numbers.
fn bar(done: u64, all: u64) -> String {
    let filled = done.saturating_mul(30).checked_div(all).map_or(30, |filled| filled.min(30) as usize);
    format!("[{}{}] {done}/{all}", "#".repeat(filled), "-".repeat(30 - filled))
}

/// Redraws the bar of a run that may be stopped: the caller ends the line.
pub(crate) fn redraw(done: u64, all: u64, words: &str) {
    eprint!("\r{} {words} ", bar(done, all));
    let _ = std::io::stderr().flush();
}

/// Redraws the bar where somebody looks, and ends the line with the last step.
pub(crate) fn step(done: usize, all: usize, words: &str) {
    if std::io::stderr().is_terminal() {
        let end = if done >= all { "\n" } else { "" };
        eprint!("\r\x1b[K{} {words}{end}", bar(done as u64, all as u64));
        let _ = std::io::stderr().flush();
    }
}
