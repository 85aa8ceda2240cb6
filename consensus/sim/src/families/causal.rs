//! Causal broadcast in the simulator.

use std::time::Duration;

use synod_core::Rng;
use synod_protocols::causal::{Causal, Options};

use super::{Simulated, lower_limits};
use crate::family::{Consistency, Family, Reads, Sessions};

impl Family for Simulated<Causal> {
    type Protocol = Causal;
    const LEVEL: Consistency = Consistency::CausalConvergence;
    const READS: Reads = Reads::Local;

    fn sessions(options: &Options) -> Sessions {
        if options.ignores_tokens() { Sessions::Ignored } else { Sessions::Carried }
    }

    fn options(rng: &mut Rng) -> Options {
        let gossip = Duration::from_millis([10, 20, 50, 100, 100, 200][rng.below(6) as usize]);
        let mut options = Options::timed(gossip);
        options.resend = gossip * [1, 2, 3, 5][rng.below(4) as usize];
        options.inflight_max = rng.between(1, 4) as usize;
        // Small limits for memory and messages, so that runs often reach them.
        let small = [
            (&mut options.cast_bytes_max, 1..=2_000),
            (&mut options.retain_bytes_max, 100..=8_000),
            (&mut options.waiting_bytes_max, 1..=4_000),
            (&mut options.backlog_bytes_max, 500..=20_000),
        ];
        lower_limits(rng, 0.4, small);
        options
    }

    /// There are no elections. Faults and recovery are timed in units of ten retransmission
    /// intervals instead.
    fn election_timeout(options: &Options) -> Duration {
        options.resend * 10
    }
}
