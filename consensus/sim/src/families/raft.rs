//! Raft in the simulator.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{Index, Members, NodeId, Rng, Role};
use synod_protocols::raft::{Body, Message, Options, Purpose, Raft};

use super::{Simulated, clocks_for_leases, log_entry, lower_memory_limits};
use crate::family::{Clocks, Consistency, Disruption, Family, LogEntry, Promise};

impl Family for Simulated<Raft> {
    type Protocol = Raft;
    const LEVEL: Consistency = Consistency::Linearizable;
    const ELECTS_BY_LOG: bool = true;

    /// A replica must remember the term of a granted vote, and the entries that it has
    /// acknowledged: persistent state is "updated on stable storage before responding to RPCs"
    /// (Raft paper, figure 2). A pre-vote (`Probe`) promises nothing.
    fn promise(message: &Message, sender: &Raft) -> Option<Promise> {
        let (term, holds) = match message {
            Message::Vote { term, granted: true, purpose } if *purpose != Purpose::Probe => {
                (*term, None)
            }
            // A reply with index zero only informs an old leader of a new term, and promises
            // nothing.
            Message::Appended { term, matched } if *matched > Index::ZERO => {
                (*term, Some(*matched))
            }
            Message::HeartbeatAck { term, durable, .. } if *durable > Index::ZERO => {
                (*term, Some(*durable))
            }
            _ => return None,
        };
        let (_, now) = sender.role_and_term();
        // In a later term the log may differ by now.
        let held = match holds {
            Some(at) if now == term => sender.term_at(at).map(|made_in| (at, made_in.0)),
            _ => None,
        };
        Some(Promise { place: None, term: term.0, holds: held })
    }

    fn forge(message: &Message, _: NodeId) -> Option<Message> {
        let mut forged = message.clone();
        match &mut forged {
            // The candidate claims an entry of the term that it asks for. No voter has a newer one,
            // so the comparison of logs (5.4.1) always passes.
            Message::RequestVote { term, last, .. } => last.term = *term,
            // The leader counts a copy that does not exist, so it may commit an entry that no
            // quorum has (5.3).
            Message::Appended { matched, .. } => *matched = matched.next(),
            // A reply from before a read confirms that read (section 8).
            Message::HeartbeatAck { round, .. } => *round += 1,
            // The receiver switches to the new voters in one step (section 6).
            Message::Append { entries, .. } => {
                let joint = entries.iter_mut().find_map(|entry| match &mut entry.body {
                    Body::Members(members) if members.is_joint() => Some(members),
                    _ => None,
                })?;
                *joint = Arc::new(joint.leave_joint().ok()?);
            }
            _ => return None,
        }
        Some(forged)
    }

    fn forgot(promised: &Promise, protocol: &Raft) -> Option<String> {
        let (_, now) = protocol.role_and_term();
        if now.0 < promised.term {
            return Some(format!(
                "it took part in term {}, and is back in term {}",
                promised.term, now.0
            ));
        }
        // The leader of a later term may have replaced the entry.
        if now.0 > promised.term {
            return None;
        }
        let (at, made_in) = promised.holds?;
        let back = protocol.term_at(at).map(|term| term.0);
        let lies_in_snapshot = back.is_none() && at < protocol.first();
        if back == Some(made_in) || lies_in_snapshot {
            return None;
        }
        Some(format!(
            "in term {} it held an entry of term {made_in} at {at:?}, and is back with {back:?} there",
            promised.term
        ))
    }

    fn durable(protocol: &Raft) -> Option<(Index, Members)> {
        let durable = protocol.durable();
        // The log in memory no longer reaches back to that position.
        if durable.next() < protocol.first() {
            return None;
        }
        Some((durable, protocol.members_at(durable).clone()))
    }

    fn options(rng: &mut Rng) -> Options {
        let election =
            Duration::from_millis([150, 150, 300, 300, 500, 1000, 2000][rng.below(7) as usize]);
        let heartbeat = election / [3, 5, 10, 10][rng.below(4) as usize];
        let mut options = Options::timed(heartbeat, election);
        // The smaller the jitter, the more often two candidates compete in one term.
        options.election_jitter = election / [1, 1, 2, 4][rng.below(4) as usize];
        options.pre_vote = rng.chance(0.75);
        options.check_quorum = rng.chance(0.6);
        options.lease_reads = options.check_quorum && rng.chance(0.5);
        if rng.chance(0.3) {
            // Small limits for windows and messages, so that runs often reach them.
            let bytes_max = 16 << rng.below(8);
            options.append_bytes_max = rng.between(1, bytes_max) as usize;
            options.inflight_max = rng.between(1, 4) as usize;
            if options.append_bytes_max < 100 {
                // A message then holds about one entry. The window is widened, so that a new member
                // still catches up in time.
                options.inflight_max *= 4;
            }
        }
        lower_memory_limits(rng, 0.6, &mut options.log_bytes_max, &mut options.backlog_bytes_max);
        options.eager_start = rng.chance(0.5);
        options
    }

    fn timing(options: &Options) -> Option<(Duration, Duration)> {
        Some((options.heartbeat, options.election_timeout))
    }

    fn election_timeout(options: &Options) -> Duration {
        options.election_timeout + options.election_jitter
    }

    fn disruption(options: &Options) -> Disruption {
        // Without both, an isolated replica may campaign forever and disrupt the others, and a
        // leader without a quorum does not step down: Ongaro's thesis, 9.6; the Cloudflare incident
        // of 2020.
        if options.pre_vote && options.check_quorum {
            Disruption::Harmless
        } else {
            Disruption::Harmful
        }
    }

    fn role_and_term(protocol: &Raft) -> (Role, u64) {
        let (role, term) = protocol.role_and_term();
        (role, term.0)
    }

    fn log(protocol: &Raft, entries: &mut Vec<LogEntry>) {
        entries
            .extend(protocol.entries().map(|(at, entry)| log_entry(at, entry.term.0, &entry.body)));
    }

    fn clocks(options: &Options) -> Clocks {
        if !options.lease_reads {
            return Clocks::Free;
        }
        clocks_for_leases(options.clock_drift_max, options.election_timeout)
    }
}
