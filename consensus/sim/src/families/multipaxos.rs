//! Multi-Paxos in the simulator.

use std::time::Duration;

use synod_core::{Index, Rng, Role};
use synod_protocols::multipaxos::{Ballot, Message, MultiPaxos, Options};

use super::{Simulated, clocks_for_leases, lower_memory_limits};
use crate::family::{Clocks, Consistency, Family, Promise};

impl Family for Simulated<MultiPaxos> {
    type Protocol = MultiPaxos;
    const LEVEL: Consistency = Consistency::Linearizable;

    /// An acceptor must remember its promised ballot and its accepted values, and a proposer the
    /// ballot that it has begun ("Paxos Made Moderately Complex", figures 4 and 6).
    fn promise(message: &Message, sender: &MultiPaxos) -> Option<Promise> {
        let (ballot, through) = match message {
            Message::Prepare { ballot, .. } | Message::Promise { ballot, .. } => {
                (*ballot, Index::ZERO)
            }
            Message::Accepted { ballot, through, .. } => (*ballot, *through),
            // The message does not wait for the disk, so only the durable position in it is a
            // promise.
            Message::HeartbeatAck { ballot, durable, .. } if *durable > sender.decided() => {
                (*ballot, *durable)
            }
            _ => return None,
        };
        // A decided slot counts as accepted in any ballot, so only an undecided slot must be held
        // in this ballot.
        let holds = (through > sender.decided()).then(|| (through, number(ballot)));
        Some(Promise { place: None, term: number(ballot), holds })
    }

    fn forgot(promised: &Promise, protocol: &MultiPaxos) -> Option<String> {
        let (_, now) = Self::role_and_term(protocol);
        if now < promised.term {
            return Some(format!(
                "it has promised ballot {}, and is in ballot {now}",
                promised.term
            ));
        }
        // The slots up to `base` have been replaced by a snapshot.
        let (at, ballot) = promised.holds.filter(|(at, _)| *at > protocol.base())?;
        let held = protocol.accepted_at(at);
        if held.is_some_and(|held| number(held) >= ballot) {
            return None;
        }
        Some(format!("it has accepted {at:?} in ballot {ballot}, and holds there {held:?}"))
    }

    fn options(rng: &mut Rng) -> Options {
        let election =
            Duration::from_millis([150, 300, 500, 1000, 1000, 2000][rng.below(6) as usize]);
        let heartbeat = election / [3, 5, 10, 10][rng.below(4) as usize];
        let mut options = Options::timed(heartbeat, election);
        options.lease_reads = rng.chance(0.3);
        if rng.chance(0.3) {
            // Small limits for windows, memory and messages, so that runs often reach them.
            options.accept_bytes_max = rng.between(1, 2_000) as usize;
            options.inflight_max = rng.between(1, 4) as usize;
            options.window_max = rng.between(1, 8);
            options.seals = true;
            options.log_bytes_max = rng.between(100, 20_000) as usize;
            options.backlog_bytes_max = options.log_bytes_max * rng.between(2, 10) as usize;
        }
        // The smaller the jitter, the more often two candidates compete.
        options.election_jitter = election / [1, 1, 2, 4][rng.below(4) as usize];
        lower_memory_limits(rng, 0.4, &mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options
    }

    fn timing(options: &Options) -> Option<(Duration, Duration)> {
        Some((options.heartbeat, options.election_timeout))
    }

    fn election_timeout(options: &Options) -> Duration {
        options.election_timeout + options.election_jitter
    }

    fn term(number: u64) -> String {
        format!("ballot {}", number / BALLOTS_PER_ROUND)
    }

    fn role_and_term(protocol: &MultiPaxos) -> (Role, u64) {
        let (role, ballot) = protocol.role_and_term();
        (role, number(ballot))
    }

    fn clocks(options: &Options) -> Clocks {
        if !options.lease_reads {
            return Clocks::Free;
        }
        clocks_for_leases(options.clock_drift_max, options.election_timeout)
    }
}

/// The factor that packs a ballot's round and replica ID into one number. It must exceed every
/// replica ID of the run.
const BALLOTS_PER_ROUND: u64 = 1000;

/// Packs a ballot into one number, which the oracles use as its term. The round alone would not do,
/// because two replicas may be the leader in one round, one after the other.
fn number(ballot: Ballot) -> u64 {
    ballot.round.saturating_mul(BALLOTS_PER_ROUND).saturating_add(ballot.node.0)
}
