//! The progress of long work on standard error: a bar on a terminal, and elsewhere a line every few
//! seconds.

use std::cell::Cell;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

const LINE_EVERY: Duration = Duration::from_secs(2);

/// Returns a function that reports progress. It takes the name of the stage, the work done, and the
/// total work, or 0 if that is unknown. Dropping the function clears the bar.
pub(super) fn reporter() -> impl Fn(&'static str, u64, u64) {
    let style =
        ProgressStyle::with_template("{msg:32} {wide_bar} {elapsed}").expect("a valid template");
    let bar = ProgressBar::new(100).with_style(style).with_finish(ProgressFinish::AndClear);
    let printed_at = Cell::new(Instant::now());
    move |stage, done, total| {
        let percent = (done * 100).checked_div(total);
        let text = || {
            percent.map_or_else(
                || format!("{stage}: {done}"),
                |percent| format!("{stage}: {percent}%"),
            )
        };
        if !bar.is_hidden() {
            bar.set_position(percent.unwrap_or(0));
            bar.set_message(text());
        } else if printed_at.get().elapsed() >= LINE_EVERY {
            printed_at.set(Instant::now());
            eprintln!("{}", text());
        }
    }
}
