//! The options of Paxos, with units and limits.

use std::time::Duration;

use crate::options::options;

options! {
    /// Paxos' options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// The time after which a proposer repeats a request without a reply.
        retry: Duration = Duration::from_millis(100),
        /// The time after which a replica starts an attempt in an open slot that blocks later ones;
        /// with [`jitter`](Options::jitter) up to twice as long.
        patience: Duration = Duration::from_millis(200),
        /// The interval at which a replica reports its position.
        gossip: Duration = Duration::from_millis(100),
        /// The longest first wait of a preempted proposer that has proposed a value, before it
        /// tries a higher ballot; doubles each further time.
        backoff_min: Duration = Duration::from_millis(5),
        /// The longest wait, unless disks or links are slow.
        backoff_max: Duration = Duration::from_millis(500),
        /// Whether waits are random. Without, a preempted proposer tries again at once: two of them
        /// can duel for ever (Paxos Made Simple, 2.4), which this option demonstrates.
        jitter: bool = true,
        /// The number of slots in which a proposer may have values of its own at a time; further
        /// batches are joined into larger ones. At most [`ALPHA`](super::ALPHA) have an effect.
        inflight_max: usize = 4,
        /// The size at which a value joined from several batches stops growing.
        batch_bytes_max: usize = 1 << 20,
        /// An answer to Learn stops growing once it holds this many bytes; a larger value travels
        /// alone.
        learn_bytes_max: usize = 512 << 10,
        /// The size of delivered values that stay in memory for lagging replicas. A replica that
        /// needs older ones gets a snapshot.
        log_bytes_max: usize = 16 << 20,
        /// The size of proposals that wait for a slot; past it they are refused as busy. An
        /// acceptor that holds so much accepts nothing beyond its own window.
        backlog_bytes_max: usize = 256 << 20,
    }
}

impl Options {
    /// Options with this retry interval, and all others in proportion.
    #[must_use]
    pub fn timed(retry: Duration) -> Options {
        Options {
            retry,
            patience: retry * 2,
            gossip: retry,
            backoff_min: retry / 20,
            backoff_max: retry * 5,
            ..Options::default()
        }
    }

    fn rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> {
        let hour = Duration::from_secs(3600);
        [
            (
                self.retry.is_zero() || self.retry > hour,
                "retry must be above zero and at most an hour",
            ),
            (self.patience < self.retry, "patience must be at least as long as retry"),
            (self.patience > hour, "patience must be at most an hour"),
            (
                self.gossip.is_zero() || self.gossip > hour,
                "gossip must be above zero and at most an hour",
            ),
            (self.backoff_min.is_zero(), "backoff_min must be above zero"),
            (
                self.backoff_max < self.backoff_min,
                "backoff_max must be at least as long as backoff_min",
            ),
            (self.backoff_max > hour, "backoff_max must be at most an hour"),
            (self.inflight_max == 0, "inflight_max must be at least 1"),
            (self.batch_bytes_max == 0, "batch_bytes_max must be at least 1"),
            (self.learn_bytes_max == 0, "learn_bytes_max must be at least 1"),
            (
                self.backlog_bytes_max / 2 < self.log_bytes_max,
                "backlog_bytes_max must be at least twice log_bytes_max",
            ),
        ]
    }
}
