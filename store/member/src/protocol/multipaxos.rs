//! Serves Multi-Paxos.

use synod_front::contract::Offer;
use synod_front::flag_values::ConfigError;
use synod_protocols::multipaxos::{MultiPaxos, Options};

use super::{Chosen, LEADER_PRIORITY, LEASE_READS, OptionSources, Served};
use crate::flag::Flag;

impl Served for MultiPaxos {
    const FLAGS: &'static [Flag] = &[LEASE_READS, LEADER_PRIORITY];

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let mut options = Options::timed(from.heartbeat, from.election_timeout);
        options.lease_reads = from.flags.switch(LEASE_READS.name)?;
        // After a failover, no-ops fill the old leader's slots. That proves a pending write lost,
        // whose outcome would otherwise stay unknown.
        options.seals = true;
        from.memory.fit(&mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn offer(_: &Chosen) -> Offer {
        Offer::EVERYTHING
    }
}
