//! The options of Multi-Paxos, with units and limits.

use std::time::Duration;

use crate::options::leader_options;

leader_options! {
    /// Multi-Paxos's options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// An Accept, or a Promise, stops growing once it holds this many bytes; a larger value
        /// travels alone.
        accept_bytes_max: usize = 512 << 10,
        /// The number of undecided slots: further values wait at the leader without a slot. The
        /// papers' *alpha*, though no configuration depends on it here. At least 1.
        window_max: u64 = 4096,
        /// After a failover, fill the old leader's window with no-ops if a proposal for it is still
        /// pending. That proves the proposal lost; otherwise its outcome is unknown.
        seals: bool = false,
    }
}

impl Options {
    fn own_rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> + use<> {
        [
            (self.accept_bytes_max == 0, "accept_bytes_max must be at least 1"),
            (self.window_max == 0, "window_max must be at least 1"),
            (self.window_max > 1 << 20, "window_max must be at most 1048576"),
        ]
    }
}
