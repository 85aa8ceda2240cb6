//! Serves Raft.

use synod_front::contract::Offer;
use synod_front::flag_values::ConfigError;
use synod_protocols::raft::{Options, Raft};

use super::{Chosen, LEADER_PRIORITY, LEASE_READS, OptionSources, Served};
use crate::flag::Flag;

/// The entries that a Raft member of the store keeps in memory for a peer that lags or is down: over
/// ten seconds of the writes of 5,000 Kubernetes nodes. A peer that lacks more gets a snapshot.
const LAGGING_LOG_BYTES_MAX: usize = 32 << 20;

impl Served for Raft {
    const FLAGS: &'static [Flag] = &[
        Flag::honoured(
            "pre-vote",
            "true",
            "Run a pre-vote before each election, to check that it could be won",
        ),
        Flag::honoured(
            "initial-election-tick-advance",
            "true",
            "At startup, wait only a few heartbeats for a leader, not a full election timeout",
        ),
        LEASE_READS,
        LEADER_PRIORITY,
    ];

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let mut options = Options::timed(from.heartbeat, from.election_timeout);
        options.log_bytes_max = LAGGING_LOG_BYTES_MAX;
        options.pre_vote = from.flags.switch("pre-vote")?;
        options.eager_start = from.flags.switch("initial-election-tick-advance")?;
        options.lease_reads = from.flags.switch(LEASE_READS.name)?;
        from.memory.fit(&mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn offer(_: &Chosen) -> Offer {
        Offer::EVERYTHING
    }
}
