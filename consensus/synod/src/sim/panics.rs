//! Records where a simulated run panics, and keeps such panics off the terminal.
//!
//! The panic hook belongs to the whole process, and tests run in parallel. So the hook is installed
//! once, and passes on the panics of all threads that are not in a run.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;

thread_local! {
    /// `Some` during a run, with the location of its last panic.
    static CAPTURE: RefCell<Option<Option<String>>> = const { RefCell::new(None) };
}

/// Calls `run`, which catches its panics. Returns the location of the last one, too.
pub(super) fn capture<R>(run: impl FnOnce() -> R) -> (R, Option<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_captured = CAPTURE.try_with(|capture| {
                let mut capture = capture.borrow_mut();
                let Some(location) = capture.as_mut() else { return false };
                *location = info.location().map(ToString::to_string);
                true
            });
            if !is_captured.unwrap_or(false) {
                previous(info);
            }
        }));
    });
    CAPTURE.set(Some(None));
    let result = panic::catch_unwind(panic::AssertUnwindSafe(run));
    let location = CAPTURE.take().flatten();
    match result {
        Ok(result) => (result, location),
        Err(payload) => {
            eprintln!("panic outside a simulated run, at {}", location.unwrap_or_default());
            panic::resume_unwind(payload)
        }
    }
}
