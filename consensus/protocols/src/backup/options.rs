//! The options of primary-backup, with units and limits.

use std::time::Duration;

use crate::options::{OptionValue, leader_options};

use super::Replication;

leader_options! {
    /// Primary-backup's options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// When a write is decided. A view keeps its mode; the next view gets the mode of its
        /// proposer. Asynchronous primaries need a lease for their writes, so they also serve reads
        /// by it.
        replication: Replication = Replication::Sync,
        /// A backup that owes an acknowledgement and has made no progress for so long is excluded
        /// from the next view. Until then, under synchronous replication, it blocks every write.
        backup_timeout: Duration = Duration::from_secs(1),
        /// How to handle linearizable reads once a failover may have lost decided writes.
        after_loss: AfterLoss = AfterLoss::Refuse,
        /// A message stops growing once its entries hold this many bytes; a larger entry travels
        /// alone.
        replicate_bytes_max: usize = 512 << 10,
    }
    timed backup_timeout
}

/// How to handle linearizable reads once a failover may have lost decided writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum AfterLoss {
    /// Refuse them: a client may have seen a lost write.
    #[default]
    Refuse,
    /// Serve them: the operator has acknowledged the loss, and the history begins again with the
    /// view that lost writes.
    Serve,
}

impl Options {
    fn own_rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> + use<> {
        let is_async = self.replication == Replication::Async;
        [
            // One lost message is sent again with the next heartbeat, and must not exclude a backup.
            (
                self.backup_timeout < self.heartbeat * 2,
                "backup_timeout must be at least two heartbeats",
            ),
            // A dead backup blocks synchronous writes for this long, so more is probably a wrong unit.
            (
                self.backup_timeout > Duration::from_secs(3600),
                "backup_timeout must be at most an hour",
            ),
            // The lease lasts for their difference, and an asynchronous primary writes only under it.
            (
                is_async && self.clock_drift_max >= self.election_timeout,
                "clock_drift_max must be below election_timeout",
            ),
            (self.replicate_bytes_max == 0, "replicate_bytes_max must be at least 1"),
        ]
    }
}

impl OptionValue for Replication {
    fn parse(value: &str) -> Option<Replication> {
        match value {
            "sync" => Some(Replication::Sync),
            "async" => Some(Replication::Async),
            _ => None,
        }
    }
}

impl OptionValue for AfterLoss {
    fn parse(value: &str) -> Option<AfterLoss> {
        match value {
            "refuse" => Some(AfterLoss::Refuse),
            "serve" => Some(AfterLoss::Serve),
            _ => None,
        }
    }
}
