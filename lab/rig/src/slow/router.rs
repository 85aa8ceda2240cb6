//! Passes frames between the hosts of the slow profile, half a round trip late.
//!
//! A packet is dropped if its link is cut, or if no host has its address. Nobody is notified, and
//! TCP retransmits with its usual backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Ipv4Addr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::Conditions;
use super::addresses::OBSERVER;
use crate::host::{FRAME_BYTES_MAX, Frame, Host, Packet};
use crate::network::Link;

/// The frames that wait for their delay to pass; further ones are dropped.
const FRAMES_IN_FLIGHT_MAX: usize = 4096;

/// The router's end of a host's cable.
struct Port {
    cable: AsyncFd<File>,
    address: Ipv4Addr,
    /// The number by which cuts name the host, if it is a member.
    member: Option<usize>,
}

impl Port {
    fn is_among(&self, members: &BTreeSet<usize>) -> bool {
        self.member.is_some_and(|member| members.contains(&member))
    }

    fn send(&self, frame: &[u8]) {
        // A full queue loses the frame, as on a real network.
        _ = self.cable.get_ref().write(frame);
    }
}

struct DelayedFrame {
    bytes: Vec<u8>,
    to: Arc<Port>,
    due: Instant,
}

#[derive(Default)]
struct Cuts {
    links: BTreeSet<Link>,
    /// The connections that have lost a packet in a current cut, by their link and ports.
    stalled: BTreeSet<(Link, (u16, u16))>,
    /// How often a connection was stalled so far.
    stalls: u64,
}

pub(super) struct Router {
    ports: Mutex<BTreeMap<Ipv4Addr, Arc<Port>>>,
    cuts: Mutex<Cuts>,
    conditions: Arc<Mutex<Conditions>>,
    /// All frames of one moment have the same delay, so this queue is in the order of their delivery.
    delayed: mpsc::Sender<DelayedFrame>,
}

impl Router {
    /// Starts a router on the current runtime.
    pub(super) fn start(conditions: Arc<Mutex<Conditions>>) -> Arc<Router> {
        let (delayed, mut queue) = mpsc::channel::<DelayedFrame>(FRAMES_IN_FLIGHT_MAX);
        tokio::spawn(async move {
            while let Some(frame) = queue.recv().await {
                sleep_until(frame.due).await;
                frame.to.send(&frame.bytes);
            }
        });
        Arc::new(Router { ports: Mutex::default(), cuts: Mutex::default(), conditions, delayed })
    }

    /// Routes the frames of one more host, on the current runtime.
    pub(super) fn connect(
        self: &Arc<Router>,
        host: &Host,
        address: Ipv4Addr,
        member: Option<usize>,
    ) -> io::Result<()> {
        let cable = host.cable().try_clone()?;
        // SAFETY: a file owns its descriptor, and nothing replaces the file.
        let cable = unsafe { AsyncFd::register_with_interest(cable, Interest::READABLE) }?;
        let port = Arc::new(Port { cable, address, member });
        self.ports.lock().insert(address, port.clone());
        let router = self.clone();
        tokio::spawn(async move {
            let mut buffer = vec![0; FRAME_BYTES_MAX];
            while let Ok(length) =
                port.cable.async_io(Interest::READABLE, |mut cable| cable.read(&mut buffer)).await
            {
                router.route(&port, &buffer[..length]);
            }
        });
        Ok(())
    }

    /// Cuts these links, and heals all others.
    pub(super) fn set_cuts(&self, links: BTreeSet<Link>) {
        let mut cuts = self.cuts.lock();
        cuts.stalled.retain(|(link, _)| links.contains(link));
        cuts.links = links;
    }

    /// How often a connection was stalled by a cut so far.
    pub(super) fn stalls(&self) -> u64 {
        self.cuts.lock().stalls
    }

    fn port(&self, address: Ipv4Addr) -> Option<Arc<Port>> {
        self.ports.lock().get(&address).cloned()
    }

    fn route(&self, from: &Port, frame: &[u8]) {
        match Frame::parse(frame) {
            // ARP has no delay and is never cut, because a real host uses it only to find its
            // router. Without any answer, a connect would fail with "no route to host".
            Some(Frame::Arp(address)) => match self.port(address) {
                Some(to) if to.is_among(&self.conditions.lock().unplugged) => {}
                Some(to) => to.send(frame),
                None => from.send(&Frame::answer_arp(frame)),
            },
            Some(Frame::Packet(packet)) => self.route_packet(from, &packet, frame),
            None => {}
        }
    }

    fn route_packet(&self, from: &Port, packet: &Packet<'_>, frame: &[u8]) {
        let Some(to) = packet.to.and_then(|address| self.port(address)) else { return };
        if from.address == OBSERVER || to.address == OBSERVER {
            return to.send(frame);
        }
        let mut cuts = self.cuts.lock();
        if let Some(link) = from.member.zip(to.member)
            && cuts.links.contains(&link)
        {
            if cuts.stalled.insert((link, packet.ports)) {
                cuts.stalls += 1;
            }
            return;
        }
        let conditions = self.conditions.lock();
        let is_dead =
            |port: &Port| port.is_among(&conditions.silent) || port.is_among(&conditions.unplugged);
        if is_dead(from) || is_dead(&to) {
            return;
        }
        // A timer would add up to a millisecond.
        if conditions.one_way().is_zero() {
            return to.send(frame);
        }
        let due = Instant::now() + conditions.one_way();
        _ = self.delayed.try_send(DelayedFrame { bytes: frame.to_vec(), to, due });
    }
}
