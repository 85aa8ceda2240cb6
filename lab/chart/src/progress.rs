//! A progress bar on standard error.

use std::io::{IsTerminal, Write as _};

/// The bar with its numbers.
fn bar(done: u64, all: u64) -> String {
    let filled = done.saturating_mul(30).checked_div(all).map_or(30, |filled| filled.min(30) as usize);
    format!("[{}{}] {done}/{all}", "#".repeat(filled), "-".repeat(30 - filled))
}

/// Redraws the bar of a run that may stop early. The caller ends the line.
pub fn redraw(done: u64, all: u64, label: &str) {
    eprint!("\r{} {label} ", bar(done, all));
    let _ = std::io::stderr().flush();
}

/// Redraws the bar if standard error is a terminal. The last step ends the line.
pub fn step(done: usize, all: usize, label: &str) {
    if std::io::stderr().is_terminal() {
        let end = if done >= all { "\n" } else { "" };
        eprint!("\r\x1b[K{} {label}{end}", bar(done as u64, all as u64));
        let _ = std::io::stderr().flush();
    }
}
