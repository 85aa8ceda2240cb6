//! The commands about packets in flight: which ones a line means, and what happens to them.

use std::collections::VecDeque;
use std::fmt::Write as _;

use synod_core::NodeId;
use synod_replica::Packet;

use super::cluster::{Cluster, Flight};
use super::line::{CommandLine, ScriptError, parse_node};
use crate::packet::{kind_of, show_packet};

/// The number of packets in flight above which `double` fails. Repeated doubling would otherwise
/// exhaust the memory.
const DOUBLED_MAX: usize = 10_000;

impl CommandLine<'_> {
    /// Runs `deliver`, `drop`, `double`, `delay` or `flights`.
    pub(super) fn packets(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        match self.words[0].1 {
            "deliver" => {
                for flight in self.take_flights(cluster, self.words.len())? {
                    deliver_or_keep(cluster, flight);
                }
            }
            "drop" => {
                for flight in self.take_flights(cluster, self.words.len())? {
                    log_packet(cluster, &flight, "lost ");
                    cluster.lost.push(flight.number);
                }
            }
            "double" => {
                for flight in self.take_flights(cluster, self.words.len())? {
                    if cluster.flights.len() > DOUBLED_MAX {
                        return Err(self.error_at(
                            0,
                            &format!("more than {DOUBLED_MAX} packets are in flight"),
                        ));
                    }
                    cluster.sent += 1;
                    let copy = Flight { number: cluster.sent, ..flight.clone() };
                    cluster.flights.push_back(flight);
                    cluster.flights.push_back(copy);
                }
            }
            "delay" => {
                let last = self.words.len() - 1;
                let until = cluster.now + self.duration(last)?;
                for flight in self.take_flights(cluster, last)? {
                    log_packet(cluster, &flight, "delayed ");
                    cluster.flights.push_back(Flight { not_before: until, ..flight });
                }
            }
            _ => {
                for flight in &std::mem::take(&mut cluster.flights) {
                    log_packet(cluster, flight, "");
                    cluster.flights.push_back(flight.clone());
                }
            }
        }
        Ok(())
    }

    /// Runs `forge`. The sender does not count as faulty, so the oracle reports the harm that the
    /// forgery does.
    pub(super) fn forge(&self, cluster: &mut Cluster) -> Result<(), ScriptError> {
        let mut has_forged = false;
        for mut flight in self.take_flights(cluster, self.words.len())? {
            if let Packet::Protocol(message) = &flight.packet
                && let Some(family) = cluster.liars.family
                && let Some(forged) = family.forge(message, flight.to)
            {
                flight.truth = Some(show_packet(&flight.packet));
                flight.packet = Packet::Protocol(forged);
                log_packet(cluster, &flight, "forged ");
                has_forged = true;
            }
            cluster.flights.push_back(flight);
        }
        if !has_forged {
            let problem = "nothing to forge: expected in flight is Raft's RequestVote, Appended, HeartbeatAck or Append \
                           with a joint configuration, a Paxos Promise with a value, or PBFT's ViewChange with a prepared request";
            return Err(self.error_at(0, problem));
        }
        cluster.is_rule_broken = true;
        Ok(())
    }

    /// Removes the packets that the line describes from those in flight:
    /// `[FROM -> TO] [KIND] [#N] [max=N]`, from the second word to `end`.
    fn take_flights(&self, cluster: &mut Cluster, end: usize) -> Result<Vec<Flight>, ScriptError> {
        let mut from = None;
        let mut to = None;
        let mut kind = None;
        let mut number = None;
        let mut left = usize::MAX;
        let mut word = 1;
        while word < end {
            let text = self.words[word].1;
            if let Some(max) = text.strip_prefix("max=") {
                left = max.parse().map_err(|_| self.error_at(word, "max=N expected"))?;
            } else if let Some(digits) = text.strip_prefix('#') {
                let wanted: u64 =
                    digits.parse().map_err(|_| self.error_at(word, "a packet's #N expected"))?;
                if !cluster.flights.iter().any(|flight| flight.number == wanted) {
                    return Err(self.error_at(word, &format!("packet {text} is not in flight")));
                }
                number = Some(wanted);
            } else if text == "->" {
                word += 1;
                to = Some(self.node(word, cluster)?);
            } else if parse_node(text).is_some() {
                from = Some(self.node(word, cluster)?);
            } else {
                kind = Some(text);
            }
            word += 1;
        }
        let mut taken = Vec::new();
        let mut kept = VecDeque::new();
        for flight in std::mem::take(&mut cluster.flights) {
            let is_on_link =
                from.is_none_or(|from| from == flight.from) && to.is_none_or(|to| to == flight.to);
            // A packet that is still delayed can be selected only by its number.
            let is_eligible = match number {
                Some(number) => number == flight.number,
                None => flight.not_before <= cluster.now,
            };
            if is_on_link
                && is_eligible
                && kind.is_none_or(|kind| kind == kind_of(&show_packet(&flight.packet)))
                && left > 0
            {
                left -= 1;
                taken.push(flight);
            } else {
                kept.push_back(flight);
            }
        }
        cluster.flights = kept;
        Ok(taken)
    }
}

fn log_packet(cluster: &mut Cluster, flight: &Flight, what: &str) {
    let Flight { from, to, packet, .. } = flight;
    let _ = writeln!(cluster.effects, "{from:?} -> {to:?} {what}{}", show_packet(packet));
}

/// Delivers a packet, or keeps it in flight if its receiver is paused. Returns false if it was
/// kept.
pub(super) fn deliver_or_keep(cluster: &mut Cluster, flight: Flight) -> bool {
    if cluster.nodes.get(&flight.to).is_some_and(|node| node.paused) {
        cluster.flights.push_back(flight);
        return false;
    }
    cluster.deliver(flight);
    true
}

/// Delivers the packets in flight that are due, but not the packets sent in response. Returns
/// whether any packet was delivered or lost.
pub(super) fn deliver_due(cluster: &mut Cluster) -> bool {
    let mut moved = false;
    for flight in std::mem::take(&mut cluster.flights) {
        if flight.not_before > cluster.now {
            cluster.flights.push_back(flight);
        } else {
            moved |= deliver_or_keep(cluster, flight);
        }
    }
    moved
}

/// Completes the writes of all disks. Returns whether there were any.
pub(super) fn sync_all(cluster: &mut Cluster) -> bool {
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    let mut has_written = false;
    for id in ids {
        has_written |= cluster.sync(id);
    }
    has_written
}
