//! The options of PBFT, with units and limits.

use std::time::Duration;

use crate::options::{OptionValue, options};

use super::keys::Keys;

options! {
    /// PBFT's options. [`Options::check`] validates their combination. `checkpoint_every`,
    /// `snapshot_every` and `snapshot_bytes` must be the same on all replicas: they determine where
    /// states are compared.
    #[derive(Clone, Debug)]
    pub struct Options {
        /// How long a replica waits for the execution of a request before it leaves the view;
        /// doubles with every view change without progress, up to four times as much.
        view_timeout: Duration = Duration::from_secs(2),
        /// The interval at which a replica reports its position and resends lost messages.
        heartbeat: Duration = Duration::from_millis(200),
        /// Sequence numbers between two checkpoints (the paper's K).
        checkpoint_every: u64 = 128,
        /// How far sequence numbers may run ahead of the last stable checkpoint (the paper's L). At
        /// least twice `checkpoint_every`.
        window: u64 = 512,
        /// The number of proposals that a primary has in flight; further requests are joined into
        /// the next.
        inflight_max: u64 = 8,
        /// The number of requests that a replica has in flight for its own clients; further batches
        /// are joined into the next.
        requests_max: usize = 16,
        /// A proposal stops growing once it holds this many bytes; a larger request travels alone.
        proposal_bytes_max: usize = 1 << 20,
        /// The size of pending batches of one replica's own clients; beyond it proposals are
        /// refused as busy.
        backlog_bytes_max: usize = 64 << 20,
        /// The smallest number of deliveries between two snapshots. A snapshot is due once both
        /// this and `snapshot_bytes` are reached.
        snapshot_every: u64 = 10_000,
        /// The smallest size of the proposals executed between two snapshots, in bytes.
        snapshot_bytes: u64 = 16 << 20,
        /// Executed proposals below the last snapshot stay in memory, for replicas that lag, up to
        /// this many bytes.
        log_bytes_max: usize = 16 << 20,
        /// This replica's secret key and the public keys of all.
        keys: Keys = Keys::from_names(),
    }
}

impl Options {
    fn rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> {
        let hour = Duration::from_secs(3600);
        [
            (self.heartbeat.is_zero(), "heartbeat must be longer than zero"),
            (
                self.view_timeout < self.heartbeat * 2,
                "view_timeout must be at least two heartbeats",
            ),
            (self.view_timeout > hour, "view_timeout must be at most an hour"),
            (self.checkpoint_every == 0, "checkpoint_every must be at least 1"),
            (
                self.window / 2 < self.checkpoint_every,
                "window must be at least twice checkpoint_every",
            ),
            (self.window > WINDOW_MAX, "window must be at most 4096"),
            (self.inflight_max == 0, "inflight_max must be at least 1"),
            (self.requests_max == 0 || self.requests_max > 64, "requests_max must be 1 to 64"),
            (self.proposal_bytes_max == 0, "proposal_bytes_max must be at least 1"),
            (self.snapshot_every == 0, "snapshot_every must be at least 1"),
        ]
    }
}

/// The largest `window`. It bounds the sequence numbers that one view change reports on.
pub(super) const WINDOW_MAX: u64 = 4096;

impl OptionValue for Keys {
    /// Keys come from files, and cannot be set as text.
    fn parse(_: &str) -> Option<Keys> {
        None
    }
}
