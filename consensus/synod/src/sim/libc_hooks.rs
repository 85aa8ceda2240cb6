//! Moves the system clock, and finds the moments between a state machine's writes.
//!
//! The functions here take the place of the C library's in a program that links this module. They
//! only pass the call on, except on a thread that is inside a simulated state machine. That needs
//! Linux with a dynamically linked glibc.

use std::cell::Cell;

thread_local! {
    static CLOCK_OFFSET: Cell<i64> = const { Cell::new(0) };
    static BEFORE_WRITE: Cell<Option<fn()>> = const { Cell::new(None) };
}

/// Runs `work` with the system clock `clock_offset` seconds ahead, and calls `before_write` at each
/// of its crash points.
pub(super) fn scope<R>(
    clock_offset: i64,
    before_write: Option<fn()>,
    work: impl FnOnce() -> R,
) -> R {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            CLOCK_OFFSET.set(0);
            BEFORE_WRITE.set(None);
        }
    }
    let _reset = Reset;
    CLOCK_OFFSET.set(clock_offset);
    BEFORE_WRITE.set(before_write);
    work()
}

/// Marks a moment at which the process may be killed, by calling the hook that `scope` has set.
pub(super) fn crash_point() {
    // The hook is unset while it runs, so that a write of its own cannot call it again.
    if let Some(hook) = BEFORE_WRITE.take() {
        hook();
        BEFORE_WRITE.set(Some(hook));
    }
}

#[cfg(all(
    target_os = "linux",
    target_env = "gnu",
    target_pointer_width = "64",
    not(target_feature = "crt-static")
))]
mod glibc {
    use std::ffi::{c_char, c_int, c_void};
    use std::ptr;
    use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

    use super::{CLOCK_OFFSET, crash_point};

    /// Defines functions whose bodies call the C library's own as `next()`.
    macro_rules! replace {
        ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty = $body:expr;)*) => { $(
            #[unsafe(no_mangle)]
            unsafe extern "C" fn $name($($argument: $type),*) -> $result {
                static NEXT: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());
                let body: &dyn Fn(&dyn Fn() -> $result) -> $result = &$body;
                // SAFETY: glibc has a function with this name and signature, and our caller keeps
                // its contract.
                body(&|| unsafe {
                    if NEXT.load(Relaxed).is_null() {
                        NEXT.store(libc::dlsym(libc::RTLD_NEXT, concat!(stringify!($name), "\0").as_ptr().cast()), Relaxed);
                    }
                    std::mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $result>(NEXT.load(Relaxed))($($argument),*)
                })
            }
        )* };
    }

    fn writing<R>(next: &dyn Fn() -> R) -> R {
        crash_point();
        next()
    }

    /// Adds the clock offset to the seconds that a successful call has written, and returns
    /// `status`. The seconds are the first field of both `timespec` and `timeval`.
    fn shift(status: c_int, seconds: *mut i64) -> c_int {
        if status == 0 && !seconds.is_null() {
            // SAFETY: the C library has just written there.
            unsafe { *seconds += CLOCK_OFFSET.get() };
        }
        status
    }

    replace! {
        fn clock_gettime(clock: c_int, out: *mut libc::timespec) -> c_int = |next| match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => shift(next(), out.cast()),
            _ => next(),
        };
        fn gettimeofday(out: *mut libc::timeval, zone: *mut c_void) -> c_int = |next| shift(next(), out.cast());
        fn time(out: *mut i64) -> i64 = |next| {
            let now = next();
            shift(0, out);
            now + CLOCK_OFFSET.get()
        };
        fn write(file: c_int, bytes: *const c_void, count: usize) -> isize = writing;
        fn pwrite(file: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize = writing;
        fn pwrite64(file: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize = writing;
        fn rename(from: *const c_char, to: *const c_char) -> c_int = writing;
        fn unlink(path: *const c_char) -> c_int = writing;
    }
}
