//! The options of causal broadcast, with units and limits.

use std::time::Duration;

use crate::options::options;

options! {
    /// The options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// The interval of gossip while there is news; ten times as long otherwise.
        gossip: Duration = Duration::from_millis(100),
        /// The time after which an unconfirmed cast is sent again, also by replicas other than its
        /// origin.
        resend: Duration = Duration::from_millis(300),
        /// A message stops growing once it holds this many bytes of casts; a larger one travels
        /// alone.
        cast_bytes_max: usize = 512 << 10,
        /// The size of broadcast messages that are kept until all members have confirmed them. A
        /// member that lacks a dropped message gets a snapshot.
        retain_bytes_max: usize = 16 << 20,
        /// The size of casts that wait for their dependencies; beyond it they are dropped, and sent
        /// again later.
        waiting_bytes_max: usize = 16 << 20,
        /// The size of broadcast messages that wait for the disk; beyond it, proposals are refused
        /// as busy, and peers must send their messages again.
        backlog_bytes_max: usize = 256 << 20,
        /// The number of own casts that wait for the disk at once; batches proposed meanwhile
        /// become one cast. At least 1.
        inflight_max: usize = 2,
        /// The physical clock, since 1970, at the replica's time zero. Zero is allowed; the clock
        /// is then a Lamport clock that advances with time.
        zero: Duration = Duration::ZERO,
    }
}

impl Options {
    /// Options with this gossip interval, and all others in proportion.
    #[must_use]
    pub fn timed(gossip: Duration) -> Options {
        Options { gossip, resend: gossip * 3, ..Options::default() }
    }

    fn rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> {
        [
            (self.gossip.is_zero(), "gossip must be longer than zero"),
            (self.gossip > Duration::from_secs(3600), "gossip must be at most an hour"),
            (self.resend < self.gossip, "resend must be at least one round of gossip"),
            (self.resend > Duration::from_secs(3600), "resend must be at most an hour"),
            (self.cast_bytes_max == 0, "cast_bytes_max must be at least 1"),
            (self.waiting_bytes_max == 0, "waiting_bytes_max must be at least 1"),
            (self.backlog_bytes_max == 0, "backlog_bytes_max must be at least 1"),
            (self.inflight_max == 0, "inflight_max must be at least 1"),
            (self.zero > ZERO_MAX, "the clock says that it is later than the year 3000"),
        ]
    }
}

/// The largest value of the option `zero`: the start of the year 3000. A later clock is wrong, and
/// close to the limit beyond which peers ignore casts.
const ZERO_MAX: Duration = Duration::from_secs(32_503_680_000);
