//! The options of Raft, with units and limits.

use std::time::Duration;

use crate::options::leader_options;

leader_options! {
    /// Raft's options. [`Options::check`] validates their combination.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Options {
        /// Ask whether votes would be granted before asking for votes, so that a replica that
        /// returns from a partition does not disturb the others (Ongaro's thesis, 9.6).
        pre_vote: bool = true,
        /// A restarted replica does not wait for a whole election timeout (etcd's
        /// `--initial-election-tick-advance`): it starts a pre-vote within a heartbeat, and again
        /// every one to three heartbeats until it has known a leader, because when all are
        /// restarted the others come up one by one. Only takes effect with `pre_vote`, without
        /// which it would disturb a slow leader, and without `lease_reads`.
        eager_start: bool = false,
        /// A leader that has not heard from a quorum for an election timeout steps down; a follower
        /// that has heard from a leader within that time refuses votes against it (thesis, 6.2 and
        /// 4.2.3). `lease_reads` needs it.
        check_quorum: bool = true,
        /// An append message stops growing once it holds this many bytes; a larger entry travels
        /// alone.
        append_bytes_max: usize = 512 << 10,
    }
}

impl Options {
    fn own_rules(&self) -> impl IntoIterator<Item = (bool, &'static str)> + use<> {
        [
            (self.lease_reads && !self.check_quorum, "lease_reads needs check_quorum"),
            (self.append_bytes_max == 0, "append_bytes_max must be at least 1"),
        ]
    }
}
