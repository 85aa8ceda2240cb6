//! Sends and delivers packets between members, and crashes a process at a planned send.
//!
//! A packet passes `send`, `post` and `arrive`. Its number, `flight`, connects these steps in the
//! trace.

use std::fmt::{self, Write as _};
use std::time::Duration;

use bytes::Bytes;
use synod_core::NodeId;
use synod_node::Envelope;
use synod_replica::Packet;

use super::{Body, Event, Waits, World, turn_after_pause};
use crate::faults::{FaultKind, Packets, Side};
use crate::network::{Form, Load, NODES_MAX, PacketOutcome};
use crate::packet::{kind_of, show_envelope};
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The number of latest promises that are kept for each replica.
const PROMISES_MAX: usize = 8;

/// The number of packets sent of each kind. It lets a crash aim at rare messages, such as votes
/// among heartbeats.
#[derive(Default)]
pub(super) struct Kinds {
    /// The first bytes of the kind's name, and the count.
    kinds: Vec<([u8; KIND_BYTES], u64)>,
    all: u64,
}

/// The length of the prefix of a message's name that identifies its kind.
const KIND_BYTES: usize = 14;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rarity {
    Rare,
    Common,
}

/// Takes the variant's name from a message's debug output, and then stops the formatting with an
/// error. The fields are the name and its length so far.
struct KindOf([u8; KIND_BYTES], usize);

impl fmt::Write for KindOf {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            if self.1 == KIND_BYTES || !byte.is_ascii_alphanumeric() {
                return Err(fmt::Error);
            }
            self.0[self.1] = byte;
            self.1 += 1;
        }
        Ok(())
    }
}

impl Kinds {
    /// Counts a packet, and returns whether its kind is rare: less than 2 % of all packets so far.
    fn count(&mut self, envelope: &Envelope) -> Rarity {
        let mut kind = KindOf([0; KIND_BYTES], 0);
        let _ = match envelope {
            Envelope::Packet(Packet::Protocol(message)) => write!(kind, "{message:?}"),
            Envelope::Packet(Packet::Chunk(_)) => kind.write_str("Chunk"),
            Envelope::Packet(Packet::Held { .. }) => kind.write_str("Held"),
            Envelope::Packet(Packet::Arrived { .. }) => kind.write_str("Arrived"),
            Envelope::Packet(Packet::Rejected { .. }) => kind.write_str("Rejected"),
            Envelope::Packet(Packet::Repair(message)) => write!(kind, "{message:?}"),
            Envelope::Service(_) => kind.write_str("Service"),
            Envelope::Request(..) => kind.write_str("Request"),
            Envelope::Reply(..) => kind.write_str("Response"),
            Envelope::Lease(_) => kind.write_str("Lease"),
            Envelope::Progress(_) => kind.write_str("MachineProgress"),
            Envelope::Witness(..) => kind.write_str("WitnessNote"),
            Envelope::Claim(_) => kind.write_str("Claim"),
            Envelope::Beat(_) => kind.write_str("Beat"),
        };
        self.all += 1;
        let count = match self.kinds.iter_mut().find(|(known, _)| *known == kind.0) {
            Some((_, count)) => {
                *count += 1;
                *count
            }
            None => {
                self.kinds.push((kind.0, 1));
                1
            }
        };
        if count * 50 < self.all { Rarity::Rare } else { Rarity::Common }
    }
}

impl<S: Subject> World<S> {
    /// Delivers a packet, unless its link, connection or receiver is gone, or its checksum is
    /// wrong.
    pub(super) fn arrive(&mut self, flight: u64, from: NodeId, to: NodeId, body: Body) {
        if let Some(until) = self.paused(to) {
            let turn = turn_after_pause(until, Waits::Packets);
            self.events.push(turn, Event::Arrive { flight, from, to, body });
            return;
        }
        let why = if self.network.is_cut(from, to) {
            Some("the link is cut")
        } else if self.node(to).running.is_none() {
            self.close(from, to);
            Some("nobody is there")
        } else if flight <= self.node(from).flights_void {
            Some("the connection is closed")
        } else if !self.has_peer(to, from)
            || self.is_orphaned(from, to)
            || self.is_broken_by_revert(from, to)
        {
            self.close(from, to);
            Some("the connection is closed")
        } else {
            None
        };
        if let Some(why) = why {
            self.recorder.note(self.now, Some(from), || TraceKind::Lost { flight, from, to, why });
            return;
        }
        let packet = match body {
            Body::Value(packet) => packet,
            Body::Frame(bytes, sum) if crc32c::crc32c(&bytes) != sum => {
                self.counts.frames_refused += 1;
                let why = "the checksum is wrong";
                self.recorder.note(self.now, Some(from), || TraceKind::Lost {
                    flight,
                    from,
                    to,
                    why,
                });
                return;
            }
            Body::Frame(bytes, _) => {
                match Envelope::decode_all(bytes, self.plan.family.protocol().decode_message) {
                    Ok(packet) => packet,
                    Err(error) => {
                        self.report_violation((
                            "messages survive encoding",
                            format!("{from:?} to {to:?}: {error}"),
                        ));
                        return;
                    }
                }
            }
        };
        self.mix_into_hash(from.0 << 32 | to.0);
        if self.recorder.is_on() {
            let text = show_envelope(&packet);
            self.recorder.note(self.now, Some(to), || TraceKind::Arrived { flight, from, text });
        }
        if let Envelope::Packet(Packet::Protocol(message)) = &packet
            && self.plan.liars.contains(&to)
        {
            self.heard_by_liars.hear(from, message.clone());
        }
        if self
            .node(to)
            .running
            .as_ref()
            .is_some_and(|running| running.member.accepts(from, &packet))
            && let Envelope::Service(message) = packet
        {
            self.on_repair_message(from, to, message);
            return;
        }
        self.with_member(to, |member, now| member.receive(now, from, packet));
    }

    /// Counts a packet towards a planned crash. If the crash is due, returns whether it comes
    /// before or after the send. The caller must then crash the process.
    pub(super) fn ends_at_this_send(&mut self, id: NodeId, packet: &Envelope) -> Option<Side> {
        if !self.plan.faults.has(FaultKind::CrashPoint) {
            return None;
        }
        let rarity = self.kinds_sent.count(packet);
        let sends = self.node(id).sends_left.as_mut()?;
        if sends.packets == Packets::Rare && rarity == Rarity::Common {
            return None;
        }
        if sends.skip > 0 {
            sends.skip -= 1;
            return None;
        }
        let side = sends.side;
        let kind = kind_of(&show_envelope(packet)).to_owned();
        let moment = if side == Side::Before { "before" } else { "after" };
        self.recorder.note(self.now, Some(id), || {
            TraceKind::Fault(format!("ends {moment} it sends {kind}"))
        });
        *self.counts.send_crashes.entry((moment, kind)).or_default() += 1;
        Some(side)
    }

    /// Sends a member's packet. The promise that it makes, such as a vote, is remembered for later
    /// checks. A Byzantine replica sends lies instead.
    pub(super) fn send(&mut self, from: NodeId, to: NodeId, packet: Envelope) {
        let family = self.plan.family;
        let packet = match packet {
            Envelope::Packet(packet) if self.plan.liars.contains(&from) => {
                self.send_lies(from, to, packet);
                return;
            }
            other => other,
        };
        let is_judged = self.is_judged(from);
        let node = self.node(from);
        if is_judged
            && node.has_own_volume()
            && let Envelope::Packet(Packet::Protocol(message)) = &packet
            && let Some(running) = &node.running
            && let Some(promise) = family.promise(message, running.replica().protocol())
            && node.promised.back() != Some(&promise)
        {
            // A promise can be lost without a crash: check earlier ones whenever a replica makes
            // another.
            let protocol = running.replica().protocol();
            let forgot =
                node.promised.iter().find_map(|promised| family.forgot(promised, protocol));
            node.promised.push_back(promise);
            if node.promised.len() > PROMISES_MAX {
                node.promised.pop_front();
            }
            // Corruption can destroy a promise through no fault of the protocol.
            if !node.harmed
                && let Some(what) = forgot
            {
                self.report_violation((
                    "promises are kept",
                    format!("{from:?} has broken a promise: {what}"),
                ));
            }
        }
        self.post(from, to, packet);
    }

    /// Hands a packet to the network, which may lose, delay, duplicate or corrupt it.
    pub(super) fn post(&mut self, from: NodeId, to: NodeId, packet: Envelope) {
        self.flights += 1;
        self.counts.packets += 1;
        let flight = self.flights;
        if self.recorder.is_on() {
            let text = show_envelope(&packet);
            self.recorder.note(self.now, Some(from), || TraceKind::Sent { flight, to, text });
        }
        if to.0 == 0 || to.0 as usize > self.nodes.len() || to.0 as usize >= NODES_MAX {
            return; // No replica has this ID now.
        }
        if !self.is_up(from, to) {
            self.tell_address(from, to);
            let why = "there is no connection";
            self.recorder.note(self.now, Some(from), || TraceKind::Lost { flight, from, to, why });
            return;
        }
        let is_bulk = matches!(packet, Envelope::Packet(Packet::Chunk(_)));
        let takes = match self.time_per_byte[usize::from(is_bulk)] {
            Duration::ZERO => Duration::ZERO,
            each => each * packet.to_bytes().len() as u32,
        };
        match self.network.fate(self.now, from, to, Load { is_bulk, takes }) {
            PacketOutcome::Lost => {
                let why = "on the way";
                self.recorder.note(self.now, Some(from), || TraceKind::Lost {
                    flight,
                    from,
                    to,
                    why,
                });
            }
            PacketOutcome::Arrives { at, again, form } => {
                if let Some(again) = again {
                    let body = Body::Value(packet.clone());
                    self.events.push(again, Event::Arrive { flight, from, to, body });
                }
                let body = match form {
                    Form::Value => Body::Value(packet),
                    Form::Encoded | Form::Corrupt => self.frame(&packet, form),
                };
                self.events.push(at, Event::Arrive { flight, from, to, body });
            }
        }
    }

    /// Encodes a packet with its checksum, and then flips up to three bits if it is to be
    /// corrupted.
    pub(super) fn frame(&mut self, packet: &Envelope, form: Form) -> Body {
        let bytes = packet.to_bytes();
        let sum = crc32c::crc32c(&bytes);
        self.mix_into_hash(u64::from(sum));
        if form != Form::Corrupt || bytes.is_empty() {
            return Body::Frame(bytes, sum);
        }
        *self.counts.faults.entry(FaultKind::Corrupt).or_default() += 1;
        let mut damaged = bytes.to_vec();
        // Corrupted bytes must not crash the decoder, even without a checksum in front of it.
        for _ in 0..=self.network.draw(3) {
            let bit = self.network.draw(damaged.len() as u64 * 8) as usize;
            damaged[bit / 8] ^= 1 << (bit % 8);
        }
        let damaged = Bytes::from(damaged);
        let _ = Envelope::decode_all(damaged.clone(), self.plan.family.protocol().decode_message);
        Body::Frame(damaged, sum)
    }
}
