//! The node without one of its rules for state machines that run behind the log. The store has no
//! such state machine, so these mutants are apart from [the others](crate::mutants), and the
//! library's simulations must find them.

synod_core::thread_mutants! {
    /// A leader whose state machine hangs keeps the leadership.
    HungLeaderStays,
    /// A member with a high priority gets the leadership although its state machine is behind.
    PrefersLaggingMember,
    /// A leader that stops chooses its successor by the logs alone.
    SuccessorByLogAlone,
    /// A leader counts as behind during a long batch, so leadership cycles among slow members.
    IgnoresBatchInProgress,
}
