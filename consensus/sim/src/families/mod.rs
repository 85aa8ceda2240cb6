//! What the simulator needs for each protocol in addition to its description: the options that a
//! run may draw, the promises in a message, and how a Byzantine replica changes it.
//!
//! There is a module with `impl Family for Simulated<P>` for each protocol of
//! [`synod_protocols::each_protocol!`].

mod causal;
mod multipaxos;
mod paxos;
mod pbft;
mod pow;
mod primary_backup;
mod raft;

use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::time::Duration;

use synod_core::{Index, Rng};
use synod_protocols::raft::Body;

use crate::family::{Clocks, LogEntry};
use crate::machine::mix;

/// A protocol with options drawn from a seed.
pub struct Simulated<P>(PhantomData<P>);

/// Raft.
pub type RaftFamily = Simulated<synod_protocols::raft::Raft>;
/// Multi-Paxos.
pub type MultiPaxosFamily = Simulated<synod_protocols::multipaxos::MultiPaxos>;
/// Paxos.
pub type PaxosFamily = Simulated<synod_protocols::paxos::Paxos>;
/// PBFT.
pub type PbftFamily = Simulated<synod_protocols::pbft::Pbft>;
/// Primary-backup.
pub type BackupFamily = Simulated<synod_protocols::backup::PrimaryBackup>;
/// Causal broadcast.
pub type CausalFamily = Simulated<synod_protocols::causal::Causal>;
/// Proof of work.
pub type PowFamily = Simulated<synod_protocols::pow::Pow>;

/// With probability `chance`, draws each limit from its range. The ranges are so low that short
/// runs often reach the limits.
fn lower_limits<const N: usize>(
    rng: &mut Rng,
    chance: f64,
    limits: [(&mut usize, RangeInclusive<u64>); N],
) {
    if rng.chance(chance) {
        for (limit, range) in limits {
            *limit = rng.between(*range.start(), *range.end()) as usize;
        }
    }
}

/// With probability `chance`, lowers the memory limits for `delivered` entries and for `all`
/// entries (in bytes), so that a replica needs a snapshot even after a short absence.
fn lower_memory_limits(rng: &mut Rng, chance: f64, delivered: &mut usize, all: &mut usize) {
    if rng.chance(chance) {
        *delivered = 100 << rng.below(8);
        *all = *delivered * rng.between(2, 10) as usize;
    }
}

/// Summarizes a log entry for the comparison with other replicas' entries. The digest covers the
/// term and the IDs of the commands or members, but no payloads.
fn log_entry(at: Index, term: u64, body: &Body) -> LogEntry {
    let digest = match body {
        Body::Batch(batch) => batch
            .iter()
            .fold(term, |digest, command| mix(mix(digest, command.id.origin.0), command.id.number)),
        Body::Members(members) => {
            members.all().fold(mix(term, 1), |digest, node| mix(digest, node.0))
        }
    };
    LogEntry { at, term, digest }
}

/// Returns how much clock rates may differ without breaking a lease, in parts per million. A lease
/// is shorter than the election timeout by `drift`; the simulator uses up to 90 % of that margin.
fn clocks_for_leases(drift: Duration, election_timeout: Duration) -> Clocks {
    Clocks::Bounded((drift.as_secs_f64() / election_timeout.as_secs_f64() * 900_000.0) as u32)
}
