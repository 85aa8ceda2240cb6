//! Recovery: restart from log records and a snapshot.
//!
//! The log's records are casts in the order of delivery; the checkpoint's base describes those
//! before. So replaying restores the same vector clock, positions and hybrid clock, and casts after
//! the snapshot are delivered again. Records that were not synced before a crash may be there or
//! not: they were never shown to a client or a peer.
//!
//! What the peers have is not recorded: they report it in their first round of gossip. Until then
//! casts are dropped only if the log exceeds `retain_bytes_max`.

use synod_core::{Lsn, NodeId, Output, mutant};

use super::clock::Clock;
use super::compaction::Compaction;
use super::log::{Entry, Log, Prefix};
use super::membership::Membership;
use super::{Causal, Mutant, Peer, PendingCasts, Record};
use crate::opening::Start;

impl Causal {
    /// Opens a replica from what its disk holds.
    pub(super) fn recover(start: Start<Self>, _: &mut Output<Self>) -> Causal {
        let Start { config, now, state, .. } = start;
        let founded = Prefix { members: Membership::of(&config.members), ..Prefix::default() };
        let mut log = Log::new(founded);
        for record in start.records {
            match record {
                Record::Base { vector, clock, members } => {
                    log = Log::new(Prefix { vector, clock, members })
                }
                Record::Cast(cast) => log.push(Entry { cast, lsn: Lsn::ZERO, since: now }),
            }
        }
        assert!(
            state >= log.base().at() && state <= log.last(),
            "the log begins after {:?} and ends at {:?}, but the state is at {state:?}",
            log.base().at(),
            log.last()
        );
        // The physical clock may be behind the casts in the log. New writes must still win against
        // them.
        let mut clock = Clock::new(config.options.zero);
        clock.observe(log.base().clock);
        for entry in log.entries() {
            clock.observe(entry.cast.last_clock());
        }
        mutant!(config.options, ClockNotDurable => clock = Clock::new(config.options.zero));

        let delivered = log.past_at(state);
        let saved = start.snapshot.as_ref().map(|snapshot| log.past_at(snapshot.at));
        let compaction = Compaction::new(saved);
        let others = |id: &NodeId| *id != config.id;
        let mut peers = std::collections::BTreeMap::new();
        for id in delivered.members.iter().filter(others) {
            let mut peer = Peer::new(now);
            peer.renumber(log.base().at(), now);
            peers.insert(id, peer);
        }
        Causal {
            id: config.id,
            options: config.options.clone(),
            now,
            clock,
            sent: log.last(),
            delivered,
            durable: Lsn::ZERO,
            proposed: Vec::new(),
            waiting: PendingCasts::default(),
            peers,
            // A restarted replica may have missed casts, so it gossips early. The short wait lets
            // its connections come up, without which that round would be lost.
            gossip_due: now + config.options.gossip / 8,
            quiet_rounds: 0,
            gossiped: Prefix::default(),
            compaction,
            adopting: None,
            redelivery: None,
            log,
        }
    }
}
