//! Routes the packets of servers past the same faults as the messages of other nodes.
//!
//! TCP doubles its wait after each lost segment, so after a long partition a connection would stay
//! silent for about as long again. To keep that from deciding a verdict, the last dropped segment
//! of each connection is delivered when a fault ends. Its acknowledgement ends the sender's wait. A
//! real network may delay a packet in the same way.

use std::time::Duration;

use synod_rig::host::{Frame, Packet};

use super::address::Address;
use super::network::Envelope;
use super::run::{ProgramRun, Step, link, print_log};
use super::switch::Flow;
use crate::events::Kind;
use crate::schedule::FaultKind;

/// After so many frames of one host, the others get their turn.
const FRAMES_PER_TURN: usize = 128;

/// How much of a packet's data the page shows.
const SHOWN_BYTES: usize = 240;

/// How many dropped TCP segments `synod test --server` keeps, to deliver them when a fault ends.
const DROPPED_SEGMENTS_MAX: usize = 1024;

impl ProgramRun<'_> {
    /// Keeps a TCP segment that was dropped, and forgets the kept one when a later segment of its
    /// flow gets through.
    fn track_segment(
        &mut self,
        link: (usize, usize),
        packet: &Packet<'_>,
        frame: &[u8],
        is_dropped: bool,
    ) {
        if packet.protocol != "tcp" {
            return;
        }
        let flow = Flow { link, ports: packet.ports, has_data: !packet.payload.is_empty() };
        let dropped = &mut self.switch.dropped;
        dropped.remove(&flow);
        if is_dropped && dropped.len() < DROPPED_SEGMENTS_MAX {
            dropped.insert(flow, frame.to_vec());
        }
    }

    /// Sends the kept segments again. The faults that are still active apply to them.
    pub(super) fn resend_dropped_segments(&mut self) {
        for (flow, frame) in std::mem::take(&mut self.switch.dropped) {
            let sender = Address::Node(flow.link.0);
            let (envelope, _) =
                self.network.admit(sender, sender, Address::Node(flow.link.1), self.now());
            self.deliver_packet(&envelope, &frame);
        }
    }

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

    fn route_frame(&mut self, from: usize, frame: &[u8]) -> Step {
        let (address, packet) = match Frame::parse(frame) {
            Some(Frame::Arp(address)) => (Some(address), None),
            // The kernel closes the connections of a killed process, which a machine without power
            // cannot do.
            Some(Frame::Packet(packet)) if self.has_power(from) => (packet.to, Some(packet)),
            _ => return Ok(()),
        };
        let clients = self.nodes.len();
        for to in (0..=clients).filter(|to| *to != from) {
            match &packet {
                _ if address.is_some_and(|address| address != self.switch.addresses[to]) => {}
                Some(packet) if from != clients && to != clients => {
                    self.send_packet((from, to), packet, frame)?
                }
                // Without ARP a sender would get an error, where a partition must be silent.
                _ => self.switch.transmit(to, frame),
            }
        }
        Ok(())
    }

    fn has_power(&self, host: usize) -> bool {
        self.nemesis.holding(FaultKind::Power, host).is_none()
    }

    fn send_packet(
        &mut self,
        (from, to): (usize, usize),
        packet: &Packet<'_>,
        frame: &[u8],
    ) -> Step {
        let now = self.now();
        let sender = Address::Node(from);
        let (mut envelope, latency) = self.network.admit(sender, sender, Address::Node(to), now);
        if self.program.args.log_net_send {
            self.log_packet("send", (from, to), packet);
        }
        let Some((extra, duplicate)) = self.nemesis.disturb(&mut envelope, from, to) else {
            self.events.message(Kind::Lost, (from, to), now, now, &describe(packet, Some("loss")));
            self.track_segment((from, to), packet, frame, true);
            return Ok(());
        };
        if let Some(later) = duplicate {
            self.switch.delay(Envelope { held_by: None, ..envelope }, frame, latency + later);
        }
        match latency + extra {
            Duration::ZERO => self.deliver_packet(&envelope, frame),
            delay => self.switch.delay(envelope, frame, delay),
        }
        if packet.payload.is_empty() {
            return Ok(());
        }
        self.nodes[from].activity += 1;
        self.sent_to_peer(from)
    }

    fn deliver_packet(&mut self, envelope: &Envelope, frame: &[u8]) {
        let (Some(link), Some(Frame::Packet(packet))) = (link(envelope), Frame::parse(frame))
        else {
            return;
        };
        let now = self.now();
        let lost = match self.nemesis.passes(envelope, link, now) {
            true => (!self.has_power(link.1)).then_some("no power"),
            false => Some("partition"),
        };
        for kind in [FaultKind::Kill, FaultKind::Power, FaultKind::Pause] {
            self.nemesis.count_message(kind, link.1);
        }
        self.track_segment(link, &packet, frame, lost.is_some());
        // Bare acknowledgements would double the page.
        if lost.is_some() || !packet.payload.is_empty() {
            let kind = if lost.is_some() { Kind::Lost } else { Kind::Message };
            self.events.message(kind, link, envelope.sent, now, &describe(&packet, lost));
        }
        if lost.is_none() {
            self.network.traffic.delivered += 1;
            self.switch.transmit(link.1, frame);
            if self.program.args.log_net_recv {
                self.log_packet("recv", link, &packet);
            }
        }
    }

    fn log_packet(&self, verb: &str, (from, to): (usize, usize), packet: &Packet<'_>) {
        let names = &self.program.nodes;
        print_log(
            self.now(),
            format_args!("{verb} {} → {} {}", names[from], names[to], describe(packet, None)),
        );
    }
}

/// `tcp/6379 31B`, and the readable parts of the data.
fn describe(packet: &Packet<'_>, lost: Option<&str>) -> String {
    let lost = lost.map(|why| format!(" (lost: {why})")).unwrap_or_default();
    let mut text = format!("{}/{}{lost} {}B", packet.protocol, packet.port, packet.payload.len());
    let shown = &packet.payload[..packet.payload.len().min(SHOWN_BYTES)];
    for word in shown.split(|byte| !byte.is_ascii_graphic()).filter(|word| !word.is_empty()) {
        text.push(' ');
        text.push_str(&String::from_utf8_lossy(word));
    }
    text
}
