//! Progress on standard error: a bar on a terminal, and otherwise a line now and then.
//!
//! A thread prints it, so the elapsed time advances during a long step, and a short command prints
//! nothing.

use std::io::{IsTerminal, Write as _};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

/// The interval of the bar.
const REDRAW_EVERY: Duration = Duration::from_millis(200);
/// Without a terminal: the time until the first line, and between lines.
const FIRST_LINE_AFTER: Duration = Duration::from_secs(2);
const LINE_EVERY: Duration = Duration::from_secs(5);

/// The text of the step in progress.
static CURRENT: Mutex<Option<String>> = Mutex::new(None);

fn current() -> MutexGuard<'static, Option<String>> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reports that `done` of `all` steps are complete. The last one [clears](clear) the bar.
pub fn step(done: usize, all: usize, label: &str) {
    static PRINTER: Once = Once::new();
    if done >= all {
        return clear();
    }
    let filled = done.saturating_mul(20) / all;
    *current() = Some(format!("[{:-<20}] {done}/{all} {label}", "#".repeat(filled)));
    PRINTER.call_once(|| drop(std::thread::spawn(print)));
}

/// Removes the bar until the next step; call it before other output.
pub fn clear() {
    if current().take().is_some() && std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
}

fn print() {
    let start = Instant::now();
    let mut next_line = FIRST_LINE_AFTER;
    let mut out = std::io::stderr();
    loop {
        std::thread::sleep(REDRAW_EVERY);
        let current = current();
        let Some(text) = &*current else { continue };
        let elapsed = start.elapsed();
        if out.is_terminal() {
            // Wrapping is off, because a wrapped line could not be erased.
            let _ = write!(out, "\r\x1b[K\x1b[?7l{text} ({} s)\x1b[?7h", elapsed.as_secs());
        } else if elapsed >= next_line {
            let _ = writeln!(out, "{text} ({} s)", elapsed.as_secs());
            next_line = elapsed + LINE_EVERY;
        }
    }
}
