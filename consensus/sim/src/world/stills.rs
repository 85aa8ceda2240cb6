//! A read-only view of a running simulation: replicas with the records of their logs, packets in
//! flight, and cut links. Observing does not change the run, because logs are read from a copy of
//! their disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_core::{AnyRecord, NodeId, ProtocolType};
use synod_node::Envelope;
use synod_replica::Replica;
use synod_wal::{Identity, Log};

use super::{Body, CLUSTER, Event, World};
use crate::disk::SimDisk;
use crate::machine::Audited;
use crate::subject::Subject;

/// Called after every event.
pub type Observer<S> = Box<dyn FnMut(&World<S>)>;

/// A machine at one moment.
pub struct MachineView<'a, S: Subject> {
    /// Its ID.
    pub id: NodeId,
    /// `None` while it is down.
    pub replica: Option<&'a Replica<Audited<S::Machine>>>,
    /// Whether its process is paused.
    pub paused: bool,
    /// Whether its disk is stuck.
    pub stuck: bool,
    /// Whether it is Byzantine.
    pub lies: bool,
    /// The records of its log, as far as they can be read.
    pub records: &'a [AnyRecord],
    /// How many of `records`, from the first, would survive a power failure.
    pub durable: usize,
    /// The records that wait for the disk.
    pub waiting: Vec<&'a AnyRecord>,
}

/// A cache of each machine's log records. The two numbers identify the machine's process and count
/// its disk operations. A log is read again when either has changed.
pub type Logs = BTreeMap<NodeId, ((u64, u64), Vec<AnyRecord>)>;

/// A packet that was sent and has not arrived yet.
pub struct PacketInFlight {
    /// Its number.
    pub flight: u64,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// `None` if its bytes were damaged on the way.
    pub packet: Option<Envelope>,
}

impl<S: Subject> World<S> {
    /// Calls `observer` after every event. It cannot change the run.
    pub fn observe_with(&mut self, observer: impl FnMut(&World<S>) + 'static) {
        self.observer = Some(Box::new(observer));
    }

    pub(super) fn notify_observer(&mut self) {
        if let Some(mut observer) = self.observer.take() {
            observer(self);
            self.observer = Some(observer);
        }
    }

    /// All machines. `logs` caches what was read from their disks.
    pub fn stills<'a>(&'a self, logs: &'a mut Logs) -> impl Iterator<Item = MachineView<'a, S>> {
        for node in &self.nodes {
            let changes = node.disk.coverage().sites.iter().map(|(_, passed, _)| passed).sum();
            let now = (node.life, changes);
            if logs.get(&node.id).is_none_or(|(then, _)| *then != now) {
                logs.insert(
                    node.id,
                    (now, records(self.plan.family.protocol(), &node.disk, node.id)),
                );
            }
        }
        self.nodes.iter().map(|node| {
            let running = node.running.as_ref();
            let (_, records) = &logs[&node.id];
            let durable = running.map_or(records.len(), |running| running.storage.kept().records);
            MachineView {
                id: node.id,
                replica: running.map(|running| running.replica()),
                paused: running.is_some() && node.paused_until > self.now,
                stuck: node.stuck_until > self.now,
                lies: self.plan.liars.contains(&node.id),
                durable: durable.min(records.len()),
                records,
                waiting: running
                    .map_or_else(Vec::new, |running| running.storage.waiting().collect()),
            }
        })
    }

    /// Returns the packets in flight, oldest first.
    pub fn under_way(&self) -> Vec<PacketInFlight> {
        let packet = |event: &Event<S>| match event {
            Event::Arrive { flight, from, to, body } => {
                let packet = match body {
                    Body::Value(packet) => Some(packet.clone()),
                    Body::Frame(bytes, sum) if crc32c::crc32c(bytes) == *sum => {
                        Envelope::decode_all(
                            bytes.clone(),
                            self.plan.family.protocol().decode_message,
                        )
                        .ok()
                    }
                    Body::Frame(..) => None,
                };
                Some(PacketInFlight { flight: *flight, from: *from, to: *to, packet })
            }
            _ => None,
        };
        let mut packets: Vec<_> = self.events.iter().filter_map(packet).collect();
        packets.sort_by_key(|packet| packet.flight);
        packets
    }

    /// Cut links: from, to.
    pub fn cut_links(&self) -> Vec<(NodeId, NodeId)> {
        let ids = || self.nodes.iter().map(|node| node.id);
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to && self.network.is_cut(*from, *to)).collect()
    }
}

/// The records of a log; none if it cannot be read.
fn records(protocol: &ProtocolType, disk: &SimDisk, node: NodeId) -> Vec<AnyRecord> {
    let identity = Identity { cluster: CLUSTER, node };
    let Ok((found, _)) = Log::examine(Arc::new(disk.copy(0)), identity) else { return Vec::new() };
    found.records.into_iter().map_while(|bytes| (protocol.decode_record)(bytes).ok()).collect()
}
