//! Routes the packets of servers past the same faults as the messages of other nodes.
//!
//! The hosts send Ethernet frames to the [switch](super::switch). A frame passes `route_frame`,
//! which finds its receivers, `send_packet`, which may delay or lose it, and `deliver_packet`.
//!
//! TCP doubles its wait after each lost segment, so after a long partition a connection would stay
//! silent for about as long again. That silence could make a correct server look unavailable. So
//! the last dropped segment of each connection is kept, and delivered when a fault ends. Its
//! acknowledgement ends the sender's wait. This is realistic, because a real network may delay a
//! packet in the same way.
//!
//! A *flow* is one direction of a TCP connection.

use std::time::Duration;

use synod_rig::host::{Frame, Packet};

use super::address::Address;
use super::network::Envelope;
use super::run::{ProgramRun, Step, print_log};
use super::switch::Flow;
use crate::events::Kind;
use crate::schedule::FaultKind;

/// After so many frames of one host, the others get their turn, so that a host that never stops
/// sending cannot stall the event loop.
const FRAMES_PER_TURN: usize = 128;

/// How much of a packet's data the page shows.
const SHOWN_BYTES: usize = 240;

/// How many dropped TCP segments `synod test --server` keeps, to deliver them when a fault ends.
const DROPPED_SEGMENTS_MAX: usize = 1024;

impl ProgramRun<'_> {
    /// The number of the host on which all client processes run.
    pub(super) fn clients_host(&self) -> usize {
        self.nodes.len()
    }

    /// Routes the frames that the hosts have sent, and delivers the delayed ones that are due.
    pub(super) fn route_packets(&mut self, now: Duration) -> Step {
        for host in 0..self.switch.readable.len() {
            for _ in 0..FRAMES_PER_TURN {
                let Some(frame) = self.switch.receive(host) else { break };
                self.route_frame(host, &frame)?;
            }
        }
        while let Some((envelope, frame)) = self.switch.pop_due(now) {
            self.deliver_packet(&envelope, &frame);
        }
        Ok(())
    }

    /// Passes a frame to the host that it is addressed to, or to all others if it is a broadcast.
    fn route_frame(&mut self, from: usize, frame: &[u8]) -> Step {
        // `destination` is `None` for a broadcast. `packet` is `None` for ARP, by which a host asks
        // for the hardware address of another.
        let (destination, packet) = match Frame::parse(frame) {
            // No fault touches ARP, not even a power loss. If ARP were cut, a sender would get the
            // error "no route to host", but a fault must drop packets silently.
            Some(Frame::Arp(address)) => (Some(address), None),
            // The kernel closes the connections of a killed process. A machine without power cannot
            // do that, so its packets are dropped.
            Some(Frame::Packet(packet)) if self.has_power(from) => (packet.to, Some(packet)),
            // This also drops the frames that are neither ARP nor IPv4, and truncated ones.
            _ => return Ok(()),
        };
        let clients = self.clients_host();
        for to in 0..=clients {
            let is_addressed =
                destination.is_none_or(|address| address == self.switch.addresses[to]);
            if to == from || !is_addressed {
                continue;
            }
            let is_between_servers = from != clients && to != clients;
            match &packet {
                Some(packet) if is_between_servers => {
                    self.send_packet((from, to), packet, frame)?
                }
                // This is ARP, or a packet from or to a client. Network faults spare the clients,
                // so that they can still ask a server that is cut off from its peers.
                _ => self.switch.transmit(to, frame),
            }
        }
        Ok(())
    }

    fn has_power(&self, host: usize) -> bool {
        self.nemesis.active_fault(FaultKind::Power, host).is_none()
    }

    /// Gives a packet between two servers its latency, and lets the faults lose, duplicate or delay
    /// it. `packet` is the parsed `frame`.
    fn send_packet(&mut self, link: (usize, usize), packet: &Packet<'_>, frame: &[u8]) -> Step {
        let (from, to) = link;
        let now = self.now();
        let sender = Address::Node(from);
        // `admit` takes the real sender and the sender that a message names. They differ only for a
        // forwarded JSON message, and never for a packet.
        let (mut envelope, latency) = self.network.admit(sender, sender, Address::Node(to), now);
        if self.program.args.log_net_send {
            self.log_packet("send", link, packet);
        }
        let Some(disturbance) = self.nemesis.disturb(&mut envelope, from, to) else {
            self.events.message(Kind::Lost, link, now, now, &describe(packet, Some("loss")));
            self.keep_dropped_segment(link, packet, frame);
            return Ok(());
        };
        if let Some(delay) = disturbance.duplicate_delay {
            // A reorder fault has counted only the original among the messages that it holds, so
            // the copy must not carry its mark.
            self.switch.delay(Envelope { held_by: None, ..envelope }, frame, latency + delay);
        }
        match latency + disturbance.extra_delay {
            Duration::ZERO => self.deliver_packet(&envelope, frame),
            delay => self.switch.delay(envelope, frame, delay),
        }
        // Faults can aim at the busiest node, the one with the highest `activity`, or at the moment
        // at which a node sends a write to a peer. A bare acknowledgement counts for neither.
        if packet.payload.is_empty() {
            return Ok(());
        }
        self.nodes[from].activity += 1;
        self.on_send_to_peer(from)
    }

    /// Hands a packet that is due to its server, unless a partition or a power loss is in the way.
    fn deliver_packet(&mut self, envelope: &Envelope, frame: &[u8]) {
        // Only parsed packets between two servers come here, so both of these patterns match.
        let Some(link) = envelope.link() else { return };
        let Some(Frame::Packet(packet)) = Frame::parse(frame) else { return };
        let (_, to) = link;
        let now = self.now();
        // A kill or a pause is no reason to drop the packet: the server's host still gets it, and
        // its kernel answers. `passes` is asked first, because it must see every packet once.
        let drop_reason = if !self.nemesis.passes(envelope, link, now) {
            Some("partition")
        } else if !self.has_power(to) {
            Some("no power")
        } else {
            None
        };
        // These three faults keep the server from handling the packet, even if its kernel gets it.
        // So the packet counts among the effects of each one that is active on the receiver.
        for kind in [FaultKind::Kill, FaultKind::Power, FaultKind::Pause] {
            self.nemesis.count_message(kind, to);
        }
        if drop_reason.is_some() {
            self.keep_dropped_segment(link, &packet, frame);
            let text = describe(&packet, drop_reason);
            self.events.message(Kind::Lost, link, envelope.sent, now, &text);
            return;
        }

        // This segment gets through, so an earlier one of its flow need not be sent again.
        if let Some(flow) = tcp_flow(link, &packet) {
            self.switch.dropped_segments.remove(&flow);
        }
        // The page leaves out bare acknowledgements, which would double its number of arrows.
        if !packet.payload.is_empty() {
            self.events.message(Kind::Message, link, envelope.sent, now, &describe(&packet, None));
        }
        self.network.traffic.delivered += 1;
        self.switch.transmit(to, frame);
        if self.program.args.log_net_recv {
            self.log_packet("recv", link, &packet);
        }
    }

    /// Keeps a dropped TCP segment until a fault ends. It replaces the earlier one of its flow.
    fn keep_dropped_segment(&mut self, link: (usize, usize), packet: &Packet<'_>, frame: &[u8]) {
        let Some(flow) = tcp_flow(link, packet) else { return };
        // The earlier segment is removed first, so that it is replaced even if the table is full.
        let segments = &mut self.switch.dropped_segments;
        segments.remove(&flow);
        if segments.len() < DROPPED_SEGMENTS_MAX {
            segments.insert(flow, frame.to_vec());
        }
    }

    /// Delivers the kept segments, without latency. A partition or power loss that is still active
    /// drops them again.
    pub(super) fn resend_dropped_segments(&mut self) {
        for (flow, frame) in std::mem::take(&mut self.switch.dropped_segments) {
            let (from, to) = flow.link;
            let sender = Address::Node(from);
            // As in `send_packet`, the real and the named sender are the same.
            let (envelope, _) = self.network.admit(sender, sender, Address::Node(to), self.now());
            self.deliver_packet(&envelope, &frame);
        }
    }

    /// Prints a packet for `--log-net-send` or `--log-net-recv`.
    fn log_packet(&self, verb: &str, (from, to): (usize, usize), packet: &Packet<'_>) {
        let names = &self.program.nodes;
        print_log(
            self.now(),
            format_args!("{verb} {} → {} {}", names[from], names[to], describe(packet, None)),
        );
    }
}

/// The flow that a packet belongs to; `None` unless it is a TCP segment. Segments with data and
/// without data count as two flows. Only one dropped segment of each flow is kept, and a bare
/// acknowledgement must not displace a segment with data.
fn tcp_flow(link: (usize, usize), packet: &Packet<'_>) -> Option<Flow> {
    if packet.protocol != "tcp" {
        return None;
    }
    Some(Flow { link, ports: packet.ports, has_data: !packet.payload.is_empty() })
}

/// A packet in words, for the page and the log: `tcp/6379 31B`, and the readable parts of the data.
fn describe(packet: &Packet<'_>, drop_reason: Option<&str>) -> String {
    let lost = drop_reason.map(|why| format!(" (lost: {why})")).unwrap_or_default();
    let mut text = format!("{}/{}{lost} {}B", packet.protocol, packet.port, packet.payload.len());
    // The protocol is unknown, but its printable parts often show commands, keys and values.
    let shown = &packet.payload[..packet.payload.len().min(SHOWN_BYTES)];
    for word in shown.split(|byte| !byte.is_ascii_graphic()).filter(|word| !word.is_empty()) {
        text.push(' ');
        text.push_str(&String::from_utf8_lossy(word));
    }
    text
}
