//! The timer of open loops. On Linux it is the kernel's, because the runtime's has a resolution of
//! a millisecond.

#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(target_os = "linux")]
mod timerfd;

#[cfg(not(target_os = "linux"))]
pub(crate) use portable::Alarm;
#[cfg(target_os = "linux")]
pub(crate) use timerfd::Alarm;
