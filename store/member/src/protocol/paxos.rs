//! Serves basic Paxos.

use std::time::Duration;

use synod_front::contract::{Cell, Offer};
use synod_front::flag_values::ConfigError;
use synod_protocols::paxos::{Options, Paxos};

use super::{Chosen, OptionSources, Served};
use crate::flag::Flag;

impl Served for Paxos {
    const FLAGS: &'static [Flag] = &[Flag::honoured(
        "jitter",
        "true",
        "Wait a random time before outbidding another proposer; otherwise two may compete forever",
    )];

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        // Without a leader, no election timeout applies: a message without a response is repeated
        // after a heartbeat interval, and another member takes over a slot that stays open for two.
        let mut options = Options::timed(from.heartbeat.max(Duration::from_millis(1)));
        options.jitter = from.flags.switch("jitter")?;
        from.memory.fit(&mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn offer(_: &Chosen) -> Offer {
        Offer {
            transfer: Cell::No("every member proposes; there is no leader"),
            ..Offer::EVERYTHING
        }
    }
}
